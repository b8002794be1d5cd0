//! Paging, throttling and bad responses, from a mock of the vendors; and bad arguments.

use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};

use millrace_tests::{Endpoint, assert_contains, assert_contains_all};
use serde_json::{Value, json};

use super::{QUEUE, TOPIC, converted, import, names};

type Response = (u16, String);

/// Sends the responses in order, and then repeats the last. Also returns its URL.
fn mock(responses: Vec<Response>) -> (Endpoint, String) {
    let next = AtomicUsize::new(0);
    let endpoint = Endpoint::writing(move |_, mut stream| {
        let at = next.fetch_add(1, Ordering::Relaxed);
        let (status, body) = &responses[at.min(responses.len() - 1)];
        let length = body.len();
        write!(
            stream,
            "HTTP/1.1 {status} x\r\ncontent-length: {length}\r\n\r\n{body}"
        )
    });
    let url = endpoint.url().replace("/hook", "");
    (endpoint, url)
}

fn ok(body: &Value) -> Response {
    (200, body.to_string())
}

fn sqs_error(code: &str, message: &str) -> Response {
    let error = json!({"__type": format!("com.amazonaws.sqs#{code}"), "message": message});
    (400, error.to_string())
}

fn element(name: &str, content: &str) -> String {
    format!("\n<{name}>{content}</{name}>")
}

fn sns_result(action: &str, content: &str) -> Response {
    let result = element(&format!("{action}Result"), content);
    (200, element(&format!("{action}Response"), &result))
}

fn tdmq_queues(total: usize, queue: &Value) -> Response {
    ok(&json!({"Response": {"TotalCount": total, "QueueList": [queue]}}))
}

#[test]
fn sqs_is_read_through_throttling_and_empty_pages() {
    let url_of = |name| format!("https://sqs.test/123456789012/{name}");
    let (source, url) = mock(vec![
        ok(&json!({"QueueUrls": [url_of("gone"), url_of("closed")], "NextToken": "two"})),
        sqs_error("RequestThrottled", "slow down"),
        (503, "<html>".to_owned()),
        ok(&json!({"NextToken": "three"})),
        ok(&json!({"QueueUrls": [url_of("orders")]})),
        sqs_error("QueueDoesNotExist", ""),
        sqs_error("AccessDeniedException", "no\n\u{1b}[2J hidden-token"),
        ok(&json!({"Attributes": {
            "QueueArn": format!("{QUEUE}:orders"), "Novelty": "1", "VisibilityTimeout": "7",
        }})),
        (200, String::new()),
    ]);
    let (file, findings) = converted(
        import("sqs", &url).env("AWS_SESSION_TOKEN", "hidden-token"),
        1,
    );
    assert_eq!(names(&file["links"]), ["sqs-orders"]);
    assert_eq!(file["queues"]["orders"]["visibility_seconds"], 7);
    let expected = [
        "queue gone: it no longer exists",
        "queue orders, Novelty: Unknown Attribute",
        "failed:\n  queue closed: AccessDeniedException",
    ];
    assert_contains_all(&findings, &expected);
    assert!(!findings.contains('\u{1b}') && !findings.contains("hidden"));
    let posted = source.posted();
    assert_contains_all(&posted[3].body, &["\"two\"", "MaxResults"]);
    assert!((posted[3].at - posted[1].at).as_millis() >= 300);
    assert_eq!(posted[0].headers["x-amz-security-token"], "hidden-token");
    assert_contains(&posted[0].headers["authorization"], "x-amz-security-token");
}

#[test]
fn sns_is_paged_and_a_rejected_filter_omits_its_subscription() {
    let topic = element("member", &element("TopicArn", &format!("{TOPIC}:sales")));
    let attribute = |action, key, value| {
        let entry = element("entry", &(element("key", key) + &element("value", value)));
        sns_result(action, &element("Attributes", &entry))
    };
    let subscription = |protocol, token| {
        let fields = element("Protocol", protocol)
            + &element("Endpoint", &format!("{QUEUE}:orders"))
            + &element("SubscriptionArn", &format!("{TOPIC}:sales:1"));
        let list = element("Subscriptions", &element("member", &fields));
        sns_result(
            "ListSubscriptionsByTopic",
            &(list + &element("NextToken", token)),
        )
    };
    let throttled = element("Error", &element("Code", "Throttling"));
    let (source, url) = mock(vec![
        sns_result("ListTopics", "<Topics/><NextToken>a+b&amp;</NextToken>"),
        (400, element("ErrorResponse", &throttled)),
        sns_result("ListTopics", &element("Topics", &topic)),
        attribute("GetTopicAttributes", "DisplayName", "Sales"),
        subscription("lambda", "more"),
        subscription("sqs", ""),
        attribute(
            "GetSubscriptionAttributes",
            "FilterPolicy",
            r#"{"a":[{"novelty":1}]}"#,
        ),
        sns_result("ListTagsForResource", "<Tags/>"),
        sqs_error("QueueDoesNotExist", ""),
    ]);
    let (file, findings) = converted(import("sns", &url), 0);
    assert_eq!(names(&file), ["topics"]);
    assert_contains_all(&findings, &["protocol lambda", "FilterPolicy"]);
    assert_contains(&source.posted()[2].body, "NextToken=a%2Bb%26");
}

#[test]
fn tdmq_is_read_through_throttling_and_short_pages() {
    let policy = json!({"DeadLetterQueue": "cmqq-1", "MaxReceiveCount": 3, "MaxTimeToLive": 0});
    let (source, url) = mock(vec![
        tdmq_queues(
            2,
            &json!({"QueueName": "a", "DeadLetterPolicy": policy, "Tags": null}),
        ),
        ok(&json!({"Response": {"Error": {"Code": "RequestLimitExceeded"}}})),
        tdmq_queues(
            2,
            &json!({"QueueName": "b", "QueueId": "cmqq-1", "MaxMsgHeapNum": 0}),
        ),
        ok(&json!({"Response": {"TotalCount": 0, "TopicList": null}})),
    ]);
    let token = "TENCENTCLOUD_SESSION_TOKEN";
    let (file, findings) = converted(import("cmq", &url).env(token, "hidden"), 0);
    assert_eq!(file["queues"]["a"]["dead_letter"]["queue"], "b");
    assert!(!findings.contains("not imported"), "{findings}");
    let request = &source.posted()[2];
    assert_contains(&request.body, "\"Offset\":1");
    assert_eq!(request.headers["x-tc-token"], "hidden");
    assert_eq!(request.headers["x-tc-region"], "ap-guangzhou");
}

#[test]
fn a_bad_response_gives_an_error_and_no_file() {
    let deep = "<a>".repeat(100_000) + &"</a>".repeat(100_000);
    for (cloud, response, error) in [
        ("sqs", sqs_error("ExpiredToken", "old"), "ExpiredToken: old"),
        ("sqs", ok(&json!({"NextToken": "same"})), "repeats a page"),
        ("sqs", (200, "<html/>".to_owned()), "not from SQS"),
        ("sqs", (200, " ".repeat(5 << 20)), "exceeds"),
        ("sns", (200, deep), "not from SNS"),
        ("sns", (301, String::new()), "HTTP 301"),
        ("cmq", ok(&json!([])), "not from TDMQ"),
        (
            "cmq",
            tdmq_queues(2, &json!({"QueueName": "a"})),
            "between pages",
        ),
    ] {
        let failed = import(cloud, &mock(vec![response]).1).run().exits(1);
        assert_contains(&failed.stderr, error);
        assert_eq!(failed.stdout, "");
    }
}

#[test]
fn bad_arguments_are_refused_before_any_request() {
    let (source, url) = mock(vec![ok(&json!({}))]);
    let aws = || import("aws", &url);
    for (command, error) in [
        (aws().env_remove("AWS_REGION"), "pass --region"),
        (aws().arg("--region=a/b"), "invalid region"),
        (aws().env("AWS_ACCESS_KEY_ID", ""), "no credentials"),
        (aws().env("AWS_SESSION_TOKEN", "a\nb"), "AWS_SESSION_TOKEN"),
        (aws().arg("--keep-existing"), "another Millrace"),
        (aws().args(["--data-endpoint", &url]), "requires --from cmq"),
        (
            import("aws", &url.replace("//", "//a:b@")),
            "--endpoint must",
        ),
        (import("cmq", source.url()), "must not have a path"),
        (import(&url, &url), "require --from aws"),
    ] {
        assert_contains(&command.run().exits(2).stderr, error);
    }
    assert!(source.posted().is_empty());
}
