//! Publishes messages to a topic.

use millrace_model::catalog::Topic;
use millrace_service::{EventResult, Options};

use super::call::{Call, Output};
use super::fault::{Fault, Kind};
use super::message;
use super::send::{ids, told_all, told_one};
use super::topics::{Filtering, filtering};
use crate::caller;

/// `PublishMessage`.
pub(super) async fn publish(call: &Call) -> Result<Output, Fault> {
    let published = published(call, message::one(call)?).await?;
    Ok(told_one(call, &published))
}

/// `BatchPublishMessage`.
pub(super) async fn publish_batch(call: &Call) -> Result<Output, Fault> {
    let published = published(call, message::several(call)?).await?;
    Ok(told_all(&published))
}

/// Publishes messages, and gives their ids.
async fn published(call: &Call, bodies: Vec<&str>) -> Result<Vec<String>, Fault> {
    let name = call.parameters.required("topicName")?;
    let topic = call.messaging().topic_for_events(call.principal, name);
    let topic = topic.await?;
    let marks = marks(call, &topic)?;
    let place = format!("/topics/{name}");
    let place = (place.as_str(), topic.settings.config.event_bytes_max());
    let event = |body| message::incoming(call, place, &marks, body).map(Ok);
    let events = bodies.into_iter().map(event).collect::<Result<_, _>>()?;
    let (service, options) = (call.service(), Options::default());
    let published = caller::publish(service, call.principal, &topic, events, options).await?;
    let ids = ids(published.events())?;
    let is_kept = |event: &EventResult| {
        let deliveries = event.result.as_ref().map_or(0, |it| it.deliveries);
        deliveries > 0 || event.parked > 0
    };
    if published.events().any(|(_, event)| is_kept(event)) {
        return Ok(ids);
    }
    if !call.catalog().has_subscriptions(&topic) {
        return Err(Fault::new(&Kind::NO_SUBSCRIPTION, ""));
    }
    let advice = "the message was not delivered to any queue";
    Err(Fault::new(&Kind::NO_MATCH, advice))
}

/// The extensions that filters match on: the tags and the routing key.
fn marks(call: &Call, topic: &Topic) -> Result<Vec<(&'static str, String)>, Fault> {
    let given = &call.parameters;
    let (tags, key) = (given.list("msgTag")?, given.text("routingKey"));
    message::check_tags(call, "msgTag", &tags, &Kind::MESSAGE_TAGS)?;
    if key.is_none() && filtering(&topic.settings.config) == Filtering::Keys {
        let advice = "the topic was created with filterType 2";
        return Err(Fault::new(&Kind::ROUTING_KEY, advice));
    }
    let mut marks = Vec::new();
    if !tags.is_empty() {
        marks.push(("tags", tags.join(",")));
    }
    if let Some(key) = key {
        message::check_key(call, "routingKey", key)?;
        marks.push(("routingkey", key.to_owned()));
    }
    Ok(marks)
}
