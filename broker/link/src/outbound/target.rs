//! Compares what a link has stored with what its target reports, and recognizes echoes.

use bytes::Bytes;
use millrace_model::catalog::Queue;
use millrace_model::config::link::{BatchReceipt, ClusterTag, Path, Record, Tally};
use millrace_model::log::query::{KeptEvent, Peeked};
use millrace_model::{Event, Feature, Stamp, Timestamp};
use millrace_service::ServiceError;

use crate::worker::Worker;

/// Tells which events the target has because they came from there.
#[derive(Clone, Copy)]
pub(super) struct Echoes {
    target: ClusterTag,
    backup: Option<Backup>,
}

/// What a restored target has kept of the events that it sent under its former tag.
#[derive(Clone, Copy)]
struct Backup {
    tag: ClusterTag,
    /// Those that arrived here until then …
    at: Timestamp,
    /// … and so before this sequence of the topic.
    before: u64,
}

impl Echoes {
    pub(super) async fn of(
        worker: &Worker,
        record: &Record,
        receipt: &BatchReceipt,
    ) -> Result<Self, ServiceError> {
        let (tag, mut backup) = (ClusterTag(record.progress.former_target), None);
        if tag.0 != 0 {
            // The backup has the last event of its mark, and so all that came before.
            let at = Timestamp(receipt.backup_at.unwrap_or(receipt.time));
            let before = worker.service.messaging().first_after(&worker.link, at);
            let before = before.await?;
            backup = Some(Backup { tag, at, before });
        }
        let target = receipt.cluster;
        Ok(Self { target, backup })
    }

    /// Whether the target has the event of this entry.
    pub(super) fn has(&self, entry: &Peeked, event: &Bytes) -> bool {
        self.has_if(event, |backup| match source_of(entry) {
            Some(sequence) => sequence < backup.before,
            None => entry.enqueued_at <= backup.at,
        })
    }

    fn has_if(&self, event: &Bytes, is_older: impl Fn(&Backup) -> bool) -> bool {
        let backup = self.backup.filter(is_older);
        has_left(event, self.target) || backup.is_some_and(|it| has_left(event, it.tag))
    }
}

/// The sequence that the event of a buffer's entry has in its topic, if the entry says.
pub(super) fn source_of(entry: &Peeked) -> Option<u64> {
    match entry.stamp {
        Stamp::Retained(sequence) => Some(sequence),
        _ => None,
    }
}

fn has_left(event: &Bytes, cluster: ClusterTag) -> bool {
    memchr::memmem::find(event, cluster.to_string().as_bytes()).is_some()
        && Event::from_json(event.clone()).is_ok_and(|it| Path::of(&it).visits(cluster) > 0)
}

/// Brings `record` in line with the target's mark, and counts what the target has lost. Returns
/// whether the record has changed.
pub(super) async fn reconcile(
    worker: &Worker,
    buffer: &Queue,
    record: &mut Record,
    receipt: &BatchReceipt,
) -> Result<bool, ServiceError> {
    let (before, context) = (*record, worker.service.context());
    let Record { progress, tally } = record;
    let has_tally = context.format().has(Feature::AccountableLinks);
    let old = ClusterTag(std::mem::replace(&mut progress.target, receipt.cluster.0));
    let is_other = old.0 != 0 && old != receipt.cluster;
    let is_restored = match (tally.target_created_at, receipt.created_at) {
        (known @ 1.., Some(created_at)) => known == created_at,
        _ => receipt.position > 0 || receipt.backup_at.is_some(),
    };
    let is_new_target = is_other && !is_restored;
    if is_new_target {
        progress.former_target = 0;
        tally.forget_missing();
    } else if is_other {
        // A backup from before the last restore has the events of the tag before that.
        let is_same_backup = receipt.backup_at.is_some_and(|it| it <= tally.backup_at);
        if !is_same_backup || progress.former_target == 0 {
            progress.former_target = old.0;
        }
    }
    let mut lost = progress.count.saturating_sub(receipt.count);
    if has_tally {
        tally.transferred += receipt.count.saturating_sub(progress.count) * u64::from(!is_other);
        tally.target_created_at = receipt.created_at.unwrap_or(0);
        tally.backup_at = receipt.backup_at.unwrap_or(0);
    }
    progress.count = receipt.count;
    if lost > 0 || is_other {
        let gap = find_gap(worker, (buffer, record), receipt, is_other.then_some(old)).await?;
        // The count of a target that had this stream earlier says nothing of the time since.
        let expected = if is_new_target {
            lost.max(gap.sent)
        } else {
            lost
        };
        lost = expected + gap.echoes;
        if lost > 0 && has_tally {
            note_gap(&mut record.tally, &gap, expected);
        }
    }
    if lost > 0 {
        record.progress.lost += lost;
        record.progress.lost_at = context.clock().now().0;
    }
    Ok(*record != before)
}

/// The retained events that have left the buffer after the target's mark.
#[derive(Default)]
struct Gap {
    range: Option<(u64, u64)>,
    /// The entries that were sent or rejected.
    sent: u64,
    /// Those that the former target had without the link, so that its count does not show them.
    echoes: u64,
    /// Whether the target has events in between.
    has_holes: bool,
}

async fn find_gap(
    worker: &Worker,
    (buffer, record): (&Queue, &Record),
    receipt: &BatchReceipt,
    former: Option<ClusterTag>,
) -> Result<Gap, ServiceError> {
    let (echoes, mut gap) = (Echoes::of(worker, record, receipt).await?, Gap::default());
    let each = |kept: &KeptEvent, event: &Bytes, entries| {
        if !echoes.has_if(event, |backup| kept.sequence < backup.before) {
            match former.is_some_and(|it| has_left(event, it)) {
                true => gap.echoes += entries,
                false => gap.sent += entries,
            }
            gap.range.get_or_insert((kept.sequence, 0)).1 = kept.sequence;
        }
    };
    let messaging = worker.service.messaging();
    gap.has_holes = messaging
        .each_sent_after(&worker.link, buffer, receipt.position, each)
        .await?;
    Ok(gap)
}

/// Records a range with all that the target lacks, which has lost `expected` accepted events.
fn note_gap(tally: &mut Tally, gap: &Gap, expected: u64) {
    if tally.missing().is_none() {
        tally.forget_missing();
    }
    // What an earlier loss has left open is found again.
    let was_open = tally.missing().is_some();
    if let Some((from, to)) = gap.range {
        tally.miss(
            from..=to,
            gap.has_holes || (gap.sent > expected && !was_open),
        );
    }
    // The search misses events that were sent out of order by a redrive or an old replay. If it
    // has found too few, add the range of those.
    if gap.sent < expected && tally.irregular_from > 0 {
        tally.miss(tally.irregular_from..=tally.irregular_to, true);
    }
}
