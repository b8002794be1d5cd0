//! Tests lookups in the harness of each world.
#![allow(missing_docs)]

use millrace_plugin::state::OldEntry;
use millrace_plugin::testing::{
    AdmissionHarness, FilterHarness, Lookups, RouterHarness, StatefulHarness, TestEvent,
    TransformHarness,
};
use millrace_plugin::{
    Admission, Change, Description, Event, Failure, Filter, Migrating, Output, Problem, Refusal,
    Router, Stateful, Transform, Wishes, lookups, state,
};
use serde_json::{Value, json};

/// Makes the call that an event's data names. A configuration names a table to read at the start.
struct Probe;

fn start(table: Option<String>) -> Result<Probe, Vec<Problem>> {
    match table {
        Some(name) if lookups::get(&name, "c1").is_none() => Err(vec![Problem::new("", "no row")]),
        _ => Ok(Probe),
    }
}

fn probe(event: &Event<'_>) -> Result<Option<Vec<u8>>, Failure> {
    let [function, name, key]: [String; 3] = event.json()?;
    Ok(match function.as_str() {
        "get" => lookups::get(&name, &key),
        "floor" => lookups::floor(&name, &key),
        "get_json" => lookups::get_json::<String>(&name, &key)?.map(Vec::from),
        "floor_json" => lookups::floor_json::<String>(&name, &key)?.map(Vec::from),
        _ => Some(lookups::hmac(&name, &key, b"what do ya want for nothing?")),
    })
}

fn outputs(event: &Event<'_>) -> Result<Vec<Output>, Failure> {
    Ok(probe(event)?.map(Output::replaced).into_iter().collect())
}

/// The items that the traits of all worlds share.
macro_rules! setup {
    ($($destinations:ty)?) => {
        type Config = Option<String>;
        fn describe() -> Description {
            Description::new("probe", "1.0.0", "Reads lookups.")
        }
        fn configure(table: Option<String> $(, _: $destinations)?) -> Result<Self, Vec<Problem>> {
            start(table)
        }
        fn wishes(&self) -> Wishes {
            Wishes::body()
        }
    };
}

impl Transform for Probe {
    setup!(&[String]);
    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        outputs(event)
    }
}

impl Filter for Probe {
    setup!(&[String]);
    fn matches(&self, event: &Event<'_>) -> Result<bool, Failure> {
        Ok(probe(event)?.is_some())
    }
}

impl Router for Probe {
    setup!(&[String]);
    fn route(&self, _: &Event<'_>) -> Result<Vec<String>, Failure> {
        Ok(lookups::get_json("regions", "c1")?.into_iter().collect())
    }
}

impl Admission for Probe {
    setup!();
    fn admit(&self, event: &Event<'_>) -> Result<Option<Change>, Refusal> {
        Ok(probe(event)?.map(Change::replaced))
    }
}

impl Stateful for Probe {
    setup!(&[String]);
    fn handle(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        state::add("calls", 1)?;
        outputs(event)
    }
}

impl Migrating for Probe {
    fn migrate(&self, old: &OldEntry) -> Result<(), Failure> {
        let row = lookups::get("regions", &old.key).unwrap_or_default();
        Ok(state::put(&old.key, &row)?)
    }
}

fn pinned() -> Lookups {
    let numbers = [
        "-10",
        "-1.5",
        "0",
        "007",
        "10",
        "10.25",
        "18446744073709551617",
    ];
    Lookups::new()
        .table("regions", [("c1", json!("eu")), ("c2", json!(4711))])
        .table("numbers", numbers.map(|key| (key, json!(key))))
        .table("words", ["10", "9", "b"].map(|key| (key, json!(key))))
        .secrets("keys", [("email", "Jefe")])
}

fn call(function: &str, name: &str, key: &str) -> TestEvent {
    TestEvent::new("call").json(&json!([function, name, key]))
}

fn transform(event: TestEvent) -> Result<Vec<Output>, Failure> {
    let plugin = TransformHarness::<Probe>::with_lookups(&Value::Null, &[], pinned());
    plugin.expect("valid").transform(&[event]).remove(0)
}

fn found(data: Option<&str>) -> Result<Vec<Output>, Failure> {
    Ok(Vec::from_iter(
        data.map(|data| Output::replaced(data.into())),
    ))
}

fn is_denied<T>(result: &Result<T, Failure>) -> bool {
    matches!(result, Err(Failure::Reject(reason)) if reason.code == "plugin_denied")
}

#[test]
fn get_finds_only_the_exact_key() {
    assert_eq!(
        transform(call("get", "regions", "c1")),
        found(Some("\"eu\""))
    );
    assert_eq!(
        transform(call("get_json", "regions", "c1")),
        found(Some("eu"))
    );
    assert_eq!(transform(call("get_json", "regions", "C1")), found(None));
    assert_eq!(transform(call("get", "numbers", "7")), found(None));
}

#[test]
fn a_row_of_another_type_fails_without_showing_it() {
    let failure = transform(call("get_json", "regions", "c2"));
    let is_discreet = |detail: &str| detail.contains("regions") && !detail.contains("4711");
    assert!(matches!(failure, Err(Failure::Reject(reason))
        if reason.code == "invalid_row" && is_discreet(&reason.detail)));
}

#[test]
fn floor_compares_numbers_by_value_and_other_keys_by_bytes() {
    for (table, key, expected) in [
        ("numbers", "-11", None),
        ("numbers", "-2", Some("-10")),
        ("numbers", "-1.50", Some("-1.5")),
        ("numbers", "-0", Some("0")),
        ("numbers", "9", Some("007")),
        ("numbers", "10.3", Some("10.25")),
        ("numbers", "18446744073709551616", Some("10.25")),
        (
            "numbers",
            "18446744073709551617",
            Some("18446744073709551617"),
        ),
        ("numbers", "1e3", None),
        ("numbers", "", None),
        ("words", "0", None),
        ("words", "80", Some("10")),
        ("words", "b", Some("b")),
    ] {
        assert_eq!(
            transform(call("floor_json", table, key)),
            found(expected),
            "{key}"
        );
    }
}

/// Test case 2 of RFC 4231.
#[test]
fn hmac_uses_the_secret() {
    let digest = [
        0x5bdc_c146_bf60_754e_6a04_2426_0895_75c7_u128,
        0x5a00_3f08_9d27_3983_9dec_58b9_64ec_3843,
    ];
    let expected = Output::replaced(digest.map(u128::to_be_bytes).concat());
    assert_eq!(transform(call("hmac", "keys", "email")), Ok(vec![expected]));
}

#[test]
fn a_denial_fails_only_its_event() {
    let filter = FilterHarness::<Probe>::with_lookups(&Value::Null, pinned()).expect("valid");
    let results = filter.matches(&[
        call("get", "unpinned", "c1"),
        call("get", "keys", "email"),
        call("floor", "keys", "email"),
        call("hmac", "regions", "c1"),
        call("hmac", "keys", "phone"),
        call("get", "regions", "c1"),
    ]);
    assert!(results[..5].iter().all(is_denied), "{results:?}");
    assert_eq!(results[5], Ok(true));
}

#[test]
fn each_harness_has_its_own_lookups_from_configure_on() {
    let config = json!("regions");
    let router = RouterHarness::<Probe>::with_lookups(&config, &["eu"], pinned()).expect("valid");
    let problems = RouterHarness::<Probe>::new(&config, &["eu"]).expect_err("nothing is pinned");

    assert!(
        problems[0]
            .message
            .contains("does not pin the lookup regions")
    );
    assert_eq!(
        router.route(&[TestEvent::new("a")]),
        [Ok(vec!["eu".to_owned()])]
    );
}

#[test]
fn admission_reads_lookups() {
    let topic = AdmissionHarness::<Probe>::with_lookups(&Value::Null, pinned()).expect("valid");
    let results = topic.admit(&[
        call("get_json", "regions", "c1"),
        call("get", "keys", "email"),
    ]);

    assert_eq!(results[0], Ok(Some(Change::replaced(b"eu".to_vec()))));
    assert!(matches!(&results[1], Err(refusal) if refusal.code == "plugin_denied"));
}

#[test]
fn a_denial_discards_the_writes_of_a_stateful_plugin() {
    let plugin = StatefulHarness::<Probe>::with_lookups(&Value::Null, &[], pinned());
    let plugin = plugin.expect("valid");
    assert_eq!(plugin.migrate(&[OldEntry::new("c1", b"")]), Ok(()));

    let results = plugin.handle(&[call("get", "keys", "email"), call("get", "regions", "c3")]);
    assert!(is_denied(&results[0]));
    assert_eq!(plugin.state()["calls"], b"1");
    assert_eq!(plugin.state()["c1"], b"\"eu\"");
}
