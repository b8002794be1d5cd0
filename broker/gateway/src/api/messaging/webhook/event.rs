//! The event of a verified delivery.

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

use super::signature::{Signed, header, standard_header};
use crate::api::messaging::decode::plain;
use crate::http::call::Call;
use crate::secrets::webhook_keys;

/// The `type` of a delivery that names none.
const KIND: &str = "millrace.webhook";

const JSON: &str = "application/json";

/// The parts of a delivery that can hold an attribute.
struct Delivery<'d> {
    headers: &'d HeaderMap,
    /// Its numbers are [`lossless`] literals, so that long ids stay apart.
    data: Value,
}

/// Makes the event of a delivery to a topic that has a webhook. Also returns the other ids that an
/// earlier attempt may have got.
///
/// # Errors
/// `missing_field`, `invalid_data`, or what is wrong with an attribute.
pub(super) fn read(
    call: &Call,
    topic: &Topic,
    signed: &Signed,
    body: &Bytes,
) -> Result<(Event, Vec<String>), ServiceError> {
    let webhook = topic.settings.config.webhook.as_deref();
    let webhook = webhook.expect("the signature was verified with it");
    let (media_type, data) = match webhook.scheme {
        WebhookScheme::Github => (Some(JSON.to_owned()), without_form(body)),
        WebhookScheme::Stripe => (Some(JSON.to_owned()), body.clone()),
        WebhookScheme::Standard | WebhookScheme::Hmac => (plain::media_type(call), body.clone()),
    };
    let mut event = plain::around(media_type, data, call.service().context().clock().now())?;
    let data = match &event.data {
        Data::Json(json) => lossless::spelled_value(json),
        _ => None,
    };
    let delivery = Delivery {
        headers: &call.head.headers,
        data: data.unwrap_or_default(),
    };
    event.source = format!("/topics/{}/webhook", topic.name);
    event.kind = KIND.to_owned();
    let mut other_ids = Vec::new();
    match (webhook.scheme, &webhook.hmac) {
        (WebhookScheme::Github, _) => delivery.name_github(&mut event)?,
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
            let places = hmac.as_ref().map(|it| (&it.id_from, &it.type_from));
            let (id, kind) = places.unwrap_or((&None, &None));
            // A sender's handshake or test may have neither.
            let found = |place: &Option<String>| delivery.attribute(place.as_deref()?);
            event.id = found(id).unwrap_or_else(|| {
                other_ids = default_ids(call, webhook, signed, body);
                other_ids.remove(0)
            });
            event.kind = found(kind).unwrap_or(event.kind);
        }
    }
    let problems = event.problems();
    match problems.is_empty() {
        true => Ok((event, other_ids)),
        false => Err(ServiceError::Problems(problems)),
    }
}

/// The id of a delivery that has none, followed by the other forms of that id. It is keyed with
/// a secret of the webhook, or readers could test a guess of what a plugin has redacted.
fn default_ids(
    call: &Call,
    webhook: &IncomingWebhook,
    signed: &Signed,
    body: &[u8],
) -> Vec<String> {
    let mut plain = Digester::default();
    plain.row(signed.start.as_bytes(), body);
    let plain = plain.finish();
    let mut ids = Vec::new();
    if call.service().context().format().has(Feature::KeyedDigests) {
        let keys = webhook_keys(call.service(), webhook).into_iter();
        ids.extend(keys.map(|key| digest::keyed(&digest::of(&key).0, &plain.0).to_string()));
    }
    ids.push(plain.to_string());
    ids
}

/// The JSON of a GitHub delivery, which by default comes as the only field of a form.
fn without_form(body: &Bytes) -> Bytes {
    let Some(encoded) = body.strip_prefix(b"payload=") else {
        return body.clone();
    };
    let spaced = encoded.iter().map(|&it| if it == b'+' { b' ' } else { it });
    percent_decode(&Vec::from_iter(spaced)).collect()
}

impl Delivery<'_> {
    fn name_github(&self, event: &mut Event) -> Result<(), ServiceError> {
        if !self.data.is_object() {
            let detail = "the body must be a JSON object, or a form with one as its `payload`";
            return Err(ServiceError::problem("", "invalid_data", detail));
        }
        event.id = self.required("x-github-delivery")?;
        event.kind = format!("com.github.{}", self.required("x-github-event")?);
        if let Some(action) = self.attribute("/action") {
            event.kind.extend([".", &action]);
        }
        let mut places = ["/repository/html_url", "/organization/url"].into_iter();
        let source = places.find_map(|it| self.attribute(it));
        event.source = source.unwrap_or_else(|| "https://github.com".to_owned());
        event.subject = self.attribute("/repository/full_name");
        Ok(())
    }

    /// The value of a header, or at a JSON Pointer, if an attribute can have it.
    fn attribute(&self, place: &str) -> Option<String> {
        let text = match self.data.pointer(place) {
            Some(literal @ Value::String(text)) if text.starts_with('\0') => {
                lossless::text(literal)
            }
            Some(Value::String(text)) => text.clone(),
            _ if place.starts_with('/') => return None,
            _ => header(self.headers, place)?.to_owned(),
        };
        let has_size = (1..=limit::ATTRIBUTE_BYTES_MAX).contains(&text.len());
        (has_size && !text.contains(char::is_control)).then_some(text)
    }

    fn required(&self, place: &str) -> Result<String, ServiceError> {
        self.attribute(place).ok_or_else(|| {
            let detail = format!("the delivery must have {place}");
            ServiceError::problem(place, "missing_field", detail)
        })
    }
}
