//! Maps SNS subscription attributes to the broker's subscription settings and labels, and back.

use std::collections::BTreeMap;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::subscription::{Destinations, OnFailure};
use millrace_model::filter::FilterConfig;
use millrace_model::jobs::cursor::Run;
use millrace_model::messaging::notification::unsubscribe_text;
use millrace_model::{Labels, Name, Notification, SubscriptionConfig, document};

use super::fault::SetBy;
use super::labels::label;
use super::{certificate, delivery, filter, redrive};
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::flag;

/// The attribute that turns off SNS's JSON envelope.
const RAW: &str = "RawMessageDelivery";

/// The attribute with the address of the consumer.
const ENDPOINT: &str = "Endpoint";

/// The `Protocol` of queue subscriptions.
pub(super) const SQS_PROTOCOL: &str = "sqs";

/// The label that makes unsubscribing require a signed request.
const SIGNATURE_REQUIRED: &str = "AuthenticateOnUnsubscribe";

/// Attributes whose text is stored in labels, so that clients can read it back.
const LABEL_NAMES: [&str; 5] = [
    delivery::NAME,
    filter::NAME,
    filter::SCOPE,
    redrive::NAME,
    "SubscriptionRoleArn",
];

/// Builds a subscription that delivers to `queue`. `protocol` and `endpoint` are the values that
/// clients see.
pub(super) fn new(
    call: &Call,
    topic: &Topic,
    name: &Name,
    protocol: &str,
    endpoint: &str,
    queue: Name,
) -> SubscriptionConfig {
    let mut labels = Labels::default();
    labels.0.insert(label(ENDPOINT), endpoint.to_owned());
    let notification = Notification {
        // An SQS subscription outlives its queue. An HTTP subscription needs its own queue.
        loose: protocol == SQS_PROTOCOL,
        ..notification(call, topic, name, protocol)
    };

    SubscriptionConfig {
        filter: None,
        unmatched: false,
        plugin: None,
        plugins: None,
        canary: None,
        fuel_per_second: None,
        to: Destinations::Queue(queue),
        run: Run::default(),
        start: None,
        on_failure: OnFailure::default(),
        paused: false,
        notification: Some(Box::new(notification)),
        labels,
    }
}

fn notification(call: &Call, topic: &Topic, name: &Name, protocol: &str) -> Notification {
    let topic_name = topic.name.as_str();
    let arn = call.subscription_arn(topic_name, name.as_str());
    let base = &call.head.base_url;
    let link = format!("{base}/?Action=Unsubscribe&SubscriptionArn={arn}");

    // If the nodes share no secret, the link has no token and works only when signed.
    let text = unsubscribe_text(topic_name, name.as_str());
    let link = match call.auth().stamp(&text) {
        Ok(stamp) => format!("{link}&Token={stamp}"),
        Err(_) => link,
    };

    // Messages of FIFO topics have no signature.
    let is_fifo = topic.settings.config.key_required;
    Notification {
        topic_arn: call.topic_arn(topic_name),
        protocol: protocol.to_owned(),
        raw: false,
        signing_cert_url: (!is_fifo).then(|| certificate::url(call, name)),
        unsubscribe_url: Some(link),
        pending: false,
        loose: false,
        dead_letter: None,
    }
}

/// Sets attributes of a subscription.
pub(super) fn set(
    call: &Call,
    topic: &Topic,
    name: &Name,
    config: &mut SubscriptionConfig,
    set_by: SetBy,
    attributes: &BTreeMap<String, String>,
) -> Result<(), Fault> {
    let invalid = |attribute: &str, why: &str| set_by.invalid_value(&format!("{attribute}: {why}"));
    let Consumer { protocol, endpoint } = consumer(call, config);
    let is_fifo = topic.settings.config.key_required
        && protocol == SQS_PROTOCOL
        && endpoint.ends_with(".fifo");

    for (attribute, value) in attributes {
        let invalid = |why: String| invalid(attribute, &why);
        match attribute.as_str() {
            RAW => {
                let is_raw = flag(value).map_err(invalid)?;
                let default = || Box::new(notification(call, topic, name, SQS_PROTOCOL));
                config.notification.get_or_insert_with(default).raw = is_raw;
                continue;
            }
            delivery::NAME if !value.is_empty() => {
                let policy = delivery::Policy::parse(value).map_err(invalid)?;
                policy.check_requests().map_err(invalid)?;
            }
            redrive::NAME if !value.is_empty() => {
                redrive::queue(call, value, is_fifo).map_err(invalid)?;
            }
            filter::SCOPE if !["", filter::ATTRIBUTES, filter::BODY].contains(&value.as_str()) => {
                let why = "Please use either MessageBody or MessageAttributes";
                return Err(invalid(format!("Invalid value [{value}]. {why}")));
            }
            other if LABEL_NAMES.contains(&other) => {}
            _ => return Err(set_by.unknown_name(attribute)),
        }

        if is_unset(attribute, value) {
            config.labels.0.remove(&label(attribute));
        } else {
            config.labels.0.insert(label(attribute), value.clone());
        }
    }

    if attributes.contains_key(redrive::NAME) {
        let dead_letter = dead_letter_queue(call, config);
        // An HTTP subscription, which is not `loose`, has this setting on its push queue instead.
        if let Some(notification) = &mut config.notification
            && notification.loose
        {
            notification.dead_letter = dead_letter;
        }
    }

    if attributes.contains_key(filter::NAME) || attributes.contains_key(filter::SCOPE) {
        config.filter = translate_filter(config).map_err(|why| match why.as_str() {
            filter::NESTED => set_by.invalid_value(filter::NESTED),
            why => invalid(filter::NAME, why),
        })?;
    }
    Ok(())
}

/// Returns whether `value` means that the attribute is not set. The default scope is not stored.
fn is_unset(attribute: &str, value: &str) -> bool {
    match attribute {
        _ if value.is_empty() => true,
        filter::SCOPE => value == filter::ATTRIBUTES,
        filter::NAME => filter::is_empty(value),
        _ => false,
    }
}

/// Returns an attribute's text as the client set it.
fn stored<'a>(config: &'a SubscriptionConfig, attribute: &str) -> Option<&'a str> {
    let value = config.labels.get(&label(attribute));
    value.filter(|value| !is_unset(attribute, value))
}

/// Compares the attributes of two subscriptions. JSON formatting is ignored, and so is the
/// translated filter, which an older broker may have translated differently.
pub(super) fn have_same_attributes(left: &SubscriptionConfig, right: &SubscriptionConfig) -> bool {
    let parsed = |text: &str| document::value(text.as_bytes()).unwrap_or_else(|_| text.into());
    let is_same = |name: &&str| stored(left, name).map(parsed) == stored(right, name).map(parsed);
    left.notification == right.notification && LABEL_NAMES.iter().all(is_same)
}

/// Translates the filter policy in a subscription's labels.
fn translate_filter(config: &SubscriptionConfig) -> Result<Option<FilterConfig>, String> {
    let stored_text = |name| config.labels.get(&label(name));
    let scope = stored_text(filter::SCOPE).unwrap_or(filter::ATTRIBUTES);
    stored_text(filter::NAME).map_or(Ok(None), |policy| filter::filter(policy, scope))
}

fn flag(value: &str) -> Result<bool, String> {
    flag::parse(value).ok_or_else(|| format!("Invalid value [{value}]. Must be true or false."))
}

/// Makes unsubscribing require a signed request.
pub(super) fn require_signature(config: &mut SubscriptionConfig) {
    let key = label(SIGNATURE_REQUIRED);
    config.labels.0.insert(key, "true".to_owned());
}

pub(super) fn requires_signature(config: &SubscriptionConfig) -> bool {
    config.labels.get(&label(SIGNATURE_REQUIRED)).is_some()
}

/// The `Protocol` and `Endpoint` attributes of a subscription.
pub(super) struct Consumer {
    pub(super) protocol: String,
    pub(super) endpoint: String,
}

/// Returns a subscription's consumer. For a subscription that was not created through SNS, it is
/// derived from the destinations.
pub(super) fn consumer(call: &Call, config: &SubscriptionConfig) -> Consumer {
    let protocol = config
        .notification
        .as_ref()
        .map(|notification| notification.protocol.clone());
    let endpoint = config.labels.get(&label(ENDPOINT)).map(str::to_owned);
    let protocol = protocol.unwrap_or_else(|| SQS_PROTOCOL.to_owned());
    let from_destinations = || match &config.to {
        Destinations::Queue(queue) => call.queue_arn(queue.as_str()),
        Destinations::Topic(topic) => call.topic_arn(topic.as_str()),
        Destinations::Destinations(destinations) => {
            let names = destinations.keys().map(Name::as_str);
            names.collect::<Vec<_>>().join(",")
        }
    };
    let endpoint = endpoint.unwrap_or_else(from_destinations);
    Consumer { protocol, endpoint }
}

/// Returns the effective delivery policy.
pub(super) fn delivery_policy(topic: &Topic, config: &SubscriptionConfig) -> delivery::Policy {
    let policy = config.labels.get(&label(delivery::NAME));
    let policy = policy.and_then(|text| delivery::Policy::parse(text).ok());
    policy
        .unwrap_or_default()
        .with_topic_defaults(&topic.settings.config)
}

/// Returns the dead-letter queue in a subscription's `RedrivePolicy`.
pub(super) fn dead_letter_queue(call: &Call, config: &SubscriptionConfig) -> Option<Name> {
    let policy = config.labels.get(&label(redrive::NAME))?;
    redrive::queue(call, policy, false).ok()
}

/// Returns all attributes of a subscription.
pub(super) fn describe(
    call: &Call,
    topic: &Topic,
    subscription: &Subscription,
) -> BTreeMap<String, String> {
    let config = &subscription.settings.config;
    let topic_name = topic.name.as_str();
    let name = subscription.name.as_str();
    let Consumer { protocol, endpoint } = consumer(call, config);
    let is_http = protocol.starts_with("http");

    let stored_text = |name: &str| stored(config, name).map(str::to_owned);
    let filter_policy = stored_text(filter::NAME);
    let scope = filter_policy.as_ref().map(|_| {
        let scope = stored_text(filter::SCOPE);
        scope.unwrap_or_else(|| filter::ATTRIBUTES.to_owned())
    });
    let delivery = stored_text(delivery::NAME);
    let delivery = delivery.and_then(|text| delivery::Policy::parse(&text).ok());

    let is_raw = config
        .notification
        .as_ref()
        .is_none_or(|notification| notification.raw);
    let account = &call.settings.account;
    let was_signed = !is_http || requires_signature(config);
    let arn = call.subscription_arn(topic_name, name);
    let principal = format!("arn:aws:iam::{account}:root");
    let effective_policy = || delivery_policy(topic, config).to_effective_attribute();

    let attributes = [
        ("ConfirmationWasAuthenticated", Some(was_signed.to_string())),
        (delivery::NAME, delivery.map(|policy| policy.to_attribute())),
        ("EffectiveDeliveryPolicy", is_http.then(effective_policy)),
        (ENDPOINT, Some(endpoint)),
        (filter::NAME, filter_policy),
        (filter::SCOPE, scope),
        ("Owner", Some(account.clone())),
        ("PendingConfirmation", Some(config.is_pending().to_string())),
        ("Protocol", Some(protocol)),
        (RAW, Some(is_raw.to_string())),
        (redrive::NAME, stored_text(redrive::NAME)),
        ("SubscriptionArn", Some(arn)),
        ("SubscriptionPrincipal", Some(principal)),
        ("SubscriptionRoleArn", stored_text("SubscriptionRoleArn")),
        ("TopicArn", Some(call.topic_arn(topic_name))),
    ];
    let if_present = |(name, value): (&str, Option<String>)| Some((name.to_owned(), value?));
    attributes.into_iter().filter_map(if_present).collect()
}
