//! Links as resources: validation, rights, credentials, accounts, export.

use millrace_tests::{Broker, assert_contains, closed_address, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Site, TIMEOUT, run};
use crate::scene::{audit, consume, get, queue};

fn outbound(url: &str) -> Value {
    json!({"direction": "outbound", "local": {"topic": "t"}, "remote": {"urls": [url], "topic": "t"}})
}

fn nowhere() -> Value {
    outbound(&format!("http://{}", closed_address()))
}

#[test]
fn a_bad_link_is_refused_and_leaves_nothing() {
    let mut a = Site::start();
    a.put("topics/none", &json!({"retention_bytes": 0}));
    for (path, value, code) in [
        ("local/topic", json!("none"), "events_not_stored"),
        ("local/topic", json!("missing"), "topic_not_found"),
        ("local", json!({"queue": "q"}), "conflicting_settings"),
        ("on_demand", json!(true), "conflicting_settings"),
        ("dead_letter", json!("missing"), "queue_not_found"),
        ("max_per_second", json!(0), "out_of_range"),
        (
            "plugins",
            json!([{"name": "p", "version": "1.0.0"}]),
            "plugin_not_found",
        ),
        ("remote/kind", json!("sqs"), "invalid_value"),
        ("remote/urls", json!([]), "invalid_value"),
        ("remote/urls", json!(["eu"]), "invalid_url"),
        ("remote/ca", json!("text"), "invalid_value"),
        (
            "remote/credentials",
            json!({"token": null}),
            "invalid_value",
        ),
        (
            "remote/credentials",
            json!({"token": "a\nb"}),
            "invalid_value",
        ),
        (
            "remote/credentials",
            json!({"secret": "s"}),
            "invalid_value",
        ),
    ] {
        let mut config = nowhere();
        *path
            .split('/')
            .fold(&mut config, |it, field| &mut it[field]) = value;
        assert_eq!(
            a.client.put("/v1/links/l", &config).json()["code"],
            code,
            "{config}"
        );
    }
    queue(&a.client, "link.l");
    a.client
        .put("/v1/links/l", &nowhere())
        .refused(409, "already_exists");
    a.client.get("/v1/links/l").refused(404, "link_not_found");
    audit(&mut a.broker);
}

#[test]
fn a_link_protects_what_it_uses_and_survives_export_and_apply() {
    let (mut a, b, folder) = (Site::start(), Site::start(), TempDir::new().unwrap());
    let mut config = nowhere();
    config["remote"]["credentials"] = json!({"token": "sesame"});
    a.put("links/l", &config);
    for path in [
        "topics/t?cascade=true",
        "queues/link.l",
        "topics/t/subscriptions/link.l",
    ] {
        a.client
            .delete(&format!("/v1/{path}"))
            .refused(409, "in_use");
    }
    for verb in ["messages", "receive", "purge"] {
        a.client
            .post(&format!("/v1/queues/link.l/{verb}"), &json!({}))
            .refused(409, "in_use");
    }
    config["remote"]["topic"] = json!("other");
    a.client
        .put("/v1/links/l", &config)
        .refused(409, "already_exists");
    // The stored token must not follow the link to another server.
    a.client
        .put("/v1/links/l", &outbound(b.broker.url()))
        .refused(400, "invalid_value");
    let (export, file) = (a.run("config export"), folder.path().join("config.json"));
    let shown = [
        export.clone(),
        a.run("link show l"),
        a.run("link list"),
        a.run("subscription list"),
        a.run("audit"),
    ]
    .concat();
    assert!(
        shown.contains("link:put") && !shown.contains("sesame") && !shown.contains("link.l"),
        "{shown}"
    );
    std::fs::write(&file, &export).unwrap();
    for site in [&a, &b] {
        site.run(&format!("config apply --dry-run {}", file.display()));
        site.run(&format!("config apply --prune {}", file.display()));
        assert_eq!(site.run("config export"), export);
    }
    assert_eq!(
        get(&a.client, "links/l")["remote"]["credentials"],
        json!({"token": null})
    );
    a.run("link delete l");
    a.client.get("/v1/queues/link.l").expect(404);
    audit(&mut a.broker);
}

#[test]
fn a_link_to_its_own_cluster_or_a_guarded_address_moves_nothing() {
    let a = Site::start();
    for flags in [
        " --from-topic t",
        " --into q",
        " --into q --kind cmq",
        "/000000000000/q --into q --kind sqs --region r",
    ] {
        a.run(&format!("link create l --url {}{flags}", a.line.url()));
        a.post("topics/t", [0]);
        a.until("/error/code", "link_to_itself");
        assert!(a.run("link show l").starts_with("error link_to_itself: "));
        a.expect("q", [0]);
        a.run("link delete l");
    }
    let guarded = Broker::start();
    crate::scene::topic(&guarded.client(), "t");
    guarded
        .client()
        .create("/v1/links/l", &outbound(a.broker.url()));
    eventually("the guard", TIMEOUT, || {
        guarded
            .client()
            .get("/v1/links/l")
            .text()
            .contains("--push-allow")
    });
}

#[test]
fn links_connect_accounts() {
    let (a, b) = (Site::start(), Site::start());
    for site in [&a, &b] {
        for path in [
            "accounts/111111111111",
            "topics/111111111111:t",
            "queues/111111111111:q",
        ] {
            site.put(path, &json!({}));
        }
    }
    let flags = format!(
        "--account 111111111111 --remote 111111111111:q --url {}",
        b.line.url()
    );
    a.run(&format!("link create out --from-topic t --jq .+1 {flags}"));
    a.run(&format!("link create in --into q {flags}"));
    a.post("topics/t", [7]);
    a.post("topics/111111111111:t", [0]);
    a.expect("111111111111:q", [1]);
    a.until_at("links/111111111111:out", "/counters/transferred", 1);
    assert_eq!(get(&a.client, "links")["items"], json!([]));
    assert!(!a.run("config export").contains("link.out"));
    a.client
        .post("/v1/queues/111111111111:link.out/receive", &json!({}))
        .refused(409, "in_use");
}

#[test]
fn a_wrong_certificate_or_key_is_shown_and_the_right_ones_work() {
    let (a, folder) = (Site::start(), TempDir::new().unwrap());
    let tokens = folder.path().join("tokens").display().to_string();
    std::fs::write(&tokens, "operator-of-the-links-0123456789").unwrap();
    let mut far = Broker::idle(&[
        "--listen",
        "127.0.0.1:0",
        "--tls-self-signed",
        "--operator-tokens",
        &tokens,
    ]);
    far.spawn();
    far.try_listen().unwrap();
    let (url, ca) = (far.url(), far.data().join("tls/certificate.pem"));
    a.run(&format!(
        "link create l --from-topic t --remote q --url {url}"
    ));
    assert_contains(
        &a.until("/error/code", "unreachable").to_string(),
        "certificate",
    );
    a.run(&format!("link update l --remote-ca {}", ca.display()));
    a.until("/error/code", "unauthenticated");
    a.run(&format!("link update l --remote-token-file {tokens}"));
    a.until("/error/code", "queue_not_found");
    let operate = |words: &str| {
        run(&format!(
            "{words} --server {url} --ca {} --token-file {tokens} --output json",
            ca.display()
        ))
    };
    operate("queue create q");
    operate("user create ann --policy consumer");
    let key: Value = serde_json::from_str(&operate("key create ann --access-key")).unwrap();
    queue(&a.client, "back");
    for (name, mut remote) in [
        (
            "sqs",
            json!({"urls": [format!("{url}/000000000000/q")], "region": "eu-west-1"}),
        ),
        ("cmq", json!({"urls": [url], "queue": "q"})),
    ] {
        (remote["kind"], remote["ca"]) =
            (json!(name), json!(std::fs::read_to_string(&ca).unwrap()));
        let path = format!("links/{name}");
        for (secret, state) in [
            (&json!("wrong"), "failing"),
            (&key["secret_access_key"], "running"),
        ] {
            remote["credentials"] = json!({"key_id": key["access_key_id"], "secret": secret});
            a.put(
                &path,
                &json!({"direction": "inbound", "local": {"queue": "back"}, "remote": remote}),
            );
            a.until_at(&path, "/counters/state", state);
        }
        a.post("topics/t", [1]);
        assert_eq!(consume(&a.client, "back", 1)[0]["event"]["data"], "1");
        a.run(&format!("link delete {name}"));
    }
}

#[test]
fn links_and_their_alarms_wait_for_format_2() {
    let (a, mut old) = (Site::start(), Broker::idle(&super::FLAGS));
    old.set("MILLRACE_FORMAT_VERSION_MAX", "1");
    old.restart();
    let client = old.client();
    crate::scene::topic(&client, "t");
    client
        .put("/v1/links/l", &nowhere())
        .refused(409, "upgrade_first");
    client.get("/v1/alarms/link-lags").expect(404);
    client.create(
        "/v1/alarms/link-fails",
        &json!({"metric": "queue.ready", "threshold": 1}),
    );
    a.put("links/l", &outbound(old.url()));
    a.until("/error/code", "upgrade_first");
    a.run("link delete l");
    old.kill();
    old.set("MILLRACE_FORMAT_VERSION_MAX", "2");
    old.restart();
    eventually("the upgrade", TIMEOUT, || {
        old.client().get("/v1/alarms/link-lags").status == 200
    });
    assert_eq!(
        get(&old.client(), "alarms/link-fails")["metric"],
        "queue.ready"
    );
    audit(&mut old);
}
