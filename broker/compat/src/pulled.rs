//! Converts a message that a link has pulled from SQS or CMQ, as a send by those APIs would.

use millrace_model::{Event, FormatVersion, Timestamp};
use serde::Deserialize;

use crate::aws::message::{self, Attributes};

/// The `MessageAttributes` of an SQS message.
#[derive(Debug, Default, Deserialize)]
pub struct MessageAttributes(Attributes);

/// A message of SQS or CMQ.
#[derive(Debug)]
pub struct PulledMessage {
    /// The message id at the source.
    pub id: String,
    /// The name of the source queue.
    pub queue: String,
    /// The time at which the source accepted the message.
    pub sent_at: Timestamp,
    /// The body, which becomes the event's data.
    pub body: String,
    /// The system attributes, each under the name of its CloudEvents extension.
    pub extensions: Vec<(&'static str, String)>,
    /// The sender's attributes.
    pub attributes: MessageAttributes,
}

impl PulledMessage {
    /// Converts the message to an event, which the caller must validate.
    #[must_use]
    pub fn into_event(self, format: FormatVersion) -> Event {
        let source = format!("/queues/{}", self.queue);
        let mut event = message::build_event(format, self.id, source, self.sent_at, self.body);
        let extensions = self.extensions.into_iter();
        message::add_extensions(
            &mut event,
            extensions.map(|(name, value)| (name, Some(value))),
        );
        message::add_attributes(format, &mut event, self.attributes.0);
        event
    }
}
