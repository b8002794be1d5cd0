//! Requests as Tencent CMQ makes them (<https://cloud.tencent.com/document/product/406/7413>).

use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue, USER_AGENT};
use millrace_model::ports::LeasedEvent;
use millrace_model::{Account, Event};
use serde_json::json;

use super::{PushRequest, structured};

/// The `User-Agent` of Tencent's service: endpoints may check it.
const AGENT: &str = "Qcloud Notification Service Agent";

/// The message and its metadata, as JSON. The queue of a CMQ subscription is named
/// `topic.subscription`.
pub(super) fn whole(message: LeasedEvent, queue: &str) -> PushRequest {
    let Ok(event) = Event::from_json(message.event.clone()) else {
        return structured(message);
    };
    // The endpoint knows the topic by the name that the topic has in its account.
    let (_, queue) = Account::split(queue);
    let (topic, subscription) = queue.rsplit_once('.').unwrap_or((queue, ""));
    let body = json!({
        "TopicOwner": 0,
        "topicName": topic,
        "subscriptionName": subscription,
        "msgId": event.id,
        "msgBody": event.message_text(),
        "publishTime": message.lease.enqueued_at.0 / 1_000,
    });
    PushRequest {
        headers: headers(&event, &message),
        messages: vec![message],
        body: body.to_string().into(),
    }
}

/// The body of the message alone.
pub(super) fn simplified(message: LeasedEvent) -> PushRequest {
    let Ok(event) = Event::from_json(message.event.clone()) else {
        return structured(message);
    };
    PushRequest {
        headers: headers(&event, &message),
        messages: vec![message],
        body: event.data.bytes(),
    }
}

fn headers(event: &Event, message: &LeasedEvent) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));
    let receipt = message.lease.receipt;
    let request = format!("{}{}", receipt.sequence, receipt.receive_count);
    let tags = event.attribute("tags").unwrap_or_default();
    for (name, value) in [
        ("x-cmq-request-id", request),
        ("x-cmq-message-id", event.id.clone()),
        ("x-cmq-message-tag", tags.replace(',', ", ")),
    ] {
        // A tag that is not ASCII is sent as raw UTF-8 bytes.
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            headers.insert(name, value);
        }
    }
    headers
}
