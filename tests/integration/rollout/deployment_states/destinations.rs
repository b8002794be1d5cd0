//! A version includes its destinations.

use super::*;
use crate::scene::{counter, jq, receive, settle};

const BY_SIZE: &str = r#"to(if . > 100 then "large" else "small" end)"#;

/// Publishes a large order, and returns how many messages each queue got.
fn route(client: &Client, name: &str) -> [usize; 2] {
    publish(client, name, &json!(500));
    [name, &format!("{name}-large")].map(|queue| drain(client, queue).len())
}

fn both(name: &str) -> Value {
    json!({"destinations": {"small": {"queue": name}, "large": {"queue": format!("{name}-large")}}})
}

fn end(client: &Client, path: &str, verb: &str) {
    let path = format!("{path}/deployments/latest/{verb}");
    client.post(&path, &json!({})).expect(200);
}

#[test]
fn a_new_queue_is_tried_and_rolled_back() {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), Duration::from_secs(600));
    for (name, on_trial) in [("shadow", [1, 0]), ("switch", [0, 1])] {
        let path = set_up(&client, name, ".", &json!({}));
        let (on, small, large) = (
            format!("{name}/s"),
            format!("small={name}"),
            format!("large={name}-large"),
        );
        let version = [
            "--jq",
            BY_SIZE,
            "--on",
            &on,
            "--destination",
            &small,
            "--destination",
            &large,
        ];
        let backtest = [&["plugin", "backtest"], &version[..]].concat();
        publish(&client, name, &json!(500));
        assert!(refused(&broker, &backtest).contains("queue_not_found"));
        queue(&client, &format!("{name}-large"));
        assert!(cli_stdout(&broker, &backtest).contains(&format!("from {name} to {name}-large")));
        assert_eq!(route(&client, name), [2, 0]);

        let guard = ["--mode", name, "--guard", "events=1000000"];
        cli_stdout(
            &broker,
            &[&["plugin", "deploy"], &version[..], &guard].concat(),
        );
        assert_eq!(route(&client, name), on_trial);
        assert_eq!(
            client.delete(&format!("/v1/queues/{name}-large")).status,
            409
        );
        let update = ["subscription", "update", name, "s", "--to", "shadow-large"];
        assert!(refused(&broker, &update).contains("deployment_open"));
        let exported = export(&broker)["subscriptions"][&on].take();
        assert_eq!(exported["to"] == both(name), name == "switch");
        end(&client, &path, "promote");
        assert_eq!(route(&client, name), [0, 1]);
        for (to, routed) in [(json!({"queue": name}), [1, 0]), (both(name), [0, 1])] {
            end(&client, &path, "rollback");
            assert_eq!(client.read(&path)["to"], to);
            assert_eq!(route(&client, name), routed);
        }
    }
    a_guard_compares_the_destinations(&client);
    a_rollback_keeps_a_replaced_queue_but_no_added_one(&client);
    a_rollback_restores_a_removed_destination_only_if_needed(&client);
    a_correction_can_have_a_new_id(&client);
    a_deployment_ends_a_redo_that_it_overtakes(&client);
}

fn a_guard_compares_the_destinations(client: &Client) {
    let path = set_up(client, "moved", ".", &json!({}));
    queue(client, "moved-large");
    for (drift, state, routed) in [(0, "rolled_back", [1, 0]), (100, "promoted", [0, 1])] {
        let guard = json!({"drift_percent": drift, "min_events": 1, "seconds": 1});
        let request = json!({"plugin": jq("."), "to": {"queue": "moved-large"}, "guard": guard});
        let id = client
            .post(&format!("{path}/deployments"), &request)
            .with(201)
            .json()["id"]
            .take();
        assert_eq!(route(client, "moved"), [0, 1]);
        assert_eq!(
            finished(client, &format!("{path}/deployments/{id}"))["state"],
            state
        );
        assert_eq!(route(client, "moved"), routed);
    }
}

fn a_rollback_keeps_a_replaced_queue_but_no_added_one(client: &Client) {
    for (name, routed) in [("replaced", [0, 1]), ("renamed", [0, 1]), ("added", [1, 0])] {
        let path = set_up(client, name, "{v: 1}", &json!({}));
        queue(client, &format!("{name}-large"));
        deploy(client, &path, &json!({"plugin": version(2)}));
        if name == "replaced" {
            deploy(
                client,
                &path,
                &json!({"plugin": version(3), "to": both(name)}),
            );
            deploy(
                client,
                &path,
                &json!({"plugin": version(3), "to": {"queue": "replaced-large"}}),
            );
            client
                .post(&format!("{path}/deployments/3/rollback"), &json!({}))
                .expect(200);
        }
        let to = match name {
            "added" => both(name),
            "renamed" => json!({"destinations": {"new": {"queue": "renamed-large"}}}),
            _ => json!({"queue": "replaced-large"}),
        };
        client.update(&path, &json!({"plugin": version(2), "to": to}));
        if name != "added" {
            deploy(
                client,
                &path,
                &json!({"plugin": version(3), "to": both(name)}),
            );
        }
        client
            .post(&format!("{path}/deployments/2/rollback"), &json!({}))
            .expect(200);
        assert_eq!(client.read(&path)["plugin"], version(1));
        assert_eq!(route(client, name), routed, "{name}");
    }
    assert_eq!(
        client.read("/v1/topics/renamed/subscriptions/s")["to"],
        json!({"queue": "renamed-large"})
    );
}

fn a_rollback_restores_a_removed_destination_only_if_needed(client: &Client) {
    for (name, first, routed) in [("unneeded", ".", [1, 0]), ("needed", BY_SIZE, [0, 1])] {
        let path = set_up(client, name, ".", &json!({}));
        queue(client, &format!("{name}-large"));
        let small = json!({"destinations": {"small": {"queue": name}}});
        for (plugin, to) in [
            (jq(first), both(name)),
            (version(2), both(name)),
            (version(2), small),
        ] {
            client.update(&path, &json!({"plugin": plugin, "to": to}));
        }
        end(client, &path, "rollback");
        assert_eq!(route(client, name), routed, "{name}");
    }
}

fn a_deployment_ends_a_redo_that_it_overtakes(client: &Client) {
    for name in ["redirected", "passed"] {
        let path = set_up(client, name, r#"error("x")"#, &json!({}));
        let (redo, large) = (format!("{path}/redo"), format!("{name}-large"));
        queue(client, &large);
        // A full queue keeps the redo running.
        client.update(&format!("/v1/queues/{name}"), &json!({"max_entries": 1}));
        (0..3).for_each(|it| _ = publish(client, name, &json!(it)));
        deploy(client, &path, &json!({"plugin": version(1)}));
        deploy(client, &path, &json!({"plugin": version(2)}));
        let to = json!({"queue": large});
        let from = json!({"from": {"sequence": 1}});
        client.post(&redo, &from).expect(202);
        deploy(
            client,
            &path,
            &json!({"plugin": version(2), "to": to, "mode": "shadow"}),
        );
        end(client, &path, "rollback");
        let again = client.post(&format!("{path}/deployments/latest/rollback"), &json!({}));
        assert_eq!(again.with(200).json()["unchanged"], true);
        // The redo goes on when it gets space.
        let has_message = || counter(client, name, "ready") == 1;
        eventually("a message", TIMEOUT, has_message);
        settle(client, name, "ack", &receive(client, name, 1), json!({})).expect(200);
        eventually("another message", TIMEOUT, has_message);
        if name == "passed" {
            client
                .post(&format!("{path}/deployments/2/rollback"), &json!({}))
                .expect(200);
        } else {
            deploy(client, &path, &json!({"plugin": version(3), "to": to}));
        }
        assert!(
            finished(client, &redo)
                .to_string()
                .contains("deployment_ended"),
            "{name}"
        );
        assert_eq!(drain(client, &large).len(), 0);
    }
    let path = "/v1/topics/redirected/subscriptions/s";
    let canary = json!({"plugin": version(3), "to": {"queue": "redirected"}, "mode": "canary"});
    deploy(client, path, &canary);
    let request = json!({"from": {"sequence": 1}, "with": version(3)});
    client.post(&format!("{path}/redo"), &request).expect(409);
}

fn a_correction_can_have_a_new_id(client: &Client) {
    for ids in ["same", "new"] {
        let redo = set_up(client, ids, "{v: 1}", &json!({})) + "/redo";
        publish(client, ids, &json!({}));
        let wrong = receive(client, ids, 1);
        settle(client, ids, "ack", &wrong, json!({})).expect(200);
        let request = json!({"from": {"sequence": 1}, "with": version(2), "ids": ids});
        client.post(&redo, &request).expect(202);
        assert_eq!(
            finished(client, &redo)["may_reuse_ids"] == true,
            ids == "same"
        );
        let right = receive(client, ids, 9);
        assert_eq!(
            right[0]["event"]["id"] == wrong[0]["event"]["id"],
            ids == "same"
        );
        client.post(&redo, &request).expect(202);
        assert_eq!(finished(client, &redo)["changed"], 0);
        let again = json!({"from": {"sequence": 1}, "with": version(3)});
        client.post(&redo, &again).expect(202);
        finished(client, &redo);
        assert_ne!(
            receive(client, ids, 9)[0]["event"]["id"],
            wrong[0]["event"]["id"]
        );
    }
}
