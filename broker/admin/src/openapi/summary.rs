//! The summaries of operations.

/// The operations whose ids say too little.
#[rustfmt::skip]
const SUMMARIES: &[(&str, &str)] = &[
    ("ack", "Acknowledge leased messages, which deletes them"),
    ("commit", "Commit a transaction"),
    ("deploy", "Deploy plugins on a subscription"),
    ("diagnose", "Diagnose a queue"),
    ("diagnose_all", "List what needs attention"),
    ("dry_run", "Validate configuration changes without making them"),
    ("erase", "Erase selected events and their messages, one step at a time"),
    ("extend", "Extend leases"),
    ("find_console", "Redirect to the web console"),
    ("find_docs", "Redirect to the manual"),
    ("get_access", "Check a permission"),
    ("get_history", "Get past values of series"),
    ("get_live", "Get current values of series"),
    ("get_me", "Get the caller's account, user and key"),
    ("link_to_queue", "Accept a batch for a queue from another cluster's link"),
    ("link_to_topic", "Accept a batch for a topic from another cluster's link"),
    ("list_changes", "List the audit log"),
    ("list_exits", "List how and when messages left a queue"),
    ("live", "Check that the process runs"),
    ("move_queue", "Move a queue or topic to another data group"),
    ("nack", "Return leased messages for another attempt"),
    ("peek", "List messages without leasing them"),
    ("prepare", "Prepare a transaction"),
    ("preview", "Compare two versions on recent events, with their results"),
    ("promote", "Promote a canary or shadow"),
    ("publish", "Publish events to a topic"),
    ("receive_webhook", "Publish a signed webhook delivery"),
    ("purge", "Delete all messages of a queue"),
    ("ready", "Check that the node can serve requests"),
    ("receive", "Lease messages"),
    ("redo", "Reprocess retained events with another plugin version"),
    ("redo_subscription", "Give retained events the version in force, one step at a time"),
    ("redrive", "Move dead letters back"),
    ("reject", "Dead-letter leased messages"),
    ("release", "Return leased messages that were not tried"),
    ("replay", "Move the cursor of a subscription"),
    ("resend", "Send retained events to a queue again, one step at a time"),
    ("rewind", "Restore acknowledged messages"),
    ("roll_back", "Roll back a deployment"),
    ("send", "Send events to a queue"),
    ("stream", "Lease messages as Server-Sent Events"),
];

/// The summary of an operation. Most ids are a verb and its object, and only need spelling out.
pub(super) fn of(id: &str) -> String {
    if let Some((_, summary)) = SUMMARIES.iter().find(|(known, _)| *known == id) {
        return (*summary).to_owned();
    }
    let mut words = id
        .replacen("put_", "create or update ", 1)
        .replace('_', " ");
    words[..1].make_ascii_uppercase();
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_has_a_summary_of_several_words() {
        let ids = Vec::from_iter(crate::routes::all().iter().map(|it| it.id));
        for id in &ids {
            assert!(of(id).contains(' '), "{id}");
        }
        for (id, _) in SUMMARIES {
            assert!(ids.contains(id), "{id}");
        }
        assert_eq!(of("put_queue_policy"), "Create or update queue policy");
    }
}
