//! `ReceiveMessage` and `BatchReceiveMessage`.

use std::time::Instant;

use millrace_model::Event;
use millrace_model::limit;
use millrace_model::ports::LeasedEvent;
use millrace_service::{ReceiveRequest, Received};
use serde::Serialize;

use super::call::{Call, Output, seconds};
use super::fault::{Fault, Kind};
use super::message::BATCH_MAX;

/// A message in a receive response. Times are in Unix seconds.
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
    let received = receive_some(call, 1).await?;
    let message = received.messages.first().map(to_message);
    let message = message.ok_or_else(|| Fault::new(&Kind::NO_MESSAGE, ""))?;
    Ok(Output::new(&message).with_charge(received.charge))
}

/// `BatchReceiveMessage`.
pub(super) async fn receive_batch(call: &Call) -> Result<Output, Fault> {
    let max = call.parameters.number("numOfMsg", 1, BATCH_MAX as u64)?;
    let max = max.ok_or_else(|| {
        let advice = format!("ask for 1 to {BATCH_MAX} messages");
        call.parameters.fault("numOfMsg", &Kind::REQUIRED, advice)
    })?;
    let received = receive_some(call, max).await?;
    let msg_info_list = received.messages.iter().map(to_message).collect();
    Ok(Output::new(&Messages { msg_info_list }).with_charge(received.charge))
}

/// Receives up to `max` messages. CMQ reports an empty queue as an error.
async fn receive_some(call: &Call, max: u32) -> Result<Received, Fault> {
    let parameters = &call.parameters;
    let queue = parameters.required("queueName")?;
    let request = ReceiveRequest {
        max,
        wait_seconds: parameters.number("pollingWaitSeconds", 0, limit::WAIT_SECONDS_MAX.into())?,
        visibility_seconds: None,
        max_per_key: None,
        untried: false,
    };
    let started = Instant::now();
    let client_closed = || call.request.closed(started);
    let messaging = call.messaging();
    let receive = messaging.receive(&call.principal, queue, request, client_closed);
    let received = receive.await?;
    if received.messages.is_empty() {
        return Err(Fault::new(&Kind::NO_MESSAGE, ""));
    }
    Ok(received)
}

fn to_message(leased: &LeasedEvent) -> Message {
    let lease = &leased.lease;
    let event = Event::from_json(leased.event.clone()).unwrap_or_default();
    let tags = event.attribute("tags").unwrap_or_default();
    let tags = tags.split(',').filter(|tag| !tag.is_empty());
    Message {
        msg_body: event.message_text(),
        // The event id stays the same from topic to queue, and in a dead-letter queue.
        msg_id: event.id.clone(),
        receipt_handle: lease.receipt.to_string(),
        enqueue_time: seconds(lease.enqueued_at),
        first_dequeue_time: seconds(lease.first_received_at),
        next_visible_time: seconds(lease.visible_at),
        dequeue_count: lease.receipt.receive_count,
        msg_tag: tags.map(str::to_owned).collect(),
    }
}
