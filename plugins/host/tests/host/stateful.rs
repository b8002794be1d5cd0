//! Plugins that remember: each event sees what those before it have left.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use millrace_model::jobs::cursor::BlockReason;
use millrace_model::messaging::memory::{PluginStateAccess, Scanned, StateConflict};
use millrace_model::messaging::state::{StateWriteError, Value, Write, Writes};
use millrace_model::messaging::timer::Timer;
use millrace_model::router::{MigrateRequest, Migrated, Plan, PlanRequest, PlanScope, Rejection};
use millrace_model::{BoxFuture, Event, Router, Timestamp};
use serde_json::json;

use crate::setup::tight;
use crate::support::{World, event, events, fixture, guest, name};

/// A state in memory.
#[derive(Debug, Default)]
struct Notes(Mutex<Noted>);

#[derive(Debug, Default)]
struct Noted {
    now: BTreeMap<String, Value>,
    /// What stood under the keys that the present event has changed.
    before: BTreeMap<String, Option<Value>>,
    saved: BTreeMap<String, Value>,
    /// Pages of expired values that scans have still to skip.
    expired_pages: usize,
}

impl PluginStateAccess for Notes {
    fn save(&self) {
        let mut notes = self.0.lock().unwrap();
        notes.saved = notes.now.clone();
    }

    fn undo(&self) {
        let mut notes = self.0.lock().unwrap();
        notes.before.clear();
        notes.now = notes.saved.clone();
    }

    fn begin(&self, _: Timestamp) {
        self.end(false);
    }

    fn end(&self, holds: bool) -> Writes {
        let mut notes = self.0.lock().unwrap();
        let Noted { now, before, .. } = &mut *notes;
        let mut writes = Vec::new();
        for (key, value) in std::mem::take(before) {
            if holds {
                let value = now.get(&key).cloned();
                writes.push(Write { key, value });
            } else if let Some(value) = value {
                now.insert(key, value);
            } else {
                now.remove(&key);
            }
        }
        Writes {
            values: writes,
            timers: Vec::new(),
        }
    }

    fn write_timer(
        &self,
        _: Write,
    ) -> BoxFuture<'_, Result<Result<(), StateWriteError>, StateConflict>> {
        Box::pin(async { Ok(Err(StateWriteError::Full)) })
    }

    fn timer(&self, _: String) -> BoxFuture<'_, Result<Option<Timer>, StateConflict>> {
        Box::pin(async { Ok(None) })
    }

    fn next_timer(&self) -> Option<Timer> {
        None
    }

    fn remove_timer(&self, _: &str) {}

    fn get(&self, keys: Vec<String>) -> BoxFuture<'_, Result<Vec<Option<Value>>, StateConflict>> {
        let notes = self.0.lock().unwrap();
        let found: Vec<_> = keys.iter().map(|key| notes.now.get(key).cloned()).collect();
        Box::pin(async { Ok(found) })
    }

    fn scan(
        &self,
        _: String,
        _: Option<String>,
        _: u32,
    ) -> BoxFuture<'_, Result<Scanned, StateConflict>> {
        let mut notes = self.0.lock().unwrap();
        let scanned = match notes.expired_pages {
            0 => Scanned::Entries(Vec::new()),
            _ => Scanned::Skipped("t".to_owned()),
        };
        notes.expired_pages = notes.expired_pages.saturating_sub(1);
        Box::pin(async { Ok(scanned) })
    }

    fn write(
        &self,
        Write { key, value }: Write,
    ) -> BoxFuture<'_, Result<Result<(), StateWriteError>, StateConflict>> {
        let value = value.expect("nothing is forgotten");
        let mut notes = self.0.lock().unwrap();
        let old = notes.now.insert(key.clone(), value);
        notes.before.entry(key).or_insert(old);
        Box::pin(async { Ok(Ok(())) })
    }
}

/// A catalog with a subscription whose plugin remembers.
async fn world(plugin: Vec<u8>, config: serde_json::Value) -> World {
    subscribed(World::new(), plugin, config).await
}

async fn subscribed(mut world: World, plugin: Vec<u8>, config: serde_json::Value) -> World {
    world.push("p", plugin).await;
    world.queue("q");
    let plugin = json!({"name": "p", "version": "1", "config": config});
    let config = json!({"run": "from_events", "plugin": plugin, "to": {"queue": "q"}});
    world.subscribe("orders", "s", config);
    world
}

/// Events for that subscription, whose plugin begins with an empty state.
fn request(world: &World, events: Vec<Event>) -> PlanRequest {
    let request = world.request("orders", events);
    let subscription = Arc::clone(&request.route.subscriptions[&name("s")]);
    PlanRequest {
        scope: PlanScope::Follow(subscription),
        memory: Some(Arc::new(Notes::default())),
        ..request
    }
}

async fn plans(plugin: Vec<u8>, config: serde_json::Value, events: Vec<Event>) -> Vec<Plan> {
    let world = world(plugin, config).await;
    world.host.plan(request(&world, events)).await.unwrap()
}

/// What a plan leaves under its one key.
fn left(plan: &Plan) -> Option<(&str, &str)> {
    let write = plan.writes.values.first()?;
    let value = write.value.as_ref().expect("a value");
    Some((&write.key, str::from_utf8(&value.bytes).unwrap()))
}

#[tokio::test]
async fn the_counter_numbers_the_events_of_each_key() {
    let of = |customer: &str| event("x", &json!({"customer": customer}));
    let config = json!({"by": "/customer"});
    let plans = plans(
        guest("event-counter"),
        config,
        vec![of("a"), of("b"), of("a")],
    )
    .await;
    let left: Vec<_> = plans.iter().filter_map(left).collect();
    assert_eq!(left, [("a", "1"), ("b", "1"), ("a", "2")]);
    let counts = plans.iter().map(|plan| {
        let stored: serde_json::Value = serde_json::from_slice(&plan.bodies[0]).unwrap();
        stored["count"].clone()
    });
    assert_eq!(
        counts.collect::<Vec<_>>(),
        [json!("1"), json!("1"), json!("2")]
    );
}

#[tokio::test]
async fn state_changes_of_a_failed_event_are_discarded_and_later_events_wait() {
    for failing in ["fail", "trap"] {
        let batch = events(&["go", "go", failing, "go"]);
        let plans = plans(fixture("recall"), json!({}), batch).await;
        let left: Vec<_> = plans.iter().map(left).collect();
        let [one, two] = ["1", "2"].map(|count| Some(("seen", count)));
        assert_eq!(left, [one, two, None, None], "{failing}");
        let failed: Vec<_> = plans.iter().map(|plan| plan.has_failed).collect();
        assert_eq!(failed, [false, false, true, false], "{failing}");
        assert_eq!(plans[3].rejection, Some(Rejection::PlansTooLarge));
    }
}

#[tokio::test]
async fn an_event_that_is_repeated_for_its_setup_counts_once() {
    let world = subscribed(World::with(tight()), fixture("recall"), json!({})).await;

    let request = request(&world, events(&["go", "build", "build"]));
    let plans = world.host.plan(request).await.unwrap();

    let left: Vec<_> = plans.iter().map(left).collect();
    assert_eq!(left, ["1", "2", "3"].map(|count| Some(("seen", count))));
}

#[tokio::test]
async fn a_random_seed_does_not_outlive_its_event() {
    let world = world(fixture("recall"), json!({})).await;
    for _ in 0..2 {
        let request = request(&world, events(&["random", "random"]));
        let plans = world.host.plan(request).await.unwrap();
        let left: Vec<_> = plans.iter().map(left).collect();
        assert_eq!(left, ["1", "2"].map(|count| Some(("seen", count))));
    }
}

#[tokio::test]
async fn a_failure_behind_the_next_topic_takes_back_nothing_of_the_first_plugin() {
    let mut world = world(guest("event-counter"), json!({})).await;
    let counter = json!({"name": "p", "version": "1", "config": {"by": "/customer"}});
    let first = json!({"run": "from_events", "plugin": counter, "to": {"topic": "next"}});
    world.subscribe("orders", "s", first);
    world.push("moody", fixture("moody")).await;
    let moody = json!({"name": "moody", "version": "1"});
    let to = json!({"destinations": {"good": {"queue": "q"}}});
    world.subscribe("next", "m", json!({"plugin": moody, "to": to}));
    let of = |kind| event(kind, &json!({"customer": "a"}));
    let events = request(&world, vec![of("fail"), of("good")]);
    let plans = world.host.plan(events).await.unwrap();
    assert_eq!(plans[0].parked[0].code, "no_luck");
    assert!(plans.iter().all(|plan| !plan.has_failed));
    let left: Vec<_> = plans.iter().filter_map(left).collect();
    assert_eq!(left, [("a", "1"), ("a", "2")]);
}

/// Hands what another version remembers, values by key, to a plugin that is to take over.
async fn migrate(
    plugin: Vec<u8>,
    config: serde_json::Value,
    old: Vec<(String, String)>,
) -> Result<Migrated, BlockReason> {
    let mut world = world(guest("event-counter"), json!({"by": "id"})).await;
    world.push("next", plugin).await;
    let next = json!({"name": "next", "version": "1", "config": config});
    let config = json!({
        "run": "from_events", "to": {"queue": "q"},
        "plugin": {"name": "p", "version": "1", "config": {"by": "id"}},
        "canary": {"plugin": next, "share_percent": 0, "migrates": true},
    });
    world.subscribe("orders", "s", config);
    let planned = request(&world, vec![]);
    let entry = |(key, text): (String, String)| {
        let value = Value {
            bytes: text.into(),
            expires_at: None,
        };
        (key, value)
    };
    let request = MigrateRequest {
        subscription: Arc::clone(&planned.route.subscriptions[&name("s")]),
        catalog: planned.catalog,
        route: planned.route,
        old: old.into_iter().map(entry).collect(),
        at: planned.accepted_at,
        memory: Arc::new(Notes::default()),
    };
    world.host.migrate(request).await.unwrap()
}

#[tokio::test]
async fn the_next_version_makes_its_state_of_that_of_the_present_one() {
    let config = json!({"by": "subject", "ignore_case": true});
    let names = (0..150).flat_map(|name| [format!("A{name}"), format!("a{name}")]);
    let old = names.map(|name| (name, "2".to_owned())).collect();
    let migrated = migrate(guest("event-counter"), config, old).await.unwrap();
    assert_eq!(migrated.keys, 300);
    let mut left = BTreeMap::new();
    for Write { key, value } in migrated.writes {
        left.insert(key, value.unwrap().bytes);
    }
    assert_eq!(left.len(), 150);
    assert!(left.values().all(|count| count == "4"), "{left:?}");
}

#[tokio::test]
async fn a_failed_state_migration_gives_the_reason() {
    for (key, code) in [
        ("fail", "no_luck"),
        ("trap", "plugin_trap"),
        ("loop", "plugin_timeout"),
    ] {
        // More keys than one call has: those of the first call go, too.
        let keys = ["a"; 100].into_iter().chain([key]);
        let old = keys.map(|key| (key.to_owned(), String::new())).collect();
        let why = migrate(fixture("recall"), json!({}), old).await;
        let why = why.unwrap_err();
        assert_eq!(why.code, code, "{why:?}");
        assert_eq!(why.plugin.as_deref(), Some("next@1"));
    }
}

#[tokio::test]
async fn keys_that_are_too_expensive_together_are_migrated_in_smaller_calls() {
    let old = vec![("many".to_owned(), String::new()); 4];
    let migrated = migrate(fixture("recall"), json!({}), old).await.unwrap();
    assert_eq!(migrated.keys, 4);
    let last = migrated.writes.last().unwrap().value.as_ref().unwrap();
    assert_eq!(last.bytes, "4", "failed calls leave nothing");
}

/// The plan of an event whose scan meets so many pages of expired values.
async fn plan_scan(world: &World, expired_pages: usize) -> Plan {
    let notes = Notes::default();
    notes.0.lock().unwrap().expired_pages = expired_pages;
    let mut request = request(world, events(&["scan"]));
    request.memory = Some(Arc::new(notes));
    world.host.plan(request).await.unwrap().remove(0)
}

#[tokio::test]
async fn a_scan_over_expired_values_yields_its_thread_and_has_a_limit() {
    let world = world(fixture("recall"), json!({})).await;
    // Loads the component, so that nothing else yields later.
    plan_scan(&world, 0).await;
    let turns = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&turns);
    let other_task = tokio::spawn(async move {
        loop {
            counted.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
        }
    });
    let plan = plan_scan(&world, 1_000).await;
    other_task.abort();
    assert_eq!(left(&plan), Some(("seen", "1")));
    assert!(turns.load(Ordering::Relaxed) >= 500, "{turns:?}");
    let endless = plan_scan(&world, usize::MAX).await;
    assert_eq!(endless.parked[0].code, "plugin_timeout");
}
