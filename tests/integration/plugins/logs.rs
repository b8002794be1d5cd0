//! Plugin logs can be read through any node.

use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, Cluster, awaited, eventually};
use serde_json::{Value, json};

use crate::plugins::hostile::{publish_kinds, set_up};
use crate::scene::cli_stdout;

const LOGS: &str = "/v1/plugins/moody/versions/1.0.0/logs";

/// The log of the plugin `moody`, with its lines.
#[track_caller]
fn log(client: &Client, query: &str) -> (Value, Vec<Value>) {
    let answer = client.read(&format!("{LOGS}?{query}"));
    let items = answer["items"].as_array().expect("a list").clone();
    (answer, items)
}

#[test]
fn a_plugin_log_line_has_its_time_and_event() {
    let broker = Broker::start();
    let client = broker.client();
    client.get(LOGS).refused(404, "plugin_not_found");
    set_up(&client);
    let (before, none) = log(&client, "");
    assert_eq!(none, Vec::<Value>::new());
    publish_kinds(&client, &["xylophone"]).expect(200);
    let (after, lines) = log(&client, "");
    let [line] = &lines[..] else {
        panic!("{lines:?}");
    };
    let told = [
        "level",
        "text",
        "topic",
        "subscription",
        "event",
        "events",
        "node",
    ];
    let told = told.map(|name| line[name].clone());
    let wanted = json!(["error", "Sorry.", "stuck", "s", "0", 1, 1]);
    assert_eq!(json!(told), wanted, "{line}");

    // Behind an answer comes what is new since then, and nothing twice.
    let next = |answer: &Value| format!("since={}", answer["next"].as_str().expect("a text"));
    assert_eq!(log(&client, &next(&before)).1, lines);
    assert_eq!(log(&client, &next(&after)).1, Vec::<Value>::new());
    let since = format!("since={}", line["at"].as_str().expect("a time"));
    assert_eq!(log(&client, &since).1, lines);
    for nothing in [
        "topic=other",
        "subscription=other",
        "since=2999-01-01T00:00:00Z",
    ] {
        assert_eq!(log(&client, nothing).1, Vec::<Value>::new(), "{nothing}");
    }
    for wrong in ["since=yesterday", "level=loud", "limit=0", "follow=1"] {
        client
            .get(&format!("{LOGS}?{wrong}"))
            .refused(400, "invalid_parameter");
    }
    let shown = broker.cli("plugin logs moody@1.0.0 --on stuck/s").ok();
    assert!(shown.ends_with(" error stuck/s 0: Sorry.\n"), "{shown}");
}

#[test]
fn following_a_plugin_log_shows_new_lines_at_once() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client);
    let (before, _) = log(&client, "");
    let path = format!(
        "follow=true&since={}",
        before["next"].as_str().expect("a text")
    );
    let url = broker.url().to_owned();
    let reader = thread::spawn(move || log(&Client::new(&url), &path).1);
    thread::sleep(Duration::from_secs(1));
    publish_kinds(&client, &["xylophone"]).expect(200);
    // A request that follows would wait for 20 seconds.
    eventually("the response", Duration::from_secs(15), || {
        reader.is_finished()
    });
    let lines = reader.join().expect("an answer");
    assert_eq!(lines.len(), 1, "{lines:?}");
}

#[test]
fn a_flood_of_log_lines_is_truncated_and_the_loss_is_reported() {
    flood(&["p"; 2]);
    flood(&["P"; 20]);
}

/// Publishes events for which the plugin writes 2,000 lines. Many more could exceed the time of a
/// call, which would split the batch.
fn flood(kinds: &[&str]) {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client);
    publish_kinds(&client, kinds).expect(200);
    let (_, lines) = log(&client, "limit=1000");
    let is_cut = |it: &&Value| it["text"].to_string().contains("further lines are dropped");
    let cuts: Vec<_> = lines.iter().filter(is_cut).collect();
    // A publish that meets a move is planned again.
    let (calls, may_move) = (cuts.len(), std::env::var_os("SHUFFLE_SEED").is_some());
    assert!(calls == 1 || (calls > 1 && may_move), "{cuts:?}");
    assert_eq!(lines.last(), cuts.last().copied());
    for cut in cuts {
        assert_eq!(cut["level"], "warn", "{cut}");
        assert_eq!(
            (&cut["events"], cut.get("event")),
            (&json!(kinds.len()), None)
        );
    }
    // Each later call begins with the number of lines that were lost before it.
    let warnings = log(&client, "limit=1000&level=warn").1.len();
    assert_eq!(warnings, 2 * calls - 1);
    let written = lines.len() - warnings;
    assert_eq!(written, 100 * calls, "a call has a hundred lines");
    let metrics = client.metrics();
    let labels = r#"plugin="moody@1.0.0",topic="stuck",subscription="s""#;
    let lost = 1_900 * calls;
    let counter = format!("millrace_plugin_log_lines_lost_total{{{labels}}} {lost}\n");
    assert!(metrics.contains(&counter), "{metrics}");
}

#[test]
fn an_event_that_is_explained_shows_what_its_plugin_wrote() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client);
    publish_kinds(&client, &["a", "xylophone"]).expect(200);
    let explained = |sequence: u64| {
        let path = format!("/v1/topics/stuck/events/{sequence}?explain=true");
        client.read(&path)["subscriptions"][0].clone()
    };
    // The call for both failed. The second was called alone then, and once more in a new instance.
    let (good, bad) = (explained(1), explained(2));
    assert_eq!(good["log"].as_array().map(Vec::len), Some(1), "{good}");
    assert_eq!(
        (&good["outcome"], &good["log"][0]["events"]),
        (&json!("delivered"), &json!(2))
    );
    let own: Vec<&Value> = bad["log"].as_array().expect("lines").iter().collect();
    assert_eq!((own.len(), &own[1]["event"]), (3, &json!("1")), "{bad}");
    let told = cli_stdout(&broker, &["explain", "stuck", "2"]);
    assert!(told.ends_with(" error stuck/s 1: Sorry.\n"), "{told}");
}

#[test]
fn any_node_shows_the_lines_and_backtests_of_all_and_names_those_that_are_away() {
    let mut cluster = Cluster::start(3);
    // A publish that meets a move is planned again, so its plugin logs again.
    (1..=3).for_each(|node| cluster.node(node).stop_shuffling());
    let clients: Vec<Client> = (1..=3).map(|node| cluster.client(node)).collect();
    set_up(&clients[0]);
    for client in &clients {
        publish_kinds(client, &["xylophone"]).expect(200);
    }
    let nodes = |lines: &[Value]| -> Vec<Value> {
        let mut nodes: Vec<u64> = lines
            .iter()
            .filter_map(|line| line["node"].as_u64())
            .collect();
        nodes.sort_unstable();
        nodes.into_iter().map(Value::from).collect()
    };
    for client in &clients {
        let lines = log_without(client, &Value::Null);
        assert_eq!(nodes(&lines), [1, 2, 3]);
    }
    let backtests = "/v1/topics/stuck/subscriptions/s/backtests";
    let moody = json!({"plugin": {"name": "moody", "version": "1.0.0"}});
    let task = clients[1].post(backtests, &moody).with(202).json();
    let place = format!("{backtests}/{}", task["id"]);
    for client in &clients {
        eventually("end of the backtest", Duration::from_secs(20), || {
            client.get(&place).json()["state"] == "done"
        });
    }
    cluster.node(3).kill();
    // It may know of such a backtest. The others may have to elect a leader first.
    eventually("refusal", Duration::from_secs(20), || {
        let unknown = clients[0].get(&format!("{backtests}/1"));
        unknown.with(503).json()["code"] == "not_ready"
    });
    clients[0].get(&place).expect(200);
    let lines = log_without(&clients[0], &json!([3]));
    // The backtest has added no line.
    assert_eq!(nodes(&lines), [1, 2]);
}

/// The lines, once exactly these nodes are `missing`. A node that responds late is missing too.
fn log_without(client: &Client, missing: &Value) -> Vec<Value> {
    let (most, look) = (Duration::from_secs(60), || log(client, ""));
    awaited("the lines", most, look, |it| it.0["missing"] == *missing).1
}
