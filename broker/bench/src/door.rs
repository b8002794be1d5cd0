//! The APIs of other services, asked as their SDKs do, beside the broker's own API.

use std::time::SystemTime;

use crate::args::Door;
use crate::report::{Report, mean};
use crate::request::{Events, Request};
use crate::stage::Stage;
use crate::token;

/// The path of CMQ.
pub(crate) const CMQ_PATH: &str = "/v2/index.php";

/// The media type of parameters.
pub(crate) const FORM: &str = "application/x-www-form-urlencoded";

/// The account of a broker that was told no other.
const ACCOUNT: &str = "000000000000";

impl Door {
    /// The path at which the broker's own API takes the same events.
    pub(crate) fn own_path(self, stage: &Stage) -> String {
        match self {
            Self::Sqs | Self::Cmq => format!("{}/messages", stage.queue_paths()[0]),
            Self::Sns => stage.publish_path(),
        }
    }

    /// The publish of a batch, as an SDK sends it.
    pub(crate) fn publish(self, authority: &str, stage: &Stage, events: Events) -> Request {
        match self {
            Self::Sqs => send_to_queue(authority, &stage.queue_names()[0], events),
            Self::Sns => publish_to_topic(authority, stage.topic(), events),
            Self::Cmq => send_by_cmq(authority, &stage.queue_names()[0], events),
        }
    }
}

/// `SendMessage`, or `SendMessageBatch`.
fn send_to_queue(authority: &str, queue: &str, events: Events) -> Request {
    let text = events.data().replace('"', "\\\"");
    let url = queue_url(authority, queue);
    let (action, body) = if events.batch == 1 {
        let body = format!("{{\"QueueUrl\":\"{url}\",\"MessageBody\":\"{text}\"}}");
        ("SendMessage", body)
    } else {
        let entry = |at| format!("{{\"Id\":\"{at}\",\"MessageBody\":\"{text}\"}}");
        let entries: Vec<_> = (0..events.batch).map(entry).collect();
        let entries = entries.join(",");
        let body = format!("{{\"QueueUrl\":\"{url}\",\"Entries\":[{entries}]}}");
        ("SendMessageBatch", body)
    };
    Request::post(authority, "/", &sqs_type(action), body.as_bytes())
}

/// `Publish`, or `PublishBatch`.
fn publish_to_topic(authority: &str, topic: &str, events: Events) -> Request {
    let text = encoded(&events.data());
    let arn = encoded(&format!("arn:aws:sns:us-east-1:{ACCOUNT}:{topic}"));
    let mut body = format!("Version=2010-03-31&TopicArn={arn}");
    if events.batch == 1 {
        body += &format!("&Action=Publish&Message={text}");
    } else {
        body += "&Action=PublishBatch";
        for at in 1..=events.batch {
            let entry = format!("&PublishBatchRequestEntries.member.{at}");
            body += &format!("{entry}.Id={at}{entry}.Message={text}");
        }
    }
    Request::post(authority, "/", FORM, body.as_bytes())
}

/// `SendMessage` of CMQ, or `BatchSendMessage`.
fn send_by_cmq(authority: &str, queue: &str, events: Events) -> Request {
    let text = encoded(&events.data());
    let body = if events.batch == 1 {
        let form = cmq_form(authority, "SendMessage", queue);
        format!("{form}&delaySeconds=0&msgBody={text}")
    } else {
        let message = |at| format!("&msgBody.{at}={text}");
        let messages = (1..=events.batch).map(message).collect::<String>();
        cmq_form(authority, "BatchSendMessage", queue) + &messages
    };
    Request::post(authority, CMQ_PATH, FORM, body.as_bytes())
}

/// What each request of CMQ begins with. SDKs sign always: a broker that is open to everybody reads
/// the signature and takes any. Where the load has a token, the token counts alone.
pub(crate) fn cmq_form(authority: &str, action: &str, queue: &str) -> String {
    let is_open = token::lines(authority, CMQ_PATH, FORM, b"").is_empty();
    let key = if is_open { "&SecretId=AKIDbench" } else { "" };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs();
    format!(
        "Action={action}&queueName={queue}{key}&Timestamp={now}&Nonce=1610457499937129285\
         &RequestClient=SDK_Python_1.3&SignatureMethod=HmacSHA1\
         &Signature=hij4i0kPrq%2B9%2FbJRAnCjW8XR90Q%3D"
    )
}

/// The URL of a queue, as `GetQueueUrl` tells it.
pub(crate) fn queue_url(authority: &str, queue: &str) -> String {
    format!("http://{authority}/{ACCOUNT}/{queue}")
}

/// The content type of a request for an action of SQS, with the header that names the action.
pub(crate) fn sqs_type(action: &str) -> String {
    format!("application/x-amz-json-1.0\r\nx-amz-target: AmazonSQS.{action}")
}

/// A value of a form.
fn encoded(text: &str) -> String {
    let letter = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(letter).collect()
}

/// Puts the figures of the broker's own API beside those of the other one: the mean of what was
/// measured before and after it, since machines that are shared change from one minute to the next.
pub(crate) fn put_beside(report: &mut Report, [before, after]: &[Report; 2]) {
    report.add_errors_of(before);
    report.add_errors_of(after);
    let rate = f64::midpoint(before.events_per_second, after.events_per_second);
    report.put("own_events_per_second", rate);
    let [before, after] = [before, after].map(|it| it.server_cpu_us_per_event);
    let Some((own, cpu)) = mean(before, after).zip(report.server_cpu_us_per_event) else {
        return;
    };
    report.put("own_server_cpu_us_per_event", own);
    report.put("more_server_cpu_us_per_event", cpu - own);
    if own > 0.0 {
        report.put("server_cpu_ratio", cpu / own);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn body(request: &mut Request) -> String {
        let text = String::from_utf8(request.keyed().to_vec()).expect("text");
        let (_, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        body.to_owned()
    }

    #[test]
    fn requests_are_as_sdks_send_them() {
        let events = |batch| Events {
            batch,
            bytes: 64,
            is_structured: false,
            keys: None,
            has_idempotency_key: false,
            attributes: 0,
        };
        let many = body(&mut send_to_queue("h:1", "q", events(3)));
        let many: Value = serde_json::from_str(&many).expect("JSON");
        assert_eq!(many["QueueUrl"], "http://h:1/000000000000/q");
        assert_eq!(many["Entries"][2]["MessageBody"], events(3).data());
        let one = body(&mut publish_to_topic("h:1", "t", events(1)));
        assert!(
            one.contains("%3A000000000000%3At&Action=Publish&Message=%7B%22at"),
            "{one}"
        );
        let many = body(&mut publish_to_topic("h:1", "t", events(2)));
        assert!(
            many.contains("&PublishBatchRequestEntries.member.2.Id=2&"),
            "{many}"
        );
        let one = body(&mut send_by_cmq("h:1", "q", events(1)));
        assert!(
            one.starts_with("Action=SendMessage&queueName=q&SecretId=AKID")
                && one.contains("&delaySeconds=0&msgBody=%7B%22at"),
            "{one}"
        );
        let many = body(&mut send_by_cmq("h:1", "q", events(2)));
        assert!(many.contains("&msgBody.1=%7B") && many.contains("&msgBody.2=%7B"));
    }
}
