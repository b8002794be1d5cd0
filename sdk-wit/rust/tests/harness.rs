//! Tests the SDK's public API by running a plugin of each world in its harness.
#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use std::time::Duration;

use millrace_plugin::state::OldEntry;
use millrace_plugin::testing::{
    AdmissionHarness, FilterHarness, RouterHarness, StatefulHarness, TestEvent, TransformHarness,
};
use millrace_plugin::{
    Admission, Change, Description, Event, Failure, Filter, Migrating, Output, Payload, Problem,
    Refusal, Router, Stateful, Transform, Wishes, state,
};
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Config {
    #[serde(default)]
    limits: Vec<Limit>,
}

#[derive(Deserialize)]
struct Limit {
    max: u32,
}

/// Accepts events whose data is within all configured length limits.
struct Short(Config);

impl Filter for Short {
    type Config = Config;
    fn describe() -> Description {
        Description::new("short", "1.0.0", "Lets short data through.")
    }
    fn configure(config: Config, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self(config))
    }
    fn wishes(&self) -> Wishes {
        Wishes::body()
    }
    fn matches(&self, event: &Event<'_>) -> Result<bool, Failure> {
        let body = event
            .body()
            .ok_or_else(|| Failure::retry("no_data", "later, perhaps"))?;
        Ok(self
            .0
            .limits
            .iter()
            .all(|limit| body.len() <= limit.max as usize))
    }
}

/// Routes each event to the destination in its `to` attribute.
struct ByAttribute;

impl Router for ByAttribute {
    type Config = serde_json::Value;
    fn describe() -> Description {
        Description::new("by-attribute", "1.0.0", "Routes by attribute.")
            .destination("a", "The first.")
    }
    fn configure(_: serde_json::Value, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }
    fn wishes(&self) -> Wishes {
        Wishes::attributes(["to", "id", "to"])
    }
    fn route(&self, event: &Event<'_>) -> Result<Vec<String>, Failure> {
        assert_eq!(event.attribute("to"), event.attribute_at(0));
        Ok(event
            .attribute("to")
            .into_iter()
            .map(str::to_owned)
            .collect())
    }
}

/// Reads an attribute that it did not request.
struct Careless;

impl Transform for Careless {
    type Config = serde_json::Value;
    fn describe() -> Description {
        Description::new("careless", "1.0.0", "Reads an unrequested attribute.")
    }
    fn configure(_: serde_json::Value, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }
    fn wishes(&self) -> Wishes {
        Wishes::default()
    }
    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        assert!(event.body().is_none(), "the body was not requested");
        assert_eq!(event.accepted_at_ms(), 7);
        if event.attribute("type").is_some() {
            Ok(vec![])
        } else {
            Ok(vec![Output::same().to("nowhere")])
        }
    }
}

/// Requires `total` in the data, and uses it as the default subject.
struct Total;

impl Admission for Total {
    type Config = serde_json::Value;
    fn describe() -> Description {
        Description::new("total", "1.0.0", "Accepts events with a total.")
    }
    fn configure(_: serde_json::Value) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }
    fn wishes(&self) -> Wishes {
        Wishes::attributes(["subject"]).with_body(true)
    }
    fn admit(&self, event: &Event<'_>) -> Result<Option<Change>, Refusal> {
        let data: serde_json::Value = event.json()?;
        let total = data["total"].as_u64();
        let total = total.ok_or_else(|| Refusal::at("/data/total", "no_total", "it is missing"))?;
        let lacks_subject = event.attribute("subject").is_none();
        Ok(lacks_subject.then(|| Change::same().set("subject", &total.to_string())))
    }
}

/// Stores each event's type for a second, and emits one output per stored type. An event of type
/// `bad` fails after it has written to the state.
struct Recent;

impl Stateful for Recent {
    type Config = serde_json::Value;
    fn describe() -> Description {
        Description::new("recent", "1.0.0", "Lists the types of the last second.")
    }
    fn configure(_: serde_json::Value, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }
    fn wishes(&self) -> Wishes {
        Wishes::attributes(["type"])
    }
    fn handle(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let kind = event.attribute("type").unwrap_or_default();
        state::put_for(&format!("type/{kind}"), b"1", Duration::from_secs(1))?;
        state::add("events", 1)?;
        if kind == "bad" {
            state::add("type/bad", i64::MAX)?;
            state::put("", b"an empty key is refused")?;
        }
        let known = state::scan("type/", None, 10).into_iter();
        let outputs = known.map(|entry| Output::same().set("known", &entry.key));
        Ok(outputs.collect())
    }
}

/// Renames the key prefix `t/` to `type/`, keeps `events`, and rejects any other key.
impl Migrating for Recent {
    fn migrate(&self, old: &OldEntry) -> Result<(), Failure> {
        match old.key.strip_prefix("t/") {
            Some(kind) => state::put(&format!("type/{kind}"), &old.value)?,
            None if old.key == "events" => old.keep()?,
            None => return Err(Failure::reject("odd_key", &old.key)),
        }
        Ok(())
    }
}

#[test]
fn a_migration_replaces_the_state_unless_it_fails() {
    let plugin = StatefulHarness::<Recent>::new(&json!({}), &["default"]).unwrap();
    let old = |key: &str| OldEntry::new(key, b"7");
    plugin.migrate(&[old("events"), old("t/a")]).unwrap();
    let state = plugin.state();
    let keys: Vec<_> = state.keys().collect();
    assert_eq!(keys, ["events", "type/a"]);
    let failure = plugin.migrate(&[old("t/b"), old("c")]).unwrap_err();
    assert!(matches!(failure, Failure::Reject(reason) if reason.code == "odd_key"));
    assert_eq!(plugin.state(), state);
}

#[test]
fn state_keeps_the_writes_of_successful_events_until_they_expire() {
    let plugin = StatefulHarness::<Recent>::new(&json!({}), &["default"]).unwrap();
    let event = |kind: &str, at| TestEvent::new(kind).accepted_at_ms(at);
    let events = [
        event("a", 0),
        event("b", 500),
        event("bad", 500),
        event("c", 1_000),
    ];
    let results = plugin.handle(&events);
    let known = |kinds: &[&str]| {
        let outputs = kinds.iter().map(|kind| Output::same().set("known", kind));
        Ok(outputs.collect::<Vec<_>>())
    };
    assert_eq!(
        results[..2],
        [known(&["type/a"]), known(&["type/a", "type/b"])]
    );
    assert!(matches!(&results[2], Err(Failure::Reject(reason)) if reason.code == "bad_key"));
    assert_eq!(
        results[3],
        known(&["type/b", "type/c"]),
        "type/a has expired"
    );
    assert_eq!(plugin.state()["events"], b"3");
}

#[test]
fn an_admission_changes_an_event_or_refuses_it_with_a_pointer() {
    let plugin = AdmissionHarness::<Total>::new(&json!({})).unwrap();
    let event = TestEvent::new("x").json(&json!({"total": 7}));
    let results = plugin.admit(&[
        event.clone(),
        event.attribute("subject", "s"),
        TestEvent::new("x").json(&json!({})),
        TestEvent::new("x").body(b"{"),
    ]);
    assert_eq!(
        results[..2],
        [Ok(Some(Change::same().set("subject", "7"))), Ok(None)]
    );
    let refusal = Refusal::at("/data/total", "no_total", "it is missing");
    assert_eq!(results[2], Err(refusal));
    assert!(matches!(&results[3], Err(it) if it.pointer == "/data" && it.code == "invalid_data"));
}

#[test]
fn a_failure_affects_only_its_event() {
    let plugin = FilterHarness::<Short>::new(&json!({"limits": [{"max": 3}]})).unwrap();
    let event = |body: &[u8]| TestEvent::new("x").body(body);
    let results = plugin.matches(&[event(b"abc"), TestEvent::new("x"), event(b"abcd")]);
    assert_eq!(
        results,
        [
            Ok(true),
            Err(Failure::retry("no_data", "later, perhaps")),
            Ok(false)
        ]
    );
}

#[test]
fn configuration_errors_have_a_json_pointer() {
    let problems = |config| FilterHarness::<Short>::new(&config).unwrap_err();
    assert_eq!(
        problems(json!({"limits": [{"max": 1}, {"max": "a"}]}))[0].pointer,
        "/limits/1/max"
    );
    assert_eq!(problems(json!({"limit/s": []}))[0].pointer, "/limit~1s");
    assert_eq!(problems(json!("text"))[0].pointer, "");
}

#[test]
fn undeclared_destinations_fail_as_in_the_broker() {
    let plugin = RouterHarness::<ByAttribute>::new(&json!(null), &["a", "b"]).unwrap();
    assert_eq!(
        plugin.wishes().attributes,
        ["to", "id"],
        "duplicates are removed"
    );
    let to = |name: &str| TestEvent::new("x").attribute("to", name);
    let results = plugin.route(&[to("a"), TestEvent::new("x"), to("c")]);
    assert_eq!(results[0], Ok(vec!["a".to_owned()]));
    assert_eq!(results[1], Ok(vec![]));
    assert!(
        matches!(&results[2], Err(Failure::Reject(reason)) if reason.code == "unknown_destination")
    );
}

#[test]
#[should_panic(expected = "do not ask for the attribute \"type\"")]
fn reading_an_unrequested_attribute_panics_in_tests() {
    let plugin = TransformHarness::<Careless>::new(&json!({}), &["default"]).unwrap();
    let _ = plugin.transform(&[TestEvent::new("x").accepted_at_ms(7)]);
}

#[test]
fn outputs_are_built_step_by_step() {
    let output = Output::replaced(b"x".to_vec())
        .to("a")
        .to("b")
        .set("subject", "s")
        .remove("tags")
        .delay_ms(5);
    assert_eq!(output.to, ["a", "b"]);
    assert_eq!(output.payload, Payload::Replaced(b"x".to_vec()));
    assert_eq!(output.attributes[1].value, None);
    assert_eq!(output.delay_ms, Some(5));
}

#[test]
fn destinations_that_are_not_known_yet_are_not_checked() {
    assert_eq!(Problem::unless_declared("/to", "eu", &[]), Ok(()));
    assert!(Problem::unless_declared("/to", "eu", &["us".to_owned()]).is_err());
}
