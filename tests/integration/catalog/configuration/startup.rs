//! `serve --apply`: a node has its configuration when it reports ready.

use std::fs;
use std::time::Duration;

use millrace_tests::{
    Broker, Client, Cluster, Setting, assert_contains_all, closed_address, eventually,
};
use serde_json::{Value, json};

use super::{file, path, run, three_accounts};
use crate::scene::{BANK, SHOP, counter, queue, send};

const TOKEN: &str = "a-token-of-the-operator-for-tests";

fn applying(file: &str) -> Broker {
    Broker::idle(&["--listen", "127.0.0.1:0", "--apply", file])
}

fn audit(client: &Client) -> Value {
    client.read("/v1/audit")["items"].take()
}

#[test]
fn each_start_applies_only_what_differs_and_a_refused_file_changes_nothing() {
    let mut wanted = three_accounts(&format!("http://{}", closed_address()));
    let file = file(&format!("\u{feff}{wanted}"));
    let mut broker = applying(path(&file));
    broker.restart();
    let client = broker.client();
    let subscription = format!("/v1/topics/{SHOP}:orders/subscriptions/pay");
    client.get(&subscription).expect(200);
    assert_eq!(audit(&client)[0]["via"], "serve --apply");
    send(&client, "a", &json!(1));
    queue(&client, "other");
    let before = audit(&client);
    broker.kill_and_restart();
    assert_eq!(audit(&broker.client()), before);
    assert_eq!(counter(&broker.client(), "a", "ready"), 1);
    broker.kill();

    wanted["queues"]["c"] = json!({"visibility_seconds": 7});
    let mut wrong = wanted.clone();
    wrong["queues"]["new"] = json!({});
    wrong["account_resources"][BANK]["queues"]["pay"] = json!({"visibility_secs": 7});
    fs::write(&file, wrong.to_string()).unwrap();
    assert_eq!(broker.try_restart().unwrap_err().code(), Some(1));
    let log = broker.log();
    let refusal = format!("queues of account {BANK}: change pay: ");
    assert_contains_all(&log, &[path(&file), &refusal, "visibility_secs"]);

    fs::write(&file, wanted.to_string()).unwrap();
    broker.restart();
    let client = broker.client();
    assert_eq!(client.get("/v1/queues/c").json()["visibility_seconds"], 7);
    client.get("/v1/queues/new").expect(404);
    client.get("/v1/queues/other").expect(200);
}

#[test]
fn a_malformed_or_missing_file_is_refused_before_data_is_created() {
    let file = file("{\"queues\": {\n\"q\": {},}}");
    let missing = format!("{}.missing", path(&file));
    for (name, cause) in [(path(&file), "line 2"), (missing.as_str(), "No such file")] {
        let mut broker = applying(name);
        assert!(broker.try_restart().is_err());
        let log = broker.log();
        assert!(log.contains(name) && log.contains(cause), "{log}");
        assert!(!broker.data().exists());
    }
}

#[test]
fn the_file_is_applied_with_tls_and_tokens() {
    let (tokens, queues) = (file(TOKEN), file(r#"{"queues": {"orders": {}}}"#));
    let mut broker = applying(path(&queues));
    broker.set("MILLRACE_OPERATOR_TOKENS", path(&tokens));
    broker.set("MILLRACE_TLS_SELF_SIGNED", "true");
    broker.spawn();
    broker.try_listen().unwrap();
    let is_applied = || broker.log().contains("the configuration is applied");
    eventually("the file is applied", Duration::from_secs(120), is_applied);
    let ca = broker.data().join("tls/certificate.pem");
    let show = ["queue", "show", "orders", "--ca", ca.to_str().unwrap()];
    assert_eq!(
        run(broker.url(), &show, Some(TOKEN)).json()["name"],
        "orders"
    );
    assert_eq!(run(broker.url(), &show, None).code, Some(1));
}

#[test]
fn all_nodes_of_a_cluster_apply_the_same_file() {
    let mut wanted = three_accounts(&format!("http://{}", closed_address()));
    // A node that loses the race for a user or account waits for seconds; one account is enough.
    let bank = wanted["account_resources"][BANK].take();
    let wanted = json!({
        "accounts": {BANK: {}},
        "queues": wanted["queues"],
        "account_resources": {BANK: bank},
    });
    let (wanted, tokens) = (file(&wanted.to_string()), file(TOKEN));
    let secrets = file("a-secret-that-all-nodes-of-this-test-share");
    let environment = [
        ("MILLRACE_APPLY", path(&wanted)),
        ("MILLRACE_OPERATOR_TOKENS", path(&tokens)),
        ("MILLRACE_SHARED_SECRETS", path(&secrets)),
        ("MILLRACE_GROUPS", "2"),
    ];
    let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let setting = Setting {
        environment: (1..=3).map(|node| (node, environment.to_vec())).collect(),
        ..Setting::default()
    };
    let cluster = Cluster::start_on(3, setting);
    let bearer = format!("Bearer {TOKEN}");
    for url in cluster.urls() {
        let records = cluster.wait("the audit log", |_| {
            let headers = [("authorization", bearer.as_str())];
            let response = Client::new(&url).call("GET", "/v1/audit", &headers, None);
            let response = response.ok().filter(|it| it.status == 200)?;
            response.json()["items"].as_array().map(Vec::len)
        });
        assert_eq!(records, 7, "one change for each resource");
    }
}
