//! Events as producers write them.

use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::error::{Error, Result};
use crate::json::{is_json, not_json, to_json};
use crate::retry::FOREVER;

/// The payload of an event.
#[derive(Clone, Debug, Default)]
pub enum Data {
    /// There is none.
    #[default]
    None,
    /// JSON as it was written, so that no number is rounded.
    Json(Box<RawValue>),
    /// Text whose content type is not JSON.
    Text(String),
    /// Any bytes.
    Bytes(Vec<u8>),
}

/// A CloudEvent to publish. The default has no data. The broker checks the attributes.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Event {
    data: Data,
    attributes: Map<String, Value>,
    delay: Option<Duration>,
    /// A name that was given to `extension` and cannot be one.
    reserved: Option<String>,
}

impl Event {
    /// An event with this data.
    pub fn new(data: Data) -> Self {
        Self {
            data,
            ..Self::default()
        }
    }

    /// An event with JSON data. Fails for NaN and infinity, which JSON does not have.
    ///
    /// A string becomes a JSON string. For text that is already JSON, see
    /// [`content_type`](Self::content_type).
    pub fn json(data: &(impl Serialize + ?Sized)) -> Result<Self> {
        Ok(Self::new(Data::Json(to_json(data)?)))
    }

    /// An event with text.
    pub fn text(data: impl Into<String>) -> Self {
        Self::new(Data::Text(data.into()))
    }

    /// An event with bytes.
    pub fn bytes(data: impl Into<Vec<u8>>) -> Self {
        Self::new(Data::Bytes(data.into()))
    }

    /// Sets the `id`, by default a random UUID.
    pub fn id(self, id: impl Into<String>) -> Self {
        self.with("id", id)
    }

    /// Sets the `type`, by default `millrace.message`.
    pub fn event_type(self, event_type: impl Into<String>) -> Self {
        self.with("type", event_type)
    }

    /// Sets the `source`, by default `/millrace/client`.
    pub fn source(self, source: impl Into<String>) -> Self {
        self.with("source", source)
    }

    /// Sets the `subject`.
    pub fn subject(self, subject: impl Into<String>) -> Self {
        self.with("subject", subject)
    }

    /// Sets the `partitionkey`. Events with one key are stored in the order of the buffer.
    pub fn key(self, key: impl Into<String>) -> Self {
        self.with("partitionkey", key)
    }

    /// Sets the `datacontenttype`, by default JSON, plain text or `application/octet-stream`.
    ///
    /// With a JSON type, bytes that are valid JSON and text that is a JSON object or array are
    /// sent as that JSON.
    pub fn content_type(self, content_type: impl Into<String>) -> Self {
        self.with("datacontenttype", content_type)
    }

    /// Sets the W3C trace parent. With the feature `opentelemetry`, the default is a new span.
    pub fn traceparent(self, traceparent: impl Into<String>) -> Self {
        self.with("traceparent", traceparent)
    }

    /// Sets the W3C trace state.
    pub fn tracestate(self, tracestate: impl Into<String>) -> Self {
        self.with("tracestate", tracestate)
    }

    /// Delivers the event this long after it is published, by this machine's clock.
    /// Even zero overrides the queue's `delay_seconds`.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.delay = Some(delay.min(FOREVER));
        self
    }

    /// Sets another attribute, such as `priority`, to a string, an integer or a boolean.
    pub fn extension(mut self, name: impl Into<String>, value: impl Into<Value>) -> Self {
        let name = name.into();
        match name.as_str() {
            "specversion" | "id" | "type" | "source" | "subject" | "datacontenttype" | "data"
            | "data_base64" => self.reserved = Some(name),
            _ => drop(self.attributes.insert(name, value.into())),
        }
        self
    }

    fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.attributes.insert(name.into(), value.into().into());
        self
    }

    pub(crate) fn is_bytes(&self) -> bool {
        matches!(self.data, Data::Bytes(_))
    }

    pub(crate) fn attribute(&self, name: &str) -> Option<String> {
        self.attributes.get(name).and_then(text_of)
    }

    /// Adds the attributes that have a default or depend on the time of publishing.
    pub(crate) fn complete(mut self) -> Result<Self> {
        if let Some(name) = self.reserved {
            return Err(Error::invalid(format!("`{name}` cannot be an extension")));
        }
        if let Some(json) = self.encoded_json() {
            self.data = Data::Json(json);
        }
        let now = SystemTime::now();
        let time = |later| humantime::format_rfc3339_millis(now + later).to_string();
        let mut default = |name: &str, value: &str| {
            self.attributes.entry(name).or_insert_with(|| value.into());
        };
        default("specversion", "1.0");
        default("id", &uuid::Uuid::new_v4().to_string());
        default("type", "millrace.message");
        default("source", "/millrace/client");
        default("time", &time(Duration::ZERO));
        match self.data {
            Data::None => {}
            Data::Json(_) => default("datacontenttype", "application/json"),
            Data::Text(_) => default("datacontenttype", "text/plain; charset=utf-8"),
            Data::Bytes(_) => default("datacontenttype", "application/octet-stream"),
        }
        Ok(match self.delay {
            None => self,
            Some(delay) => self.with("deliverat", time(delay)),
        })
    }

    /// The data, if it is text or bytes that the application has encoded as JSON.
    fn encoded_json(&self) -> Option<Box<RawValue>> {
        let content_type = self.attributes.get("datacontenttype")?.as_str()?;
        let encoded = match &self.data {
            _ if !is_json(content_type) => return None,
            Data::Text(text) if text.trim_start().starts_with(['{', '[']) => text.as_bytes(),
            Data::Bytes(bytes) => bytes,
            _ => return None,
        };
        serde_json::from_slice(encoded).ok()
    }

    /// The JSON form.
    pub(crate) fn encode(self) -> Result<Vec<u8>> {
        let mut body = serde_json::to_vec(&self.attributes).map_err(not_json)?;
        // `complete` has added attributes, so the data follows a comma.
        body.pop();
        match self.data {
            Data::None => {}
            Data::Json(json) => {
                body.reserve_exact(json.get().len() + 9);
                body.extend(br#","data":"#);
                body.extend(json.get().as_bytes());
            }
            Data::Text(text) => {
                body.extend(br#","data":"#);
                serde_json::to_writer(&mut body, &text).map_err(not_json)?;
            }
            // Base64 needs no escapes, and looking for them takes longer than encoding.
            Data::Bytes(bytes) => {
                let encoded = BASE64_STANDARD.encode(bytes);
                body.reserve_exact(encoded.len() + 18);
                body.extend(br#","data_base64":""#);
                body.extend(encoded.as_bytes());
                body.push(b'"');
            }
        }
        body.push(b'}');
        // The buffer counts the length.
        body.shrink_to_fit();
        Ok(body)
    }
}

/// An attribute as text. A key may also be a number or a boolean.
pub(crate) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}
