//! `GET /v1/queues/{queue}/messages`: lists entries without leasing them.

use millrace_model::log::query::{EntryState, PeekedEntry, States};
use millrace_service::PeekRequest;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::dead_letter::DeadLetterView;
use crate::http::call::Call;
use crate::http::page::{self, Page};
use crate::http::query::{AFTER_SEQUENCE, Kind, LIMIT, Param};
use crate::http::{json, rfc3339};
use crate::problem::Failure;
use crate::response::Response;

pub(crate) const PARAMS: &[Param] = &[
    Param {
        name: "state",
        kind: Kind::Words(&["ready", "delayed", "leased"]),
        about: "Only entries in these comma-separated states; all when absent.",
    },
    LIMIT,
    AFTER_SEQUENCE,
];

/// A queue entry, as returned by peek.
#[derive(Debug, Serialize, ToSchema)]
pub struct PeekedMessage<'a> {
    /// Its sequence in the queue.
    sequence: u64,
    /// `ready`, `delayed` or `leased`.
    state: &'static str,
    /// When it was enqueued.
    #[schema(format = DateTime)]
    enqueued_at: String,
    /// Number of times it was received.
    receive_count: u32,
    /// When it was first received.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    first_received_at: Option<String>,
    /// When its lease or delay ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    visible_at: Option<String>,
    /// Its origin, if it is a dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter: Option<DeadLetterView<'a>>,
    /// The `queue` of `dead_letter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(deprecated)]
    dead_letter_source: Option<&'a str>,
    /// The event.
    #[schema(value_type = crate::http::shape::CloudEvent)]
    event: &'a RawValue,
}

pub(crate) async fn peek(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let states = query.get("state");
    let includes = |state| states.is_none_or(|list| list.split(',').any(|listed| listed == state));
    let request = PeekRequest {
        states: States {
            ready: includes("ready"),
            delayed: includes("delayed"),
            leased: includes("leased"),
        },
        after: query.number("after"),
        limit: query.limit(),
    };

    let listing = call
        .messaging()
        .peek(call.principal, call.param("queue"), request)
        .await?;

    let items = listing
        .items
        .iter()
        .map(|(entry, event)| peeked_message(entry, event))
        .collect::<Result<Vec<_>, _>>()?;
    let next = listing.next.map(|sequence| sequence.to_string());
    let text = json::text(&Page { items, next }, listing.bytes);
    Ok(json::charged(listing.charge, text))
}

/// Converts an entry and its stored event to the form that responses use.
///
/// # Errors
/// `internal` if the stored event is not JSON.
pub fn peeked_message<'a>(
    entry: &'a PeekedEntry,
    event: &'a [u8],
) -> Result<PeekedMessage<'a>, Failure> {
    Ok(PeekedMessage {
        sequence: entry.sequence,
        state: match entry.state {
            EntryState::Ready => "ready",
            EntryState::Delayed => "delayed",
            EntryState::Leased => "leased",
        },
        enqueued_at: rfc3339::text(entry.enqueued_at),
        receive_count: entry.receive_count,
        first_received_at: entry.first_received_at.map(rfc3339::text),
        visible_at: entry.hidden_until().map(rfc3339::text),
        dead_letter: entry.dead_letter.as_deref().map(DeadLetterView::from),
        dead_letter_source: entry
            .dead_letter
            .as_ref()
            .map(|letter| letter.name.as_str()),
        event: page::stored(event)?,
    })
}
