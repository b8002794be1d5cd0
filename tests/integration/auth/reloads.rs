//! Token and certificate files that are replaced by unusable ones.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use millrace_tests::{Broker, Certificates, Cli, eventually, faketime, millrace};

use crate::scene::{TOKEN, broker_with_tokens, file_of_tokens};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Always sets the same modification time, so that a second call is as invisible as a `chmod`.
fn replace(file: &Path, text: &str) {
    let draft = file.with_extension("new");
    fs::write(&draft, text).unwrap();
    File::open(&draft)
        .unwrap()
        .set_modified(SystemTime::UNIX_EPOCH)
        .unwrap();
    fs::rename(draft, file).unwrap();
}

fn wait_for_lines(broker: &Broker, text: &str, count: usize) {
    eventually(text, TIMEOUT, || {
        broker.log().matches(text).count() >= count
    });
}

#[test]
fn a_file_is_read_again_after_a_failure() {
    let (_folder, file) = file_of_tokens(TOKEN);
    let broker = broker_with_tokens(&file);
    replace(file.as_ref(), "");
    wait_for_lines(&broker, "the new tokens cannot be used", 1);

    let new_token = format!("{TOKEN}2");
    replace(file.as_ref(), &new_token);
    wait_for_lines(&broker, "reloaded the operator tokens", 1);
    let client = broker.client();
    client.with_token(&new_token).get("/v1/queues").expect(200);
    client.with_token(TOKEN).get("/v1/queues").expect(401);
}

#[test]
#[ignore = "needs faketime; run by tests/run integration"]
fn an_expired_certificate_does_not_replace_a_valid_one() {
    let certificates = Certificates::make();
    let path = |name| certificates.folder().join(name).display().to_string();
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0"]);
    certificates.give(&mut broker, 1);
    broker.set("MILLRACE_TLS_CERT", &path("node-1.pem"));
    broker.set("MILLRACE_TLS_KEY", &path("node-1-key.pem"));
    broker.spawn();
    broker.try_listen().unwrap();

    // The file serves both clients and peers, so each line comes twice.
    fs::remove_file(path("node-1.pem")).unwrap();
    let in_the_past = Cli::program(millrace()).envs(faketime::environment("-400d"));
    in_the_past
        .line("cert cluster --node 1=localhost")
        .arg(certificates.folder())
        .ok();
    wait_for_lines(&broker, "the certificate has expired: renew it", 2);
    assert!(!broker.log().contains("reloaded the certificate"));

    certificates.renew(&[1], &[]);
    wait_for_lines(&broker, "reloaded the certificate", 2);
}
