//! Serves the console from a diagnostic bundle (`millrace doctor bundle`), without a broker.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use http::request::Parts;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use millrace_gateway::http::metrics::FORMATS;
use millrace_gateway::http::{accept, host, json as answers, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::Response;
use millrace_model::Timestamp;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use tokio::net::TcpListener;

use crate::web::console;

/// A request that reaches further back than this, in milliseconds, gets the history of the day.
const HOUR_MS: u64 = 3_600_000 + 60_000;

/// What a broker looked like, in place of the broker.
#[derive(Debug)]
pub struct DiagnosticBundle {
    taken_at: Timestamp,
    /// The answer of `GET /v1/cluster`.
    cluster: Value,
    /// What `broker/cli/src/admin/doctor/snapshot.rs` has saved.
    pages: Value,
    /// The metrics of the first node.
    metrics: String,
}

impl DiagnosticBundle {
    /// Reads a bundle; `None` if it is none.
    #[must_use]
    pub fn read(mut bundle: Value) -> Option<Self> {
        let pages = bundle.get_mut("console")?.take();
        let mut nodes = bundle["nodes"].as_object().into_iter().flatten();
        let metrics = nodes.find_map(|(_, node)| node["metrics"].as_str());
        let metrics = metrics.unwrap_or_default().to_owned();
        Some(Self {
            taken_at: Timestamp::read(bundle["taken_at"].as_str()?)?,
            cluster: bundle["cluster"].take(),
            pages,
            metrics,
        })
    }

    /// Serves the console to browsers of this machine. Never ends but with a failure.
    ///
    /// # Errors
    /// When no connection can be taken any more.
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        let picture = Arc::new(self);
        loop {
            let (stream, _) = listener.accept().await?;
            let picture = Arc::clone(&picture);
            tokio::spawn(async move {
                let answer = service_fn(|request: Request<Incoming>| {
                    let picture = Arc::clone(&picture);
                    async move {
                        let (head, _) = request.into_parts();
                        let answer = picture.answer(&head).await;
                        Ok::<_, Infallible>(answer.unwrap_or_else(|failure| failure.response()))
                    }
                });
                let mut connection = http1::Builder::new();
                connection.timer(TokioTimer::new());
                // A browser that goes away is no failure.
                let _ = connection
                    .serve_connection(TokioIo::new(stream), answer)
                    .await;
            });
        }
    }

    async fn answer(&self, head: &Parts) -> Result<Response, Failure> {
        // Without this check, a foreign page could read the bundle by DNS rebinding.
        if !is_own(host::requested(head)) {
            let detail = "the console of a bundle is served only to this machine";
            return Err(Failure::new("invalid_host", detail));
        }
        match head.uri.path() {
            "/" | "/console" => Ok(console::redirect()),
            "/metrics" => Ok(accept::response(self.metrics.clone(), FORMATS[0])),
            path => match path.strip_prefix(console::PATH) {
                Some("") => console::give(&head.headers, millrace_console::INDEX).await,
                Some(name) => console::give(&head.headers, name).await,
                None => {
                    let told = self.respond(head, Timestamp(now()))?;
                    Ok(answers::response(StatusCode::OK, &told))
                }
            },
        }
    }

    /// Returns what the API would respond to a request, from the bundle's data.
    fn respond(&self, head: &Parts, now: Timestamp) -> Result<Value, Failure> {
        if head.method != Method::GET {
            let detail = format!(
                "this is a read-only snapshot of a broker at {}",
                self.taken_at
            );
            return Err(Failure::new("forbidden", detail));
        }

        let path = head.uri.path().split('/').skip(1).map(decoded);
        let path: Vec<String> = path.collect();
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let query_param = |name: &str| parameter(head.uri.query().unwrap_or_default(), name);
        let response = match &path[..] {
            ["readyz"] => Some(json!({})),
            ["v1", "cluster"] => Some(self.cluster.clone()),
            ["v1", "diagnosis"] => self.pages.get("diagnosis").cloned(),
            ["v1", "me"] => self.pages.get("me").cloned(),
            ["v1", "live"] => Some(self.live(&query_param("watch").unwrap_or_default(), now)),
            ["v1", "history"] => self.history(query_param("from"), now),
            ["v1", "queues", queue, "diagnosis"] => self.pages["diagnoses"].get(*queue).cloned(),
            ["v1", "topics", topic, "subscriptions"] => {
                self.list("subscriptions", |item| item["topic"] == **topic)
            }
            ["v1", kind] => {
                let prefix = query_param("prefix").unwrap_or_default();
                let name = |item: &Value| item["name"].as_str().unwrap_or_default().to_owned();
                self.list(kind, |item| name(item).starts_with(&prefix))
            }
            ["v1", kind, name] => {
                let named = self.list(kind, |item| item["name"] == **name);
                named.and_then(|mut list| Some(list["items"].get_mut(0)?.take()))
            }
            _ => None,
        };

        let missing = match &path[..] {
            ["v1", "queues", _, "messages"] | ["v1", "topics", _, "events", ..] => {
                "a bundle contains no events: query the broker for them"
            }
            _ => "the bundle does not contain this data",
        };
        response.ok_or_else(|| Failure::new("not_found", missing))
    }

    /// The items of a list that are wanted.
    fn list(&self, kind: &str, is_wanted: impl Fn(&Value) -> bool) -> Option<Value> {
        let items = self.pages.get(kind)?["items"].as_array()?.iter();
        let items: Vec<_> = items.filter(|one| is_wanted(one)).collect();
        Some(json!({ "items": items }))
    }

    /// The past, as if the broker had been asked now.
    fn history(&self, from: Option<String>, now: Timestamp) -> Option<Value> {
        let from = from.and_then(|from| Timestamp::read(&from));
        let is_long = from.is_some_and(|from| now.since(from) > HOUR_MS);
        let mut past = self.pages["history"][if is_long { "day" } else { "hour" }].clone();
        let began = Timestamp::read(past["from"].as_str()?)?;
        let later = now.since(self.taken_at);
        past["from"] = rfc3339::text(began.plus_ms(later)).into();
        Some(past)
    }

    /// The figures at the time when the bundle was written. An object without saved figures gets
    /// the last values of its history.
    fn live(&self, watched: &str, now: Timestamp) -> Value {
        let saved = &self.pages["live"]["objects"];
        let past = &self.pages["history"]["hour"]["objects"];

        let objects = watched.split(',').filter(|object| !object.is_empty());
        let objects = objects.map(|object| match &saved[object] {
            Value::Null => (object.to_owned(), last_values(&past[object]).into()),
            stats => (object.to_owned(), stats.clone()),
        });
        json!({ "at": rfc3339::text(now), "objects": objects.collect::<Map<_, _>>() })
    }
}

/// Returns the last value of each series in the history of an object. It omits empty series.
fn last_values(history: &Value) -> Map<String, Value> {
    let mut last_values = Map::new();
    for (series, values) in history.as_object().into_iter().flatten() {
        let mut values = values.as_array().into_iter().flatten();
        if let Some(last) = values.rfind(|value| !value.is_null()) {
            last_values.insert(series.clone(), last.clone());
        }
    }
    last_values
}

/// Whether a host is this machine, as only it can be called.
fn is_own(host: &str) -> bool {
    let port = host.rsplit_once(':');
    let port = port.filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    let name = port.map_or(host, |(name, _)| name);
    ["127.0.0.1", "localhost", "[::1]"].contains(&name)
}

/// Milliseconds since 1970.
fn now() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(0))
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn parameter(query: &str, name: &str) -> Option<String> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(one, _)| *one == name)?;
    Some(decoded(&value.replace('+', " ")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn tell(method: &str, path: &str) -> Result<Value, String> {
        let queue = |name: &str| json!({"name": name, "counters": {"ready": 3}});
        let series = json!({"queue:a b": {"ready": [1, 2, null]}});
        let past = |step: u64| json!({"from": "2026-01-01T00:00:00.000Z", "step_seconds": step, "objects": series});
        let bundle = json!({
            "taken_at": "2026-01-01T01:00:00Z",
            "cluster": {"node": 2},
            "console": {
                "queues": {"items": [queue("a b"), queue("other")]},
                "subscriptions": {"items": [{"topic": "t", "name": "s"}, {"topic": "u", "name": "s"}]},
                "diagnoses": {"a b": {"findings": []}},
                "live": {"objects": {"node:2": {"up": 1}}},
                "history": {"hour": past(30), "day": past(600)},
            },
        });
        let picture = DiagnosticBundle::read(bundle).unwrap();
        let request = Request::builder()
            .method(method)
            .uri(path)
            .body(())
            .unwrap();
        // Ten minutes later.
        let now = Timestamp::read("2026-01-01T01:10:00Z").unwrap();
        let told = picture.respond(&request.into_parts().0, now);
        told.map_err(|failure| failure.code().to_owned())
    }

    #[test]
    fn a_diagnostic_bundle_responds_as_the_broker_did() {
        let names = |path: &str| {
            let items = tell("GET", path).unwrap()["items"].take();
            let names = items
                .as_array()
                .unwrap()
                .iter()
                .map(|one| one["name"].clone());
            names.collect::<Vec<_>>()
        };
        assert_eq!(names("/v1/queues?usage=true"), ["a b", "other"]);
        assert_eq!(names("/v1/queues?prefix=a+"), ["a b"]);
        assert_eq!(names("/v1/topics/t/subscriptions"), ["s"]);
        assert_eq!(
            tell("GET", "/v1/queues/a%20b").unwrap()["counters"]["ready"],
            3
        );
        assert_eq!(tell("GET", "/v1/cluster"), Ok(json!({"node": 2})));
        let live = tell("GET", "/v1/live?watch=queue%3Aa+b,queues,node%3A2").unwrap();
        assert_eq!(
            live["objects"],
            json!({"queue:a b": {"ready": 2}, "queues": {}, "node:2": {"up": 1}})
        );
    }

    #[test]
    fn the_past_ends_now() {
        let recent = tell("GET", "/v1/history?from=2026-01-01T01:05:00Z").unwrap();
        assert_eq!(
            (&recent["from"], &recent["step_seconds"]),
            (&json!("2026-01-01T00:10:00.000Z"), &json!(30))
        );
        let day = tell("GET", "/v1/history?from=2025-12-31T02:00:00Z").unwrap();
        assert_eq!(day["step_seconds"], 600);
    }

    #[test]
    fn a_diagnostic_bundle_is_read_only_and_reports_missing_parts() {
        assert_eq!(
            tell("DELETE", "/v1/queues/other"),
            Err("forbidden".to_owned())
        );
        for missing in [
            "/v1/queues/none",
            "/v1/queues/other/messages",
            "/v1/users",
            "/",
        ] {
            assert_eq!(
                tell("GET", missing),
                Err("not_found".to_owned()),
                "{missing}"
            );
        }
        assert!(DiagnosticBundle::read(json!({"taken_at": "2026-01-01T01:00:00Z"})).is_none());
        assert!(
            ["localhost", "127.0.0.1:80", "[::1]:80", "[::1]"]
                .into_iter()
                .all(is_own)
        );
        assert!(
            !["localhost.example", "127.0.0.1.example:80", ""]
                .into_iter()
                .any(is_own)
        );
    }
}
