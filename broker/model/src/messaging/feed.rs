//! The events that a push publishes to a topic, and their link to the event that they came from.
//!
//! Such an event keeps the attributes of its message, and gains two. A relay keeps the data too.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::base::name::Name;
use crate::event::message::{FEED_ORIGIN, FEED_QUEUE};
use crate::event::{Attribute, media_type};
use crate::time::Timestamp;
use crate::{Data, Event};

/// The retained event from which a pushed message was made, as `TOPIC/SEQUENCE/CREATED`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceEvent {
    /// Its topic, as the account names it.
    pub topic: Name,
    /// Its sequence there.
    pub sequence: u64,
    /// When the topic was created, which tells it from namesakes, also in other clusters.
    pub created_at: Timestamp,
}

impl SourceEvent {
    /// Reads the attribute of an event.
    #[must_use]
    pub fn of(event: &Event) -> Option<Self> {
        let text = event.attribute(FEED_ORIGIN)?;
        let mut parts = text.splitn(3, '/');
        Some(Self {
            topic: Name::new(parts.next()?).ok()?,
            sequence: parts.next()?.parse().ok()?,
            created_at: Timestamp(parts.next()?.parse().ok()?),
        })
    }
}

impl fmt::Display for SourceEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.topic, self.sequence, self.created_at.0)
    }
}

/// Records in an event where it comes from. An earlier link is dropped even without a new one: a
/// window can copy it into an output that holds many events.
pub fn link(event: &mut Event, queue: &Name, source: Option<SourceEvent>) {
    event.text = None;
    let extensions = &mut event.extensions;
    extensions.retain(|(name, _)| name != FEED_QUEUE && name != FEED_ORIGIN);

    extensions.push((FEED_QUEUE.to_owned(), Attribute::Text(queue.to_string())));
    if let Some(source) = source {
        extensions.push((FEED_ORIGIN.to_owned(), Attribute::Text(source.to_string())));
    }
}

/// Gives an event that an admission has edited the link of the `original`, which erasures follow.
pub fn keep_link(original: &Event, edited: &mut Event) {
    let queue = original.attribute(FEED_QUEUE);
    if let Some(queue) = queue.and_then(|name| Name::new(&name).ok()) {
        link(edited, &queue, SourceEvent::of(original));
    }
}

/// Builds the event for the response to `request`. `content_type` is that of the response.
#[must_use]
pub fn reply(request: Event, content_type: Option<&str>, body: &Bytes) -> Event {
    let mut json = b"{".to_vec();
    put_member(&mut json, "request", &request.data);
    json.push(b',');
    put_member(&mut json, "response", &response_data(content_type, body));
    json.push(b'}');

    Event {
        content_type: Some("application/json".to_owned()),
        schema: None,
        data: Data::Json(json.into()),
        text: None,
        ..request
    }
}

/// Returns the message that a reply was made for, if its data was JSON and is still there.
#[must_use]
pub fn request_of(reply: &Event) -> Option<Event> {
    #[derive(Deserialize)]
    struct Members<'a> {
        #[serde(borrow)]
        request: &'a RawValue,
    }

    let Data::Json(json) = &reply.data else {
        return None;
    };
    let members: Members<'_> = serde_json::from_slice(json).ok()?;
    Some(Event {
        data: Data::Json(json.slice_ref(members.request.get().as_bytes())),
        text: None,
        ..reply.clone()
    })
}

/// Decides what a body is. Many servers label JSON as text, so objects and arrays count anyway.
fn response_data(content_type: Option<&str>, body: &Bytes) -> Data {
    if body.is_empty() {
        return Data::None;
    }
    let Ok(text) = std::str::from_utf8(body) else {
        return Data::Binary(body.clone());
    };

    let says_json = content_type.is_some_and(media_type::is_json);
    let value = text.trim_start_matches('\u{feff}').trim_ascii();
    let may_be_json = says_json || value.starts_with(['{', '[']);
    if may_be_json && serde_json::from_str::<&RawValue>(value).is_ok() {
        return Data::Json(body.slice_ref(value.as_bytes()));
    }

    if says_json || content_type.is_none_or(media_type::is_utf8_text) {
        Data::Text(body.clone())
    } else {
        Data::Binary(body.clone())
    }
}

/// Appends data as the member `name`. Bytes get the suffix `_base64`, as in a CloudEvent.
fn put_member(json: &mut Vec<u8>, name: &str, data: &Data) {
    let is_binary = matches!(data, Data::Binary(_));
    let suffix = if is_binary { "_base64" } else { "" };
    json.extend_from_slice(format!("\"{name}{suffix}\":").as_bytes());

    let text = match data {
        Data::None => return json.extend_from_slice(b"null"),
        Data::Json(value) => return json.extend_from_slice(value.trim_ascii()),
        Data::Text(text) => String::from_utf8_lossy(text),
        Data::Binary(bytes) => STANDARD.encode(bytes).into(),
    };
    serde_json::to_writer(json, &text).expect("a vector takes every write");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> Event {
        Event {
            data: Data::Json(Bytes::from_static(b" {\"total\": 1.50}\n")),
            ..Event::default()
        }
    }

    #[test]
    fn a_reply_has_its_response_as_json_text_or_bytes() {
        let cases: [(Option<&str>, &[u8], &str); 9] = [
            (Some("application/json"), b"0.90\n", r#""response":0.90"#),
            (Some("text/html"), b"{\"a\":1}", r#""response":{"a":1}"#),
            (None, b"\xef\xbb\xbf[1]", r#""response":[1]"#),
            (Some("text/plain"), b"0.9", r#""response":"0.9""#),
            (Some("application/json"), b"{\"", r#""response":"{\"""#),
            (None, b"1,\"x\":2", r#""response":"1,\"x\":2""#),
            (Some("application/json"), b"", r#""response":null"#),
            (Some("text/plain"), b"\xff", r#""response_base64":"/w==""#),
            (Some("image/png"), b"a", r#""response_base64":"YQ==""#),
        ];

        for (content_type, body, member) in cases {
            let event = reply(request(), content_type, &Bytes::from_static(body));
            let expected = format!(r#"{{"request":{{"total": 1.50}},{member}}}"#);
            assert_eq!(event.data.bytes(), expected);
        }
    }

    #[test]
    fn a_reply_gives_back_its_request() {
        let event = reply(request(), None, &Bytes::from_static(b"ok"));

        let request = request_of(&event).expect("a request");
        assert_eq!(request.data.bytes(), r#"{"total": 1.50}"#);
    }

    #[test]
    fn a_push_replaces_the_link_of_an_earlier_one() {
        let name = |text| Name::new(text).expect("a name");
        let source = SourceEvent {
            topic: name("orders"),
            sequence: 17,
            created_at: Timestamp(5),
        };
        let mut event = request();

        link(&mut event, &name("first"), Some(source.clone()));
        assert_eq!(SourceEvent::of(&event), Some(source));

        link(&mut event, &name("second"), None);
        assert_eq!(SourceEvent::of(&event), None);
        assert_eq!(event.attribute(FEED_QUEUE).as_deref(), Some("second"));
    }
}
