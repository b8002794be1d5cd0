//! Startup, output, exit codes and shutdown of the process.

use std::time::Duration;

use millrace_tests::{Broker, Cli, Client, cli, closed_address, eventually, raw};
use serde_json::json;

use crate::scene::{await_waiting_receives, counter, queue, receive, receive_with, words};

/// Sends SIGTERM. The broker must end in good order, and not because it gave up on a connection.
#[track_caller]
fn stop(broker: &mut Broker) {
    let (end, log) = (broker.stop(), broker.log());
    assert_eq!(end.code(), Some(0), "{log}");
    assert!(!log.contains("the shutdown timeout expired"), "{log}");
}

#[test]
fn sigterm_finishes_what_is_in_flight_and_exits_with_0() {
    let mut broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let senders: Vec<_> = (0..8)
        .map(|_| {
            let client = client.clone();
            std::thread::spawn(move || {
                let send = || {
                    client.call(
                        "POST",
                        "/v1/queues/q/messages",
                        &[("content-type", "text/plain")],
                        Some(b"x"),
                    )
                };
                // Until the broker stops taking connections.
                std::iter::repeat_with(send)
                    .map_while(Result::ok)
                    .take_while(|answer| answer.status != 503)
                    .inspect(|answer| assert_eq!(answer.status, 200, "{}", answer.text()))
                    .count()
            })
        })
        .collect();
    // Each sender has at most one without a response.
    eventually("responses", Duration::from_secs(60), || {
        counter(&client, "q", "ready") > 8
    });
    stop(&mut broker);
    let acknowledged: usize = senders
        .into_iter()
        .map(|sender| sender.join().expect("only right answers"))
        .sum();
    assert!(acknowledged > 0);
    broker.restart();
    let stored = counter(&broker.client(), "q", "ready");
    // A request whose answer was lost may have been stored: one a sender at most.
    assert!(
        (acknowledged as u64..=acknowledged as u64 + 8).contains(&stored),
        "{acknowledged} acknowledged, {stored} stored"
    );
}

#[test]
fn sigterm_does_not_wait_for_long_polls() {
    let mut broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let poll = std::thread::spawn(move || receive_with(&client, "q", &json!({"wait_seconds": 30})));
    await_waiting_receives(&broker.client(), 1);
    // The poll would outlast the shutdown timeout, and then get no response.
    stop(&mut broker);
    assert!(poll.join().expect("a response").is_empty());
}

#[test]
fn an_idle_or_silent_connection_delays_no_request() {
    let mut broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let connections: Vec<_> = (0..100)
        .map(|_| std::net::TcpStream::connect(broker.address()).expect("a connection"))
        .collect();
    assert!(receive(&client, "q", 1).is_empty());
    let answer = raw::exchange(broker.address(), &raw::request("GET", "/livez", &[], b""));
    assert_eq!(answer.expect("an answer").status, 200);
    stop(&mut broker);
    drop(connections);
}

#[test]
fn wrong_usage_exits_with_2_and_failure_with_1() {
    cli("serve --listen nonsense").run().exits(2);
    cli("frobnicate").run().exits(2);
    cli("queue list").server(closed_address()).run().exits(1);
    let broker = Broker::start();
    let serve = "serve --data /proc/nowhere --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0";
    cli(serve).run().exits(1);
    let failed = cli("queue show none").server(broker.url()).run().exits(1);
    assert!(failed.stderr.contains("queue_not_found"), "{failed:?}");
}

#[test]
fn apis_of_other_services_can_have_an_address_of_their_own() {
    let any = "127.0.0.1:0";
    let flags = [
        "--listen",
        any,
        "--peer-listen",
        any,
        "--other-apis-listen",
        any,
    ];
    let mut broker = Broker::idle(&flags);
    broker.restart();
    let log = broker.log();
    let told = log.split("on a separate address").nth(1);
    let port = told.and_then(|it| it.split("127.0.0.1:").nth(1));
    let port = port.expect("the log has the address").chars();
    let port: String = port.take_while(char::is_ascii_digit).collect();
    let others = Client::new(&format!("http://127.0.0.1:{port}"));
    let headers = [
        ("x-amz-target", "AmazonSQS.ListQueues"),
        ("content-type", "application/x-amz-json-1.0"),
    ];
    others.send("POST", "/", &headers, b"{}").expect(200);
    others.get("/v1/queues").expect(200);
    let answer = broker.client().send("POST", "/", &headers, b"{}");
    assert!(answer.status >= 400, "{}", answer.text());
    assert_eq!(broker.stop().code(), Some(0));
}

#[test]
fn the_command_line_does_what_the_http_interface_does() {
    let broker = Broker::start();
    let millrace = |arguments: &[&str]| {
        let command = Cli::new(arguments).server(broker.url());
        command.line("--output json").ok()
    };
    millrace(&["topic", "create", "t"]);
    millrace(&["queue", "create", "q", "--visibility-seconds", "60"]);
    millrace(&words("subscription create t s --to q --tags a"));
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), "{\"n\": 1}").expect("written");
    let file = file.path().to_str().expect("a path");
    millrace(&[
        "publish",
        "t",
        "--file",
        file,
        "--type",
        "test",
        "--header",
        "ce-tags=a",
    ]);
    let listed = millrace(&["queue", "list"]);
    assert!(listed.contains("\"q\""), "{listed}");
    let received = millrace(&["receive", "q", "--max", "10", "--wait", "5", "--ack"]);
    let received: serde_json::Value = serde_json::from_str(&received).expect("JSON");
    assert_eq!(
        received["messages"][0]["event"]["data"],
        json!({"n": 1}),
        "{received}"
    );
    assert!(receive_with(&broker.client(), "q", &json!({"max": 10})).is_empty());
    assert_eq!(counter(&broker.client(), "q", "leased"), 0, "acked");
    for shell in ["bash", "zsh", "fish"] {
        assert!(Cli::new(&["completions", shell]).run().stdout.len() > 1000);
    }
}
