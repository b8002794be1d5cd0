//! Decodes the events of a publish or send: any mode of the CloudEvents HTTP binding, or a plain
//! body.
//!
//! Invariant: the stored form of an accepted event parses back to the same event. An invalid event
//! in a batch never affects the other events.

pub(super) mod batch;
mod binary;
mod data;
mod headers;
pub(super) mod plain;
mod split;
#[cfg(test)]
mod tests;
mod trace;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use millrace_model::depth;
use millrace_model::{Data, Event, limit};
use millrace_service::{Incoming, Options, Refused, ServiceError};

use crate::http::call::Call;
use crate::http::{json, query};
use crate::problem::Failure;
use headers::PublishHeaders;
pub(crate) use split::{Position, Records, is_repeated_by_shippers};

const BATCH_TOO_LARGE: &str = "batch_too_large";

const JSON_AS_FORM: &str = "the data looks like JSON, but its content type is that of a form, so \
    filters and jq do not read it as JSON: send it with `Content-Type: application/json`";

/// All events of a request, in order.
pub(crate) struct Decoded {
    pub(crate) events: Vec<Result<Incoming, Refused>>,
    pub(crate) form: Form,
    pub(crate) options: Options,
    /// Tells the producer of a likely mistake.
    pub(crate) warning: Option<&'static str>,
}

/// How a request carried its events, which decides the form of the response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// One event. If it is refused, so is the request.
    Single,
    /// Several events, each with a result of its own.
    Batch,
}

/// The CloudEvents content mode of a request, or `Plain` for a body without attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Batch,
    Structured,
    Binary,
    Plain,
}

/// Reads and decodes the body. `resource_path` is the path of the topic or queue, and becomes the
/// `source` of a plain body.
///
/// # Errors
/// Fails only if the whole request is invalid. An invalid event is reported in its own result.
pub(crate) async fn read(call: &mut Call, resource_path: &str) -> Result<Decoded, Failure> {
    let mode = mode(call)?;
    let (form, too_large_code) = match mode {
        Mode::Batch => (Form::Batch, BATCH_TOO_LARGE),
        _ => (Form::Single, "message_too_large"),
    };
    let bytes_max = call.gateway.config().request_bytes_max;
    let body = call.read_body(bytes_max, too_large_code).await?;
    let publish_headers = PublishHeaders::read(call, resource_path, &body, false)?;

    let finish = |event: Result<Event, Refused>| Ok(with_trace(event?, &publish_headers));
    let events: Vec<_> = match mode {
        Mode::Batch => {
            let body = json::to_utf8(call, body, bytes_max, too_large_code)?;
            let events = batch::read(&body, call.gateway.config().request_events_max)?;
            events.into_iter().map(finish).collect()
        }
        Mode::Structured => {
            let body = json::to_utf8(call, body, bytes_max, too_large_code)?;
            vec![finish(structured(body))]
        }
        Mode::Binary => {
            let event = binary::read(&call.head.headers, body, call.gateway.config().ce_headers);
            vec![finish(event.map_err(Refused::from))]
        }
        Mode::Plain => {
            let event = plain::read(call, resource_path, &publish_headers, body);
            vec![finish(event.map_err(Refused::from))]
        }
    };

    let is_mislabelled = form == Form::Single && events.iter().flatten().any(is_json_as_form);
    Ok(Decoded {
        warning: is_mislabelled.then_some(JSON_AS_FORM),
        events,
        form,
        options: publish_headers.options,
    })
}

/// As [`read`], for a body with the data of several events.
pub(crate) async fn read_split(call: &mut Call, resource_path: &str) -> Result<Records, Failure> {
    if matches!(mode(call)?, Mode::Batch | Mode::Structured) {
        let detail = "applies to a body of data, and not to CloudEvents in JSON";
        return Err(query::invalid("split", detail));
    }

    let request_bytes_max = call.gateway.config().request_bytes_max;
    let bytes_max = call.messaging().split_bytes_max(request_bytes_max);
    let body = call.read_body(bytes_max, BATCH_TOO_LARGE).await?;
    let publish_headers = PublishHeaders::read(call, resource_path, &body, true)?;
    let body = json::to_utf8(call, body, bytes_max, BATCH_TOO_LARGE)?;
    Records::read(call, resource_path, publish_headers, body)
}

/// Whether an event has JSON with the content type that `curl -d` sends by default.
fn is_json_as_form(incoming: &Incoming) -> bool {
    let event = &incoming.event;
    let content_type = event.content_type.as_deref().unwrap_or_default();
    if !content_type.starts_with("application/x-www-form-urlencoded") {
        return false;
    }

    let data = event.data.bytes();
    matches!(data.trim_ascii_start(), [b'{' | b'[', ..])
        && serde_json::from_slice::<serde::de::IgnoredAny>(&data).is_ok()
}

/// Adds the request's trace to the event. The trace does not count as part of the published event.
fn with_trace(event: Event, publish_headers: &PublishHeaders) -> Incoming {
    let mut incoming = Incoming::new(event);
    if let Some(trace) = &publish_headers.trace {
        trace.add_to(&mut incoming.event);
    }
    incoming
}

/// Determines the content mode from the `Content-Type` and the `ce-` headers.
fn mode(call: &Call) -> Result<Mode, Failure> {
    let headers = &call.head.headers;
    let content_type = match headers.get(CONTENT_TYPE) {
        Some(value) => value.to_str().map_err(|_| bad_content_type())?,
        None => "",
    };
    let essence = content_type.split(';').next().unwrap_or("").trim();
    let is_type = |name: &str| essence.eq_ignore_ascii_case(name);
    const FAMILY: &str = "application/cloudevents";
    let family = essence.get(..FAMILY.len());

    if is_type("application/cloudevents+json") {
        Ok(Mode::Structured)
    } else if is_type("application/cloudevents-batch+json") {
        Ok(Mode::Batch)
    } else if family.is_some_and(|family| family.eq_ignore_ascii_case(FAMILY)) {
        Err(Failure::new(
            "unsupported_media_type",
            "the supported CloudEvents formats are application/cloudevents+json and \
             application/cloudevents-batch+json",
        ))
    } else if headers.keys().any(|name| name.as_str().starts_with("ce-")) {
        Ok(Mode::Binary)
    } else {
        Ok(Mode::Plain)
    }
}

fn bad_content_type() -> Failure {
    let detail = "Content-Type must be visible ASCII";
    Failure::new("invalid_header", detail).at("content-type")
}

/// Decodes one event in the CloudEvents JSON format.
pub(crate) fn structured(text: Bytes) -> Result<Event, Refused> {
    // The event object adds one level of nesting around its data.
    if depth::is_deeper(&text, 1 + limit::DATA_LEVELS_MAX) {
        return Err(data::too_deep("/data").into());
    }

    let event = Event::from_json(text).map_err(ServiceError::Problems)?;
    match &event.data {
        Data::Binary(bytes) if event.says_json() && data::is_too_deep(bytes) => {
            Err(data::too_deep("/data_base64").into())
        }
        _ => Ok(event),
    }
}
