//! `apply` rolls a changed version out, and the broker runs the steps.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use millrace_tests::{Client, Cluster, assert_contains, assert_contains_all, eventually};
use serde_json::{Value, json};

use super::{BY_SIZE, Checkout, publish_orders, shop, totals, writes};
use crate::scene::receive_with;

const QUICK: &str = "rollout: {steps: [50, 100], guard: {seconds: 1}}\n";

/// Sets its flag when a test's main thread ends, also by a panic.
struct Stop<'s>(&'s AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Acks what a queue has, and returns the totals.
fn work(client: &Client, queue: &str) -> Vec<u64> {
    let messages = receive_with(
        client,
        queue,
        &json!({"max": 100, "visibility_seconds": 600}),
    );
    let receipts = Value::from_iter(messages.iter().map(|it| it["receipt"].clone()));
    if !messages.is_empty() {
        client
            .post(
                &format!("/v1/queues/{queue}/ack"),
                &json!({ "receipts": receipts }),
            )
            .expect(200);
    }
    messages
        .iter()
        .map(|it| it["event"]["data"]["total"].as_u64().unwrap())
        .collect()
}

fn work_both(client: &Client) -> Vec<u64> {
    [work(client, "large"), work(client, "small")].concat()
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn on_three_nodes_a_bad_version_is_rolled_back_without_harm_and_stays_out() {
    let cluster = Cluster::start(3);
    let project = Checkout::new(&cluster.url(1), &(shop("1000") + QUICK));
    project.run("apply").ok();
    let (client, producer) = (cluster.client(2), Client::retrying(&cluster.url(3)));
    publish_orders(&client, totals(0..20));
    let (is_over, published) = (AtomicBool::new(false), AtomicU64::new(20));
    let mut handled = thread::scope(|scope| {
        let _stop = Stop(&is_over);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                // The backtest must pass, so only events during the trial have what breaks it.
                let is_tried = producer.read(BY_SIZE)["canary"].is_object();
                let first = published.fetch_add(10, Ordering::Relaxed);
                publish_orders(
                    &producer,
                    (first..first + 10).map(
                        |total| json!({"total": total, "limit": if is_tried { "x" } else { "9" }}),
                    ),
                );
                thread::sleep(Duration::from_millis(100));
            }
        });
        let worker = scope.spawn(|| {
            let (client, mut handled) = (Client::retrying(&cluster.url(2)), Vec::new());
            while !is_over.load(Ordering::Relaxed) {
                handled.extend(work_both(&client));
                thread::sleep(Duration::from_millis(100));
            }
            handled
        });
        project.edit(&(shop("(.limit // 9 | tonumber)") + QUICK));
        assert_contains_all(
            &project.run("apply").exits(3).text(),
            &["canary at 50 %", "rolled back by broker: it failed"],
        );
        let (before, deployment) = (
            writes(&client),
            client.read(&format!("{BY_SIZE}/deployments/latest")),
        );
        assert_contains(
            &project.run("apply").exits(3).text(),
            "is not deployed again",
        );
        assert_eq!(writes(&client), before);
        assert_eq!(
            client.read(&format!("{BY_SIZE}/deployments/latest"))["id"],
            deployment["id"]
        );
        project.edit(&(shop("100") + QUICK));
        assert_contains_all(
            &project.run("apply").ok(),
            &["canary at 50 %", "handles all events"],
        );
        is_over.store(true, Ordering::Relaxed);
        worker.join().unwrap()
    });
    let published = published.into_inner();
    eventually("all orders", Duration::from_secs(60), || {
        handled.extend(work_both(&client));
        handled.len() as u64 >= published
    });
    assert_eq!(BTreeSet::from_iter(handled), (0..published).collect());
    assert_eq!(
        client.read(&format!("{BY_SIZE}/parked"))["items"],
        json!([])
    );
    project.assert_in_sync();
}

#[test]
fn with_traffic_the_default_is_a_canary_that_outlasts_the_command() {
    let (broker, project) = Checkout::applied(&shop("1000"));
    let client = broker.client();
    publish_orders(&client, totals(0..200));
    let moved = |limit| {
        shop(limit)
            .replace("large: {}", "huge: {}")
            .replace("large: large", "large: huge")
    };
    project.edit(&moved("100"));
    let started = project
        .run("apply --wait 0 --reason cheaper")
        .exits(4)
        .text();
    assert_contains_all(
        &started,
        &[
            "canary 10 %, 50 %, 100 %; rolls back if over 1 % fail",
            "queue large is not deleted yet",
        ],
    );
    let latest = client.read(&format!("{BY_SIZE}/deployments/latest"));
    assert_eq!(
        (&latest["reason"], &latest["fallback"]),
        (&json!("cheaper"), &json!(true))
    );
    let before = writes(&client);
    assert_contains(
        &project.run("apply --wait 0").exits(4).stdout,
        "is being rolled out: canary at 10 %",
    );
    assert_eq!(writes(&client), before);
    // A newer version replaces the project's own trial.
    project.edit(&moved("150"));
    assert_contains(
        &project.run("apply --wait 0").exits(4).stdout,
        "the open trial ends",
    );
    project.run("plugin promote orders/by-size").ok();
    assert_contains(&project.run("apply").ok(), "deleted queue large");
    project.assert_in_sync();
    // After a rollback by hand, only a word of the operator deploys it again.
    project.run("queue create large").ok();
    project.run("plugin rollback orders/by-size").ok();
    project.run("apply").exits(3);
    project
        .run("apply --wait 0 --overwrite subscription/orders/by-size")
        .exits(4);
}

#[test]
fn a_new_subscription_gets_no_event_of_the_old_admission() {
    let file = |removed: &str, subscriptions: &str| {
        format!(
            "project: p\nrollout: {{steps: [10, 100]}}\nqueues: {{q: {{}}}}
topics: {{orders: {{admission: {{jq: 'del({removed})'}}}}}}\nsubscriptions: {{{subscriptions}}}"
        )
    };
    let (broker, project) = Checkout::applied_at_format_5(&file(".a", ""));
    let client = broker.client();
    let order = || std::iter::repeat_n(json!({"a": 1, "b": 2, "c": 3}), 3);
    publish_orders(&client, order());
    project.edit(&file(".b", ""));
    let started = project.run("apply --wait 0").exits(4).text();
    assert_contains_all(&started, &["3 lose /b", "has had 0 of 20 events"]);
    let vendor = "orders/vendor: {to: {queue: q}}";
    project.edit(&file(".b", vendor));
    assert_contains(&project.run("apply").exits(4).stderr, "still on trial");
    project.edit(&file(".c", vendor));
    assert_contains(&project.run("apply").ok(), "switch, together with");
    publish_orders(&client, order());
    let messages = receive_with(&client, "q", &json!({"max": 10}));
    let data = Vec::from_iter(messages.iter().map(|it| it["event"]["data"].clone()));
    assert_eq!(data, vec![json!({"a": 1, "b": 2}); 3]);
    project.edit(&file(".d", vendor));
    assert_contains(&project.run("plan").ok(), "CANNOT be checked");
}

#[test]
fn with_few_partition_keys_the_default_is_a_guarded_switch() {
    let (broker, project) = Checkout::applied(&shop("1000"));
    let event = |at: u32| {
        json!({"specversion": "1.0", "id": at.to_string(), "source": "/", "type": "order",
            "partitionkey": (at % 3).to_string(), "data": {"total": 1}})
    };
    let batch = Value::from_iter((0..200).map(event));
    let path = "/v1/topics/orders/messages";
    let client = broker.client();
    client.post_batch(path, &batch).expect(200);
    project.edit(&shop("100"));
    let started = project.run("apply --wait 0").exits(4).stdout;
    assert_contains_all(
        &started,
        &["rollout: guarded switch", "all 3 partition keys"],
    );
    assert_eq!(client.read(BY_SIZE)["canary"]["fallback"], true);
}

#[test]
fn the_versions_before_a_new_subscription_switch_first_across_topics() {
    let file = |jq: &str, reader: &str| {
        format!(
            "project: p\nrollout: {{steps: [10, 100]}}\nqueues: {{q: {{}}}}
topics: {{orders: {{admission: {{jq: '{jq}'}}}}, all: {{}}}}
subscriptions: {{orders/on: {{jq: '{jq}', to: {{topic: all}}}}, {reader}}}"
        )
    };
    let (_broker, project) = Checkout::applied_at_format_5(&file(".", ""));
    project.edit(&file("del(.card)", "all/vendor: {to: {queue: q}}"));
    let done = [
        "changed topic orders",
        "changed subscription orders/on",
        "created subscription all/vendor",
    ];
    assert_eq!(project.json("apply --wait 0", 0)["done"], json!(done));
}

#[test]
fn a_shadow_of_one_subscription_is_ended_as_a_change_and_needs_no_redo() {
    let (_broker, project) = Checkout::applied(&shop("1000"));
    project.edit(&(shop("100") + "rollout: {mode: shadow}\n"));

    let started = project.run("apply --wait 0").exits(4).text();
    let hint = started.split('`').nth(1);
    let hint = hint.expect("a hint");
    assert!(hint.starts_with("millrace promote"), "{started}");

    let number = hint.split(' ').find(|word| word.parse::<u64>().is_ok());
    let rolled_back = project.run(&format!("rollback {}", number.unwrap())).ok();
    assert_contains(&rolled_back, "rolled back");
    assert!(!rolled_back.contains("redo"), "{rolled_back}");
}

#[test]
fn an_accepted_objection_in_the_file_does_not_stop_the_deployment_of_one_subscription() {
    let (_broker, project) = Checkout::applied(&shop("1000"));
    project.edit(&(shop("100") + "rollout: {accept: [outage, 'mixed:orders/by-size']}\n"));
    project.run("apply").ok();
    project.assert_in_sync();

    project.edit(&(shop("10") + "rollout: {accept: [outaeg]}\n"));
    assert_contains(&project.run("apply").exits(2).stderr, "invalid_value");
}
