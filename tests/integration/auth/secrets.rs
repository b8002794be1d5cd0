//! No secret appears in the log, metrics, errors, audit trail, support bundle or files of a broker.
//! Each secret here is a unique string that is searched for in all of them.

use std::fs;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::{Broker, Cli, TestResponse, closed_address};
use serde_json::{Value, json};

use crate::scene::{TOKEN, broker_with_tokens, file_of_tokens};

/// A token that no broker knows. It may be good elsewhere, so it is a secret as well.
const WRONG: &str = "canaryOfAWrongToken0123456789";

/// The key of a web hook, behind `whsec_`.
const HOOK: &str = "Y2FuYXJ5T2ZBV2ViSG9vazAxMjM0NTY3";

/// Whoever knows the URL of a channel of Slack may write there.
const SLACK: &str = "canaryOfAChannel";

/// A broker that logs everything, and all that it has answered.
struct Watched {
    broker: Broker,
    answers: Vec<u8>,
}

impl Watched {
    fn ask(&self, authorization: &str, (method, path): (&str, &str), body: &Value) -> TestResponse {
        let headers = [
            ("authorization", authorization),
            ("content-type", "application/json"),
        ];
        let body = (method != "GET").then(|| body.to_string());
        let (client, body) = (self.broker.client(), body.unwrap_or_default());
        client.send(method, path, &headers, body.as_bytes())
    }

    /// Asks, and keeps the answer for the search.
    fn note(&mut self, authorization: &str, request: (&str, &str), body: &Value) -> u16 {
        let answer = self.ask(authorization, request, body);
        self.answers.extend(answer.text().bytes().chain(*b"\n"));
        answer.status
    }

    fn operate(&mut self, request: (&str, &str), body: &Value) -> u16 {
        self.note(&format!("Bearer {TOKEN}"), request, body)
    }

    /// Makes a key of a user; this one answer shows its secret.
    fn key(&self, config: &Value, field: &str) -> String {
        let request = ("POST", "/v1/users/ann/keys");
        let key = self.ask(&format!("Bearer {TOKEN}"), request, config);
        key.with(201).json()[field].as_str().unwrap().to_owned()
    }

    /// Shows a token in each form, and in places where it does not belong.
    fn show(&mut self, token: &str) {
        let forms = [
            format!("Bearer {token}"),
            format!("Basic {}", basic(token)),
            format!("SharedAccessKey {token}"),
            format!("AWS4-HMAC-SHA256 {token}"),
            token.to_owned(),
        ];
        let query = format!("/v1/queues?access_token={token}");
        // Fewer than 20 are wrong in all: further ones would wait.
        for form in &forms {
            self.note(form, ("GET", "/v1/users"), &Value::Null);
        }
        for path in ["/?Action=ListQueues", &query] {
            self.note(&forms[0], ("GET", path), &Value::Null);
        }
    }

    /// Gives the secrets of web hooks, rightly and wrongly.
    fn configure_hooks(&mut self) {
        let closed = closed_address();
        let (url, secret) = (format!("http://{closed}/hook"), format!("whsec_{HOOK}"));
        let slack = format!("https://{closed}/services/{SLACK}");
        let wrong = [json!(secret), json!([HOOK]), json!([format!("{secret}!")])];
        for secrets in wrong.into_iter().chain([json!([secret])]) {
            let hook = json!({"url": url, "secrets": secrets});
            self.operate(("PUT", "/v1/queues/hook"), &json!({"push": hook}));
            self.operate(("PUT", "/v1/notifiers/hook"), &json!({"webhook": hook}));
            let incoming = json!({"scheme": "standard", "secrets": secrets});
            self.operate(("PUT", "/v1/topics/hook"), &json!({"webhook": incoming}));
        }
        let chat = ("PUT", "/v1/notifiers/chat");
        assert_eq!(self.operate(chat, &json!({"slack": slack})), 400);
        assert_eq!(self.operate(chat, &json!({"slack": {"url": slack}})), 201);
        for path in [
            "/v1/queues/hook/messages",
            "/v1/notifiers/hook/test",
            "/v1/notifiers/chat/test",
        ] {
            assert_eq!(self.operate(("POST", path), &json!({})), 200, "{path}");
        }
    }

    fn run(&self, words: &[&str]) -> Vec<u8> {
        let command = Cli::new(words).server(self.broker.url());
        let finished = command.token(Some(TOKEN)).run().exits(0);
        finished.text().into_bytes()
    }
}

fn basic(token: &str) -> String {
    STANDARD.encode(format!("ann:{token}"))
}

/// The files below a folder that hold one of the canaries.
fn files_with(folder: &Path, canaries: &[String]) -> String {
    let grep = Cli::program("grep").line("--recursive --files-with-matches --fixed-strings");
    let grep = grep.arg(canaries.join("\n")).arg(folder);
    grep.env("LC_ALL", "C").run().stdout
}

#[test]
fn no_secret_is_in_anything_that_the_broker_writes() {
    let (folder, tokens) = file_of_tokens(TOKEN);
    let mut broker = broker_with_tokens(&tokens);
    broker.kill();
    broker.set("MILLRACE_LOG", "trace");
    broker.restart();
    let answers = Vec::new();
    let mut watched = Watched { broker, answers };
    watched.operate(("PUT", "/v1/users/ann"), &json!({"policies": ["consumer"]}));
    let token = watched.key(&json!({}), "token");
    let signing = watched.key(&json!({"access_key": true}), "secret_access_key");
    let tokens = [TOKEN, &token, &signing, WRONG];
    tokens.iter().for_each(|token| watched.show(token));
    watched.configure_hooks();
    for path in [
        "/metrics",
        "/v1/audit",
        "/v1/notifiers",
        "/v1/users/ann/keys",
    ] {
        assert_eq!(watched.operate(("GET", path), &Value::Null), 200);
    }
    let bundle = folder.path().join("bundle.json");
    watched.run(&["doctor", "bundle", bundle.to_str().unwrap()]);
    let written = [
        ("configuration", watched.run(&["config", "export"])),
        ("bundle", fs::read(bundle).unwrap()),
        ("log", watched.broker.log().into_bytes()),
        ("answers", watched.answers),
    ];
    let mut canaries = Vec::from([HOOK, SLACK].map(str::to_owned));
    canaries.extend(tokens.iter().flat_map(|it| [(*it).to_owned(), basic(it)]));
    for (place, bytes) in written {
        let text = String::from_utf8_lossy(&bytes);
        for line in text.lines() {
            let found = canaries.iter().find(|canary| line.contains(*canary));
            assert_eq!(found, None, "in the {place}: {line}");
        }
    }
    watched.broker.kill();
    let data = watched.broker.data();
    assert_eq!(files_with(data, &canaries), "");
    assert_ne!(files_with(data, &["consumer".to_owned()]), "", "grep finds");
}
