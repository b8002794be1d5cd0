//! The CMQ actions that manage subscriptions.

use std::sync::Arc;

use millrace_model::catalog::{Queue, Subscription, Topic};
use millrace_model::filter::FilterConfig;
use millrace_model::{Name, QueueConfig, SubscriptionConfig};
use millrace_service::{Precondition, ServiceError};
use serde_json::{Value, json};

use super::attributes::label;
use super::call::{Call, Output};
use super::endpoint::{self, Content, Strategy};
use super::fault::{Fault, Kind};
use super::message::{TAGS_MAX, check_key, check_tags};
use super::topics::{Filtering, filtering, topic};
use crate::precondition::{retry_conflicts, unchanged};

/// The label that stores `notifyStrategy` for a queue subscription, where it has no effect.
const STRATEGY: &str = "notifyStrategy";

pub(super) fn subscription_id(subscription: &Subscription) -> String {
    format!("subsc-{:08x}", subscription.id.0)
}

/// `Subscribe`.
pub(super) async fn create(call: &Call) -> Result<Output, Fault> {
    let parameters = &call.parameters;
    let topic = topic(call).await?;
    let protocol = parameters.required("protocol")?;
    let name = call.new_name("subscriptionName", &Kind::SUBSCRIPTION_NAME)?;
    let endpoint = parameters.required("endpoint")?;
    let filter = filter(call, &topic)?;
    let strategy = strategy(call)?.unwrap_or(Strategy::Decay);

    let subscription = match protocol {
        "queue" => {
            check_queue_format(call)?;
            let to = Name::new(endpoint);
            let to = to.map_err(|error| Fault::new(&Kind::ENDPOINT, error.to_string()))?;
            let config = config(&to, filter.as_ref(), Some(strategy));
            create_subscription(call, &topic, name, config).await?
        }
        "http" | "https" => create_endpoint(call, &topic, name, filter.as_ref(), strategy).await?,
        _ => {
            let advice = format!("must be queue, http or https, got {protocol:?}");
            return Err(Fault::new(&Kind::PROTOCOL, advice));
        }
    };

    let id = subscription_id(&subscription);
    Ok(Output::new(&json!({ "subscriptionId": id })))
}

/// Builds a subscription to the queue `to`, with the native defaults.
fn config(
    to: &Name,
    filter: Option<&FilterConfig>,
    strategy: Option<Strategy>,
) -> SubscriptionConfig {
    let config = json!({ "to": { "queue": to }, "filter": filter });
    let mut config: SubscriptionConfig =
        serde_json::from_value(config).expect("only the destination is required");
    if let Some(strategy) = strategy {
        let strategy = strategy.text().to_owned();
        config.labels.0.insert(label(STRATEGY), strategy);
    }
    config
}

async fn create_subscription(
    call: &Call,
    topic: &Topic,
    name: Name,
    config: SubscriptionConfig,
) -> Result<Arc<Subscription>, Fault> {
    let created = call.subscribe(topic, name, config).await;
    created.map_err(|error| match error.code() {
        "precondition_failed" => already_exists(),
        "limit_reached" => Fault::from(error).with_kind(&Kind::SUBSCRIPTIONS),
        _ => error.into(),
    })
}

fn already_exists() -> Fault {
    let advice = "use SetSubscriptionAttributes to change it";
    Fault::new(&Kind::SUBSCRIPTION_EXISTS, advice)
}

/// Creates an HTTP subscription and its push queue.
async fn create_endpoint(
    call: &Call,
    topic: &Topic,
    name: Name,
    filter: Option<&FilterConfig>,
    strategy: Strategy,
) -> Result<Arc<Subscription>, Fault> {
    let url = call.parameters.required("endpoint")?;
    let content = content(call)?.unwrap_or(Content::Json);
    let queue = endpoint::queue_name(&topic.name, &name);
    let queue = queue.ok_or_else(|| Fault::new(&Kind::SUBSCRIPTION_NAME, "use a shorter name"))?;

    let mut queue_config = QueueConfig::default();
    endpoint::set(&mut queue_config, url, content, strategy)?;
    let put = call.create::<Queue>(queue.clone(), queue_config);
    put.await.map_err(|error| match error.code() {
        "precondition_failed" => already_exists(),
        _ => error.into(),
    })?;

    let created = create_subscription(call, topic, name, config(&queue, filter, None)).await;
    if created.is_err() {
        let unconditional = Precondition::default();
        let catalog = call.catalog();
        let deleted = catalog.delete::<Queue>(call.principal, queue, &unconditional);
        // The client gets the subscription's error even if this cleanup fails.
        drop(deleted.await);
    }
    created
}

/// `GetSubscriptionAttributes`.
pub(super) async fn get_attributes(call: &Call) -> Result<Output, Fault> {
    let subscription = subscription(call).await?;
    let mut attributes = describe(call, &subscription).await?;
    // The SDK for Python reads `filterTags`; those for Java, PHP and C++ read `filterTag`.
    attributes["filterTag"] = attributes["filterTags"].clone();
    Ok(Output::new(&attributes))
}

async fn subscription(call: &Call) -> Result<Arc<Subscription>, Fault> {
    let parameters = &call.parameters;
    let topic = parameters.required("topicName")?;
    let name = parameters.required("subscriptionName")?;
    Ok(call.subscription(topic, name).await?)
}

/// Returns all attributes of a subscription.
pub(super) async fn describe(call: &Call, subscription: &Subscription) -> Result<Value, Fault> {
    let settings = &subscription.settings;
    let config = &settings.config;
    let endpoint = endpoint::describe(call, subscription);

    // An HTTP subscription has these in its push queue.
    let mut waiting_messages = 0;
    let mut content = Content::Simplified;
    let stored_strategy = config.labels.get(&label(STRATEGY));
    let mut strategy = stored_strategy.unwrap_or(Strategy::Decay.text());

    if let Some(queue) = endpoint::push_queue(call, subscription) {
        let catalog = call.catalog();
        let counted = catalog.counted_queue(call.principal, queue.name.as_str());
        waiting_messages = counted.await?.counters.entries();
        content = endpoint::content(&queue.settings.config).unwrap_or(content);
        strategy = endpoint::strategy(&queue.settings.config).text();
    }

    let filter = config.filter.as_ref();
    let tags = filter
        .and_then(|filter| filter.tags.clone())
        .unwrap_or_default();
    let keys = filter
        .and_then(|filter| filter.keys.clone())
        .unwrap_or_default();
    Ok(json!({
        "subscriptionId": subscription_id(subscription),
        "subscriptionName": subscription.name,
        "topicOwner": call.owner(),
        "msgCount": waiting_messages,
        "protocol": endpoint.protocol,
        "endpoint": endpoint.address,
        "notifyStrategy": strategy,
        "notifyContentFormat": content.text(),
        "createTime": call.time(settings.created_at),
        "lastModifyTime": call.time(settings.updated_at),
        "filterTags": tags,
        "bindingKey": keys,
    }))
}

/// `SetSubscriptionAttributes`.
pub(super) async fn set_attributes(call: &Call) -> Result<Output, Fault> {
    retry_conflicts(|| set_attributes_once(call)).await
}

async fn set_attributes_once(call: &Call) -> Result<Output, Fault> {
    let topic = topic(call).await?;
    let subscription = subscription(call).await?;

    let mut config = subscription.settings.config.clone();
    config.filter = match filter(call, &topic) {
        // The request names no binding keys, so the subscription keeps its present ones.
        Err(fault) if fault.kind == &Kind::BINDING_KEY => config.filter,
        filter => filter?.or(config.filter),
    };

    match endpoint::push_queue(call, &subscription) {
        Some(queue) => change_endpoint(call, &queue).await?,
        None => {
            check_queue_format(call)?;
            if let Some(strategy) = strategy(call)? {
                let strategy = strategy.text().to_owned();
                config.labels.0.insert(label(STRATEGY), strategy);
            }
        }
    }
    update(call, &topic.name, &subscription, config).await
}

async fn change_endpoint(call: &Call, queue: &Queue) -> Result<(), Fault> {
    let mut config = queue.settings.config.clone();
    let current_url = config.push.as_ref().map(|push| push.url.clone());
    let current_url = current_url.unwrap_or_default();
    let url = call.parameters.text("endpoint").unwrap_or(&current_url);
    let content = content(call)?.or(endpoint::content(&config));
    let strategy = strategy(call)?.unwrap_or(endpoint::strategy(&config));
    endpoint::set(&mut config, url, content.unwrap_or(Content::Json), strategy)?;
    if config != queue.settings.config {
        call.update(queue, config).await?;
    }
    Ok(())
}

/// `ClearSubscriptionFilterTags`.
pub(super) async fn clear_tags(call: &Call) -> Result<Output, Fault> {
    retry_conflicts(|| clear_tags_once(call)).await
}

async fn clear_tags_once(call: &Call) -> Result<Output, Fault> {
    let topic = topic(call).await?;
    let subscription = subscription(call).await?;
    let mut config = subscription.settings.config.clone();
    config.filter = config.filter.filter(|filter| filter.tags.is_none());
    update(call, &topic.name, &subscription, config).await
}

/// Updates a subscription, unless it has changed since it was read.
async fn update(
    call: &Call,
    topic: &Name,
    subscription: &Subscription,
    config: SubscriptionConfig,
) -> Result<Output, Fault> {
    let topic = topic.clone();
    let name = subscription.name.clone();
    let unchanged = unchanged(subscription.settings.version);
    call.catalog()
        .put_subscription(call.principal, topic, name, config, &unchanged)
        .await?;
    Ok(Output::empty())
}

/// `Unsubscribe`. Drops the messages that an HTTP endpoint has not yet received.
pub(super) async fn delete(call: &Call) -> Result<Output, Fault> {
    let subscription = subscription(call).await?;
    let catalog = call.catalog();
    let principal = call.principal;
    if let Some(queue) = endpoint::push_queue(call, &subscription) {
        // Deleting the queue also deletes every subscription that delivers only to it.
        catalog
            .delete_used_queue(principal, queue.name.clone())
            .await?;
        return Ok(Output::empty());
    }

    let topic = Name::new(call.parameters.required("topicName")?);
    let topic =
        topic.map_err(|error| ServiceError::problem("topic", "invalid_name", error.to_string()))?;
    let unconditional = Precondition::default();
    let deleted =
        catalog.delete_subscription(principal, topic, subscription.name.clone(), &unconditional);
    deleted.await?;
    Ok(Output::empty())
}

fn strategy(call: &Call) -> Result<Option<Strategy>, Fault> {
    let text = call.parameters.text("notifyStrategy");
    text.map(Strategy::parse).transpose()
}

fn content(call: &Call) -> Result<Option<Content>, Fault> {
    let text = call.parameters.text("notifyContentFormat");
    text.map(Content::parse).transpose()
}

/// Refuses the `JSON` format for a queue subscription, because queues receive messages unchanged.
fn check_queue_format(call: &Call) -> Result<(), Fault> {
    match content(call)? {
        Some(Content::Json) => {
            let advice = "leave notifyContentFormat out, or send SIMPLIFIED";
            Err(Fault::new(&Kind::FORMAT_OF_QUEUE, advice))
        }
        _ => Ok(()),
    }
}

/// Parses the request's filter, which has binding keys or tags depending on the topic.
fn filter(call: &Call, topic: &Topic) -> Result<Option<FilterConfig>, Fault> {
    let parameters = &call.parameters;
    let owned = |texts: Vec<&str>| texts.into_iter().map(str::to_owned).collect();
    let mut tags = parameters.list("filterTag")?;
    tags.extend(parameters.list("filterTags")?);
    let keys = parameters.list("bindingKey")?;

    if filtering(&topic.settings.config) == Filtering::Keys {
        if keys.is_empty() {
            let advice = "the topic was created with filterType 2";
            return Err(Fault::new(&Kind::BINDING_KEY, advice));
        }
        if keys.len() > TAGS_MAX {
            let advice = format!("at most {TAGS_MAX}, got {}", keys.len());
            return Err(Fault::new(&Kind::KEYS, advice));
        }
        keys.iter()
            .try_for_each(|key| check_key(call, "bindingKey", key))?;
        return Ok(Some(FilterConfig {
            keys: Some(owned(keys)),
            ..FilterConfig::default()
        }));
    }

    if tags.is_empty() && !keys.is_empty() {
        // Ignoring the keys would subscribe to every message.
        let advice = "the topic filters by tags: create it with filterType 2 to use binding keys";
        return Err(parameters.fault("bindingKey", &Kind::RANGE, advice));
    }
    check_tags(call, "filterTag", &tags, &Kind::TAGS)?;
    Ok((!tags.is_empty()).then(|| FilterConfig {
        tags: Some(owned(tags)),
        ..FilterConfig::default()
    }))
}
