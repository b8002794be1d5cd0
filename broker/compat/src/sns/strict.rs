//! Checks that SNS makes and the broker does not need. They apply only with `aws_strict`, for
//! programs that are tested against the broker and run against SNS.

use std::collections::BTreeMap;

use millrace_model::problem::excerpt;

use super::fault;
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::tags::{TAG_KEY_MAX, TAG_VALUE_MAX, has_long_tag};

/// Attributes of topics that have a fixed set of values.
const CHOICES: [(&str, [&str; 2]); 3] = [
    ("FifoThroughputScope", ["Topic", "MessageGroup"]),
    ("SignatureVersion", ["1", "2"]),
    ("TracingConfig", ["PassThrough", "Active"]),
];

/// Returns the reason why SNS would refuse a topic attribute, in strict mode.
pub(super) fn attribute_problem(
    call: &Call,
    is_fifo: bool,
    name: &str,
    value: &str,
) -> Option<String> {
    if !call.settings.is_strict || value.is_empty() {
        return None;
    }
    let fifo_only = [
        "ArchivePolicy",
        "ContentBasedDeduplication",
        "FifoThroughputScope",
    ];
    if !is_fifo && fifo_only.contains(&name) {
        return Some(format!("Unknown attribute {name}"));
    }
    let (_, [first, second]) = CHOICES
        .into_iter()
        .find(|(attribute, _)| *attribute == name)?;
    (value != first && value != second).then(|| {
        let value = excerpt(value);
        format!("{name}: Invalid value '[{value}]'. Must be {first} or {second}.")
    })
}

/// Refuses tags that are too long.
pub(super) fn check_tags(call: &Call, tags: &BTreeMap<String, String>) -> Result<(), Fault> {
    if call.settings.is_strict && has_long_tag(tags) {
        return Err(fault::parameter(format!(
            "Tags Reason: a key may have at most {TAG_KEY_MAX} characters, and a value at most \
             {TAG_VALUE_MAX}"
        )));
    }
    Ok(())
}
