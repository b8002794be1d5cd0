//! What the requests look like: the three forms of the `CloudEvents` HTTP binding, and those of CMQ
//! and SNS.

mod cmq;
mod sns;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use millrace_model::Event;
use millrace_model::config::push::{Push, PushFormat};
use millrace_model::event::Data;
use millrace_model::ports::LeasedEvent;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

pub(crate) use sns::{signature_version, signed};

/// Most events of one request in the batch form.
pub(crate) const BATCH_MAX: u32 = 100;

/// The ASCII characters that are percent-encoded in the value of a `ce-` header. Characters outside
/// ASCII are always encoded.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');

/// One request to an endpoint: its headers, its body, and the messages that it carries.
#[derive(Debug)]
pub(crate) struct PushRequest {
    /// Its messages: one, or several of a batch.
    pub(crate) messages: Vec<LeasedEvent>,
    /// The media type and, depending on the form, the attributes of the event.
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// Whether the broker made a stamp, the second argument, for a text.
pub(crate) type IsStamped<'a> = &'a dyn Fn(&str, &str) -> bool;

/// Puts messages of a queue into requests.
pub(crate) fn parcels(
    messages: Vec<LeasedEvent>,
    push: &Push,
    queue: &str,
    is_stamped: IsStamped<'_>,
) -> Vec<PushRequest> {
    let messages = messages.into_iter();
    match push.format {
        PushFormat::Cmq => messages.map(|message| cmq::whole(message, queue)).collect(),
        PushFormat::CmqSimplified => messages.map(cmq::simplified).collect(),
        PushFormat::Sns => messages
            .map(|message| sns::parcel(message, push, is_stamped))
            .collect(),
        PushFormat::Binary => messages.map(binary).collect(),
        PushFormat::Structured => messages.map(structured).collect(),
        PushFormat::Batch if messages.len() == 0 => Vec::new(),
        PushFormat::Batch => vec![batch(messages.collect())],
    }
}

/// The headers that say why a message is a dead letter; none for another message.
pub(crate) fn dead_letter_headers(message: &LeasedEvent) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let Some(origin) = &message.lease.dead_letter else {
        return headers;
    };

    let fields = [
        ("millrace-dead-letter-queue", Some(origin.name.as_str())),
        ("millrace-dead-letter-reason", Some(origin.cause.as_str())),
        ("millrace-dead-letter-detail", origin.reason.as_deref()),
    ];
    for (name, text) in fields {
        let encoded = text.map(|text| utf8_percent_encode(text, ENCODED).to_string());
        if let Some(Ok(value)) = encoded.map(HeaderValue::try_from) {
            headers.insert(name, value);
        }
    }
    headers
}

fn parcel(messages: Vec<LeasedEvent>, media_type: &'static str, body: Bytes) -> PushRequest {
    let media_type = HeaderValue::from_static(media_type);
    PushRequest {
        messages,
        headers: HeaderMap::from_iter([(CONTENT_TYPE, media_type)]),
        body,
    }
}

fn structured(message: LeasedEvent) -> PushRequest {
    let media_type = "application/cloudevents+json; charset=utf-8";
    let body = message.event.clone();
    parcel(vec![message], media_type, body)
}

/// Puts all messages into one request, as a JSON array. `messages` must not be empty.
pub(crate) fn batch(messages: Vec<LeasedEvent>) -> PushRequest {
    let bytes = messages.iter().map(|message| message.event.len() + 1);
    let mut body = Vec::with_capacity(bytes.sum::<usize>() + 1);
    for (at, message) in messages.iter().enumerate() {
        body.push(if at == 0 { b'[' } else { b',' });
        body.extend_from_slice(&message.event);
    }
    body.push(b']');
    let media_type = "application/cloudevents-batch+json; charset=utf-8";
    parcel(messages, media_type, body.into())
}

/// The binary form: the data of the event is the body, and its attributes are headers. An event
/// that cannot be parsed is sent in the structured form.
fn binary(message: LeasedEvent) -> PushRequest {
    let Ok(event) = Event::from_json(message.event.clone()) else {
        return structured(message);
    };
    PushRequest {
        messages: vec![message],
        headers: headers(&event),
        body: event.data.bytes(),
    }
}

fn headers(event: &Event) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut add = |name: &str, value: &str| {
        let name = HeaderName::try_from(format!("ce-{name}"));
        let value = HeaderValue::try_from(utf8_percent_encode(value, ENCODED).to_string());
        if let (Ok(name), Ok(value)) = (name, value) {
            headers.insert(name, value);
        }
    };

    for name in [
        "specversion",
        "id",
        "source",
        "type",
        "subject",
        "time",
        "dataschema",
    ] {
        if let Some(value) = event.attribute(name) {
            add(name, &value);
        }
    }
    for (name, value) in &event.extensions {
        add(name, &value.text());
    }

    let media_type = match (&event.content_type, &event.data) {
        (Some(media_type), _) => HeaderValue::from_bytes(media_type.as_bytes()).ok(),
        (None, Data::Json(_)) => Some(HeaderValue::from_static("application/json")),
        (None, _) => None,
    };
    if let Some(media_type) = media_type {
        headers.insert(CONTENT_TYPE, media_type);
    }
    headers
}

#[cfg(test)]
mod tests {
    use millrace_model::log::outcome::Lease;
    use millrace_model::{PayloadRef, QueueId, Receipt, Stamp, Timestamp};
    use serde_json::{Value, json};

    use super::*;

    fn unstamped(messages: Vec<LeasedEvent>, push: &Push, queue: &str) -> Vec<PushRequest> {
        parcels(messages, push, queue, &|_, _| false)
    }

    pub(super) fn message(event: &Value) -> LeasedEvent {
        let receipt = Receipt {
            queue: QueueId(1),
            sequence: 1,
            receive_count: 1,
            nonce: 1,
        };
        let lease = Lease {
            receipt,
            enqueued_at: Timestamp(0),
            first_received_at: Timestamp(0),
            visible_at: Timestamp(0),
            dead_letter: None,
            payload: PayloadRef {
                index: 0,
                offset: 0,
                len: 0,
            },
            stamp: Stamp::None,
        };
        let event = event.to_string().into();
        LeasedEvent { lease, event }
    }

    /// How a queue pushes in this format.
    pub(super) fn push(format: &str) -> Push {
        let push = json!({"url": "https://example.com/hook", "format": format});
        serde_json::from_value(push).expect("a configuration")
    }

    fn event(more: &Value) -> Value {
        let mut event = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "t"});
        let more = more.as_object().expect("an object").clone();
        event.as_object_mut().expect("an object").extend(more);
        event
    }

    fn header<'a>(request: &'a PushRequest, name: &str) -> &'a str {
        let value = request.headers.get(name);
        value.map_or("", |value| value.to_str().expect("text"))
    }

    #[test]
    fn a_binary_request_has_the_data_alone_as_its_body() {
        let event = event(&json!({"data": {"a": 1}, "subject": "Euro € 50%", "number": 7}));
        let requests = unstamped(vec![message(&event)], &push("binary"), "q");
        let request = &requests[0];
        assert_eq!(request.body, r#"{"a":1}"#);
        assert_eq!(header(request, "content-type"), "application/json");
        assert_eq!(header(request, "ce-subject"), "Euro%20%E2%82%AC%2050%25");
        assert_eq!(header(request, "ce-number"), "7");
        assert_eq!(header(request, "ce-specversion"), "1.0");
    }

    #[test]
    fn endpoints_of_cmq_get_what_they_know() {
        let more = json!({"data": "a\"b", "datacontenttype": "text/plain", "tags": "x,y"});
        let event = event(&more);
        let messages = || vec![message(&event)];
        let whole = unstamped(messages(), &push("cmq"), "orders.hook");
        let body: Value = serde_json::from_slice(&whole[0].body).expect("JSON");
        let expected = json!({"TopicOwner": 0, "topicName": "orders", "subscriptionName": "hook",
            "msgId": "1", "msgBody": "a\"b", "publishTime": 0});
        assert_eq!(body, expected);
        let simplified = unstamped(messages(), &push("cmq-simplified"), "orders.hook");
        assert_eq!(simplified[0].body, "a\"b");
        for request in [&whole[0], &simplified[0]] {
            assert_eq!(header(request, "content-type"), "text/plain");
            assert_eq!(header(request, "x-cmq-message-id"), "1");
            assert_eq!(header(request, "x-cmq-message-tag"), "x, y");
        }
    }

    #[test]
    fn endpoints_of_cmq_get_the_name_of_the_topic_without_its_account() {
        let messages = vec![message(&event(&json!({"data": 1})))];
        let whole = unstamped(messages, &push("cmq"), "123456789012:orders.hook");
        let body: Value = serde_json::from_slice(&whole[0].body).expect("JSON");
        assert_eq!(body["topicName"], "orders");
        assert_eq!(body["subscriptionName"], "hook");
    }

    #[test]
    fn other_forms_have_the_events_as_they_were_stored() {
        let events = [
            event(&json!({"data": 1})),
            event(&json!({"data_base64": "AAE="})),
        ];
        let messages = || events.iter().map(message).collect();
        let single = unstamped(messages(), &push("structured"), "q");
        assert_eq!(single[1].body, events[1].to_string());
        let batch = unstamped(messages(), &push("batch"), "q");
        assert_eq!((batch.len(), batch[0].messages.len()), (1, 2));
        let body: Value = serde_json::from_slice(&batch[0].body).expect("JSON");
        assert_eq!(body, json!(events));
        assert!(unstamped(Vec::new(), &push("batch"), "q").is_empty());
        let binary = unstamped(messages(), &push("binary"), "q");
        assert_eq!(binary[1].body, [0, 1][..]);
    }
}
