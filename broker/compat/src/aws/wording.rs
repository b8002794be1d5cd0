//! Rewords the broker's errors for SQS and SNS clients, which know neither its JSON pointers nor
//! the names of its settings.

use millrace_model::EarlyRejection;

/// Native field names, and their AWS equivalents. The first match wins.
const NAMES: [(&str, &str); 21] = [
    ("content_deduplication", "ContentBasedDeduplication"),
    ("dead_letter_sources", "RedriveAllowPolicy"),
    ("dead_letter", "RedrivePolicy"),
    ("deduplicationid", "MessageDeduplicationId"),
    ("delay_seconds", "DelaySeconds"),
    ("deliverat", "DelaySeconds"),
    ("document", "Policy"),
    ("filter", "FilterPolicy"),
    ("kind", "FifoQueue"),
    ("labels", "Tags"),
    ("max_message_bytes", "MaximumMessageSize"),
    ("notification/dead_letter", "RedrivePolicy"),
    ("partitionkey", "MessageGroupId"),
    ("push/url", "Endpoint"),
    ("push/max_per_second", "DeliveryPolicy"),
    ("retention_seconds", "MessageRetentionPeriod"),
    ("retry_seconds", "DeliveryPolicy"),
    ("statements", "Policy"),
    ("subject", "Subject"),
    ("visibility_seconds", "VisibilityTimeout"),
    ("wait_seconds", "ReceiveMessageWaitTimeSeconds"),
];

/// Fields whose range ends at the retention period.
const WITHIN_RETENTION: [&str; 2] = ["delay_seconds", "rewind_seconds"];

/// Returns the error's detail with AWS names, prefixed with the affected attribute.
pub(super) fn message(refusal: &EarlyRejection) -> String {
    let mut detail = refusal.detail.clone();
    for (field, name) in NAMES {
        detail = detail.replace(&format!("`{field}`"), name);
    }

    // Other pointers name headers and parameters of the HTTP API.
    let pointer = refusal.pointer.as_deref();
    let Some(path) = pointer.and_then(|pointer| pointer.strip_prefix('/')) else {
        return detail;
    };

    let is_below = |field: &str| {
        let rest = path.strip_prefix(field);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let renaming = NAMES.iter().find(|(field, _)| is_below(field));
    let name = renaming.map_or(path, |(_, name)| *name);
    if WITHIN_RETENTION.contains(&path) {
        detail.push_str("; MessageRetentionPeriod sets this limit");
    }
    format!("{name}: {detail}")
}
