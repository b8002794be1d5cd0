//! The example of the SDKs, which is the same router in each language: all decide the cases of
//! `sdk-wit/country.cases.json` alike. `tests/run languages` makes the components as authors do, and
//! runs this with `LANGUAGES` as the folder that holds them.

use std::path::{Path, PathBuf};
use std::time::Instant;

use bytes::Bytes;
use millrace_model::Router;
use millrace_model::event::Event;
use millrace_model::router::Plan;
use serde_json::{Value, json};

use crate::support::{World, events, guest};

fn component(name: &str) -> Vec<u8> {
    let folder = std::env::var_os("LANGUAGES").expect("LANGUAGES names the folder of components");
    std::fs::read(PathBuf::from(folder).join(name)).unwrap()
}

/// The cases in a file of the repository.
fn cases(file: &str) -> Vec<Value> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(file);
    let file: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    file["cases"].as_array().unwrap().clone()
}

/// The event of a case, with what every event has.
fn event(case: &Value) -> Event {
    let mut event = case["event"].clone();
    for (name, value) in [
        ("specversion", "1.0"),
        ("id", "1"),
        ("source", "/test"),
        ("type", "order"),
    ] {
        if event[name].is_null() {
            event[name] = json!(value);
        }
    }
    Event::from_json(Bytes::from(event.to_string())).unwrap()
}

/// A topic whose subscription has the plugin, and a queue for each destination of the cases.
async fn subscribed(component: Vec<u8>) -> World {
    let mut world = World::new();
    let began = Instant::now();
    world.push("country", component).await;
    println!("compiled and described in {:?}", began.elapsed());
    world.queues(&["fr", "other"]);
    let plugin = json!({"name": "country", "version": "1", "config": {}});
    let to = json!({"destinations": {"fr": {"queue": "fr"}, "other": {"queue": "other"}}});
    world.subscribe("orders", "country", json!({"plugin": plugin, "to": to}));
    world
}

/// Fails unless the event went where the case says, or failed for the reason that it has.
#[track_caller]
fn check(world: &World, plan: &Plan, case: &Value) {
    let expected = &case["expect"];
    if let Some(to) = expected["to"][0].as_str() {
        assert_eq!(world.delivered(plan), [(to.to_owned(), 0)], "{case}");
        return;
    }
    let (reason, parked) = (&expected["reject"], &plan.parked[0]);
    let code = reason.as_str().or(reason["code"].as_str());
    assert_eq!(Some(parked.code.as_str()), code, "{case}");
    // Where a case gives the code alone, each language words the detail in its own way.
    if let Some(detail) = reason["detail"].as_str() {
        assert_eq!(parked.detail, detail, "{case}");
    }
}

/// The plugin decides as the cases say, together and one by one. What was compiled once serves at
/// once after a restart.
async fn passes(component: Vec<u8>) -> World {
    let mut world = subscribed(component).await;
    let cases = cases("sdk-wit/country.cases.json");
    let events: Vec<Event> = cases.iter().map(event).collect();
    for restarts in 0..2 {
        while world.host.prepare(&world.catalog, true).await {}
        assert!(world.host.loading(&world.catalog).is_empty());
        let prepared = world.compiled_and_loaded();
        let began = Instant::now();
        let mut plans = world.plan("orders", events.clone()).await;
        let first = began.elapsed();
        for one in &events {
            plans.append(&mut world.plan("orders", vec![one.clone()]).await);
        }
        assert_eq!(plans.len(), 2 * cases.len());
        for (plan, case) in plans.iter().zip(cases.iter().cycle()) {
            check(&world, plan, case);
        }
        let began = Instant::now();
        world.plan("orders", vec![events[0].clone(); 64]).await;
        println!(
            "first batch {first:?}, then 64 events in {:?}",
            began.elapsed()
        );
        assert_eq!(world.compiled_and_loaded(), prepared, "nothing was left");
        assert_eq!(world.compiled_and_loaded().0, 1 - restarts);
        world.restart();
    }
    world
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_router_in_rust_decides() {
    passes(guest("country")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs toolchains of other languages; run by tests/run languages"]
async fn a_router_in_c_decides() {
    passes(component("c.wasm")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs toolchains of other languages; run by tests/run languages"]
async fn a_router_in_javascript_decides() {
    passes(component("javascript.wasm")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs toolchains of other languages; run by tests/run languages"]
async fn a_router_in_python_decides() {
    let world = passes(component("python.wasm")).await;
    while world.host.prepare(&world.catalog, true).await {}
    // This build of the example also checks late imports, package data and random numbers.
    let cases = cases("tests/packaging/plugins/python/cases.json");
    let together = world
        .plan("orders", cases.iter().map(event).collect())
        .await;
    for (plan, case) in together.iter().zip(&cases).rev() {
        check(&world, plan, case);
        check(
            &world,
            &world.plan("orders", vec![event(case)]).await[0],
            case,
        );
    }
}

#[tokio::test]
#[ignore = "needs toolchains of other languages; run by tests/run languages"]
async fn a_program_for_the_world_outside_runs_and_finds_none() {
    let mut world = World::new();
    let version = world.push("worldly", component("worldly.wasm")).await;
    for interface in [
        "cli/environment",
        "cli/exit",
        "clocks/monotonic-clock",
        "clocks/wall-clock",
        "filesystem/preopens",
        "io/streams",
        "random/random",
    ] {
        let start = format!("wasi:{interface}@0.2.");
        let mut imports = version.description.imports.iter();
        assert!(imports.any(|it| it.starts_with(&start)), "{interface}");
    }
    world.queues(&["even", "odd"]);
    let plugin = json!({"name": "worldly", "version": "1"});
    let to = json!({"destinations": {"even": {"queue": "even"}, "odd": {"queue": "odd"}}});
    world.subscribe("orders", "worldly", json!({"plugin": plugin, "to": to}));
    let kinds = ["a", "exit", "b"];
    let plans = world.plan("orders", events(&kinds)).await;
    assert_eq!(plans[1].parked[0].code, "plugin_exit");
    let again = world.plan("orders", events(&kinds)).await;
    for at in [0, 2] {
        let there = world.delivered(&plans[at]);
        assert_eq!(there.len(), 1, "{:?}", plans[at]);
        assert_eq!(there, world.delivered(&again[at]), "the same numbers again");
    }
    let mut drawing = events(&["rand"; 32]);
    (drawing.iter_mut().enumerate()).for_each(|(at, event)| event.id = at.to_string());
    let plans = world.plan("orders", drawing.clone()).await;
    let together: Vec<_> = plans.iter().map(|plan| world.delivered(plan)).collect();
    assert!(together.iter().any(|there| *there != together[0]));
    for (event, there) in drawing.into_iter().zip(together).rev() {
        let alone = world.plan("orders", vec![event]).await;
        assert_eq!(world.delivered(&alone[0]), there);
    }
}
