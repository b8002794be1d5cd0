//! Translates SNS `FilterPolicy` documents to the broker's filters.
//!
//! Native filters allow more than SNS does, so this module also enforces SNS's limits, with SNS's
//! error messages.

use std::net::IpAddr;

use millrace_model::filter::{FilterConfig, Scope};
use millrace_model::problem::excerpt;
use millrace_model::{document, exact};
use serde_json::{Map, Value, json};

/// The attribute of a subscription that holds the policy.
pub(super) const NAME: &str = "FilterPolicy";

/// The attribute that selects the part of a message that the policy matches.
pub(super) const SCOPE: &str = "FilterPolicyScope";

/// The default scope, which matches message attributes.
pub(super) const ATTRIBUTES: &str = "MessageAttributes";

/// The scope that matches a JSON message body.
pub(super) const BODY: &str = "MessageBody";

/// The error for a nested policy in the scope `MessageAttributes`.
pub(super) const NESTED: &str =
    "Filter policy scope MessageAttributes does not support nested filter policy";

/// The maximum number of keys at the top level of a policy.
const KEYS_MAX: usize = 5;

/// The maximum number of combinations of values in a policy: the product, over all arrays, of the
/// length of the array times its depth. The top level has depth 1. The branches of `$or` add up, at
/// the depth of the `$or` (SNS Developer Guide, "AND/OR logic").
const COMBINATIONS_MAX: usize = 150;

/// SNS compares numbers to this many decimal places.
const PLACES: usize = 5;

/// 10 to the power of [`PLACES`].
const SCALE: f64 = 100_000.0;

/// Returns whether a policy is `{}`, which removes the policy.
pub(super) fn is_empty(text: &str) -> bool {
    let rest = text.trim().strip_prefix('{');
    rest.is_some_and(|rest| rest.trim_start() == "}")
}

/// Translates a policy into a filter. `None` for the empty policy, which matches every message.
///
/// # Errors
/// A message that says why the policy is invalid.
pub(super) fn filter(text: &str, scope: &str) -> Result<Option<FilterConfig>, String> {
    let policy = document::parameter(text.as_bytes())
        .map_err(|error| format!("failed to parse JSON. {error}"))?;
    let Value::Object(members) = policy else {
        return Err("Filter is not an object".to_owned());
    };
    if let Some(problem) = exact::problem(text.as_bytes()) {
        let path = problem.pointer.trim_start_matches('/');
        return Err(format!("{path} {}", problem.detail));
    }

    if members.is_empty() {
        return Ok(None);
    }
    if members.len() > KEYS_MAX {
        return Err(format!(
            "Filter policy can not have more than {KEYS_MAX} keys"
        ));
    }

    let is_body = scope == BODY;
    let combinations = combinations(&members, 1);
    let policy = translate(members, is_body)?;
    if combinations > COMBINATIONS_MAX {
        return Err("Filter policy is too complex".to_owned());
    }

    let filter = FilterConfig {
        policy: Some(policy.into()),
        scope: Some(if is_body { Scope::Data } else { Scope::Message }),
        ..FilterConfig::default()
    };
    match filter.problems().into_iter().next() {
        Some(problem) => {
            let path = problem.pointer.trim_start_matches("/filter/match/");
            Err(format!("{path} {}", problem.detail))
        }
        None => Ok(Some(filter)),
    }
}

/// Returns whether a member of a policy is the operator `$or`, and not a key of that name.
fn is_or(name: &str, items: &[Value]) -> bool {
    name == "$or" && items.iter().all(Value::is_object)
}

/// Counts the combinations of values, as `COMBINATIONS_MAX` describes them.
fn combinations(members: &Map<String, Value>, depth: usize) -> usize {
    let count = |(name, value): (&String, &Value)| match value {
        Value::Object(inner) => combinations(inner, depth + 1),
        Value::Array(items) if is_or(name, items) => {
            let branches = items.iter().filter_map(Value::as_object);
            let counts = branches.map(|branch| combinations(branch, depth));
            counts.fold(0, usize::saturating_add)
        }
        Value::Array(items) => items.len() * depth,
        _ => 1,
    };
    members.iter().map(count).fold(1, usize::saturating_mul)
}

/// Validates the members of a policy, and translates them to a native filter.
fn translate(members: Map<String, Value>, is_body: bool) -> Result<Map<String, Value>, String> {
    let mut translated = Map::new();
    for (name, value) in members {
        let value = match value {
            Value::Object(inner) if is_body => translate(inner, is_body)?.into(),
            Value::Object(_) => return Err(NESTED.to_owned()),
            Value::Array(items) if items.is_empty() => {
                return Err("Empty arrays are not allowed".to_owned());
            }
            Value::Array(items) => {
                let is_or = is_or(&name, &items);
                let translate_item = |item| match item {
                    Value::Object(inner) if is_or => translate(inner, is_body).map(Value::from),
                    item => condition(item),
                };
                let items = items.into_iter().map(translate_item);
                items.collect::<Result<_, _>>()?
            }
            _ => return Err(format!("\"{name}\" must be an object or an array")),
        };
        translated.insert(name, value);
    }
    Ok(translated)
}

/// Validates one condition, and translates it to its native form.
fn condition(item: Value) -> Result<Value, String> {
    match item {
        Value::Number(number) => {
            let range = number.as_f64().and_then(range_around);
            Ok(range.unwrap_or(Value::Number(number)))
        }
        Value::Object(operation) => {
            check_operation(&operation)?;
            Ok(operation.into())
        }
        Value::Array(_) => {
            Err("Match value must be String, number, true, false, or null".to_owned())
        }
        other => Ok(other),
    }
}

/// Returns the range of numbers that equal `number` in their first five decimal places, because SNS
/// ignores further places. Returns `None` if `number` has at most five.
fn range_around(number: f64) -> Option<Value> {
    // Count places in the text, because floats are inexact: 19.99 × 100,000 is 1998999.9999999998.
    let text = number.to_string();
    let (whole, places) = text.split_once('.')?;
    if places.len() <= PLACES {
        return None;
    }
    let scaled: f64 = format!("{whole}{}", &places[..PLACES]).parse().ok()?;
    let range = if number < 0.0 {
        json!([">", (scaled - 1.0) / SCALE, "<=", scaled / SCALE])
    } else {
        json!([">=", scaled / SCALE, "<", (scaled + 1.0) / SCALE])
    };
    Some(json!({ "numeric": range }))
}

fn check_operation(operation: &Map<String, Value>) -> Result<(), String> {
    let mut members = operation.iter();
    let (Some((operator, operand)), None) = (members.next(), members.next()) else {
        return Err("Only one key allowed in match expression".to_owned());
    };
    match operator.as_str() {
        "exists" if !operand.is_boolean() => {
            Err("exists match pattern must be either true or false.".to_owned())
        }
        "prefix" | "suffix" | "equals-ignore-case" | "wildcard" if !operand.is_string() => {
            Err(format!("{operator} match pattern must be a string"))
        }
        "cidr" => check_cidr(operand),
        "numeric" => check_numeric(operand.as_array().map_or(&[], Vec::as_slice)),
        "anything-but" => operand.as_object().map_or(Ok(()), check_negated),
        "exists" | "prefix" | "suffix" | "equals-ignore-case" | "wildcard" => Ok(()),
        other => Err(format!("Unrecognized match type {other}")),
    }
}

/// Checks the operand of `cidr`. The broker's filter checks the length of the mask.
fn check_cidr(operand: &Value) -> Result<(), String> {
    // SNS's message says `prefix` here too.
    let text = operand
        .as_str()
        .ok_or("prefix match pattern must be a string")?;
    let parts = text.split_once('/').filter(|(_, mask)| !mask.contains('/'));
    let (address, mask) = parts.ok_or("Malformed CIDR, one '/' required")?;
    if mask.parse::<i32>().is_err() {
        return Err("Malformed CIDR, mask bits must be an integer".to_owned());
    }
    if address.parse::<IpAddr>().is_err() {
        return Err(format!("Nonstandard IP address: {}", excerpt(address)));
    }
    Ok(())
}

/// Checks the operation that `anything-but` negates.
fn check_negated(operation: &Map<String, Value>) -> Result<(), String> {
    let operators = ["prefix", "suffix", "wildcard"];
    let mut names = operation.keys();
    match names.find(|name| !operators.contains(&name.as_str())) {
        Some(other) => Err(format!("Unsupported anything-but pattern: {other}")),
        None => check_operation(operation),
    }
}

/// Checks `["=", 5]`, `["<", 5]` or `[">", 0, "<=", 5]`.
fn check_numeric(items: &[Value]) -> Result<(), String> {
    let operator = match items.first() {
        None => return Err("Invalid member in numeric match: ]".to_owned()),
        Some(Value::String(operator)) => operator.as_str(),
        Some(other) => return Err(format!("Invalid member in numeric match: {other}")),
    };
    if !["=", "<", "<=", ">", ">="].contains(&operator) {
        return Err(format!("Unrecognized numeric range operator: {operator}"));
    }

    let number = |index: usize, operator: &str| {
        let number = items.get(index).and_then(Value::as_f64);
        let name = if operator == "=" { "equals" } else { operator };
        number.ok_or_else(|| format!("Value of {name} must be numeric"))
    };
    let low = number(1, operator)?;

    let end = match items.get(2) {
        None => return Ok(()),
        Some(_) if !operator.starts_with('>') => {
            return Err("Too many elements in numeric expression".to_owned());
        }
        Some(Value::String(end)) => end.as_str(),
        Some(other) => return Err(format!("Bad value in numeric range: {other}")),
    };
    if !["<", "<="].contains(&end) {
        return Err(format!("Bad numeric range operator: {end}"));
    }

    let high = number(3, end)?;
    if items.len() > 4 {
        return Err("Too many terms in numeric range expression".to_owned());
    }
    if low < high {
        Ok(())
    } else {
        Err("Bottom must be less than top".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(policy: &Value, scope: &str) -> String {
        let refused = filter(&policy.to_string(), scope);
        refused.expect_err("a wrong policy")
    }

    #[test]
    fn wrong_policies_are_refused_in_the_words_of_sns() {
        let refusal = |operation| refused(&json!({ "key": [operation] }), BODY);
        for (operation, why) in [
            (
                json!(["a"]),
                "Match value must be String, number, true, false, or null",
            ),
            (json!({"x": 1}), "Unrecognized match type x"),
            (
                json!({"suffix": 100}),
                "suffix match pattern must be a string",
            ),
            (
                json!({"suffix": "a", "prefix": "b"}),
                "Only one key allowed in match expression",
            ),
            (
                json!({"exists": "no"}),
                "exists match pattern must be either true or false.",
            ),
            (
                json!({"anything-but": {"cidr": "10.0.0.0/8"}}),
                "Unsupported anything-but pattern: cidr",
            ),
            (
                json!({"anything-but": {"prefix": false}}),
                "prefix match pattern must be a string",
            ),
        ] {
            assert_eq!(refusal(operation), why);
        }
        for (terms, why) in [
            (json!([]), "Invalid member in numeric match: ]"),
            (json!([1, "<="]), "Invalid member in numeric match: 1"),
            (json!(["=", "000"]), "Value of equals must be numeric"),
            (json!([">="]), "Value of >= must be numeric"),
            (
                json!(["<", 100, ">", 10]),
                "Too many elements in numeric expression",
            ),
            (json!([">", 20, 30]), "Bad value in numeric range: 30"),
            (json!([">", 3, "<", 1]), "Bottom must be less than top"),
            (
                json!([">", 20, "<", 30, "<", 50]),
                "Too many terms in numeric range expression",
            ),
        ] {
            assert_eq!(refusal(json!({ "numeric": terms })), why);
        }
        for (policy, why) in [
            (json!({"key": "x"}), "\"key\" must be an object or an array"),
            (json!({"key": []}), "Empty arrays are not allowed"),
        ] {
            assert_eq!(refused(&policy, BODY), why);
        }
        assert_eq!(refused(&json!({"a": {"b": [1]}}), ATTRIBUTES), NESTED);
        let many = (0..6).map(|at| (at.to_string(), json!([1])));
        assert!(refused(&Value::Object(many.collect()), BODY).contains("more than 5 keys"));
    }

    #[test]
    fn malformed_networks_are_refused_as_sns_does() {
        for (cidr, why) in [
            ("10.0.0.0", "Malformed CIDR, one '/' required"),
            ("10.0.0.0/x", "Malformed CIDR, mask bits must be an integer"),
            ("10.0/8", "Nonstandard IP address: 10.0"),
        ] {
            assert_eq!(refused(&json!({"key": [{"cidr": cidr}]}), BODY), why);
        }
    }

    #[test]
    fn values_count_more_the_deeper_they_stand() {
        let deep = |last: &[&str]| {
            let inner = json!({"b": {"c": ["1", "2", "3", "4"]}});
            json!({"a": inner, "d": {"e": ["1", "2"]}, "f": last})
        };
        // 3 × 4 × 2 × 2 × 3 = 144.
        assert!(filter(&deep(&["1", "2", "3"]).to_string(), BODY).is_ok());
        let why = refused(&deep(&["1", "2", "3", "4"]), BODY);
        assert_eq!(why, "Filter policy is too complex");
    }

    #[test]
    fn branches_of_or_add_up() {
        let values = |count: usize| (0..count).collect::<Vec<_>>();
        let policy = |last| json!({"a": [1, 2], "$or": [{"b": values(70)}, {"c": values(last)}]});
        // 2 × (70 + 5) = 150.
        assert!(filter(&policy(5).to_string(), ATTRIBUTES).is_ok());
        let why = refused(&policy(6), ATTRIBUTES);
        assert_eq!(why, "Filter policy is too complex");
    }

    #[test]
    fn a_number_that_would_be_rounded_is_refused() {
        let why = filter(r#"{"id": [123456789012345678901]}"#, ATTRIBUTES).expect_err("too long");
        assert!(why.starts_with("id/0 must fit a 64-bit integer"), "{why}");
        assert!(filter(r#"{"id": [12345678901234567890]}"#, ATTRIBUTES).is_ok());
    }

    #[test]
    fn a_price_matches_itself() {
        for cents in -20_000..20_000 {
            let price = json!(f64::from(cents) / 100.0);
            assert_eq!(condition(price.clone()), Ok(price));
        }
    }

    #[test]
    fn policies_become_filters() {
        let policy =
            r#"{"a": [null, 1.5, 100.123456789, -1.234567], "$or": [{"b": [1]}, {"c": [2]}]}"#;
        let filter = filter(policy, ATTRIBUTES).ok().flatten();
        let filter = filter.expect("a filter");
        assert_eq!(filter.scope, Some(Scope::Message));
        let expected = json!([null, 1.5,
            {"numeric": [">=", 100.12345, "<", 100.12346]},
            {"numeric": [">", -1.23457, "<=", -1.23456]}]);
        assert_eq!(filter.policy.expect("a policy")["a"], expected);
        assert_eq!(super::filter("{}", BODY), Ok(None));
    }
}
