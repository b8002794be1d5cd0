//! `POST /v1/queues/{queue}/import` and `POST …/parked/import`: the write side of `millrace
//! import`.

use bytes::Bytes;
use http::StatusCode;
use millrace_model::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};
use millrace_model::{QueueId, Timestamp, limit};
use millrace_service::{ImportEntry, ImportResult, MessageState, ParkedList, ParkedState};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api::messaging::decode;
use crate::http::call::Call;
use crate::http::json;
use crate::problem::Failure;
use crate::response::Response;

/// Messages to import from another queue.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MessageImport<'a> {
    /// Identifies the source queue. The broker keeps one position for each origin.
    #[schema(min_length = 1, max_length = 1_024)]
    origin: String,
    /// The messages, in ascending order of `sequence`. Send an empty list to query the position.
    #[schema(max_items = 1_000)]
    #[serde(borrow)]
    items: Vec<ImportedMessage<'a>>,
}

/// A message to import.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportedMessage<'a> {
    /// Its sequence in the origin.
    #[schema(minimum = 1, maximum = 9007199254740991_i64)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    sequence: u64,
    /// When it becomes ready; immediately if absent.
    #[schema(format = DateTime)]
    deliver_at: Option<String>,
    /// When its lease in the origin ends. If it becomes a dead letter there at that time, the dead
    /// letter is not imported.
    #[schema(format = DateTime)]
    leased_until: Option<String>,
    /// Its origin, if it is a dead letter.
    dead_letter: Option<ImportedLetter>,
    /// The event.
    #[schema(value_type = crate::http::shape::CloudEvent)]
    #[serde(borrow)]
    event: &'a RawValue,
}

/// The origin of an imported dead letter, in the format that peek returns.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportedLetter {
    /// The queue that a redrive sends it to.
    queue: String,
    /// Its sequence in the source queue.
    #[serde(deserialize_with = "millrace_model::whole::number")]
    sequence: u64,
    /// Why it was dead-lettered.
    reason: DeadLetterReason,
    /// The reason that the consumer gave when it rejected the message.
    detail: Option<String>,
    /// Its receive count in the source queue.
    #[serde(deserialize_with = "millrace_model::whole::number")]
    receives: u32,
    /// When it was first received.
    #[schema(format = DateTime)]
    first_received_at: Option<String>,
    /// When it became a dead letter.
    #[schema(format = DateTime)]
    dead_at: String,
}

/// Parked events to import from another subscription.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ParkedImport<'a> {
    /// Identifies the source list. The broker keeps one position for each origin.
    #[schema(min_length = 1, max_length = 1_024)]
    origin: String,
    /// The events, in ascending order of `sequence`. Send an empty list to query the position.
    #[schema(max_items = 1_000)]
    #[serde(borrow)]
    items: Vec<ImportedParked<'a>>,
}

/// A parked event to import.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportedParked<'a> {
    /// Its sequence in the origin.
    #[schema(minimum = 1, maximum = 9007199254740991_i64)]
    #[serde(deserialize_with = "millrace_model::whole::number")]
    sequence: u64,
    /// When it was parked.
    #[schema(format = DateTime)]
    parked_at: String,
    /// Stable code of the reason.
    code: String,
    /// A human-readable reason.
    reason: String,
    /// The plugin version that failed, as `name@version`.
    plugin: Option<String>,
    /// The event.
    #[schema(value_type = crate::http::shape::CloudEvent)]
    #[serde(borrow)]
    event: &'a RawValue,
}

/// The response to an import.
#[derive(Serialize, ToSchema)]
pub(crate) struct ImportResponse {
    /// The last sequence imported from the origin, now or earlier; 0 if none.
    position: u64,
    /// Items that this request stored.
    imported: u32,
    /// Whether the item after `position` did not fit.
    full: bool,
    /// How many items up to `position` were refused, now or earlier.
    refused: u32,
    /// The refused items of this request, up to `position`.
    refusals: Vec<ImportRefusal>,
}

/// An item that the broker rejected.
#[derive(Serialize, ToSchema)]
pub(crate) struct ImportRefusal {
    /// Its sequence in the origin.
    sequence: u64,
    /// The error code.
    code: String,
    /// A human-readable reason.
    detail: String,
}

/// Imports messages into a queue.
pub(crate) async fn messages(mut call: Call) -> Result<Response, Failure> {
    let service = call.service().clone();
    let principal = call.principal;
    let messaging = service.messaging();
    messaging
        .may_import_messages(principal, call.param("queue"))
        .await?;

    let text = json::read_up_to(&mut call, limit::REQUEST_BYTES_MAX).await?;
    let body: MessageImport<'_> = json::parse(&text)?;
    let mut entries = Vec::new();
    for (index, item) in enumerate_within_limit(body.items)? {
        let state = MessageState {
            deliver_at: parse_optional_time(item.deliver_at.as_deref(), index, "deliver_at")?,
            leased_until: parse_optional_time(item.leased_until.as_deref(), index, "leased_until")?,
            letter: item
                .dead_letter
                .map(|letter| dead_letter_origin(letter, index))
                .transpose()?,
        };
        entries.push(entry(&text, item.sequence, item.event, state));
    }

    let imported =
        messaging.import_messages(principal, call.param("queue"), &body.origin, &entries);
    Ok(respond(imported.await?))
}

/// Imports events into a parked list.
pub(crate) async fn parked(mut call: Call) -> Result<Response, Failure> {
    let service = call.service().clone();
    let principal = call.principal;
    let messaging = service.messaging();
    messaging
        .may_import_parked(principal, parked_list(&call))
        .await?;

    let text = json::read_up_to(&mut call, limit::REQUEST_BYTES_MAX).await?;
    let body: ParkedImport<'_> = json::parse(&text)?;
    let mut entries = Vec::new();
    for (index, item) in enumerate_within_limit(body.items)? {
        let state = ParkedState {
            parked_at: parse_time(&item.parked_at, index, "parked_at")?,
            code: item.code,
            reason: item.reason,
            plugin: item.plugin,
        };
        entries.push(entry(&text, item.sequence, item.event, state));
    }

    let imported = messaging.import_parked(principal, parked_list(&call), &body.origin, &entries);
    Ok(respond(imported.await?))
}

fn parked_list(call: &Call) -> ParkedList<'_> {
    ParkedList {
        topic: call.param("topic"),
        subscription: call.param("subscription"),
    }
}

/// Numbers the items, and refuses too many before their events are parsed.
fn enumerate_within_limit<T>(items: Vec<T>) -> Result<impl Iterator<Item = (usize, T)>, Failure> {
    let max = limit::REQUEST_EVENTS_MAX;
    if items.len() > max {
        let detail = format!("a request may have at most {max} items: send several requests");
        return Err(Failure::new("batch_too_large", detail).at("/items"));
    }
    Ok(items.into_iter().enumerate())
}

fn entry<T>(body: &Bytes, sequence: u64, event: &RawValue, state: T) -> ImportEntry<T> {
    let event = decode::structured(body.slice_ref(event.get().as_bytes()));
    ImportEntry {
        sequence,
        event: event.map_err(|refused| refused.error),
        state,
    }
}

fn dead_letter_origin(letter: ImportedLetter, index: usize) -> Result<DeadLetterOrigin, Failure> {
    let first_received_at = parse_optional_time(
        letter.first_received_at.as_deref(),
        index,
        "dead_letter/first_received_at",
    )?;
    Ok(DeadLetterOrigin {
        queue: QueueId::default(),
        name: letter.queue,
        sequence: letter.sequence,
        receive_count: letter.receives,
        first_received_at,
        dead_at: parse_time(&letter.dead_at, index, "dead_letter/dead_at")?,
        cause: letter.reason,
        reason: letter.detail,
    })
}

fn parse_optional_time(
    text: Option<&str>,
    index: usize,
    field: &str,
) -> Result<Option<Timestamp>, Failure> {
    text.map(|text| parse_time(text, index, field)).transpose()
}

/// Parses the time in `field` of the item at `index`.
fn parse_time(text: &str, index: usize, field: &str) -> Result<Timestamp, Failure> {
    Timestamp::read(text).ok_or_else(|| {
        Failure::new("out_of_range", "must be a time as in 2030-01-31T08:00:00Z")
            .at(format!("/items/{index}/{field}"))
    })
}

fn respond(result: ImportResult) -> Response {
    let ImportResult { imported, refusals } = result;
    let reached_refusals = refusals
        .iter()
        .filter(|(sequence, _)| *sequence <= imported.position);
    let refusals = reached_refusals.map(|(sequence, error)| {
        let problem = error.to_declined().shortened();
        let detail = match problem.pointer.filter(|pointer| !pointer.is_empty()) {
            Some(pointer) => format!("{pointer}: {}", problem.detail),
            None => problem.detail,
        };
        ImportRefusal {
            sequence: *sequence,
            code: problem.code,
            detail,
        }
    });

    let response = ImportResponse {
        position: imported.position,
        imported: imported.stored,
        full: imported.is_full,
        refused: imported.refused,
        refusals: refusals.collect(),
    };
    json::response(StatusCode::OK, &response)
}
