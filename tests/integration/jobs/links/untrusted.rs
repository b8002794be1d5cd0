//! Neither the remote end of a link nor one account can keep other accounts from being served.

use std::io::{self, Write};
use std::net::TcpStream;
use std::time::Duration;

use millrace_tests::{Endpoint, eventually};
use serde_json::json;

use super::{Site, TIMEOUT};
use crate::scene::{get, numbered, post_all, receive_with, send, settle};

const TENANT: &str = "111111111111";
const SECRET: &str = "open/sesame+42";

fn respond(mut stream: impl Write, status: u16, body: &str) -> io::Result<()> {
    write!(
        stream,
        "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Sources that misbehave, each with the error of its link.
fn sources() -> Vec<(Endpoint, &'static str)> {
    let huge = Endpoint::writing(|_, mut it| {
        write!(it, "HTTP/1.1 200 -\r\ncontent-length: 99999999\r\n\r\n")
    });
    let endless = Endpoint::writing(|_, mut stream| {
        write!(stream, "HTTP/1.1 200 -\r\nconnection: close\r\n\r\n")?;
        loop {
            stream.write_all(&[b' '; 4_096])?;
        }
    });
    let deep = Endpoint::writing(|_, it| respond(it, 200, &"[".repeat(50_000)));
    let many = Endpoint::writing(|_, it| {
        respond(it, 200, &json!({"Failed": vec![0; 20_000]}).to_string())
    });
    let quoting = Endpoint::writing(|_, it| {
        let text = format!("{SECRET} open%2Fsesame%2B42 open&#x2F;sesame&#43;42");
        respond(
            it,
            400,
            &json!({"__type": SECRET, "message": text}).to_string(),
        )
    });
    let mistyped =
        Endpoint::writing(|_, it| respond(it, 200, &json!({"Messages": SECRET}).to_string()));
    vec![
        (huge, "response_too_large"),
        (endless, "response_too_large"),
        (deep, "invalid_response"),
        (many, "invalid_response"),
        (quoting, "remote_error"),
        (mistyped, "invalid_response"),
    ]
}

fn with_tenant() -> Site {
    let site = Site::start();
    site.put(&format!("accounts/{TENANT}"), &json!({}));
    site.put(&format!("queues/{TENANT}:q"), &json!({}));
    site
}

fn assert_served(site: &Site) {
    send(&site.client, "q", &json!("x".repeat(200_000)));
    let messages = receive_with(&site.client, "q", &json!({"wait_seconds": 20}));
    assert_eq!(
        settle(&site.client, "q", "ack", &messages, json!({})).json()["acked"],
        1
    );
}

#[test]
fn bad_responses_fail_their_link_and_show_no_secret() {
    let (site, sources) = (with_tenant(), sources());
    for (at, (source, code)) in sources.iter().enumerate() {
        let remote = json!({"kind": "sqs", "urls": [source.url()], "region": "r",
            "credentials": {"key_id": "k", "secret": "s", "session_token": SECRET}});
        let path = format!("links/{TENANT}:l{at}");
        site.put(
            &path,
            &json!({"direction": "inbound", "local": {"queue": "q"}, "remote": remote}),
        );
        let shown = site.until_at(&path, "/counters/error/code", *code);
        assert!(!shown.to_string().contains("sesame"), "{shown}");
        assert_served(&site);
    }
    assert!(!site.broker.log().contains("sesame"));
}

#[test]
fn unread_searches_and_peeks_leave_memory_for_other_accounts() {
    let site = with_tenant();
    for number in 0..9 {
        let mut event = numbered(number);
        event["data"] = "x".repeat(1_000_000).into();
        post_all(&site.client, &format!("queues/{TENANT}:q"), None, [event]);
    }
    let requests = [("POST", "search", "{}"), ("GET", "messages", "")];
    let unread = requests
        .iter()
        .cycle()
        .take(40)
        .map(|(method, route, body)| {
            let mut stream = TcpStream::connect(site.broker.address()).unwrap();
            let head = format!(
                "host: localhost\r\ncontent-type: application/json\r\ncontent-length: {}",
                body.len()
            );
            write!(
                stream,
                "{method} /v1/queues/{TENANT}:q/{route} HTTP/1.1\r\n{head}\r\n\r\n{body}"
            )
            .unwrap();
            stream
        });
    let _unread = Vec::from_iter(unread);
    for _ in 0..10 {
        std::thread::sleep(Duration::from_millis(300));
        assert_served(&site);
    }
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn an_event_fails_on_the_budget_of_its_pipeline_and_holds_up_no_other_cursor() {
    let site = Site::start();
    let jq = |it: &str| json!({"name": "jq", "version": "1.1.0", "config": {"expression": it}});
    let mut stages = vec![jq("range(1000)")];
    stages.resize(8, jq("last(range(20000))"));
    let slow = json!({"to": {"queue": "q"}, "run": "from_events", "plugins": stages});
    site.put("topics/t/subscriptions/slow", &slow);
    site.put("queues/near", &json!({}));
    site.put(
        "topics/t/subscriptions/plain",
        &json!({"to": {"queue": "near"}, "run": "from_events"}),
    );
    site.post("topics/t", [1]);
    site.expect("near", [1]);
    eventually("the event is parked", TIMEOUT, || {
        let parked = get(&site.client, "topics/t/subscriptions/slow/parked");
        parked["items"][0]["code"] == "plugin_timeout"
    });
}
