//! Tags of queues and topics: labels that clients set.

use std::collections::BTreeMap;

/// Longest key and longest value of a tag in AWS, in characters.
pub(crate) const TAG_KEY_MAX: usize = 128;
pub(crate) const TAG_VALUE_MAX: usize = 256;

/// Most tags of a thing.
pub(crate) const TAGS_MAX: usize = 50;

/// Prefixes of the labels that are no tags, but settings of AWS and Tencent Cloud.
const RESERVED: [&str; 2] = ["aws:", "qcs:"];

/// Whether the label of this name is no tag.
pub(crate) fn is_reserved(key: &str) -> bool {
    RESERVED.iter().any(|it| key.starts_with(it))
}

/// Whether a key or a value is longer than AWS allows.
pub(crate) fn has_long_tag(tags: &BTreeMap<String, String>) -> bool {
    let is_long = |text: &str, most| text.chars().count() > most;
    tags.iter()
        .any(|(key, value)| is_long(key, TAG_KEY_MAX) || is_long(value, TAG_VALUE_MAX))
}
