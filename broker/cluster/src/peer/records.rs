//! What the polls of each member have shown over time. It is the input of the health model
//! ([`millrace_model::admin::health`]), which alone judges it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use millrace_model::Timestamp;
use millrace_model::admin::health::{NodeFacts, TOLERATED_SYNC, Vitals};
use millrace_store::log::LogOffset;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::raft::types::{Incarnation, Member};

/// How long a node must be free of trouble after one episode, such as a restart.
const PROBATION: Duration = Duration::from_secs(10);

/// The same if the episode began within [`RECENT`] of the one before.
const RELAPSE_PROBATION: Duration = Duration::from_secs(60);
const RECENT: Duration = Duration::from_secs(120);

/// The pause after a failed transfer of leadership. It doubles with each further failure.
const TRANSFER_PAUSE_MIN: Duration = Duration::from_secs(10);
const TRANSFER_PAUSE_MAX: Duration = Duration::from_secs(600);

/// How long a node gets no group after it has resigned from one. It doubles with each relapse.
const RESIGNED_FOR_MIN: Duration = Duration::from_secs(30);
const RESIGNED_FOR_MAX: Duration = Duration::from_secs(600);

/// A running node polls more often than this.
const CALL_GAP_MAX: Duration = Duration::from_secs(3);

/// Large packets count as lost after so many probes in a row. Each needs a new connection or a
/// response on another one, which proves that small packets pass.
const LOST_PROBES_MIN: u32 = 3;

/// How far a node had synced its log at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogMark {
    pub(crate) incarnation: Incarnation,
    /// The start of the process that reported it.
    pub(crate) started_at: Timestamp,
    pub(crate) synced: LogOffset,
}

/// The records of all members, including this node.
#[derive(Debug, Default)]
pub(crate) struct HealthRecords(Mutex<BTreeMap<u64, Record>>);

#[derive(Debug, Default)]
struct Record {
    address: String,
    /// The result of the last poll.
    vitals: Option<Vitals>,
    has_ever_reported: bool,
    mark: Option<LogMark>,
    silent_since: Option<Instant>,
    /// When it responded again after a silence, without a restart.
    gaps: Vec<Instant>,
    /// Whether this node has a connection to it, and since when that is so.
    contact: Option<(bool, Instant)>,
    /// The first and the last of its requests to this node, since the last gap between them.
    calls: Option<(Instant, Instant)>,
    /// How many large probes in a row were lost.
    lost_probes: u32,
    /// When it last resigned from a group, and for how long that counts. Only for this node.
    resignation: Option<(Instant, Duration)>,
    is_troubled: bool,
    /// When the last episode of trouble ended.
    recovered_at: Option<Instant>,
    has_relapsed: bool,
    /// When a transfer to it last failed, and the pause from then.
    failed_transfer: Option<(Instant, Duration)>,
}

impl Record {
    fn facts(&self, now: Instant) -> NodeFacts {
        let probation = if self.has_relapsed {
            RELAPSE_PROBATION
        } else {
            PROBATION
        };
        let has_just_recovered = self.recovered_at.is_some_and(|at| now - at < probation);
        NodeFacts {
            address: self.address.clone(),
            vitals: self.vitals.clone(),
            silent_for: self
                .silent_since
                .map(|since| now - since)
                .unwrap_or_default(),
            gaps: self.gaps.iter().filter(|at| now - **at < RECENT).count(),
            is_on_probation: self.is_troubled || has_just_recovered,
        }
    }

    fn calling_since(&self, now: Instant) -> Option<Instant> {
        let (first, last) = self.calls?;
        (now - last <= CALL_GAP_MAX).then_some(first)
    }

    fn pauses_transfers(&self, now: Instant) -> bool {
        self.failed_transfer
            .is_some_and(|(at, pause)| now < at + pause)
    }
}

impl HealthRecords {
    /// Keeps a record for each of `members`, and for no other node.
    pub(crate) fn set_members(&self, members: &BTreeMap<u64, Member>) {
        let mut records = self.0.lock();
        records.retain(|node, _| members.contains_key(node));
        for (node, member) in members {
            records
                .entry(*node)
                .or_default()
                .address
                .clone_from(&member.address);
        }
    }

    /// Records a node's report. Only a direct one has a `mark`.
    pub(crate) fn note_report(
        &self,
        node: u64,
        vitals: Vitals,
        mark: Option<LogMark>,
        now: Instant,
    ) {
        self.update(node, |record| {
            let marks = record.mark.zip(mark);
            let is_same_process = marks.is_some_and(|(old, new)| old.started_at == new.started_at);
            if record.silent_since.take().is_some() && is_same_process {
                record.gaps.retain(|at| now - *at < RECENT);
                record.gaps.push(now);
            }

            record.mark = mark.or(record.mark);
            record.vitals = Some(vitals);
            record.has_ever_reported = true;
        });
    }

    pub(crate) fn note_silence(&self, node: u64, now: Instant) {
        self.update(node, |record| {
            record.vitals = None;
            record.silent_since.get_or_insert(now);
        });
    }

    /// Records whether this node has a connection to `node`. Returns for how long that has been so.
    pub(crate) fn note_contact(&self, node: u64, is_connected: bool, now: Instant) -> Duration {
        self.update(node, |record| {
            record
                .contact
                .take_if(|(was_connected, _)| *was_connected != is_connected);
            let (_, since) = record.contact.get_or_insert((is_connected, now));
            now - *since
        })
    }

    /// Records that `node` has sent a request.
    pub(crate) fn note_call(&self, node: u64, now: Instant) {
        self.update(node, |record| {
            let first = record.calling_since(now).unwrap_or(now);
            record.calls = Some((first, now));
        });
    }

    /// For how long `node` has been sending requests, if it still does.
    pub(crate) fn calling_for(&self, node: u64, now: Instant) -> Option<Duration> {
        self.update(node, |record| Some(now - record.calling_since(now)?))
    }

    /// Records whether a large probe was lost although `node` is connected.
    pub(crate) fn note_probe(&self, node: u64, is_lost: bool) {
        self.update(node, |record| {
            record.lost_probes = if is_lost { record.lost_probes + 1 } else { 0 };
        });
    }

    /// Whether the last large probe to `node` was lost.
    pub(crate) fn has_lost_probe(&self, node: u64) -> bool {
        self.update(node, |record| record.lost_probes > 0)
    }

    /// Whether large packets to or from `node` keep getting lost.
    pub(crate) fn is_lossy(&self, node: u64) -> bool {
        self.update(node, |record| record.lost_probes >= LOST_PROBES_MIN)
    }

    /// Records that this node, `own`, has given up a group in which it committed nothing.
    pub(crate) fn note_resignation(&self, own: u64, now: Instant) {
        self.update(own, |record| {
            let lasts = match record.resignation {
                Some((at, lasts)) if now < at + lasts => lasts,
                Some((at, lasts)) if now < at + lasts + RESIGNED_FOR_MAX => {
                    RESIGNED_FOR_MAX.min(lasts * 2)
                }
                _ => RESIGNED_FOR_MIN,
            };
            record.resignation = Some((now, lasts));
        });
    }

    /// Whether the last resignation of this node, `own`, still counts.
    pub(crate) fn has_resigned(&self, own: u64, now: Instant) -> bool {
        let resignation = self.update(own, |record| record.resignation);
        resignation.is_some_and(|(at, lasts)| now < at + lasts)
    }

    /// How long a sync takes on `node` by its last report, up to [`TOLERATED_SYNC`]. The latest
    /// writes count too, since a deadline cannot wait for the median.
    pub(crate) fn sync_time(&self, node: u64) -> Option<Duration> {
        self.update(node, |record| {
            let vitals = record.vitals.as_ref()?;
            let latest = vitals.last_sync.unwrap_or_default().max(vitals.writing_for);
            Some(vitals.sync_time.max(latest).min(TOLERATED_SYNC))
        })
    }

    /// After a freeze, this node knows nothing of how long its connections have lasted.
    pub(crate) fn forget_contacts(&self) {
        for record in self.0.lock().values_mut() {
            record.contact = None;
        }
    }

    /// Records the model's verdict, for the probation. It counts only once the node has reported,
    /// because the nodes of a cluster start at different times.
    pub(crate) fn note_trouble(&self, node: u64, is_troubled: bool, now: Instant) {
        self.update(node, |record| {
            if !record.has_ever_reported || record.is_troubled == is_troubled {
                return;
            }
            record.is_troubled = is_troubled;
            if is_troubled {
                record.has_relapsed = record.recovered_at.is_some_and(|at| now - at < RECENT);
            } else {
                record.recovered_at = Some(now);
            }
        });
    }

    /// Records whether `node` took over a group that it was offered.
    pub(crate) fn note_transfer(&self, node: u64, has_succeeded: bool, now: Instant) {
        self.update(node, |record| {
            if has_succeeded {
                record.failed_transfer = None;
            } else if !record.pauses_transfers(now) {
                let pause = match record.failed_transfer {
                    Some((_, pause)) => TRANSFER_PAUSE_MAX.min(pause * 2),
                    None => TRANSFER_PAUSE_MIN,
                };
                record.failed_transfer = Some((now, pause));
            }
        });
    }

    /// The nodes that are offered no group for now, because a transfer to them has failed.
    pub(crate) fn failed_transfers(&self, now: Instant) -> BTreeSet<u64> {
        let records = self.0.lock();
        let paused = records
            .iter()
            .filter(|(_, record)| record.pauses_transfers(now));
        paused.map(|(node, _)| *node).collect()
    }

    pub(crate) fn vitals(&self, node: u64) -> Option<Vitals> {
        self.0.lock().get(&node)?.vitals.clone()
    }

    pub(crate) fn mark(&self, node: u64) -> Option<LogMark> {
        self.0.lock().get(&node)?.mark
    }

    pub(crate) fn facts(&self, now: Instant) -> BTreeMap<u64, NodeFacts> {
        let records = self.0.lock();
        records
            .iter()
            .map(|(node, record)| (*node, record.facts(now)))
            .collect()
    }

    /// Ignores a node that is not a member.
    fn update<T: Default>(&self, node: u64, change: impl FnOnce(&mut Record) -> T) -> T {
        self.0.lock().get_mut(&node).map(change).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_member() -> (HealthRecords, impl Fn(u64) -> Instant) {
        let records = HealthRecords(Mutex::new([(1, Record::default())].into()));
        let start = Instant::now();
        (records, move |seconds| start + Duration::from_secs(seconds))
    }

    #[test]
    fn a_relapse_makes_the_probation_longer_and_a_late_start_has_none() {
        let (records, at) = one_member();
        let is_on_probation = |seconds| records.facts(at(seconds))[&1].is_on_probation;
        let episode = |seconds| {
            records.note_trouble(1, true, at(seconds - 1));
            records.note_trouble(1, false, at(seconds));
        };

        episode(1);
        assert!(!is_on_probation(1));

        records.note_report(1, Vitals::default(), None, at(1));
        episode(10);
        assert_eq!([19, 20].map(is_on_probation), [true, false]);
        episode(30);
        assert_eq!([89, 90].map(is_on_probation), [true, false]);
        episode(300);
        assert_eq!([309, 310].map(is_on_probation), [true, false]);
    }

    #[test]
    fn failed_transfers_back_off_until_one_succeeds() {
        let (records, at) = one_member();
        let is_paused = |seconds| records.failed_transfers(at(seconds)).contains(&1);

        records.note_transfer(1, false, at(0));
        records.note_transfer(1, false, at(1));
        assert_eq!([9, 10].map(is_paused), [true, false]);
        records.note_transfer(1, false, at(10));
        assert_eq!([29, 30].map(is_paused), [true, false]);
        records.note_transfer(1, true, at(11));
        assert!(!is_paused(11));
    }

    #[test]
    fn a_resignation_counts_longer_after_each_relapse() {
        let (records, at) = one_member();
        let counts = |seconds| records.has_resigned(1, at(seconds));

        // Several groups at once are one episode.
        records.note_resignation(1, at(0));
        records.note_resignation(1, at(1));
        assert_eq!([30, 31].map(counts), [true, false]);
        records.note_resignation(1, at(40));
        assert_eq!([99, 100].map(counts), [true, false]);
        records.note_resignation(1, at(1_000));
        assert_eq!([1_029, 1_030].map(counts), [true, false]);
    }

    #[test]
    fn a_restart_is_no_gap() {
        let (records, at) = one_member();
        let incarnation = Incarnation::new();
        for started_at in [1, 1, 2, 2].map(Timestamp) {
            let mark = LogMark {
                incarnation,
                started_at,
                synced: (1, 64),
            };
            records.note_silence(1, at(0));
            records.note_report(1, Vitals::default(), Some(mark), at(1));
        }
        assert_eq!(
            [2, 200].map(|seconds| records.facts(at(seconds))[&1].gaps),
            [2, 0]
        );
    }
}
