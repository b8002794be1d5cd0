//! The series of subscriptions.

use super::Encoding::Whole;
use super::Kind::{State, Total};
use super::Unit::Messages;
use super::{Metric, impl_stats};
use crate::messaging::totals::{numbers, sums};

numbers! {
    /// The stats of a subscription, from its group's leader and from all nodes that plan.
    SubscriptionStats {
        /// Events on its parked list.
        parked_events,
        /// Events delivered to at least one destination.
        delivered,
        /// Events that did not match its filter.
        filtered,
        /// Events that its plugin dropped.
        dropped,
        /// Events added to its parked list.
        parked,
        /// Events that its plugin rejected at publish.
        rejected,
        /// Events that it has not processed yet, and overdue timers.
        lag,
        /// Events that its topic dropped before it processed them.
        missed,
        /// Its pending timers. Each node reads these itself, so reports omit them.
        #[serde(skip)]
        timers,
        /// Its overdue timers.
        #[serde(skip)]
        timers_overdue,
    }
}

type Row = Metric<SubscriptionStats>;

impl_stats! { SubscriptionStats, "subscription", [
    ("parked_events", "Events on the parked list of the subscription."),
    ("events", "Published events, by the subscription's decision."),
    ("lag_events", "Retained events that an asynchronous subscription has not processed yet, and overdue timers."),
    ("timers", "Pending timers of the subscription's plugin."),
    ("timers_overdue", "Timers that have not fired a second after their time, counted up to 10,000."),
], [
    Row::new("parked_events", State, Messages, Whole, |stats| stats.parked_events, "Events on the parked list").export("parked_events", "", ""),
    Row::new("delivered", Total, Messages, Whole, |stats| stats.delivered, "Events delivered to at least one destination").export("events", "outcome", "delivered"),
    Row::new("filtered", Total, Messages, Whole, |stats| stats.filtered, "Events that did not match the filter").export("events", "outcome", "filtered"),
    Row::new("dropped", Total, Messages, Whole, |stats| stats.dropped, "Events that the plugin dropped").export("events", "outcome", "dropped"),
    Row::new("parked", Total, Messages, Whole, |stats| stats.parked, "Events added to the parked list").export("events", "outcome", "parked"),
    Row::new("rejected", Total, Messages, Whole, |stats| stats.rejected, "Events that the plugin rejected at publish").export("events", "outcome", "rejected"),
    Row::new("lag", State, Messages, Whole, |stats| stats.lag, "Events that the subscription has not processed yet, and overdue timers").export("lag_events", "", ""),
    Row::new("missed", Total, Messages, Whole, |stats| stats.missed, "Events that the topic dropped before the subscription processed them").export("events", "outcome", "missed"),
    Row::new("timers", State, Messages, Whole, |stats| stats.timers, "Pending timers of the plugin").export("timers", "", ""),
    Row::new("timers_overdue", State, Messages, Whole, |stats| stats.timers_overdue, "Timers that have not fired a second after their time").export("timers_overdue", "", ""),
]}
