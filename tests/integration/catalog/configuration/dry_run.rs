//! A dry run refuses what `config apply` refuses, accepts the rest, and changes nothing.

use millrace_tests::{Broker, assert_contains};
use serde_json::{Value, json};

use super::{apply, export, file, path, run};
use crate::scene::{SHOP, queue, queue_with, shipped, subscribe, topic, upload};

/// One resource for each kind of refusal, beside good ones that they depend on.
fn mixed_file() -> Value {
    let redactor = |config| json!({"name": "redactor", "version": "1.0.0", "config": config});
    let dead_letter = |queue| json!({"dead_letter": {"queue": queue, "max_receives": 3}});
    let to = json!({"queue": "good"});
    json!({
        "accounts": {"12": {}},
        "queues": {
            "good": dead_letter("later"),
            "later": {},
            "field": {"visibility_secs": 5},
            "range": {"visibility_seconds": 999_999},
            "no/name": {},
            "old": {"kind": "fifo"},
            "cycle-a": dead_letter("cycle-b"),
            "cycle-b": dead_letter("cycle-a"),
            "secret": {"push": {"url": "https://hook.invalid", "secrets": ["short"]}},
        },
        "topics": {"t": {}, "u": {}, "schema": {"schema": {"type": 5}}},
        "subscriptions": {
            "t/good": {"to": to, "plugin": redactor(json!({"rules": []}))},
            "t/missing": {"to": {"queue": "nowhere"}},
            "t/refused": {"to": {"queue": "range"}},
            "t/plugin": {"to": to, "plugin": redactor(json!({"rules": 5}))},
            "t/u": {"to": {"topic": "u"}},
            "u/t": {"to": {"topic": "t"}},
        },
        "schedules": {"cron": {"cron": "never", "to": to}},
        "notifiers": {"slack": {"slack": {}}},
        "alarms": {"alarm": {"metric": "queue.ready", "threshold": 9, "notify": ["slack"]}},
        "users": {"user": {"teams": ["nobody"]}},
        "queue_policies": {"nowhere": {"statements": []}},
        "account_resources": {SHOP: {"queues": {"homeless": {}}}},
    })
}

#[test]
fn a_dry_run_reports_the_same_refusals_as_the_real_run() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "old");
    upload(&client, "redactor", &shipped("field-redactor")).expect(201);
    let audit = || client.read("/v1/audit");
    let before = (export(&broker), audit());
    let text = mixed_file().to_string();
    let dry = apply(&broker, &text, &["--dry-run"]);
    assert_eq!((export(&broker), audit()), before);
    let real = apply(&broker, &text, &[]);
    assert_eq!((dry.code, real.code), (Some(1), Some(1)), "{}", dry.stderr);
    // Only the summaries differ.
    let summary = ["nothing was changed", "all other changes were applied"];
    assert_eq!(dry.stderr.replace(summary[0], summary[1]), real.stderr);
    let names = "12 field range no/name cycle-a cycle-b secret schema t/missing t/refused \
                 t/plugin u/t cron slack alarm user nowhere homeless";
    for name in names.split(' ') {
        let refusal = format!("create {name}: ");
        assert!(dry.stderr.contains(&refusal), "{name}: {}", dry.stderr);
    }
    assert!(dry.stderr.contains("change old: "), "{}", dry.stderr);
    client.get("/v1/topics/t/subscriptions/good").expect(200);
}

#[test]
fn a_dry_run_follows_deletions_and_the_rights_of_the_caller() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    topic(&client, "t");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    let mut fewer = export(&broker);
    fewer["queues"] = json!({});
    let used = apply(&broker, &fewer.to_string(), &["--dry-run", "--prune"]);
    assert!(used.stderr.contains("in_use"), "{}", used.stderr);
    let all = apply(&broker, "{}", &["--dry-run", "--prune"]).json();
    assert_eq!(all["changes"].as_array().unwrap().len(), 3);
    client.get("/v1/topics/t/subscriptions/s").expect(200);

    let reader = json!({"statements": [{"actions": ["*:list", "*:get"], "resources": ["*"]}]});
    client.create("/v1/policies/reader", &reader);
    let ann = json!({"policies": ["reader"]});
    client.create("/v1/users/ann", &ann);
    let key = client.post("/v1/users/ann/keys", &json!({})).json();
    let new = file(r#"{"queues": {"new": {}}}"#);
    let arguments = ["config", "apply", path(&new), "--dry-run"];
    let refused = run(broker.url(), &arguments, key["token"].as_str());
    assert_contains(&refused.stderr, "create new: ");
    assert!(refused.stderr.contains("forbidden"), "{}", refused.stderr);
}

#[test]
fn the_route_runs_only_configuration_requests_and_is_bounded() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"delay_seconds": 1}));
    let put = |path: &str, body| json!({"method": "PUT", "path": path, "body": body});
    let delete = |path: &str| json!({"method": "DELETE", "path": path});
    let requests = [
        put("/v1/queues/q", json!({"delay_seconds": 1})),
        put("/v1/queues/q", json!({})),
        delete("/v1/queues/q/messages/1"),
        delete("/v1/cluster/members/1"),
        put("not a path", json!({})),
        delete("/v1/queues/q"),
        delete("/v1/queues/q"),
    ];
    let results = client.invoke("/v1/dry-run", &json!({ "requests": requests }))["results"].take();
    let results = results.as_array().unwrap().iter();
    let summary = results.map(|it| it["problem"].get("code").unwrap_or(&it["changed"]).clone());
    let expected = json!([
        false,
        true,
        "not_found",
        "not_found",
        "invalid_value",
        true,
        "queue_not_found"
    ]);
    assert_eq!(summary.collect::<Value>(), expected);
    assert_eq!(client.get("/v1/queues/q").json()["delay_seconds"], 1);
    let too_many = json!({ "requests": vec![delete("/"); 20_001] });
    let response = client.post("/v1/dry-run", &too_many);
    response.refused(409, "limit_reached");
}

#[test]
fn a_file_that_would_be_misread_is_refused_as_a_whole() {
    let broker = Broker::start();
    let long = "123456789012345678901";
    let filter = format!(r#"{{"t/s": {{"filter": {{"match": {{"id": [{long}]}}}}}}}}"#);
    let plugin = r#"{"t/s": {"plugin": {"config": {"rate": 0.12345678901234567890}}}}"#;
    for (member, value, cause) in [
        ("topics", r#"{"t": {}, "t": {}}"#, r#""t" appears twice"#),
        ("queues", "{}", r#""queues" appears twice"#),
        ("users", r#"{"u": {"teams": [], "teams": []}}"#, "twice"),
        ("subscriptions", filter.as_str(), long),
        ("subscriptions", plugin, "would be rounded"),
        (
            "topics",
            r#"{"t": {"schema": {"const": 1e-400}}}"#,
            "1e-400",
        ),
        ("subscriptions", r#"{"s": {}}"#, "TOPIC/NAME"),
        ("topics", r#"{"t": null}"#, "must be an object"),
        ("account_resources", r#"{"shop": {}}"#, "12 digits"),
    ] {
        let text = format!(r#"{{"queues": {{"q": {{}}}}, "{member}": {value}}}"#);
        let refused = apply(&broker, &text, &[]);
        assert_eq!(refused.code, Some(2), "{text}: {}", refused.stderr);
        assert!(refused.stderr.contains(cause), "{}", refused.stderr);
    }
    assert_eq!(export(&broker)["queues"], json!({}));
    let schema = r#"{"enum":[18446744073709551615,-9223372036854775807,0.30000000000000004]}"#;
    let text = format!(r#"{{"topics": {{"t": {{"schema": {schema}}}}}}}"#);
    apply(&broker, &text, &[]).json();
    assert_eq!(export(&broker)["topics"]["t"]["schema"].to_string(), schema);
}
