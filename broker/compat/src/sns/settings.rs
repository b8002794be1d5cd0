//! Attributes of subscriptions: the settings of the broker under the names of SNS.

use std::collections::BTreeMap;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::subscription::{Destinations, OnFailure};
use millrace_model::filter::FilterConfig;
use millrace_model::jobs::cursor::Run;
use millrace_model::messaging::notification::unsubscribe_text;
use millrace_model::{Labels, Name, Notification, SubscriptionConfig, document};

use super::fault::By;
use super::labels::label;
use super::{certificate, delivery, filter, redrive};
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::aws::flag;

/// The attribute that says whether messages are delivered as they are.
const RAW: &str = "RawMessageDelivery";

/// The attribute with the address of the consumer.
const ENDPOINT: &str = "Endpoint";

/// The protocol of queues.
pub(super) const QUEUES: &str = "sqs";

/// Whether only a signed request may end the subscription.
const GUARDED: &str = "AuthenticateOnUnsubscribe";

/// Attributes that are kept for clients to read again, whatever else they do.
const KEPT_NAMES: [&str; 5] = [
    delivery::NAME,
    filter::NAME,
    filter::SCOPE,
    redrive::NAME,
    "SubscriptionRoleArn",
];

/// A subscription of `protocol` that leads to a queue. `endpoint` is what clients call it.
pub(super) fn new(
    call: &Call,
    (topic, name): (&Topic, &Name),
    (protocol, endpoint): (&str, &str),
    queue: Name,
) -> SubscriptionConfig {
    let mut labels = Labels::default();
    labels.0.insert(label(ENDPOINT), endpoint.to_owned());
    let notification = Notification {
        // An SQS subscription outlives its queue. An HTTP subscription needs its own queue.
        loose: protocol == QUEUES,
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
    let base = &call.asked.base_url;
    let link = format!("{base}/?Action=Unsubscribe&SubscriptionArn={arn}");
    // Where the nodes share no secret, only a signed request ends the subscription.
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
///
/// # Errors
/// `InvalidParameter`.
pub(super) fn set(
    call: &Call,
    (topic, name): (&Topic, &Name),
    config: &mut SubscriptionConfig,
    (by, attributes): (By, &BTreeMap<String, String>),
) -> Result<(), Fault> {
    let wrong = |attribute: &str, why: &str| by.invalid(&format!("{attribute}: {why}"));
    let (protocol, endpoint) = consumer(call, config);
    let is_fifo =
        topic.settings.config.key_required && protocol == QUEUES && endpoint.ends_with(".fifo");
    for (attribute, value) in attributes {
        let wrong = |why: String| wrong(attribute, &why);
        match attribute.as_str() {
            RAW => {
                let is_raw = flag(value).map_err(wrong)?;
                let own = || Box::new(notification(call, topic, name, QUEUES));
                config.notification.get_or_insert_with(own).raw = is_raw;
                continue;
            }
            delivery::NAME if !value.is_empty() => {
                let policy = delivery::Policy::read(value).map_err(wrong)?;
                policy.check_requests().map_err(wrong)?;
            }
            redrive::NAME if !value.is_empty() => {
                redrive::queue(call, value, is_fifo).map_err(wrong)?;
            }
            filter::SCOPE if !["", filter::ATTRIBUTES, filter::BODY].contains(&value.as_str()) => {
                let why = "Please use either MessageBody or MessageAttributes";
                return Err(wrong(format!("Invalid value [{value}]. {why}")));
            }
            other if KEPT_NAMES.contains(&other) => {}
            _ => return Err(by.unknown(attribute)),
        }
        if is_unset(attribute, value) {
            config.labels.0.remove(&label(attribute));
        } else {
            config.labels.0.insert(label(attribute), value.clone());
        }
    }
    let is_set = |name: &&str| attributes.contains_key(*name);
    if is_set(&redrive::NAME) {
        let dead_letter = dead_letters(call, config);
        let notification = config.notification.iter_mut().filter(|it| it.loose);
        notification.for_each(|it| it.dead_letter.clone_from(&dead_letter));
    }
    if [filter::NAME, filter::SCOPE].iter().any(is_set) {
        config.filter = filter_of(config).map_err(|why| match why.as_str() {
            filter::NESTED => by.invalid(filter::NESTED),
            why => wrong(filter::NAME, why),
        })?;
    }
    Ok(())
}

/// Whether a value stands for no value. The default scope is not stored.
fn is_unset(attribute: &str, value: &str) -> bool {
    match attribute {
        _ if value.is_empty() => true,
        filter::SCOPE => value == filter::ATTRIBUTES,
        filter::NAME => filter::is_empty(value),
        _ => false,
    }
}

/// An attribute as it was set.
fn stored<'a>(config: &'a SubscriptionConfig, attribute: &str) -> Option<&'a str> {
    let value = config.labels.get(&label(attribute));
    value.filter(|value| !is_unset(attribute, value))
}

/// Whether two subscriptions have the same attributes. The layout of JSON does not count, nor does
/// the filter that was made from a policy: an older broker may have translated it differently.
pub(super) fn have_same_attributes(one: &SubscriptionConfig, other: &SubscriptionConfig) -> bool {
    let parsed = |text: &str| document::value(text.as_bytes()).unwrap_or_else(|_| text.into());
    let is_same = |name: &&str| stored(one, name).map(parsed) == stored(other, name).map(parsed);
    one.notification == other.notification && KEPT_NAMES.iter().all(is_same)
}

/// The filter that the labels of a subscription say.
fn filter_of(config: &SubscriptionConfig) -> Result<Option<FilterConfig>, String> {
    let kept = |name| config.labels.get(&label(name));
    let scope = kept(filter::SCOPE).unwrap_or(filter::ATTRIBUTES);
    kept(filter::NAME).map_or(Ok(None), |policy| filter::filter(policy, scope))
}

fn flag(value: &str) -> Result<bool, String> {
    flag::parse(value).ok_or_else(|| format!("Invalid value [{value}]. Must be true or false."))
}

/// Notes that only a signed request may end the subscription.
pub(super) fn guard(config: &mut SubscriptionConfig) {
    config.labels.0.insert(label(GUARDED), "true".to_owned());
}

/// Whether only a signed request may end the subscription.
pub(super) fn is_guarded(config: &SubscriptionConfig) -> bool {
    config.labels.get(&label(GUARDED)).is_some()
}

/// The `Protocol` and `Endpoint` of a subscription. For a subscription that was not made through
/// SNS, they are derived from its destinations.
pub(super) fn consumer(call: &Call, config: &SubscriptionConfig) -> (String, String) {
    let protocol = config.notification.as_ref().map(|it| it.protocol.clone());
    let endpoint = config.labels.get(&label(ENDPOINT)).map(str::to_owned);
    let protocol = protocol.unwrap_or_else(|| QUEUES.to_owned());
    let own = || match &config.to {
        Destinations::Queue(queue) => call.queue_arn(queue.as_str()),
        Destinations::Topic(topic) => call.topic_arn(topic.as_str()),
        Destinations::Destinations(all) => {
            let names = all.keys().map(Name::as_str);
            names.collect::<Vec<_>>().join(",")
        }
    };
    (protocol, endpoint.unwrap_or_else(own))
}

/// The delivery policy in force.
pub(super) fn delivery_policy(topic: &Topic, config: &SubscriptionConfig) -> delivery::Policy {
    let own = config.labels.get(&label(delivery::NAME));
    let own = own.and_then(|text| delivery::Policy::read(text).ok());
    own.unwrap_or_default().at(&topic.settings.config)
}

/// The dead-letter queue that the `RedrivePolicy` of a subscription names.
pub(super) fn dead_letters(call: &Call, config: &SubscriptionConfig) -> Option<Name> {
    let policy = config.labels.get(&label(redrive::NAME))?;
    redrive::queue(call, policy, false).ok()
}

/// All attributes of a subscription.
pub(super) fn of(
    call: &Call,
    topic: &Topic,
    subscription: &Subscription,
) -> BTreeMap<String, String> {
    let config = &subscription.settings.config;
    let (topic_name, name) = (topic.name.as_str(), subscription.name.as_str());
    let (protocol, endpoint) = consumer(call, config);
    let is_web = protocol.starts_with("http");
    let kept = |name: &str| stored(config, name).map(str::to_owned);
    let policy = kept(filter::NAME);
    let scope = policy.as_ref().map(|_| {
        let scope = kept(filter::SCOPE);
        scope.unwrap_or_else(|| filter::ATTRIBUTES.to_owned())
    });
    let own_policy = kept(delivery::NAME);
    let own_policy = own_policy.and_then(|text| delivery::Policy::read(&text).ok());
    let is_raw = config.notification.as_ref().is_none_or(|it| it.raw);
    let account = &call.settings.account;
    let was_signed = !is_web || is_guarded(config);
    let arn = call.subscription_arn(topic_name, name);
    let principal = format!("arn:aws:iam::{account}:root");
    let effective = || delivery_policy(topic, config).shown_complete();
    let all = [
        ("ConfirmationWasAuthenticated", Some(was_signed.to_string())),
        (delivery::NAME, own_policy.map(|it| it.shown())),
        ("EffectiveDeliveryPolicy", is_web.then(effective)),
        (ENDPOINT, Some(endpoint)),
        (filter::NAME, policy),
        (filter::SCOPE, scope),
        ("Owner", Some(account.clone())),
        ("PendingConfirmation", Some(config.is_pending().to_string())),
        ("Protocol", Some(protocol)),
        (RAW, Some(is_raw.to_string())),
        (redrive::NAME, kept(redrive::NAME)),
        ("SubscriptionArn", Some(arn)),
        ("SubscriptionPrincipal", Some(principal)),
        ("SubscriptionRoleArn", kept("SubscriptionRoleArn")),
        ("TopicArn", Some(call.topic_arn(topic_name))),
    ];
    let all = all.into_iter();
    all.filter_map(|(name, value)| Some((name.to_owned(), value?)))
        .collect()
}
