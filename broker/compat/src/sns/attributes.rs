//! Attributes of topics: the settings of the broker under the names of SNS.

use std::collections::BTreeMap;

use millrace_model::TopicConfig;
use millrace_model::catalog::{Subscription, Topic};
use std::sync::Arc;

use super::fault::By;
use super::labels::{PREFIX, label};
use super::{delivery, fault, filter, permissions};
use crate::aws::call::{Call, RETRIES};
use crate::aws::fault::Fault;
use crate::aws::flag;
use crate::aws::permissions::POLICY;

/// The attribute with the largest size of a message, in bytes.
const SIZE: &str = "MaximumMessageSize";

/// The attribute with the scope of deduplication ids in a FIFO topic: topic or message group.
const SCOPE: &str = "FifoThroughputScope";

/// The largest size of a message when the topic names none, in bytes.
const SIZE_DEFAULT: usize = 262_144;

/// Attributes that are kept for clients to read again.
const KEPT_NAMES: [&str; 10] = [
    RETRIES,
    "ArchivePolicy",
    "DeliveryPolicy",
    "DisplayName",
    SCOPE,
    "KmsMasterKeyId",
    SIZE,
    "SignatureVersion",
    "TracingConfig",
    "DataProtectionPolicy",
];

/// The default values of attributes.
const DEFAULTS: [(&str, &str); 5] = [
    (RETRIES, "false"),
    (SCOPE, "Topic"),
    (SIZE, "262144"),
    ("SignatureVersion", "1"),
    ("TracingConfig", "PassThrough"),
];

/// Suffixes of the attributes that say where AWS logs deliveries.
const FEEDBACK: [&str; 3] = [
    "SuccessFeedbackRoleArn",
    "SuccessFeedbackSampleRate",
    "FailureFeedbackRoleArn",
];

/// Whether the attribute is not set, and `value` is its default.
pub(super) fn is_default(config: &TopicConfig, name: &str, value: &str) -> bool {
    let is_off = name == RETRIES && flag::parse(value) == Some(false);
    config.labels.get(&label(name)).is_none() && (is_off || DEFAULTS.contains(&(name, value)))
}

/// Parses a boolean attribute or parameter. An empty one is unset, and therefore false.
///
/// # Errors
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
    // Whether a topic keeps the order of messages is decided once.
    let others = attributes.iter().filter(|(name, _)| *name != "FifoTopic");
    for (name, value) in others {
        set_one(config, By::Create, name, value)?;
    }
    Ok(())
}

/// Sets one attribute; an empty value takes it away.
pub(super) fn set_one(
    config: &mut TopicConfig,
    by: By,
    name: &str,
    value: &str,
) -> Result<(), Fault> {
    if name == "ContentBasedDeduplication" {
        let is_on = optional_flag(name, value)?;
        if is_on && !config.key_required && by == By::Create {
            return Err(by.unknown(name));
        }
        if is_on && !config.key_required {
            let what = format!(
                "{name} Reason: Content-based deduplication can only be set for FIFO topics"
            );
            return Err(fault::parameter(what));
        }
        config.content_deduplication = is_on;
        return Ok(());
    }
    // No part of the configuration: `topics` sets it.
    if name == POLICY {
        return Ok(());
    }
    let is_feedback = FEEDBACK.iter().any(|end| name.ends_with(end));
    if !KEPT_NAMES.contains(&name) && !is_feedback {
        return Err(by.unknown(name));
    }
    if name == SCOPE {
        config.deduplication_by_key = value == "MessageGroup";
    }
    let wrong = |why: &str| by.invalid(&format!("{name}: {why}"));
    let value = match name {
        _ if value.is_empty() => None,
        "ArchivePolicy" if filter::is_empty(value) => None,
        RETRIES => Some(optional_flag(name, value)?.to_string()),
        "DeliveryPolicy" => Some(delivery::read_topic(value).map_err(|why| wrong(&why))?),
        SIZE => {
            let size = value.parse::<usize>().ok();
            let is_good = size.is_some_and(|size| (1_024..=1_048_576).contains(&size));
            let value = is_good.then(|| value.to_owned());
            Some(value.ok_or_else(|| wrong("must be between 1024 and 1048576"))?)
        }
        _ => Some(value.to_owned()),
    };
    match value {
        Some(value) => config.labels.0.insert(label(name), value),
        None => config.labels.0.remove(&label(name)),
    };
    Ok(())
}

/// The largest message of a topic, in bytes: text and attributes.
pub(super) fn message_bytes_max(config: &TopicConfig) -> usize {
    let own = config.labels.get(&label(SIZE));
    own.and_then(|size| size.parse().ok())
        .unwrap_or(SIZE_DEFAULT)
}

/// Whether a topic deduplicates a message that an SDK publishes again in a retry.
pub(super) fn knows_retries(config: &TopicConfig) -> bool {
    config.labels.get(&label(RETRIES)) == Some("true")
}

/// The policy of a topic as its client wrote it, or the default policy if it has none. A policy
/// that was set through the broker's own API is not shown.
pub(super) fn policy(call: &Call, topic: &Topic) -> Option<String> {
    let guarded = permissions::of(call, topic.name.clone());
    match &topic.policy {
        Some(policy) => guarded.shown(policy),
        None => Some(permissions::default(call, &guarded.arn).to_string()),
    }
}

/// All attributes of a topic.
pub(super) fn of(
    call: &Call,
    topic: &Topic,
    subscriptions: &[Arc<Subscription>],
) -> BTreeMap<String, String> {
    let config = &topic.settings.config;
    let arn = call.topic_arn(topic.name.as_str());
    let kept = config.labels.0.iter();
    let kept = kept.filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value.clone())));
    let pending = subscriptions
        .iter()
        .filter(|it| it.settings.config.is_pending());
    let pending = pending.count();
    let policy = policy(call, topic).map(|policy| (POLICY, policy));
    let told = [
        ("DisplayName", String::new()),
        ("EffectiveDeliveryPolicy", delivery::of_topic(config)),
        ("Owner", call.settings.account.clone()),
        (
            "SubscriptionsConfirmed",
            (subscriptions.len() - pending).to_string(),
        ),
        ("SubscriptionsDeleted", "0".to_owned()),
        ("SubscriptionsPending", pending.to_string()),
        ("TopicArn", arn),
    ];
    let order = [
        ("ContentBasedDeduplication", config.content_deduplication),
        ("FifoTopic", true),
    ];
    let order = order.into_iter().filter(|_| config.key_required);
    let order = order.map(|(name, value)| (name, value.to_string()));
    let all = told.into_iter().chain(policy).chain(order).chain(kept);
    all.map(|(name, value)| (name.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_broker_does_not_follow_is_kept() {
        let mut config = TopicConfig::default();
        let mut set =
            |name, value| set_one(&mut config, By::Set, name, value).map_err(|it| it.message);
        assert_eq!(set("DisplayName", "Orders"), Ok(()));
        assert_eq!(set("HTTPSuccessFeedbackSampleRate", "100"), Ok(()));
        assert_eq!(set("MaximumMessageSize", "1024"), Ok(()));
        assert_eq!(set("DisplayName", ""), Ok(()));
        let wrong = Err("Invalid parameter: AttributeName".to_owned());
        assert_eq!(set("FifoTopic", "true"), wrong);
        assert!(set("MaximumMessageSize", "1").is_err());
        assert!(set("ContentBasedDeduplication", "true").is_err());
        assert_eq!(message_bytes_max(&config), 1_024);
        assert!(is_default(&config, "SignatureVersion", "1"));
        assert!(!is_default(&config, "MaximumMessageSize", "262144"));
        assert_eq!(config.labels.get("aws:sns:DisplayName"), None);
        assert_eq!(
            set_one(&mut config, By::Set, SCOPE, "MessageGroup").ok(),
            Some(())
        );
        assert!(config.deduplication_by_key);
    }
}
