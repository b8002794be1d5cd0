//! The built-in alarms that came with format 6 or later. One row adds an alarm to new clusters, and
//! to existing ones in the log entry that raises their format.

use crate::Feature;

/// The command that a built-in note recommends.
#[derive(Clone, Copy)]
pub(super) enum Command {
    None,
    Plain(&'static str),
    /// Takes the name of the object as its operand.
    OnObject(&'static str),
}

/// A built-in alarm. Once its format is released, only `note` and `command` may change.
pub(super) struct AddedAlarm {
    pub(super) name: &'static str,
    pub(super) feature: Feature,
    /// The configuration as JSON, without the note.
    pub(super) rule: &'static str,
    /// What stands for the note in the replicated state.
    pub(super) stored_note: &'static str,
    /// The wording of the note, with `{}` for the command.
    pub(super) note: &'static str,
    pub(super) command: Command,
}

pub(super) static ADDED: &[AddedAlarm] = &[
    AddedAlarm {
        name: "key-ends",
        feature: Feature::Health,
        rule: r#"{"metric": "user.key_seconds", "comparison": "<", "threshold": 1209600}"#,
        stored_note: "built-in:key-ends",
        note: "A key that is in use expires within 14 days, or has expired. Deploy a new key, then \
           delete the old one. {} shows the dates.",
        command: Command::OnObject("key list"),
    },
    AddedAlarm {
        name: "node-sick",
        feature: Feature::Health,
        rule: r#"{"metric": "node.sick", "statistic": "max", "threshold": 0, "period_seconds": 10,
            "consecutive": 3}"#,
        stored_note: "built-in:node-sick",
        note: "The node runs, but its groups cannot rely on it. {} names the cause and the fix.",
        command: Command::Plain("doctor"),
    },
    AddedAlarm {
        name: "events-dropped",
        feature: Feature::Health,
        rule: r#"{"metric": "topic.dropped_early", "threshold": 0, "period_seconds": 10}"#,
        stored_note: "built-in:events-dropped",
        note: "Most disks of the topic's group were nearly full, so it dropped events before the \
           end of their retention. Add disk space, or retain less. {} names the events.",
        command: Command::Plain("doctor"),
    },
    AddedAlarm {
        name: "scrub-overdue",
        feature: Feature::Scrubs,
        rule: r#"{"metric": "node.scrub_overdue", "statistic": "max", "threshold": 0,
            "period_seconds": 10}"#,
        stored_note: "built-in:scrub-overdue",
        note: "The node's files may hold bytes that were deleted longer ago than the deadline of \
           scrubs allows. {} names the obstacle.",
        command: Command::Plain("cluster scrub"),
    },
    AddedAlarm {
        name: "fields-changed",
        feature: Feature::FieldChanges,
        rule: r#"{"metric": "topic.changed_fields", "statistic": "max", "threshold": 0,
            "period_seconds": 10}"#,
        stored_note: "built-in:fields-changed",
        note: "The topic's events no longer have the form that its rules or its schema expect. {} \
           names the fields and the rules.",
        command: Command::Plain("doctor"),
    },
];
