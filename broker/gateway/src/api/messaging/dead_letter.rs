//! The JSON form of a dead letter's origin.

use millrace_model::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::rfc3339;

/// The origin of a dead letter.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Letter)]
pub struct DeadLetterView<'a> {
    /// The source queue.
    queue: &'a str,
    /// Its sequence in the source queue.
    sequence: u64,
    /// Why it was dead-lettered: too many receives (`receives`), `rejected`, or `expired`.
    reason: DeadLetterReason,
    /// The reason that the consumer gave when it rejected the message.
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<&'a str>,
    /// Its receive count in the source queue.
    receives: u32,
    /// When it was first received, if ever.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    first_received_at: Option<String>,
    /// When it became a dead letter.
    #[schema(format = DateTime)]
    dead_at: String,
}

impl<'a> From<&'a DeadLetterOrigin> for DeadLetterView<'a> {
    fn from(letter: &'a DeadLetterOrigin) -> Self {
        Self {
            queue: &letter.name,
            sequence: letter.sequence,
            reason: letter.cause,
            detail: letter.reason.as_deref(),
            receives: letter.receive_count,
            first_received_at: letter.first_received_at.map(rfc3339::text),
            dead_at: rfc3339::text(letter.dead_at),
        }
    }
}
