//! Receives messages.

use std::time::Instant;

use millrace_model::event::message::{IGNORED_ID, SEQUENCE, SQS_ID, SQS_SOURCE};
use millrace_model::ports::Message as Leased;
use millrace_model::{Event, Feature, QueueId, Receipt, Stamp};
use millrace_service::{Attempt, ReceiveRequest, Received};
use serde::{Deserialize, Serialize, Serializer};
use sha2::{Digest as _, Sha256};

use super::settle::{is_fifo, visibility};
use crate::aws::action::Output;
use crate::aws::call::{Call, Input};
use crate::aws::fault::Fault;
use crate::aws::message::{self, Attributes};
use crate::aws::{list, number, xml};

/// Most messages of one receive.
const MESSAGES_MAX: i64 = 10;

/// Longest wait, in seconds.
const WAIT_SECONDS_MAX: i64 = 20;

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

/// Which attributes a client wants.
struct Wanted {
    system: Vec<String>,
    own: Vec<String>,
    /// Whether the messages have numbers that tell their order.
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
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "map")]
    attributes: Vec<(&'static str, String)>,
    #[serde(
        rename = "MD5OfMessageAttributes",
        skip_serializing_if = "Option::is_none"
    )]
    attributes_digest: Option<String>,
    #[serde(skip_serializing_if = "Attributes::is_empty")]
    message_attributes: Attributes,
}

fn map<S: Serializer>(pairs: &[(&'static str, String)], to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(pairs.iter().map(|(name, value)| (name, value)))
}

/// The id of a message. It is derived from the queue, the sequence number and the stamp, so a
/// deduplicated message gets the id of the first one. The stamp of a send needs no `event`.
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

/// The id of a received message. A dead letter keeps the id that it had, and so does a message
/// that a link has pulled from SQS.
fn id_of(leased: &Leased, event: &Event) -> String {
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
    // A UUID of version 8 overwrites six bits, which lie in the bytes that stay free here.
    bytes[..4].copy_from_slice(&queue.0.to_be_bytes());
    let sequence = sequence.to_be_bytes();
    bytes[4..6].copy_from_slice(&sequence[..2]);
    bytes[10..].copy_from_slice(&sequence[2..]);
    bytes
}

/// AWS's extended clients cut a handle at its last hyphen, so handles are hex. While nodes that
/// read only base64url may be members, any of them could get the delete: handles keep that form.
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
    let begun = Instant::now();
    let left = || call.visit.left(begun);
    let (messaging, who) = (call.messaging(), &call.principal);
    let Received {
        messages, charge, ..
    } = match &receive.receive_request_attempt_id {
        None => messaging.receive(who, queue, request, left).await?,
        Some(name) => {
            let attempt = Attempt::new(name)?;
            let again = messaging.receive_again(attempt, who, queue, request, left);
            again.await?
        }
    };
    let mut system = receive.attribute_names;
    system.extend(receive.message_system_attribute_names);
    let wanted = Wanted {
        system,
        own: receive.message_attribute_names,
        is_fifo: is_fifo(call, queue),
    };
    let messages = messages.iter().map(|it| wanted.message(call, it)).collect();
    let output = Output::of(&Messages { messages });
    Ok(match charge {
        Some(charge) => output.held(charge),
        None => output,
    })
}

/// An event with its text, as the client will see it: SDKs check the digest of the text.
fn read(call: &Call, leased: &Leased) -> (Event, String) {
    let event = Event::from_stored(leased.event.clone()).unwrap_or_default();
    let mut body = event.message_text();
    if matches!(call.input, Input::Form(_)) && !message::is_xml(&body) {
        body = body.chars().map(xml::allowed).collect();
    }
    (event, body)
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
            wait_seconds: self.wait_time_seconds.and_then(|it| it.try_into().ok()),
            visibility_seconds: self.visibility_timeout.map(visibility).transpose()?,
            max_per_key: None,
        })
    }
}

impl Wanted {
    fn message(&self, call: &Call, leased: &Leased) -> Message {
        let (event, body) = read(call, leased);
        let receipt = leased.lease.receipt;
        let attributes = match self.own.is_empty() {
            true => Attributes::new(),
            false => {
                let mut attributes = message::attributes(&event);
                attributes.retain(|name, _| self.wants(name));
                attributes
            }
        };
        Message {
            message_id: id_of(leased, &event),
            receipt_handle: receipt_handle(call, receipt),
            body_digest: message::md5(body.as_bytes()),
            attributes: self.system(call, leased, &event, &body),
            body,
            attributes_digest: message::of_attributes(&attributes),
            message_attributes: attributes,
        }
    }

    /// Whether an attribute is wanted: by its name, by `All`, or by a prefix as in `shop.*`.
    fn wants(&self, name: &str) -> bool {
        self.own.iter().any(|own| match own.strip_suffix(".*") {
            Some(beginning) => name.starts_with(beginning),
            None => own == name || own == "All" || own == "*",
        })
    }

    fn system(
        &self,
        call: &Call,
        leased: &Leased,
        event: &Event,
        body: &str,
    ) -> Vec<(&'static str, String)> {
        if self.system.is_empty() {
            return Vec::new();
        }
        let lease = &leased.lease;
        let letter = lease.dead_letter.as_deref();
        let receives = letter.map_or(0, |letter| letter.receive_count);
        let was_sent_earlier = letter.is_some() || event.extension(SQS_ID).is_some();
        let sent_at = event.time.as_deref().filter(|_| was_sent_earlier);
        let sent_at = sent_at.and_then(millrace_model::Timestamp::read);
        let sent_at = sent_at.unwrap_or(lease.enqueued_at);
        let first_received_at = letter.and_then(|letter| letter.first_received_at);
        let first_received_at = first_received_at.unwrap_or(lease.first_received_at);
        let is_wanted = |name: &str| self.system.iter().any(|own| own == name || own == "All");
        let attribute = |name: &str| event.attribute(name).map(std::borrow::Cow::into_owned);
        let content = || message::hex(&Sha256::digest(body.as_bytes()));
        // The digest takes longer than all the rest.
        let has_digest = self.is_fifo && is_wanted("MessageDeduplicationId");
        // A standard queue hides the group id and the deduplication id of a FIFO topic's messages.
        let is_told = self.is_fifo || event.extension(SEQUENCE).is_none();
        let own = |name: &str| attribute(name).filter(|_| is_told);
        // SQS replaces the deduplication id of a FIFO dead letter with its message id.
        let duplicate = letter.filter(|_| has_digest).map(|_| id_of(leased, event));
        let duplicate = duplicate.or_else(|| own("deduplicationid"));
        let duplicate = duplicate.or_else(|| attribute(IGNORED_ID));
        let duplicate = duplicate.or_else(|| has_digest.then(content));
        let count = lease.receipt.receive_count + receives;
        let sequence = || format!("{:020}", lease.receipt.sequence);
        let source = letter.map(|letter| call.queue_arn(&letter.name));
        let source = source.or_else(|| attribute(SQS_SOURCE));
        let sender = || call.settings.account.clone();
        let all = [
            ("SenderId", Some(attribute("authid").unwrap_or_else(sender))),
            ("SentTimestamp", Some(sent_at.0.to_string())),
            ("ApproximateReceiveCount", Some(count.to_string())),
            (
                "ApproximateFirstReceiveTimestamp",
                Some(first_received_at.0.to_string()),
            ),
            ("SequenceNumber", self.is_fifo.then(sequence)),
            ("MessageDeduplicationId", duplicate),
            ("MessageGroupId", own("partitionkey")),
            ("AWSTraceHeader", attribute("awstraceheader")),
            ("DeadLetterQueueSourceArn", source),
        ];
        let all = all.into_iter().filter(|(name, _)| is_wanted(name));
        all.filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn ids_of_messages_are_uuids_of_their_places() {
        let unstamped = |sequence| message_id(QueueId(7), sequence, Stamp::None, b"");
        let id = unstamped(0x0102_0304_0506_0708);
        assert_eq!(id, "00000007-0102-8000-8000-030405060708");
        assert_eq!(Uuid::parse_str(&id).map(|id| id.get_version_num()), Ok(8));
        assert_ne!(unstamped(1), unstamped(2));
    }
}
