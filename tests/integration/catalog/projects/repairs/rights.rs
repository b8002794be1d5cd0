//! A redo corrects what its caller may, and records each queue with its counts.

use millrace_tests::{Broker, assert_contains};
use serde_json::{Value, json};

use crate::catalog::projects::redos::{await_ready, force};
use crate::catalog::projects::{Checkout, publish_kind, routed, viewer};
use crate::scene::create_token;

/// A rolled-back leak, which has reached the subscriptions `next/a` and `next/b`.
fn leak() -> (Broker, Checkout) {
    let file = |rule: &str| {
        let feeder = format!("orders/on: {{jq: '{rule}', to: {{topic: next}}}}");
        routed(&[
            &feeder,
            "next/a: {to: {queue: a}}",
            "next/b: {to: {queue: b}}",
        ])
    };
    let (broker, project) = Checkout::applied(&file("del(.card)"));
    force(&project, &file("."));
    publish_kind(&broker.client(), "order", 3);
    await_ready(&broker.client(), [3, 3, 0]);
    project.run("rollback").ok();
    (broker, project)
}

/// Returns the token of a user who may only redrive one subscription.
fn redriver(broker: &Broker, name: &str, subscription: &str) -> String {
    let client = broker.client();
    let resources = [format!("subscription/{subscription}")];
    let allow =
        json!({"effect": "allow", "actions": ["subscription:redrive"], "resources": resources});
    client.create(
        &format!("/v1/policies/{name}"),
        &json!({"statements": [allow]}),
    );
    client.create(&format!("/v1/users/{name}"), &json!({"policies": [name]}));
    create_token(&client, name)
}

#[test]
fn each_team_redoes_its_own_subscriptions() {
    let (broker, project) = leak();
    let client = broker.client();
    let path = "/v1/changes/2/redo";
    let stranger = client.with_token(&redriver(&broker, "eve", "other/s"));
    stranger
        .post(path, &json!({"partial": true}))
        .fails(404, "change_not_found");

    let token = redriver(&broker, "ann", "next/a");
    let ann = client.with_token(&token);
    ann.post(path, &json!({})).expect(403);
    for option in [
        json!({"destroy": ["queue/a"]}),
        json!({"admission": "skip"}),
    ] {
        let mut request = option;
        request["partial"] = json!(true);
        ann.post(path, &request).expect(403);
    }

    let command = project
        .command("redo 2 --output json")
        .env("MILLRACE_TOKEN", &token);
    let results: Value = serde_json::from_str(&command.run().ok()).unwrap();
    let own = json!([{"queue": "a", "sent": 3, "retracted": 3, "consumed": 0}]);
    assert_eq!(results["queues"], own);
    assert_eq!(results["unknown"][0]["reason"], "forbidden");

    let bob = client.with_token(&redriver(&broker, "bob", "next/b"));
    let step = bob.post(path, &json!({"partial": true})).with(200).json();
    assert_eq!(json!([step["changed"], step["unknown"]]), json!([3, []]));
}

#[test]
fn a_dry_run_promises_no_deletion_from_a_protected_queue() {
    let (broker, _project) = leak();
    let client = broker.client();
    let allow = json!({"effect": "allow", "actions": ["*"], "resources": ["*"]});
    let deny = json!({"effect": "deny", "actions": ["queue:purge"], "resources": ["queue/a"]});
    let ann = client.with_token(&viewer(&client, "ann", &json!([allow, deny])));

    for dry_run in [true, false] {
        let request = json!({"partial": true, "dry_run": dry_run});
        let step = ann.post("/v1/changes/2/redo", &request).with(200).json();
        let corrected = json!([{"queue": "b", "sent": 3, "retracted": 3, "consumed": 0}]);
        assert_eq!(step["queues"], corrected);
        assert_eq!(step["unknown"][0]["reason"], "forbidden");
    }
}

#[test]
fn the_audit_log_the_change_and_the_log_show_each_queue_of_a_redo() {
    let (broker, project) = leak();
    let client = broker.client();
    let ann = client.with_token(&redriver(&broker, "ann", "next/*"));
    ann.post("/v1/changes/2/redo", &json!({"partial": true}))
        .expect(200);

    let counts = json!([
        {"queue": "a", "sent": 3, "retracted": 3},
        {"queue": "b", "sent": 3, "retracted": 3},
    ]);
    let audit = client.read("/v1/audit");
    for (name, counts) in ["a", "b"].into_iter().zip(counts.as_array().unwrap()) {
        let resource = format!("subscription/next/{name}");
        let mut records = audit["items"].as_array().unwrap().iter();
        let record = records
            .find(|record| record["resource"] == resource)
            .unwrap();
        assert_eq!(record["user"], "ann");
        assert_eq!(record["redo"], json!({"change": 2, "queues": [counts]}));
    }
    assert_contains(&project.run("audit").ok(), "b: 3 sent, 3 retracted");

    let redone = client.read("/v1/changes/2")["redone"].take();
    assert_eq!(
        json!([redone["by"], redone["queues"]]),
        json!(["ann", counts])
    );
    assert_contains(
        &project.run("changes 2").ok(),
        " by ann\n  queue  sent  retracted\n  a ",
    );
    assert_contains(&broker.log(), "a redo has corrected a queue");

    // The counts are part of the chain of hashes.
    project.run("audit --save audit.jsonl").ok();
    millrace_tests::cli("check audit.jsonl")
        .dir(project.dir.path())
        .run()
        .ok();
}
