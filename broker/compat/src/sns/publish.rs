//! `Publish` and `PublishBatch`.

use std::sync::Arc;

use millrace_model::Event;
use millrace_model::catalog::Topic;
use millrace_model::event::message::SEQUENCE;
use millrace_service::{EventResult, Incoming, Options, Principal};
use serde::{Deserialize, Serialize};

use super::message::Message;
use super::{attributes, fault, list};
use crate::aws::action::Output;
use crate::aws::batch::{ENTRIES_MAX, is_id};
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::caller;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct One {
    topic_arn: Option<String>,
    target_arn: Option<String>,
    phone_number: Option<String>,
    #[serde(flatten)]
    message: Message,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Several {
    topic_arn: Option<String>,
    #[serde(rename = "PublishBatchRequestEntries", deserialize_with = "list::read")]
    entries: Vec<Message>,
}

/// A message that was published.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Published {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    message_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence_number: Option<String>,
}

/// A message of a batch that was not published.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Failed {
    id: String,
    code: &'static str,
    message: String,
    sender_fault: bool,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Done {
    successful: Vec<Published>,
    failed: Vec<Failed>,
}

/// `Publish`.
pub(super) async fn publish(call: &Call) -> Result<Output, Fault> {
    let one: One = call.input()?;
    if one.phone_number.is_some() {
        let what = "PhoneNumber Reason: the broker does not support SMS";
        return Err(fault::parameter(what));
    }
    let arn = one.topic_arn.as_deref().or(one.target_arn.as_deref());
    if arn.is_some_and(|arn| arn.contains(":endpoint/")) {
        let what = "TargetArn Reason: No endpoint found for the target arn specified";
        return Err(fault::parameter(what));
    }
    let topic = topic(call, arn).await?;
    one.message.check(call, &topic, "")?;
    let bytes = one.message.size();
    let event = one.message.event(call, &topic)?;
    let published = send(call, &topic, vec![(event, bytes)]).await?.pop();
    let published = published.ok_or_else(|| fault::parameter("Empty message"))?;
    Ok(Output::of(&published?))
}

async fn topic(call: &Call, arn: Option<&str>) -> Result<Arc<Topic>, Fault> {
    let name = call.topic_of("TopicArn", arn)?;
    let topic = call.messaging().topic_for_events(call.principal, name);
    Ok(topic.await?)
}

/// `PublishBatch`. One invalid message fails the whole request, as in SNS. Only refusals of the
/// broker fail single entries.
pub(super) async fn publish_batch(call: &Call) -> Result<Output, Fault> {
    let several: Several = call.input()?;
    let topic = topic(call, several.topic_arn.as_deref()).await?;
    check_batch(&topic, &several.entries)?;
    let ids: Vec<_> = several.entries.iter().map(|it| it.id.clone()).collect();
    for (number, message) in (1..).zip(&several.entries) {
        let path = format!("publishBatchRequestEntries.{number}.member.");
        message.check(call, &topic, &path)?;
    }
    let events = several.entries.into_iter();
    let events = events.map(|message| {
        let bytes = message.size();
        Ok((message.event(call, &topic)?, bytes))
    });
    let events = events.collect::<Result<Vec<_>, Fault>>()?;
    let mut done = Done::default();
    for (id, published) in ids.into_iter().zip(send(call, &topic, events).await?) {
        match published {
            Ok(published) => done.successful.push(Published {
                id: Some(id),
                ..published
            }),
            Err(fault) => {
                let fault = fault::told(fault);
                done.failed.push(Failed {
                    id,
                    code: fault.kind.code,
                    sender_fault: fault.is_senders(),
                    message: fault.message,
                });
            }
        }
    }
    Ok(Output::of(&done))
}

fn check_batch(topic: &Topic, entries: &[Message]) -> Result<(), Fault> {
    if entries.is_empty() {
        let message = "The batch request doesn't contain any entries.";
        return Err(Fault::new(fault::BATCH_EMPTY, message));
    }
    if entries.len() > ENTRIES_MAX {
        let message = "The batch request contains more entries than permissible.";
        return Err(Fault::new(fault::BATCH_TOO_MANY, message));
    }
    if let Some(entry) = entries.iter().find(|it| !is_id(&it.id)) {
        return Err(fault::batch_has_wrong_id(&entry.id));
    }
    let repeats = |(at, it): (usize, &Message)| entries[..at].iter().any(|own| own.id == it.id);
    if entries.iter().enumerate().any(repeats) {
        let message = "Two or more batch entries in the request have the same Id.";
        return Err(Fault::new(fault::BATCH_REPEATS, message));
    }
    let bytes = entries.iter().map(Message::size).sum::<usize>();
    if bytes > attributes::message_bytes_max(&topic.settings.config) {
        let message = "The length of all the messages put together is more than the limit.";
        return Err(Fault::new(fault::BATCH_TOO_LONG, message));
    }
    Ok(())
}

/// Publishes events, each with the bytes that count: one result for each of them.
async fn send(
    call: &Call,
    topic: &Arc<Topic>,
    events: Vec<(Event, usize)>,
) -> Result<Vec<Result<Published, Fault>>, Fault> {
    let own: Vec<_> = events.iter().map(|(event, _)| published(event)).collect();
    let events = events.into_iter();
    let events = events.map(|(event, bytes)| Ok(Incoming::of_size(event, bytes)));
    let knows_retries = attributes::knows_retries(&topic.settings.config);
    let options = Options {
        deduplication: knows_retries.then(|| call.once(0)).flatten(),
        ..Options::default()
    };
    let events = events.collect();
    let done = caller::publish(call.service(), call.principal, topic, events, options).await?;
    let mut results = Vec::new();
    for ((_, result), own) in done.events().zip(own) {
        results.push(told(call, topic, result, own).await);
    }
    Ok(results)
}

/// The answer about an event that was published.
fn published(event: &Event) -> Published {
    Published {
        id: None,
        message_id: event.id.clone(),
        sequence_number: event.extension(SEQUENCE).map(|it| it.text().into_owned()),
    }
}

/// A duplicate has the id and the number of the first message, as long as the topic keeps that.
async fn told(
    call: &Call,
    topic: &Topic,
    result: &EventResult,
    own: Published,
) -> Result<Published, Fault> {
    let accepted = result.result.as_ref().map_err(Clone::clone)?;
    if !accepted.is_duplicate {
        return Ok(own);
    }
    let name = topic.name.as_str();
    let first = call
        .messaging()
        .topic_event(Principal::BROKER, name, accepted.sequence);
    let first = first.await.ok();
    let stored = first.and_then(|first| Some(first.items.into_iter().next()?.1));
    let first = stored.and_then(|stored| Event::from_json(stored).ok());
    Ok(first.as_ref().map_or(own, published))
}
