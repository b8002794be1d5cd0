//! The commands keep the settings of a newer broker, and tell them from its read-only fields.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use millrace_tests::{Broker, Client, closed_address};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{Proxy, TIMEOUT};

const SETTING: &str = "future_setting";

/// A read-only field, whose value differs in each response.
const STATUS: &str = "future_status";

/// The objects of a resource that get [`SETTING`].
const PLACES: [&str; 14] = [
    "",
    "/dead_letter",
    "/push",
    "/transactions",
    "/limits",
    "/filter",
    "/plugin",
    "/plugins/0",
    "/admission",
    "/admission/plugin",
    "/webhook",
    "/slack",
    "/remote",
    "/event",
];

/// A resource of each kind, by its path below `/v1`.
fn resources() -> Vec<(&'static str, Value)> {
    let url = format!("http://{}/", closed_address());
    let plugin = |name, config| json!({"name": name, "version": "1.0.0", "config": config});
    let rules = json!({"rules": [{"action": "remove", "paths": ["/card"]}]});
    let redactor = plugin("field-redactor", rules);
    let filler = plugin("attribute-filler", json!({"attributes": {"subject": "/a"}}));
    let webhook = json!({"scheme": "github", "secrets": ["s".repeat(32)]});
    let (to, limits) = (json!({"queue": "q"}), json!({"connections": 5}));
    let statement = json!({"effect": "allow", "actions": ["queue:get"], "resources": ["queue/q"]});
    let link = json!({
        "direction": "outbound", "local": {"topic": "t"}, "paused": true, "plugins": [redactor],
        "remote": {"urls": [url.trim_end_matches('/')], "topic": "t"}, "filter": {"tags": ["a"]},
    });
    let filter = json!({"match": {"type": ["a"]}});
    let subscription = json!({"to": to, "filter": filter, "plugin": redactor});
    let schedule = json!({"cron": "0 0 1 1 *", "to": to, "event": {"type": "a"}});
    let letters = json!({"queue": "dead", "max_receives": 3});
    vec![
        ("accounts/123456789012", json!({ "limits": limits })),
        ("policies/p", json!({"statements": [statement]})),
        ("teams/shop", json!({})),
        ("users/ann", json!({ "limits": limits })),
        ("collaborators/123456789012:bob", json!({})),
        ("queues/dead", json!({})),
        ("queues/q", json!({ "dead_letter": letters })),
        ("queues/tx", json!({"transactions": {}})),
        ("queues/hook", json!({"push": {"url": url}})),
        (
            "topics/t",
            json!({"admission": {"plugin": filler}, "webhook": webhook}),
        ),
        ("topics/t/subscriptions/s", subscription),
        ("schedules/yearly", schedule),
        ("notifiers/ops", json!({"webhook": {"url": url}})),
        ("notifiers/chat", json!({"slack": {"url": url}})),
        (
            "alarms/backlog",
            json!({"metric": "queue.ready", "threshold": 9}),
        ),
        ("links/l", link),
        ("silences/night", json!({"to": "2099-01-01T00:00:00Z"})),
    ]
}

fn scene() -> Broker {
    let broker = Broker::start();
    let client = Client::patient(broker.url(), TIMEOUT);
    for (path, config) in resources() {
        client.create(&format!("/v1/{path}"), &config);
        if path.starts_with("accounts/") {
            broker.cli("user create bob --account 123456789012").ok();
        }
    }
    broker
}

/// The broker as a later version, which shows both fields and accepts them in a request.
fn newer(broker: &Broker) -> Proxy {
    let responses = AtomicU64::new(0);
    Proxy::start(broker.url(), remove_fields, move |path, _, body| {
        let status = responses.fetch_add(1, Ordering::Relaxed);
        if path == "/openapi.json" {
            describe_fields(body["components"]["schemas"].as_object_mut().unwrap());
        } else if let Some(Value::Array(items)) = body.get_mut("items") {
            items.iter_mut().for_each(|it| add_fields(it, status));
        } else {
            add_fields(body, status);
        }
    })
}

fn add_fields(resource: &mut Value, status: u64) {
    if !resource["version"].is_u64() {
        return;
    }
    resource[STATUS] = json!(status);
    for place in PLACES {
        if let Some(Value::Object(fields)) = resource.pointer_mut(place) {
            fields.insert(SETTING.to_owned(), json!(place));
        }
    }
}

fn remove_fields(body: &mut Value) {
    match body {
        Value::Object(fields) => {
            fields.retain(|name, _| name != SETTING && name != STATUS);
            fields.values_mut().for_each(remove_fields);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_fields),
        _ => {}
    }
}

fn describe_fields(schemas: &mut serde_json::Map<String, Value>) {
    for (name, schema) in schemas {
        if let Some(properties) = schema.get_mut("properties") {
            properties[SETTING] = json!({});
            if !name.ends_with("Config") {
                properties[STATUS] = json!({});
            }
        }
    }
}

/// Asserts that each object of a configuration has the setting, with its own value.
#[track_caller]
fn assert_kept(config: &Value, what: &str) {
    for place in PLACES {
        if let Some(Value::Object(fields)) = config.pointer(place) {
            assert_eq!(fields.get(SETTING), Some(&json!(place)), "{what}: {config}");
        }
    }
}

#[test]
fn every_change_keeps_the_settings_that_the_command_does_not_know() {
    let broker = scene();
    let proxy = newer(&broker);
    let secret = NamedTempFile::new().unwrap();
    std::fs::write(&secret, "t".repeat(32)).unwrap();
    let (secret, url) = (
        secret.path().display(),
        format!("http://{}", closed_address()),
    );
    let lines = [
        "account update 123456789012 --queues 9",
        "policy update p --allow queue:ack --on queue/q",
        "team update shop --policy viewer",
        "user update ann --requests-per-second 9",
        "collaborator update 123456789012:bob --policy viewer",
        "queue update q --label team=a",
        "queue update q --max-receives 5",
        "queue update tx --transactions 30",
        "queue update hook --push-timeout-seconds 9",
        "queue pause q",
        "queue resume q",
        "queue pause hook",
        "topic update t --admission attribute-filler@1.0.0",
        &format!("topic update t --webhook stripe --webhook-secret-file {secret}"),
        r#"subscription update t s --match {"type":["b"]}"#,
        "subscription update t s --plugin field-redactor",
        "schedule update yearly --type b",
        &format!("notifier update ops --webhook {url}/new"),
        "notifier update ops --secret whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
        &format!("notifier update chat --slack {url}/new"),
        "alarm update backlog --above 10",
        &format!("link update l --tags b --plugin field-redactor@1.0.0 --url {url}"),
        "link resume l",
        "silence update night --reason upgrade",
    ];
    for line in lines {
        proxy.cli(line).ok();
        assert_kept(&proxy.last_body("PUT "), line);
    }
    // Unlike a `PUT`, this route refuses read-only fields.
    proxy.cli("alarm check backlog --above 11").ok();
    let rule = proxy.last_body("POST /v1/alarms/check");
    assert_kept(&rule, "alarm check");
    assert_eq!(rule.get(STATUS), None);
}

/// The commands of all versions rely on this.
#[test]
fn a_put_of_every_kind_accepts_the_response_of_its_get() {
    let broker = scene();
    let client = Client::patient(broker.url(), TIMEOUT);
    let mut kinds = BTreeSet::new();
    for (path, _) in resources() {
        kinds.insert(path.rsplit('/').nth(1).unwrap());
        let path = format!("/v1/{path}");
        let shown = client.read(&path);
        let stored = client.put(&path, &shown).with(200).json();
        assert_eq!(stored["version"], shown["version"], "{path}");
    }
    let export = broker.cli("config export").run().json();
    let all = export.as_object().unwrap().keys().map(String::as_str);
    let others = ["account_resources", "queue_policies", "topic_policies"];
    assert_eq!(kinds, all.filter(|it| !others.contains(it)).collect());
}

#[test]
fn an_export_and_an_import_have_unknown_settings_but_no_unknown_read_only_fields() {
    let broker = scene();
    let proxy = newer(&broker);
    let export = proxy.cli("config export").run();
    assert!(!export.stdout.contains(STATUS), "{}", export.stdout);
    let mut document = export.json();
    document
        .as_object_mut()
        .unwrap()
        .remove("account_resources");
    for (kind, configs) in document.as_object().unwrap() {
        let configs = configs.as_object().unwrap().values();
        configs.for_each(|config| assert_kept(config, kind));
    }

    let file = NamedTempFile::new().unwrap();
    let apply = |document: &Value| {
        std::fs::write(&file, document.to_string()).unwrap();
        let apply = proxy.cli("config apply --output json").arg(file.path());
        apply.run().json()["changes"].take()
    };
    assert_eq!(apply(&document), json!([]));
    document["queues"]["q"]["max_entries"] = json!(7);
    assert_eq!(apply(&document).as_array().unwrap().len(), 1);
    assert_kept(&proxy.last_body("PUT /v1/queues/q"), "config apply");

    let target = Broker::start();
    let target_proxy = newer(&target);
    let import = || {
        target_proxy
            .cli("import")
            .args(["--from", proxy.url()])
            .run()
            .text()
    };
    let first = import();
    assert!(first.contains("created "), "{first}");
    let created = target_proxy.last_body("PUT /v1/queues/q");
    assert_kept(&created, &first);
    assert_eq!(created.get(STATUS), None);
    let second = import();
    assert!(!second.contains(STATUS), "{second}");
}
