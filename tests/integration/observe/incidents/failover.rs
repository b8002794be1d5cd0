//! Commands with several addresses.

use std::io::{self, Write};

use millrace_tests::{Broker, Cli, Cluster, Endpoint, assert_contains, closed_address, eventually};
use tempfile::TempDir;

use super::{TIMEOUT, cli};
use crate::scene::{queue, ready};

#[test]
fn a_profile_survives_a_frozen_node_and_the_doctor_a_lost_majority() {
    let (mut cluster, home) = (Cluster::start(3), TempDir::new().unwrap());
    let all = cluster.urls().join(",");
    let with_profile = |args: &[&str]| {
        let command = Cli::new(args).line("--profile p");
        command.env("XDG_CONFIG_HOME", home.path()).run().is_ok()
    };
    eventually("the login", TIMEOUT, || {
        with_profile(&["login", "--server", &all])
    });
    cluster.node(1).signal("STOP");
    eventually("a change", TIMEOUT, || {
        with_profile(&["queue", "create", "q"])
    });
    cluster.node(1).kill();
    eventually("one node", TIMEOUT, || {
        with_profile(&["queue", "show", "q", "--server", &cluster.url(3)])
    });
    let advice = format!("replace {}", cluster.member(1));
    eventually("the advice", TIMEOUT, || {
        cli(&all, &["doctor", "--output", "json"]).is_err_and(|it| it.contains(&advice))
    });

    cluster.node(2).kill();
    eventually("no leader", TIMEOUT, || {
        cli(&all, &["cluster", "status"]).is_ok_and(|it| it.matches("leader").count() == 1)
    });
    let findings = cli(&all, &["doctor"]).unwrap_err();
    assert_contains(&findings, "Disaster");
    assert!(
        findings.matches("no leader").count() == 1 && !findings.contains("replace"),
        "{findings}"
    );
}

#[test]
fn only_a_safe_request_is_repeated_after_a_lost_response() {
    let dying = Endpoint::writing(|request, mut stream| {
        if request.line != "GET /readyz" {
            return Err(io::Error::other("the node dies"));
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
    });
    let broker = Broker::start();
    queue(&broker.client(), "q");
    let closed = closed_address();
    let servers = format!(
        "{closed},{},{}",
        dying.url().trim_end_matches("/hook"),
        broker.url()
    );
    assert_contains(
        &cli(&servers, &["send", "q", "1"]).unwrap_err(),
        "may have taken effect",
    );
    assert_eq!(ready(&broker.client(), "q"), 0);
    cli(&servers, &["send", "q", "1", "--idempotency-key", "k"]).unwrap();
    assert_contains(&cli(&servers, &["queue", "show", "q"]).unwrap(), "1 ready");
    assert_contains(
        &cli(&format!("{closed},{closed}"), &["queue", "list"]).unwrap_err(),
        "no node responds",
    );
}
