//! An isolated router plans events as a backtest needs it: with their costs, and with all bodies.

use std::time::Duration;

use millrace_model::event::Event;
use millrace_model::observe::printout::Printouts;
use millrace_model::{Plan, Router};
use serde_json::{Value, json};

use crate::support::{World, event, events, fixture, guest};

async fn rehearse(world: &World, events: Vec<Event>) -> Vec<Plan> {
    let mut request = world.request("orders", events);
    request.side.is_traced = true;
    let router = world.host.isolated(Printouts::new());
    router.plan(request).await.unwrap()
}

/// A router that sends orders of these countries to `eu`, and all others to `rest`.
fn router(countries: &[&str]) -> Value {
    let rule = json!({"data": {"/country": countries}, "to": ["eu"]});
    let config = json!({"rules": [rule], "default": ["rest"]});
    json!({"name": "content-router", "version": "1", "config": config})
}

#[tokio::test]
async fn a_rehearsal_has_the_destinations_and_costs_of_each_taken_event() {
    let mut world = World::new();
    world.push("content-router", guest("content-router")).await;
    world.queues(&["eu", "rest"]);
    let config = json!({
        "filter": {"match": {"country": [{"anything-but": ["xx"]}]}, "scope": "data"},
        "plugin": router(&["fr"]),
        "to": {"destinations": {"eu": {"queue": "eu"}, "rest": {"queue": "rest"}}},
    });
    world.subscribe("orders", "route", config);
    let order = |at: usize| {
        let country = ["fr", "xx", "de"][at % 3];
        event("order", &json!({"country": country}))
    };
    let plans = rehearse(&world, (0..300).map(order).collect()).await;
    for (at, plan) in plans.iter().enumerate() {
        let to = Vec::from_iter(plan.explained.iter().flat_map(|explained| &explained.to));
        let expected: &[&str] = [&["eu"][..], &[], &["rest"]][at % 3];
        assert_eq!(to, expected, "{at}: {plan:?}");

        let trace = plan.trace.as_ref().unwrap();
        let has_fuel = trace.decisions.iter().any(|decision| decision.fuel > 0);
        assert_eq!(has_fuel, !to.is_empty(), "{trace:?}");
        assert_eq!(trace.plugin_time > Duration::ZERO, has_fuel, "{trace:?}");
    }
}

#[tokio::test]
async fn a_rehearsal_keeps_edited_events_that_go_on_to_a_topic() {
    let mut world = World::new();
    world.push("splits", fixture("splits")).await;
    let takes_none = json!({"to": {"queue": "q"}, "filter": {"match": {"type": ["other"]}}});
    world.queue("q");
    world.subscribe("later", "none", takes_none);
    let splits = json!({"name": "splits", "version": "1"});
    world.subscribe(
        "orders",
        "route",
        json!({"to": {"topic": "later"}, "plugin": splits}),
    );

    let plan = rehearse(&world, events(&["a"])).await.remove(0);
    assert_eq!(plan.explained[0].forms, [(1, None), (2, None)]);
    assert_eq!(plan.bodies.len(), 2, "{plan:?}");
}
