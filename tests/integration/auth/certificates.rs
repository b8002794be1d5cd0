//! `millrace cert`, and nodes that require certificates.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use millrace_tests::{Broker, Cli, Finished, assert_contains, assert_contains_all, cli};
use serde_json::Value;
use tempfile::TempDir;

fn cert(arguments: &str, folder: &Path) -> Finished {
    cli("cert").line(arguments).dir(folder).run()
}

#[track_caller]
fn made(arguments: &str, folder: &Path) -> String {
    cert(arguments, folder).ok()
}

/// What the files of a folder hold.
fn files(folder: &Path) -> Vec<(String, String)> {
    let entries = fs::read_dir(folder).expect("a folder");
    let file = |entry: fs::DirEntry| {
        let text = fs::read_to_string(entry.path()).expect("text");
        (entry.file_name().to_string_lossy().into_owned(), text)
    };
    let mut files: Vec<_> = entries.map(|it| file(it.expect("an entry"))).collect();
    files.sort();
    files
}

#[test]
fn one_command_makes_what_the_nodes_need_and_another_one_adds_to_it() {
    let folder = TempDir::new().expect("a temporary folder");
    made(
        "cluster certs --node 1=one --node 2=10.1.2.3",
        folder.path(),
    );
    let certs = folder.path().join("certs");
    let before = files(&certs);
    let names: Vec<_> = before.iter().map(|(name, _)| name.as_str()).collect();
    let nodes = [
        "node-1-key.pem",
        "node-1.pem",
        "node-2-key.pem",
        "node-2.pem",
        "operator-token",
        "shared-secrets",
    ];
    assert_eq!(names, [&["ca-key.pem", "ca.pem"][..], &nodes].concat());
    for key in names
        .iter()
        .filter(|name| name.contains("key") || name.contains("token"))
    {
        let mode = fs::metadata(certs.join(key))
            .expect("there")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600, "{key}");
    }
    let more = made(
        "cluster certs --node 2=10.1.2.3 --node 3=::1",
        folder.path(),
    );
    assert_contains_all(&more, &["for node 3", "Kept the certificate of node 2"]);
    let after = files(&certs);
    assert!(before.iter().all(|file| after.contains(file)) && after.len() == before.len() + 2);
    // Another name for a node: another certificate, and the same key.
    made("cluster certs --node 1=uno", folder.path());
    let changed: Vec<_> = files(&certs)
        .into_iter()
        .filter(|file| !after.contains(file))
        .collect();
    assert!(
        matches!(&changed[..], [(name, _)] if name == "node-1.pem"),
        "{changed:?}"
    );
}

#[test]
fn a_certificate_is_shown_with_the_names_of_its_node() {
    let folder = TempDir::new().expect("a temporary folder");
    made("cluster certs --node 2=10.1.2.3", folder.path());
    let shown = made("show certs/node-2.pem --output json", folder.path());
    let shown: Value = serde_json::from_str(&shown).expect("JSON");
    let names = shown["certificates"][0]["names"].to_string();
    for name in [
        "node-2.millrace",
        "10.1.2.3",
        "localhost",
        "127.0.0.1",
        "::1",
    ] {
        assert!(names.contains(&format!("\"{name}\"")), "{name}: {names}");
    }
    for wrong in ["one", "0=one", "1=one:7441", "1="] {
        cert(&format!("cluster certs --node {wrong}"), folder.path()).exits(2);
    }
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn one_certificate_serves_nodes_and_clients() {
    let folder = TempDir::new().expect("a temporary folder");
    let said = made("cluster certs --node 7=localhost", folder.path());
    let (_, next) = said
        .split_once("\n  millrace serve ")
        .expect("the next command");
    let certs = folder.path().join("certs").display().to_string();
    let next = next.replace("certs/", &format!("{certs}/"));
    let (certificate, key) = (
        format!("{certs}/node-7.pem"),
        format!("{certs}/node-7-key.pem"),
    );
    let mut flags: Vec<&str> = next.split_whitespace().collect();
    flags.extend([
        "--tls-cert",
        &certificate,
        "--tls-key",
        &key,
        "--listen",
        "127.0.0.1:0",
    ]);
    let mut broker = Broker::idle(&flags);
    broker.spawn();
    broker.try_listen().expect("it starts");
    let token = fs::read_to_string(folder.path().join("certs/operator-token"));
    let user = format!("operator:{}", token.expect("a token").trim());
    let curl = Cli::program("curl").args(["-sS", "--fail", "-u", &user]);
    let curl = curl.args(["--cacert", &format!("{certs}/ca.pem")]);
    let metrics = curl.arg(format!("{}/metrics", broker.url())).run().stdout;
    for certificate in ["clients", "peers"] {
        let name = "millrace_certificate_expires_timestamp_seconds";
        let start = format!("{name}{{certificate=\"{certificate}\"}} ");
        let line = metrics.lines().find_map(|line| line.strip_prefix(&start));
        let expires: f64 = line.expect("a sample").parse().expect("a number");
        let now = std::time::UNIX_EPOCH
            .elapsed()
            .expect("after 1970")
            .as_secs_f64();
        let days = (expires - now) / 86_400.0;
        assert!((364.0..366.0).contains(&days), "{certificate}: {days} days");
    }
}

#[test]
fn nodes_that_others_reach_want_certificates_or_a_flag() {
    let cluster = ["--cluster", "1=localhost:7441", "--peer-listen", ":0"];
    let mut broker = Broker::idle(&[&cluster[..], &["--listen", "127.0.0.1:0"]].concat());
    let end = broker.try_restart().expect_err("nothing is encrypted");
    assert_eq!(end.code(), Some(2), "{}", broker.log());
    assert_contains(&broker.log(), "millrace cert cluster");
    broker.set("MILLRACE_ALLOW_PLAINTEXT_PEERS", "true");
    broker.restart();
}
