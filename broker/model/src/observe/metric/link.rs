//! The series of links.

use super::Encoding::{Since, Whole};
use super::Kind::{State, Total};
use super::Unit::{Flag, Messages, Seconds};
use super::{Metric, impl_stats};
use crate::messaging::totals::{numbers, sums};

numbers! {
    /// The statistics of a link.
    LinkStats {
        /// Events that the destination has stored.
        transferred,
        /// Events moved to the dead-letter queue.
        dead_lettered,
        /// Events not sent back to a cluster that they came from.
        echoes,
        /// Events that the target lacks.
        lost,
        /// Until when a loss counts as recent, in seconds since 1970.
        loss_until,
        /// 1 until then.
        lost_recently,
        /// Events that wait at the source.
        lag,
        /// Since when the next event has waited, in seconds since 1970; 0 without one.
        oldest,
        /// 1 while the link has an error.
        failing,
    }
}

type Row = Metric<LinkStats>;

impl_stats! { LinkStats, "link", [
    ("events", "Events of the link, by outcome."),
    ("lost_recently", "1 for an hour after the link has lost events."),
    ("lag_events", "Events that wait at the source of the link."),
    ("lag_seconds", "How long the next event of the link has waited."),
    ("failing", "1 while the link has an error."),
], [
    Row::new("transferred", Total, Messages, Whole, |stats| stats.transferred, "Events that the destination has stored").export("events", "outcome", "transferred"),
    Row::new("dead_lettered", Total, Messages, Whole, |stats| stats.dead_lettered, "Rejected events moved to the dead-letter queue").export("events", "outcome", "dead_lettered"),
    Row::new("echoes", Total, Messages, Whole, |stats| stats.echoes, "Events not sent back to a cluster that they came from").export("events", "outcome", "echo"),
    Row::new("lost", Total, Messages, Whole, |stats| stats.lost, "Events lost to retention or to a restore of the target").export("events", "outcome", "lost"),
    Row::new("lost_recently", State, Flag, Whole, |stats| stats.lost_recently, "1 for an hour after the link has lost events").export("lost_recently", "", ""),
    Row::new("lag", State, Messages, Whole, |stats| stats.lag, "Events that wait at the source").export("lag_events", "", ""),
    Row::new("lag_seconds", State, Seconds, Since, |stats| stats.oldest, "How long the next event has waited").export("lag_seconds", "", ""),
    Row::new("failing", State, Flag, Whole, |stats| stats.failing, "1 while the link has an error").export("failing", "", ""),
]}
