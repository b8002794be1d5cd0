//! Receives messages.

use std::time::Instant;

use millrace_model::Event;
use millrace_model::limit;
use millrace_model::ports::Message as Leased;
use millrace_service::{ReceiveRequest, Received};
use serde::Serialize;

use super::call::{Call, Output, seconds};
use super::fault::{Fault, Kind};
use super::message::BATCH_MAX;

/// A message as its consumer gets it. Times are seconds since 1970.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Message {
    msg_body: String,
    msg_id: String,
    receipt_handle: String,
    enqueue_time: u64,
    first_dequeue_time: u64,
    next_visible_time: u64,
    dequeue_count: u32,
    /// The tags of the message. SDKs know this field, though Tencent's service omits it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    msg_tag: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Messages {
    msg_info_list: Vec<Message>,
}

/// `ReceiveMessage`.
pub(super) async fn receive(call: &Call) -> Result<Output, Fault> {
    let (messages, received) = received(call, 1).await?;
    let one = messages.first().map(Output::of);
    let one = one.ok_or_else(|| Fault::new(&Kind::NO_MESSAGE, ""))?;
    Ok(one.held(received.charge))
}

/// `BatchReceiveMessage`.
pub(super) async fn receive_batch(call: &Call) -> Result<Output, Fault> {
    let most = call.parameters.number("numOfMsg", 1, BATCH_MAX as u64)?;
    let most = most.ok_or_else(|| {
        let advice = format!("ask for 1 to {BATCH_MAX} messages");
        call.parameters.fault("numOfMsg", &Kind::LACKED, advice)
    })?;
    let (msg_info_list, received) = received(call, most).await?;
    Ok(Output::of(&Messages { msg_info_list }).held(received.charge))
}

/// Receives at least one message.
async fn received(call: &Call, max: u32) -> Result<(Vec<Message>, Received), Fault> {
    let given = &call.parameters;
    let queue = given.required("queueName")?;
    let request = ReceiveRequest {
        max,
        wait_seconds: given.number("pollingWaitSeconds", 0, limit::WAIT_SECONDS_MAX.into())?,
        visibility_seconds: None,
        max_per_key: None,
    };
    let begun = Instant::now();
    let left = || call.visit.left(begun);
    let received = call
        .messaging()
        .receive(&call.principal, queue, request, left);
    let mut received = received.await?;
    if received.messages.is_empty() {
        return Err(Fault::new(&Kind::NO_MESSAGE, ""));
    }
    let messages = std::mem::take(&mut received.messages);
    Ok((messages.iter().map(told).collect(), received))
}

fn told(leased: &Leased) -> Message {
    let lease = &leased.lease;
    let event = Event::from_json(leased.event.clone()).unwrap_or_default();
    let tags = event.attribute("tags").unwrap_or_default();
    let tags = tags.split(',').filter(|tag| !tag.is_empty());
    Message {
        msg_body: event.message_text(),
        // The id of the event stays the same from topic to queue, and as a dead letter.
        msg_id: event.id.clone(),
        receipt_handle: lease.receipt.to_string(),
        enqueue_time: seconds(lease.enqueued_at),
        first_dequeue_time: seconds(lease.first_received_at),
        next_visible_time: seconds(lease.visible_at),
        dequeue_count: lease.receipt.receive_count,
        msg_tag: tags.map(str::to_owned).collect(),
    }
}
