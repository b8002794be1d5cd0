//! A broker that requires a token.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use millrace_tests::{Broker, Cli, Wait, assert_contains, cli, raw};
use serde_json::Value;
use tempfile::TempDir;

use crate::scene::{TOKEN, broker_with_tokens, file_of_tokens};

#[test]
fn who_has_no_token_may_ask_nothing_in_other_protocols_either() {
    let (_folder, file) = file_of_tokens(&format!("{TOKEN}\n"));
    let broker = broker_with_tokens(&file);
    let client = broker.client();
    let create = br#"{"QueueName": "q"}"#;
    let json = [
        ("x-amz-target", "AmazonSQS.CreateQueue"),
        ("content-type", "application/x-amz-json-1.0"),
    ];
    let with = |authorization| [&json[..], &[("authorization", authorization)]].concat();
    for headers in [&json[..], &with("Bearer wrong"), &with("Basic Og==")] {
        let answer = client.send("POST", "/", headers, create);
        assert!(answer.status >= 400, "{}", answer.text());
    }
    for path in [
        "/?Action=ListQueues&Version=2012-11-05",
        "/?Action=ListTopics&Version=2010-03-31",
        "/?Action=DescribeQueueList&SecretId=x",
        "/v2/index.php?Action=ListQueue",
    ] {
        let answer = client.send("GET", path, &[], b"");
        let is_refused = answer.status >= 400 || answer.json()["code"] != 0;
        assert!(is_refused, "{path}: {}", answer.text());
    }
    let operator = format!("Bearer {TOKEN}");
    let topic = [("authorization", &*operator)];
    client
        .send("PUT", "/v1/topics/t", &topic, b"{}")
        .expect(201);
    let event = br#"{"specversion": "1.0", "id": "1", "source": "/t", "type": "t"}"#;
    for authorization in [
        "AWS4-HMAC-SHA256 x",
        "SharedAccessKey x",
        "TC3-HMAC-SHA256 x",
    ] {
        let headers = [
            ("authorization", authorization),
            ("content-type", "application/cloudevents+json"),
        ];
        let answer = client.send("POST", "/topics/t:publish", &headers, event);
        assert_eq!(answer.status, 401, "{authorization}: {}", answer.text());
    }
    client
        .send("POST", "/", &with(&operator), create)
        .expect(200);
    let queues = client.send("GET", "/v1/queues", &[("authorization", &operator)], b"");
    assert_eq!(queues.json()["items"].as_array().map(Vec::len), Some(1));
}

/// Else strangers could take the room that the events of others need.
#[test]
fn the_body_of_a_stranger_is_not_read_in_other_protocols_either() {
    let (_folder, file) = file_of_tokens(&format!("{TOKEN}\n"));
    let broker = broker_with_tokens(&file);
    let address = broker.url().trim_start_matches("http://");
    for authorization in ["Bearer wrong", "Basic Og==", "Digest x"] {
        // The broker says 100 when it wants to read on.
        let headers = [
            ("x-amz-target", "AmazonSQS.SendMessage"),
            ("content-type", "application/x-amz-json-1.0"),
            ("authorization", authorization),
            ("content-length", "3000000"),
            ("expect", "100-continue"),
        ];
        let request = raw::request("POST", "/", &headers, b"");
        let answer = raw::exchange(address, &request).expect("an answer");
        assert!((400..500).contains(&answer.status), "{answer:?}");
    }
}

#[test]
fn whoever_guesses_too_much_waits_in_other_protocols_too() {
    let (_folder, file) = file_of_tokens(&format!("{TOKEN}\n"));
    let broker = broker_with_tokens(&file);
    let client = broker.client();
    let guess = || {
        let (path, wrong) = ("/?Action=ListQueues&Version=2012-11-05", "Bearer wrong");
        let answer = client.send("GET", path, &[("authorization", wrong)], b"");
        assert_eq!(answer.status, 403, "{}", answer.text());
    };
    (0..20).for_each(|_| guess());
    let began = Instant::now();
    guess();
    assert!(began.elapsed() >= Duration::from_secs(1));
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn who_has_no_token_may_ask_nothing_but_whether_the_broker_runs() {
    let (_folder, file) = file_of_tokens(&format!("{TOKEN}\n"));
    let broker = broker_with_tokens(&file);
    let client = broker.client();
    for path in ["/", "/livez", "/readyz", "/openapi.json"] {
        assert_eq!(client.send("GET", path, &[], b"").status, 200);
    }
    let refused = [
        ("unauthenticated", None),
        ("unauthenticated", Some("Digest x")),
        ("invalid_credentials", Some("Bearer 0123456789abcdef")),
        ("invalid_credentials", Some("Basic Og==")),
    ];
    for path in [
        "/v1/queues",
        "/v1/cluster",
        "/metrics",
        "/v1/no/such/path/at/all",
    ] {
        for (code, authorization) in refused {
            let headers: Vec<_> = authorization
                .map(|it| ("authorization", it))
                .into_iter()
                .collect();
            let answer = client.send("GET", path, &headers, b"");
            let is_unknown = answer.status == 404;
            assert!(
                is_unknown || answer.json()["code"] == code,
                "{path}: {}",
                answer.text()
            );
        }
    }
    let bearer = format!("bearer {TOKEN}");
    let answer = client.send("GET", "/v1/queues", &[("authorization", &bearer)], b"");
    assert_eq!(answer.status, 200);
    let curl = Cli::program("curl").args(["-sS", "-f", "-u", &format!("anybody:{TOKEN}")]);
    curl.arg(format!("{}/v1/queues", broker.url())).ok();
}

#[test]
fn the_commands_read_a_token_and_a_new_one_is_good_without_a_restart() {
    let (_folder, file) = file_of_tokens(TOKEN);
    let broker = broker_with_tokens(&file);
    let list = |variable: &str, value: &str| {
        let command = cli("queue list").server(broker.url());
        command.env(variable, value).run()
    };
    list("MILLRACE_TOKEN", TOKEN).ok();
    list("MILLRACE_TOKEN_FILE", file.to_str().expect("text")).ok();
    let text = list("MILLRACE_TOKEN", "").failed();
    assert!(text.contains("token"), "{text}");
    let next = "another-token-of-some-length";
    fs::write(&file, next).expect("written");
    let wait = Wait::at_most(Duration::from_secs(30)).every_ms(500);
    wait.until("the new token", || list("MILLRACE_TOKEN", next).is_ok());
    assert!(
        !list("MILLRACE_TOKEN", TOKEN).is_ok(),
        "the old one is gone"
    );
    assert!(!broker.log().contains(next) && !broker.log().contains(TOKEN));
}

#[test]
fn a_file_without_a_good_token_is_refused_at_the_start() {
    let (_folder, file) = file_of_tokens("secret\n");
    let tokens = file.to_str().expect("text");
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--operator-tokens", tokens]);
    broker.spawn();
    assert!(broker.try_listen().is_err());
    assert_contains(&broker.log(), "16 characters or more");
}

#[test]
fn a_node_alone_makes_the_token_that_it_wants() {
    let folder = TempDir::new().expect("a temporary folder");
    let file = folder.path().join("token");
    let broker = broker_with_tokens(&file);
    let mode = fs::metadata(&file).expect("it is there").permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
    let token = fs::read_to_string(&file).expect("text");
    let bearer = format!("Bearer {}", token.trim());
    let client = broker.client();
    let headers = [("authorization", &*bearer)];
    client.send("GET", "/v1/queues", &headers, b"").expect(200);
    client.get("/v1/queues").refused(401, "unauthenticated");
}

/// Runs curl with a jar for cookies, as a browser has one.
fn browse(broker: &Broker, jar: &Path, path: &str, arguments: &[&str]) -> String {
    let curl = Cli::program("curl").line("-sS -b").arg(jar);
    let curl = curl.arg("-c").arg(jar).args(arguments);
    curl.arg(format!("{}{path}", broker.url())).ok()
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn a_browser_shows_its_token_once_and_the_session_ends_with_the_token() {
    let (folder, file) = file_of_tokens(TOKEN);
    let broker = broker_with_tokens(&file);
    let jar = folder.path().join("jar");
    let bearer = format!("authorization: Bearer {TOKEN}");
    let begun = browse(&broker, &jar, "/v1/session", &["-X", "POST", "-H", &bearer]);
    let begun: Value = serde_json::from_str(&begun).expect("JSON");
    let session = begun["session"].as_str().expect("a session");
    let header = format!("millrace-session: {session}");
    let ask = |path: &str, method: &str| {
        let arguments = ["-X", method, "-H", &header, "-w", "%{http_code}"];
        browse(&broker, &jar, path, &arguments)
    };
    assert!(ask("/v1/queues/q", "PUT").ends_with("201"));
    assert!(ask("/metrics", "GET").ends_with("200"));
    assert!(browse(&broker, &jar, "/v1/queues", &[]).contains("unauthenticated"));
    let kept = fs::read_to_string(&jar).expect("cookies");
    assert!(
        kept.contains("#HttpOnly_127.0.0.1") && !kept.contains(TOKEN),
        "{kept}"
    );
    assert!(!broker.log().contains(session));

    fs::write(&file, "another-token-of-some-length").expect("written");
    let wait = Wait::at_most(Duration::from_secs(30)).every_ms(200);
    wait.until("the end of the session", || {
        ask("/v1/queues", "GET").ends_with("401")
    });

    fs::write(&file, TOKEN).expect("written");
    let wait = Wait::at_most(Duration::from_secs(60)).every_ms(200);
    wait.until("the old token", || {
        ask("/v1/queues", "GET").ends_with("200")
    });
    assert!(ask("/v1/session", "DELETE").ends_with("204"));
    assert!(
        ask("/v1/queues", "GET").ends_with("401"),
        "the jar is empty"
    );
}
