//! The broker's own requests: through a proxy, and to servers of a private authority.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::time::Duration;

use millrace_tests::{Broker, Cli, Client, Endpoint, Finished, closed_address, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::scene::{await_counter, queue, queue_with, send};

/// Only a hang takes this long.
const TIMEOUT: Duration = Duration::from_secs(90);

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// `ann` and `p@ss`, in a URL and in a header.
const LOGIN: &str = "ann:p%40ss";
const BASIC: &str = "Basic YW5uOnBAc3M=";

/// `HOST:PORT` of an endpoint.
pub(crate) fn address(endpoint: &Endpoint) -> &str {
    let url = endpoint.url().trim_start_matches("http://");
    url.trim_end_matches("/hook")
}

/// Accepts a `CONNECT`, and copies bytes both ways. `close` ends the server's side.
pub(crate) fn tunnel<S>(mut client: &TcpStream, server: &S, close: impl Fn()) -> io::Result<()>
where
    S: Sync,
    for<'s> &'s S: Read + Write,
{
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    std::thread::scope(|scope| {
        scope.spawn(move || {
            drop(io::copy(&mut { server }, &mut { client }));
            drop(client.shutdown(Shutdown::Both));
        });
        drop(io::copy(&mut { client }, &mut { server }));
        close();
    });
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// Makes `ca.pem`, and `server.pem` with `server.key` for this machine, which it has signed.
pub(crate) fn make_certificates(folder: &Path) {
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30";
    for own in [
        "-subj /CN=authority -keyout ca.key -out ca.pem",
        "-subj /CN=server -keyout server.key -out server.pem -CA ca.pem -CAkey ca.key \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
    ] {
        let openssl = Cli::program("openssl").dir(folder);
        openssl.line(request).line(own).ok();
    }
}

fn command(words: &[&str], variables: &[(&str, &str)]) -> Finished {
    Cli::new(words).envs(variables.iter().copied()).run()
}

/// Pushes one message from a new queue, and returns why that failed.
fn failure(client: &Client, name: &str, push: &Value) -> String {
    let dead = format!("{name}-dead");
    queue(client, &dead);
    let config = json!({"push": push, "dead_letter": {"queue": dead, "max_receives": 1}});
    queue_with(client, name, &config);
    send(client, name, &json!(1));
    await_counter(client, &dead, "ready", 1, TIMEOUT);
    let received = client.post(&format!("/v1/queues/{dead}/receive"), &json!({}));
    received.with(200).text()
}

fn push_one(client: &Client, name: &str, url: &str, arrives_at: &Endpoint) {
    queue_with(client, name, &json!({"push": {"url": url}}));
    send(client, name, &json!({ "queue": name }));
    eventually("it is posted", TIMEOUT, || {
        arrives_at.posted().iter().any(|it| it.body.contains(name))
    });
}

#[test]
fn pushes_notifiers_and_traces_go_through_the_proxy() {
    let (proxy, direct) = (Endpoint::answering(200), Endpoint::answering(200));
    // The proxy responds in place of this server.
    let behind = format!("http://{}", closed_address());
    let setting = format!("http://{LOGIN}@{}", address(&proxy));
    let variables = [
        ("MILLRACE_OUTGOING_PROXY", &*setting),
        ("MILLRACE_NO_PROXY", "localhost"),
        ("MILLRACE_PUSH_ALLOW", "127.0.0.0/8"),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*behind),
        ("OTEL_TRACES_SAMPLER", "always_on"),
        ("OTEL_BSP_SCHEDULE_DELAY", "100"),
    ];
    let broker = Broker::start_with_env(&variables);
    let client = broker.client();
    push_one(&client, "proxied", &format!("{behind}/push"), &proxy);
    let notifier = json!({"webhook": {"url": format!("{behind}/alarm")}});
    client.create("/v1/notifiers/n", &notifier);
    client.post("/v1/notifiers/n/test", &json!({})).expect(200);
    for path in ["push", "alarm", "v1/traces"] {
        let line = format!("POST {behind}/{path}");
        eventually(&line, TIMEOUT, || {
            proxy.posted().iter().any(|it| it.line == line)
        });
    }
    let all = proxy.posted();
    assert!(
        all.iter()
            .all(|it| it.headers["proxy-authorization"] == BASIC)
    );

    let excepted = direct.url().replace("127.0.0.1", "localhost");
    push_one(&client, "excepted", &excepted, &direct);
    let request = &direct.posted()[0];
    assert_eq!(request.line, "POST /hook");
    assert!(!request.headers.contains_key("proxy-authorization"));

    let shown = command(&["config", "show"], &variables).stdout;
    assert!(shown.contains("http://***@"), "{shown}");
    assert!(!(shown + &broker.log()).contains("p%40ss"));
    for wrong in [
        &*setting,
        &setting.replace(&format!("http://{LOGIN}@"), "socks5://"),
    ] {
        let refused = command(&["config", "show", "--outgoing-proxy", wrong], &[]);
        let said = refused.stderr;
        assert!(said.contains("outgoing_proxy: "), "{said}");
    }
}

#[test]
fn the_proxy_of_the_environment_counts_only_on_request() {
    let proxy = Endpoint::writing(|_, mut stream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 12\r\n\r\n{\"items\":[]}")
    });
    let (endpoint, url) = (
        Endpoint::answering(200),
        format!("http://{}", address(&proxy)),
    );
    let environment = [("HTTP_PROXY", &*url), ("NO_PROXY", ""), ("no_proxy", "")];
    let mut broker = Broker::start_with_env(
        &[&environment[..], &[("MILLRACE_PUSH_ALLOW", "127.0.0.0/8")]].concat(),
    );
    push_one(&broker.client(), "direct", endpoint.url(), &endpoint);
    let list = ["queue", "list", "--server", broker.url()];
    command(&list, &environment).ok();
    assert!(proxy.posted().is_empty());

    let asking = [&environment[..], &[("MILLRACE_PROXY", "env")]].concat();
    command(&list, &asking).ok();
    let expected = format!("GET {}/v1/queues", broker.url());
    assert!(proxy.posted()[0].line.starts_with(&expected));

    broker.kill();
    broker.set("MILLRACE_OUTGOING_PROXY", "env");
    broker.restart();
    push_one(&broker.client(), "proxied", endpoint.url(), &proxy);
}

#[test]
fn the_proxy_gets_no_request_for_a_private_address() {
    let (proxy, endpoint) = (Endpoint::answering(200), Endpoint::answering(200));
    let broker = Broker::start_with_env(&[("MILLRACE_OUTGOING_PROXY", address(&proxy))]);
    let client = broker.client();
    let by_name = endpoint.url().replace("127.0.0.1", "localhost");
    let with_tls = by_name.replace("http:", "https:");
    for (at, url) in [endpoint.url(), &by_name, &with_tls].iter().enumerate() {
        let reason = failure(&client, &format!("q{at}"), &json!({ "url": url }));
        assert!(reason.contains("not a public"), "{url}: {reason}");
    }
    assert!(proxy.posted().is_empty() && endpoint.posted().is_empty());
}

/// A broker that wants a token, with a certificate of a private authority.
fn secured_broker(folder: &str) -> Broker {
    make_certificates(folder.as_ref());
    fs::write(format!("{folder}/tokens"), TOKEN).expect("written");
    let mut broker = Broker::with_flags(&[]);
    broker.set("MILLRACE_TLS_CERT", &format!("{folder}/server.pem"));
    broker.set("MILLRACE_TLS_KEY", &format!("{folder}/server.key"));
    broker.set("MILLRACE_OPERATOR_TOKENS", &format!("{folder}/tokens"));
    broker.spawn();
    broker.try_listen().expect("it starts");
    broker
}

#[test]
#[ignore = "needs openssl; run by tests/run integration"]
fn a_push_reaches_a_server_of_a_private_authority_through_a_tunnel() {
    let temporary = TempDir::new().expect("a temporary folder");
    let folder = temporary.path().to_str().expect("text");
    let target = secured_broker(folder);
    let upstream = target.url().trim_start_matches("https://").to_owned();
    let connect = format!("CONNECT {upstream}");
    let proxy = Endpoint::writing(move |_, client| {
        let server = TcpStream::connect(&upstream)?;
        tunnel(client, &server, || drop(server.shutdown(Shutdown::Both)))
    });
    let (setting, ca) = (
        format!("http://{LOGIN}@{}", address(&proxy)),
        format!("{folder}/ca.pem"),
    );
    let at_target = [
        ("MILLRACE_SERVER", target.url()),
        ("MILLRACE_TOKEN", TOKEN),
        ("MILLRACE_CA", &*ca),
        ("MILLRACE_PROXY", &*setting),
    ];
    eventually("the target has a queue", TIMEOUT, || {
        command(&["queue", "create", "in"], &at_target).is_ok()
    });
    let tunnels_of_commands = proxy.posted().len();
    assert!(tunnels_of_commands > 0);

    let broker = Broker::start_with_env(&[
        ("MILLRACE_OUTGOING_PROXY", &*setting),
        ("MILLRACE_PUSH_ALLOW", "127.0.0.0/8"),
    ]);
    let (client, url) = (
        broker.client(),
        format!("{}/v1/queues/in/messages", target.url()),
    );
    let headers = format!("{folder}/headers");
    fs::write(&headers, format!("Authorization: Bearer {TOKEN}")).expect("written");
    let create = [
        "queue",
        "create",
        "out",
        "--push-url",
        &url,
        "--push-ca",
        &ca,
    ];
    let create = [&create[..], &["--push-header-file", &headers]].concat();
    command(&create, &[("MILLRACE_SERVER", broker.url())]).ok();
    send(&client, "out", &json!({"order": "the-seventh"}));
    eventually("the message arrives", TIMEOUT, || {
        let peeked = command(&["queue", "peek", "in", "--output", "json"], &at_target);
        peeked.stdout.contains("the-seventh")
    });

    // Another queue does not get the connection that the first one trusts.
    let before = proxy.posted().len();
    let reason = failure(&client, "untrusting", &json!({ "url": url }));
    assert!(reason.contains("certificate"), "{reason}");
    let all = proxy.posted();
    assert!(all.len() > before);
    for request in all {
        assert_eq!(request.line, connect);
        assert_eq!(request.headers["proxy-authorization"], BASIC);
        assert!(!request.headers.contains_key("authorization"));
    }
    refuses_wrong_authorities(&client, &url, folder);
}

fn refuses_wrong_authorities(client: &Client, url: &str, folder: &str) {
    let read = |name: &str| fs::read_to_string(format!("{folder}/{name}")).expect("made");
    let (ca, plain) = (read("ca.pem"), url.replace("https:", "http:"));
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for (url, ca, expected) in [
        (url, "ca.pem".to_owned(), "must be PEM certificates"),
        (url, damaged.to_owned(), "damaged"),
        (url, read("ca.pem") + &read("ca.key"), "private key"),
        (&*plain, ca.clone(), "https://"),
        // Header values are not sent to whom another authority vouches for.
        (url, read("server.pem"), "provide the value again"),
    ] {
        let refused = client.put("/v1/queues/out", &json!({"push": {"url": url, "ca": ca}}));
        let problem = refused.with(400).text();
        assert!(problem.contains(expected), "{expected}: {problem}");
    }
    let long = json!({"push": {"url": url, "ca": ca.repeat(100)}});
    client
        .put("/v1/queues/out", &long)
        .refused(422, "out_of_range");
    let old = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "1")]);
    let config = json!({"push": {"url": url, "ca": ca}});
    let refused = old.client().put("/v1/queues/out", &config);
    refused.refused(409, "upgrade_first");
}
