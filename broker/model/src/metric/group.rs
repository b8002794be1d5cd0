//! The series of groups.

use super::Form::{Millionths, Whole};
use super::Kind::State;
use super::Unit::{Count, Flag, Messages, Ratio, Requests, Seconds};
use super::{Metric, counted};
use crate::totals::{numbers, sums};

numbers! {
    /// What the leader of a group knows of it.
    GroupFigures {
        /// 1 while some node leads the group.
        has_leader,
        /// Log entries that the member furthest behind does not have yet.
        lag_entries,
        /// Commands that wait for a place in a batch.
        waiting,
        /// Deliveries that wait to be carried to other groups.
        outbox,
        /// How long it took lately on average to commit a batch of commands, in microseconds; 0
        /// when there was none.
        commit_micros,
        /// How much alarms look at of what they may, in millionths; of the catalog's group alone.
        alarm_fill,
    }
}

type Row = Metric<GroupFigures>;

// `/metrics` has the others.
counted! { GroupFigures, "group", [
    ("has_leader", "1 while a node leads the group, else 0."),
], [
    Row::new("has_leader", State, Flag, Whole, |it| it.has_leader, "1 while a node leads the group, else 0: then its topics and queues take nothing").export("has_leader", "", ""),
    Row::new("lag_entries", State, Count, Whole, |it| it.lag_entries, "Log entries that the member furthest behind does not have yet"),
    Row::new("waiting", State, Requests, Whole, |it| it.waiting, "Commands that wait for a place in a batch"),
    Row::new("outbox", State, Messages, Whole, |it| it.outbox, "Deliveries that wait to be carried to other groups"),
    Row::new("commit_seconds", State, Seconds, Millionths, |it| it.commit_micros, "How long it took lately on average to commit a batch of commands; 0 when there was none"),
    Row::new("alarm_fill_ratio", State, Ratio, Millionths, |it| it.alarm_fill, "Of group 0: how much alarms look at of what they may; past 1 they leave objects out. Alarms that nobody has changed do not count"),
]}
