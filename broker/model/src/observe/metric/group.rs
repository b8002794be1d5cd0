//! The series of groups.

use super::Encoding::{Millionths, Whole};
use super::Kind::State;
use super::Unit::{Count, Flag, Messages, Ratio, Requests, Seconds};
use super::{Metric, impl_stats};
use crate::messaging::totals::{numbers, sums};

numbers! {
    /// The stats of a group, as its leader reports them.
    GroupStats {
        /// 1 while some node leads the group.
        has_leader,
        /// The log entries that the slowest member lacks.
        lag_entries,
        /// Commands that wait for a place in a batch.
        waiting,
        /// Deliveries that wait to be relayed to other groups.
        outbox,
        /// The recent mean time to commit a batch, in microseconds; 0 if there was none.
        commit_micros,
        /// The share of the alarm evaluation limit in use, in millionths. Group 0 only.
        alarm_fill,
    }
}

type Row = Metric<GroupStats>;

// `/metrics` has the others.
impl_stats! { GroupStats, "group", [
    ("has_leader", "1 if the group has a leader, otherwise 0."),
], [
    Row::new("has_leader", State, Flag, Whole, |stats| stats.has_leader, "1 if the group has a leader, otherwise 0. Without one, its topics and queues accept nothing").export("has_leader", "", ""),
    Row::new("lag_entries", State, Count, Whole, |stats| stats.lag_entries, "Replication lag of the slowest member, in log entries"),
    Row::new("waiting", State, Requests, Whole, |stats| stats.waiting, "Commands waiting to be batched"),
    Row::new("outbox", State, Messages, Whole, |stats| stats.outbox, "Deliveries waiting to be relayed to other groups"),
    Row::new("commit_seconds", State, Seconds, Millionths, |stats| stats.commit_micros, "Recent average time to commit a batch of commands; 0 if there was none"),
    Row::new("alarm_fill_ratio", State, Ratio, Millionths, |stats| stats.alarm_fill, "Group 0 only: share of the alarm evaluation limit in use; above 1, objects are skipped. Unmodified built-in alarms do not count"),
]}
