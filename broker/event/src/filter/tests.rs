//! Tests filters against events. The cases are in `cases/`, one per line.
#![allow(clippy::unwrap_used, clippy::panic, clippy::needless_pass_by_value)]

mod index;
mod naive;

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::json;
use serde_json::value::RawValue;

use super::*;
use crate::event::{Attribute, Data};

fn event(attributes: Value) -> Event {
    let mut event =
        json!({"specversion": "1.0", "id": "1", "source": "/shop", "type": "order.new"});
    let members = event.as_object_mut().unwrap();
    members.extend(attributes.as_object().unwrap().clone());
    Event::from_json(event.to_string().into()).unwrap()
}

/// An event with additional members, given as raw text so that no parser rejects or changes them.
fn event_with(members: &str) -> Event {
    let required = r#"{"specversion":"1.0","id":"1","source":"/shop","type":"order.new"}"#;
    let mut all: BTreeMap<String, Box<RawValue>> = serde_json::from_str(required).unwrap();
    let own: BTreeMap<String, Box<RawValue>> = serde_json::from_str(members).unwrap();
    all.extend(own);
    Event::from_json(serde_json::to_string(&all).unwrap().into()).unwrap()
}

fn compile(filter: &Value) -> Result<Filter, Vec<Problem>> {
    Filter::compile(&serde_json::from_value(filter.clone()).unwrap())
}

fn takes(filter: &Value, event: &Event) -> bool {
    let filter = compile(filter).unwrap_or_else(|problems| panic!("{filter}: {problems:?}"));
    filter.matches(event)
}

/// The lines of a file of cases, without comments, cut into `N` columns.
fn cases<const N: usize>(file: &str) -> impl Iterator<Item = [&str; N]> {
    let lines = file
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| {
        let columns: Vec<&str> = line.splitn(N, " | ").map(str::trim).collect();
        columns
            .try_into()
            .unwrap_or_else(|_| panic!("{N} columns expected: {line}"))
    })
}

#[test]
fn filters_match_as_the_cases_expect() {
    for [expected, filter, members] in cases(include_str!("cases/takes.txt")) {
        let filter = serde_json::from_str(filter).unwrap();
        assert!(
            ["yes", "no"].contains(&expected),
            "{expected:?} is neither yes nor no"
        );
        assert_eq!(
            takes(&filter, &event_with(members)),
            expected == "yes",
            "{filter} {members}"
        );
    }
}

#[test]
fn refuses_with_the_place_of_the_problem() {
    for [pointer, filter] in cases(include_str!("cases/refused.txt")) {
        let problems = compile(&serde_json::from_str(filter).unwrap()).unwrap_err();
        let found: Vec<_> = problems
            .iter()
            .map(|problem| (&*problem.pointer, &*problem.code))
            .collect();
        assert_eq!(found, [(pointer, "invalid_filter")], "{filter}");
    }
}

#[test]
fn limits_are_kept() {
    let long = "x".repeat(limit::FILTER_TERM_BYTES_MAX);
    let longer = format!("{long}x");
    let most = vec!["x"; limit::FILTER_TERMS_MAX];
    let more = vec!["x"; limit::FILTER_TERMS_MAX + 1];
    let deep = (0..limit::FILTER_DEPTH_MAX).fold(json!([1]), |inner, _| json!({ "a": inner }));
    for fine in [
        json!({ "tags": [long] }),
        json!({ "keys": most }),
        json!({ "match": { "a": most } }),
        json!({ "match": deep, "scope": "data" }),
    ] {
        assert!(compile(&fine).is_ok(), "{fine}");
    }
    let deepest = format!("/filter/match{}", "/a".repeat(limit::FILTER_DEPTH_MAX));
    for (filter, pointer, code) in [
        (
            json!({ "tags": [longer] }),
            "/filter/tags/0",
            "invalid_filter",
        ),
        (
            json!({ "keys": [longer] }),
            "/filter/keys/0",
            "invalid_filter",
        ),
        (json!({ "tags": [] }), "/filter/tags", "out_of_range"),
        (json!({ "keys": more }), "/filter/keys", "out_of_range"),
        (
            json!({ "match": { "a": more } }),
            "/filter/match",
            "out_of_range",
        ),
        (
            json!({ "match": { "a": [{ "anything-but": more }] } }),
            "/filter/match",
            "out_of_range",
        ),
        (
            json!({ "match": { "a": deep }, "scope": "data" }),
            deepest.as_str(),
            "out_of_range",
        ),
    ] {
        let problems = compile(&filter).unwrap_err();
        assert_eq!((&*problems[0].pointer, &*problems[0].code), (pointer, code));
    }
}

#[test]
fn unknown_fields_and_scopes_are_refused() {
    for bad in [
        json!({"tags": ["a"], "tag": 1}),
        json!({"match": {"a": [1]}, "scope": "body"}),
    ] {
        assert!(serde_json::from_value::<FilterConfig>(bad).is_err());
    }
}

#[test]
fn data_is_asked_for_only_when_needed() {
    let filter = compile(&json!({"tags": ["a"]})).unwrap();
    assert!(!filter.needs_data());
    let unasked = || -> Values<'static> { panic!("tags do not need the data") };
    let taken = filter.matches_with(&event(json!({})), unasked, &mut Budget::unlimited());
    assert_eq!(taken, Ok(false));
    assert!(
        compile(&json!({"match": {"a": [1]}, "scope": "data"}))
            .unwrap()
            .needs_data()
    );
    assert!(
        !compile(&json!({"match": {"a": [1]}, "scope": "attributes"}))
            .unwrap()
            .needs_data()
    );
}

#[test]
fn problems_are_limited_in_number() {
    let policy = Value::Object(
        (0..1_000)
            .map(|at| (format!("a{at}"), json!("x")))
            .collect(),
    );
    assert_eq!(
        compile(&json!({ "match": policy })).unwrap_err().len(),
        limit::PROBLEMS_MAX
    );
}

#[test]
fn a_key_longer_than_amqp_allows_matches_nothing() {
    let long = "x".repeat(limit::FILTER_TERM_BYTES_MAX + 1);
    let extensions = vec![("routingkey".to_owned(), Attribute::Text(long))];
    let event = Event {
        extensions,
        ..Event::default()
    };
    assert!(!takes(&json!({"keys": ["#"]}), &event));
    assert!(
        event
            .problems()
            .iter()
            .any(|problem| problem.pointer == "/routingkey")
    );
}

fn any_json() -> impl Strategy<Value = Value> {
    let names = proptest::sample::select(vec![
        "a",
        "type",
        "$or",
        "prefix",
        "numeric",
        "anything-but",
        "exists",
        "cidr",
        "equals-ignore-case",
    ]);
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        proptest::sample::select(vec!["", "=", "<", "a", "::/0", "1.2.3.4/5"])
            .prop_map(Value::from),
    ];
    leaf.prop_recursive(5, 40, 5, move |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
            proptest::collection::vec((names.clone(), inner), 0..4).prop_map(|members| {
                Value::Object(
                    members
                        .into_iter()
                        .map(|(k, v)| (k.to_owned(), v))
                        .collect(),
                )
            }),
        ]
    })
}

#[test]
fn deep_nesting_is_passed_over_and_does_not_use_up_the_stack() {
    let deep = |levels: usize| format!("{}1{}", "[".repeat(levels), "]".repeat(levels));
    let filter = json!({"match": {"region": ["eu"]}, "scope": "data"});
    for data in [
        format!("{{\"deep\":{},\"region\":\"eu\"}}", deep(100_000)),
        format!("{{\"region\":[{},\"eu\"]}}", deep(100_000)),
        format!("{}1{}", "{\"region\":".repeat(90_000), "}".repeat(90_000)).replacen(
            "{\"region\":",
            "{\"region\":\"eu\",\"other\":",
            1,
        ),
    ] {
        let event = Event {
            data: Data::Json(data.into()),
            ..Event::default()
        };
        assert!(takes(&filter, &event));
    }
    let name = vec!["a"; 50_000].join(".");
    let data = format!("{}1{}", "{\"a\":".repeat(50_000), "}".repeat(50_000));
    let event = Event {
        data: Data::Json(data.into()),
        ..Event::default()
    };
    assert!(!takes(
        &json!({"match": {name: [1]}, "scope": "data"}),
        &event
    ));
}

#[test]
fn an_invalid_filter_is_refused_with_the_reason() {
    let filter = compile(&json!({"match": {"a": [{"exists": false}]}, "scope": "data"})).unwrap();
    let places = PropertyPaths::of([&filter]);
    for (members, why) in [
        ("{}", Some("no data")),
        (
            r#"{"data":"x","datacontenttype":"text/plain"}"#,
            Some("not JSON"),
        ),
        (r#"{"data_base64":"e30="}"#, Some("not JSON")),
        (
            r#"{"data_base64":"e30=","datacontenttype":"application/json"}"#,
            None,
        ),
        (
            r#"{"data_base64":"e3s=","datacontenttype":"application/json"}"#,
            Some("well-formed"),
        ),
        (r#"{"data":[1]}"#, Some("not an object")),
        (r#"{"data":{}}"#, None),
    ] {
        let event = event_with(members);
        let unread = places.read(&event).read_error();
        match why {
            Some(why) => assert!(
                unread.is_some_and(|said| said.contains(why)),
                "{members} {unread:?}"
            ),
            None => assert_eq!(unread, None, "{members}"),
        }
        assert_eq!(filter.matches(&event), why.is_none(), "{members}");
    }
}

#[test]
fn values_are_read_once_for_all_filters() {
    let filter = |name: &str| json!({"match": {name: [1]}, "scope": "data"});
    let (one, two) = (
        compile(&filter("a")).unwrap(),
        compile(&filter("a.b")).unwrap(),
    );
    let event = event(json!({"data": {"a": [1, {"b": 2}]}}));
    let places = PropertyPaths::of([&one, &two]);
    let values = places.read(&event);
    let takes = |filter: &Filter| filter.matches_with(&event, || &values, &mut Budget::unlimited());
    assert_eq!((takes(&one), takes(&two)), (Ok(true), Ok(false)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]
    #[test]
    fn no_policy_and_no_data_make_it_panic(policy in any_json(), body in any_json(), scope: bool) {
        let scope = if scope { Scope::Data } else { Scope::Attributes };
        let config = FilterConfig { policy: Some(policy), scope: Some(scope), ..FilterConfig::default() };
        let event = Event { data: Data::Json(body.to_string().into()), ..event(json!({})) };
        match Filter::compile(&config) {
            Ok(filter) => { let _ = filter.matches(&event); }
            Err(problems) => prop_assert!((1..=limit::PROBLEMS_MAX).contains(&problems.len())),
        }
    }

    #[test]
    fn every_value_of_data_matches_itself_and_not_anything_but_itself(text in ".{0,9}", number: i64, real: f64) {
        for value in [json!(text), json!(number), json!(real)] {
            prop_assume!(!value.is_null());
            let event = event(json!({"data": {"v": value}}));
            let exact = json!({"match": {"v": [value]}, "scope": "data"});
            let other = json!({"match": {"v": [{"anything-but": value}]}, "scope": "data"});
            prop_assert!(takes(&exact, &event) && !takes(&other, &event));
        }
    }
}

#[test]
fn a_stored_filter_with_a_long_path_still_runs() {
    let name = "k".repeat(limit::FILTER_PATH_BYTES_MAX + 1);
    let config = json!({"scope": "data", "match": {&name: [1]}});
    let config: FilterConfig = serde_json::from_value(config).unwrap();
    assert!(config.path_problem().is_some() && config.problems().is_empty());
    let filter = Filter::compile(&config).unwrap();
    assert!(filter.matches(&event(json!({"data": {name: 1}}))));
}
