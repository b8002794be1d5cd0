//! Invalid and oversized events. Each gets its status and error code, nothing is stored, and the
//! next request is served. `broker/admin` tests each kind of invalid event in process.

use millrace_tests::raw;
use serde_json::json;

use crate::limits::probe::{JSON, Probe, SEND};
use crate::scene::{BATCH, STRUCTURED, receive, shipped, subscribe, upload};

#[test]
fn an_invalid_event_of_any_mode_is_not_stored_and_the_next_request_is_served() {
    let probe = Probe::open();
    probe.refuses_post(STRUCTURED, b"{", 400, "malformed_json");
    probe.refuses_post(STRUCTURED, b"{}", 400, "missing_attribute");
    probe.refuses_post(BATCH, b"[]", 400, "empty_batch");
    let binary = |id| {
        let headers = [
            ("ce-specversion", "1.0"),
            ("ce-id", id),
            ("ce-source", "/s"),
            ("ce-type", "t"),
            ("Content-Length", "1"),
        ];
        raw::request("POST", SEND, &headers, b"1")
    };
    probe.refuses("a bad escape", &binary("%"), 400, "invalid_attribute");
    // The HTTP parser refuses this one.
    assert_eq!(probe.raw(&binary("\u{1}")).status, 400);
}

#[test]
fn deeply_nested_data_breaks_neither_filter_nor_schema_nor_plugin() {
    let probe = Probe::open();
    let client = &probe.client;
    client.create("/v1/topics/strict", &json!({"schema": {"type": "array"}}));
    let filter = json!({"match": {"a": [1]}, "scope": "data"});
    subscribe(
        client,
        "t",
        "filter",
        &json!({"filter": filter, "to": {"queue": "q"}}),
    );
    upload(client, "router", &shipped("content-router")).expect(201);
    let rules = json!([{"data": {"/0": 1}, "to": ["q"]}]);
    let plugin = json!({"name": "router", "version": "1.0.0", "config": {"rules": rules}});
    let to = json!({"destinations": {"q": {"queue": "q"}}});
    subscribe(client, "t", "plugin", &json!({"plugin": plugin, "to": to}));
    let deep = ["[".repeat(200_000), "]".repeat(200_000)].concat();
    for topic in ["t", "strict"] {
        let path = format!("/v1/topics/{topic}/messages");
        let answer = client.post_as(&path, JSON, deep.as_bytes());
        answer.refused(400, "invalid_data");
    }
    client.get("/readyz").expect(200);
}

#[test]
fn bodies_that_are_too_large() {
    let probe = Probe::open();
    let body = vec![b'x'; 5 * 1024 * 1024];
    let kind = ("Content-Type", "application/octet-stream");
    let length = body.len().to_string();
    let with_length = raw::request("POST", SEND, &[kind, ("Content-Length", &length)], &body);
    probe.refuses("5 MiB", &with_length, 413, "message_too_large");
    let chunks = raw::chunked(&body);
    let headers = [kind, ("Transfer-Encoding", "chunked")];
    let without_length = raw::request("POST", SEND, &headers, &chunks);
    probe.refuses("5 MiB in chunks", &without_length, 413, "message_too_large");
    let event = &body[..1024 * 1024 + 1];
    let chunks = raw::chunked(event);
    let request = raw::request("POST", SEND, &headers, &chunks);
    probe.refuses("1 byte over", &request, 413, "message_too_large");
    let headers = [("Content-Type", BATCH), ("Transfer-Encoding", "chunked")];
    let chunks = raw::chunked(&body);
    let request = raw::request("POST", SEND, &headers, &chunks);
    probe.refuses("a batch of 5 MiB", &request, 413, "batch_too_large");
    // An announcement alone: nothing of it needs to be read.
    let announced = raw::request(
        "POST",
        SEND,
        &[kind, ("Content-Length", "99999999999999")],
        b"",
    );
    probe.refuses("100 TB announced", &announced, 413, "message_too_large");
}

#[test]
fn an_event_just_below_the_limit_is_taken() {
    let probe = Probe::open();
    // The attributes count as well.
    let body = vec![b'x'; 1024 * 1024 - 512];
    probe.client.post_as(SEND, "text/plain", &body).expect(200);
    let received = receive(&probe.client, "q", 1);
    assert_eq!(
        received[0]["event"]["data"].as_str().map(str::len),
        Some(body.len())
    );
}
