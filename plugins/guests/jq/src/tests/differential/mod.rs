//! Compares the plugin with the program `jq` 1.8 on generated expressions and inputs.
//!
//! `tests/run jq-cases` installs the program and runs this. `JQ` is its path, `JQ_CASES` the number of
//! cases, and `JQ_SEED` the seed of the first.

pub(super) mod grammar;

use std::env;
use std::process::Command;

use millrace_plugin::Payload;

use self::grammar::Case;
use super::{configure, event, setting};
use crate::value::Value;

/// Cases in one run of `jq`.
const BATCH: usize = 50;

/// The expression as one that collects its outputs, up to an error. Messages are worded differently,
/// so only other values of errors are kept.
fn observed(case: &Case) -> String {
    let expression = &case.expression;
    format!("[. as $in | try (({expression}) | [.]) catch {{error: (strings = 0)}}]")
}

/// What `jq` prints for each case, or `None` if it refuses the expression.
fn expected(cases: &[Case]) -> Vec<Option<String>> {
    let branches = cases
        .iter()
        .map(|it| format!("({} | {})", it.input, observed(it)));
    let program = branches.collect::<Vec<_>>().join(",");
    let mut jq = Command::new(env::var("JQ").expect("JQ is the path of jq 1.8"));
    let output = jq
        .args(["-nc", &program])
        .env("TZ", "UTC")
        .env("LC_ALL", "C");
    let output = output.output().expect("jq runs");
    match (output.status.success(), cases) {
        (true, _) => {
            let lines = String::from_utf8(output.stdout).expect("UTF-8");
            lines.lines().map(|it| Some(it.to_owned())).collect()
        }
        (false, [_]) => vec![None],
        (false, _) => cases
            .chunks(cases.len().div_ceil(2))
            .flat_map(expected)
            .collect(),
    }
}

fn actual(case: &Case) -> Result<String, String> {
    let plugin = configure(&observed(case)).map_err(|it| it[0].message.clone())?;
    let outputs = plugin.transform(&[event(&case.input)]).remove(0);
    match outputs.map_err(|it| format!("{it:?}"))?.remove(0).payload {
        Payload::Same => Ok(case.input.clone()),
        Payload::Replaced(data) => Ok(String::from_utf8(data).expect("UTF-8")),
    }
}

/// Compares values, including key order. Numbers may differ by the rounding of math libraries.
fn agree(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Number(left), Value::Number(right)) => {
            (left.as_f64() - right.as_f64()).abs() <= left.as_f64().abs() * 1e-14
        }
        (Value::Array(left), Value::Array(right)) => {
            let (left, right) = (left.items(), right.items());
            left.len() == right.len() && left.iter().zip(right).all(|(a, b)| agree(a, b))
        }
        (Value::Object(left), Value::Object(right)) => {
            let (left, right) = (left.items(), right.items());
            let mut pairs = left.iter().zip(right);
            left.len() == right.len() && pairs.all(|(a, b)| a.0 == b.0 && agree(a.1, b.1))
        }
        // The guide lists this difference: a calculated `-0` is `0`, also as text.
        _ => left == right || (*left == "-0".into() && *right == "0".into()),
    }
}

#[test]
#[ignore = "needs jq 1.8: tests/run jq-cases"]
fn generated_cases_agree_with_jq() {
    let (first, count): (u64, u64) = (setting("JQ_SEED", 0), setting("JQ_CASES", 2000));
    let cases: Vec<_> = (first..first + count).map(Case::new).collect();
    let (mut with_values, mut refused, mut differences) = (0, 0, Vec::new());
    let parse = |json: &str| Value::parse(json).expect(json);
    let expectations = cases.chunks(BATCH).flat_map(expected);
    for (seed, (case, expected)) in (first..).zip(cases.iter().zip(expectations)) {
        match (&expected, &actual(case)) {
            (Some(jq), Ok(own)) if agree(&parse(jq), &parse(own)) => {
                with_values += u64::from(jq.starts_with("[["));
            }
            // The guide lists the patterns that are refused at deployment.
            (Some(_), Err(reason)) if reason.contains(": invalid regex") && case.may_be_refused => {
                refused += 1;
            }
            (_, own) => differences.push(format!(
                "seed {seed}: {}\n  input {}\n  jq    {expected:?}\n  here  {own:?}",
                case.expression, case.input
            )),
        }
    }
    println!("{count} cases: {with_values} agree with values, and {refused} are refused");
    differences.sort_by_key(String::len);
    let shortest = differences[..differences.len().min(25)].join("\n");
    assert!(
        differences.is_empty(),
        "{} differ:\n{shortest}",
        differences.len()
    );
    assert!(with_values > count / 2, "most cases should have values");
}
