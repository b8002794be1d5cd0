//! `config export --project` writes a file that describes its broker.

use millrace_tests::{Broker, assert_contains_all, closed_address};
use serde_json::{Value, json};

use super::{Checkout, SECRET};
use crate::scene::{BANK, SHOP, jq};

/// One resource of every kind, with secrets where a kind has them.
fn everything() -> Value {
    let url = format!("http://{}", closed_address());
    let push =
        json!({"url": url, "paused": true, "secrets": [SECRET], "headers": {"x-key": "hidden"}});
    let allows =
        |action: &str| json!({"statements": [{"principals": ["team/ops"], "actions": [action]}]});
    let to = json!({"destinations": {"a": {"queue": "work"}, "b": {"topic": "all"}}});
    json!({
        "accounts": {SHOP: {}},
        "policies": {"web": {"statements": [{"actions": ["topic:publish"], "resources": ["*"]}]}},
        "teams": {"ops": {}},
        "users": {"ann": {"policies": ["web"], "teams": ["ops"]}},
        "collaborators": {format!("{BANK}:bob"): {}},
        "queues": {
            "work": {"retention_seconds": null, "dead_letter": {"queue": "zombies", "max_receives": 3}},
            "zombies": {"labels": {"country": "no", "since": "1.10"}},
            "hook": {"push": push},
        },
        "topics": {
            "all": {"schema": {"type": "object"}, "webhook": {"scheme": "github", "secrets": ["hidden"]}},
            "orders": {"admission": {"plugin": jq("del(.card)"), "then": [jq("# two\n.\n")]}},
        },
        "queue_policies": {"work": allows("queue:send")},
        "topic_policies": {"all": allows("topic:publish")},
        "subscriptions": {"orders/route": {"plugin": jq("# it's a\nto(\"a\")"), "to": to, "filter": {"tags": ["t"]}}},
        "schedules": {"tick": {"cron": "0 0 1 1 *", "to": {"queue": "work"},
            "event": {"specversion": "1.0", "type": "tick"}}},
        "notifiers": {"people": {"webhook": {"url": url, "secrets": [SECRET]}}},
        "alarms": {"backlog": {"metric": "queue.ready", "threshold": 9, "notify": ["people"]}},
        "silences": {"quiet": {"alarm": "backlog", "to": "2999-01-01T00:00:00Z"}},
        "links": {"out": {"direction": "outbound", "local": {"topic": "orders"}, "paused": true,
            "remote": {"urls": [url], "topic": "far", "credentials": {"token": "hidden"}}}},
        "account_resources": {SHOP: {"queues": {"theirs": {}}}},
    })
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn an_exported_project_with_every_kind_is_in_sync_here_and_rebuilds_elsewhere() {
    let (first, second) = (Broker::start(), Broker::start());
    let project = Checkout::new(first.url(), "");
    project.write("all.json", everything().to_string());
    project.run("config apply all.json").ok();
    let before = project.run("config export").json();
    assert!(
        before
            .as_object()
            .unwrap()
            .values()
            .all(|it| *it != json!({})),
        "{before}"
    );
    let file = project.run("config export --project shop").ok();
    assert_contains_all(&file, &["jq: |-", "retention_seconds: null", "a: work"]);
    assert!(
        !file.contains("hidden") && !file.contains("visibility_seconds"),
        "{file}"
    );
    project.edit(&file);
    let plan = project.json("plan --check", 0);
    assert_eq!(
        (&plan["changes"], plan["adopted"].as_array().unwrap().len()),
        (&json!([]), 19)
    );
    project.run("apply").ok();
    project.assert_in_sync();
    assert_eq!(project.run("config export").json(), before);
    assert_eq!(
        first.client().get("/v1/topics/all").json()["webhook_secrets"],
        1
    );
    let other = project.run("config export --project other");
    assert_eq!(other.stdout, "project: other\n");

    let copy = Checkout::new(second.url(), &file);
    copy.run("apply").ok();
    copy.assert_in_sync();
    assert_eq!(copy.run("config export").json(), before);
    copy.edit("project: shop");
    copy.run("apply --destroy link/out").ok();
    let left = copy.run("config export").json();
    assert!(
        left.as_object()
            .unwrap()
            .values()
            .all(|it| *it == json!({})),
        "{left}"
    );
}

/// The broker's own validator checks the schema, as the schema of a topic.
#[test]
fn the_schema_accepts_a_project_and_refuses_a_misspelled_field() {
    let broker = Broker::start();
    let schema = millrace_tests::cli("config schema").run().json();
    let client = broker.client();
    client.create("/v1/topics/files", &json!({ "schema": schema }));
    let mut file = everything();
    file["project"] = json!("shop");
    file["rollout"] = json!({"steps": [5, 100], "guard": {"seconds": {"$var": "seconds"}}});
    file["queues"]["hook"]["push"]["secrets"] = json!([{"$env": "KEY"}]);
    file["topics"]["orders"]["admission"] = json!([{"jq": "."}, {"wasm": "a.wasm"}]);
    file["subscriptions"]["all/s"] =
        json!({"jq": {"$file": "a.jq"}, "destinations": {"a": "work"}});
    file["tests"] =
        json!([{"publish": [{"topic": "all", "data": 1}], "expect": {"work": [{"data": 1}]}}]);
    client.post("/v1/topics/files/messages", &file).expect(200);
    file["queues"]["work"]["visibility_secs"] = json!(5);
    client
        .post("/v1/topics/files/messages", &file)
        .refused(422, "schema_violation");
}
