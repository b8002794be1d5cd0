//! The built-in alarms of every account.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::AlarmConfig;
use super::added::ADDED;
use super::note::{self, Note};
use crate::base::name::Name;
use crate::{Feature, FormatVersion};

/// The built-in alarms, sorted by name. They have version 0 until they are changed, and deleting
/// one restores it. The default account has all of them, other accounts those without
/// [`AlarmConfig::is_on_broker`].
///
/// The machine compares a put with these configurations and copies them into its rows, so changing
/// one needs a new format version. The wording of a [`Note`] can change without one.
#[must_use]
pub fn shipped(format: FormatVersion) -> Vec<(Name, AlarmConfig)> {
    let mut rules = Vec::from(of_nodes());
    rules.extend(of_events());
    rules.extend(of_queues());
    if format.has(Feature::Links) {
        rules.extend(of_links());
    }
    rules.extend(added_until(format));

    // Of two rules with one name, the later one counts.
    let mut by_name = BTreeMap::new();
    for (alarm, rule) in rules {
        let name = Name::new(alarm).expect("a test reads it");
        by_name.insert(name, read_with_note(rule, alarm));
    }
    by_name.into_iter().collect()
}

fn added_until(format: FormatVersion) -> impl Iterator<Item = (&'static str, Value)> {
    let available = ADDED.iter().filter(move |alarm| format.has(alarm.feature));
    available.map(|alarm| (alarm.name, alarm.rule.parse().expect("a test reads it")))
}

/// Alarms on nodes and groups.
fn of_nodes() -> [(&'static str, Value); 9] {
    [
        (
            "alarms-cut",
            json!({"metric": "group.alarm_fill_ratio", "threshold": 1, "match": "0"}),
        ),
        (
            "certificate-ends",
            json!({"metric": "node.certificate_seconds", "comparison": "<",
                "threshold": 14 * 86_400, "period_seconds": 3_600}),
        ),
        (
            "clock-off",
            json!({"metric": "node.clock_offset_seconds", "threshold": 5, "consecutive": 5}),
        ),
        (
            "disk-full",
            json!({"metric": "node.disk_free_ratio", "comparison": "<", "threshold": 0.05,
                "clear_threshold": 0.07, "severity": "critical"}),
        ),
        (
            "disk-low",
            json!({"metric": "node.disk_free_ratio", "comparison": "<", "threshold": 0.15,
                "clear_threshold": 0.17, "period_seconds": 3_600}),
        ),
        (
            "member-behind",
            json!({"metric": "group.lag_entries", "threshold": 10_000, "consecutive": 5}),
        ),
        (
            "no-leader",
            json!({"metric": "group.has_leader", "comparison": "<", "threshold": 1, "except": "0",
                "period_seconds": 10, "consecutive": 2, "severity": "critical"}),
        ),
        (
            "node-down",
            json!({"metric": "node.up", "comparison": "<", "threshold": 1, "period_seconds": 10,
                "consecutive": 3, "severity": "critical"}),
        ),
        (
            "outbox-stuck",
            json!({"metric": "group.outbox", "threshold": 100_000, "consecutive": 5}),
        ),
    ]
}

/// Alarms on subscriptions and plugins.
fn of_events() -> [(&'static str, Value); 3] {
    [
        (
            "events-parked",
            json!({"metric": "subscription.parked_events", "threshold": 0}),
        ),
        (
            "plugin-dear",
            json!({"metric": "plugin.fuel_ratio", "threshold": 0.8, "statistic": "max"}),
        ),
        (
            "plugin-fails",
            json!({"metric": "plugin.failure_ratio", "threshold": 0.01, "statistic": "max"}),
        ),
    ]
}

/// Alarms on queues and their consumers.
fn of_queues() -> [(&'static str, Value); 7] {
    [
        (
            "dead-letters",
            json!({"metric": "queue.dead_lettered", "threshold": 0, "period_seconds": 300}),
        ),
        (
            "no-receivers",
            json!({"metric": "queue.unattended_seconds", "threshold": 600,
                "dead_letter_queues": false}),
        ),
        (
            "push-fails",
            json!({"metric": "queue.push_fails", "threshold": 0, "consecutive": 5}),
        ),
        (
            "queue-full",
            json!({"metric": "queue.fill_ratio", "threshold": 0.8, "clear_threshold": 0.7,
                "severity": "critical"}),
        ),
        (
            "queue-stuck",
            json!({"metric": "queue.stuck", "threshold": 0, "severity": "critical"}),
        ),
        (
            "queue-waits",
            json!({"metric": "queue.oldest_seconds", "threshold": 900,
                "dead_letter_queues": false}),
        ),
        (
            "received-again",
            json!({"metric": "queue.redelivery_ratio", "threshold": 0.2, "consecutive": 5}),
        ),
    ]
}

/// Alarms on links.
fn of_links() -> [(&'static str, Value); 4] {
    [
        (
            "link-dead-letters",
            json!({"metric": "link.dead_lettered", "threshold": 0, "period_seconds": 300}),
        ),
        (
            "link-fails",
            json!({"metric": "link.failing", "threshold": 0, "consecutive": 5}),
        ),
        (
            "link-lags",
            json!({"metric": "link.lag_seconds", "threshold": 300}),
        ),
        (
            "link-loses",
            json!({"metric": "link.lost_recently", "threshold": 0, "period_seconds": 10,
                "severity": "critical"}),
        ),
    ]
}

fn read(config: Value) -> AlarmConfig {
    serde_json::from_value(config).expect("a test reads it")
}

fn read_with_note(config: Value, alarm: &str) -> AlarmConfig {
    AlarmConfig {
        note: Note::built_in(alarm),
        ..read(config)
    }
}

impl AlarmConfig {
    /// The rule that a node applies locally while it cannot reach a majority of group 0's replicas.
    #[must_use]
    pub(super) fn no_majority() -> Self {
        read(
            json!({"metric": "group.has_leader", "match": "0", "comparison": "<", "threshold": 1,
            "severity": "critical",
            "note": "This node cannot reach a majority of the nodes, so it rejects publishes and \
                 receives. Start the missing nodes, or check the network between them."}),
        )
    }

    /// The rule of a test notification.
    #[must_use]
    pub fn example() -> Self {
        let rule = json!({"metric": "queue.ready", "threshold": 0, "severity": "info"});
        read_with_note(rule, note::TEST)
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

    #[test]
    fn a_test_notification_keeps_its_stored_note() {
        let note = AlarmConfig::example().note;
        assert_eq!(json!(note), "Somebody tries this notifier: all is well.");
        assert_eq!(note.text(), "This is a test notification.");
    }
}
