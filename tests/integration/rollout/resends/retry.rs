//! `millrace retry`, and the older commands for "again".

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all, cli};
use serde_json::json;

use super::{assert_arrivals, set_up};
use crate::observe::history_of_exits::{
    handle, lease, publish_orders, subscribed_queue, with_dead_letters,
};
use crate::scene::{consume, counter, numbers, queue, settle};

/// Gives `mail` and `billing` four dead letters each, in the queue that they share.
fn shared_dead_letters(client: &Client) {
    queue(client, "dead");
    set_up(client, &with_dead_letters());
    subscribed_queue(client, "billing", &with_dead_letters());
    publish_orders(client, 0..4);
    for name in ["billing", "mail"] {
        handle(client, name, "reject", 4);
    }
}

fn ready(client: &Client) -> [u64; 3] {
    ["mail", "billing", "dead"].map(|queue| counter(client, queue, "ready"))
}

#[test]
fn retry_ends_the_delays_of_waiting_messages() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    publish_orders(&client, 0..4);
    let failed = lease(&client, "mail", 4);
    settle(
        &client,
        "mail",
        "nack",
        &failed,
        json!({"delay_seconds": 3600}),
    )
    .expect(200);

    broker.cli("retry mail --sequence 2").ok();
    assert_arrivals(&client, [1]);
    broker.cli("queue retry mail --sequence 3").ok();
    assert_arrivals(&client, [2]);
    broker.cli("retry mail").ok();
    assert_arrivals(&client, [0, 3]);

    for mistake in [
        "retry mail --reason rejected",
        "retry mail --max 1",
        "retry mail --code failed",
        "retry mail --to other",
        "retry orders/mail --dead",
    ] {
        broker.cli(mistake).run().exits(2);
    }
}

#[test]
fn retry_dead_moves_only_the_letters_of_the_named_queue() {
    let broker = Broker::start();
    let client = broker.client();
    shared_dead_letters(&client);

    // A limit cannot select by source, so it would move the other queue's letters.
    let refusal = broker.cli("retry mail --dead --max 1").run().failed();
    assert_contains(&refusal, "dead letters of other queues");
    broker.cli("retry mail --dead --reason expired").run();
    assert_eq!(ready(&client), [0, 0, 8]);

    broker.cli(r#"retry mail --dead --match {"id":["2"]}"#).ok();
    assert_eq!(ready(&client), [1, 0, 7]);
    broker.cli("retry mail --dead").ok();
    assert_eq!(ready(&client), [4, 0, 4]);

    broker.cli("retry billing --dead --max 1").ok();
    assert_eq!(ready(&client), [4, 1, 3]);
    broker.cli("retry billing --dead --per-second 100").ok();
    assert_eq!(ready(&client), [4, 4, 0]);
}

#[test]
fn retry_dead_of_a_dead_letter_queue_serves_all_its_sources() {
    let broker = Broker::start();
    let client = broker.client();
    shared_dead_letters(&client);

    for (command, expected) in [
        ("queue redrive dead --max 1", [0, 1, 7]),
        ("queue dead-letters dead --sequence 5 --redrive", [1, 1, 6]),
        ("retry dead --dead --sequence 2 --to mail", [2, 1, 5]),
        (
            r#"retry dead --dead --source mail --match {"id":["3"]}"#,
            [3, 1, 4],
        ),
        ("retry dead --dead", [5, 3, 0]),
    ] {
        broker.cli(command).ok();
        assert_eq!(ready(&client), expected, "{command}");
    }
}

#[test]
fn retry_runs_parked_events_through_their_subscription() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    let path = "/v1/topics/orders/subscriptions/mail";
    client.update(path, &json!({"to": {"queue": "mail"}, "paused": true}));
    publish_orders(&client, 0..6);
    client.update(path, &json!({"to": {"queue": "mail"}}));

    for (command, expected) in [
        ("retry orders/mail --sequence 3", &[2][..]),
        ("retry orders/mail --max 1", &[0]),
        ("parked redrive orders/mail --max 1", &[1]),
        ("retry orders/mail", &[3, 4, 5]),
    ] {
        broker.cli(command).ok();
        let arrived = consume(&client, "mail", expected.len());
        assert_eq!(numbers(&arrived), expected, "{command}");
    }
}

#[test]
fn the_help_lists_redo_resend_and_retry_but_no_older_command() {
    assert_contains_all(&cli("--help").ok(), &["  redo ", "  resend ", "  retry "]);

    for (parent, older) in [
        ("queue", "retry"),
        ("queue", "redrive"),
        ("queue", "rewind"),
        ("parked", "redrive"),
        ("plugin", "redo"),
    ] {
        let listing = cli(parent).arg("--help").ok();
        assert!(!listing.contains(&format!("\n  {older} ")), "{listing}");
        let own_help = cli(parent).args([older, "--help"]).ok();
        assert_contains(&own_help, &format!("Usage: millrace {parent} {older}"));
    }
    assert_contains(
        &cli("queue dead-letters --help").ok(),
        "as `retry --dead` does",
    );
}
