//! Publishes messages to a topic.

use millrace_model::catalog::Topic;
use millrace_service::{EventResult, Options};

use super::call::{Call, Output};
use super::fault::{Fault, Kind};
use super::message;
use super::send::{accepted_ids, batch_output, single_output};
use super::topics::{Filtering, filtering};
use crate::caller;

/// `PublishMessage`.
pub(super) async fn publish(call: &Call) -> Result<Output, Fault> {
    let ids = publish_bodies(call, message::single_body(call)?).await?;
    Ok(single_output(call, &ids))
}

/// `BatchPublishMessage`.
pub(super) async fn publish_batch(call: &Call) -> Result<Output, Fault> {
    let ids = publish_bodies(call, message::batch_bodies(call)?).await?;
    Ok(batch_output(&ids))
}

/// Publishes messages, and returns their ids. As in CMQ, the request fails if no subscription takes
/// any of them.
async fn publish_bodies(call: &Call, bodies: Vec<&str>) -> Result<Vec<String>, Fault> {
    let name = call.parameters.required("topicName")?;
    let topic = call.messaging().topic_for_events(call.principal, name);
    let topic = topic.await?;

    let extensions = filter_extensions(call, &topic)?;
    let destination = message::Destination {
        source: format!("/topics/{name}"),
        bytes_max: topic.settings.config.event_bytes_max(),
    };
    let event = |body| message::incoming(call, &destination, &extensions, body).map(Ok);
    let events = bodies.into_iter().map(event).collect::<Result<_, _>>()?;

    let published = caller::publish(
        call.service(),
        call.principal,
        &topic,
        events,
        Options::default(),
    )
    .await?;
    let ids = accepted_ids(published.events())?;

    let is_routed = |event: &EventResult| {
        let deliveries = event
            .result
            .as_ref()
            .map_or(0, |accepted| accepted.deliveries);
        deliveries > 0 || event.parked > 0
    };
    if published.events().any(|(_, event)| is_routed(event)) {
        return Ok(ids);
    }
    if !call.catalog().has_subscriptions(&topic) {
        return Err(Fault::new(&Kind::NO_SUBSCRIPTION, ""));
    }
    let advice = "the message was not delivered to any queue";
    Err(Fault::new(&Kind::NO_MATCH, advice))
}

/// Returns the extensions that filters match: the tags and the routing key.
fn filter_extensions(call: &Call, topic: &Topic) -> Result<Vec<(&'static str, String)>, Fault> {
    let parameters = &call.parameters;
    let tags = parameters.list("msgTag")?;
    let key = parameters.text("routingKey");
    message::check_tags(call, "msgTag", &tags, &Kind::MESSAGE_TAGS)?;
    if key.is_none() && filtering(&topic.settings.config) == Filtering::Keys {
        let advice = "the topic was created with filterType 2";
        return Err(Fault::new(&Kind::ROUTING_KEY, advice));
    }

    let mut extensions = Vec::new();
    if !tags.is_empty() {
        extensions.push(("tags", tags.join(",")));
    }
    if let Some(key) = key {
        message::check_key(call, "routingKey", key)?;
        extensions.push(("routingkey", key.to_owned()));
    }
    Ok(extensions)
}
