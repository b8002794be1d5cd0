//! `ReceiveMessage`, and the ids and attributes of received messages.

use std::time::Instant;

use data_encoding::HEXLOWER;
use millrace_model::event::message::{IGNORED_ID, SEQUENCE, SQS_ID, SQS_SOURCE};
use millrace_model::ports::LeasedEvent;
use millrace_model::{Event, Feature, QueueId, Receipt, Stamp, Timestamp};
use millrace_service::{Attempt, ReceiveRequest, Received};
use serde::{Deserialize, Serialize, Serializer};
use sha2::{Digest as _, Sha256};

use super::settle::{is_fifo, visibility};
use crate::aws::action::Output;
use crate::aws::call::{Call, Input};
use crate::aws::fault::Fault;
use crate::aws::message::{self, Attributes};
use crate::aws::{list, number, xml};

/// The maximum number of messages of one receive.
const MESSAGES_MAX: i64 = 10;

/// The longest wait, in seconds.
const WAIT_SECONDS_MAX: i64 = 20;

/// The parameters of `ReceiveMessage`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Receive {
    queue_url: Option<String>,
    #[serde(deserialize_with = "list::read")]
    attribute_names: Vec<String>,
    #[serde(deserialize_with = "list::read")]
    message_system_attribute_names: Vec<String>,
    #[serde(deserialize_with = "list::read")]
    message_attribute_names: Vec<String>,
    #[serde(deserialize_with = "number::read")]
    max_number_of_messages: Option<i64>,
    #[serde(deserialize_with = "number::read")]
    visibility_timeout: Option<i64>,
    #[serde(deserialize_with = "number::read")]
    wait_time_seconds: Option<i64>,
    receive_request_attempt_id: Option<String>,
}

/// The attribute names that a client has requested.
struct AttributeSelection {
    system: Vec<String>,
    custom: Vec<String>,
    /// Only messages of FIFO queues have sequence numbers.
    is_fifo: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Messages {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    messages: Vec<Message>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Message {
    message_id: String,
    receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    body_digest: String,
    body: String,
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "as_map")]
    attributes: Vec<(&'static str, String)>,
    #[serde(
        rename = "MD5OfMessageAttributes",
        skip_serializing_if = "Option::is_none"
    )]
    attributes_digest: Option<String>,
    #[serde(skip_serializing_if = "Attributes::is_empty")]
    message_attributes: Attributes,
}

fn as_map<S: Serializer>(pairs: &[(&'static str, String)], to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(pairs.iter().map(|(name, value)| (name, value)))
}

/// Derives a message id from the queue, the sequence number and the entry's stored [`Stamp`], so
/// that a duplicate gets the id of the original. A send passes an empty `event`, because the stamp
/// of a sent message does not need it.
pub(crate) fn message_id(queue: QueueId, sequence: u64, stamp: Stamp, event: &[u8]) -> String {
    let bytes = match stamp {
        // The dead letter of a message without a stamp keeps the id of that message.
        Stamp::OldLetter(_) => None,
        stamp => stamp.id(queue, sequence, event),
    };
    let bytes = bytes.unwrap_or_else(|| unstamped_id(queue, sequence));
    uuid::Builder::from_custom_bytes(bytes)
        .into_uuid()
        .to_string()
}

/// Returns the id of a received message. Dead letters, and messages that a link has pulled from
/// SQS, keep their original ids.
fn received_id(leased: &LeasedEvent, event: &Event) -> String {
    if let Some(id) = event.attribute(SQS_ID) {
        return id.into_owned();
    }
    let lease = &leased.lease;
    let (queue, sequence) = match &lease.dead_letter {
        Some(letter) => (letter.queue, letter.sequence),
        None => (lease.receipt.queue, lease.receipt.sequence),
    };
    message_id(queue, sequence, lease.stamp, &leased.event)
}

fn unstamped_id(queue: QueueId, sequence: u64) -> [u8; 16] {
    let mut bytes = [0; 16];
    // A version 8 UUID overwrites six bits of bytes 6 and 8, so those bytes stay unused.
    bytes[..4].copy_from_slice(&queue.0.to_be_bytes());
    let sequence = sequence.to_be_bytes();
    bytes[4..6].copy_from_slice(&sequence[..2]);
    bytes[10..].copy_from_slice(&sequence[2..]);
    bytes
}

/// Formats a receipt as hex, because AWS's extended clients cut a handle at its last hyphen. While
/// older nodes may be members, handles stay base64url, because any node may get the delete.
fn receipt_handle(call: &Call, receipt: Receipt) -> String {
    if call.context().format().has(Feature::HexReceipts) {
        receipt.to_hex()
    } else {
        receipt.to_string()
    }
}

/// `ReceiveMessage`.
pub(super) async fn receive(call: &Call) -> Result<Output, Fault> {
    let receive: Receive = call.input()?;
    let queue = call.queue_name(receive.queue_url.as_deref())?;
    let request = receive.request()?;

    let started = Instant::now();
    let closed = || call.request.closed(started);
    let messaging = call.messaging();
    let principal = &call.principal;
    let Received {
        messages, charge, ..
    } = match &receive.receive_request_attempt_id {
        None => messaging.receive(principal, queue, request, closed).await?,
        Some(name) => {
            let attempt = Attempt::new(name)?;
            let again = messaging.receive_again(attempt, principal, queue, request, closed);
            again.await?
        }
    };

    let mut system = receive.attribute_names;
    system.extend(receive.message_system_attribute_names);
    let selection = AttributeSelection {
        system,
        custom: receive.message_attribute_names,
        is_fifo: is_fifo(call, queue),
    };

    let messages = messages
        .iter()
        .map(|leased| selection.message(call, leased))
        .collect();
    let output = Output::new(&Messages { messages });
    Ok(match charge {
        Some(charge) => output.with_charge(charge),
        None => output,
    })
}

/// Returns the body exactly as the client will see it, because SDKs check its digest.
fn message_body(call: &Call, event: &Event) -> String {
    let body = event.message_text();
    if matches!(call.input, Input::Query(_)) && !message::is_xml(&body) {
        return body.chars().map(xml::sanitize).collect();
    }
    body
}

impl Receive {
    fn request(&self) -> Result<ReceiveRequest, Fault> {
        let max = self.max_number_of_messages.unwrap_or(1);
        if !(1..=MESSAGES_MAX).contains(&max) {
            let reason = format!("Must be between 1 and {MESSAGES_MAX}, if provided.");
            return Err(Fault::value("MaxNumberOfMessages", max, &reason));
        }
        if let Some(wait) = self.wait_time_seconds
            && !(0..=WAIT_SECONDS_MAX).contains(&wait)
        {
            let reason = format!("Must be >= 0 and <= {WAIT_SECONDS_MAX}, if provided.");
            return Err(Fault::value("WaitTimeSeconds", wait, &reason));
        }
        Ok(ReceiveRequest {
            max: u32::try_from(max).unwrap_or(1),
            wait_seconds: self.wait_time_seconds.and_then(|wait| wait.try_into().ok()),
            visibility_seconds: self.visibility_timeout.map(visibility).transpose()?,
            max_per_key: None,
            untried: false,
        })
    }
}

impl AttributeSelection {
    fn message(&self, call: &Call, leased: &LeasedEvent) -> Message {
        let event = Event::from_stored(leased.event.clone()).unwrap_or_default();
        let body = message_body(call, &event);
        let receipt = leased.lease.receipt;
        let attributes = if self.custom.is_empty() {
            Attributes::new()
        } else {
            let mut attributes = message::delivered_attributes(&event);
            message::forwarded::mark_if_needed(&event, &body, &mut attributes);
            attributes.retain(|name, _| self.selects(name));
            attributes
        };
        Message {
            message_id: received_id(leased, &event),
            receipt_handle: receipt_handle(call, receipt),
            body_digest: message::md5(body.as_bytes()),
            attributes: self.system_attributes(call, leased, &event, &body),
            body,
            attributes_digest: message::attributes_md5(&attributes),
            message_attributes: attributes,
        }
    }

    /// Returns whether a message attribute is requested by name, by `All`, or by a prefix like
    /// `shop.*`.
    fn selects(&self, name: &str) -> bool {
        let mut patterns = self.custom.iter();
        patterns.any(|pattern| match pattern.strip_suffix(".*") {
            Some(prefix) => name.starts_with(prefix),
            None => pattern == name || pattern == "All" || pattern == "*",
        })
    }

    /// Returns the requested system attributes. A dead letter continues the counts and times of the
    /// original message.
    fn system_attributes(
        &self,
        call: &Call,
        leased: &LeasedEvent,
        event: &Event,
        body: &str,
    ) -> Vec<(&'static str, String)> {
        if self.system.is_empty() {
            return Vec::new();
        }

        let lease = &leased.lease;
        let letter = lease.dead_letter.as_deref();
        let earlier_receives = letter.map_or(0, |letter| letter.receive_count);
        let was_sent_earlier = letter.is_some() || event.extension(SQS_ID).is_some();
        let sent_at = match &event.time {
            Some(time) if was_sent_earlier => Timestamp::read(time).unwrap_or(lease.enqueued_at),
            _ => lease.enqueued_at,
        };
        let first_received_at = letter.and_then(|letter| letter.first_received_at);
        let first_received_at = first_received_at.unwrap_or(lease.first_received_at);

        let is_requested = |name: &str| {
            self.system
                .iter()
                .any(|requested| requested == name || requested == "All")
        };
        let attribute = |name: &str| event.attribute(name).map(std::borrow::Cow::into_owned);
        let content_digest = || HEXLOWER.encode(&Sha256::digest(body.as_bytes()));

        // The digest is computed only on request, because it costs more than all other attributes.
        let needs_deduplication_id = self.is_fifo && is_requested("MessageDeduplicationId");
        // A standard queue hides the group id and the deduplication id of a FIFO topic's messages.
        let shows_fifo_ids = self.is_fifo || event.extension(SEQUENCE).is_none();
        let fifo_attribute = |name| {
            if shows_fifo_ids {
                attribute(name)
            } else {
                None
            }
        };
        let deduplication_id = if needs_deduplication_id && letter.is_some() {
            // SQS replaces the deduplication id of a FIFO dead letter with its message id.
            Some(received_id(leased, event))
        } else {
            let explicit_id = fifo_attribute("deduplicationid").or_else(|| attribute(IGNORED_ID));
            explicit_id.or_else(|| needs_deduplication_id.then(content_digest))
        };

        let count = lease.receipt.receive_count + earlier_receives;
        let sequence = || format!("{:020}", lease.receipt.sequence);
        let source = letter.map(|letter| call.queue_arn(&letter.name));
        let source = source.or_else(|| attribute(SQS_SOURCE));
        let sender = || call.settings.account.clone();

        let attributes = [
            ("SenderId", Some(attribute("authid").unwrap_or_else(sender))),
            ("SentTimestamp", Some(sent_at.0.to_string())),
            ("ApproximateReceiveCount", Some(count.to_string())),
            (
                "ApproximateFirstReceiveTimestamp",
                Some(first_received_at.0.to_string()),
            ),
            ("SequenceNumber", self.is_fifo.then(sequence)),
            ("MessageDeduplicationId", deduplication_id),
            ("MessageGroupId", fifo_attribute("partitionkey")),
            ("AWSTraceHeader", attribute("awstraceheader")),
            ("DeadLetterQueueSourceArn", source),
        ];
        attributes
            .into_iter()
            .filter(|(name, _)| is_requested(name))
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn unstamped_ids_encode_the_queue_and_sequence() {
        let unstamped = |sequence| message_id(QueueId(7), sequence, Stamp::None, b"");
        let id = unstamped(0x0102_0304_0506_0708);
        assert_eq!(id, "00000007-0102-8000-8000-030405060708");
        assert_eq!(Uuid::parse_str(&id).map(|id| id.get_version_num()), Ok(8));
        assert_ne!(unstamped(1), unstamped(2));
    }
}
