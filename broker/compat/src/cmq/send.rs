//! Sends messages to a queue.

use millrace_service::{EventResult, Options};
use serde_json::{Value, json};

use super::call::{Api, Call, Output};
use super::fault::{Fault, Kind};
use super::message;

/// The longest delay of a message, in seconds.
const DELAY_SECONDS_MAX: u64 = 3_600;

/// `SendMessage`.
pub(super) async fn send(call: &Call) -> Result<Output, Fault> {
    let ids = send_bodies(call, message::single_body(call)?).await?;
    Ok(single_output(call, &ids))
}

/// `BatchSendMessage`.
pub(super) async fn send_batch(call: &Call) -> Result<Output, Fault> {
    let ids = send_bodies(call, message::batch_bodies(call)?).await?;
    Ok(batch_output(&ids))
}

/// Builds the response for a single message.
pub(super) fn single_output(call: &Call, ids: &[String]) -> Output {
    let id = ids.first();
    match call.api {
        Api::Tdmq => Output::new(&json!({ "result": true, "msgId": id })),
        Api::V2 | Api::Cmq => Output::new(&json!({ "msgId": id })),
    }
}

/// Builds the response for a batch.
pub(super) fn batch_output(ids: &[String]) -> Output {
    let ids = ids.iter().map(|id| json!({ "msgId": id }));
    Output::new(&json!({ "msgList": ids.collect::<Value>() }))
}

/// Sends messages, and returns their ids. If any message is refused, the request fails.
async fn send_bodies(call: &Call, bodies: Vec<&str>) -> Result<Vec<String>, Fault> {
    let parameters = &call.parameters;
    let name = parameters.required("queueName")?;
    let queue = call.messaging().queue_for_events(call.principal, name);
    let queue = queue.await?;
    let delay = parameters.number::<u64>("delaySeconds", 0, DELAY_SECONDS_MAX);
    let delay = delay.map_err(|fault| fault.with_kind(&Kind::DELAY))?;

    let destination = message::Destination {
        source: format!("/queues/{name}"),
        bytes_max: queue.settings.config.event_bytes_max(),
    };
    let event = |body| message::incoming(call, &destination, &[], body).map(Ok);
    let events = bodies.into_iter().map(event).collect::<Result<_, _>>()?;
    let options = Options {
        delay_ms: delay.map(|seconds| seconds * 1_000),
        ..Options::default()
    };

    // Held until the messages are stored.
    let _permit = call.admit()?;
    let published = call.messaging().send(&queue, events, options).await?;
    accepted_ids(published.events())
}

/// Returns the ids of the events, or the error of the first one that was refused.
pub(super) fn accepted_ids<'a>(
    events: impl Iterator<Item = (Option<&'a str>, &'a EventResult)>,
) -> Result<Vec<String>, Fault> {
    let id = |(id, event): (Option<&str>, &EventResult)| match &event.result {
        Ok(_) => Ok(id.unwrap_or_default().to_owned()),
        Err(error) => Err(error.clone().into()),
    };
    events.map(id).collect()
}
