//! A real nginx in front of the broker: with the configuration in `broker/docs/operate/proxy.md`, and with
//! nginx's own defaults. It listens on Unix sockets, so curl resolves no name.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Cli, eventually, repository};
use serde_json::{Value, json};

use crate::scene::{TOKEN, file_of_tokens};

/// Has a port, which a proxy may drop from `Host`.
const PUBLIC_URL: &str = "https://queues.test:8443";

const JSON: &str = "content-type: application/json";

/// A process that is killed with the test.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// An nginx, and the folder with its files.
struct Proxy {
    folder: PathBuf,
    _nginx: Process,
}

impl Proxy {
    /// Starts nginx with these lines in its `http` block, pointed at the broker.
    fn start(folder: PathBuf, http: &str, broker: &Broker) -> Self {
        fs::create_dir(&folder).unwrap();
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
                       -subj /CN=queues.test -keyout key.pem -out certificate.pem";
        Cli::program("openssl").line(request).dir(&folder).ok();
        let at = folder.display();
        let http = http
            .replace("127.0.0.1:7440", broker.address())
            .replace("listen 443", &format!("listen unix:{at}/socket"))
            .replace("queues.example.com", "queues.test")
            .replace("/etc/nginx/millrace", &at.to_string());
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path {at};"))
            .concat();
        let config = format!(
            "daemon off; master_process off; pid {at}/pid; error_log stderr; events {{}}
             http {{ access_log off; {temporary}\n{http} }}"
        );
        fs::write(folder.join("nginx.conf"), config).unwrap();
        let mut nginx = millrace_tests::command("nginx");
        nginx.args(["-e", "stderr", "-c", &format!("{at}/nginx.conf")]);
        let mut nginx = Process(nginx.spawn().expect("nginx can be run"));
        eventually("nginx listens", Duration::from_secs(60), || {
            assert_eq!(nginx.0.try_wait().unwrap(), None, "nginx ended");
            UnixStream::connect(folder.join("socket")).is_ok()
        });
        Self {
            folder,
            _nginx: nginx,
        }
    }

    fn curl(&self, path: &str, arguments: &[&str]) -> Command {
        let mut curl = millrace_tests::command("curl");
        curl.current_dir(&self.folder);
        curl.args(["-sS", "--noproxy", "*", "--max-time", "120"]);
        curl.args(["--unix-socket", "socket", "--cacert", "certificate.pem"]);
        curl.args(arguments).arg(format!("{PUBLIC_URL}{path}"));
        curl
    }

    /// The body of the response, which must have this status.
    #[track_caller]
    fn request(&self, status: u16, path: &str, arguments: &[&str]) -> String {
        let mut curl = self.curl(path, arguments);
        let output = curl.args(["-w", "%{http_code}"]).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let body = text.strip_suffix(&status.to_string());
        let errors = String::from_utf8_lossy(&output.stderr);
        body.unwrap_or_else(|| panic!("{path}: {text:.2000} {errors}"))
            .to_owned()
    }

    /// A request of the operator with a JSON response.
    #[track_caller]
    fn operator(&self, status: u16, path: &str, arguments: &[&str]) -> Value {
        let arguments = [&["--oauth2-bearer", TOKEN, "-H", JSON][..], arguments].concat();
        serde_json::from_str(&self.request(status, path, &arguments)).unwrap()
    }
}

fn documented_configuration() -> String {
    let page = fs::read_to_string(repository().join("broker/docs/operate/proxy.md")).unwrap();
    let (_, block) = page.split_once("```nginx\n").unwrap();
    block.split_once("```").unwrap().0.to_owned()
}

fn broker_with_public_url(tokens: &Path) -> Broker {
    Broker::start_with_env(&[
        ("MILLRACE_OPERATOR_TOKENS", tokens.to_str().unwrap()),
        ("MILLRACE_PUBLIC_URL", PUBLIC_URL),
    ])
}

#[test]
#[ignore = "needs nginx, curl and openssl; run by tests/run proxy"]
fn the_documented_configuration_passes_every_kind_of_request() {
    let (folder, tokens) = file_of_tokens(TOKEN);
    let broker = broker_with_public_url(&tokens);
    let http = documented_configuration();
    let proxy = Proxy::start(folder.path().join("nginx"), &http, &broker);
    console_writes(&proxy);
    signed_requests(&proxy);
    long_poll(&proxy);
    stream(&proxy);
    large_requests(&proxy);
}

#[test]
#[ignore = "needs nginx, curl and openssl; run by tests/run proxy"]
fn a_proxy_may_replace_the_host_with_its_upstream() {
    let (folder, tokens) = file_of_tokens(TOKEN);
    let broker = broker_with_public_url(&tokens);
    let http = "server {
        listen 443 ssl;
        ssl_certificate /etc/nginx/millrace/certificate.pem;
        ssl_certificate_key /etc/nginx/millrace/key.pem;
        location / {
            proxy_pass http://127.0.0.1:7440;
            # As CloudFront does.
            proxy_set_header X-Amz-Cf-Id added;
        }
    }";
    let proxy = Proxy::start(folder.path().join("nginx"), http, &broker);
    console_writes(&proxy);
    signed_requests(&proxy);
    stream(&proxy);
    let front_page = proxy.request(200, "/", &[]);
    assert!(front_page.contains(&format!("{PUBLIC_URL}/v1/queues/inbox")));
}

/// Signs in, writes and reads with the headers that a browser sends for the console.
fn console_writes(proxy: &Proxy) {
    let origin = format!("origin: {PUBLIC_URL}");
    let sign_in = ["-X", "POST", "-H", &origin, "--cookie-jar", "cookies"];
    let session = proxy.operator(201, "/v1/session", &sign_in);
    let session = format!("millrace-session: {}", session["session"].as_str().unwrap());
    let site = "sec-fetch-site: same-origin";
    let page = ["--cookie", "cookies", "-H", &session, "-H", site];
    let put = |origin| [&page[..], &["-X", "PUT", "-H", origin]].concat();
    proxy.request(201, "/v1/queues/console", &put(origin.as_str()));
    proxy.request(200, "/v1/queues/console", &page);
    let refused = proxy.request(403, "/v1/queues/other", &put("origin: https://other.test"));
    assert!(refused.contains("foreign_page"), "{refused}");
}

/// Requests of SQS in both protocols, which curl signs, to a queue that requires TLS.
fn signed_requests(proxy: &Proxy) {
    let user = r#"{"policies": ["administrator"]}"#;
    proxy.operator(201, "/v1/users/app", &["-X", "PUT", "-d", user]);
    let access_key = ["-d", r#"{"access_key": true}"#];
    let key = proxy.operator(201, "/v1/users/app/keys", &access_key);
    let id = key["access_key_id"].as_str().unwrap();
    let secret = key["secret_access_key"].as_str().unwrap();
    let signed = |status, secret: &str, path: &str, arguments: &[&str]| {
        let user = format!("{id}:{secret}");
        let signing = ["--aws-sigv4", "aws:amz:us-east-1:sqs", "--user", &user];
        proxy.request(status, path, &[&signing[..], arguments].concat())
    };
    let target = "x-amz-target: AmazonSQS.CreateQueue";
    let media_type = "content-type: application/x-amz-json-1.0";
    let tls_only = json!({"Statement": [{
        "Effect": "Deny", "Principal": "*", "Action": "sqs:*", "Resource": "*",
        "Condition": {"Bool": {"aws:SecureTransport": "false"}},
    }]});
    let attributes = json!({"Policy": tls_only.to_string()});
    let body = json!({"QueueName": "signed", "Attributes": attributes}).to_string();
    let create = ["-H", target, "-H", media_type, "-d", &body];
    let created: Value = serde_json::from_str(&signed(200, secret, "/", &create)).unwrap();
    let path = "/000000000000/signed";
    assert_eq!(created["QueueUrl"], format!("{PUBLIC_URL}{path}"));
    let send = ["-d", "Action=SendMessage&MessageBody=hello"];
    signed(200, secret, path, &send);
    signed(403, "wrong", path, &send);
    let queue = proxy.operator(200, "/v1/queues/signed", &[]);
    assert_eq!(queue["counters"]["ready"], 1);
}

fn long_poll(proxy: &Proxy) {
    proxy.operator(201, "/v1/queues/poll", &["-X", "PUT"]);
    let received = thread::scope(|scope| {
        let wait = ["-d", r#"{"wait_seconds": 30}"#];
        let poll = scope.spawn(move || proxy.operator(200, "/v1/queues/poll/receive", &wait));
        eventually("the receive waits", Duration::from_secs(60), || {
            let metrics = proxy.request(200, "/metrics", &["--oauth2-bearer", TOKEN]);
            metrics.contains("\nmillrace_waiting_receives 1")
        });
        proxy.operator(200, "/v1/queues/poll/messages", &["-d", r#"{"n": 1}"#]);
        poll.join().unwrap()
    });
    assert_eq!(received["messages"][0]["event"]["data"], json!({"n": 1}));
}

/// Each event is sent only after the one before arrived, so a proxy that buffers fails.
fn stream(proxy: &Proxy) {
    proxy.operator(201, "/v1/queues/stream", &["-X", "PUT"]);
    let arguments = ["--no-buffer", "--oauth2-bearer", TOKEN];
    let mut curl = proxy.curl("/v1/queues/stream/stream?auto_ack=true", &arguments);
    let mut curl = Process(curl.stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(curl.0.stdout.take().unwrap()).lines();
    for number in 1..=2 {
        let data = json!({ "n": number }).to_string();
        proxy.operator(200, "/v1/queues/stream/messages", &["-d", &data]);
        let line = lines.find(|line| line.as_ref().unwrap().starts_with("data: "));
        assert!(line.expect("an event").unwrap().contains(&data));
    }
}

/// Requests beyond nginx's default limits of 1 MiB for a body and 8 KiB for a header.
fn large_requests(proxy: &Proxy) {
    proxy.operator(201, "/v1/queues/large", &["-X", "PUT"]);
    let data = "x".repeat(1_000_000);
    let event =
        |id| json!({"specversion": "1.0", "id": id, "source": "/", "type": "t", "data": data});
    let batch = json!(["1", "2", "3", "4"].map(event)).to_string();
    fs::write(proxy.folder.join("batch"), batch).unwrap();
    let token = ["--oauth2-bearer", TOKEN];
    let send = |status, path: &str, header: &str, body: &str| {
        let arguments = [&token[..], &["-H", header, "--data-binary", body]].concat();
        proxy.request(status, path, &arguments)
    };
    let (path, media_type) = (
        "/v1/queues/large/messages",
        "content-type: application/cloudevents-batch+json",
    );
    send(200, path, media_type, "@batch");
    let received = proxy.operator(200, "/v1/queues/large/receive", &["-X", "POST"]);
    assert!(received["messages"][0]["event"]["data"] == data);
    send(200, path, &format!("x-note: {}", &data[..20_000]), "1");
    let queue = proxy.operator(200, "/v1/queues/large", &[]);
    assert_eq!(queue["counters"]["ready"], 4);

    // The broker, not nginx, judges a plugin of the largest size.
    fs::write(proxy.folder.join("plugin"), vec![0; 64 << 20]).unwrap();
    let upload = ["-H", "content-type: application/wasm", "-T", "plugin"];
    let path = "/v1/plugins/large/versions/1.0.0";
    let refused = proxy.request(422, path, &[&token[..], &upload].concat());
    assert!(refused.contains("invalid_component"), "{refused}");
}
