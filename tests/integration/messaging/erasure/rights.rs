//! Who may erase, and what an erasure reveals.

use millrace_tests::{Broker, Client, assert_contains};
use serde_json::{Value, json};

use super::{ANN, erase, erased_rows, left_rows, publish_orders, report_of, shop};
use crate::auth::accounts::root;
use crate::observe::history_of_exits::{SOON, row};
use crate::scene::{BANK, await_counter, counter, create_token, subscribe, topic};

pub(crate) fn token_with(client: &Client, name: &str, statements: &Value) -> String {
    client.create(
        &format!("/v1/policies/{name}"),
        &json!({"statements": statements}),
    );
    client.create(&format!("/v1/users/{name}"), &json!({"policies": [name]}));
    create_token(client, name)
}

fn allow(actions: &[&str], resource: &str) -> Value {
    json!({"actions": actions, "resources": [resource]})
}

#[test]
fn no_earlier_policy_gains_the_right_to_erase() {
    let (_broker, client) = shop();
    let body = json!({"filter": {"match": {"subject": ["ann"]}}, "dry_run": true});
    let deny_purge = json!({"effect": "deny", "actions": ["*:purge"], "resources": ["*"]});

    let mut tokens = Vec::new();
    for name in ["developer", "operator"] {
        client.create(&format!("/v1/users/{name}"), &json!({"policies": [name]}));
        tokens.push(create_token(&client, name));
    }
    for (name, statements) in [
        (
            "kinds",
            json!([allow(&["topic:*", "queue:*", "subscription:*"], "*")]),
        ),
        (
            "team",
            json!([allow(&["*"], "topic/*"), allow(&["*"], "queue/*")]),
        ),
        ("blind", json!([allow(&["*:erase"], "*")])),
        ("denied", json!([allow(&["*"], "*"), deny_purge])),
    ] {
        tokens.push(token_with(&client, name, &statements));
    }
    for token in &tokens {
        client
            .with_token(token)
            .post("/v1/erase", &body)
            .fails(403, "forbidden");
    }

    // Nor can a developer grant it through the policy of a topic.
    let grant = json!({"statements": [{"principals": ["*"], "actions": ["topic:erase"]}]});
    let developer = client.with_token(&tokens[0]);
    developer
        .put("/v1/topics/orders/policy", &grant)
        .fails(400, "unsupported_value");

    let token = token_with(
        &client,
        "privacy",
        &json!([allow(&["*:erase", "*:peek"], "*")]),
    );
    client
        .with_token(&token)
        .post("/v1/erase", &body)
        .expect(200);
}

#[test]
fn an_erasure_skips_a_queue_whose_purge_is_denied_and_says_so() {
    let (broker, client) = shop();
    let deny = json!({"effect": "deny", "actions": ["queue:purge"], "resources": ["queue/mail"]});
    let token = token_with(&client, "most", &json!([allow(&["*"], "*"), deny]));

    let command = broker
        .cli("erase ann --yes --output json")
        .token(Some(&token));
    let report = report_of(command.run(), 3);
    assert_eq!(
        left_rows(&report),
        [
            "queue mail forbidden [3,23,43]",
            "queue mail not_searched []"
        ]
    );
    assert_eq!(counter(&client, "mail", "ready"), 60);
    assert_eq!(counter(&client, "edited", "ready"), 57);
}

#[test]
fn an_erasure_only_reports_copies_in_other_accounts() {
    let broker = Broker::start();
    let client = broker.client();
    let bank = root(&broker, BANK);
    bank.run("queue create ledger");
    let statement = json!({"principals": ["topic/000000000000:orders"], "actions": ["queue:send"]});
    let policy = json!({"statements": [statement]});
    assert!(
        bank.client()
            .put("/v1/queues/ledger/policy", &policy)
            .status
            < 300
    );
    topic(&client, "orders");
    subscribe(
        &client,
        "orders",
        "bank",
        &json!({"to": {"queue": format!("{BANK}:ledger")}}),
    );
    publish_orders(&client, 20);
    await_counter(&bank.client(), "ledger", "ready", 20, SOON);

    for _ in 0..2 {
        let report = erase(&broker, "ann --yes", 3);
        assert_eq!(
            left_rows(&report),
            [format!("queue {BANK}:ledger other_account [3]")]
        );
    }
    assert_eq!(counter(&bank.client(), "ledger", "ready"), 20);

    assert_eq!(
        erased_rows(&bank.shown("erase ann --yes")),
        ["queue ledger 1 0 1"]
    );
    erase(&broker, "ann --yes", 0);
}

#[test]
fn the_selection_of_an_erasure_is_in_no_audit_record_log_metric_or_error() {
    let (broker, client) = shop();
    let secret = "selection-secret";
    let mut texts = Vec::new();
    for body in [
        json!({"mentions": secret}),
        json!({secret: 1}),
        json!({"filter": {"match": {"subject": [{secret: secret}]}}}),
        json!({"filter": {"match": {"subject": [secret]}}, "mentions": [secret], "reference": secret}),
    ] {
        let response = client.post("/v1/erase", &body);
        assert!([400, 422].contains(&response.status), "{response:?}");
        texts.push(response.text());
    }
    erase(
        &broker,
        &format!("ann --mention {secret} --reference REQ-7 --yes"),
        0,
    );

    let log = client.read("/v1/audit?limit=100");
    let records = log["items"].as_array().unwrap().iter();
    let erasures = records.filter(|record| record["erasure"].is_object());
    let rows = Vec::from_iter(erasures.map(|record| row(record, "action resource erasure")));
    assert_eq!(rows.len(), 5, "{rows:?}");
    assert_eq!(
        rows[4],
        "topic:erase topic/orders {count:3,reference:REQ-7}"
    );
    assert_contains(&broker.cli("audit").ok(), "3 erased, REQ-7");

    texts.extend([log.to_string(), client.metrics(), broker.log()]);
    for text in texts {
        assert!(
            !text.contains(secret) && !text.contains(ANN) && !text.contains("\"ann\""),
            "{text}"
        );
    }
}
