//! Compares what a link has stored with what its target reports, and recognizes echoes.

use bytes::Bytes;
use millrace_model::catalog::Queue;
use millrace_model::link::{BatchReceipt, ClusterTag, Path, Record};
use millrace_model::query::{KeptEvent, Peeked};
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
    if is_other {
        let is_restored = match (tally.target_created_at, receipt.created_at) {
            (known @ 1.., Some(created_at)) => known == created_at,
            _ => receipt.position > 0 || receipt.backup_at.is_some(),
        };
        progress.former_target = if is_restored { old.0 } else { 0 };
    }
    let mut lost = progress.count.saturating_sub(receipt.count);
    if has_tally {
        tally.transferred += receipt.count.saturating_sub(progress.count);
        tally.target_created_at = receipt.created_at.unwrap_or(0);
    }
    progress.count = receipt.count;
    if lost > 0 || is_other {
        let echoes = Echoes::of(worker, record, receipt).await?;
        let (mut count, mut range) = (0, None);
        let each = |kept: &KeptEvent, event: &Bytes, entries| {
            if !echoes.has_if(event, |backup| kept.sequence < backup.before) {
                // The old target had these without the link, so its count does not show them.
                lost += entries * u64::from(is_other && has_left(event, old));
                count += entries;
                range.get_or_insert((kept.sequence, 0)).1 = kept.sequence;
            }
        };
        let (messaging, link) = (worker.service.messaging(), (&*worker.link, buffer));
        messaging
            .each_sent_after(link, receipt.position, each)
            .await?;
        if let Some(range) = range.filter(|_| lost > 0 && has_tally) {
            record.tally.miss(count, range);
        } else if lost > 0 {
            record.tally.replayed_to = 0;
        }
    }
    if lost > 0 {
        record.progress.lost += lost;
        record.progress.lost_at = context.clock().now().0;
    }
    Ok(*record != before)
}
