//! The limits of tags. The broker stores tags as labels.

use std::collections::BTreeMap;

/// The longest key and longest value of a tag in AWS, in characters.
pub(crate) const TAG_KEY_MAX: usize = 128;
pub(crate) const TAG_VALUE_MAX: usize = 256;

/// The maximum number of tags on a queue or topic.
pub(crate) const TAGS_MAX: usize = 50;

/// Labels with these prefixes store AWS and Tencent Cloud settings, and are not tags.
const RESERVED: [&str; 2] = ["aws:", "qcs:"];

pub(crate) fn is_reserved(key: &str) -> bool {
    RESERVED.iter().any(|prefix| key.starts_with(prefix))
}

/// Returns whether a key or a value is longer than AWS allows.
pub(crate) fn has_long_tag(tags: &BTreeMap<String, String>) -> bool {
    let is_long = |text: &str, max| text.chars().count() > max;
    tags.iter()
        .any(|(key, value)| is_long(key, TAG_KEY_MAX) || is_long(value, TAG_VALUE_MAX))
}
