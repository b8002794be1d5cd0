//! The built-in alarms of every account.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::AlarmConfig;
use crate::base::name::Name;
use crate::{Feature, FormatVersion};

/// The built-in alarms, sorted by name. They have version 0 until they are changed, and deleting
/// one restores it. The default account has all of them, other accounts those without
/// [`AlarmConfig::is_on_broker`].
///
/// The machine compares a put with these configurations and copies their notes into its rows, so
/// changing one, even its note, needs a new format version.
#[must_use]
pub fn shipped(format: FormatVersion) -> Vec<(Name, AlarmConfig)> {
    let name = |text| Name::new(text).expect("a test reads it");
    let all = of_nodes().into_iter().chain(of_events());
    let all = all.chain(of_queues()).chain(
        of_links()
            .into_iter()
            .filter(|_| format.has(Feature::Links)),
    );
    let all: BTreeMap<_, _> = all.map(|(text, it)| (name(text), read(it))).collect();
    all.into_iter().collect()
}

/// Alarms on nodes and groups.
fn of_nodes() -> [(&'static str, Value); 9] {
    [
        (
            "alarms-cut",
            json!({"metric": "group.alarm_fill_ratio", "threshold": 1, "match": "0",
                "note": "There are more rules on more objects than the broker looks at, so some of \
                         them never fire. Delete alarms, or let one watch what several do."}),
        ),
        (
            "certificate-ends",
            json!({"metric": "node.certificate_seconds", "comparison": "<",
                "threshold": 14 * 86_400, "period_seconds": 3_600,
                "note": "The certificate of the node ends within 14 days: replace its file."}),
        ),
        (
            "clock-off",
            json!({"metric": "node.clock_offset_seconds", "threshold": 5, "consecutive": 5,
                "note": "Delays, leases and schedules follow the clocks of the nodes. Does the \
                         machine keep its time (NTP)?"}),
        ),
        (
            "disk-full",
            json!({"metric": "node.disk_free_ratio", "comparison": "<", "threshold": 0.05,
                "clear_threshold": 0.07, "severity": "critical",
                "note": "Without room the broker refuses events (507). Consume, purge queues, or \
                         give the node more room."}),
        ),
        (
            "disk-low",
            json!({"metric": "node.disk_free_ratio", "comparison": "<", "threshold": 0.15,
                "clear_threshold": 0.17, "period_seconds": 3_600,
                "note": "The disk of the node fills up. What grows? `millrace top` shows the queues."}),
        ),
        (
            "member-behind",
            json!({"metric": "group.lag_entries", "threshold": 10_000, "consecutive": 5,
                "note": "A node does not keep up, so the cluster may not survive the loss of another \
                         one: `millrace cluster status` names it."}),
        ),
        (
            "no-leader",
            json!({"metric": "group.has_leader", "comparison": "<", "threshold": 1, "except": "0",
                "period_seconds": 10, "consecutive": 2, "severity": "critical",
                "note": "The topics and queues of the group take nothing. `millrace cluster status` \
                         names the nodes that are missing."}),
        ),
        (
            "node-down",
            json!({"metric": "node.up", "comparison": "<", "threshold": 1, "period_seconds": 10,
                "consecutive": 3, "severity": "critical",
                "note": "The cluster goes on while a majority runs. Start the node again, or replace \
                         it: `millrace cluster replace`."}),
        ),
        (
            "outbox-stuck",
            json!({"metric": "group.outbox", "threshold": 100_000, "consecutive": 5,
                "note": "Deliveries to other groups wait. Do these groups have leaders, and their \
                         nodes room on their disks?"}),
        ),
    ]
}

/// Alarms on subscriptions and plugins.
fn of_events() -> [(&'static str, Value); 3] {
    [
        (
            "events-parked",
            json!({"metric": "subscription.parked_events", "threshold": 0,
                "note": "A plugin failed on events, or the subscription is paused: `millrace parked \
                         list` has the reasons. They wait until they are redriven."}),
        ),
        (
            "plugin-dear",
            json!({"metric": "plugin.fuel_ratio", "threshold": 0.8, "statistic": "max",
                "note": "The plugin takes nearly all the instructions that a call may take: past \
                         them it fails."}),
        ),
        (
            "plugin-fails",
            json!({"metric": "plugin.failure_ratio", "threshold": 0.01, "statistic": "max",
                "note": "`millrace plugin logs` shows what the plugin said."}),
        ),
    ]
}

/// Alarms on queues and their consumers.
fn of_queues() -> [(&'static str, Value); 7] {
    [
        (
            "dead-letters",
            json!({"metric": "queue.dead_lettered", "threshold": 0, "period_seconds": 300,
                "note": "Consumers failed on messages again and again. Look at the reasons: \
                         `millrace queue peek` of the dead-letter queue."}),
        ),
        (
            "no-receivers",
            json!({"metric": "queue.unattended_seconds", "threshold": 600,
                "dead_letter_queues": false,
                "note": "Messages have been ready for 10 minutes, and nobody has received any. Do \
                         the consumers run?"}),
        ),
        (
            "push-fails",
            json!({"metric": "queue.push_fails", "threshold": 0, "consecutive": 5,
                "note": "The endpoint takes nothing that the queue pushes. The messages wait; the log \
                         of the broker has the answers of the endpoint."}),
        ),
        (
            "queue-full",
            json!({"metric": "queue.fill_ratio", "threshold": 0.8, "clear_threshold": 0.7,
                "severity": "critical",
                "note": "At 1 the queue refuses messages. Add consumers, or raise its limit."}),
        ),
        (
            "queue-stuck",
            json!({"metric": "queue.stuck", "threshold": 0, "severity": "critical",
                "note": "A consumer waits beside messages that it could have: a fault of the broker. \
                         Restart the node that leads the group of the queue, and report what \
                         `millrace doctor bundle` writes."}),
        ),
        (
            "queue-waits",
            json!({"metric": "queue.oldest_seconds", "threshold": 900, "dead_letter_queues": false,
                "note": "A message has been ready for 15 minutes. `millrace queue diagnose` says \
                         why."}),
        ),
        (
            "received-again",
            json!({"metric": "queue.redelivery_ratio", "threshold": 0.2, "consecutive": 5,
                "note": "Every fifth message had been received before: consumers fail, or the leases \
                         are too short. `millrace queue diagnose` says more."}),
        ),
    ]
}

/// Alarms on links.
fn of_links() -> [(&'static str, Value); 4] {
    [
        (
            "link-dead-letters",
            json!({"metric": "link.dead_lettered", "threshold": 0, "period_seconds": 300,
                "note": "The destination rejects events. `millrace link show` has the last cause."}),
        ),
        (
            "link-fails",
            json!({"metric": "link.failing", "threshold": 0, "consecutive": 5,
                "note": "The link has failed for five minutes. `millrace link show` has the cause."}),
        ),
        (
            "link-lags",
            json!({"metric": "link.lag_seconds", "threshold": 300,
                "note": "Events have waited for the link for five minutes. They are lost if they \
                         outlast the retention of their source: see `millrace link show`."}),
        ),
        (
            "link-loses",
            json!({"metric": "link.lost_recently", "threshold": 0, "period_seconds": 10,
                "severity": "critical",
                "note": "The target of the link lacks events. `millrace link show` has the cause."}),
        ),
    ]
}

fn read(config: Value) -> AlarmConfig {
    serde_json::from_value(config).expect("a test reads it")
}

impl AlarmConfig {
    /// The rule that a node applies locally while it cannot reach a majority of group 0's replicas.
    #[must_use]
    pub(super) fn no_majority() -> Self {
        read(
            json!({"metric": "group.has_leader", "match": "0", "comparison": "<", "threshold": 1,
            "severity": "critical",
            "note": "This node cannot reach a majority of the nodes, so nothing can be published \
                 or received through it. Start the missing nodes, or check the network between \
                 them."}),
        )
    }

    /// The rule of a test notification.
    #[must_use]
    pub fn example() -> Self {
        read(
            json!({"metric": "queue.ready", "threshold": 0, "severity": "info",
            "note": "Somebody tries this notifier: all is well."}),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_can_be_read_and_are_in_order() {
        let all = shipped(FormatVersion::MAX);
        assert!(all.is_sorted_by(|(one, _), (next, _)| one < next));
        for (name, config) in all {
            assert_eq!(config.problems(), [], "{name}");
        }
        assert_eq!(AlarmConfig::example().problems(), []);
        assert_eq!(AlarmConfig::no_majority().problems(), []);
    }
}
