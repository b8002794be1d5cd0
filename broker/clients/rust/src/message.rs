//! Events as consumers read them.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Map, Number, Value};
use tokio_util::sync::CancellationToken;

use crate::error::Result;
use crate::event::{Data, Event, text_of};
use crate::json::{is_json, not_json};

/// A leased message.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Message {
    /// The event's `id`.
    pub id: String,
    /// The event's `type`.
    pub event_type: String,
    /// The event's `source`.
    pub source: String,
    /// The event's `partitionkey`.
    pub key: Option<String>,
    /// All attributes of the event, with the extensions.
    pub attributes: Map<String, Value>,
    /// The event's payload.
    pub data: Data,
    /// Names this lease in the calls that settle it.
    pub receipt: String,
    /// The message's number in its queue.
    pub sequence: u64,
    /// The number of this attempt, from 1.
    pub receive_count: u64,
    /// The origin of a dead letter.
    pub dead_letter: Option<DeadLetter>,
    /// Cancelled when the handler should stop. The worker then ignores its outcome, and drops it
    /// after 5 s.
    pub cancellation: CancellationToken,
    /// The text of each number in `attributes`, for `attribute` to lend.
    numbers: Vec<(Number, String)>,
}

/// Where a dead letter comes from, and why.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The queue that gave it up.
    pub queue: Option<String>,
    /// The cause, such as `receives` or `rejected`.
    pub reason: String,
    /// What the last nack or the rejection said.
    pub detail: Option<String>,
}

/// A message in the response to a receive.
#[derive(Deserialize)]
pub(crate) struct Leased {
    /// Raw, so that data that is deeply nested or has huge numbers cannot fail the receive.
    event: BTreeMap<String, Box<RawValue>>,
    receipt: String,
    sequence: u64,
    receive_count: u64,
    dead_letter: Option<DeadLetter>,
}

impl Message {
    /// The message that a handler would get for this event on its first attempt, for unit tests.
    ///
    /// It has no receipt. Fails if the event has an extension with a reserved name.
    pub fn of(event: Event) -> Result<Self> {
        let encoded = event.complete()?.encode()?;
        Ok(Self::new(Leased {
            event: serde_json::from_slice(&encoded).map_err(not_json)?,
            receipt: String::new(),
            sequence: 1,
            receive_count: 1,
            dead_letter: None,
        }))
    }

    /// Parses the data as JSON, whatever its content type. No data counts as `null`.
    pub fn json<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        match &self.data {
            Data::None => serde_json::from_str("null"),
            Data::Json(json) => serde_json::from_str(json.get()),
            Data::Text(text) => serde_json::from_str(text),
            Data::Bytes(bytes) => serde_json::from_slice(bytes),
        }
    }

    /// An attribute such as `subject`, as text. An integer gives its digits, and a boolean
    /// `true` or `false`.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        match self.attributes.get(name)? {
            Value::Bool(is_true) => Some(if *is_true { "true" } else { "false" }),
            Value::Number(number) => Some(&self.numbers.iter().find(|it| it.0 == *number)?.1),
            other => other.as_str(),
        }
    }

    pub(crate) fn new(mut leased: Leased) -> Self {
        let (data, base64) = (
            leased.event.remove("data"),
            leased.event.remove("data_base64"),
        );
        let events = leased.event.into_iter();
        let attributes: Map<String, Value> = events
            .filter_map(|(name, value)| Some((name, serde_json::from_str(value.get()).ok()?)))
            .collect();
        let text = |name: &str| attributes.get(name).and_then(text_of);
        let string = |raw: &RawValue| serde_json::from_str::<String>(raw.get()).ok();
        let is_json = text("datacontenttype").is_none_or(|it| is_json(&it));
        let data = match (
            base64.and_then(|it| BASE64_STANDARD.decode(string(&it)?).ok()),
            data,
        ) {
            (Some(bytes), _) => Data::Bytes(bytes),
            (None, Some(raw)) if is_json => Data::Json(raw),
            (None, Some(raw)) => string(&raw).map_or(Data::Json(raw), Data::Text),
            (None, None) => Data::None,
        };
        let numbers = attributes.values().filter_map(Value::as_number);
        Self {
            numbers: numbers.map(|it| (it.clone(), it.to_string())).collect(),
            id: text("id").unwrap_or_default(),
            event_type: text("type").unwrap_or_default(),
            source: text("source").unwrap_or_default(),
            key: text("partitionkey"),
            attributes,
            data,
            receipt: leased.receipt,
            sequence: leased.sequence,
            receive_count: leased.receive_count,
            dead_letter: leased.dead_letter,
            cancellation: CancellationToken::new(),
        }
    }
}
