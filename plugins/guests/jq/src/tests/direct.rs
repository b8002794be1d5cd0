//! Direct evaluation gives the same outputs and errors as the interpreter.
//!
//! `JQ_CASES` is the number of generated expressions, and `JQ_SEED` the seed of the first.

mod cases;
mod released;

use millrace_plugin::testing::{Lookups, TestEvent, TransformHarness};
use millrace_plugin::{Description, Event, Failure, Output, Problem, Transform, Wishes};
use serde_json::json;

use self::cases::{Case, Data, ROWS};
use super::{results, setting};
use crate::Jq;
use crate::direct::Direct;
use crate::program::{Evaluator, Program};

/// The plugin without direct evaluation.
struct Interpreted(Jq);

impl Transform for Interpreted {
    type Config = String;

    fn describe() -> Description {
        Jq::describe()
    }

    fn configure(expression: String, destinations: &[String]) -> Result<Self, Vec<Problem>> {
        let program = Program::compile(&expression, destinations, |_, _| None);
        let program = program.map_err(|message| vec![Problem::new("/expression", message)])?;
        Ok(Self(Jq { program }))
    }

    fn wishes(&self) -> Wishes {
        self.0.wishes()
    }

    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        self.0.transform(event)
    }
}

/// The result for each event, or the problems with the expression.
type Results = Result<Vec<Result<Vec<Output>, Failure>>, Vec<Problem>>;

fn run<P: Transform>(config: &serde_json::Value, events: &[TestEvent]) -> Results {
    let lookups = Lookups::new().table("t", ROWS);
    let plugin = TransformHarness::<P>::with_lookups(config, &["a", "b"], lookups)?;
    Ok(plugin.transform(events))
}

fn test_event(data: &Data) -> TestEvent {
    let mut event = TestEvent::new("order").accepted_at_ms(1500);
    if let Some(media_type) = data.media_type {
        event = event.attribute("datacontenttype", media_type);
    }
    if let Some(body) = &data.body {
        event = event.body(body);
    }
    event
}

fn is_direct(expression: &str) -> bool {
    let destinations = ["a", "b"].map(String::from);
    let program = Program::compile(expression, &destinations, Direct::compile);
    program.is_ok_and(|program| matches!(program.evaluator, Some(Evaluator::Direct(_))))
}

#[test]
fn direct_evaluation_agrees_with_the_interpreter() {
    let first_seed = setting("JQ_SEED", 0);
    let mut event_count = 0;
    let mut direct_with_outputs = 0;
    let mut direct_with_error = 0;

    for seed in first_seed..first_seed + setting("JQ_CASES", 1000) {
        let Case { expression, events } = Case::new(seed);
        let batch: Vec<_> = events.iter().map(test_event).collect();
        event_count += batch.len();

        let actual = run::<Jq>(&json!({"expression": expression}), &batch);
        let expected = run::<Interpreted>(&json!(expression), &batch);
        let (Ok(actual), Ok(expected)) = (&actual, &expected) else {
            assert_eq!(actual, expected, "seed {seed}: {expression}");
            continue;
        };
        for (data, (actual, expected)) in events.iter().zip(actual.iter().zip(expected)) {
            let input = data.excerpt();
            assert_eq!(actual, expected, "seed {seed}: {expression} on {input}");
        }

        if is_direct(&expression) {
            let outputs = actual.iter().flatten();
            direct_with_outputs += outputs.filter(|outputs| !outputs.is_empty()).count();
            direct_with_error += actual.iter().filter(|result| result.is_err()).count();
        }
    }

    println!(
        "{event_count} events; evaluated directly: {direct_with_outputs} with outputs, and \
         {direct_with_error} with an error"
    );
    assert!(direct_with_outputs > event_count / 3);
    assert!(direct_with_error > event_count / 10);
}

#[test]
fn the_common_forms_are_evaluated_directly() {
    for expression in [
        r#"select(.region == "eu" and .total > 100) | to(.kind // "a")"#,
        "del(.secret, .items[].cost) | .customer.seen = now | .tries += 1",
        "{id, sum: ([.items[] | .price * .quantity] | add)}",
        ".items |= map(select(.sku | startswith(\"x\")) | {sku})",
        r#".id as $id | .items[] | {$id, name: "\(.name? // "none")!"}"#,
        r#"if attr("type") == "x" then set_attr("tier"; lookup("t"; .id).tier) else empty end"#,
    ] {
        assert!(is_direct(expression), "{expression}");
    }
}

#[test]
fn a_long_expression_is_left_to_the_interpreter() {
    let expression = format!("[{}] | add", ["(.a + 1) * 1"; 100].join(", "));

    assert!(!is_direct(&expression));
    assert_eq!(results(&expression, r#"{"a":1}"#), "200");
}
