//! Requests as SNS posts them: the text of an event, and headers that say what it is.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue, USER_AGENT};
use millrace_model::config::push::Push;
use millrace_model::document;
use millrace_model::event::message::NOTIFICATION;
use millrace_model::messaging::notification::{ConfirmToken, unsubscribe_text};
use millrace_model::ports::LeasedEvent;
use millrace_model::{Event, Labels, Name};
use millrace_service::Service;
use millrace_trust::{Notary, SignatureVersion};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{IsStamped, PushRequest};

/// The `User-Agent` of SNS. Some endpoints check it.
const AGENT: &str = "Amazon Simple Notification Service Agent";

/// The media type of SNS, whatever the text is.
const TEXT: &str = "text/plain; charset=UTF-8";

/// The message type of ordinary notifications, also used for raw events.
const PLAIN: &str = "Notification";

/// The header that marks a raw delivery, whose body has no place for a signature.
const RAW: &str = "x-amz-sns-rawdelivery";

/// The message type that asks an endpoint to confirm a subscription. Such a request has no header
/// with the subscription's ARN.
const CONFIRMATION: &str = "SubscriptionConfirmation";

/// The message type that offers an endpoint to restore a subscription that a link has ended.
const UNSUBSCRIBED: &str = "UnsubscribeConfirmation";

/// The type of a notification, and the tokens that show who made it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Notification {
    r#type: String,
    token: Option<String>,
    #[serde(rename = "UnsubscribeURL")]
    unsubscribe_url: Option<String>,
}

impl Notification {
    /// Whether the broker made the notification. Any publisher can set the type of an event, but
    /// the tokens of a subscription are known only to its consumers.
    fn is_genuine(&self, push: &Push, is_stamped: IsStamped<'_>) -> bool {
        let mut arn = push.subscription_arn.as_deref().unwrap_or("").rsplit(':');
        let name = arn.next().unwrap_or("");
        let topic = arn.next().unwrap_or("");

        match self.r#type.as_str() {
            // Nothing is signed here, and a subscription of the native API has no token.
            PLAIN if push.signing_key.is_none() => true,
            PLAIN => {
                let link = self.unsubscribe_url.as_deref();
                let token = link.and_then(|link| link.split_once("&Token="));
                token.is_some_and(|(_, stamp)| is_stamped(&unsubscribe_text(topic, name), stamp))
            }
            CONFIRMATION | UNSUBSCRIBED => {
                let token = self.token.as_deref().and_then(ConfirmToken::parse);
                token.is_some_and(|token| {
                    is_stamped(&ConfirmToken::text(topic, name, token.until), token.stamp)
                })
            }
            _ => false,
        }
    }
}

/// A request with one event. Whatever the broker did not wrap itself is posted raw and unsigned.
pub(super) fn parcel(message: LeasedEvent, push: &Push, is_stamped: IsStamped<'_>) -> PushRequest {
    let event = Event::from_json(message.event.clone()).unwrap_or_default();
    let body = event.data.bytes();
    let notification_type = if event.kind == NOTIFICATION
        && let Ok(notification) = serde_json::from_slice::<Notification>(&body)
        && notification.is_genuine(push, is_stamped)
    {
        Some(notification.r#type)
    } else {
        None
    };

    PushRequest {
        headers: headers(&event.id, notification_type.as_deref(), push),
        messages: vec![message],
        body,
    }
}

/// The headers of a request. `wrapped` is the type of the notification; `None` for a raw event.
fn headers(id: &str, wrapped: Option<&str>, push: &Push) -> HeaderMap {
    let subscription = push.subscription_arn.as_deref();
    let topic = subscription.and_then(|arn| Some(arn.rsplit_once(':')?.0));
    let kind = wrapped.unwrap_or(PLAIN);
    let content_type = match &push.content_type {
        Some(content_type) if kind == PLAIN => content_type,
        _ => TEXT,
    };
    let subscription_header = if kind == CONFIRMATION {
        None
    } else {
        subscription
    };

    let values = [
        (USER_AGENT.as_str(), Some(AGENT)),
        (CONTENT_TYPE.as_str(), Some(content_type)),
        ("x-amz-sns-message-type", Some(kind)),
        ("x-amz-sns-message-id", Some(id)),
        ("x-amz-sns-topic-arn", topic),
        ("x-amz-sns-subscription-arn", subscription_header),
        (RAW, wrapped.is_none().then_some("true")),
    ];
    let mut headers = HeaderMap::new();
    for (name, value) in values {
        // An id that a producer chose may not be a valid header value.
        if let Some(value) = value.and_then(|value| HeaderValue::from_bytes(value.as_bytes()).ok())
        {
            headers.insert(name, value);
        }
    }
    headers
}

/// The JSON members that the signature covers, where a notification has them.
const SIGNED: [&str; 8] = [
    "Message",
    "MessageId",
    "SubscribeURL",
    "Subject",
    "Timestamp",
    "Token",
    "TopicArn",
    "Type",
];

/// The version that the topic of an endpoint's queue asks for now. SHA-1 is used only on request.
pub(crate) fn signature_version(service: &Service, queue: &Name, push: &Push) -> SignatureVersion {
    let arn = push.subscription_arn.as_deref().unwrap_or_default();
    let topic = arn.rsplit(':').nth(1).unwrap_or_default();
    let topic = service
        .catalog()
        .known_topic(&queue.account().unwrap_or_default().full(topic));
    let labels = topic.as_ref().map(|topic| &topic.settings.config.labels);
    match labels.and_then(|labels| labels.get(Labels::SIGNATURE_VERSION)) {
        Some("1") => SignatureVersion::Sha1,
        _ => SignatureVersion::Sha256,
    }
}

/// The body of a request, signed if it is a notification. Signing takes milliseconds, so it runs on
/// a blocking thread.
pub(crate) async fn signed(
    request: &PushRequest,
    notary: Arc<Notary>,
    version: SignatureVersion,
) -> Bytes {
    let body = request.body.clone();
    if request.headers.contains_key(RAW) {
        return body;
    }
    let signed = tokio::task::spawn_blocking(move || sign(&body, &notary, version));
    let signed = signed.await.ok().flatten();
    signed.unwrap_or_else(|| request.body.clone())
}

fn sign(body: &Bytes, notary: &Notary, version: SignatureVersion) -> Option<Bytes> {
    let mut notification = document::object(body)?;
    let signature = notary.signature(&covered(&notification), version)?;
    notification.insert("SignatureVersion".to_owned(), version.as_str().into());
    notification.insert("Signature".to_owned(), signature.into());
    Some(Value::Object(notification).to_string().into())
}

/// The text to sign: for each member a line with its name, and a line with its value.
fn covered(notification: &Map<String, Value>) -> String {
    let mut text = String::new();
    for name in SIGNED {
        if let Some(value) = notification.get(name).and_then(Value::as_str) {
            text.extend([name, "\n", value, "\n"]);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::tests::{message, push};
    use super::*;

    fn posted(event: &Value, content_type: Option<&str>) -> (Bytes, Vec<String>) {
        let push = Push {
            subscription_arn: Some("arn:aws:sns:eu-west-1:1:orders:s".to_owned()),
            content_type: content_type.map(str::to_owned),
            ..push("sns")
        };
        let parcel = parcel(message(event), &push, &|_, _| true);
        let header = |(name, value): (&http::HeaderName, &HeaderValue)| {
            format!("{name}: {}", value.to_str().expect("text"))
        };
        let headers = parcel.headers.iter().map(header);
        let own = headers.filter(|it| it.starts_with("x-amz") || it.starts_with("content"));
        (parcel.body, own.collect())
    }

    #[test]
    fn an_id_outside_of_ascii_keeps_its_header() {
        let event = json!({"specversion": "1.0", "id": "é7", "source": "/s", "type": "t"});
        let parcel = parcel(message(&event), &push("sns"), &|_, _| true);
        assert_eq!(parcel.headers["x-amz-sns-message-id"], "é7".as_bytes());
    }

    #[test]
    fn the_signature_covers_what_matters_in_order() {
        let told = json!({"Type": "Notification", "MessageId": "7", "Message": "a\nb",
            "Timestamp": "now", "TopicArn": "t", "UnsubscribeURL": "u", "Signature": ""});
        let told = told.as_object().expect("an object");
        let expected =
            "Message\na\nb\nMessageId\n7\nTimestamp\nnow\nTopicArn\nt\nType\nNotification\n";
        assert_eq!(covered(told), expected);
    }

    #[test]
    fn sns_headers_describe_the_body() {
        let event = |kind: &str, data: Value| json!({"specversion": "1.0", "id": "7", "source": "/s", "type": kind, "data": data});
        let raw = posted(&event("order.placed", json!({"n": 1})), Some("text/csv"));
        let expected = [
            "content-type: text/csv",
            "x-amz-sns-message-type: Notification",
            "x-amz-sns-message-id: 7",
            "x-amz-sns-topic-arn: arn:aws:sns:eu-west-1:1:orders",
            "x-amz-sns-subscription-arn: arn:aws:sns:eu-west-1:1:orders:s",
            "x-amz-sns-rawdelivery: true",
        ];
        assert_eq!(
            raw,
            ("{\"n\":1}".into(), expected.map(str::to_owned).into())
        );
        let confirmation = json!({"Type": "SubscriptionConfirmation", "Token": "0".repeat(112)});
        let (_, asked) = posted(&event(NOTIFICATION, confirmation), Some("text/csv"));
        let expected = [
            "content-type: text/plain; charset=UTF-8",
            "x-amz-sns-message-type: SubscriptionConfirmation",
            "x-amz-sns-message-id: 7",
            "x-amz-sns-topic-arn: arn:aws:sns:eu-west-1:1:orders",
        ];
        assert_eq!(asked, expected);
    }
}
