//! Labels that hold attributes of SQS for which the broker has no setting.

/// Returns the key of the label that stores the attribute `name`.
pub(super) fn label(name: &str) -> String {
    ["aws:sqs:", name].concat()
}
