//! `SendMessage` and `SendMessageBatch`: validates messages, and converts them to events.

use std::collections::BTreeMap;

use millrace_model::Event;
use millrace_model::catalog::Queue;
use millrace_model::event::message::IGNORED_ID;
use millrace_model::{QueueKind, limit};
use millrace_service::{EventResult, Incoming, Options, ServiceError};
use serde::{Deserialize, Serialize};

use super::attributes;
use super::batch::{self, Failed};
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::{Fault, Kind};
use crate::aws::message::forwarded::{self, SQS_ATTRIBUTES_MAX};
use crate::aws::message::{self, Attributes};
use crate::aws::{list, number};
use crate::sqs::receive::message_id;

/// The longest delay of a message, in seconds.
const DELAY_SECONDS_MAX: i64 = 900;

/// The reason that SQS gives for a parameter that only the other kind of queue accepts.
const WRONG_QUEUE_TYPE: &str =
    "The request include parameter that is not valid for this queue type.";

/// The system attribute that a sender can set.
const TRACE: &str = "AWSTraceHeader";

/// A message to be sent.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Message {
    /// The queue of a single message. In a batch, the request names the queue instead.
    queue_url: Option<String>,
    id: Option<String>,
    message_body: Option<String>,
    #[serde(default, deserialize_with = "number::read")]
    delay_seconds: Option<i64>,
    #[serde(default, deserialize_with = "list::read")]
    message_attributes: Attributes,
    #[serde(default, deserialize_with = "list::read")]
    message_system_attributes: Attributes,
    message_deduplication_id: Option<String>,
    message_group_id: Option<String>,
}

/// The parameters of `SendMessageBatch`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BatchRequest {
    queue_url: Option<String>,
    #[serde(default)]
    entries: Vec<Message>,
}

/// The result for a sent message. `body` and the attribute fields are MD5 digests.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Sent {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    message_id: String,
    #[serde(rename = "MD5OfMessageBody")]
    body: String,
    #[serde(
        rename = "MD5OfMessageAttributes",
        skip_serializing_if = "Option::is_none"
    )]
    attributes: Option<String>,
    #[serde(
        rename = "MD5OfMessageSystemAttributes",
        skip_serializing_if = "Option::is_none"
    )]
    system_attributes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence_number: Option<String>,
}

/// A validated message as an event, with the parts of its result that are known before sending.
struct Prepared {
    event: Event,
    /// The bytes of body and attributes.
    bytes: usize,
    delay_seconds: Option<i64>,
    sent: Sent,
}

/// A message that the broker has refused.
struct Refused {
    /// The id of its batch entry.
    id: String,
    fault: Fault,
}

/// `SendMessage`.
pub(super) async fn send(call: &Call) -> Result<Output, Fault> {
    let message: Message = call.input_with_messages()?;
    let queue = queue(call, message.queue_url.as_deref()).await?;
    message.check(call, &queue)?;
    let prepared = message.prepare(call, &queue, call.user().as_deref());
    let mut sent = send_all(call, &queue, vec![prepared]).await;
    let sent = sent.pop().ok_or_else(|| Fault::missing("MessageBody"))?;
    Ok(Output::new(&sent.map_err(|refused| refused.fault)?))
}

/// `SendMessageBatch`.
pub(super) async fn send_batch(call: &Call) -> Result<Output, Fault> {
    let request: BatchRequest = call.input_with_messages()?;
    let queue = queue(call, request.queue_url.as_deref()).await?;

    let ids: Vec<_> = request.entries.iter().map(Message::id).collect();
    batch::check("SendMessageBatchRequestEntry", &ids)?;
    let bytes: usize = request.entries.iter().map(|entry| entry.size(call)).sum();
    if bytes > limit::EVENT_BYTES_MAX {
        let max = limit::EVENT_BYTES_MAX;
        let message = format!(
            "Batch requests cannot be longer than {max} bytes. You have sent {bytes} bytes."
        );
        return Err(Fault::new(&Kind::BATCH_TOO_LONG, message));
    }
    for message in &request.entries {
        let checked = message.check_fifo_ids(&queue);
        // In a batch, SQS reports all of these errors as `InvalidParameterValue`.
        checked.map_err(|fault| Fault::parameter(fault.message))?;
    }

    let sender = call.user();
    let mut prepared = Vec::new();
    let mut results = Vec::new();
    for message in request.entries {
        match message.check(call, &queue) {
            Ok(()) => prepared.push(message.prepare(call, &queue, sender.as_deref())),
            Err(fault) => results.push(Err(Failed::new(message.id().to_owned(), fault))),
        }
    }

    let outcomes = send_all(call, &queue, prepared).await.into_iter();
    results.extend(
        outcomes.map(|result| result.map_err(|refused| Failed::new(refused.id, refused.fault))),
    );
    Ok(Output::new(&batch::partition(results)))
}

async fn queue(call: &Call, url: Option<&str>) -> Result<std::sync::Arc<Queue>, Fault> {
    let name = call.queue_name(url)?;
    let queue = call.messaging().queue_for_events(call.principal, name);
    Ok(queue.await?)
}

/// Sends messages, with one command for each distinct delay.
async fn send_all(
    call: &Call,
    queue: &Queue,
    messages: Vec<Prepared>,
) -> Vec<Result<Sent, Refused>> {
    let mut by_delay = BTreeMap::<_, Vec<_>>::new();
    for prepared in messages {
        let same_delay = by_delay.entry(prepared.delay_seconds).or_default();
        same_delay.push(prepared);
    }

    let mut results = Vec::new();
    let deduplicates_retries = attributes::deduplicates_retries(&queue.settings.config);
    for (delay_seconds, prepared) in by_delay {
        let (events, sent): (Vec<_>, Vec<_>) = prepared
            .into_iter()
            .map(|message| {
                (
                    Ok(Incoming::with_size(message.event, message.bytes)),
                    message.sent,
                )
            })
            .unzip();
        let delay_ms = delay_seconds.and_then(|seconds| u64::try_from(seconds * 1_000).ok());
        let mut options = Options {
            delay_ms,
            ..Options::default()
        };
        if deduplicates_retries {
            // The delay tells the commands of one request apart. No valid delay is -1.
            options.deduplication = call.retry_key(delay_seconds.unwrap_or(-1));
        }

        // Held until the messages are stored.
        let permit = call.admit();
        let published = match &permit {
            Ok(_) => call.messaging().send(queue, events, options).await,
            Err(error) => Err(error.clone()),
        };

        match published {
            Ok(published) => {
                let outcomes = published.events().map(|(_, result)| result).zip(sent);
                results.extend(outcomes.map(|(result, sent)| sent.complete(queue, result)));
            }
            Err(error) => {
                let failed = |sent: Sent| Err(sent.refuse(&error));
                results.extend(sent.into_iter().map(failed));
            }
        }
    }
    results
}

impl Sent {
    /// Adds the message id and, in a FIFO queue, the sequence number.
    fn complete(mut self, queue: &Queue, result: &EventResult) -> Result<Self, Refused> {
        match &result.result {
            Ok(accepted) => {
                self.message_id = message_id(queue.id, accepted.sequence, accepted.stamp, &[]);
                let is_fifo = queue.settings.config.kind == QueueKind::Fifo;
                self.sequence_number = is_fifo.then(|| format!("{:020}", accepted.sequence));
                Ok(self)
            }
            Err(error) => Err(self.refuse(error)),
        }
    }

    fn refuse(self, error: &ServiceError) -> Refused {
        Refused {
            id: self.id.unwrap_or_default(),
            fault: error.clone().into(),
        }
    }
}

impl Message {
    fn id(&self) -> &str {
        self.id.as_deref().unwrap_or("")
    }

    fn body(&self) -> &str {
        self.message_body.as_deref().unwrap_or("")
    }

    /// Returns whether the message is exempt from the rules that only SQS has: see [`forwarded`].
    fn is_forwarded(&self, call: &Call) -> bool {
        !call.settings.is_strict && forwarded::is_marked(&self.message_attributes)
    }

    /// Returns the size that counts towards limits: the body and the attributes.
    fn size(&self, call: &Call) -> usize {
        let attributes = self.message_attributes.iter();
        let attributes = attributes.map(|(name, attribute)| attribute.size(name));
        let bytes = self.body().len() + attributes.sum::<usize>();
        if self.is_forwarded(call) {
            return bytes - forwarded::added_bytes(&self.message_attributes);
        }
        bytes
    }

    /// Converts a validated message to an event.
    fn prepare(self, call: &Call, queue: &Queue, sender: Option<&str>) -> Prepared {
        let bytes = self.size(call);
        let now = call.now();
        let id = call.context().entropy().uuid(now).to_string();
        let body = self.message_body.unwrap_or_default();
        let sent = Sent {
            id: self.id,
            message_id: String::new(),
            body: message::md5(body.as_bytes()),
            attributes: message::attributes_md5(&self.message_attributes),
            system_attributes: message::attributes_md5(&self.message_system_attributes),
            sequence_number: None,
        };

        let source = ["/queues/", queue.name.as_str()].concat();
        let mut event = message::build_event(call.context().format(), id, source, now, body);
        let trace = self.message_system_attributes.get(TRACE);
        let trace = trace.and_then(|trace| trace.string_value.clone());
        let trace = trace.or_else(|| call.head.trace.clone());

        // In a FIFO queue, a message cannot override the delay of the queue.
        let is_fifo = queue.settings.config.kind == QueueKind::Fifo;
        let delay_seconds = if is_fifo { None } else { self.delay_seconds };
        // Every queue of the broker acts on `deduplicationid`, but in SQS only FIFO queues do.
        let id_name = if is_fifo {
            "deduplicationid"
        } else {
            IGNORED_ID
        };

        let extensions = [
            ("partitionkey", self.message_group_id),
            (id_name, self.message_deduplication_id),
            ("awstraceheader", trace),
            ("authid", sender.map(str::to_owned)),
        ];
        message::add_extensions(&mut event, extensions);
        message::add_attributes(call.context().format(), &mut event, self.message_attributes);
        Prepared {
            event,
            bytes,
            delay_seconds,
            sent,
        }
    }

    fn check(&self, call: &Call, queue: &Queue) -> Result<(), Fault> {
        if !self.is_forwarded(call) {
            self.check_body()?;
        }
        self.check_size(call, queue)?;
        self.check_attributes(call)?;
        self.check_fifo_ids(queue)?;
        self.check_delay(queue)
    }

    fn check_body(&self) -> Result<(), Fault> {
        let body = self.body();
        if body.is_empty() {
            return Err(Fault::missing("MessageBody"));
        }
        if message::is_xml(body) {
            return Ok(());
        }
        let message = "Invalid characters found. Valid unicode characters are #x9 | #xA | #xD | \
                       #x20 to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF";
        Err(Fault::new(&Kind::CONTENTS, message))
    }

    fn check_size(&self, call: &Call, queue: &Queue) -> Result<(), Fault> {
        let max = queue.settings.config.event_bytes_max();
        if self.size(call) <= max {
            return Ok(());
        }
        let verdict = match self.id {
            Some(_) => "cannot be validated",
            None => "are invalid",
        };
        Err(Fault::parameter(format!(
            "One or more parameters {verdict}. Reason: Message must be shorter than {max} bytes."
        )))
    }

    fn check_attributes(&self, call: &Call) -> Result<(), Fault> {
        let attributes = &self.message_attributes;
        let is_forwarded = self.is_forwarded(call);
        let count = if call.settings.is_strict {
            attributes.len()
        } else {
            forwarded::own_count(attributes)
        };
        if count > SQS_ATTRIBUTES_MAX && !is_forwarded {
            let message = format!(
                "Number of message attributes [{}] exceeds the allowed maximum \
                 [{SQS_ATTRIBUTES_MAX}].",
                attributes.len()
            );
            return Err(Fault::parameter(message));
        }

        let mut problems = attributes
            .iter()
            .filter_map(|(name, attribute)| attribute.problem(name, is_forwarded));
        if let Some(problem) = problems.next() {
            return Err(Fault::parameter(problem));
        }
        let mut names = self.message_system_attributes.keys();
        match names.find(|name| *name != TRACE) {
            Some(name) => Err(Fault::parameter(format!(
                "Message system attribute name '{name}' is invalid."
            ))),
            None => Ok(()),
        }
    }

    /// Checks the group id and the deduplication id. In a batch, one error fails the request.
    fn check_fifo_ids(&self, queue: &Queue) -> Result<(), Fault> {
        let deduplication_id = self.message_deduplication_id.as_deref();
        let checked = message::check_ids(deduplication_id, self.message_group_id.as_deref());
        if let Err(invalid) = checked {
            let name = invalid.parameter;
            let id = invalid.id;
            return Err(Fault::parameter(format!(
                "Value {id} for parameter {name} is invalid. Reason: {name} can only include \
                 alphanumeric and punctuation characters. 1 to 128 in length."
            )));
        }

        let config = &queue.settings.config;
        // In a batch, SQS ignores a deduplication id for a standard queue.
        if let Some(id) = &self.message_deduplication_id
            && config.kind == QueueKind::Standard
            && self.id.is_none()
        {
            return Err(Fault::value("MessageDeduplicationId", id, WRONG_QUEUE_TYPE));
        }

        if config.kind != QueueKind::Fifo {
            return Ok(());
        }
        if self.message_group_id.is_none() {
            return Err(Fault::missing("MessageGroupId"));
        }
        if self.message_deduplication_id.is_none() && !config.content_deduplication {
            let message = "The queue should either have ContentBasedDeduplication enabled or \
                           MessageDeduplicationId provided explicitly";
            return Err(Fault::parameter(message));
        }
        Ok(())
    }

    fn check_delay(&self, queue: &Queue) -> Result<(), Fault> {
        let seconds = self.delay_seconds.unwrap_or(0);
        if !(0..=DELAY_SECONDS_MAX).contains(&seconds) {
            let reason = format!("DelaySeconds must be >= 0 and <= {DELAY_SECONDS_MAX}.");
            return Err(Fault::value("DelaySeconds", seconds, &reason));
        }
        if seconds > 0 && queue.settings.config.kind == QueueKind::Fifo {
            return Err(Fault::value("DelaySeconds", seconds, WRONG_QUEUE_TYPE));
        }
        Ok(())
    }
}
