//! A plan needs no right to write, and shows no secret.

use millrace_tests::{Broker, closed_address};
use serde_json::{Value, json};

use super::{
    Checkout, SECRET, assert_has, change_by_hand, get, publish_orders, shop, totals, viewer, writes,
};

#[test]
fn a_viewer_gets_the_fields_and_the_impact_needs_the_right_to_peek() {
    let (broker, project) = Checkout::applied(&shop("1000"));
    let client = broker.client();
    publish_orders(&client, totals(0..10));
    let allows = |actions: &[&str]| json!([{"actions": actions, "resources": ["*"]}]);
    let plain = viewer(&client, "plain", &allows(&["queue:get"]));
    let reviewer = viewer(&client, "reviewer", &allows(&["topic:peek", "plugin:use"]));
    project.edit(&(shop("4").replace("small: {}", "small: {ttl_seconds: 5}") + "users: {new: {}}"));
    let before = writes(&client);
    let run = |line: &str, token: &str| project.command(line).token(Some(token)).run();
    let fields = [
        "+ ttl_seconds: 5",
        "+ user new",
        "impact not checked",
        "topic:peek",
    ];
    assert_has(&run("plan", &plain).ok(), &fields);
    assert_has(
        &run("plan", &reviewer).ok(),
        &["5 move from small to large"],
    );
    assert_has(
        &run("apply --destroy queue/small", &reviewer)
            .exits(1)
            .stderr,
        &["forbidden"],
    );
    assert_eq!(writes(&client), before);
}

#[test]
fn a_plan_cannot_raise_its_own_rights_or_confirm_a_secret() {
    let broker = Broker::start();
    let client = broker.client();
    let hook = |secret: &str| json!({"webhook": {"scheme": "github", "secrets": [secret]}});
    client.put("/v1/topics/hook", &hook("right")).expect(201);
    let token = viewer(
        &client,
        "eve",
        &json!([{"effect": "deny", "actions": ["*"], "resources": ["queue/private"]}]),
    );
    let plan = |requests: serde_json::Value| {
        let bearer = format!("Bearer {token}");
        let headers = [
            ("authorization", bearer.as_str()),
            ("content-type", "application/json"),
        ];
        let body = json!({"plan": true, "requests": requests}).to_string();
        client
            .send("POST", "/v1/dry-run", &headers, body.as_bytes())
            .with(200)
            .json()
    };
    let put = |path: &str, body| json!({"method": "PUT", "path": path, "body": body});
    let raised = plan(json!([
        put("/v1/users/eve", json!({"policies": ["administrator"]})),
        put("/v1/queues/private", json!({}))
    ]));
    assert_eq!(
        raised["results"][0]["after"]["policies"],
        json!(["administrator"])
    );
    assert_eq!(raised["results"][1]["problem"]["code"], "forbidden");
    let guess = |secret| plan(json!([put("/v1/topics/hook", hook(secret))]));
    assert_eq!(guess("right"), guess("wrong"));
}

#[test]
fn only_apply_reads_secrets_and_they_do_not_follow_an_endpoint_that_was_set_by_hand() {
    let broker = Broker::start();
    let client = broker.client();
    let push = format!(
        "{{url: 'http://{}', secrets: [{{$file: key}}], headers: {{x-key: {{$env: KEY}}}}}}",
        closed_address()
    );
    let project = Checkout::new(
        broker.url(),
        &format!("project: p\nqueues: {{q: {{push: {push}}}}}"),
    );
    assert_has(&project.run("plan").ok(), &["Secrets were not compared"]);
    project.write("key", format!("{SECRET}\r\n"));
    let apply = |value: &str| {
        let text = project
            .command("apply")
            .env("KEY", value)
            .run()
            .exits(0)
            .text();
        assert!(!text.contains(value) && !text.contains(SECRET), "{text}");
        text
    };
    apply("first-value");
    let before = writes(&client);
    assert_has(&apply("first-value"), &["0 to change"]);
    assert_eq!(writes(&client), before);
    assert_has(
        &apply("second-value"),
        &["its secrets change", "1 to change"],
    );
    project.run("queue update q --push-max-in-flight 3").ok();
    assert_has(&apply("third-value"), &["drift", "its secrets change"]);
    let elsewhere = json!({"push": {"url": "https://elsewhere.invalid", "headers": {}}});
    client.put("/v1/queues/q", &elsewhere).expect(200);
    assert_has(
        &apply("second-value"),
        &["drift", "secrets are NOT written"],
    );
    assert_eq!(get(&client, "/v1/queues/q")["push"].get("headers"), None);
}

#[test]
fn the_names_of_secrets_are_compared_and_a_secret_that_leaves_the_file_is_removed() {
    let file = |port: u16, secrets: &str| {
        let push = format!("url: 'https://hook.invalid:{port}', paused: true, {secrets}");
        format!("project: p\nqueues: {{q: {{push: {{{push}}}}}}}")
    };
    let (broker, project) = Checkout::applied(&file(1, ""));
    let client = broker.client();
    let headers = || get(&client, "/v1/queues/q")["push"]["headers"].take();
    project.write("key", SECRET);
    project.edit(&file(
        1,
        "secrets: [{$file: key}], headers: {a: {$file: key}}",
    ));
    let added = ["+ push.headers: [\"a\"]", "+ push.secrets: (secret)"];
    assert_has(&project.run("plan --check").exits(5).stdout, &added);
    project.run("apply").ok();
    project.assert_in_sync();

    let with = |headers: Value| {
        let mut push = get(&client, "/v1/queues/q")["push"].take();
        push["headers"] = headers;
        change_by_hand(&client, "/v1/queues/q", &json!({ "push": push }));
    };
    with(json!({"a": null, "urgent": "1"}));
    assert_has(&project.run("apply").ok(), &["drift", "urgent"]);
    assert_eq!(headers(), json!({"a": null, "urgent": null}));
    with(json!({"a": null}));

    // The broker refuses another port while it has a header for the old one.
    project.edit(&file(2, ""));
    assert_has(
        &project.run("apply").ok(),
        &["- push.headers", "- push.secrets"],
    );
    assert_eq!(headers(), Value::Null);
    project.assert_in_sync();
}
