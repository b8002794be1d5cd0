//! Converts a verified webhook delivery to a CloudEvent, by the conventions of its sender.

use bytes::Bytes;
use http::HeaderMap;
use millrace_model::base::digest::{self, Digester};
use millrace_model::catalog::Topic;
use millrace_model::config::webhook::{IncomingWebhook, WebhookScheme};
use millrace_model::exact::lossless;
use millrace_model::{Data, Event, Feature, limit};
use millrace_service::ServiceError;
use percent_encoding::percent_decode;
use serde_json::Value;

use super::signature::{Signature, header, standard_header};
use crate::api::messaging::decode::plain;
use crate::http::call::Call;
use crate::secrets::webhook_keys;

/// The `type` of a delivery that names none.
const DEFAULT_TYPE: &str = "millrace.webhook";

const JSON: &str = "application/json";

/// The parts of a delivery that can hold an attribute.
struct Delivery<'d> {
    headers: &'d HeaderMap,
    /// The JSON body. Its numbers are [`lossless`] literals, so that long ids are not rounded.
    data: Value,
}

/// The event of a delivery.
pub(super) struct DeliveryEvent {
    pub(super) event: Event,
    /// Other ids under which an earlier attempt of the same delivery may have been published.
    pub(super) other_ids: Vec<String>,
}

/// Builds the event of a delivery. `topic` must have a webhook.
///
/// # Errors
/// `missing_field`, `invalid_data`, or the problems of the event's attributes.
pub(super) fn read(
    call: &Call,
    topic: &Topic,
    signature: &Signature,
    body: &Bytes,
) -> Result<DeliveryEvent, ServiceError> {
    let webhook = topic.settings.config.webhook.as_deref();
    let webhook = webhook.expect("the signature was verified with it");
    let (media_type, data) = match webhook.scheme {
        WebhookScheme::Github => (Some(JSON.to_owned()), extract_payload(body)),
        WebhookScheme::Stripe => (Some(JSON.to_owned()), body.clone()),
        WebhookScheme::Standard | WebhookScheme::Hmac => (plain::media_type(call), body.clone()),
    };
    let mut event = plain::wrap(media_type, data, call.service().context().clock().now())?;
    let data = match &event.data {
        Data::Json(json) => lossless::spelled_value(json),
        _ => None,
    };
    let delivery = Delivery {
        headers: &call.head.headers,
        data: data.unwrap_or_default(),
    };
    event.source = format!("/topics/{}/webhook", topic.name);
    event.kind = DEFAULT_TYPE.to_owned();
    let mut other_ids = Vec::new();
    match (webhook.scheme, &webhook.hmac) {
        (WebhookScheme::Github, _) => delivery.set_github_attributes(&mut event)?,
        (WebhookScheme::Stripe, _) => {
            event.id = delivery.required("/id")?;
            event.kind = format!("com.stripe.{}", delivery.required("/type")?);
            "https://api.stripe.com".clone_into(&mut event.source);
            event.subject = delivery.attribute("/data/object/id");
        }
        (WebhookScheme::Standard, _) => {
            let id = standard_header(delivery.headers, "id");
            id.unwrap_or_default().clone_into(&mut event.id);
            event.kind = delivery.attribute("/type").unwrap_or(event.kind);
        }
        (WebhookScheme::Hmac, hmac) => {
            // A sender's handshake or test delivery may lack both the id and the type.
            let id_from = hmac.as_ref().and_then(|it| it.id_from.as_deref());
            let type_from = hmac.as_ref().and_then(|it| it.type_from.as_deref());
            let id = id_from.and_then(|it| delivery.attribute(it));
            event.id = id.unwrap_or_else(|| {
                other_ids = default_ids(call, webhook, signature, body);
                other_ids.remove(0)
            });
            let kind = type_from.and_then(|it| delivery.attribute(it));
            event.kind = kind.unwrap_or(event.kind);
        }
    }
    let problems = event.problems();
    if !problems.is_empty() {
        return Err(ServiceError::Problems(problems));
    }
    Ok(DeliveryEvent { event, other_ids })
}

/// Derives ids from the content of a delivery that has no id. The first is the id to use, and the
/// others are those that earlier attempts may have had.
///
/// The digest is keyed with a secret of the webhook. Otherwise a reader could use the id to confirm
/// a guess of data that a plugin has redacted.
fn default_ids(
    call: &Call,
    webhook: &IncomingWebhook,
    signature: &Signature,
    body: &[u8],
) -> Vec<String> {
    let mut digester = Digester::default();
    digester.row(signature.signed_prefix.as_bytes(), body);
    let content = digester.finish();
    let mut ids = Vec::new();
    if call.service().context().format().has(Feature::KeyedDigests) {
        let keys = webhook_keys(call.service(), webhook).into_iter();
        ids.extend(keys.map(|key| digest::keyed(&digest::of(&key).0, &content.0).to_string()));
    }
    ids.push(content.to_string());
    ids
}

/// Extracts the JSON of a GitHub delivery, which by default is the only field of a form.
fn extract_payload(body: &Bytes) -> Bytes {
    let Some(encoded) = body.strip_prefix(b"payload=") else {
        return body.clone();
    };
    let spaced = encoded.iter().map(|&it| if it == b'+' { b' ' } else { it });
    percent_decode(&Vec::from_iter(spaced)).collect()
}

impl Delivery<'_> {
    fn set_github_attributes(&self, event: &mut Event) -> Result<(), ServiceError> {
        if !self.data.is_object() {
            let detail = "the body must be a JSON object, or a form with one as its `payload`";
            return Err(ServiceError::problem("", "invalid_data", detail));
        }
        event.id = self.required("x-github-delivery")?;
        event.kind = format!("com.github.{}", self.required("x-github-event")?);
        if let Some(action) = self.attribute("/action") {
            event.kind.extend([".", &action]);
        }
        let mut locations = ["/repository/html_url", "/organization/url"].into_iter();
        let source = locations.find_map(|it| self.attribute(it));
        event.source = source.unwrap_or_else(|| "https://github.com".to_owned());
        event.subject = self.attribute("/repository/full_name");
        Ok(())
    }

    /// Returns the value at `location`, a header name or a JSON Pointer, if it is valid as an
    /// attribute.
    fn attribute(&self, location: &str) -> Option<String> {
        let text = match self.data.pointer(location) {
            // `lossless` represents a number as a string that starts with a NUL.
            Some(literal @ Value::String(text)) if text.starts_with('\0') => {
                lossless::text(literal)
            }
            Some(Value::String(text)) => text.clone(),
            _ if location.starts_with('/') => return None,
            _ => header(self.headers, location)?.to_owned(),
        };
        let has_size = (1..=limit::ATTRIBUTE_BYTES_MAX).contains(&text.len());
        (has_size && !text.contains(char::is_control)).then_some(text)
    }

    fn required(&self, location: &str) -> Result<String, ServiceError> {
        self.attribute(location).ok_or_else(|| {
            let detail = format!("the delivery must have {location}");
            ServiceError::problem(location, "missing_field", detail)
        })
    }
}
