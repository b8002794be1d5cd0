//! Labels that store the SNS attributes of topics and subscriptions.

/// The prefix of these labels.
pub(super) const PREFIX: &str = "aws:sns:";

/// Returns the key of the label that stores an attribute.
pub(super) fn label(attribute: &str) -> String {
    [PREFIX, attribute].concat()
}
