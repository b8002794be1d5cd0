//! Secret lookups are sealed, are usable only through `hmac`, and survive a rotation.

use std::fs;
use std::path::Path;

use millrace_tests::{Broker, Cli, Client, Cluster, Setting, TestResponse, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{ROUTE, TIMEOUT, create_ends, finding, put_rows, route, stage};
use crate::scene::{audit, drain, publish};

const PSEUDONYM: &str = r#".text | hmac("keys"; "email")"#;
const SECRET: &str = "canaryOfALookupKey";

/// HMAC-SHA-256 of `hello` under [`SECRET`], from `openssl dgst -sha256 -hmac`.
const EXPECTED: &str = "dacb9669cfa549f3525fa7d63547a377d303ce8edbff24b32935a8cee3796a8d";

fn put_secret(client: &Client, version: &str, secret: &str) -> TestResponse {
    let path = format!("keys/versions/{version}?secret=true");
    put_rows(client, &path, &json!({"email": secret}))
}

fn create_pseudonyms(client: &Client) {
    create_ends(client);
    put_secret(client, "1", SECRET).expect(201);
    client.create(ROUTE, &route(PSEUDONYM, &json!({"keys": "1"})));
}

fn pseudonym(client: &Client) -> Value {
    publish(client, "orders", &json!({"text": "hello"}));
    drain(client, "out").remove(0)
}

fn contains_secret(path: &Path) -> bool {
    if path.is_dir() {
        let mut entries = fs::read_dir(path).unwrap();
        return entries.any(|entry| contains_secret(&entry.unwrap().path()));
    }
    let bytes = fs::read(path).unwrap();
    String::from_utf8_lossy(&bytes).contains(SECRET)
}

/// A broker whose shared secrets can be replaced.
struct Sealing {
    broker: Broker,
    folder: TempDir,
}

impl Sealing {
    fn start() -> Self {
        let folder = TempDir::new().unwrap();
        let file = folder.path().join("secrets");
        fs::write(&file, "the first shared secret\n").unwrap();
        let broker = Broker::start_with_flags(&["--shared-secrets", file.to_str().unwrap()]);
        Self { broker, folder }
    }

    fn restart_with(&mut self, secrets: &str) -> Client {
        fs::write(self.folder.path().join("secrets"), secrets).unwrap();
        self.broker.kill_and_restart()
    }
}

#[test]
fn a_secret_is_in_no_response_log_file_or_backup_and_works_after_a_restore() {
    let Sealing { mut broker, folder } = Sealing::start();
    let client = broker.client();
    create_pseudonyms(&client);
    assert_eq!(pseudonym(&client), EXPECTED);

    let responses = [
        put_secret(&client, "1", SECRET).with(200),
        put_secret(&client, "1", &SECRET.repeat(2)).fails(409, "already_exists"),
        put_rows(
            &client,
            "keys/versions/2?secret=true",
            &json!({"a": [SECRET]}),
        )
        .with(422),
        client
            .get("/v1/lookups/keys/versions/1?format=rows")
            .fails(403, "forbidden"),
        // The flag was forgotten.
        put_rows(&client, "keys/versions/2", &json!({"a": SECRET})).fails(409, "already_exists"),
        client.get("/v1/lookups").with(200),
        client.get("/v1/audit").with(200),
    ];
    for response in responses {
        assert!(!response.text().contains(SECRET), "{}", response.text());
    }
    assert_eq!(
        client.read("/v1/lookups/keys/versions/1")["digest"],
        Value::Null
    );

    let run = |args: &[&str]| Cli::new(args).dir(&folder).ok();
    run(&["backup", "--to", "backup", "--server", broker.url()]);
    audit(&mut broker);
    assert!(!broker.log().contains(SECRET));
    assert!(!contains_secret(broker.data()));
    assert!(!contains_secret(&folder.path().join("backup")));

    run(&["restore", "backup", "--data", "restored"]);
    broker.keep_data_in(folder.path().join("restored"));
    broker.restart();
    assert_eq!(pseudonym(&broker.client()), EXPECTED);
}

#[test]
fn the_same_content_is_sealed_again_after_a_rotation() {
    let mut sealing = Sealing::start();
    create_pseudonyms(&sealing.broker.client());

    let client = sealing.restart_with("the second shared secret\nthe first shared secret\n");
    assert_eq!(pseudonym(&client), EXPECTED);
    put_secret(&client, "1", "another key").refused(409, "already_exists");
    put_secret(&client, "1", SECRET).expect(200);

    let client = sealing.restart_with("the second shared secret\n");
    assert_eq!(pseudonym(&client), EXPECTED);
    assert_eq!(finding(&client, "lookup_unreadable"), None);
    audit(&mut sealing.broker);
}

#[test]
fn a_lost_shared_secret_refuses_events_until_the_lookup_is_pushed_again() {
    let mut sealing = Sealing::start();
    create_pseudonyms(&sealing.broker.client());
    let client = sealing.restart_with("an unrelated shared secret\n");

    let refused = client.post("/v1/topics/orders/messages", &json!({"text": "hello"}));
    let problem = refused.refused(503, "plugin_unavailable").to_string();
    assert!(problem.contains("keys@1"), "{problem}");
    assert_eq!(
        finding(&client, "lookup_unreadable").unwrap()["name"],
        "keys@1"
    );
    assert_eq!(
        client.read("/v1/lookups/keys/versions/1")["is_readable"],
        false
    );

    // Nothing may go back to the unreadable version.
    put_secret(&client, "2", "the next key").expect(201);
    let config = route(PSEUDONYM, &json!({"keys": "2"}));
    let members = json!([{"topic": "orders", "subscription": "route", "config": config}]);
    let change = client.post("/v1/changes", &json!({"members": members}));
    let rollback = format!("/v1/changes/{}/rollback", change.with(201).json()["number"]);
    client
        .post(&rollback, &json!({}))
        .refused(409, "secret_unreadable");
    assert_ne!(pseudonym(&client), EXPECTED);

    put_secret(&client, "1", "a typo").refused(409, "already_exists");
    put_secret(&client, "1", SECRET).expect(200);
    client.invoke(&rollback, &json!({}));
    assert_eq!(pseudonym(&client), EXPECTED);
}

#[test]
fn a_new_key_switches_without_a_canary() {
    let broker = Broker::start();
    let client = broker.client();
    create_pseudonyms(&client);
    put_secret(&client, "2", "the next key").expect(201);
    let pins = json!({"keys": "2"});
    let canary = json!({"mode": "canary", "share_percent": 10});

    let mut deployment = canary.clone();
    deployment["plugin"] = stage(PSEUDONYM, &pins);
    client
        .post(&format!("{ROUTE}/deployments"), &deployment)
        .refused(422, "conflicting_settings");

    let config = route(PSEUDONYM, &pins);
    let members = json!([{"topic": "orders", "subscription": "route", "config": config}]);
    client
        .post(
            "/v1/changes",
            &json!({"members": members, "rollout": canary}),
        )
        .refused(422, "conflicting_settings");

    let member = json!({"topic": "orders", "subscription": "route", "rollout": canary});
    let request = json!({"method": "PUT", "path": ROUTE, "body": config});
    let review = json!({"requests": [request], "review": {"members": [member]}});
    let verdict = client.invoke("/v1/dry-run", &review)["verdict"].take();
    assert_eq!(verdict["rollout"]["reason"], "secret", "{verdict}");
    assert_eq!(pseudonym(&client), EXPECTED);
}

#[test]
fn a_node_with_another_shared_secret_is_not_ready_and_stops_new_secrets() {
    let folder = TempDir::new().unwrap();
    let file = |node: u64| folder.path().join(node.to_string());
    let mut setting = Setting::default();
    for node in 1..=3 {
        fs::write(file(node), "the first shared secret\n").unwrap();
        let path = file(node).to_str().unwrap().to_owned();
        let variable = ("MILLRACE_SHARED_SECRETS".to_owned(), path);
        setting.environment.insert(node, vec![variable]);
    }
    let cluster = Cluster::start_on(3, setting);
    let client = Client::retrying(&cluster.url(1));
    create_pseudonyms(&client);

    fs::write(file(3), "an unrelated shared secret\n").unwrap();
    eventually("node 3 names its trouble", TIMEOUT, || {
        let readiness = cluster.client(3).get("/readyz");
        readiness.status == 503 && readiness.text().contains("shared secret")
    });
    let found = finding(&client, "lookup_unreadable").unwrap();
    assert_eq!(found["evidence"]["names"], json!(["3"]));
    put_secret(&client, "2", "the next key").refused(409, "secret_unreadable");

    fs::write(file(3), "the first shared secret\n").unwrap();
    eventually("node 3 is ready again", TIMEOUT, || {
        cluster.client(3).get("/readyz").status == 200
    });
}
