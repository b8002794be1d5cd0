//! A naive reference implementation of policies, with which the filters are compared. The data is
//! flattened to dotted paths, and every condition is tried on every value.

use proptest::prelude::*;
use serde_json::{Map, Value, json};

use super::{compile, event};

/// Collects the scalar values of the data, each with its path.
fn flatten(data: &Value, name: &str, found: &mut Vec<(String, Value)>) {
    match data {
        Value::Array(items) => items.iter().for_each(|item| flatten(item, name, found)),
        Value::Object(members) => {
            for (own, value) in members {
                let joined = format!("{name}.{own}");
                flatten(value, &joined, found);
            }
        }
        leaf => found.push((name.to_owned(), leaf.clone())),
    }
}

fn holds(policy: &Map<String, Value>, name: &str, found: &[(String, Value)]) -> bool {
    policy.iter().all(|(own, value)| match value {
        Value::Array(alternatives) if own == "$or" => alternatives
            .iter()
            .any(|one| holds(one.as_object().unwrap(), name, found)),
        Value::Array(conditions) => {
            let joined = format!("{name}.{own}");
            let values: Vec<&Value> = found
                .iter()
                .filter(|(at, _)| *at == joined)
                .map(|(_, value)| value)
                .collect();
            conditions
                .iter()
                .any(|condition| is_met(condition, &values))
        }
        inner => holds(inner.as_object().unwrap(), &format!("{name}.{own}"), found),
    })
}

fn is_met(condition: &Value, values: &[&Value]) -> bool {
    let is_present = |value: &&&Value| ***value != Value::Null && ***value != json!("");
    match condition.get("exists") {
        Some(Value::Bool(wanted)) => values.iter().any(|value| is_present(&value)) == *wanted,
        _ => values.iter().any(|value| takes(condition, value)),
    }
}

fn takes(condition: &Value, value: &Value) -> bool {
    let Value::Object(operation) = condition else {
        return same(condition, value);
    };
    let (operator, operand) = operation.iter().next().unwrap();
    if operator == "anything-but" {
        let each: Vec<Value> = match operand {
            Value::Object(inner) => {
                let (operator, operand) = inner.iter().next().unwrap();
                let operands = operand.as_array().cloned().unwrap_or(vec![operand.clone()]);
                operands
                    .into_iter()
                    .map(|one| json!({ operator: one }))
                    .collect()
            }
            operand => operand.as_array().cloned().unwrap_or(vec![operand.clone()]),
        };
        return *value != Value::Null && !each.iter().any(|one| takes(one, value));
    }
    match (value, operand) {
        (Value::Number(number), Value::Array(range)) if operator == "numeric" => {
            let number = number.as_f64().unwrap();
            range.chunks(2).all(|part| {
                let other = part[1].as_f64().unwrap();
                match part[0].as_str().unwrap() {
                    "=" => number == other,
                    "<" => number < other,
                    "<=" => number <= other,
                    ">" => number > other,
                    _ => number >= other,
                }
            })
        }
        (Value::String(text), Value::String(own)) => text_takes(operator, own, text),
        (Value::String(text), Value::Object(inner)) => {
            let own = inner["equals-ignore-case"].as_str().unwrap().to_lowercase();
            text_takes(operator, &own, &text.to_lowercase())
        }
        _ => false,
    }
}

fn text_takes(operator: &str, own: &str, text: &str) -> bool {
    match operator {
        "prefix" => text.starts_with(own),
        "suffix" => text.ends_with(own),
        "equals-ignore-case" => text.to_lowercase() == own.to_lowercase(),
        "wildcard" => matches(own.as_bytes(), text.as_bytes()),
        _ => false,
    }
}

fn matches(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern.split_first(), text.split_first()) {
        (None, None) => true,
        (Some((b'*', rest)), _) => (0..=text.len()).any(|skipped| matches(rest, &text[skipped..])),
        (Some((own, rest)), Some((other, behind))) => own == other && matches(rest, behind),
        _ => false,
    }
}

/// Numbers are equal whatever their form.
fn same(one: &Value, other: &Value) -> bool {
    match (one.as_f64(), other.as_f64()) {
        (Some(one), Some(other)) => one == other,
        _ => one == other,
    }
}

fn name() -> impl Strategy<Value = String> {
    let names = ["a", "b", "a.b", "b.a", "a.b.a", "", "a-b"];
    proptest::sample::select(names.to_vec()).prop_map(str::to_owned)
}

fn scalar() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (-2..3_i64).prop_map(Value::from),
        (-4..5_i32).prop_map(|halves| json!(f64::from(halves) / 2.0)),
        "[xyXY]{0,3}".prop_map(Value::from),
    ]
}

pub(super) fn data() -> impl Strategy<Value = Value> {
    let inner = scalar().prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            object(inner),
        ]
    });
    object(inner)
}

fn object(inner: impl Strategy<Value = Value>) -> impl Strategy<Value = Value> {
    let members = proptest::collection::vec((name(), inner), 0..5);
    members.prop_map(|members| Value::Object(members.into_iter().collect()))
}

fn condition() -> impl Strategy<Value = Value> {
    let text = || "[xyXY]{0,2}".prop_map(Value::from);
    let wildcard = "[xy]{0,1}(\\*[xy]{1,2}){0,2}\\*?".prop_map(Value::from);
    let on_text = prop_oneof![
        text().prop_map(|text| json!({"prefix": text})),
        text().prop_map(|text| json!({"suffix": text})),
        text().prop_map(|text| json!({"equals-ignore-case": text})),
        text().prop_map(|text| json!({"prefix": {"equals-ignore-case": text}})),
        text().prop_map(|text| json!({"suffix": {"equals-ignore-case": text}})),
        wildcard.prop_map(|pattern| json!({"wildcard": pattern})),
    ];
    let texts = proptest::collection::vec(text(), 1..3).prop_map(Value::from);
    let numeric = prop_oneof![
        (
            proptest::sample::select(vec!["=", "<", "<=", ">", ">="]),
            -2..3_i64
        )
            .prop_map(|(operator, number)| json!([operator, number])),
        (-2..0_i64, 1..3_i64).prop_map(|(low, high)| json!([">=", low, "<", high])),
    ];
    prop_oneof![
        4 => scalar(),
        2 => any::<bool>().prop_map(|exists| json!({"exists": exists})),
        3 => on_text.clone(),
        2 => numeric.prop_map(|range| json!({"numeric": range})),
        1 => scalar().prop_map(|value| json!({"anything-but": value})),
        1 => proptest::collection::vec(scalar(), 1..3).prop_map(|values| json!({"anything-but": values})),
        1 => on_text.prop_map(|operation| json!({"anything-but": operation})),
        1 => texts.prop_map(|texts| json!({"anything-but": {"suffix": texts}})),
    ]
}

pub(super) fn policy() -> impl Strategy<Value = Value> {
    let test = proptest::collection::vec(condition(), 1..3).prop_map(Value::from);
    let properties = |inner| {
        let members = proptest::collection::vec((name(), inner), 1..3);
        members.prop_map(|members| Value::Object(members.into_iter().collect()))
    };
    let flat = properties(test.boxed());
    flat.prop_recursive(3, 12, 3, move |inner| {
        let alternatives = proptest::collection::vec(inner.clone(), 2..4);
        prop_oneof![
            properties(inner.clone().boxed()),
            (inner, alternatives).prop_map(|(mut one, alternatives)| {
                one["$or"] = Value::from(alternatives);
                one
            }),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]
    #[test]
    fn a_policy_takes_what_the_naive_one_takes(policy in policy(), data in data()) {
        let filter = json!({"match": policy, "scope": "data"});
        let mut found = Vec::new();
        flatten(&data, "", &mut found);
        let expected = holds(policy.as_object().unwrap(), "", &found);
        let event = event(json!({"data": data}));
        prop_assert_eq!(compile(&filter).unwrap().matches(&event), expected);
    }
}
