//! Runs the plugin natively, as the broker would.

mod bytes;
mod data;
mod decoders;
mod differential;
mod direct;
mod directives;
mod errors;
mod language;
mod lookups;
mod projection;

use millrace_plugin::testing::{TestEvent, TransformHarness};
use millrace_plugin::{Failure, Output, Payload, Problem};
use serde_json::json;

use crate::Jq;

/// A number from the environment.
fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |number| number.parse().expect(name))
}

fn configure(expression: &str) -> Result<TransformHarness<Jq>, Vec<Problem>> {
    TransformHarness::new(&json!({"expression": expression}), &["a", "b"])
}

fn typed(media_type: &str, body: &[u8]) -> TestEvent {
    TestEvent::new("order")
        .attribute("datacontenttype", media_type)
        .body(body)
}

fn event(json: &str) -> TestEvent {
    typed("application/json", json.as_bytes())
}

#[track_caller]
fn run(expression: &str, event: TestEvent) -> Result<Vec<Output>, Failure> {
    let plugin = configure(expression).expect(expression);
    plugin.transform(&[event]).remove(0)
}

/// The data of the outputs, separated by spaces; `same` for data that is kept.
#[track_caller]
fn results(expression: &str, json: &str) -> String {
    let outputs = run(expression, event(json)).expect(expression);
    let data = outputs.into_iter().map(|output| match output.payload {
        Payload::Same => "same".to_owned(),
        Payload::Replaced(data) => String::from_utf8(data).expect("UTF-8"),
    });
    data.collect::<Vec<_>>().join(" ")
}

/// Checks rows of an expression, an input and the results.
#[track_caller]
fn check(rows: &[(&str, &str, &str)]) {
    for (expression, input, expected) in rows {
        assert_eq!(
            results(expression, input),
            *expected,
            "{expression} on {input}"
        );
    }
}

/// The code and the detail of a failure.
#[track_caller]
fn reason(result: Result<Vec<Output>, Failure>) -> String {
    let (Failure::Reject(reason) | Failure::Retry(reason)) = result.expect_err("it fails");
    format!("{}: {}", reason.code, reason.detail)
}

/// Checks rows of an expression and a part of its error.
#[track_caller]
fn check_errors(rows: &[(&str, &str)]) {
    for (expression, expected) in rows {
        let error = reason(run(expression, event("null")));
        assert!(error.contains(expected), "{expression}: {error}");
    }
}

fn replaced(data: &str) -> Output {
    Output::replaced(data.into())
}
