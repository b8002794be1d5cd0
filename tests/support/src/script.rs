//! [`Session`]: runs scripts of requests and expected responses against a broker.
//!
//! ```text
//! # A comment.
//! POST /v1/queues/orders/receive as=lease {"max": 1,
//!     "visibility_seconds": 60}
//! < 200 {"messages": [{"sequence": 1, "receipt": "?"}]}
//! POST /v1/queues/orders/ack {"receipts": ["${lease/messages/0/receipt}"]}
//! ```
//!
//! A request has a method, a path, options and a JSON body. An indented line continues the one
//! before. Without a `<` line, any 2xx status passes. A response may have more fields than are
//! expected, and `"?"` stands for any value. A `GET` is repeated until its response matches.
//!
//! | option | meaning |
//! |---|---|
//! | `NAME:VALUE` | a header |
//! | `as=NAME` | keeps the response: `${NAME/POINTER}` inserts a value of it |
//! | `token=TOKEN` | the token, in place of that of the operator |
//! | `file=NAME` | uploads a component; with `GET`, the response is whether it equals the file |
//! | `at=remote` | sends the request to the second broker |
//! | `copies=N`, `times=N` | repeats the events of a batch, or the line of a split; repeats the request |
//! | `sqs=ACTION`, `key=ID:SECRET` | a request of SQS, signed by curl |
//!
//! An array that is posted to `…/messages` is a batch of events, whose `specversion`, `source` and
//! `type` have defaults. `${endpoint}` is the URL of a listener of the session, and `GET endpoint`
//! lists the requests that it has received. `${long}` is a word of 1,100 letters, `${operator}` the
//! operator's token, and `${remote}` the URL of the second broker.
//!
//! `RUN plan shop.yaml` runs `millrace` with these words and `--output json`, in the folder of the
//! components. Its `<` line has the exit code and the output, in which a sentence is `"(text)"`
//! and a list of sentences is empty.

mod pattern;
mod report;
mod signature;
mod step;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cli::Cli;
use crate::client::Client;
use crate::endpoint::Endpoint;
pub use pattern::differences;
use step::{Request, Step};

/// How long a request is repeated before it counts as failed.
const TIMEOUT: Duration = Duration::from_secs(90);
const REPEAT_AFTER: Duration = Duration::from_millis(50);

/// The state of scripts that run one after the other.
#[derive(Debug)]
pub struct Session {
    /// The broker that gets the requests.
    pub url: String,
    /// The environment of curl and `millrace`, which must have the broker's time.
    pub clock: Vec<(String, String)>,
    components: PathBuf,
    endpoint: Endpoint,
    saved: BTreeMap<String, Value>,
}

impl Session {
    /// The token that requests carry by default.
    pub const OPERATOR_TOKEN: &str = "operator-of-the-scripts-0123456789";

    /// The address of the second broker. It is fixed, because stored links name it.
    pub const REMOTE: &str = "127.251.0.2:7440";

    /// A session with the broker at `url`. `file=` names files in `components`.
    #[must_use]
    pub fn new(url: &str, components: &Path) -> Self {
        Self {
            url: url.to_owned(),
            clock: Vec::new(),
            components: components.to_owned(),
            endpoint: Endpoint::answering(204),
            saved: BTreeMap::from([
                ("long".to_owned(), json!("a".repeat(1_100))),
                ("operator".to_owned(), json!(Self::OPERATOR_TOKEN)),
                (
                    "remote".to_owned(),
                    json!(format!("http://{}", Self::REMOTE)),
                ),
            ]),
        }
    }

    /// Runs a script, and returns it with the actual values in place of each `"?"`.
    ///
    /// # Panics
    /// At the end, with every response that did not match.
    #[track_caller]
    pub fn run(&mut self, script: &str) -> String {
        let (mut recorded, mut failures) = (String::new(), Vec::new());
        for step in step::parse(script) {
            // Later failures often follow from the first, so nothing waits long for them.
            let patience = TIMEOUT / if failures.is_empty() { 1 } else { 90 };
            let _ = writeln!(recorded, "{}{}", step.comments, step.request);
            match self.attempt(&step, patience) {
                Ok(response) => recorded += &response,
                Err(failure) => failures.push(format!("{}\n  {failure}", step.request)),
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n\n"));
        recorded
    }

    /// The text with the values of the responses that were kept so far. Other variables stay.
    #[must_use]
    pub fn substitute(&self, text: &str) -> String {
        let mut parts = text.split("${");
        let mut result = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (variable, rest) = part.split_once('}').expect("a variable ends with }");
            let (name, pointer) = variable.split_at(variable.find('/').unwrap_or(variable.len()));
            let _ = match self.saved.get(name).and_then(|it| it.pointer(pointer)) {
                Some(Value::String(value)) => write!(result, "{value}{rest}"),
                Some(value) => write!(result, "{value}{rest}"),
                None => write!(result, "${{{part}"),
            };
        }
        result
    }

    /// The line that records the response, or how the response differs from the expected one.
    fn attempt(&mut self, step: &Step, patience: Duration) -> Result<String, String> {
        let expand = |text| (self.substitute(text)).replace("${endpoint}", self.endpoint.url());
        let request = Request::parse(&expand(&step.request));
        let expected = step.response.as_deref().map(expand);
        let expected = expected.as_deref().map(step::parse_response);
        let began = Instant::now();
        let mut times = request.count("times");
        let body = loop {
            let (status, body) = self.send(&request);
            let found = match &expected {
                Some((wanted, pattern)) if *wanted == status => differences(pattern, &body),
                None if (200..300).contains(&status) => Vec::new(),
                _ => vec![format!("status {status}")],
            };
            if found.is_empty() {
                times -= 1;
                if times == 0 {
                    break body;
                }
                continue;
            }
            // A request that got 503 had no effect.
            let is_repeatable = request.method == "GET" || status == 503;
            if !is_repeatable || began.elapsed() > patience {
                return Err(format!("{}\n  in {body}", found.join("\n  ")));
            }
            std::thread::sleep(REPEAT_AFTER);
        };
        let line = match (&step.response, expected) {
            (Some(text), Some((status, pattern))) if text.contains("\"?\"") => {
                format!("< {status} {}\n", pattern::fill(&pattern, &body))
            }
            (Some(text), _) => format!("< {text}\n"),
            (None, _) => String::new(),
        };
        if let Some(name) = request.option("as") {
            self.saved.insert(name.to_owned(), body);
        }
        Ok(line)
    }

    fn send(&self, request: &Request) -> (u16, Value) {
        if request.method == "RUN" {
            return self.run_command(request);
        }
        if request.path == "endpoint" {
            return (200, self.pushed());
        }
        if let Some(action) = request.option("sqs") {
            return self.send_signed(action, request);
        }
        let file = request.option("file").map(|it| self.components.join(it));
        let file = file.map(|path| std::fs::read(path).expect("a component"));
        let token = request.option("token").unwrap_or(Self::OPERATOR_TOKEN);
        let authorization = format!("Bearer {token}");
        let mut headers = vec![("authorization", authorization.as_str())];
        headers.extend(request.headers());
        let content = match &file {
            Some(bytes) if request.method == "PUT" => Some(("application/wasm", bytes.clone())),
            _ => request.content(),
        };
        headers.extend(content.as_ref().map(|(kind, _)| ("content-type", *kind)));
        let body = content.as_ref().map(|(_, bytes)| bytes.as_slice());
        let url = match request.option("at") {
            Some(name) => self.saved[name].as_str().expect("a URL"),
            None => &self.url,
        };
        let response = Client::new(url).call(&request.method, &request.path, &headers, body);
        let response = response.unwrap_or_else(|error| panic!("{request:?}: {error}"));
        match file {
            Some(bytes) if request.method == "GET" => {
                (response.status, json!(bytes == response.body))
            }
            _ => (response.status, json_or_text(&response.text())),
        }
    }

    /// Returns the exit code and the output.
    fn run_command(&self, request: &Request) -> (u16, Value) {
        let finished = Cli::new(&[&request.path, "--output", "json"])
            .args(&request.options)
            .dir(&self.components)
            .env("MILLRACE_SERVER", &self.url)
            .token(Some(Self::OPERATOR_TOKEN))
            .envs(self.clock.iter().cloned())
            .run();
        eprint!("{}", finished.stderr);

        let mut output = json_or_text(&finished.stdout);
        report::normalize(&mut output);

        let code = finished.code.and_then(|code| code.try_into().ok());
        (code.expect("no signal ends the command"), output)
    }

    fn send_signed(&self, action: &str, request: &Request) -> (u16, Value) {
        let key = request.option("key").expect("sqs= comes with key=");
        let output = Cli::program("curl")
            .envs(self.clock.iter().cloned())
            .args(["--silent", "--show-error", "--noproxy", "*"])
            .args(["--aws-sigv4", "aws:amz:us-east-1:sqs", "--user", key])
            .args(["--header", "content-type: application/x-amz-json-1.0"])
            .args(["--header", &format!("x-amz-target: AmazonSQS.{action}")])
            .args(["--data", &request.body, "--write-out", "\n%{http_code}"])
            .arg(format!("{}{}", self.url, request.path))
            .ok();
        let (body, status) = output.rsplit_once('\n').expect("a status");
        (status.parse().expect("a status"), json_or_text(body))
    }

    fn pushed(&self) -> Value {
        let posted = self.endpoint.posted().into_iter().map(|posted| {
            let is_signed = signature::is_valid(&posted);
            let body = json_or_text(&posted.body);
            json!({"headers": posted.headers, "body": body, "signed": is_signed})
        });
        posted.collect()
    }
}

fn json_or_text(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| json!(text))
}
