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
use crate::aws::batch::{ENTRIES_MAX, is_valid_id};
use crate::aws::call::Call;
use crate::aws::fault::Fault;
use crate::caller;

/// The parameters of `Publish`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PublishRequest {
    topic_arn: Option<String>,
    target_arn: Option<String>,
    phone_number: Option<String>,
    #[serde(flatten)]
    message: Message,
}

/// The parameters of `PublishBatch`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct BatchRequest {
    topic_arn: Option<String>,
    #[serde(rename = "PublishBatchRequestEntries", deserialize_with = "list::read")]
    entries: Vec<Message>,
}

/// The result for a published message.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Published {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    message_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence_number: Option<String>,
}

/// The result for a refused batch entry.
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
struct BatchResult {
    successful: Vec<Published>,
    failed: Vec<Failed>,
}

/// A message that has been converted to an event.
struct Prepared {
    event: Event,
    /// The size of the original message, which counts towards limits.
    bytes: usize,
}

impl Prepared {
    fn new(call: &Call, topic: &Topic, message: Message) -> Result<Self, Fault> {
        let bytes = message.size();
        let event = message.into_event(call, topic)?;
        Ok(Self { event, bytes })
    }
}

/// `Publish`.
pub(super) async fn publish(call: &Call) -> Result<Output, Fault> {
    let request: PublishRequest = call.input()?;
    if request.phone_number.is_some() {
        let reason = "PhoneNumber Reason: the broker does not support SMS";
        return Err(fault::parameter(reason));
    }

    let arn = request.topic_arn.or(request.target_arn);
    let arn = arn.as_deref();
    if arn.is_some_and(|arn| arn.contains(":endpoint/")) {
        let reason = "TargetArn Reason: No endpoint found for the target arn specified";
        return Err(fault::parameter(reason));
    }

    let topic = topic(call, arn).await?;
    request.message.check(call, &topic, "")?;

    let event = Prepared::new(call, &topic, request.message)?;
    let published = send(call, &topic, vec![event]).await?.pop();
    let published = published.ok_or_else(|| fault::parameter("Empty message"))?;
    Ok(Output::new(&published?))
}

async fn topic(call: &Call, arn: Option<&str>) -> Result<Arc<Topic>, Fault> {
    let name = call.topic_of("TopicArn", arn)?;
    let topic = call.messaging().topic_for_events(call.principal, name);
    Ok(topic.await?)
}

/// `PublishBatch`. As in SNS, one invalid message fails the whole request. Only the broker's own
/// refusals fail single entries.
pub(super) async fn publish_batch(call: &Call) -> Result<Output, Fault> {
    let batch: BatchRequest = call.input()?;
    let topic = topic(call, batch.topic_arn.as_deref()).await?;
    check_batch(&topic, &batch.entries)?;
    let ids: Vec<_> = batch.entries.iter().map(|entry| entry.id.clone()).collect();
    for (number, message) in (1..).zip(&batch.entries) {
        let path = format!("publishBatchRequestEntries.{number}.member.");
        message.check(call, &topic, &path)?;
    }

    let events = batch.entries.into_iter();
    let events = events.map(|message| Prepared::new(call, &topic, message));
    let events = events.collect::<Result<Vec<_>, Fault>>()?;

    let mut response = BatchResult::default();
    for (id, published) in ids.into_iter().zip(send(call, &topic, events).await?) {
        match published {
            Ok(published) => response.successful.push(Published {
                id: Some(id),
                ..published
            }),
            Err(fault) => {
                let fault = fault::translate(fault);
                response.failed.push(Failed {
                    id,
                    code: fault.kind.code,
                    sender_fault: fault.is_sender_fault(),
                    message: fault.message,
                });
            }
        }
    }
    Ok(Output::new(&response))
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

    if let Some(entry) = entries.iter().find(|entry| !is_valid_id(&entry.id)) {
        return Err(fault::batch_has_wrong_id(&entry.id));
    }
    let is_repeated = |index: usize| {
        entries[..index]
            .iter()
            .any(|earlier| earlier.id == entries[index].id)
    };
    if (0..entries.len()).any(is_repeated) {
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

/// Publishes events, and returns a result for each.
async fn send(
    call: &Call,
    topic: &Arc<Topic>,
    events: Vec<Prepared>,
) -> Result<Vec<Result<Published, Fault>>, Fault> {
    let provisional: Vec<_> = events
        .iter()
        .map(|prepared| to_result(&prepared.event))
        .collect();
    let events = events.into_iter();
    let events = events.map(|prepared| Ok(Incoming::with_size(prepared.event, prepared.bytes)));

    let deduplicates_retries = attributes::deduplicates_retries(&topic.settings.config);
    let mut options = Options::default();
    if deduplicates_retries {
        options.deduplication = call.retry_key(0);
    }

    let events = events.collect();
    let outcome = caller::publish(call.service(), call.principal, topic, events, options).await?;

    let mut results = Vec::new();
    for ((_, result), provisional) in outcome.events().zip(provisional) {
        results.push(resolve_duplicate(call, topic, result, provisional).await);
    }
    Ok(results)
}

fn to_result(event: &Event) -> Published {
    Published {
        id: None,
        message_id: event.id.clone(),
        sequence_number: event
            .extension(SEQUENCE)
            .map(|value| value.text().into_owned()),
    }
}

/// Returns the result for one event. A duplicate gets the id and sequence number of the original
/// message, as long as the topic retains it.
async fn resolve_duplicate(
    call: &Call,
    topic: &Topic,
    result: &EventResult,
    provisional: Published,
) -> Result<Published, Fault> {
    let accepted = result.result.as_ref().map_err(Clone::clone)?;
    if !accepted.is_duplicate {
        return Ok(provisional);
    }

    let name = topic.name.as_str();
    let messaging = call.messaging();
    let lookup = messaging.topic_event(Principal::BROKER, name, accepted.sequence);
    let page = lookup.await.ok();
    let item = page.and_then(|page| page.items.into_iter().next());
    let original = item.and_then(|(_, json)| Event::from_json(json).ok());
    Ok(original.as_ref().map_or(provisional, to_result))
}
