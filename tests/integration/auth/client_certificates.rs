//! Authentication with a client certificate instead of a token.

use std::path::Path;
use std::time::Duration;

use millrace_tests::{Broker, Finished, assert_contains, cli, eventually};
use serde_json::Value;
use tempfile::TempDir;

use crate::scene::TOKEN;

/// Makes the certificate of a user with an authority of users in this folder.
fn certify(folder: &Path, user: &str) -> String {
    let text = cli("cert user --days 30").arg(folder).arg(user).ok();
    assert!(text.contains(user), "{text}");
    let file = folder.join(format!("user-{user}.pem"));
    file.to_str().expect("text").to_owned()
}

/// A broker with TLS that wants tokens, or certificates of this authority.
fn closed(folder: &Path) -> Broker {
    let (tokens, ca) = (folder.join("tokens"), folder.join("ca.pem"));
    let revoked = folder.join("revoked.pem");
    std::fs::write(&tokens, TOKEN).expect("written");
    let [tokens, ca, revoked] = [&tokens, &ca, &revoked].map(|file| file.to_str().expect("text"));
    let tls = [
        "--tls-self-signed",
        "--client-ca",
        ca,
        "--client-crl",
        revoked,
        "--operator-tokens",
        tokens,
    ];
    let mut broker = Broker::with_flags(&tls);
    broker.spawn();
    broker.try_listen().expect("it starts");
    broker
}

/// Runs `millrace` with these words as whoever shows this certificate.
fn run(broker: &Broker, certificate: Option<&str>, token: Option<&str>, line: &str) -> Finished {
    let ca = broker.data().join("tls/certificate.pem");
    let command = cli(line).server(broker.url()).arg("--ca").arg(ca);
    let certificate = certificate.into_iter().flat_map(|file| ["--cert", file]);
    command.args(certificate).token(token).run()
}

#[test]
fn a_client_certificate_is_a_user_under_its_policies() {
    let folder = TempDir::new().expect("a temporary folder");
    let ann = certify(folder.path(), "ann");
    let broker = closed(folder.path());
    let operator = |line: &str| run(&broker, None, Some(TOKEN), line).exits(0).text();
    let as_ann = |line: &str| run(&broker, Some(&ann), None, line);
    operator("queue create work");
    let refused = as_ann("queue list");
    assert!(refused.text().contains("does not exist"), "{refused:?}");
    operator("user create ann --policy viewer");
    let listed = as_ann("queue list");
    assert!(listed.text().contains("work"), "{listed:?}");
    let refused = as_ann("queue purge work");
    assert!(refused.text().contains("needs queue:purge"), "{refused:?}");
    // A token that is sent counts more than the certificate.
    run(&broker, Some(&ann), Some(TOKEN), "queue purge work").ok();

    operator("user update ann --policy administrator");
    assert!(as_ann("queue create other").is_ok());
    let trail = operator("audit --limit 1 --output json");
    let trail: Value = serde_json::from_str(&trail).expect("JSON");
    let record = &trail["items"][0];
    assert_eq!(
        (&record["user"], &record["key"]),
        (&"ann".into(), &Value::Null)
    );

    operator("user update ann --disabled");
    let refused = as_ann("queue list");
    assert!(refused.text().contains("disabled"), "{refused:?}");
}

#[test]
fn a_certificate_of_another_authority_is_refused_and_none_is_needed() {
    let [folder, other] = [(); 2].map(|()| TempDir::new().expect("a temporary folder"));
    certify(folder.path(), "ann");
    let foreign = certify(other.path(), "ann");
    let broker = closed(folder.path());
    run(&broker, Some(&foreign), Some(TOKEN), "queue list").failed();
    run(&broker, None, Some(TOKEN), "queue list").ok();
    let refused = run(&broker, None, None, "queue list");
    assert_contains(&refused.text(), "authentication required");
}

#[test]
fn certificates_from_before_renewals_are_revoked_too() {
    let folder = TempDir::new().expect("a temporary folder");
    let cert = |words: &[&str]| cli("cert").args(words).arg(folder.path()).arg("ann").ok();
    // Each certificate ends within a tenth of the time of the next one, and is renewed.
    let stolen = ["2", "100", "3000"].map(|days| {
        cert(&["user", "--days", days]);
        let copy = folder.path().join(format!("stolen-{days}.pem"));
        std::fs::copy(folder.path().join("user-ann.pem"), &copy).expect("copied");
        copy
    });
    cert(&["revoke"]);
    let own = certify(folder.path(), "ann");
    let broker = closed(folder.path());
    run(
        &broker,
        None,
        Some(TOKEN),
        "user create ann --policy viewer",
    )
    .ok();
    run(&broker, Some(&own), None, "queue list").ok();
    for file in stolen {
        run(&broker, file.to_str(), None, "queue list").failed();
    }
}

#[test]
fn a_stolen_certificate_is_revoked_while_its_thief_receives() {
    let folder = TempDir::new().expect("a temporary folder");
    let ann = certify(folder.path(), "ann");
    let stolen = folder.path().join("stolen.pem");
    std::fs::copy(&ann, &stolen).expect("copied");
    let stolen = stolen.to_str().expect("text");
    let broker = closed(folder.path());
    for line in ["queue create work", "user create ann --policy consumer"] {
        run(&broker, None, Some(TOKEN), line).ok();
    }
    let receive = "receive work --wait 30 --output json";
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| run(&broker, Some(stolen), None, receive));
        std::thread::sleep(Duration::from_secs(1));
        cli("cert revoke").arg(folder.path()).arg("ann").ok();
        let look = || run(&broker, Some(stolen), None, "receive work");
        eventually("a look at the file", Duration::from_secs(30), || {
            !look().is_ok()
        });
        run(&broker, None, Some(TOKEN), "send work secret").ok();
        let received = waits.join().expect("no panic").text();
        assert!(!received.contains("secret"), "{received}");
    });
    run(&broker, Some(stolen), None, "receive work").failed();
    let own = certify(folder.path(), "ann");
    let received = run(&broker, Some(&own), None, receive).text();
    assert!(received.contains("secret"), "{received}");
}
