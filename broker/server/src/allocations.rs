//! Ceilings on the broker's allocations for each event. Unlike a time, the count does not depend on
//! the machine's load.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::alloc::System;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;
use std::{env, thread};

use clap::{Args, FromArgMatches};
use serde_json::{Value, json};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

use crate::config::ServeArgs;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const DATA_VARIABLE: &str = "ALLOCATIONS_DATA";
const JSON: &str = "application/json";
/// Background tasks add to some requests, so each counts with its minimum over all rounds.
const ROUNDS: usize = 30;

/// Events in a request, queues that are consumed, and the most allocations for each event or
/// delivery. The ceilings are about a tenth above the counts.
const LOADS: [(usize, usize, f64); 5] = [
    (1, 0, 114.0),
    (16, 0, 10.6),
    (1, 1, 225.0),
    (16, 1, 29.0),
    (16, 10, 14.2),
];

struct Client {
    stream: BufReader<TcpStream>,
    /// The count of each request.
    allocations: Vec<usize>,
}

impl Client {
    /// Starts a broker in this process.
    fn start(data: &str) -> Self {
        // No other test uses this address, so the port stays free.
        let address = TcpListener::bind("127.77.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .to_string();
        let line = [
            "serve",
            "--data",
            data,
            "--listen",
            &address,
            "--groups",
            "1",
            "--threads",
            "1",
        ];
        let matches = ServeArgs::augment_args(clap::Command::new("serve")).get_matches_from(line);
        let args = ServeArgs::from_arg_matches(&matches).unwrap();
        let broker = thread::Builder::new()
            .stack_size(8 << 20)
            .spawn(move || crate::serve::run(&args).unwrap())
            .unwrap();
        loop {
            assert!(!broker.is_finished());
            if let Ok(stream) = TcpStream::connect(&address) {
                return Self {
                    stream: BufReader::new(stream),
                    allocations: Vec::new(),
                };
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Counts from the request to the first byte of the response.
    fn call(&mut self, line: &str, media_type: &str, body: &Value) -> Value {
        let body = body.to_string();
        let head = format!("{line} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {media_type}");
        let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        let region = Region::new(ALLOCATOR);
        self.stream.get_mut().write_all(request.as_bytes()).unwrap();
        self.stream.fill_buf().unwrap();
        let counts = region.change();
        self.allocations
            .push(counts.allocations + counts.reallocations);

        let head: Vec<_> = (&mut self.stream)
            .lines()
            .map(Result::unwrap)
            .take_while(|it| !it.is_empty())
            .collect();
        assert!(head[0].starts_with("HTTP/1.1 2"), "{line}: {head:?}");
        let length = head
            .iter()
            .find_map(|it| it.strip_prefix("content-length: "))
            .unwrap();
        serde_json::from_reader((&mut self.stream).take(length.parse().unwrap())).unwrap()
    }

    fn measure(&mut self, batch: usize, queues: usize) -> f64 {
        let topic = format!("t{batch}-{queues}");
        self.call(&format!("PUT /v1/topics/{topic}"), JSON, &json!({}));
        let mut consumers: Vec<_> = (0..queues)
            .map(|it| (format!("{topic}-{it}"), json!([])))
            .collect();
        for (queue, _) in &consumers {
            self.call(&format!("PUT /v1/queues/{queue}"), JSON, &json!({}));
            self.call(
                &format!("PUT /v1/topics/{topic}/subscriptions/{queue}"),
                JSON,
                &json!({"to": {"queue": queue}}),
            );
        }
        let data = json!("x".repeat(1_022));
        let event =
            json!({"specversion": "1.0", "id": "i", "source": "/", "type": "t", "data": data});
        let (media_type, body) = match batch {
            1 => (JSON, data),
            _ => (
                "application/cloudevents-batch+json",
                json!(vec![event; batch]),
            ),
        };
        let mut counts = Vec::new();
        for _ in 0..ROUNDS {
            self.call(
                &format!("POST /v1/topics/{topic}/messages"),
                media_type,
                &body,
            );
            for (queue, receipts) in &mut consumers {
                let response = self.call(
                    &format!("POST /v1/queues/{queue}/receive"),
                    JSON,
                    &json!({"max": batch, "ack": receipts}),
                );
                let messages = response["messages"].as_array().unwrap();
                assert_eq!(messages.len(), batch);
                *receipts = messages.iter().map(|it| it["receipt"].clone()).collect();
            }
            counts.push(std::mem::take(&mut self.allocations));
        }
        // The first round has no acks.
        let minimum = |request: usize| {
            counts[1..]
                .iter()
                .map(|round| round[request])
                .min()
                .unwrap()
        };
        (0..=queues).map(minimum).sum::<usize>() as f64 / (batch * queues.max(1)) as f64
    }
}

#[test]
fn the_main_loads_stay_below_their_ceilings() {
    let Ok(data) = env::var(DATA_VARIABLE) else {
        // Other tests must not run in the same process.
        let folder = tempfile::tempdir().unwrap();
        let mut command = millrace_tests::command(env::current_exe().unwrap());
        let output = command
            .args(["allocations::", "--nocapture"])
            .env(DATA_VARIABLE, folder.path())
            .output()
            .unwrap();
        return assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    };
    let mut client = Client::start(&data);
    let counts = LOADS.map(|(batch, queues, _)| client.measure(batch, queues));
    let is_within = counts
        .iter()
        .zip(LOADS)
        .all(|(count, (.., most))| (1.0..=most).contains(count));
    assert!(is_within, "counted {counts:?} for {LOADS:?}");
}
