//! Compares what an outbound link has stored with what its target reports, to detect lost events.
//!
//! A cluster is identified by its tag, and gets a new one when it is restored from a backup. An
//! event carries the tags of the clusters that it has passed. An *echo* is an event that came from
//! the target in the first place, and so must not be sent back there.

use bytes::Bytes;
use millrace_model::catalog::Queue;
use millrace_model::config::link::{BatchReceipt, ClusterTag, Path, StoredLinkState, Tally};
use millrace_model::log::query::{PeekedEntry, RetainedEventRef};
use millrace_model::{Event, Feature, Stamp, Timestamp};
use millrace_service::ServiceError;

use crate::worker::Worker;

/// Recognizes echoes, including those that a restored target sent under its former tag.
#[derive(Clone, Copy)]
pub(super) struct LoopFilter {
    /// The target's current tag.
    target: ClusterTag,
    /// Set if the target was restored.
    backup: Option<Backup>,
}

/// The backup that the target was restored from. Of the events with the former tag, the target
/// still has only those that arrived here before the backup was taken.
#[derive(Clone, Copy)]
struct Backup {
    /// The target's tag before the restore.
    former_tag: ClusterTag,
    taken_at: Timestamp,
    /// The first sequence that the local topic assigned after `taken_at`.
    first_sequence_after: u64,
}

impl LoopFilter {
    /// Builds the filter for the target that sent `receipt`.
    pub(super) async fn of(
        worker: &Worker,
        record: &StoredLinkState,
        receipt: &BatchReceipt,
    ) -> Result<Self, ServiceError> {
        let target = receipt.cluster;
        let former_tag = ClusterTag(record.progress.former_target);
        if former_tag.0 == 0 {
            return Ok(Self {
                target,
                backup: None,
            });
        }

        // If the target does not report the time of its backup, the time of its mark is a lower
        // bound: the backup has the last event of the mark, and so all that came before.
        let taken_at = Timestamp(receipt.backup_at.unwrap_or(receipt.time));
        let messaging = worker.service.messaging();
        let backup = Backup {
            former_tag,
            taken_at,
            first_sequence_after: messaging.first_after(&worker.link, taken_at).await?,
        };
        Ok(Self {
            target,
            backup: Some(backup),
        })
    }

    /// Returns whether the event of a buffer's entry is an echo that the target still has.
    pub(super) fn is_echo(&self, entry: &PeekedEntry, event: &Bytes) -> bool {
        self.target_has(event, |backup| match topic_sequence(entry) {
            Some(sequence) => sequence < backup.first_sequence_after,
            None => entry.enqueued_at <= backup.taken_at,
        })
    }

    /// Returns whether `event` has passed the target under its current tag, or under its former
    /// tag and early enough to be in the backup.
    fn target_has(&self, event: &Bytes, predates: impl Fn(&Backup) -> bool) -> bool {
        let is_in_backup =
            |backup: Backup| predates(&backup) && has_visited(event, backup.former_tag);
        has_visited(event, self.target) || self.backup.is_some_and(is_in_backup)
    }
}

/// Returns the sequence that the event of a buffer's entry has in its topic, if it is retained.
pub(super) fn topic_sequence(entry: &PeekedEntry) -> Option<u64> {
    match entry.stamp {
        Stamp::Retained(sequence) => Some(sequence),
        _ => None,
    }
}

/// Returns whether the path of `event` includes `cluster`.
fn has_visited(event: &Bytes, cluster: ClusterTag) -> bool {
    // Most events do not contain the tag anywhere, and need not be parsed.
    if memchr::memmem::find(event, cluster.to_string().as_bytes()).is_none() {
        return false;
    }
    Event::from_json(event.clone()).is_ok_and(|parsed| Path::of(&parsed).visits(cluster) > 0)
}

/// The change of the target since the link last reached it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TargetChange {
    /// It has the same tag, or this is the first contact.
    Unchanged,
    /// It was restored from a backup, and so has a new tag.
    Restored { old_tag: ClusterTag },
    /// An unrelated cluster has taken its place.
    Replaced { old_tag: ClusterTag },
}

impl TargetChange {
    fn detect(record: &StoredLinkState, receipt: &BatchReceipt) -> Self {
        let old_tag = ClusterTag(record.progress.target);
        if old_tag.0 == 0 || old_tag == receipt.cluster {
            return Self::Unchanged;
        }

        // A restore keeps the time at which the topic or queue was created. If either side lacks
        // that time, a mark for this stream or the time of a backup indicates a restore.
        let is_restored = match (record.tally.target_created_at, receipt.created_at) {
            (stored @ 1.., Some(reported)) => stored == reported,
            _ => receipt.position > 0 || receipt.backup_at.is_some(),
        };
        if is_restored {
            Self::Restored { old_tag }
        } else {
            Self::Replaced { old_tag }
        }
    }

    /// Returns the tag that the target had before, if it has changed.
    fn old_tag(self) -> Option<ClusterTag> {
        match self {
            Self::Unchanged => None,
            Self::Restored { old_tag } | Self::Replaced { old_tag } => Some(old_tag),
        }
    }
}

/// Updates `record` from the target's `receipt`, and counts the events that the target has lost.
/// Returns whether the record has changed, and so must be stored.
pub(super) async fn reconcile(
    worker: &Worker,
    buffer: &Queue,
    record: &mut StoredLinkState,
    receipt: &BatchReceipt,
) -> Result<bool, ServiceError> {
    let original = *record;
    let context = worker.service.context();
    let has_tally = context.format().has(Feature::AccountableLinks);

    let change = TargetChange::detect(record, receipt);
    update_target_tags(record, receipt, change);

    // Adopt the target's count. If it is lower, the target has lost confirmed events.
    // If it is higher and the target is the same, only confirmations were lost.
    let shortfall = record.progress.count.saturating_sub(receipt.count);
    if has_tally {
        if change == TargetChange::Unchanged {
            record.tally.transferred += receipt.count.saturating_sub(record.progress.count);
        }
        record.tally.target_created_at = receipt.created_at.unwrap_or(0);
        record.tally.backup_at = receipt.backup_at.unwrap_or(0);
    }
    record.progress.count = receipt.count;

    // Search the topic for the events that the target lacks, so that a replay can send them.
    if shortfall > 0 || change != TargetChange::Unchanged {
        let gap = find_gap(worker, buffer, record, receipt, change.old_tag()).await?;
        let lost_sent = match change {
            // A replacement may have had this stream earlier, so its count can hide a loss.
            TargetChange::Replaced { .. } => shortfall.max(gap.sent),
            _ => shortfall,
        };

        let lost = lost_sent + gap.echoes;
        if lost > 0 {
            if has_tally {
                record_missing_range(&mut record.tally, &gap, lost_sent);
            }
            record.progress.lost += lost;
            record.progress.lost_at = context.clock().now().0;
        }
    }
    Ok(*record != original)
}

/// Records the target's current tag, and the former tag that the events of its backup carry.
fn update_target_tags(record: &mut StoredLinkState, receipt: &BatchReceipt, change: TargetChange) {
    let StoredLinkState { progress, tally } = record;
    progress.target = receipt.cluster.0;

    match change {
        TargetChange::Unchanged => {}
        TargetChange::Replaced { .. } => {
            progress.former_target = 0;
            tally.forget_missing();
        }
        TargetChange::Restored { old_tag } => {
            // A backup that is no newer than that of the previous restore has no events with
            // `old_tag`. Its events carry the former tag that is already recorded.
            let is_old_backup = receipt
                .backup_at
                .is_some_and(|time| time <= tally.backup_at);
            if !is_old_backup || progress.former_target == 0 {
                progress.former_target = old_tag.0;
            }
        }
    }
}

/// The retained events that the target lacks, although they have left the buffer.
#[derive(Default)]
struct Gap {
    /// Their first and last sequence in the topic.
    range: Option<(u64, u64)>,
    /// How many of their entries were sent or rejected.
    sent: u64,
    /// How many were skipped as echoes of the target under its old tag. The link never sent them,
    /// so the target's count does not show their loss.
    echoes: u64,
    /// Whether the range also includes events that the target has.
    has_holes: bool,
}

/// Finds the events that left the buffer after the target's mark, and that the target lacks.
async fn find_gap(
    worker: &Worker,
    buffer: &Queue,
    record: &StoredLinkState,
    receipt: &BatchReceipt,
    old_tag: Option<ClusterTag>,
) -> Result<Gap, ServiceError> {
    let loop_filter = LoopFilter::of(worker, record, receipt).await?;

    let mut gap = Gap::default();
    let add_if_missing = |retained: &RetainedEventRef, event: &Bytes, entry_count| {
        let sequence = retained.sequence;
        if loop_filter.target_has(event, |backup| sequence < backup.first_sequence_after) {
            return;
        }

        if old_tag.is_some_and(|tag| has_visited(event, tag)) {
            gap.echoes += entry_count;
        } else {
            gap.sent += entry_count;
        }
        let first = gap.range.map_or(sequence, |(first, _)| first);
        gap.range = Some((first, sequence));
    };

    let messaging = worker.service.messaging();
    gap.has_holes = messaging
        .each_sent_after(&worker.link, buffer, receipt.position, add_if_missing)
        .await?;
    Ok(gap)
}

/// Extends the range that a replay must send by `gap`. The target is known to have lost
/// `lost_sent` events that the link had sent.
fn record_missing_range(tally: &mut Tally, gap: &Gap, lost_sent: u64) {
    // Clear the bounds of an earlier range that has been replayed completely.
    if tally.missing().is_none() {
        tally.forget_missing();
    }

    // Finding more events than were lost means that a replay would send duplicates, unless the
    // additional ones belong to an earlier loss that is still open.
    let has_earlier_loss = tally.missing().is_some();
    if let Some((first, last)) = gap.range {
        let has_surplus = gap.has_holes || (gap.sent > lost_sent && !has_earlier_loss);
        tally.miss(first..=last, has_surplus);
    }

    // The search misses events that were sent out of order by a redrive or an old replay. If it
    // has found too few, add the range of those.
    if gap.sent < lost_sent && tally.irregular_from > 0 {
        tally.miss(tally.irregular_from..=tally.irregular_to, true);
    }
}
