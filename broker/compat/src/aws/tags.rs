//! Tags of queues and topics: labels that clients set.

/// Most tags of a thing.
pub(crate) const TAGS_MAX: usize = 50;

/// Prefixes of the labels that are no tags, but settings of AWS and Tencent Cloud.
const RESERVED: [&str; 2] = ["aws:", "qcs:"];

/// Whether the label of this name is no tag.
pub(crate) fn is_reserved(key: &str) -> bool {
    RESERVED.iter().any(|it| key.starts_with(it))
}
