//! Topics that move between groups.

use std::thread;

use millrace_tests::{Broker, Cli, Client, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{BALANCING, TIMEOUT};
use crate::scene::{
    assert_in_key_order, audit, consume, get, numbered, numbers, post_all, queue, queue_with,
    relocate, subscribe, three_groups, topic,
};

fn move_topic(client: &Client, name: &str, group: u32) {
    relocate(client, &json!({"topic": name, "group": group}));
}

fn follow(client: &Client, name: &str) {
    queue_with(client, name, &json!({"kind": "fifo"}));
    subscribe(
        client,
        "t",
        name,
        &json!({"run": "from_events", "to": {"queue": name}}),
    );
}

/// What must be the same after a move.
fn view(client: &Client) -> [Value; 6] {
    [
        "events?limit=1000",
        "events?from_sequence=900&limit=1000",
        "events?id=7",
        "subscriptions/paused/parked?limit=1000",
        "subscriptions/cursor/cursor",
        "subscriptions/cursor/state?prefix=2&limit=1000",
    ]
    .map(|path| get(client, &format!("topics/t/{path}")))
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_topic_takes_everything_along_there_and_back() {
    let mut broker = three_groups();
    let client = broker.client();
    topic(&client, "t");
    follow(&client, "cursor");
    queue(&client, "later");
    subscribe(
        &client,
        "t",
        "paused",
        &json!({"paused": true, "to": {"queue": "later"}}),
    );
    // Each kind of row needs several parts.
    let batch = |at: u64| {
        (at * 500..(at + 1) * 500).map(|number| {
            let mut event = numbered(number);
            event["deduplicationid"] = number.to_string().into();
            event
        })
    };
    let publish =
        |client: &Client, at: u64| post_all(client, "topics/t", Some(&at.to_string()), batch(at));
    let first = [0, 1, 2].map(|at| {
        let end = "2100-01-01T00:00:00Z";
        let item = |it| json!({"key": format!("{at}-{it}"), "value": "v", "expires_at": end});
        let items = Vec::from_iter((0..500).map(item));
        client
            .post(
                "/v1/topics/t/subscriptions/cursor/state",
                &json!({"items": items}),
            )
            .expect(200);
        publish(&client, at)
    });
    assert_in_key_order(numbers(&consume(&client, "cursor", 1_500)));
    let before = view(&client);
    for group in [2, 3, 1, 2] {
        broker
            .client()
            .post("/v1/cluster/move", &json!({"topic": "t", "group": group}));
        if group == 3 {
            broker.kill_and_restart();
        }
        let client = broker.client();
        move_topic(&client, "t", group);
        assert_eq!(get(&client, "topics/t")["group"], group);
        assert!(view(&client) == before, "in group {group}");
        assert_eq!(publish(&client, 1), first[1]);
        assert_eq!(
            post_all(&client, "topics/t", None, batch(2))[499]["sequence"],
            1_500
        );
    }
    let client = broker.client();
    assert_eq!(publish(&client, 3)[0]["sequence"], 1_501);
    consume(&client, "cursor", 500);
    assert_eq!(
        client
            .post("/v1/topics/t/subscriptions/paused/parked/purge", &json!({}))
            .json()["purged"],
        2_000
    );
    audit(&mut broker);
}

#[test]
fn publishes_and_parks_from_other_topics_continue_during_moves() {
    let mut broker = three_groups();
    let client = broker.client();
    for name in ["t", "front", "back"] {
        topic(&client, name);
    }
    follow(&client, "cursor");
    subscribe(&client, "front", "s", &json!({"to": {"topic": "back"}}));
    subscribe(
        &client,
        "back",
        "s",
        &json!({"paused": true, "to": {"queue": "cursor"}}),
    );
    let mut count = 0;
    thread::scope(|scope| {
        let mover = scope.spawn(|| {
            for group in [2, 3, 1, 3, 2, 1] {
                move_topic(&client, "t", group);
                move_topic(&client, "back", group);
            }
        });
        while !mover.is_finished() {
            for to in ["topics/t", "topics/t", "topics/front"] {
                let results = post_all(&client, to, Some(&count.to_string()), [numbered(count)]);
                assert_eq!(results[0]["sequence"], count + 1);
            }
            count += 1;
        }
    });
    assert_in_key_order(numbers(&consume(&client, "cursor", count as usize)));
    let mut parked = 0;
    eventually("the parked events", TIMEOUT, || {
        parked += client
            .post("/v1/topics/back/subscriptions/s/parked/purge", &json!({}))
            .json()["purged"]
            .as_u64()
            .unwrap();
        parked >= count
    });
    assert_eq!(parked, count);
    audit(&mut broker);
}

#[test]
fn a_topic_never_looks_empty_while_it_moves() {
    let broker = three_groups();
    let client = broker.client();
    topic(&client, "t");
    post_all(&client, "topics/t", None, (0..3).map(numbered));
    thread::scope(|scope| {
        let mover = scope.spawn(|| (0..12).for_each(|it| move_topic(&client, "t", 1 + it % 3)));
        while !mover.is_finished() {
            let topic = get(&client, "topics/t?usage=true");
            assert_eq!(topic["counters"]["published"], 3, "{topic}");
        }
    });
}

#[test]
fn a_move_is_refused_with_its_reason() {
    let broker = three_groups();
    let client = broker.client();
    topic(&client, "t");
    queue_with(&client, "t-tx", &json!({"transactions": {}}));
    client
        .post(
            "/v1/queues/t-tx/transactions",
            &json!({"messages": [{"to": {"topic": "t"}, "event": numbered(1)}]}),
        )
        .expect(201);
    for (body, status, code) in [
        (json!({"topic": "t", "group": 2}), 409, "groups_differ"),
        (json!({"topic": "none", "group": 2}), 404, "topic_not_found"),
        (
            json!({"topic": "t", "queue": "t-tx", "group": 2}),
            422,
            "conflicting_settings",
        ),
        (
            json!({"queue": "t-tx", "partition": 1, "group": 2}),
            404,
            "queue_not_found",
        ),
        (json!({"group": 2}), 400, "missing_field"),
    ] {
        client.post("/v1/cluster/move", &body).refused(status, code);
    }
}

#[test]
fn a_backup_during_moves_restores_the_topic_and_the_partitions() {
    let (broker, folder) = (three_groups(), TempDir::new().unwrap());
    let client = broker.client();
    client.post(BALANCING, &json!({"groups": 3})).expect(200);
    topic(&client, "t");
    let config = json!({"kind": "fifo", "partitions": 3, "deduplication_by_key": true});
    queue_with(&client, "q", &config);
    subscribe(
        &client,
        "t",
        "s",
        &json!({"run": "from_events", "to": {"queue": "q"}}),
    );
    let cli = |args: &[&str]| Cli::new(args).dir(&folder).ok();
    for (count, group) in [(500, 2), (1_000, 3)] {
        let (backup, data) = (format!("backup-{group}"), format!("data-{group}"));
        post_all(
            &client,
            "topics/t",
            None,
            (count - 500..count).map(numbered),
        );
        thread::scope(|scope| {
            scope.spawn(|| move_topic(&client, "t", group));
            cli(&["backup", "--to", &backup, "--server", broker.url()]);
        });
        cli(&["restore", &backup, "--data", &data]);
        let mut restored = Broker::start_in(&folder.path().join(data));
        let client = restored.client();
        post_all(&client, "topics/t", None, [numbered(count)]);
        assert_in_key_order(numbers(&consume(&client, "q", count as usize + 1)));
        audit(&mut restored);
    }
}
