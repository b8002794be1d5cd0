//! Budgets of parsing: encodings, parameters, policies and cron expressions.

use millrace_tests::{TestResponse, assert_contains};
use serde_json::{Value, json};

use super::monitor::Monitored;
use crate::scene::{drain, queue};

const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3];
const FOUR_EMPTY_BLOCKS: [u8; 5] = [2, 8, 0x20, 0x80, 0];

/// An empty last block, and the checksum and length of no data.
const GZIP_END: [u8; 10] = [3, 0, 0, 0, 0, 0, 0, 0, 0, 0];

fn node() -> Monitored {
    let node = Monitored::start();
    queue(&node.client, "q");
    node
}

fn send(node: &Monitored, coding: &str, body: &[u8]) -> TestResponse {
    let headers = [("content-encoding", coding), ("content-type", "text/plain")];
    node.client
        .send("POST", "/v1/queues/q/messages", &headers, body)
}

/// A gzip member that holds `123456789` after so many times four empty blocks.
fn padded_member(padding: usize) -> Vec<u8> {
    let stored = [&[1, 9, 0, 0xf6, 0xff][..], b"123456789"].concat();
    let trailer = [0xcbf4_3926_u32.to_le_bytes(), 9_u32.to_le_bytes()].concat();
    [
        GZIP_HEADER.to_vec(),
        FOUR_EMPTY_BLOCKS.repeat(padding),
        stored,
        trailer,
    ]
    .concat()
}

#[test]
fn gzip_that_decodes_to_nothing_is_refused() {
    let node = node();
    let blocks = [
        &GZIP_HEADER[..],
        &FOUR_EMPTY_BLOCKS.repeat(800_000),
        &GZIP_END,
    ]
    .concat();
    let members = [GZIP_HEADER, GZIP_END].concat().repeat(200_000);
    for body in [blocks, members] {
        let problem = send(&node, "gzip", &body).refused(400, "malformed_encoding");
        assert_contains(&problem["detail"].to_string(), "decode to nothing");
    }
    send(&node, "gzip", &padded_member(2_000)).expect(200);
    assert_eq!(drain(&node.client, "q"), ["123456789"]);
}

#[test]
fn slow_encodings_are_decoded_whole_across_steps() {
    let node = node();
    send(&node, "gzip", &padded_member(70).repeat(1_000)).expect(200);
    // A zstd frame of empty raw blocks, and a last one with three bytes.
    let frame = [
        &[0x28, 0xb5, 0x2f, 0xfd, 0, 0][..],
        &[0; 30_000],
        &[25, 0, 0],
        b"abc",
    ]
    .concat();
    send(&node, "zstd", &frame.repeat(3)).expect(200);
    assert_eq!(
        drain(&node.client, "q"),
        ["123456789".repeat(1_000), "abc".repeat(3)]
    );
}

#[test]
fn parameters_are_counted_before_they_are_parsed_and_quoted_in_part() {
    let node = node();
    let objects = format!("[{}0]", r#"{"":0},"#.repeat(590_000));
    let name = "\u{1}".repeat(2_000_000);
    let cmq = [
        ("x-tc-action", "CreateQueue"),
        ("x-tc-version", "2019-03-04"),
    ];
    let sqs = [
        ("x-amz-target", "AmazonSQS.TagQueue"),
        ("content-type", "application/x-amz-json-1.0"),
    ];
    let form = [("content-type", "application/x-www-form-urlencoded")];
    for (path, headers, body, cause) in [
        (
            "/",
            &cmq[..],
            format!(r#"{{"a":{objects}}}"#),
            "more than 10000 JSON values",
        ),
        (
            "/",
            &sqs[..],
            format!(r#"{{"Tags":{objects}}}"#),
            "more than 10000 JSON values",
        ),
        (
            "/v2/index.php",
            &form[..],
            format!("{name}=1&{name}=2"),
            "at most 256 bytes",
        ),
        (
            "/",
            &form[..],
            format!("{}=1", ".".repeat(4_000_000)),
            "too many parts",
        ),
        (
            "/",
            &form[..],
            format!("Version=2012-11-05&Action={name}"),
            "is not valid",
        ),
    ] {
        let response =
            node.in_little_memory(|| node.client.send("POST", path, headers, body.as_bytes()));
        assert!(
            response.body.len() < 16 * 1024,
            "{cause}: {}",
            response.body.len()
        );
        assert!(response.text().contains(cause), "{}", response.text());
    }
}

#[test]
fn a_policy_of_sqs_is_refused_before_its_lists_are_multiplied() {
    let node = node();
    let set = |topics: usize, accounts: usize| {
        let topics: Vec<_> = (0..topics).map(|at| format!("arn::sns::*:{at}")).collect();
        let accounts: Vec<_> = (1..=accounts).map(|at| format!("{at:012}")).collect();
        let condition = json!({"ArnLike": {"aws:SourceArn": topics}, "StringEquals": {"aws:SourceAccount": accounts}});
        let statement = json!({"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Condition": condition});
        let policy = json!({ "Statement": statement }).to_string();
        let body = json!({"QueueUrl": "q", "Attributes": {"Policy": policy}});
        node.in_little_memory(|| node.client.sqs("SetQueueAttributes", &body))
    };
    for (count, cause) in [
        (10_000, "at most 65536 bytes"),
        (1_000, "more than 256 values"),
        (256, "at most 64 principals"),
    ] {
        let text = set(count, count).with(400).text();
        assert!(text.contains(cause), "{text}");
    }
    set(8, 8).expect(200);
}

#[test]
fn the_lists_and_patterns_of_a_policy_are_bounded() {
    let node = node();
    let put = |actions: Value, resources: Value| {
        let policy = json!({"statements": [{"actions": actions, "resources": resources}]});
        node.client.put("/v1/policies/p", &policy)
    };
    put(
        json!(vec!["topic:*"; 25_000]),
        json!(vec!["queue/*"; 25_000]),
    )
    .refused(422, "out_of_range");
    let pattern = |bytes: usize| json!([format!("queue/{}", "k".repeat(bytes - 6))]);
    let problem = put(json!(["*"]), pattern(1_101)).refused(422, "out_of_range");
    assert_eq!(problem["pointer"], "/statements/0/resources/0");
    put(json!(["*"]), pattern(1_100)).expect(201);
}

#[test]
fn a_cron_expression_is_bounded_before_it_is_parsed() {
    let node = node();
    let put = |cron: &str| {
        let config = json!({"cron": cron, "to": {"queue": "q"}, "event": {"type": "t"}});
        node.client.put("/v1/schedules/s", &config)
    };
    for ranges in [60_000, 10] {
        let cron = format!("0 0 0 1 1 * {}", vec!["1-4999"; ranges].join(","));
        assert_eq!(
            put(&cron).refused(422, "invalid_schedule")["pointer"],
            "/cron"
        );
    }
    let sixty = (0..60)
        .map(|it| it.to_string())
        .collect::<Vec<_>>()
        .join(",");
    put(&format!("{sixty} {sixty} 0 1 1 * 2090-2099")).expect(201);
    let listed = node.client.get("/v1/schedules").with(200).text();
    assert!(listed.contains("2090-01-01T00:00:00.000Z"), "{listed}");
}
