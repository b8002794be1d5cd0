//! Links between brokers, and from SQS and CMQ.

mod conservation;
mod consumer;
mod dropping;
mod inbound;
mod outbound;
mod resource;
mod restores;
mod untrusted;

use std::time::Duration;

use millrace_tests::{Broker, Cli, Client, Line, awaited};
use serde_json::{Value, json};

use crate::scene::{
    consume, get, numbered, numbers, post_all, queue, relocate, subscribe, three_groups, topic,
};

const TIMEOUT: Duration = Duration::from_secs(120);
const FLAGS: [&str; 4] = ["--listen", "127.0.0.1:0", "--push-allow", "127.0.0.0/8"];

/// A broker whose topic `t` delivers to its queue `q`, at an address that outlasts restarts.
struct Site {
    line: Line,
    broker: Broker,
    client: Client,
}

impl Site {
    fn start() -> Self {
        Self::of(three_groups())
    }

    fn start_with(prepare: impl FnOnce(&mut Broker)) -> Self {
        let mut broker = Broker::idle(&FLAGS);
        prepare(&mut broker);
        broker.restart();
        Self::of(broker)
    }

    fn of(broker: Broker) -> Self {
        let client = broker.client();
        topic(&client, "t");
        queue(&client, "q");
        subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
        Self {
            line: Line::start("127.0.0.1", broker.address(), Duration::from_millis(4)),
            broker,
            client,
        }
    }

    fn kill(&mut self) {
        self.line.cut();
        self.broker.kill();
    }

    fn restart(&mut self) {
        self.broker.restart();
        self.client = self.broker.client();
        self.line.connect(self.broker.address());
    }

    /// Runs a command whose words have no spaces.
    #[track_caller]
    fn run(&self, words: &str) -> String {
        run(&format!("{words} --server {}", self.broker.url()))
    }

    /// Creates the link `l`.
    #[track_caller]
    fn link(&self, other: &Self, flags: &str) {
        self.run(&format!("link create l --url {} {flags}", other.line.url()));
    }

    #[track_caller]
    fn put(&self, path: &str, config: &Value) {
        let response = self.client.put(&format!("/v1/{path}"), config);
        assert!(response.status < 300, "{}", response.text());
    }

    /// Moves a queue to the group of another resource.
    fn gather(&self, queue: &str, other: &str) {
        let group = get(&self.client, other)["group"].take();
        relocate(&self.client, &json!({"queue": queue, "group": group}));
    }

    fn post(&self, to: &str, numbers: impl IntoIterator<Item = u64>) {
        post_all(&self.client, to, None, numbers.into_iter().map(numbered));
    }

    /// Consumes a queue, which must get exactly these numbers.
    #[track_caller]
    fn expect(&self, queue: &str, expected: impl IntoIterator<Item = u64>) {
        let expected = Vec::from_iter(expected);
        assert_eq!(
            numbers(&consume(&self.client, queue, expected.len())),
            expected
        );
    }

    /// Waits for a value in the counters of link `l`, and returns them.
    #[track_caller]
    fn until(&self, pointer: &str, value: impl Into<Value>) -> Value {
        self.until_at("links/l", &format!("/counters{pointer}"), value)["counters"].take()
    }

    #[track_caller]
    fn until_at(&self, path: &str, pointer: &str, value: impl Into<Value>) -> Value {
        let (value, shown) = (value.into(), || get(&self.client, path));
        awaited(&format!("{pointer} is {value}"), TIMEOUT, shown, |it| {
            it.pointer(pointer) == Some(&value)
        })
    }
}

#[track_caller]
fn run(words: &str) -> String {
    Cli::new(&Vec::from_iter(words.split_whitespace())).ok()
}
