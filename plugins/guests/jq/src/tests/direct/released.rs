//! The built component gives the same results as the released 1.2.0, which has another scanner and
//! writer, and interprets every expression.
//!
//! `JQ_COMPONENT_CASES` is the number of expressions, and `JQ_SEED` the seed of the first.

use std::io::Write;
use std::process::{Command, Stdio};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::cases::{Case, Data, ROWS};
use crate::tests::differential::grammar;
use crate::tests::setting;

const FOLDER: &str = env!("CARGO_MANIFEST_DIR");

/// Cases in one run of a component.
const BATCH: u64 = 2000;

/// Every fourth case is one of the whole language.
fn generate(seed: u64) -> Case {
    if !seed.is_multiple_of(4) {
        return Case::new(seed);
    }

    let case = grammar::Case::new(seed);
    Case {
        expression: format!(". as $in | {}", case.expression),
        events: vec![Data {
            media_type: None,
            body: Some(case.input.into_bytes()),
        }],
    }
}

/// The input of `run-component.mjs`.
fn request(cases: &[Case]) -> String {
    let event = |data: &Data| {
        json!({
            "attributes": {"type": "order", "datacontenttype": data.media_type},
            "body": data.body.as_ref().map(|body| BASE64_STANDARD.encode(body)),
        })
    };
    let cases = cases.iter().map(|case| {
        let events: Value = case.events.iter().map(event).collect();
        json!({"expression": case.expression, "events": events})
    });
    json!({"rows": ROWS, "cases": Value::from_iter(cases)}).to_string()
}

/// Returns a list for each case: the result of its configuration, and that of each event.
fn run(component: &str, request: &str) -> Vec<Vec<String>> {
    let mut node = Command::new("node")
        .arg(format!("{FOLDER}/src/tests/direct/run-component.mjs"))
        .arg(format!("{FOLDER}/../{component}"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("node runs");

    // The script reads all of its input before it writes.
    let mut input = node.stdin.take().expect("the input is piped");
    input.write_all(request.as_bytes()).expect("node reads");
    drop(input);

    let output = node.wait_with_output().expect("node ends");
    assert!(output.status.success(), "{component} could not be run");
    serde_json::from_slice(&output.stdout).expect("the script prints JSON")
}

#[test]
#[ignore = "needs node: tests/run jq-cases"]
fn the_component_agrees_with_the_released_one() {
    let first_seed = setting("JQ_SEED", 0);
    let end = first_seed + setting("JQ_COMPONENT_CASES", BATCH);
    let mut event_count = 0;
    let mut success_count = 0;

    for start in (first_seed..end).step_by(BATCH as usize) {
        let cases: Vec<_> = (start..end.min(start + BATCH)).map(generate).collect();
        let request = request(&cases);
        let released = run("released/jq@1.2.0.wasm", &request);
        let built = run("dist/jq.wasm", &request);

        for (index, Case { expression, events }) in cases.iter().enumerate() {
            let case = format!("seed {}: {expression}", start + index as u64);
            assert_eq!(built[index][0], released[index][0], "{case}");

            let results = built[index].iter().zip(&released[index]).skip(1);
            for (data, (actual, expected)) in events.iter().zip(results) {
                assert_eq!(actual, expected, "{case} on {}", data.excerpt());
                success_count += usize::from(actual.starts_with("{\"outputs\""));
            }
            event_count += events.len();
        }
    }

    println!("{event_count} events agree, {success_count} of them without an error");
    assert!(success_count > event_count / 3);
}
