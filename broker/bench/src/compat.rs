//! Builds SQS, SNS and CMQ requests as their SDKs do, and compares the results with the native API.

use std::time::SystemTime;

use crate::args::CompatApi;
use crate::credentials;
use crate::fixture::Fixture;
use crate::report::{Report, mean};
use crate::request::{Events, Request};

pub(crate) const CMQ_PATH: &str = "/v2/index.php";

pub(crate) const FORM: &str = "application/x-www-form-urlencoded";

/// The broker's default AWS account.
const ACCOUNT: &str = "000000000000";

impl CompatApi {
    /// Returns the native API's path for publishing the same events.
    pub(crate) fn native_path(self, fixture: &Fixture) -> String {
        match self {
            Self::Sqs | Self::Cmq => format!("{}/messages", fixture.queue_paths()[0]),
            Self::Sns => fixture.publish_path(),
        }
    }

    /// Builds the request that publishes `events`.
    pub(crate) fn publish(self, authority: &str, fixture: &Fixture, events: Events) -> Request {
        match self {
            Self::Sqs => sqs_send(authority, &fixture.queue_names()[0], events),
            Self::Sns => sns_publish(authority, fixture.topic(), events),
            Self::Cmq => cmq_send(authority, &fixture.queue_names()[0], events),
        }
    }
}

/// Builds an SQS `SendMessage` or `SendMessageBatch` request.
fn sqs_send(authority: &str, queue: &str, events: Events) -> Request {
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
    Request::post(authority, "/", &sqs_headers(action), body.as_bytes())
}

/// Builds an SNS `Publish` or `PublishBatch` request.
fn sns_publish(authority: &str, topic: &str, events: Events) -> Request {
    let text = percent_encode(&events.data());
    let arn = percent_encode(&format!("arn:aws:sns:us-east-1:{ACCOUNT}:{topic}"));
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

/// Builds a CMQ `SendMessage` or `BatchSendMessage` request.
fn cmq_send(authority: &str, queue: &str, events: Events) -> Request {
    let text = percent_encode(&events.data());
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

/// Returns the common parameters of a CMQ request. SDKs always sign, and a broker without
/// authentication accepts any signature. If the load has credentials, `SecretId` is left out so
/// that the broker uses those instead.
pub(crate) fn cmq_form(authority: &str, action: &str, queue: &str) -> String {
    let is_open = credentials::header_lines(authority, CMQ_PATH, FORM, b"").is_empty();
    let key = if is_open { "&SecretId=AKIDbench" } else { "" };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs();
    format!(
        "Action={action}&queueName={queue}{key}&Timestamp={now}&Nonce=1610457499937129285\
         &RequestClient=SDK_Python_1.3&SignatureMethod=HmacSHA1\
         &Signature=hij4i0kPrq%2B9%2FbJRAnCjW8XR90Q%3D"
    )
}

/// Returns the URL that `GetQueueUrl` would return.
pub(crate) fn queue_url(authority: &str, queue: &str) -> String {
    format!("http://{authority}/{ACCOUNT}/{queue}")
}

/// Returns the content type of an SQS request, followed by the header line for `action`.
pub(crate) fn sqs_headers(action: &str) -> String {
    format!("application/x-amz-json-1.0\r\nx-amz-target: AmazonSQS.{action}")
}

/// Percent-encodes a form value.
fn percent_encode(text: &str) -> String {
    let encode_byte = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode_byte).collect()
}

/// Adds the native API's results to `report`. They are the mean of a run before and a run after it,
/// because the speed of a shared machine varies from minute to minute.
pub(crate) fn add_comparison(report: &mut Report, before: &Report, after: &Report) {
    report.add_errors_of(before);
    report.add_errors_of(after);
    let rate = f64::midpoint(before.events_per_second, after.events_per_second);
    report.add("own_events_per_second", rate);

    let [before, after] = [before, after].map(|run| run.server_cpu_us_per_event);
    let Some((native_cpu, cpu)) = mean(before, after).zip(report.server_cpu_us_per_event) else {
        return;
    };
    report.add("own_server_cpu_us_per_event", native_cpu);
    report.add("more_server_cpu_us_per_event", cpu - native_cpu);
    if native_cpu > 0.0 {
        report.add("server_cpu_ratio", cpu / native_cpu);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn body(request: &mut Request) -> String {
        let text = String::from_utf8(request.with_next_keys().to_vec()).expect("text");
        let (_, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        body.to_owned()
    }

    #[test]
    fn requests_are_as_sdks_send_them() {
        let events = |batch| Events {
            batch,
            bytes: 64,
            ..Events::default()
        };
        let many = body(&mut sqs_send("h:1", "q", events(3)));
        let many: Value = serde_json::from_str(&many).expect("JSON");
        assert_eq!(many["QueueUrl"], "http://h:1/000000000000/q");
        assert_eq!(many["Entries"][2]["MessageBody"], events(3).data());
        let one = body(&mut sns_publish("h:1", "t", events(1)));
        assert!(
            one.contains("%3A000000000000%3At&Action=Publish&Message=%7B%22at"),
            "{one}"
        );
        let many = body(&mut sns_publish("h:1", "t", events(2)));
        assert!(
            many.contains("&PublishBatchRequestEntries.member.2.Id=2&"),
            "{many}"
        );
        let one = body(&mut cmq_send("h:1", "q", events(1)));
        assert!(
            one.starts_with("Action=SendMessage&queueName=q&SecretId=AKID")
                && one.contains("&delaySeconds=0&msgBody=%7B%22at"),
            "{one}"
        );
        let many = body(&mut cmq_send("h:1", "q", events(2)));
        assert!(many.contains("&msgBody.1=%7B") && many.contains("&msgBody.2=%7B"));
    }
}
