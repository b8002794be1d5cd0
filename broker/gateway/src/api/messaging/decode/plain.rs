//! A plain body: the broker fills what a CloudEvent must have.

use bytes::Bytes;
use millrace_model::event::media_type;
use millrace_model::{Data, Event, Timestamp, limit};
use millrace_service::ServiceError;
use uuid::Uuid;

use super::binary::content_type;
use super::{Instructions, data};
use crate::http::call::Call;
use crate::http::rfc3339;

/// The `type` of an event that came as a plain body (`docs/reference/api.md`, Events).
const KIND: &str = "millrace.message";

/// The media type of a body that names none (RFC 9110, 8.3).
const UNKNOWN: &str = "application/octet-stream";

/// An event around `body`. `place` is its source.
///
/// # Errors
/// 400 `invalid_data`.
pub(super) fn read(
    call: &Call,
    place: &str,
    instructions: &Instructions,
    body: Bytes,
) -> Result<Event, ServiceError> {
    let now = call.service().context().clock().now();
    let id = text_of(match instructions.options.deduplication {
        // A retry must get the id of the first attempt.
        Some(digests) => uuid::Builder::from_custom_bytes(digests.key).into_uuid(),
        None => call.service().context().entropy().uuid(now),
    });
    let mut event = around(media_type(call), body, now)?;
    (event.id, event.source, event.kind) = (id, place.to_owned(), KIND.to_owned());
    Ok(event)
}

/// The media type of a request. A malformed one says nothing; the body is kept as it is.
pub(crate) fn media_type(call: &Call) -> Option<String> {
    content_type(&call.head.headers)
        .filter(|text| text.len() <= limit::ATTRIBUTE_BYTES_MAX && media_type::is_valid(text))
}

/// An event with `body` as its data, and no id, source or type yet.
///
/// # Errors
/// 400 `invalid_data`.
pub(crate) fn around(
    content_type: Option<String>,
    body: Bytes,
    now: Timestamp,
) -> Result<Event, ServiceError> {
    let data = data::read(content_type.as_deref(), body)?;
    let content_type = match data {
        Data::None => content_type,
        _ => content_type.or_else(|| Some(UNKNOWN.to_owned())),
    };
    Ok(Event {
        time: Some(rfc3339::text(now)),
        content_type,
        data,
        ..Event::default()
    })
}

fn text_of(id: Uuid) -> String {
    let mut text = Uuid::encode_buffer();
    id.hyphenated().encode_lower(&mut text).to_owned()
}
