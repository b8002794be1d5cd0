//! Topics that accept signed webhooks. `tests/compat/senders` uses the senders' own libraries.

mod senders;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac::{self, HMAC_SHA256, HMAC_SHA512, Key};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::{Broker, Client, Cluster, TestResponse, eventually};
use serde_json::{Value, json};

use crate::scene::{TOKEN, broker_with_tokens, cli_stdout, file_of_tokens, get, refused, topic};

const SECRET: &str = "a secret with spaces";

fn hex(secret: &str, text: &str) -> String {
    let tag = hmac::sign(&Key::new(HMAC_SHA256, secret.as_bytes()), text.as_bytes());
    tag.as_ref().iter().map(|it| format!("{it:02x}")).collect()
}

fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap().as_secs()
}

fn open(client: &Client, webhook: &Value) -> TestResponse {
    client.put("/v1/topics/t", &json!({ "webhook": webhook }))
}

fn deliver(client: &Client, topic: &str, headers: &[(&str, &str)], body: &str) -> TestResponse {
    let path = format!("/v1/topics/{topic}/webhook");
    let headers = [headers, &[("content-type", "application/json")]].concat();
    client.send("POST", &path, &headers, body.as_bytes())
}

fn from_github(client: &Client, topic: &str, secret: &str, id: &str, body: &str) -> TestResponse {
    let signature = format!("sha256={}", hex(secret, body));
    let headers = [
        ("x-hub-signature-256", &*signature),
        ("x-github-delivery", id),
        ("x-github-event", "issues"),
    ];
    deliver(client, topic, &headers, body)
}

/// The id, type, source and data of each retained event.
fn stored(client: &Client) -> Value {
    let page = get(client, "topics/t/events");
    let events = page["items"].as_array().unwrap().iter();
    let parts = |it: &Value| ["id", "type", "source", "data"].map(|name| it["event"][name].clone());
    json!(Vec::from_iter(events.map(parts)))
}

#[test]
fn a_delivery_of_github_is_stored_once_in_either_content_type() {
    let broker = Broker::start();
    let client = broker.client();
    open(&client, &json!({"scheme": "github", "secrets": [SECRET]})).expect(201);
    let data = json!({"action": "opened", "repository": {"html_url": "https://example.com/r"}});
    for _ in 0..2 {
        from_github(&client, "t", SECRET, "1", &data.to_string()).expect(200);
    }
    let form = "payload=%7B%22title%22%3A%22a+b%2B%C3%A4%22%7D";
    from_github(&client, "t", SECRET, "2", form).expect(200);
    from_github(&client, "t", SECRET, "", "{}").refused(400, "missing_field");
    from_github(&client, "t", SECRET, "3", "text").refused(400, "invalid_data");
    let expected = json!([
        ["1", "com.github.issues.opened", "https://example.com/r", data],
        ["2", "com.github.issues", "https://github.com", {"title": "a b+ä"}],
    ]);
    assert_eq!(stored(&client), expected);
}

#[test]
fn the_owner_sees_the_refusals_of_all_nodes_by_cause() {
    let cluster = Cluster::start(3);
    let [one, two, three] = [1, 2, 3].map(|node| cluster.client(node));
    let webhook = json!({"scheme": "github", "secrets": [SECRET]});
    let config = json!({"webhook": webhook, "schema": {"required": ["action"]}});
    one.put("/v1/topics/t", &config).expect(201);
    for client in [&one, &two] {
        get(client, "topics/t");
        from_github(client, "t", "an old secret", "1", "{}").refused(401, "invalid_signature");
    }
    deliver(&one, "t", &[], "{}").refused(401, "invalid_signature");
    from_github(&two, "t", SECRET, "2", "{}").refused(422, "schema_violation");
    from_github(&two, "t", SECRET, "3", r#"{"action": "opened"}"#).expect(200);
    let refusals = get(&three, "topics/t/webhook/refusals");
    let items = refusals["items"].as_array().unwrap().iter();
    let counts = items.map(|it| (it["cause"].as_str().unwrap(), it["count"].clone()));
    let expected = json!({"invalid_signature": 2, "missing_signature": 1, "schema_violation": 1});
    assert_eq!(Value::from_iter(counts), expected);
    assert_eq!(refusals["missing_nodes"], json!([]));
}

#[test]
fn stripe_needs_one_right_signature_and_a_recent_time() {
    let broker = Broker::start();
    let client = broker.client();
    open(&client, &json!({"scheme": "stripe", "secrets": [SECRET]})).expect(201);
    let data = |pending: u32| json!({"id": "evt_1", "type": "a.b", "pending_webhooks": pending});
    let post = |time: u64, version: &str, pending| {
        let body = data(pending).to_string();
        let [wrong, right] = ["other", SECRET].map(|it| hex(it, &format!("{time}.{body}")));
        let header = format!("t={time},v1={wrong},{version}={right}");
        deliver(&client, "t", &[("stripe-signature", &header)], &body)
    };
    post(now(), "v0", 2).refused(401, "invalid_signature");
    for time in [now() - 400, now() + 4_000] {
        post(time, "v1", 2).refused(401, "request_expired");
    }
    for pending in [2, 1] {
        post(now(), "v1", pending).expect(200);
    }
    let expected = json!([["evt_1", "com.stripe.a.b", "https://api.stripe.com", data(2)]]);
    assert_eq!(stored(&client), expected);
}

#[test]
fn an_hmac_follows_its_configuration() {
    let broker = Broker::start();
    let client = broker.client();
    let details = json!({"header": "X-Sig", "prefix": "v0=", "algorithm": "sha512",
        "encoding": "base64", "message": "v0:{timestamp}:{body}", "timestamp_header": "X-Time",
        "id_from": "/id", "type_from": "X-Kind"});
    let webhook = json!({"scheme": "hmac", "secrets": [SECRET], "hmac": details});
    open(&client, &webhook).expect(201);
    let (key, time) = (Key::new(HMAC_SHA512, SECRET.as_bytes()), now().to_string());
    let long = r#"{"id":820982911946154508123}"#;
    for body in [r#"{"id":7}"#, r#"{"id":7,"n":2}"#, "1", "1", "2", long] {
        let tag = hmac::sign(&key, format!("v0:{time}:{body}").as_bytes());
        let signature = format!("v0={}", STANDARD.encode(tag));
        let headers = [("x-sig", &*signature), ("x-time", &time), ("x-kind", "k")];
        deliver(&client, "t", &headers, body).expect(200);
        deliver(&client, "t", &headers, "3").refused(401, "invalid_signature");
    }
    let events = stored(&client);
    assert_eq!(events[0], json!(["7", "k", "/topics/t/webhook", {"id": 7}]));
    assert_eq!(
        json!([events[1][3], events[2][3], events[3][0]]),
        json!([1, 2, "820982911946154508123"])
    );
}

#[test]
fn a_stranger_learns_nothing_and_a_token_is_no_signature() {
    let (_folder, tokens) = file_of_tokens(TOKEN);
    let broker = broker_with_tokens(&tokens);
    let (client, bearer) = (broker.client(), format!("Bearer {TOKEN}"));
    let token = ("authorization", &*bearer);
    let webhook = json!({"webhook": {"scheme": "github", "secrets": [SECRET]}});
    for (path, config) in [("/v1/topics/t", webhook), ("/v1/topics/plain", json!({}))] {
        let headers = [token, ("content-type", "application/json")];
        let created = client.send("PUT", path, &headers, config.to_string().as_bytes());
        assert!(!created.with(201).text().contains("spaces"));
    }
    let wrong = from_github(&client, "t", "guess", "1", "{}").refused(401, "invalid_signature");
    assert_eq!(deliver(&client, "t", &[token], "{}").json(), wrong);
    let huge = " ".repeat(2 << 20);
    for topic in ["plain", "missing", "000000000009:t"] {
        assert_eq!(from_github(&client, topic, SECRET, "1", "{}").json(), wrong);
    }
    for topic in ["t", "missing"] {
        deliver(&client, topic, &[], &huge).refused(413, "message_too_large");
    }
    let large = format!("{{}}{}", &huge[..500_000]);
    from_github(&client, "t", SECRET, "1", &large).expect(200);
}

#[test]
fn secrets_are_rotated_and_survive_other_changes() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    let set = |secrets: &str, more: &[&str]| {
        let (_folder, file) = file_of_tokens(secrets);
        let line = ["topic", "update", "t", "--webhook-secret-file"];
        cli_stdout(
            &broker,
            &[&line, &[file.to_str().unwrap()][..], more].concat(),
        );
    };
    let accepted = || ["old", "new"].map(|it| from_github(&client, "t", it, it, "{}").status);
    let error = refused(&broker, &["topic", "update", "t", "--webhook", "github"]);
    assert!(error.contains("--webhook-secret-file"), "{error}");
    set("old\r\n", &["--webhook", "github"]);
    assert_eq!(accepted(), [200, 401]);
    set("new\nold\n", &[]);
    cli_stdout(&broker, &["topic", "update", "t", "--admission-jq", "{}"]);
    assert_eq!(accepted(), [200, 200]);
    let shown = get(&client, "topics/t");
    assert_eq!(shown["webhook"], json!({"scheme": "github"}));
    assert_eq!(shown["webhook_secrets"], 2);
    let again = client.put("/v1/topics/t", &shown).with(200).json();
    assert_eq!(again["version"], shown["version"]);
    set("new", &[]);
    assert_eq!(accepted(), [401, 200]);
    assert_eq!(
        open(&client, &json!({"scheme": "stripe"})).code(),
        "missing_field"
    );
    cli_stdout(&broker, &["topic", "update", "t", "--unset", "webhook"]);
    open(&client, &json!({"scheme": "github"})).expect(200);
    assert_eq!(accepted(), [401, 401]);
    let findings = get(&client, "diagnosis").to_string();
    assert!(findings.contains("webhook_closed"), "{findings}");
}

#[test]
fn the_limits_and_state_of_the_account_apply() {
    let broker = Broker::start();
    let (client, account) = (broker.client(), "/v1/accounts/000000000007");
    let (name, limits) = ("000000000007:t", json!({"requests_per_second": 1}));
    client.create(account, &json!({ "limits": limits }));
    let config = json!({"webhook": {"scheme": "github", "secrets": [SECRET]}});
    client.create(&format!("/v1/topics/{name}"), &config);
    let post = || from_github(&client, name, SECRET, "1", "{}");
    post().expect(200);
    assert!((0..100).any(|_| post().code() == "rate_limited"));
    client.update(account, &json!({"disabled": true}));
    post().refused(401, "invalid_signature");
}

#[test]
fn a_wrong_setting_is_refused_at_its_place() {
    let broker = Broker::start();
    let hmac = |more: Value| json!({"scheme": "hmac", "hmac": more});
    let github = |secrets: Value| json!({"scheme": "github", "secrets": secrets});
    let unsigned_time = json!({"header": "h", "timestamp_header": "t"});
    for (webhook, place) in [
        (github(json!([])), "secrets"),
        (github(json!(["a", "b", "c"])), "secrets"),
        (github(json!(["a", ""])), "secrets/1"),
        (github(json!(["a", "${GITHUB_SECRET}"])), "secrets/1"),
        (github(json!(["$GITHUB_SECRET"])), "secrets/0"),
        (github(json!(["{{ .secret }}"])), "secrets/0"),
        (github(json!(["# the secret"])), "secrets/0"),
        (github(json!(["null"])), "secrets/0"),
        (github(json!(["<your-secret>"])), "secrets/0"),
        (github(json!([{"sealed": "AAAA", "key": ""}])), "secrets"),
        (json!({"scheme": "standard", "secrets": ["!"]}), "secrets/0"),
        (json!({"scheme": "github", "hmac": {"header": "h"}}), "hmac"),
        (json!({"scheme": "hmac"}), "hmac"),
        (hmac(json!({"header": "a b"})), "hmac/header"),
        (hmac(json!({"header": "h", "message": "x"})), "hmac/message"),
        (hmac(unsigned_time), "hmac/timestamp_header"),
    ] {
        let problem = open(&broker.client(), &webhook).json();
        assert_eq!(problem["pointer"], format!("/webhook/{place}"), "{problem}");
    }
}

#[test]
fn a_default_id_needs_the_secret_and_outlasts_its_rotation() {
    let ids = ["first secret", "second secret"].map(|secret| {
        let broker = Broker::start();
        let client = broker.client();
        let signer = [secret, "newer", "newer"];
        let secrets = [
            json!([secret]),
            json!(["newer", secret]),
            json!([secret, "newer"]),
        ];
        for (secrets, signer) in secrets.iter().zip(signer) {
            let webhook = json!({"scheme": "hmac", "secrets": secrets, "hmac": {"header": "sig"}});
            assert!(open(&client, &webhook).status < 300);
            deliver(&client, "t", &[("sig", &hex(signer, "{}"))], "{}").expect(200);
        }
        let events = stored(&client);
        assert_eq!(events.as_array().unwrap().len(), 1, "{events}");
        events[0][0].clone()
    });
    assert_ne!(ids[0], ids[1]);
}

#[test]
fn a_comment_in_the_file_is_no_secret() {
    let broker = Broker::start();
    let client = broker.client();
    let comment = "# GitHub webhook secret";
    let create = broker.cli("topic create t --webhook github --webhook-secret-file /dev/stdin");
    create
        .input(format!("{comment}\n{SECRET}\n").as_bytes())
        .ok();
    from_github(&client, "t", comment, "1", "{}").refused(401, "invalid_signature");
    from_github(&client, "t", SECRET, "1", "{}").expect(200);
}

#[test]
fn a_topic_that_refuses_every_delivery_is_reported_until_it_accepts_one() {
    let broker = Broker::start();
    let client = broker.client();
    open(&client, &json!({"scheme": "github", "secrets": [SECRET]})).expect(201);
    for topic in ["t", "t", "missing"] {
        from_github(&client, topic, "old", "1", "{}").refused(401, "invalid_signature");
    }
    from_github(&client, "t", SECRET, "", "{}").refused(400, "missing_field");
    let metrics = client.get("/metrics").text();
    let lines = metrics.lines();
    let mut lines = Vec::from_iter(lines.filter(|it| it.starts_with("millrace_webhooks_refused")));
    lines.sort_unstable();
    let expected = [
        r#"millrace_webhooks_refused_total{topic="t",code="invalid_signature"} 2"#,
        r#"millrace_webhooks_refused_total{topic="t",code="missing_field"} 1"#,
    ];
    assert_eq!(lines, expected);
    let is_reported = || {
        get(&client, "diagnosis")
            .to_string()
            .contains("webhook_refused")
    };
    eventually(
        "the topic is reported",
        Duration::from_secs(60),
        is_reported,
    );
    from_github(&client, "t", SECRET, "1", "{}").expect(200);
    eventually("the report ends", Duration::from_secs(60), || {
        !is_reported()
    });
}

#[test]
fn a_described_sender_has_attributes_a_time_among_its_items_and_a_challenge() {
    let broker = Broker::start();
    let client = broker.client();
    let details = json!({"header": "X-Sig", "separator": ";", "prefix": "h=",
        "timestamp_prefix": "t=", "message": "{timestamp}:{body}", "type_from": "/kind",
        "attributes": {"shop": "X-Shop", "subject": "/order"},
        "challenge": {"type": "hello", "token_from": "/token"}});
    let webhook = json!({"scheme": "hmac", "secrets": [SECRET], "hmac": details});
    open(&client, &webhook).expect(201);
    let post = |query: &str, time: u64, shop: &str, body: &str| {
        let signature = format!("t={time};h={}", hex(SECRET, &format!("{time}:{body}")));
        let headers = [
            ("x-sig", &*signature),
            ("x-shop", shop),
            ("content-type", "application/json"),
        ];
        let path = format!("/v1/topics/t/webhook{query}");
        client.send("POST", &path, &headers, body.as_bytes())
    };
    let (hello, paid) = (
        r#"{"kind":"hello","token":"x"}"#,
        r#"{"kind":"paid","order":7}"#,
    );
    post("", now() - 400, "a", hello).refused(401, "request_expired");
    assert_eq!(
        post("", now(), "a", hello).with(200).json(),
        json!({"challenge": "x"})
    );
    post("", now(), &"a".repeat(17_000), paid).refused(400, "attribute_too_large");
    post("?split=true", now(), "a", paid).refused(400, "invalid_parameter");
    post("?tenant=b", now() * 1_000, "a", paid).expect(200);
    let page = get(&client, "topics/t/events");
    let events = page["items"].as_array().unwrap().iter();
    let parts = |it: &Value| json!(["type", "shop", "subject"].map(|name| &it["event"][name]));
    assert_eq!(
        Value::from_iter(events.map(parts)),
        json!([["paid", "a", "7"]])
    );
}
