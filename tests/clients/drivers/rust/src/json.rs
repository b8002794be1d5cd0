//! The protocol's forms of commands, events, messages and errors.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use millrace_client::{Data, Error, ErrorKind, Event, Message};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::Fault;

/// The fields of all commands.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Command {
    pub r#ref: u64,
    pub op: String,
    pub urls: Option<Vec<String>>,
    pub token: Option<String>,
    pub token_file: Option<String>,
    pub ca: Option<String>,
    pub cert: Option<String>,
    pub key: Option<String>,
    pub limit: Option<u64>,
    pub timeout: Option<u64>,
    pub request_timeout: Option<u64>,
    pub buffer_bytes: Option<usize>,
    pub follow_leader: Option<bool>,
    pub topic: Option<String>,
    pub queue: String,
    pub event: Map<String, Value>,
    pub concurrency: Option<usize>,
    pub ordered: Option<bool>,
    pub until_empty: bool,
    pub on_error: bool,
    pub lease: Option<u64>,
    pub handler_timeout: Option<u64>,
    pub grace: Option<u64>,
    pub batch_max: Option<usize>,
    pub batch_wait: Option<u64>,
    pub narrow: Option<bool>,
    pub slow_down: Option<bool>,
    pub call: u64,
    pub steps: Vec<Command>,
    pub look: bool,
    pub wrapped: bool,
    pub outcome: String,
    pub names: Option<String>,
    pub reason: Option<String>,
    pub delay: Option<u64>,
    pub max: usize,
    pub wait: u64,
    pub header: Option<String>,
    pub receipts: Vec<String>,
    pub method: String,
    pub path: String,
    pub body: Option<Value>,
    pub idempotent: Option<bool>,
}

pub fn event(fields: Map<String, Value>) -> Result<Event, Fault> {
    let text = |name: &str| fields.get(name).and_then(Value::as_str);
    let mut event = match (text("json"), text("text"), text("base64")) {
        (Some(json), ..) => Event::json(&RawValue::from_string(json.into())?)?,
        (_, Some(text), _) => Event::text(text),
        (.., Some(base64)) => Event::bytes(BASE64_STANDARD.decode(base64)?),
        _ => Event::default(),
    };
    for (name, value) in fields {
        event = match (name.as_str(), value) {
            ("id", Value::String(it)) => event.id(it),
            ("type", Value::String(it)) => event.event_type(it),
            ("source", Value::String(it)) => event.source(it),
            ("subject", Value::String(it)) => event.subject(it),
            ("key", Value::String(it)) => event.key(it),
            ("content_type", Value::String(it)) => event.content_type(it),
            ("traceparent", Value::String(it)) => event.traceparent(it),
            ("tracestate", Value::String(it)) => event.tracestate(it),
            ("delay", it) => event.delay(Duration::from_secs(serde_json::from_value(it)?)),
            ("extensions", Value::Object(all)) => all
                .into_iter()
                .fold(event, |event, (name, it)| event.extension(name, it)),
            _ => event,
        };
    }
    Ok(event)
}

pub fn show(message: &Message) -> Value {
    let mut shown = json!({
        "id": message.id,
        "type": message.event_type,
        "source": message.source,
        "subject": message.attribute("subject"),
        "key": message.key,
        "content_type": message.attribute("datacontenttype"),
        "traceparent": message.attribute("traceparent"),
        "tracestate": message.attribute("tracestate"),
        "receipt": message.receipt,
        "sequence": message.sequence,
        "receive_count": message.receive_count,
        "attributes": message.attributes,
    });
    match &message.data {
        Data::None => {}
        Data::Json(json) => shown["json"] = json.get().into(),
        Data::Text(text) => shown["text"] = text.as_str().into(),
        Data::Bytes(bytes) => shown["base64"] = BASE64_STANDARD.encode(bytes).into(),
    }
    shown
}

pub fn describe(error: &Error) -> Value {
    let kind = match error.kind() {
        ErrorKind::Auth => "AuthError".into(),
        ErrorKind::Certificate => "CertificateError".into(),
        other => format!("{other:?}"),
    };
    json!({
        "kind": kind,
        "code": error.code(),
        "status": error.status(),
        "pointer": error.pointer(),
        "request_id": error.request_id(),
        "text": error.to_string(),
    })
}
