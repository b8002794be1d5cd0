//! Sends messages to a queue.

use millrace_service::{EventResult, Options};
use serde_json::{Value, json};

use super::call::{Api, Call, Output};
use super::fault::{Fault, Kind};
use super::message;

/// Longest delay of a message, in seconds.
const DELAY_SECONDS_MAX: u64 = 3_600;

/// `SendMessage`.
pub(super) async fn send(call: &Call) -> Result<Output, Fault> {
    let sent = sent(call, message::one(call)?).await?;
    Ok(told_one(call, &sent))
}

/// `BatchSendMessage`.
pub(super) async fn send_batch(call: &Call) -> Result<Output, Fault> {
    let sent = sent(call, message::several(call)?).await?;
    Ok(told_all(&sent))
}

/// Tells the id of a message.
pub(super) fn told_one(call: &Call, ids: &[String]) -> Output {
    let id = ids.first();
    match call.api {
        Api::Tdmq => Output::of(&json!({ "result": true, "msgId": id })),
        Api::Old | Api::Cmq => Output::of(&json!({ "msgId": id })),
    }
}

/// Tells the ids of messages.
pub(super) fn told_all(ids: &[String]) -> Output {
    let ids = ids.iter().map(|id| json!({ "msgId": id }));
    Output::of(&json!({ "msgList": ids.collect::<Value>() }))
}

/// Sends messages, and gives their ids. When one of them is refused, so is the request.
async fn sent(call: &Call, bodies: Vec<&str>) -> Result<Vec<String>, Fault> {
    let given = &call.parameters;
    let name = given.required("queueName")?;
    let queue = call.messaging().queue_for_events(call.principal, name);
    let queue = queue.await?;
    let delay = given.number::<u64>("delaySeconds", 0, DELAY_SECONDS_MAX);
    let delay = delay.map_err(|fault| fault.with_kind(&Kind::DELAY))?;
    let place = format!("/queues/{name}");
    let place = (place.as_str(), queue.settings.config.event_bytes_max());
    let event = |body| message::incoming(call, place, &[], body).map(Ok);
    let events = bodies.into_iter().map(event).collect::<Result<_, _>>()?;
    let options = Options {
        delay_ms: delay.map(|seconds| seconds * 1_000),
        ..Options::default()
    };
    // Held until the messages are stored.
    let _permit = call.admit()?;
    let published = call.messaging().send(&queue, events, options).await?;
    ids(published.events())
}

/// The ids of events that were accepted.
pub(super) fn ids<'a>(
    events: impl Iterator<Item = (Option<&'a str>, &'a EventResult)>,
) -> Result<Vec<String>, Fault> {
    let id = |(id, event): (Option<&str>, &EventResult)| match &event.result {
        Ok(_) => Ok(id.unwrap_or_default().to_owned()),
        Err(denied) => Err(denied.clone().into()),
    };
    events.map(id).collect()
}
