//! Custom headers of a push: sent with each request, and to nobody else.

use std::fs;
use std::io::Write as _;

use millrace_tests::{Cli, Client, Endpoint, Posted, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{TIMEOUT, broker_at, idle_broker, put_hook};
use crate::scene::{await_counter, await_move, queue, send};

const SECRET: &str = "s3cr3t-of-the-endpoint";
const BEARER: &str = "Bearer s3cr3t-of-the-endpoint";
const HOOK: &str = "/v1/queues/hook";

fn with_bearer() -> Value {
    json!({"push": {"headers": {"Authorization": BEARER}}})
}

/// Sends a new message through the queue `hook`, and returns the request that brought it.
fn pushed(client: &Client, endpoint: &Endpoint) -> Posted {
    let message = json!({"after": endpoint.posted().len()});
    send(client, "hook", &message);
    let body = message.to_string();
    let find = || endpoint.posted().into_iter().find(|it| it.body == body);
    eventually("the message is posted", TIMEOUT, || find().is_some());
    find().expect("it was posted")
}

#[test]
fn values_are_sent_and_kept_and_never_shown() {
    let mut broker = idle_broker();
    broker.set("MILLRACE_LOG", "debug");
    broker.restart();
    let (client, endpoint) = (broker.client(), Endpoint::answering(204));
    let both = json!({"push": {"headers": {"Authorization": BEARER, "X-Tenant": "a, b"}}});
    put_hook(&client, "hook", &endpoint, both);
    let request = pushed(&client, &endpoint);
    assert_eq!(request.headers["authorization"], BEARER);
    assert_eq!(request.headers["x-tenant"], "a, b");

    let shown = client.read(HOOK);
    let names = json!({"Authorization": null, "X-Tenant": null});
    assert_eq!(shown["push"]["headers"], names);
    let confirmed = client.put(HOOK, &shown).with(200).json();
    assert_eq!(confirmed["version"], shown["version"]);
    // Another path of the same server, and no `headers`.
    let other_path = json!({"push": {"url": format!("{}/v2", endpoint.url())}});
    client.update(HOOK, &other_path);
    let request = pushed(&client, &endpoint);
    assert_eq!(request.line, "POST /hook/v2");
    assert_eq!(request.headers["authorization"], BEARER);
    let one = json!({"push": {"headers": {"authorization": null}}});
    put_hook(&client, "hook", &endpoint, one);
    let request = pushed(&client, &endpoint);
    assert_eq!(request.headers["authorization"], BEARER);
    assert!(!request.headers.contains_key("x-tenant"));

    let quoting = Endpoint::writing(|request, mut stream| {
        let body = format!("bad token: {}", request.headers["authorization"]);
        let length = body.len();
        write!(
            stream,
            "HTTP/1.1 401 x\r\ncontent-length: {length}\r\n\r\n{body}"
        )
    });
    queue(&client, "dead");
    let mut config = with_bearer();
    config["dead_letter"] = json!({"queue": "dead", "max_receives": 1});
    put_hook(&client, "refused", &quoting, config);
    send(&client, "refused", &json!(1));
    await_counter(&client, "dead", "ready", 1, TIMEOUT);
    let dead = client.post("/v1/queues/dead/receive", &json!({})).text();
    assert!(dead.contains("answered 401"), "{dead}");
    let export = Cli::new(&["config", "export", "--server", broker.url()]).ok();
    let responses = ["/v1/queues", "/v1/audit"].map(|it| client.get(it).with(200).text());
    for text in [confirmed.to_string(), dead, export, broker.log()] {
        assert!(!text.contains(SECRET) && !text.contains("base64"), "{text}");
    }
    assert!(!responses.concat().contains(SECRET), "{responses:?}");

    put_hook(&client, "hook", &endpoint, json!({"push": {"headers": {}}}));
    assert!(
        !pushed(&client, &endpoint)
            .headers
            .contains_key("authorization")
    );
    assert_eq!(client.get(HOOK).json()["push"]["headers"], Value::Null);
}

#[test]
fn values_do_not_follow_the_url_and_bad_headers_are_refused() {
    let broker = broker_at(2);
    let client = broker.client();
    let (endpoint, other) = (Endpoint::answering(204), Endpoint::answering(204));
    put_hook(&client, "hook", &endpoint, with_bearer());
    let mut shown = client.get(HOOK).json();
    shown["push"]["url"] = json!(other.url());
    for moved in [shown, json!({"push": {"url": other.url()}})] {
        let problem = client.put(HOOK, &moved).refused(400, "invalid_value");
        assert!(problem.to_string().contains("provide the value again"));
    }

    let many = Value::from_iter((0..17).map(|it| (format!("x-{it}"), SECRET)));
    let config = json!({"push": {"url": endpoint.url(), "headers": many}});
    client.put(HOOK, &config).refused(422, "out_of_range");
    let mut wrong = vec![
        json!({"x-a": format!("{SECRET}\r\nx-b: 1")}),
        json!({"x-a": format!("{SECRET}\u{0}")}),
        json!({"x-a": format!("{SECRET}é")}),
        json!({"x-a": format!("{SECRET} ")}),
        json!({"x-a": SECRET.repeat(200)}),
        json!({"x-a": ""}),
        json!({"x-a": null}),
        json!({"x-a": [SECRET]}),
        json!({"x-a": {"server": SECRET, "sealed": false, "base64": ""}}),
        json!({"x-a": SECRET, "X-A": SECRET}),
        json!({ format!("Authorization: {SECRET}"): "1" }),
        json!({"": SECRET}),
        json!(BEARER),
        json!([BEARER]),
    ];
    let reserved = "Host Content-Type content-length Transfer-Encoding User-Agent ce-id \
        Webhook-Signature webhook_id millrace-queue Proxy-Authorization x-amz-sns-topic-arn";
    wrong.extend(reserved.split(' ').map(|name| json!({ name: SECRET })));
    for headers in wrong {
        let config = json!({"push": {"url": endpoint.url(), "headers": headers}});
        let problem = client.put(HOOK, &config).with(400).text();
        assert!(problem.contains("/push/headers"), "{headers}: {problem}");
        assert!(!problem.contains(SECRET), "{problem}");
    }
    assert_eq!(pushed(&client, &endpoint).headers["authorization"], BEARER);
    assert!(other.posted().is_empty());

    // Whoever knows the value may send it elsewhere.
    put_hook(&client, "hook", &other, with_bearer());
    assert_eq!(pushed(&client, &other).headers["authorization"], BEARER);
}

#[test]
fn values_survive_moves_restores_and_a_new_shared_secret() {
    let folder = TempDir::new().expect("a temporary folder");
    let [secrets, backup, data] =
        ["secrets", "backup", "data"].map(|it| format!("{}/{it}", folder.path().display()));
    let (old, new) = ("o".repeat(32), "n".repeat(32));
    fs::write(&secrets, &old).expect("written");
    let mut broker = idle_broker();
    broker.set("MILLRACE_GROUPS", "2");
    broker.set("MILLRACE_SHARED_SECRETS", &secrets);
    broker.restart();
    let (client, endpoint) = (broker.client(), Endpoint::answering(204));
    put_hook(&client, "hook", &endpoint, with_bearer());
    let group = client.get(HOOK).json()["group"].as_u64().expect("a group");
    let request = json!({"queue": "hook", "group": 3 - group});
    await_move(&client, &request, TIMEOUT);
    assert_eq!(pushed(&client, &endpoint).headers["authorization"], BEARER);

    Cli::new(&["backup", "--server", broker.url(), "--to", &backup]).ok();
    Cli::new(&["restore", &backup, "--data", &data]).ok();
    broker.kill();
    broker.keep_data_in(data.into());
    fs::write(&secrets, format!("{new}\n{old}")).expect("written");
    broker.restart();
    let request = pushed(&broker.client(), &endpoint);
    assert_eq!(request.headers["authorization"], BEARER);

    // Without the old secret, messages wait until the value is given again.
    broker.kill();
    fs::write(&secrets, &new).expect("written");
    broker.restart();
    let client = broker.client();
    send(&client, "hook", &json!("waits"));
    eventually("the node says why", TIMEOUT, || {
        broker.log().contains("lacks the shared secret")
    });
    let has_come = || endpoint.posted().iter().any(|it| it.body.contains("waits"));
    assert!(!has_come());
    put_hook(&client, "hook", &endpoint, with_bearer());
    eventually("the message is posted", TIMEOUT, has_come);
    let all = endpoint.posted();
    assert!(all.iter().all(|it| it.headers["authorization"] == BEARER));
}

#[test]
fn format_1_stores_no_headers() {
    let broker = broker_at(1);
    let (client, endpoint) = (broker.client(), Endpoint::answering(204));
    let mut config = with_bearer();
    config["push"]["url"] = json!(endpoint.url());
    client.put(HOOK, &config).refused(409, "upgrade_first");
    put_hook(&client, "hook", &endpoint, json!({"push": {"headers": {}}}));
    assert_eq!(client.get(HOOK).json()["push"]["headers"], Value::Null);
}

#[test]
fn the_command_line_sets_headers_and_an_import_leaves_them_out() {
    let (broker, endpoint) = (broker_at(2), Endpoint::answering(204));
    let folder = TempDir::new().expect("a temporary folder");
    let file = format!("{}/headers", folder.path().display());
    let text = format!("\u{feff}# the token\r\nAuthorization: {BEARER}\r\n\r\n");
    fs::write(&file, text).expect("written");
    let server = ["--server", broker.url()];
    let create = ["queue", "create", "hook", "--push-url", endpoint.url()];
    let create = [&create[..], &["--push-header-file", &file], &server].concat();
    Cli::new(&create).ok();
    Cli::new(
        &[
            &["queue", "update", "hook", "--push-max-in-flight", "2"][..],
            &server,
        ]
        .concat(),
    )
    .ok();
    let request = pushed(&broker.client(), &endpoint);
    assert_eq!(request.headers["authorization"], BEARER);

    let again = Cli::new(&create).run();
    fs::write(&file, BEARER).expect("written");
    for (output, expected) in [(again, "`update`"), (Cli::new(&create).run(), "line 1")] {
        let said = output.stderr;
        assert!(said.contains(expected) && !said.contains(SECRET), "{said}");
    }

    let target = broker_at(2);
    let report = Cli::new(&["import", "--from", broker.url(), "--server", target.url()]).ok();
    assert!(report.contains("headers"), "{report}");
    let push = &target.client().read(HOOK)["push"];
    assert_eq!(
        (&push["paused"], &push["headers"]),
        (&json!(true), &Value::Null)
    );
}
