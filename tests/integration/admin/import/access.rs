//! Credentials, TLS and accounts of the source.

use millrace_tests::{Broker, cli, eventually};
use serde_json::json;

use super::{command, import};
use crate::scene::{
    BANK, SHOP, TOKEN, counter, drain, file_of_tokens, queue, queue_with, receive, send, settle,
    shipped, subscribe, topic, upload,
};
use crate::{catalog::components, plugins::hostile};

#[test]
fn the_source_has_its_own_token_and_certificate() {
    let (_folder, tokens) = file_of_tokens(TOKEN);
    let flags = [
        "--tls-self-signed",
        "--operator-tokens",
        tokens.to_str().unwrap(),
    ];
    let (mut source, target) = (Broker::with_flags(&flags), Broker::start());
    source.spawn();
    source.try_listen().unwrap();
    let ca = source.data().join("tls/certificate.pem");
    for line in ["queue create q", "send q hello"] {
        eventually(line, super::TIMEOUT, || {
            let own = cli(line).server(source.url()).token(Some(TOKEN));
            own.env("MILLRACE_CA", &ca).run().is_ok()
        });
    }
    let import = || command(source.url(), &target);
    let errors = import().run().exits(1).stderr;
    assert!(errors.contains("--from-ca"), "{errors}");
    // The token of the target is not sent to the source.
    let trusting = || import().arg("--from-ca").arg(&ca);
    let errors = trusting().token(Some(TOKEN)).run().exits(1).stderr;
    assert!(errors.contains("unauthenticated"), "{errors}");
    assert!(errors.contains("--from-token-file"), "{errors}");
    trusting().arg("--from-token-file").arg(&tokens).ok();
    assert_eq!(drain(&target.client(), "q"), ["hello"]);
}

#[test]
fn all_accounts_are_copied_or_the_one_that_is_named() {
    let (source, target) = (Broker::start(), Broker::start());
    let (from, to) = (source.client(), target.client());
    for account in [SHOP, BANK] {
        from.put(&format!("/v1/accounts/{account}"), &json!({}))
            .expect(201);
        queue(&from, &format!("{account}:dead"));
        let letter = json!({"queue": "dead", "max_receives": 1});
        let name = format!("{account}:q");
        queue_with(&from, &name, &json!({ "dead_letter": letter }));
        send(&from, &name, &json!(account));
        let leased = receive(&from, &name, 1);
        settle(&from, &name, "reject", &leased, json!({"reason": "bad"})).expect(200);
    }
    topic(&from, "t");
    let policy = json!({"statements": [{"principals": ["*"], "actions": ["queue:send"]}]});
    from.put(&format!("/v1/queues/{SHOP}:q/policy"), &policy)
        .expect(201);
    subscribe(
        &from,
        "t",
        "s",
        &json!({"to": {"queue": format!("{SHOP}:q")}}),
    );
    import(&source, &target, 0);
    to.get("/v1/topics/t/subscriptions/s").expect(200);
    for account in [SHOP, BANK] {
        let dead = format!("{account}:dead");
        let letter = |client| super::messages(client, &dead).remove(0).0["dead_letter"].clone();
        assert_eq!(letter(&to), letter(&from));
        to.post(&format!("/v1/queues/{dead}/redrive"), &json!({}))
            .expect(200);
        assert_eq!(drain(&to, &format!("{account}:q")), [account]);
    }
    to.get("/v1/queues/q").expect(404);

    command(source.url(), &target)
        .args(["--from-account", BANK])
        .ok();
    assert_eq!(counter(&to, "dead", "ready"), 1);
}

#[test]
fn a_plugin_that_the_target_refuses_is_not_replaced_by_a_shipped_one() {
    let [_, (kind, key)] = components::KEYS;
    let pem = format!("-----BEGIN {kind} KEY-----\n{key}\n-----END {kind} KEY-----\n");
    let keys = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(keys.path(), pem).unwrap();
    let source = Broker::start();
    let target = Broker::start_with_flags(&["--plugin-keys", keys.path().to_str().unwrap()]);
    let (from, to) = (source.client(), target.client());
    topic(&from, "t");
    queue(&from, "q");
    upload(&from, "attribute-filler", &shipped("attribute-filler")).expect(201);
    upload(&from, "content-router", &hostile::moody()).expect(201);
    let config = json!({"rules": [{"to": ["good"]}]});
    let plugin = json!({"name": "content-router", "version": "1.0.0", "config": config});
    let good = json!({"destinations": {"good": {"queue": "q"}}});
    subscribe(&from, "t", "s", &json!({"plugin": plugin, "to": good}));
    let report = import(&source, &target, 1);
    assert!(report.contains("was not copied"), "{report}");
    assert!(!report.contains("attribute-filler"), "{report}");
    to.get("/v1/topics/t/subscriptions/s").expect(404);
    assert_eq!(to.get("/v1/plugins").with(200).json()["items"], json!([]));
}
