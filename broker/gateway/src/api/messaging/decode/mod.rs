//! Decodes the events of a publish or send: any mode of the CloudEvents HTTP binding, or a plain
//! body.

pub(super) mod batch;
mod binary;
mod data;
mod headers;
pub(super) mod plain;
#[cfg(test)]
mod tests;
mod trace;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use millrace_model::depth;
use millrace_model::{Data, Event, limit};
use millrace_service::{Incoming, Options, Refused, ServiceError};

use crate::http::call::Call;
use crate::http::json;
use crate::problem::Failure;
use headers::Instructions;

/// All events of a request, in order.
pub(crate) struct Decoded {
    pub(crate) events: Vec<Result<Incoming, Refused>>,
    /// Whether the request was a batch: then each event has its own result.
    pub(crate) is_batch: bool,
    pub(crate) options: Options,
}

/// How the events of a request are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Batch,
    Structured,
    Binary,
    Plain,
}

/// Reads the events of a request. `place` is the path of the topic or queue: the `source` of a
/// plain body.
///
/// # Errors
/// When nothing of the request can be taken. What is wrong with one event of a batch is told by its
/// result.
pub(crate) async fn read(call: &mut Call, place: &str) -> Result<Decoded, Failure> {
    let form = form(call)?;
    let code = match form {
        Form::Batch => "batch_too_large",
        _ => "message_too_large",
    };
    let bytes_max = call.gateway.config().request_bytes_max;
    let body = call.read_body(bytes_max, code).await?;
    let instructions = Instructions::read(call, place, &body)?;
    let finish = |event: Result<Event, Refused>| Ok(traced(event?, &instructions));
    let events = match form {
        Form::Batch => {
            let body = json::to_utf8(call, body, bytes_max, code)?;
            let events = batch::read(&body, call.gateway.config().request_events_max)?;
            events.into_iter().map(finish).collect()
        }
        Form::Structured => vec![finish(structured(json::to_utf8(
            call, body, bytes_max, code,
        )?))],
        Form::Binary => {
            let event = binary::read(&call.head.headers, body, call.gateway.config().ce_headers);
            vec![finish(event.map_err(Refused::from))]
        }
        Form::Plain => {
            let event = plain::read(call, place, &instructions, body);
            vec![finish(event.map_err(Refused::from))]
        }
    };
    Ok(Decoded {
        events,
        is_batch: form == Form::Batch,
        options: instructions.options,
    })
}

/// Adds the request's trace to the event. The trace does not count as part of the published event.
fn traced(event: Event, instructions: &Instructions) -> Incoming {
    let mut incoming = Incoming::new(event);
    if let Some(trace) = &instructions.trace {
        trace.hand_on(&mut incoming.event);
    }
    incoming
}

fn form(call: &Call) -> Result<Form, Failure> {
    let content_type = match call.head.headers.get(CONTENT_TYPE) {
        Some(value) => value.to_str().map_err(|_| bad_content_type())?,
        None => "",
    };
    let essence = content_type.split(';').next().unwrap_or("").trim();
    let is = |name: &str| essence.eq_ignore_ascii_case(name);
    const FAMILY: &str = "application/cloudevents";
    let family = essence.get(..FAMILY.len());
    if is("application/cloudevents+json") {
        Ok(Form::Structured)
    } else if is("application/cloudevents-batch+json") {
        Ok(Form::Batch)
    } else if family.is_some_and(|family| family.eq_ignore_ascii_case(FAMILY)) {
        Err(Failure::new(
            "unsupported_media_type",
            "the supported CloudEvents formats are application/cloudevents+json and \
             application/cloudevents-batch+json",
        ))
    } else if call
        .head
        .headers
        .keys()
        .any(|name| name.as_str().starts_with("ce-"))
    {
        Ok(Form::Binary)
    } else {
        Ok(Form::Plain)
    }
}

fn bad_content_type() -> Failure {
    let detail = "Content-Type must be visible ASCII";
    Failure::new("invalid_header", detail).at("content-type")
}

/// One event of the JSON format.
pub(crate) fn structured(text: Bytes) -> Result<Event, Refused> {
    // The event itself is a level around its data.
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
