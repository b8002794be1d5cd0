//! The index, compared with trying every filter.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::naive::{data, policy};
use super::{cases, compile, event, event_with};
use crate::event::Event;
use crate::filter::{Budget, Filter, Index, PropertyPaths};

/// Checks that the candidates are sorted, and include every matching filter. Returns their number.
fn check(filters: &[Filter], event: &Event) -> usize {
    let places = PropertyPaths::of(filters);
    let values = places.read(event);
    let index = Index::new(filters.iter().map(Some));
    let budget = &mut Budget::unlimited();
    let candidates = index.candidates(event, || &values, budget).unwrap();
    assert!(candidates.is_sorted_by(|one, next| one < next));
    for (number, filter) in filters.iter().enumerate() {
        let is_candidate = candidates.binary_search(&number).is_ok();
        let takes = filter.matches_with(event, || &values, budget).unwrap();
        assert!(is_candidate || !takes, "{filter:?} is missed for {event:?}");
    }
    candidates.len()
}

fn all(filters: impl IntoIterator<Item = Value>) -> Vec<Filter> {
    let compiled = filters.into_iter().map(|filter| compile(&filter).unwrap());
    compiled.collect()
}

#[test]
fn every_case_finds_its_filter_among_all_others() {
    let cases: Vec<_> = cases::<3>(include_str!("../cases/takes.txt")).collect();
    let filters = cases
        .iter()
        .map(|[_, filter, _]| serde_json::from_str(filter).unwrap());
    let filters = all(filters);
    for [_, _, members] in cases {
        check(&filters, &event_with(members));
    }
}

#[test]
fn of_three_thousand_filters_few_are_tried() {
    let members = json!({"tags": "a, t7", "routingkey": "shop.7.new", "tenant": "t7",
        "data": {"kind": "order", "tenant": "t7", "total": 7, "sku": ["x", "s7-red"]}});
    let event = event(members);
    let filters: [fn(usize) -> Value; 8] = [
        |at| json!({"tags": [format!("t{at}"), format!("u{at}")]}),
        |at| json!({"keys": [format!("shop.{at}.*"), format!("#.x{at}.#")]}),
        |at| json!({"match": {"type": ["order.new"], "tenant": [format!("t{at}")]}}),
        |at| json!({"match": {"tenant": [{"equals-ignore-case": format!("T{at}")}]}}),
        |at| json!({"match": {"kind": ["order"], "total": [at]}, "scope": "data"}),
        |at| json!({"match": {"sku": [{"prefix": format!("s{at}-")}]}, "scope": "data"}),
        |at| json!({"match": {"sku": [{"wildcard": format!("s{at}-*d")}]}, "scope": "data"}),
        |at| {
            let either =
                json!([{"tenant": [format!("t{at}")]}, {"user": [{"suffix": format!("u{at}")}]}]);
            json!({"match": {"kind": [{"anything-but": "x"}], "$or": either}, "scope": "data"})
        },
    ];
    for filter in filters {
        let tried = check(&all((0..3_000).map(filter)), &event);
        assert_eq!(tried, 1, "{}", filter(7));
    }
}

#[test]
fn long_texts_are_found_by_their_ends() {
    let long = "ß".repeat(1_000);
    let event = event(json!({"data": {"v": format!("{long}.")}}));
    let conditions = [
        json!(format!("{long}.")),
        json!({"prefix": long}),
        json!({"suffix": format!("{}.", &long[..400])}),
        json!({"equals-ignore-case": format!("{}.", "SS".repeat(1_000))}),
        json!({"prefix": {"equals-ignore-case": "S".repeat(1_001)}}),
        json!({"suffix": {"equals-ignore-case": "S."}}),
    ];
    let filters = conditions
        .iter()
        .map(|condition| json!({"match": {"v": [condition]}, "scope": "data"}));
    let filters = all(filters.cycle().take(60));
    assert!(filters.iter().all(|filter| filter.matches(&event)));
    assert_eq!(check(&filters, &event), filters.len());
}

#[test]
fn a_filter_that_takes_everything_is_always_tried() {
    let tagged = all((0..100).map(|at| json!({"tags": [at.to_string()]})));
    let filters = tagged.iter().flat_map(|filter| [Some(filter), None]);
    let index = Index::new(filters);
    let event = event(json!({"tags": "3"}));
    let places = PropertyPaths::default();
    let budget = &mut Budget::unlimited();
    let candidates = index
        .candidates(&event, || places.read(&event), budget)
        .unwrap();
    let expected: Vec<usize> = (0..200).filter(|at| at % 2 == 1 || *at == 6).collect();
    assert_eq!(*candidates, expected);
}

/// A policy on attributes.
fn attributes() -> impl Strategy<Value = Value> {
    let text = "[xyXY]{0,2}";
    let condition = prop_oneof![
        4 => text.prop_map(Value::from),
        1 => (-2..3_i64).prop_map(Value::from),
        1 => any::<bool>().prop_map(Value::from),
        1 => any::<bool>().prop_map(|exists| json!({"exists": exists})),
        1 => text.prop_map(|text| json!({"prefix": text})),
        1 => text.prop_map(|text| json!({"anything-but": {"suffix": text}})),
    ];
    let name = proptest::sample::select(vec!["type", "subject", "one", "two"]);
    let conditions = proptest::collection::vec(condition, 1..3).prop_map(Value::from);
    let members = proptest::collection::btree_map(name, conditions, 1..4);
    members.prop_map(|members| json!(members))
}

fn filter() -> impl Strategy<Value = Value> {
    let words = |words: &'static [&'static str], count| {
        let word = proptest::sample::select(words);
        let joined = proptest::collection::vec(word, 1..count).prop_map(|words| words.join("."));
        proptest::collection::vec(joined.prop_filter("not empty", |key| !key.is_empty()), 1..4)
    };
    prop_oneof![
        words(&["a", "b", "c", "d"], 2).prop_map(|tags| json!({"tags": tags})),
        words(&["a", "b", "*", "#", ""], 6).prop_map(|keys| json!({"keys": keys})),
        attributes().prop_map(|policy| json!({"match": policy})),
        policy().prop_map(|policy| json!({"match": policy, "scope": "data"})),
    ]
}

fn members() -> impl Strategy<Value = Value> {
    let text = || proptest::option::of("[xyXY]{0,2}|-?[0-2]|true");
    let key = proptest::option::of("[ab]{0,1}(\\.[ab]{0,1}){0,5}");
    let tags = proptest::option::of("[a-d](, [a-d]){0,2}");
    let attributes = (key, tags, text(), text(), text());
    (attributes, proptest::option::of(data())).prop_map(|(attributes, data)| {
        let (key, tags, subject, one, two) = attributes;
        let members = [
            ("routingkey", key),
            ("tags", tags),
            ("one", one),
            ("two", two),
        ];
        let members = members
            .into_iter()
            .chain([("subject", subject.filter(|text| !text.is_empty()))]);
        let members = members.filter_map(|(name, value)| Some((name.to_owned(), value?.into())));
        let data = data.map(|data| ("data".to_owned(), data));
        Value::Object(members.chain(data).collect())
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(250))]
    #[test]
    fn no_filter_that_takes_an_event_is_missed(
        filters in proptest::collection::vec(filter(), 32..64),
        members in proptest::collection::vec(members(), 4),
    ) {
        let filters = all(filters);
        for members in members {
            check(&filters, &event(members));
        }
    }
}
