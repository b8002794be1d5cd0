//! Invalid, malicious and unsigned plugins are refused, and a version never changes.

use millrace_tests::{Broker, Client};
use serde_json::json;

use crate::scene::{drain, moody_text, publish, queue, shipped, topic, upload, upload_version};

/// The broker refuses the component as invalid, and goes on. Returns the reason.
#[track_caller]
fn refused(client: &Client, component: &[u8]) -> String {
    let problem = upload(client, "hostile", component).refused(422, "invalid_component");
    client
        .get("/v1/plugins/hostile")
        .refused(404, "plugin_not_found");
    client.get("/readyz").expect(200);
    problem["detail"].as_str().expect("a sentence").to_owned()
}

fn text(component: &str) -> Vec<u8> {
    wat::parse_str(component).expect("right text")
}

#[test]
fn an_upload_that_is_no_plugin_is_refused() {
    let broker = Broker::start();
    let client = broker.client();
    refused(&client, b"");
    refused(&client, b"not wasm at all");
    refused(&client, b"\0asm");
    refused(&client, &text("(module)"));
    refused(&client, &text("(component)"));
    let whole = shipped("content-router");
    refused(&client, &whole[..whole.len() / 2]);
    refused(&client, &whole[..whole.len() - 1]);
    let mut damaged = whole;
    let middle = damaged.len() / 2;
    damaged[middle..middle + 64].fill(0xff);
    refused(&client, &damaged);
}

#[test]
fn imports_that_are_not_given_are_refused_by_name() {
    let broker = Broker::start();
    let client = broker.client();
    let component = text(
        r#"(component
            (import "wasi:keyvalue/store@0.2.0" (instance
                (export "get-keys" (func (result (list string)))))))"#,
    );
    let problem = upload(&client, "hostile", &component).refused(422, "invalid_component");
    let detail = problem["detail"].as_str().expect("a sentence");
    assert!(detail.contains("wasi:keyvalue/store"), "{detail}");
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_component_that_loops_or_grows_in_its_start_is_stopped_by_its_limits() {
    let broker = Broker::start();
    let client = broker.client();
    for (start, limit) in [
        ("(loop (br 0))", "the plugin exceeded its"),
        (
            "(loop (drop (memory.grow (i32.const 1000))) (br 0))",
            "the plugin exceeded its",
        ),
        (
            "(drop (memory.grow (i32.const 60000))) unreachable",
            "exceeded its memory limit",
        ),
        ("unreachable", "unreachable"),
    ] {
        // A whole plugin: any other component is refused before it starts.
        let describe = r#"(func (export "describe") (result i32)"#;
        let starting = format!("(func $start {start}) (start $start) {describe}");
        let reason = refused(&client, &text(&moody_text().replace(describe, &starting)));
        assert!(reason.contains(limit), "{start}: {reason}");
    }
}

#[test]
fn a_component_of_a_hundred_megabytes_is_refused_and_takes_no_memory() {
    let broker = Broker::start();
    let client = broker.client();
    let huge = vec![0; 100 * 1024 * 1024];
    upload(&client, "huge", &huge).refused(413, "component_too_large");
    client.get("/readyz").expect(200);
}

#[test]
fn a_version_never_changes() {
    let broker = Broker::start();
    let client = broker.client();
    let router = shipped("content-router");
    let created = upload(&client, "p", &router).with(201).json();
    assert_eq!(created["world"], "router", "{created}");
    let fields = [
        "name",
        "version",
        "digest",
        "imports",
        "description",
        "config_schema",
        "destinations",
    ];
    for field in fields {
        assert!(!created[field].is_null(), "no {field}: {created}");
    }
    assert_eq!(upload(&client, "p", &router).with(200).json(), created);
    upload(&client, "p", &shipped("field-redactor")).refused(409, "already_exists");
    upload_version(&client, "p", "2.0.0", &shipped("field-redactor")).expect(201);
    let path = "/v1/plugins/p/versions/1.0.0";
    assert_eq!(client.read(path)["digest"], created["digest"]);
    let bytes = client.get(&format!("{path}?format=wasm")).with(200);
    assert_eq!(bytes.header("content-type"), Some("application/wasm"));
    assert!(bytes.body == router, "the bytes as they were uploaded");
    client.get("/v1/plugins/p").expect(200);
    assert_eq!(
        client.read("/v1/plugins")["items"].as_array().map(Vec::len),
        Some(1)
    );
}

#[test]
fn a_wrong_configuration_is_refused_with_pointers_into_it() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    upload(&client, "p", &shipped("content-router")).expect(201);
    let bind = |config: serde_json::Value| {
        let plugin = json!({"name": "p", "version": "1.0.0", "config": config});
        let to = json!({"destinations": {"q": {"queue": "q"}}});
        client.put(
            "/v1/topics/t/subscriptions/s",
            &json!({"plugin": plugin, "to": to}),
        )
    };
    // By the schema that the plugin declares.
    let answer = bind(json!({"rules": [{"to": "q"}]}));
    assert_eq!(answer.status, 422, "{}", answer.text());
    assert_eq!(
        answer.json()["errors"][0]["pointer"],
        "/plugin/config/rules/0/to",
        "{}",
        answer.text()
    );
    // A pattern is explained by its description.
    let answer = bind(json!({"rules": [{"data": {"country": "fr"}, "to": ["q"]}]}));
    let problems = answer.with(422).text();
    assert!(problems.contains("begins with a slash"), "{problems}");
    client
        .get("/v1/topics/t/subscriptions/s")
        .refused(404, "subscription_not_found");
    bind(json!({"rules": [{"to": ["q"]}]})).expect(201);
    publish(&client, "t", &json!(1));
    assert_eq!(drain(&client, "q"), [json!(1)]);
}

#[test]
fn a_destination_that_is_not_declared_is_refused_with_a_pointer() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    upload(&client, "p", &shipped("content-router")).expect(201);
    let config = json!({"rules": [{"to": ["nowhere"]}]});
    let plugin = json!({"name": "p", "version": "1.0.0", "config": config});
    let to = json!({"destinations": {"q": {"queue": "q"}}});
    let body = json!({"plugin": plugin, "to": to});
    let answer = client.put("/v1/topics/t/subscriptions/s", &body);
    let problem = answer.refused(422, "plugin_refused_config");
    assert_eq!(
        problem["errors"][0]["pointer"], "/plugin/config/rules/0/to/0",
        "{problem}"
    );
}

/// Keys that `openssl` made, the private one and the public one.
pub(crate) const KEYS: [(&str, &str); 2] = [
    (
        "PRIVATE",
        "MC4CAQAwBQYDK2VwBCIEIPyUnSZzyIRrip0OEyTSWIPBnv2Rs7wN8SfPJHNliL55",
    ),
    (
        "PUBLIC",
        "MCowBQYDK2VwAyEAiYYgur95vsbDZD3+RvN09RqztkwP3S+U0Hsoc868Oo0=",
    ),
];

#[test]
fn a_broker_can_take_signed_plugins_alone() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = |name: &str| folder.path().join(name).display().to_string();
    for (kind, key) in KEYS {
        let pem = format!("-----BEGIN {kind} KEY-----\n{key}\n-----END {kind} KEY-----\n");
        std::fs::write(file(kind), pem).expect("written");
    }
    let public = file("PUBLIC");
    let broker = Broker::start_with_flags(&["--plugin-keys", &public]);
    let client = broker.client();
    let component = shipped("content-router");
    upload(&client, "p", &component).refused(403, "untrusted_plugin");
    std::fs::write(file("wasm"), &component).expect("written");
    let push = broker.cli("plugin push p@1.0.0").arg(file("wasm"));
    push.arg("--sign").arg(file("PRIVATE")).ok();
    let stored = client.read("/v1/plugins/p/versions/1.0.0");
    assert_eq!(stored["world"], "router", "{stored}");
    let headers = [
        ("content-type", "application/wasm"),
        ("plugin-signature", "c2lnbmVk"),
    ];
    let again = client.send("PUT", "/v1/plugins/p/versions/2.0.0", &headers, &component);
    again.refused(403, "untrusted_plugin");
}
