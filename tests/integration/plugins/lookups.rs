//! Tables and secret keys through the HTTP API: storage, pins, versions and limits.

mod cluster;
mod rights;
mod secrets;

use std::time::Duration;

use millrace_tests::{Broker, Client, TestResponse};
use serde_json::{Value, json};

use crate::scene::{audit, drain, publish, queue, subscribe, topic, wait_for_job};

const TIMEOUT: Duration = Duration::from_secs(60);
const ROUTE: &str = "/v1/topics/orders/subscriptions/route";
const PLAN_OF_CUSTOMER: &str = r#"{plan: lookup("customers"; .customer).plan}"#;

fn put_lines(client: &Client, path: &str, lines: &[u8]) -> TestResponse {
    let headers = [("content-type", "application/x-ndjson")];
    client.send("PUT", &format!("/v1/lookups/{path}"), &headers, lines)
}

/// Uploads the members of an object as rows.
fn put_rows(client: &Client, path: &str, rows: &Value) -> TestResponse {
    let rows = rows.as_object().unwrap().iter();
    let lines = rows.map(|(key, value)| format!("{}\n", json!({"key": key, "value": value})));
    put_lines(client, path, String::from_iter(lines).as_bytes())
}

/// Uploads a version of `customers` in which customer 007 has this plan.
fn put_customers(client: &Client, version: &str, plan: &str) {
    let path = format!("customers/versions/{version}");
    put_rows(client, &path, &json!({"007": {"plan": plan}})).expect(201);
}

fn stage(expression: &str, lookups: &Value) -> Value {
    let config = json!({"expression": expression});
    json!({"name": "jq", "version": "1.2.0", "config": config, "lookups": lookups})
}

fn route(expression: &str, lookups: &Value) -> Value {
    json!({"to": {"queue": "out"}, "plugin": stage(expression, lookups)})
}

/// The topic `orders` and the queue `out`.
fn create_ends(client: &Client) {
    topic(client, "orders");
    queue(client, "out");
}

/// Creates `orders/route`, which pins version 1 of `customers`.
fn create_route(client: &Client) {
    create_ends(client);
    put_customers(client, "1", "free");
    client.create(ROUTE, &route(PLAN_OF_CUSTOMER, &json!({"customers": "1"})));
}

fn routed_plan(client: &Client) -> Value {
    publish(client, "orders", &json!({"customer": "007"}));
    let [mut output] = drain(client, "out").try_into().unwrap();
    output["plan"].take()
}

fn deploy_pin(client: &Client, version: &str) -> TestResponse {
    let plugin = json!({"name": "jq", "version": "1.2.0", "lookups": {"customers": version}});
    client.post(&format!("{ROUTE}/deployments"), &json!({"plugin": plugin}))
}

fn finding(client: &Client, code: &str) -> Option<Value> {
    let diagnosis = client.read("/v1/diagnosis");
    let mut findings = diagnosis["findings"].as_array().unwrap().iter();
    findings.find(|finding| finding["code"] == code).cloned()
}

#[test]
fn a_version_never_changes_and_a_refused_upload_stores_nothing() {
    let mut broker = Broker::start();
    let client = broker.client();
    let path = "t/versions/1";
    let lines = "{\"key\":\"a\",\"value\":1.10}\n{\"key\":\"b\",\"value\":{\"z\":1,\"y\":2}}\n";

    let repeated = format!("{lines}{lines}");
    let problem = put_lines(&client, path, repeated.as_bytes()).refused(422, "invalid_lookup");
    assert_eq!(problem["detail"], "line 3: it repeats the key of line 1");
    put_lines(&client, path, b"").refused(422, "invalid_lookup");
    put_lines(&client, "t/versions/1?secret=true", &[b' '; 65_537])
        .refused(413, "lookup_too_large");
    client
        .put("/v1/lookups/t/versions/1", &json!({"a": 1}))
        .refused(415, "unsupported_media_type");
    client.get("/v1/lookups/t").refused(404, "lookup_not_found");

    let stored = put_lines(&client, path, lines.as_bytes()).with(201).json();
    assert_eq!(stored["rows"], 2);
    let reordered = json!({"b": 1});
    put_rows(&client, path, &reordered).refused(409, "already_exists");
    let reversed = String::from_iter(lines.split_inclusive('\n').rev());
    assert_eq!(
        put_lines(&client, path, reversed.as_bytes())
            .with(200)
            .json(),
        stored
    );
    put_rows(&client, "t/versions/2?secret=true", &json!({"a": "x"}))
        .refused(409, "already_exists");

    let client = broker.kill_and_restart();
    let download = client.get("/v1/lookups/t/versions/1?format=rows");
    assert_eq!(download.with(200).text(), lines);
    client.delete("/v1/lookups/t/versions/1").expect(204);
    assert_eq!(client.read("/v1/lookups")["items"], json!([]));
    audit(&mut broker);
}

#[test]
fn a_pin_is_part_of_a_version() {
    let broker = Broker::start();
    let client = broker.client();
    create_route(&client);
    put_customers(&client, "2", "pro");
    assert_eq!(routed_plan(&client), "free");

    deploy_pin(&client, "3").refused(404, "lookup_not_found");
    deploy_pin(&client, "2").expect(201);
    assert_eq!(routed_plan(&client), "pro");
    client
        .delete("/v1/lookups/customers/versions/2")
        .refused(409, "in_use");

    // Each event names the table that decided.
    for sequence in [1, 2] {
        let event = client.read(&format!("/v1/topics/orders/events/{sequence}?explain=true"));
        let pins = json!([format!("customers@{sequence}")]);
        assert_eq!(event["subscriptions"][0]["lookups"], pins, "{event}");
    }

    let explained = client.invoke("/v1/topics/orders/messages?explain=true", &json!({}));
    let decision = &explained["messages"][0]["subscriptions"][0];
    assert_eq!(decision["lookups"], json!(["customers@2"]), "{explained}");
    drain(&client, "out");

    // A redo of all events would give the first one the new table.
    let redo_path = format!("{ROUTE}/redo");
    let changes_from = |sequence: u64| {
        let request = json!({"from": {"sequence": sequence}, "dry_run": true});
        client.post(&redo_path, &request).expect(202);
        wait_for_job(&client, &redo_path, TIMEOUT)["lookup_changes"].take()
    };
    let update = json!([{"lookup": "customers", "from": "1", "to": "2"}]);
    assert_eq!(changes_from(1), update);
    assert_eq!(changes_from(2), Value::Null);

    // The newest upload is not the default once it has been rolled back.
    client.invoke(&format!("{ROUTE}/deployments/latest/rollback"), &json!({}));
    assert_eq!(routed_plan(&client), "free");
    let lookup = client.read("/v1/lookups/customers");
    assert_eq!(lookup["default_version"], "1");
    let user =
        json!({"topic": "orders", "subscription": "route", "version": "1", "role": "current"});
    assert_eq!(lookup["users"], json!([user]));

    // A deployment that omits the pins keeps them.
    let config = json!({"expression": format!("{PLAN_OF_CUSTOMER} | .plan += \"!\"")});
    let plugin = json!({"name": "jq", "version": "1.2.0", "config": config});
    let deployed = client.post(&format!("{ROUTE}/deployments"), &json!({"plugin": plugin}));
    deployed.expect(201);
    assert_eq!(routed_plan(&client), "free!");
}

#[test]
fn a_redrive_uses_the_current_table() {
    let broker = Broker::start();
    let client = broker.client();
    create_ends(&client);
    put_rows(&client, "customers/versions/1", &json!({"8": {}})).expect(201);
    let strict = r#"lookup("customers"; .customer) // error("unknown customer")"#;
    client.create(ROUTE, &route(strict, &json!({"customers": "1"})));
    publish(&client, "orders", &json!({"customer": "007"}));
    assert_eq!(drain(&client, "out"), [] as [Value; 0]);

    put_customers(&client, "2", "pro");
    deploy_pin(&client, "2").expect(201);
    client.invoke(&format!("{ROUTE}/parked/redrive"), &json!({}));
    assert_eq!(drain(&client, "out"), [json!({"plan": "pro"})]);
}

#[test]
fn a_forbidden_call_fails_its_event_and_never_looks_like_a_missing_row() {
    let broker = Broker::start();
    let client = broker.client();
    put_customers(&client, "1", "free");
    put_rows(&client, "other/versions/1", &json!({"007": 1})).expect(201);
    put_rows(&client, "keys/versions/1?secret=true", &json!({"a": "x"})).expect(201);

    let expression = r#"if .name then lookup(.name; "007") elif .floor then lookup_floor(.floor; "z")
        else . as $call | "text" | hmac($call.hmac; $call.key) end"#;
    let calls = [
        (json!({"name": "other"}), "does not pin"),
        (json!({"name": "keys"}), "is secret"),
        (json!({"floor": "keys"}), "is secret"),
        (json!({"hmac": "customers", "key": "007"}), "is a table"),
        (json!({"hmac": "keys", "key": "b"}), "has no key"),
    ];
    let mut cases = Vec::from_iter(
        calls
            .iter()
            .map(|(data, _)| json!({"event": {"data": data}})),
    );
    cases.push(json!({"event": {"data": {"name": "customers"}}}));
    let trial = json!({
        "config": {"expression": expression},
        "lookups": {"customers": "1", "keys": "1"},
        "cases": cases,
    });

    let tried = client.invoke("/v1/plugins/jq/versions/1.2.0/try", &trial);
    let results = tried["results"].as_array().unwrap();
    for ((_, cause), result) in calls.iter().zip(results) {
        let failure = &result["answer"]["reject"];
        assert_eq!(failure["code"], "plugin_denied", "{result}");
        assert!(
            failure["detail"].as_str().unwrap().contains(cause),
            "{result}"
        );
    }
    let allowed = &results[calls.len()]["answer"]["outputs"][0];
    assert_eq!(allowed["data"], json!({"plan": "free"}), "{tried}");
}

#[test]
fn an_earlier_jq_names_the_version_that_it_needs() {
    let broker = Broker::start();
    let client = broker.client();
    create_ends(&client);
    put_customers(&client, "1", "free");
    let earlier = |expression, lookups| {
        let mut config = route(expression, &lookups);
        config["plugin"]["version"] = json!("1.1.0");
        client.put(ROUTE, &config)
    };

    let problem = earlier(".email |= sha256", json!({})).refused(422, "plugin_refused_config");
    assert!(
        problem.to_string().contains("`jq_version: 1.2.0`"),
        "{problem}"
    );
    let problem = earlier(".email |= sha257", json!({})).refused(422, "plugin_refused_config");
    assert!(!problem.to_string().contains("jq_version"), "{problem}");
    let problem = earlier(".", json!({"customers": "1"})).refused(422, "conflicting_settings");
    assert_eq!(problem["pointer"], "/plugin/lookups");

    // Writing the pins is the consent to the shipped plugin's new import.
    earlier(".", json!({})).expect(201);
    let plugin = stage(PLAN_OF_CUSTOMER, &json!({"customers": "1"}));
    let deployment = json!({"plugin": plugin, "accept": ["data"]});
    client
        .post(&format!("{ROUTE}/deployments"), &deployment)
        .expect(201);
    assert_eq!(routed_plan(&client), "free");
}

#[test]
fn subscriptions_share_one_copy_of_a_table_that_came_in_parts() {
    let mut broker = Broker::start();
    let client = broker.client();
    create_ends(&client);
    let row = |number: u32| json!({"plan": number, "padding": "x".repeat(60_000)});
    let rows = Value::from_iter((0..80).map(|number| (format!("{number:03}"), row(number))));
    let stored = put_rows(&client, "customers/versions/1", &rows)
        .with(201)
        .json();
    assert!(stored["bytes"].as_u64() > Some(4 << 20));

    let config = route(PLAN_OF_CUSTOMER, &json!({"customers": "1"}));
    for name in ["a", "b", "c"] {
        subscribe(&client, "orders", name, &config);
    }
    let client = broker.kill_and_restart();
    publish(&client, "orders", &json!({"customer": "079"}));

    assert_eq!(drain(&client, "out"), vec![json!({"plan": 79}); 3]);
    assert_eq!(
        client.metric("millrace_lookup_memory_bytes"),
        stored["bytes"]
    );
    audit(&mut broker);
}

#[test]
fn the_doctor_names_a_lookup_with_two_versions_in_force() {
    let broker = Broker::start();
    let client = broker.client();
    create_route(&client);
    put_customers(&client, "2", "pro");
    assert_eq!(finding(&client, "lookup_versions_differ"), None);

    let config = route(PLAN_OF_CUSTOMER, &json!({"customers": "2"}));
    subscribe(&client, "orders", "other", &config);
    let found = finding(&client, "lookup_versions_differ").unwrap();
    assert_eq!(found["name"], "customers");
    assert_eq!(found["evidence"]["names"], json!(["1", "2"]));
}

#[test]
fn the_old_admission_of_an_open_change_keeps_its_plugin_and_its_table() {
    let broker = Broker::start();
    let client = broker.client();
    create_ends(&client);
    put_customers(&client, "1", "free");
    let admission = json!({"plugin": stage(PLAN_OF_CUSTOMER, &json!({"customers": "1"}))});
    client.update("/v1/topics/orders", &json!({"admission": admission}));
    let paused = json!({"to": {"queue": "out"}, "run": "from_events", "paused": true});
    client.create(ROUTE, &paused);
    publish(&client, "orders", &json!({"customer": "007"}));

    // The change stays open until the cursor has passed the event.
    let mut changed = paused;
    changed["filter"] = json!({"match": {"type": ["order"]}});
    let members = json!([
        {"topic": "orders", "config": {}},
        {"topic": "orders", "subscription": "route", "config": changed},
    ]);
    client
        .post("/v1/changes", &json!({"members": members}))
        .expect(201);
    for path in [
        "/v1/lookups/customers/versions/1",
        "/v1/plugins/jq/versions/1.2.0",
    ] {
        client.delete(path).refused(409, "in_use");
    }
}

#[test]
fn format_5_has_no_lookups() {
    let broker = Broker::start_with_flags(&["--format-version-max", "5"]);
    let client = broker.client();
    create_ends(&client);

    put_rows(&client, "t/versions/1", &json!({"a": 1})).refused(409, "upgrade_first");
    client
        .put(ROUTE, &route(".", &json!({})))
        .refused(409, "upgrade_first");
    let statement = json!({"effect": "allow", "actions": ["lookup:use"], "resources": ["*"]});
    client
        .put("/v1/policies/p", &json!({"statements": [statement]}))
        .refused(409, "upgrade_first");

    // An earlier command takes the newest jq that the broker lists.
    let shipped = client.read("/v1/plugins?prefix=jq")["shipped"].take();
    assert_eq!(
        shipped.as_array().unwrap().last().unwrap()["version"],
        "1.1.0"
    );
}
