//! Users who show a certificate in place of a token.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use millrace_tests::{Broker, millrace};
use serde_json::Value;
use tempfile::TempDir;

use crate::scene::eventually;

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// Makes the certificate of a user with an authority of users in this folder.
fn certify(folder: &Path, user: &str) -> String {
    let made = Command::new(millrace())
        .args(["cert", "user", "--days", "30"])
        .args([folder.as_os_str(), user.as_ref()])
        .output()
        .expect("the binary can be run");
    let text = String::from_utf8_lossy(&made.stdout).into_owned();
    assert!(made.status.success() && text.contains(user), "{made:?}");
    let file = folder.join(format!("user-{user}.pem"));
    file.to_str().expect("text").to_owned()
}

/// A broker with TLS that wants tokens, or certificates of this authority.
fn closed(folder: &Path) -> Broker {
    let (tokens, ca) = (folder.join("tokens"), folder.join("ca.pem"));
    let revoked = folder.join("revoked.pem");
    std::fs::write(&tokens, TOKEN).expect("written");
    let [tokens, ca, revoked] = [&tokens, &ca, &revoked].map(|file| file.to_str().expect("text"));
    let local = ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"];
    let tls = [
        "--tls-self-signed",
        "--client-ca",
        ca,
        "--client-crl",
        revoked,
        "--operator-tokens",
        tokens,
    ];
    let mut broker = Broker::idle(&[&local[..], &tls].concat());
    broker.spawn();
    broker.try_listen().expect("it starts");
    broker
}

/// Runs `millrace` with these words as whoever shows this certificate.
fn run(broker: &Broker, certificate: Option<&str>, token: Option<&str>, line: &str) -> Output {
    let mut command = Command::new(millrace());
    command.args(line.split(' '));
    command.args(["--server", broker.url(), "--ca"]);
    command.arg(broker.data().join("tls/certificate.pem"));
    command.env_remove("MILLRACE_TOKEN");
    certificate.map(|file| command.args(["--cert", file]));
    token.map(|token| command.env("MILLRACE_TOKEN", token));
    command.output().expect("the binary can be run")
}

fn text(output: &Output) -> String {
    let all = [&output.stdout[..], &output.stderr].concat();
    String::from_utf8_lossy(&all).into_owned()
}

#[test]
fn a_certificate_makes_a_user_who_may_do_what_the_policies_say() {
    let folder = TempDir::new().expect("a temporary folder");
    let ann = certify(folder.path(), "ann");
    let broker = closed(folder.path());
    let operator = |line: &str| {
        let done = run(&broker, None, Some(TOKEN), line);
        assert!(done.status.success(), "{line}: {}", text(&done));
        text(&done)
    };
    let as_ann = |line: &str| run(&broker, Some(&ann), None, line);
    operator("queue create work");
    let refused = as_ann("queue list");
    assert!(text(&refused).contains("does not exist"), "{refused:?}");
    operator("user create ann --policy viewer");
    let listed = as_ann("queue list");
    assert!(text(&listed).contains("work"), "{listed:?}");
    let refused = as_ann("queue purge work");
    assert!(text(&refused).contains("needs queue:purge"), "{refused:?}");
    // A token that is sent counts more than the certificate.
    let purged = run(&broker, Some(&ann), Some(TOKEN), "queue purge work");
    assert!(purged.status.success(), "{purged:?}");

    operator("user update ann --policy administrator");
    assert!(as_ann("queue create other").status.success());
    let trail = operator("audit --limit 1 --output json");
    let trail: Value = serde_json::from_str(&trail).expect("JSON");
    let record = &trail["items"][0];
    assert_eq!(
        (&record["user"], &record["key"]),
        (&"ann".into(), &Value::Null)
    );

    operator("user update ann --disabled");
    let refused = as_ann("queue list");
    assert!(text(&refused).contains("disabled"), "{refused:?}");
}

#[test]
fn a_certificate_of_another_authority_is_refused_and_none_is_needed() {
    let [folder, other] = [(); 2].map(|()| TempDir::new().expect("a temporary folder"));
    certify(folder.path(), "ann");
    let foreign = certify(other.path(), "ann");
    let broker = closed(folder.path());
    let refused = run(&broker, Some(&foreign), Some(TOKEN), "queue list");
    assert!(!refused.status.success(), "{refused:?}");
    let listed = run(&broker, None, Some(TOKEN), "queue list");
    assert!(listed.status.success(), "{listed:?}");
    let refused = run(&broker, None, None, "queue list");
    assert!(
        text(&refused).contains("authentication required"),
        "{refused:?}"
    );
}

#[test]
fn certificates_from_before_renewals_are_revoked_too() {
    let folder = TempDir::new().expect("a temporary folder");
    let cert = |words: &[&str]| {
        let mut command = Command::new(millrace());
        command
            .arg("cert")
            .args(words)
            .arg(folder.path())
            .arg("ann");
        let done = command.output().expect("the binary can be run");
        assert!(done.status.success(), "{done:?}");
    };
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
    let made = run(
        &broker,
        None,
        Some(TOKEN),
        "user create ann --policy viewer",
    );
    assert!(made.status.success(), "{made:?}");
    let listed = run(&broker, Some(&own), None, "queue list");
    assert!(listed.status.success(), "{listed:?}");
    for file in stolen {
        let refused = run(&broker, file.to_str(), None, "queue list");
        assert!(!refused.status.success(), "{}", file.display());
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
        let done = run(&broker, None, Some(TOKEN), line);
        assert!(done.status.success(), "{line}: {}", text(&done));
    }
    let receive = "receive work --wait 30 --output json";
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| run(&broker, Some(stolen), None, receive));
        std::thread::sleep(Duration::from_secs(1));
        let mut revoke = Command::new(millrace());
        let revoke = revoke.args(["cert", "revoke"]).arg(folder.path());
        let revoked = revoke.arg("ann").output().expect("the binary can be run");
        assert!(revoked.status.success(), "{revoked:?}");
        let look = || run(&broker, Some(stolen), None, "receive work");
        eventually("a look at the file", Duration::from_secs(30), || {
            !look().status.success()
        });
        let sent = run(&broker, None, Some(TOKEN), "send work secret");
        assert!(sent.status.success(), "{sent:?}");
        let received = text(&waits.join().expect("no panic"));
        assert!(!received.contains("secret"), "{received}");
    });
    let refused = run(&broker, Some(stolen), None, "receive work");
    assert!(!refused.status.success(), "{}", text(&refused));
    let own = certify(folder.path(), "ann");
    let received = text(&run(&broker, Some(&own), None, receive));
    assert!(received.contains("secret"), "{received}");
}
