//! Sends large, deep, wide and long-named input to every route and every action of the other
//! protocols, and caps what each request may cost.
//!
//! By default each route gets each kind of input once, at a place chosen by `BOUNDS_SEED`. With
//! `BOUNDS_LONG=K/N`, each place of every N-th route gets every shape.

mod native;
mod protocols;
mod shapes;

use std::time::Duration;

use millrace_tests::{Client, Endpoint};
use serde_json::json;

use super::monitor::Monitored;
use crate::scene::{shipped, upload};
use shapes::{Kind, Shape};

/// Most growth of the broker for one request. A body of 512 KiB can parse into 50 MiB, and a few
/// copies of a configuration exist while it is stored.
const REQUEST_MIB_MAX: u64 = 256;

/// Most processor time for one request, in a debug build.
const REQUEST_CPU_MAX: Duration = Duration::from_secs(10);

const ERROR_BYTES_MAX: usize = 64 * 1024;
const LOG_LINE_BYTES_MAX: usize = 8 * 1024;

/// Stands for a shape in the text of a request.
const HOLE: &str = "@HOLE@";

/// A request with a [`HOLE`] in its target, a header or its body.
#[derive(Clone, Debug)]
struct Template {
    method: String,
    target: String,
    headers: Vec<(&'static str, String)>,
    body: String,
    fill: Fill,
    /// Whether a successful response has no end.
    is_stream: bool,
}

/// How a shape is written into the hole.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fill {
    Json,
    /// JSON text inside a JSON string.
    Quoted,
    /// The value of a form parameter.
    FormValue,
    /// Whole parameters of a form.
    FormPairs,
    /// Part of the head of the request.
    Head,
    /// The path of a URL on the test's own listener.
    UrlPath,
}

/// A route or an action, with one template for each place of its input.
struct Route {
    name: String,
    templates: Vec<Template>,
}

struct Sweep {
    node: Monitored,
    failures: Vec<String>,
}

#[test]
fn no_route_is_overwhelmed_by_large_deep_wide_or_long_named_input() {
    let seed = std::env::var("BOUNDS_SEED").map_or(1, |it| it.parse().expect("a number"));
    let long = std::env::var("BOUNDS_LONG").ok();
    let is_long = long.is_some();
    let (part, parts) = long.as_deref().unwrap_or("1/1").split_once('/').unwrap();
    let [part, parts] = [part, parts].map(|it| it.parse::<usize>().expect("a number"));
    let mut random = fastrand::Rng::with_seed(seed);
    let (listener, shapes) = (Endpoint::answering(200), shapes::all());
    let mut sweep = Sweep {
        node: Monitored::start(),
        failures: Vec::new(),
    };
    let api = sweep.node.client.read("/openapi.json");
    let mut routes = native::routes(&api, listener.url());
    routes.extend(protocols::routes(listener.url()));
    assert!(
        routes.len() > 200,
        "only {} routes were found",
        routes.len()
    );
    upload(&sweep.node.client, "p", &shipped("field-redactor")).expect(201);
    sweep.restore();
    for route in routes.iter().skip(part - 1).step_by(parts) {
        for kind in Kind::ALL {
            let shapes = shapes.iter().filter(|shape| shape.kind == kind);
            let cases = shapes.flat_map(|shape| route.templates.iter().map(move |it| (it, shape)));
            let mut cases: Vec<_> = cases.collect();
            if !is_long {
                // A route with a body gets its input there more often than in its head.
                let has_body = |it: &(&Template, _)| it.0.fill != Fill::Head;
                if cases.iter().any(has_body) && random.u8(..8) > 0 {
                    cases.retain(has_body);
                }
                cases = random.choice(cases).into_iter().collect();
            }
            for (template, shape) in cases {
                sweep.send(&route.name, template, shape);
            }
        }
    }
    let log = sweep.node.broker.log();
    let long = log.lines().filter(|line| line.len() > LOG_LINE_BYTES_MAX);
    sweep
        .failures
        .extend(long.map(|line| format!("a long log line: {line:.300}")));
    assert!(
        sweep.failures.is_empty(),
        "BOUNDS_SEED={seed}:\n{}",
        sweep.failures.join("\n")
    );
}

impl Sweep {
    fn send(&mut self, route: &str, template: &Template, shape: &Shape) {
        let filled = |text: &str| text.replace(HOLE, shape.text(template.fill));
        let headers: Vec<_> = template
            .headers
            .iter()
            .map(|(name, it)| (*name, filled(it)))
            .collect();
        let headers: Vec<_> = headers
            .iter()
            .map(|(name, it)| (*name, it.as_str()))
            .collect();
        let (target, body) = (filled(&template.target), filled(&template.body));
        let body = (!body.is_empty()).then_some(body.as_bytes());
        // A new connection each time: the broker may close one after a refusal.
        let patience = Duration::from_secs(if template.is_stream { 1 } else { 120 });
        let client = Client::patient(self.node.broker.url(), patience);
        let (response, cost) = self
            .node
            .measure(|| client.call(&template.method, &target, &headers, body));
        let case = format!(
            "{route}, {} in {} {:.300}",
            shape.name, template.target, template.body
        );
        if cost.mib > REQUEST_MIB_MAX || cost.cpu > REQUEST_CPU_MAX {
            self.failures.push(format!("{case}: {cost:?}"));
        }
        match response {
            Err(ureq::Error::Timeout(_)) if template.is_stream => {}
            Err(error) => panic!("{case}: {error}\n{}", self.failures.join("\n")),
            Ok(response) => {
                // The older API of CMQ refuses with 200 and a code.
                let text = response.text();
                let is_refused = response.status >= 400
                    || text.contains(r#""Error":"#)
                    || (text.contains(r#""code":"#)
                        && target.starts_with("/v2/")
                        && !text.contains(r#""code":0"#));
                if response.status == 500 || (is_refused && text.len() > ERROR_BYTES_MAX) {
                    let (status, bytes) = (response.status, text.len());
                    self.failures
                        .push(format!("{case}: {status}, {bytes} bytes: {text:.300}"));
                }
                if !is_refused && template.method != "GET" {
                    self.restore();
                }
            }
        }
    }

    /// Puts back the resources that the requests name, which also shows that the broker serves.
    fn restore(&self) {
        let plugin = json!({"name": "p", "version": "1.0.0"});
        for (path, config) in [
            ("/v1/queues/q", json!({})),
            ("/v1/topics/t", json!({"retention_bytes": 1_000_000})),
            (
                "/v1/topics/t/subscriptions/s",
                json!({"to": {"queue": "q"}, "plugin": plugin}),
            ),
            ("/v1/users/x", json!({})),
        ] {
            let response = self.node.client.put(path, &config);
            assert!(response.status < 500, "{path}: {}", response.text());
        }
    }
}
