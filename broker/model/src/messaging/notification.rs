//! [`Notification`]: events in the form in which SNS delivers them.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::name::Name;
use crate::event::message::{self, ATTRIBUTES, NOTIFICATION, SEQUENCE, TEXTS};
use crate::event::{Attribute, Data, Event};
use crate::limit;
use crate::problem::Problem;
use crate::time::Timestamp;

/// Delivers events in the SNS format, for consumers written for SNS: the event's text is wrapped in
/// a JSON envelope that identifies its source (`docs/migrate/sns.md`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Notification {
    /// The topic's name as shown to consumers: `TopicArn`.
    #[schema(min_length = 1, max_length = 2_048)]
    pub topic_arn: String,
    /// The consumer's protocol, such as `http`. An event with a protocol-specific text is delivered
    /// with that text.
    #[serde(default = "sqs")]
    #[schema(max_length = 2_048, default = "sqs")]
    pub protocol: String,
    /// Whether to deliver the event without the envelope.
    #[serde(default)]
    pub raw: bool,
    /// The URL of the certificate for checking signatures: `SigningCertURL`. Without it
    /// notifications have no fields for a signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 2_048)]
    pub signing_cert_url: Option<String>,
    /// The URL at which consumers can unsubscribe: `UnsubscribeURL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 2_048)]
    pub unsubscribe_url: Option<String>,
    /// Whether the consumer has yet to confirm the subscription. No events are delivered until
    /// then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub pending: bool,
    /// Whether the subscription's queue may be missing, as in SNS. Deleting the queue leaves the
    /// subscription in place, and a new queue with the same name gets subsequent events.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub loose: bool,
    /// The queue for events that arrive while the subscription's queue is missing. Without it, they
    /// are dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<Name>,
}

/// The text whose stamp is the token of an unsubscribe link.
#[must_use]
pub fn unsubscribe_text(topic: &str, subscription: &str) -> String {
    format!("unsubscribe\n{topic}\n{subscription}")
}

/// The token in the link that confirms a subscription. It has only hex digits, as in AWS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfirmToken<'a> {
    /// The name of the subscription, a UUID, without its hyphens.
    pub id: &'a str,
    /// When the token expires.
    pub until: Timestamp,
    /// The stamp of [`ConfirmToken::text`].
    pub stamp: &'a str,
}

impl<'a> ConfirmToken<'a> {
    const ID_DIGITS: usize = 32;
    const TIME_DIGITS: usize = 16;

    /// Splits a token into its parts; `None` if it is malformed.
    #[must_use]
    pub fn parse(token: &'a str) -> Option<Self> {
        let (id, rest) = token.split_at_checked(Self::ID_DIGITS)?;
        let (until, stamp) = rest.split_at_checked(Self::TIME_DIGITS)?;
        let until = Timestamp(u64::from_str_radix(until, 16).ok()?);
        let is_hex = token.bytes().all(|byte| byte.is_ascii_hexdigit());
        (is_hex && !stamp.is_empty()).then_some(Self { id, until, stamp })
    }

    /// The text that is stamped.
    #[must_use]
    pub fn text(topic: &str, subscription: &str, until: Timestamp) -> String {
        format!("confirm\n{topic}\n{subscription}\n{}", until.0)
    }
}

impl fmt::Display for ConfirmToken<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:016x}{}", self.id, self.until.0, self.stamp)
    }
}

fn sqs() -> String {
    "sqs".to_owned()
}

/// The envelope that consumers read, with its fields in the order of SNS.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Envelope<'a> {
    r#type: &'a str,
    message_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence_number: Option<&'a str>,
    topic_arn: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    message: &'a str,
    timestamp: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    signature_version: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<&'a str>,
    #[serde(rename = "SigningCertURL", skip_serializing_if = "Option::is_none")]
    signing_cert_url: Option<&'a str>,
    #[serde(rename = "UnsubscribeURL", skip_serializing_if = "Option::is_none")]
    unsubscribe_url: Option<&'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    message_attributes: BTreeMap<String, Typed>,
}

/// An attribute of a message.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Typed {
    r#type: String,
    value: String,
}

impl Notification {
    /// Validates the settings. Pointers are relative to the subscription's configuration.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        let bytes_max = limit::PUSH_URL_BYTES_MAX;
        let texts = [
            ("topic_arn", Some(&self.topic_arn), 1),
            ("protocol", Some(&self.protocol), 0),
            ("signing_cert_url", self.signing_cert_url.as_ref(), 0),
            ("unsubscribe_url", self.unsubscribe_url.as_ref(), 0),
        ];

        let out_of_range = texts.into_iter().filter(move |(_, text, bytes_min)| {
            let length = text.map_or(*bytes_min, String::len);
            !(*bytes_min..=bytes_max).contains(&length)
        });
        out_of_range.map(move |(field, _, bytes_min)| {
            let detail = format!("must be {bytes_min} to {bytes_max} bytes long");
            Problem::new(format!("/notification/{field}"), "out_of_range", detail)
        })
    }

    /// The unsubscribe link without its token; `None` if it has no token. The token is the
    /// consumers' secret, and authorizes the request on its own.
    #[must_use]
    pub fn link_without_token(&self) -> Option<&str> {
        let (link, _) = self.unsubscribe_url.as_ref()?.split_once("&Token=")?;
        Some(link)
    }

    /// Keeps the link of `before` if this is the same link without its token, as responses show it.
    pub fn keep_token_of(&mut self, before: &Self) {
        let shown = before.link_without_token();
        if shown.is_some() && shown == self.unsubscribe_url.as_deref() {
            self.unsubscribe_url.clone_from(&before.unsubscribe_url);
        }
    }

    /// Whether the consumer gets the event in another form.
    #[must_use]
    pub fn changes(&self, event: &Event) -> bool {
        !self.raw || event.extension(TEXTS).is_some()
    }

    /// The event in the consumer's form; `None` if it is delivered unchanged. `accepted_at` is when
    /// the broker accepted the event.
    #[must_use]
    pub fn form(&self, event: &Event, accepted_at: Timestamp) -> Option<Event> {
        let text = self.own_text(event);
        if !self.raw {
            let text = text.unwrap_or_else(|| event.message_text());
            return Some(self.wrapped(event, &text, accepted_at));
        }
        let (data, content_type) = message::data(text?);
        let mut changed = Event {
            data,
            content_type: Some(content_type.to_owned()),
            text: None,
            ..event.clone()
        };
        changed.extensions.retain(|(name, _)| name != TEXTS);
        Some(changed)
    }

    /// The event's text for this specific protocol, if any.
    fn own_text(&self, event: &Event) -> Option<String> {
        let texts = event.extension(TEXTS).map(Attribute::text)?;
        let mut texts: BTreeMap<String, String> = serde_json::from_str(&texts).ok()?;
        texts.remove(&self.protocol)
    }

    fn wrapped(&self, event: &Event, text: &str, accepted_at: Timestamp) -> Event {
        let is_signed = self.signing_cert_url.is_some();
        let attributes = event.delivered_attributes().into_iter().map(|attribute| {
            let typed = Typed {
                r#type: attribute.kind,
                value: attribute.value,
            };
            (attribute.name, typed)
        });
        let sequence = event.extension(SEQUENCE).map(Attribute::text);

        let envelope = Envelope {
            r#type: "Notification",
            message_id: &event.id,
            sequence_number: sequence.as_deref(),
            topic_arn: &self.topic_arn,
            subject: event.subject.as_deref(),
            message: text,
            timestamp: accepted_at.to_string(),
            signature_version: is_signed.then_some("1"),
            // Queue consumers do not verify signatures, and signing costs a millisecond per event.
            signature: is_signed.then_some(""),
            signing_cert_url: self.signing_cert_url.as_deref(),
            unsubscribe_url: self.unsubscribe_url.as_deref(),
            message_attributes: attributes.collect(),
        };
        let json = serde_json::to_vec(&envelope).expect("texts, and memory takes all");
        notification(event, json.into())
    }
}

/// An event whose data is a notification. It keeps the attributes of `event` that the broker reads:
/// id, keys, times and traces.
fn notification(event: &Event, told: Bytes) -> Event {
    let is_kept = |name: &str| message::is_own(name) && ![ATTRIBUTES, TEXTS].contains(&name);
    let extensions = event.extensions.iter();
    Event {
        id: event.id.clone(),
        source: event.source.clone(),
        kind: NOTIFICATION.to_owned(),
        subject: None,
        time: event.time.clone(),
        content_type: Some("application/json".to_owned()),
        schema: None,
        extensions: extensions
            .filter(|(name, _)| is_kept(name))
            .cloned()
            .collect(),
        data: Data::Json(told),
        text: None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn settings(more: &Value) -> Notification {
        let mut settings = json!({"topic_arn": "arn:aws:sns:eu-west-1:000000000000:orders"});
        settings
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        serde_json::from_value(settings).unwrap()
    }

    fn event(more: &Value) -> Event {
        let mut event = json!({"specversion": "1.0", "id": "7", "source": "/topics/orders",
            "type": "millrace.message", "datacontenttype": "text/plain", "data": "hello"});
        event
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        Event::from_json(event.to_string().into()).unwrap()
    }

    fn told(settings: &Notification, event: &Event) -> Value {
        let formed = settings.form(event, Timestamp(1_763_000_000_123)).unwrap();
        assert_eq!(formed.problems(), []);
        assert_eq!(formed.kind, NOTIFICATION);
        formed.json_data().unwrap()
    }

    #[test]
    fn a_notification_names_the_origin_of_the_event() {
        let kept = r#"[["Size",{"DataType":"Binary","BinaryValue":"AAE="}]]"#;
        let event = event(&json!({"subject": "New", "region": "eu", "count": 3,
            "partitionkey": "a", "messageattributes": kept}));
        let plain = settings(&json!({}));
        assert_eq!(
            told(&plain, &event),
            json!({"Type": "Notification", "MessageId": "7", "Subject": "New", "Message": "hello",
                "TopicArn": "arn:aws:sns:eu-west-1:000000000000:orders",
                "Timestamp": "2025-11-13T02:13:20.123Z",
                "MessageAttributes": {
                    "region": {"Type": "String", "Value": "eu"},
                    "count": {"Type": "Number", "Value": "3"},
                    "Size": {"Type": "Binary", "Value": "AAE="}}})
        );
        let formed = plain.form(&event, Timestamp(0)).unwrap();
        assert_eq!(formed.partition_key().as_deref(), Some("a"));
        assert_eq!(formed.message_attributes(), []);
        let urls = json!({"signing_cert_url": "https://a/b.pem", "unsubscribe_url": "https://a/"});
        let told = told(&settings(&urls), &event);
        assert_eq!(told["SigningCertURL"], "https://a/b.pem");
        assert_eq!(
            (&told["SignatureVersion"], &told["Signature"]),
            (&json!("1"), &json!(""))
        );
        assert_eq!(told["UnsubscribeURL"], "https://a/");
    }

    #[test]
    fn a_notification_describes_an_event_of_any_other_kind() {
        let event = event(&json!({"type": "order.placed", "data": {"n": 1}}));
        let told = told(&settings(&json!({})), &event);
        assert_eq!(told["Message"], "{\"n\":1}");
        let kind = json!({"Type": "String", "Value": "order.placed"});
        assert_eq!(told["MessageAttributes"]["ce_type"], kind);
    }

    #[test]
    fn each_protocol_gets_its_own_text() {
        let event =
            event(&json!({"messagetexts": r#"{"sqs":"{\"for\":\"queues\"}","http":"web"}"#}));
        let of = |protocol: &str| settings(&json!({ "protocol": protocol }));
        assert_eq!(told(&of("sqs"), &event)["Message"], "{\"for\":\"queues\"}");
        assert_eq!(told(&of("http"), &event)["Message"], "web");
        assert_eq!(told(&of("https"), &event)["Message"], "hello");
        let raw = |protocol: &str| Notification {
            raw: true,
            ..of(protocol)
        };
        let own = raw("sqs").form(&event, Timestamp(0)).unwrap();
        assert_eq!(own.json_data(), Some(json!({"for": "queues"})));
        assert_eq!(
            (own.extension(TEXTS), own.kind.as_str()),
            (None, "millrace.message")
        );
        // All others share the event.
        assert!(raw("https").form(&event, Timestamp(0)).is_none());
    }

    #[test]
    fn names_have_limits() {
        let pointers = |settings: &Notification| {
            let problems = settings.problems().map(|problem| problem.pointer);
            problems.collect::<Vec<_>>()
        };
        assert!(pointers(&settings(&json!({}))).is_empty());
        let wrong = json!({"topic_arn": "", "unsubscribe_url": "x".repeat(2_049)});
        assert_eq!(
            pointers(&settings(&wrong)),
            ["/notification/topic_arn", "/notification/unsubscribe_url"]
        );
    }
}
