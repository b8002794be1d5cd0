//! Maps SNS topic attributes to the broker's topic settings and labels, and back.
//!
//! A FIFO topic is a topic with `key_required`: its message groups are partition keys.

use std::collections::BTreeMap;

use millrace_model::TopicConfig;
use millrace_model::catalog::{Subscription, Topic};
use std::sync::Arc;

use super::fault::SetBy;
use super::labels::{PREFIX, label};
use super::{delivery, fault, filter, permissions};
use crate::aws::call::{Call, RETRY_DEDUPLICATION};
use crate::aws::fault::Fault;
use crate::aws::flag;
use crate::aws::permissions::POLICY;

/// The attribute that limits the size of a message, in bytes.
const MAXIMUM_MESSAGE_SIZE: &str = "MaximumMessageSize";

/// The attribute that says whether a FIFO topic deduplicates per topic or per message group.
const THROUGHPUT_SCOPE: &str = "FifoThroughputScope";

/// The size limit of a topic that does not set [`MAXIMUM_MESSAGE_SIZE`].
const MESSAGE_BYTES_DEFAULT: usize = 262_144;

/// Attributes that are stored in labels.
const LABEL_NAMES: [&str; 10] = [
    RETRY_DEDUPLICATION,
    "ArchivePolicy",
    "DeliveryPolicy",
    "DisplayName",
    THROUGHPUT_SCOPE,
    "KmsMasterKeyId",
    MAXIMUM_MESSAGE_SIZE,
    "SignatureVersion",
    "TracingConfig",
    "DataProtectionPolicy",
];

/// The default values of attributes.
const DEFAULTS: [(&str, &str); 5] = [
    (RETRY_DEDUPLICATION, "false"),
    (THROUGHPUT_SCOPE, "Topic"),
    (MAXIMUM_MESSAGE_SIZE, "262144"),
    ("SignatureVersion", "1"),
    ("TracingConfig", "PassThrough"),
];

/// The suffixes of the attributes that configure delivery logging in AWS.
const FEEDBACK_SUFFIXES: [&str; 3] = [
    "SuccessFeedbackRoleArn",
    "SuccessFeedbackSampleRate",
    "FailureFeedbackRoleArn",
];

/// Returns whether the attribute is not set, and `value` is its default.
pub(super) fn is_default(config: &TopicConfig, name: &str, value: &str) -> bool {
    // This flag may be spelled in any case, so a comparison with `DEFAULTS` is not enough.
    let is_false_flag = name == RETRY_DEDUPLICATION && flag::parse(value) == Some(false);
    config.labels.get(&label(name)).is_none()
        && (is_false_flag || DEFAULTS.contains(&(name, value)))
}

/// Parses a boolean attribute or parameter. An empty one is unset, and therefore false. Fails with
/// `InvalidParameter` for any other text than `true` and `false`.
pub(super) fn optional_flag(name: &str, value: &str) -> Result<bool, Fault> {
    if value.is_empty() {
        return Ok(false);
    }
    let invalid = || fault::parameter(format!("{name} Reason: must be true or false"));
    flag::parse(value).ok_or_else(invalid)
}

/// Sets the attributes of a new topic.
pub(super) fn set(
    config: &mut TopicConfig,
    attributes: &BTreeMap<String, String>,
) -> Result<(), Fault> {
    // `FifoTopic` cannot change, and the caller has already applied it.
    let others = attributes.iter().filter(|(name, _)| *name != "FifoTopic");
    for (name, value) in others {
        set_one(config, SetBy::Create, name, value)?;
    }
    Ok(())
}

/// Sets one attribute. An empty value removes it.
pub(super) fn set_one(
    config: &mut TopicConfig,
    set_by: SetBy,
    name: &str,
    value: &str,
) -> Result<(), Fault> {
    if name == "ContentBasedDeduplication" {
        return set_content_deduplication(config, set_by, name, value);
    }
    // The policy is stored separately, by `topics`.
    if name == POLICY {
        return Ok(());
    }
    let is_feedback = FEEDBACK_SUFFIXES.iter().any(|end| name.ends_with(end));
    if !LABEL_NAMES.contains(&name) && !is_feedback {
        return Err(set_by.unknown_name(name));
    }
    if name == THROUGHPUT_SCOPE {
        config.deduplication_by_key = value == "MessageGroup";
    }
    match to_label_value(set_by, name, value)? {
        Some(value) => config.labels.0.insert(label(name), value),
        None => config.labels.0.remove(&label(name)),
    };
    Ok(())
}

/// Sets `ContentBasedDeduplication`, which only a FIFO topic may enable.
fn set_content_deduplication(
    config: &mut TopicConfig,
    set_by: SetBy,
    name: &str,
    value: &str,
) -> Result<(), Fault> {
    let is_on = optional_flag(name, value)?;
    if is_on && !config.key_required {
        if set_by == SetBy::Create {
            return Err(set_by.unknown_name(name));
        }
        let reason =
            format!("{name} Reason: Content-based deduplication can only be set for FIFO topics");
        return Err(fault::parameter(reason));
    }
    config.content_deduplication = is_on;
    Ok(())
}

/// Validates an attribute, and returns the text for its label, or `None` to remove the label.
fn to_label_value(set_by: SetBy, name: &str, value: &str) -> Result<Option<String>, Fault> {
    let invalid = |why: &str| set_by.invalid_value(&format!("{name}: {why}"));
    let value = match name {
        _ if value.is_empty() => None,
        "ArchivePolicy" if filter::is_empty(value) => None,
        RETRY_DEDUPLICATION => Some(optional_flag(name, value)?.to_string()),
        "DeliveryPolicy" => Some(delivery::parse_topic_policy(value).map_err(|why| invalid(&why))?),
        MAXIMUM_MESSAGE_SIZE => {
            let size = value.parse::<usize>().ok();
            if !size.is_some_and(|size| (1_024..=1_048_576).contains(&size)) {
                return Err(invalid("must be between 1024 and 1048576"));
            }
            Some(value.to_owned())
        }
        _ => Some(value.to_owned()),
    };
    Ok(value)
}

/// Returns a topic's size limit for a message's text and attributes together.
pub(super) fn message_bytes_max(config: &TopicConfig) -> usize {
    let text = config.labels.get(&label(MAXIMUM_MESSAGE_SIZE));
    text.and_then(|size| size.parse().ok())
        .unwrap_or(MESSAGE_BYTES_DEFAULT)
}

/// Returns whether a topic deduplicates a message that an SDK publishes again in a retry.
pub(super) fn deduplicates_retries(config: &TopicConfig) -> bool {
    config.labels.get(&label(RETRY_DEDUPLICATION)) == Some("true")
}

/// Returns the topic's policy document, or the default if it has none. Returns `None` for a policy
/// that was set through the native API.
pub(super) fn policy(call: &Call, topic: &Topic) -> Option<String> {
    let editor = permissions::editor(call, topic.name.clone());
    match &topic.policy {
        Some(policy) => editor.source_document(policy),
        None => Some(permissions::default(call, &editor.arn).to_string()),
    }
}

/// Returns all attributes of a topic.
pub(super) fn describe(
    call: &Call,
    topic: &Topic,
    subscriptions: &[Arc<Subscription>],
) -> BTreeMap<String, String> {
    let config = &topic.settings.config;
    let arn = call.topic_arn(topic.name.as_str());
    let pending = subscriptions
        .iter()
        .filter(|subscription| subscription.settings.config.is_pending())
        .count();
    let confirmed = subscriptions.len() - pending;
    let delivery_policy = delivery::effective_topic_policy(config);

    let mut attributes = BTreeMap::new();
    let mut add = |name: &str, value: String| attributes.insert(name.to_owned(), value);
    add("DisplayName", String::new());
    add("EffectiveDeliveryPolicy", delivery_policy);
    add("Owner", call.settings.account.clone());
    add("SubscriptionsConfirmed", confirmed.to_string());
    add("SubscriptionsDeleted", "0".to_owned());
    add("SubscriptionsPending", pending.to_string());
    add("TopicArn", arn);
    if let Some(policy) = policy(call, topic) {
        add(POLICY, policy);
    }
    if config.key_required {
        let deduplicates = config.content_deduplication;
        add("ContentBasedDeduplication", deduplicates.to_string());
        add("FifoTopic", "true".to_owned());
    }

    // Stored attributes come last, so that they replace the defaults.
    for (key, value) in &config.labels.0 {
        if let Some(name) = key.strip_prefix(PREFIX) {
            add(name, value.clone());
        }
    }
    attributes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_without_a_native_setting_are_stored() {
        let mut config = TopicConfig::default();
        let mut set =
            |name, value| set_one(&mut config, SetBy::Update, name, value).map_err(|it| it.message);
        assert_eq!(set("DisplayName", "Orders"), Ok(()));
        assert_eq!(set("HTTPSuccessFeedbackSampleRate", "100"), Ok(()));
        assert_eq!(set("MaximumMessageSize", "1024"), Ok(()));
        assert_eq!(set("DisplayName", ""), Ok(()));
        let invalid = Err("Invalid parameter: AttributeName".to_owned());
        assert_eq!(set("FifoTopic", "true"), invalid);
        assert!(set("MaximumMessageSize", "1").is_err());
        assert!(set("ContentBasedDeduplication", "true").is_err());
        assert_eq!(message_bytes_max(&config), 1_024);
        assert!(is_default(&config, "SignatureVersion", "1"));
        assert!(!is_default(&config, "MaximumMessageSize", "262144"));
        assert_eq!(config.labels.get("aws:sns:DisplayName"), None);
        assert_eq!(
            set_one(&mut config, SetBy::Update, THROUGHPUT_SCOPE, "MessageGroup").ok(),
            Some(())
        );
        assert!(config.deduplication_by_key);
    }
}
