//! Labels that hold attributes of SQS for which the broker has no setting.

/// The key of the label for the attribute `name`.
pub(super) fn label(name: &str) -> String {
    ["aws:sqs:", name].concat()
}
