//! The commands against a newer or an older broker. A proxy makes this broker look like one;
//! `tests/crash/released_commands.rs` uses the real releases.

mod doctor;
mod plugin_versions;
mod unknown_fields;

use std::io::Write as _;
use std::time::Duration;

use millrace_tests::{Cli, Client, Endpoint, Posted, cli};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(600);

/// Passes requests on to a broker, and changes what goes through.
struct Proxy(Endpoint);

impl Proxy {
    /// `request` changes a body, and `response` the status and the JSON for a path.
    fn start(
        broker: &str,
        request: fn(&mut Value),
        response: impl Fn(&str, &mut u16, &mut Value) + Send + Sync + 'static,
    ) -> Self {
        let broker = broker.to_owned();
        Self(Endpoint::writing(move |posted, mut stream| {
            let (method, target) = posted.line.split_once(' ').unwrap();
            let own = ["host", "content-length", "accept-encoding"];
            let passed = posted
                .headers
                .iter()
                .map(|(name, it)| (name.as_str(), it.as_str()));
            let passed = Vec::from_iter(passed.filter(|(name, _)| !own.contains(name)));
            let body = edited(posted.bytes.clone(), request);
            let body = Some(&body[..]).filter(|it| !it.is_empty());
            let client = Client::patient(&broker, TIMEOUT);
            let answer = client.call(method, target, &passed, body);
            let answer = answer.map_err(std::io::Error::other)?;
            let (path, mut status) = (target.split('?').next().unwrap(), answer.status);
            let body = edited(answer.body.clone(), |json| {
                response(path, &mut status, json);
            });
            let mut head = format!("HTTP/1.1 {status} x\r\ncontent-length: {}\r\n", body.len());
            for name in ["date", "etag"] {
                head.extend(answer.header(name).map(|it| format!("{name}: {it}\r\n")));
            }
            stream.write_all(&[head.as_bytes(), b"\r\n", &body].concat())
        }))
    }

    fn url(&self) -> &str {
        self.0.url().trim_end_matches("/hook")
    }

    fn cli(&self, line: &str) -> Cli {
        cli(line).server(self.url())
    }

    /// The body of the last request that starts so, as the command sent it.
    fn last_body(&self, start: &str) -> Value {
        let is_wanted = |it: &Posted| it.line.starts_with(start);
        let last = self.0.posted().into_iter().rfind(is_wanted).unwrap();
        last.json()
    }
}

/// A body after this edit, if it is JSON.
fn edited(body: Vec<u8>, edit: impl FnOnce(&mut Value)) -> Vec<u8> {
    let Ok(mut json) = serde_json::from_slice(&body) else {
        return body;
    };
    edit(&mut json);
    json.to_string().into_bytes()
}

/// Turns a response into the refusal of something that does not exist.
fn hide(code: &str, status: &mut u16, body: &mut Value) {
    *status = 404;
    *body = json!({"status": 404, "code": code, "title": "Not Found", "detail": "not found"});
}
