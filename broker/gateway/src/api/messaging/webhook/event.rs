//! Converts a verified delivery to a CloudEvent, or to the response to its challenge.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use data_encoding::HEXLOWER;
use http::HeaderMap;
use millrace_model::base::digest::{self, Digester};
use millrace_model::catalog::Topic;
use millrace_model::event::Attribute;
use millrace_model::exact::lossless;
use millrace_model::{Data, Event, Feature, Timestamp, limit};
use millrace_service::ServiceError;
use millrace_trust::webhook::{Hash, hmac};
use percent_encoding::percent_decode;
use serde_json::{Value, json};

use super::sender::{Body, Challenge, Reply, Rule, Sender, Unit};
use super::signature::{Verified, header};
use crate::api::messaging::decode::plain;
use crate::http::call::Call;
use crate::http::rfc3339;
use crate::secrets::webhook_keys;

/// The `type` of a delivery that names none.
const DEFAULT_TYPE: &str = "millrace.webhook";

/// The attribute with the sender's time of the event. `time` is that of its arrival.
const SENDER_TIME: &str = "sendertime";

/// The start of the year 3000, in milliseconds. A later time was meant in another unit.
const SENDER_TIME_END_MS: u64 = 32_503_680_000_000;

const JSON: &str = "application/json";

/// The most fields of a form that becomes an object.
const FORM_FIELDS_MAX: usize = 1_000;

/// The parts of a delivery that can hold an attribute.
struct Delivery<'d> {
    headers: &'d HeaderMap,
    /// The JSON body. Its numbers are [`lossless`] literals, so that long ids are not rounded.
    data: Value,
}

/// What a delivery asks for.
pub(super) enum Content {
    /// To publish an event.
    Event {
        event: Box<Event>,
        /// Other ids under which an earlier attempt of the same delivery may have been published.
        other_ids: Vec<String>,
    },
    /// To get this response, which proves that the URL belongs to the secret's holder.
    Challenge(Value),
}

/// Reads a delivery of `sender` to `topic`.
///
/// # Errors
/// `missing_field`, `invalid_data`, or the problems of the event's attributes.
pub(super) fn read(
    call: &Call,
    topic: &Topic,
    sender: &Sender<'_>,
    verified: &Verified,
    body: &Bytes,
) -> Result<Content, ServiceError> {
    let (media_type, data) = match sender.body {
        Body::AsSent => (plain::media_type(call), body.clone()),
        Body::Json => (Some(JSON.to_owned()), body.clone()),
        form => (Some(JSON.to_owned()), json_of_form(body, form)),
    };
    let mut event = plain::wrap(media_type, data, call.service().context().clock().now())?;

    let data = match &event.data {
        Data::Json(json) => lossless::parse_verbatim(json),
        _ => None,
    };
    let delivery = Delivery {
        headers: &call.head.headers,
        data: data.unwrap_or_default(),
    };
    if matches!(sender.body, Body::Payload | Body::PayloadOrForm) && !delivery.data.is_object() {
        let detail = "the body must be a JSON object, or a form with one as its `payload`";
        return Err(ServiceError::problem("", "invalid_data", detail));
    }

    if let Some(challenge) = &sender.challenge
        && delivery.value(challenge.when.0).as_deref() == Some(challenge.when.1)
    {
        return delivery.reply(challenge, verified).map(Content::Challenge);
    }

    for place in sender.required {
        delivery.required(place)?;
    }

    event.source = format!("/topics/{}/webhook", topic.name);
    event.kind = DEFAULT_TYPE.to_owned();
    delivery.set_attributes(&sender.rules, &mut event)?;
    if let Some(time) = sender
        .event_time
        .and_then(|(place, unit)| delivery.time(place, unit))
    {
        event
            .extensions
            .push((SENDER_TIME.to_owned(), Attribute::Text(time)));
    }

    let mut other_ids = Vec::new();
    if event.id.is_empty() {
        let prefix = if sender.hashes_time {
            &*verified.signed_prefix
        } else {
            ""
        };
        other_ids = default_ids(call, topic, prefix, body);
        event.id = other_ids.remove(0);
    }

    ServiceError::check(event.problems())?;
    let event = Box::new(event);
    Ok(Content::Event { event, other_ids })
}

/// Derives ids from the content of a delivery that has no id. The first is the id to use, and the
/// others are those that earlier attempts may have had.
///
/// The digest is keyed with a secret of the webhook. Otherwise a reader could use the id to confirm
/// a guess of data that a plugin has redacted.
fn default_ids(call: &Call, topic: &Topic, prefix: &str, body: &[u8]) -> Vec<String> {
    let mut digester = Digester::default();
    digester.row(prefix.as_bytes(), body);
    let content = digester.finish();

    let mut ids = Vec::new();
    if call.service().context().format().has(Feature::KeyedDigests) {
        let webhook = topic.settings.config.webhook.iter();
        let keys = webhook.flat_map(|webhook| webhook_keys(call.service(), webhook));
        ids.extend(keys.map(|key| digest::keyed(&digest::of(&key).0, &content.0).to_string()));
    }
    ids.push(content.to_string());
    ids
}

/// Returns the JSON in a body that may be a form.
fn json_of_form(body: &Bytes, form: Body) -> Bytes {
    let decode = |encoded: &[u8]| -> Vec<u8> {
        let spaced = encoded
            .iter()
            .map(|&byte| if byte == b'+' { b' ' } else { byte });
        percent_decode(&Vec::from_iter(spaced)).collect()
    };

    if let Some(encoded) = body.strip_prefix(b"payload=") {
        return decode(encoded).into();
    }

    if form != Body::PayloadOrForm || !body.first().is_some_and(u8::is_ascii_alphabetic) {
        return body.clone();
    }

    let text = |encoded: &[u8]| String::from_utf8_lossy(&decode(encoded)).into_owned();
    let mut fields = BTreeMap::new();
    for field in body.split(|byte| *byte == b'&') {
        let mut parts = field.splitn(2, |byte| *byte == b'=').map(text);
        fields.insert(
            parts.next().unwrap_or_default(),
            parts.next().unwrap_or_default(),
        );
        if fields.len() > FORM_FIELDS_MAX {
            return body.clone();
        }
    }
    json!(fields).to_string().into()
}

impl Delivery<'_> {
    fn reply(&self, challenge: &Challenge<'_>, verified: &Verified) -> Result<Value, ServiceError> {
        let token = self.required(challenge.token_from)?;
        Ok(match challenge.reply {
            Reply::Echo => json!({ "challenge": token }),
            Reply::Signed => {
                let signature = hmac(Hash::Sha256, &verified.key, &[token.as_bytes()]);
                json!({"plainToken": token, "encryptedToken": HEXLOWER.encode(&signature)})
            }
        })
    }

    /// Sets each attribute by the first of its rules for which the delivery has all values.
    fn set_attributes(&self, rules: &[Rule<'_>], event: &mut Event) -> Result<(), ServiceError> {
        let mut assigned = BTreeSet::new();
        for Rule {
            name,
            prefix,
            places,
        } in rules
        {
            // A header that is meant as an attribute must not vanish because it is too long.
            let is_too_long = |name: &str| {
                self.headers
                    .get(name)
                    .is_some_and(|value| value.len() > limit::ATTRIBUTE_BYTES_MAX)
            };
            if let Some(place) = places.iter().find(|place| is_too_long(place)) {
                let detail = format!(
                    "{place} must have at most {} bytes",
                    limit::ATTRIBUTE_BYTES_MAX
                );
                return Err(ServiceError::problem(place, "attribute_too_large", detail));
            }

            let values: Option<Vec<_>> = places.iter().map(|place| self.value(place)).collect();
            let Some(values) = values else {
                continue;
            };
            if !assigned.insert(*name) {
                continue;
            }

            let value = [*prefix, &values.join(".")].concat();
            match *name {
                "id" => event.id = value,
                "type" => event.kind = value,
                "source" => event.source = value,
                "subject" => event.subject = Some(value),
                _ => event
                    .extensions
                    .push(((*name).to_owned(), Attribute::Text(value))),
            }
        }
        Ok(())
    }

    /// Returns the value at `place`, if it is valid as an attribute.
    fn value(&self, place: &str) -> Option<String> {
        let text = match self.data.pointer(place) {
            // `lossless` represents a number as a string that starts with a NUL.
            Some(literal @ Value::String(text)) if text.starts_with('\0') => {
                lossless::serialize(literal)
            }
            Some(Value::String(text)) => text.clone(),
            _ if place.starts_with('/') => return None,
            _ => header(self.headers, place)?.to_owned(),
        };
        let has_size = (1..=limit::ATTRIBUTE_BYTES_MAX).contains(&text.len());
        (has_size && !text.contains(char::is_control)).then_some(text)
    }

    /// Returns the time at `place` in the form of RFC 3339, if it is a time.
    fn time(&self, place: &str, unit: Unit) -> Option<String> {
        let text = self.value(place)?;
        let Ok(number) = text.parse::<u64>() else {
            return Timestamp::read(&text).map(|_| text);
        };

        let ms = match unit {
            Unit::Seconds => number.checked_mul(1_000)?,
            Unit::Milliseconds => number,
        };
        (ms < SENDER_TIME_END_MS).then(|| rfc3339::text(Timestamp(ms)))
    }

    fn required(&self, place: &str) -> Result<String, ServiceError> {
        self.value(place).ok_or_else(|| {
            let detail = format!("the delivery must have {place}");
            ServiceError::problem(place, "missing_field", detail)
        })
    }
}
