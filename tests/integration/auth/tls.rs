//! TLS, tested with curl, openssl and the command line.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use millrace_tests::{Broker, Cli, Finished, Wait, cli, eventually};
use serde_json::{Value, json};

/// A broker that has made its certificate itself.
fn secured() -> Broker {
    let mut broker = Broker::with_flags(&["--tls-self-signed"]);
    broker.spawn();
    broker.try_listen().expect("it starts");
    assert!(broker.url().starts_with("https://"), "{}", broker.log());
    curl(&broker, "/readyz", &["--retry", "50", "--retry-all-errors"]);
    broker
}

/// Runs curl, which trusts the broker's certificate.
fn run_curl(broker: &Broker, path: &str, arguments: &[&str]) -> Finished {
    let curl = Cli::program("curl").line("-sS --fail-with-body --retry-delay 1 --cacert");
    let curl = curl.arg(broker.data().join("tls/certificate.pem"));
    let url = format!("{}{path}", broker.url());
    curl.args(arguments).arg(url).run()
}

#[track_caller]
fn curl(broker: &Broker, path: &str, arguments: &[&str]) -> String {
    run_curl(broker, path, arguments).ok()
}

fn ready(broker: &Broker) -> Value {
    let queue = curl(broker, "/v1/queues/q", &[]);
    let queue: Value = serde_json::from_str(&queue).expect("JSON");
    queue["counters"]["ready"].clone()
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn a_policy_that_demands_tls_lets_an_encrypted_request_in() {
    let broker = secured();
    let write = |method: &str, path: &str, body: &Value| {
        let (body, json) = (body.to_string(), "content-type: application/json");
        curl(&broker, path, &["-X", method, "-H", json, "-d", &body])
    };
    write("PUT", "/v1/queues/q", &json!({}));
    write("PUT", "/v1/users/ann", &json!({}));
    let key = write("POST", "/v1/users/ann/keys", &json!({}));
    let key: Value = serde_json::from_str(&key).expect("JSON");
    let statements = json!([
        {"principals": ["*"], "actions": ["queue:send"], "tls": true},
        {"principals": ["*"], "actions": ["*"], "tls": false, "effect": "deny"},
    ]);
    write(
        "PUT",
        "/v1/queues/q/policy",
        &json!({ "statements": statements }),
    );
    let token = key["token"].as_str().expect("a token");
    let send = [
        "--oauth2-bearer",
        token,
        "-H",
        "content-type: application/json",
        "-d",
        "1",
    ];
    curl(&broker, "/v1/queues/q/messages", &send);
    assert_eq!(ready(&broker), 1);
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn curl_speaks_http_1_and_2_over_tls() {
    let broker = secured();
    curl(&broker, "/v1/queues/q", &["-X", "PUT"]);
    for (flag, version) in [("--http1.1", "1.1"), ("--http2", "2")] {
        let send = [
            flag,
            "-d",
            "{\"a\": 1}",
            "-H",
            "content-type: application/json",
        ];
        curl(&broker, "/v1/queues/q/messages", &send);
        let ack = [flag, "-X", "POST", "-w", "%{http_version}"];
        let received = curl(&broker, "/v1/queues/q/receive", &ack);
        assert!(
            received.contains("\"data\":{\"a\": 1}") && received.ends_with(version),
            "{received}"
        );
        let large = "x".repeat(100_000);
        let send = [flag, "--data-binary", &large];
        curl(&broker, "/v1/queues/q/messages", &send);
        let received = curl(&broker, "/v1/queues/q/receive", &[flag, "-X", "POST"]);
        assert!(received.contains(&large), "{flag}");
    }
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn curl_speaks_http_2_without_tls() {
    let broker = Broker::start();
    let url = format!("{}/v1/queues/q", broker.url());
    let put = ["-sS", "-f", "-X", "PUT", "-w", "%{http_version}"];
    let curl = Cli::program("curl").args(put);
    let curl = curl.args(["--http2-prior-knowledge", &url]).run();
    let (out, errors) = (curl.stdout, curl.stderr);
    assert!(
        out.starts_with("{\"name\":\"q\"") && out.ends_with('2'),
        "{out} {errors}"
    );
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn the_commands_trust_a_certificate_by_its_file() {
    let broker = secured();
    let create = || cli("queue create q").server(broker.url());
    let text = create().run().failed();
    assert!(text.contains("--ca "), "{text}");
    let file = broker.data().join("tls/certificate.pem");
    create().arg("--ca").arg(file).ok();
    assert_eq!(ready(&broker), json!(0));
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn a_client_that_leaves_a_long_poll_takes_nothing_along() {
    let broker = secured();
    curl(&broker, "/v1/queues/q", &["-X", "PUT"]);
    for version in ["--http1.1", "--http2"] {
        let wait = [
            "-X",
            "POST",
            "-m",
            "1",
            version,
            "-H",
            "content-type: application/json",
        ];
        let wait = [&wait[..], &["-d", "{\"wait_seconds\": 30}"]].concat();
        let left = run_curl(&broker, "/v1/queues/q/receive", &wait);
        assert_eq!(left.code, Some(28), "curl gives up after a second");
        // Long before the poll's wait is over.
        eventually("the poll ends", Duration::from_secs(20), || {
            curl(&broker, "/metrics", &[]).contains("\nmillrace_waiting_receives 0")
        });
        curl(&broker, "/v1/queues/q/messages", &["-d", "x"]);
        eventually("the message is ready", Duration::from_secs(20), || {
            ready(&broker) == 1
        });

        curl(&broker, "/v1/queues/q/purge", &["-X", "POST"]);
    }
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn another_certificate_is_used_without_a_restart() {
    let (broker, other) = (secured(), secured());
    for file in ["certificate.pem", "key.pem"] {
        let from = other.data().join("tls").join(file);
        fs::copy(from, broker.data().join("tls").join(file)).expect("copied");
    }
    // curl trusts the new one alone.
    let wait = Wait::at_most(Duration::from_secs(30)).every_ms(500);
    wait.until("the new certificate", || {
        run_curl(&broker, "/livez", &[]).is_ok()
    });
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn a_plaintext_client_gets_no_data_from_a_tls_port() {
    let broker = secured();
    let plain = broker.url().replace("https://", "http://");
    let refused = Cli::program("curl").line("-sS -m 8").arg(&plain).run();
    assert!(!refused.is_ok() && refused.stdout.is_empty());
    curl(&broker, "/livez", &[]);
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn silent_tls_connections_lock_out_no_client() {
    let broker = secured();
    let address = broker.url().trim_start_matches("https://");
    // A response that waited for their handshakes to time out would find the first one closed.
    eventually(
        "a response while all are open",
        Duration::from_secs(60),
        || {
            let silent: Vec<_> = (0..300)
                .map(|_| TcpStream::connect(address).expect("taken in"))
                .collect();
            curl(&broker, "/livez", &[]);
            silent[0].set_nonblocking(true).expect("a socket");
            let peeked = silent[0].peek(&mut [0]);
            peeked.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
        },
    );
}

#[test]
#[ignore = "needs openssl; run by tests/run integration"]
fn the_commands_trust_what_openssl_makes() {
    let folder = tempfile::TempDir::new().expect("a temporary folder");
    let (certificate, key) = (folder.path().join("c.pem"), folder.path().join("k.pem"));
    let request = "req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=localhost \
                   -addext subjectAltName=IP:127.0.0.1 -keyout k.pem -out c.pem";
    Cli::program("openssl").line(request).dir(&folder).ok();
    let files = [&certificate, &key].map(|file| file.to_str().expect("text"));
    let tls = ["--tls-cert", files[0], "--tls-key", files[1]];
    let mut broker = Broker::with_flags(&tls);
    broker.spawn();
    broker.try_listen().expect("it starts");
    let list = |server: &str| cli("queue list --ca").arg(files[0]).server(server).run();
    eventually("a response", Duration::from_secs(30), || {
        list(broker.url()).is_ok()
    });
    let other_name = broker.url().replace("127.0.0.1", "localhost");
    assert!(
        !list(&other_name).is_ok(),
        "the certificate is for 127.0.0.1"
    );
}
