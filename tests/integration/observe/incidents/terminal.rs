//! Commands at a terminal: the question before a deletion, and Ctrl-C between requests.

use std::time::Duration;

use millrace_tests::{Broker, Line, Terminal, assert_contains, eventually};
use serde_json::{Map, Value, json};

use super::dead_letters::{fail, queues};
use super::{TIMEOUT, cli};
use crate::scene::{counter, get, numbered, queue, ready};

#[test]
#[ignore = "needs the program `script`; run by tests/run integration"]
fn deleting_all_dead_letters_asks_first() {
    let broker = Broker::start();
    let client = broker.client();
    queues(&client, "standard");
    fail(&client, 0..3, "invalid");
    for (keys, left) in [("\n", 3), ("y\n", 0)] {
        let line = format!("queue dead-letters dead --delete --server {}", broker.url());
        let mut terminal = Terminal::start(&line);
        terminal.wait_for("Delete 3 dead letters from dead?");
        terminal.press(keys);
        assert_eq!(terminal.succeeds(), left == 0);
        assert_eq!(ready(&client, "dead"), left);
    }
}

/// Runs a command over a slow connection, and presses Ctrl-C once it has had an effect.
fn interrupt(broker: &Broker, arguments: &str, has_begun: impl FnMut() -> bool) -> String {
    let line = Line::start("127.0.0.1", broker.address(), Duration::from_secs(1));
    let mut terminal = Terminal::start(&format!("{arguments} --server {}", line.url()));
    eventually("the first effect", TIMEOUT, has_begun);
    terminal.press("\x03");
    let text = terminal.wait_for("interrupted");
    assert!(!terminal.succeeds());
    text
}

#[test]
#[ignore = "needs the program `script`; run by tests/run integration"]
fn an_interrupted_command_prints_how_to_finish() {
    let broker = Broker::start();
    let client = broker.client();
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, content: Value| {
        std::fs::write(folder.path().join(name), content.to_string()).unwrap();
        folder.path().join(name).to_str().unwrap().to_owned()
    };

    let queues = Map::from_iter((0..30).map(|it| (format!("q{it:02}"), json!({}))));
    let config = file("config", json!({"queues": queues}));
    let count = || get(&client, "queues")["items"].as_array().unwrap().len();
    let text = interrupt(&broker, &format!("config apply {config}"), || count() > 1);
    assert_contains(&text, "of 30 changes were applied, and perhaps one more");
    cli(broker.url(), &["config", "apply", &config]).unwrap();
    assert_eq!(count(), 30);

    queue(&client, "q");
    let events = file("events", Value::from_iter((0..20_000).map(numbered)));
    let send = format!("send q --batch-file {events}");
    let text = interrupt(&broker, &send, || counter(&client, "q", "ready") > 1_000);
    let done = text.split("the first ").nth(1).unwrap().split(' ').next();
    let done: u64 = done.unwrap().parse().unwrap();
    assert_contains(&text, &format!("--skip {done}"));
    assert!(
        (done..=done + 1_000).contains(&counter(&client, "q", "ready")),
        "{text}"
    );
}
