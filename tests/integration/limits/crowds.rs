//! Many clients: their memory when they do not read their responses, and the limit of connections.

use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::time::Duration;

use millrace_tests::raw;
use millrace_tests::{Broker, eventually};
use serde_json::json;

use crate::scene::queue;

const MIB: u64 = 1024 * 1024;

/// What a process has in memory, in bytes.
fn resident(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("Linux tells");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next());
    kib.and_then(|kib| kib.parse::<u64>().ok())
        .expect("a number")
        * 1024
}

#[test]
fn clients_that_ask_for_much_and_read_nothing_cost_a_fixed_amount() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let event = vec![b'x'; 1_000_000];
    for _ in 0..8 {
        let path = "/v1/queues/q/messages";
        let text = [("content-type", "text/plain")];
        let answer = client.call("POST", path, &text, Some(&event));
        assert_eq!(answer.expect("an answer").status, 200);
    }
    let before = resident(broker.pid());
    // The leases end at once, so that all of them get the same eight messages.
    let body = br#"{"max":8,"visibility_seconds":0}"#;
    let length = body.len().to_string();
    let headers = [("Content-Length", length.as_str())];
    let request = raw::request("POST", "/v1/queues/q/receive", &headers, body);
    let mut crowd = Vec::new();
    for _ in 0..150 {
        let mut stream = TcpStream::connect(broker.address()).expect("connected");
        stream.write_all(&request).expect("sent");
        crowd.push(stream);
    }
    std::thread::sleep(Duration::from_secs(7));
    let grown = resident(broker.pid()).saturating_sub(before);
    assert!(grown < 400 * MIB, "{} MiB for 150 clients", grown / MIB);
    drop(crowd);
    eventually("clients are served again", Duration::from_secs(25), || {
        let answer = client.post("/v1/queues/q/receive", &json!({"max": 8}));
        answer.status == 200 && answer.json()["messages"].as_array().map(Vec::len) == Some(8)
    });
}

#[test]
fn the_log_and_the_doctor_name_the_limit_of_connections() {
    let with_few_files = ["/bin/sh", "-c", r#"ulimit -n 400 && exec "$@""#, "sh"];
    let broker =
        Broker::start_with(|broker| broker.run_in(with_few_files.map(str::to_owned).into()));
    let warning = "the limit of connections is reached";
    let has_finding = || {
        broker
            .cli("doctor")
            .run()
            .text()
            .contains("its limit of connections")
    };
    assert!(!broker.log().contains(warning) && !has_finding());

    let connect = |_| TcpStream::connect(broker.address()).unwrap();
    let connections = Vec::from_iter((0..310).map(connect));
    eventually(warning, Duration::from_secs(60), || {
        broker.log().contains(warning)
    });

    drop(connections);
    assert!(has_finding());
}
