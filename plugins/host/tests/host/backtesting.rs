//! A subscription is compared with itself under another plugin.

use std::sync::Arc;

use millrace_model::Router;
use millrace_model::event::Event;
use millrace_model::rollout::score::Both;
use millrace_model::router::{BacktestRequest, Compared};
use serde_json::{Value, json};

use crate::support::{World, event, events, fixture, guest, name};

/// What the subscription `route` makes of events with its own plugin, and with this one.
async fn compared(world: &World, plugin: Value, events: Vec<Event>) -> Vec<Compared> {
    let asked = world.request("orders", events);
    let own = Arc::clone(&asked.route.subscriptions[&name("route")]);
    let mut other = (*own).clone();
    other.settings.config.plugin = serde_json::from_value(plugin).unwrap();
    let request = BacktestRequest {
        catalog: asked.catalog,
        route: asked.route,
        versions: [own, Arc::new(other)],
        accepted_at: vec![asked.accepted_at; asked.events.len()],
        events: asked.events,
        scratch: None,
        until: None,
        plans_all: false,
    };
    world.host.backtest(request).await.unwrap()
}

/// A router that sends orders of these countries to `eu`, and all others to `rest`.
fn router(countries: &[&str]) -> Value {
    let rule = json!({"data": {"/country": countries}, "to": ["eu"]});
    let config = json!({"rules": [rule], "default": ["rest"]});
    json!({"name": "content-router", "version": "1", "config": config})
}

#[tokio::test]
async fn only_events_that_change_are_planned() {
    let mut world = World::new();
    world.push("content-router", guest("content-router")).await;
    world.queues(&["eu", "rest"]);
    let config = json!({
        "filter": {"match": {"country": [{"anything-but": ["xx"]}]}, "scope": "data"},
        "plugin": router(&["fr", "de"]),
        "to": {"destinations": {"eu": {"queue": "eu"}, "rest": {"queue": "rest"}}},
    });
    world.subscribe("orders", "route", config);
    let order = |at: usize| {
        let country = ["fr", "xx", "de"][at % 3];
        event("order", &json!({"country": country}))
    };
    let compared = compared(&world, router(&["fr"]), (0..300).map(order).collect()).await;
    for (at, one) in compared.iter().enumerate() {
        let told = (one.is_taken, one.plans.is_some());
        assert_eq!(told, (at % 3 != 1, at % 3 == 2), "{at}: {one:?}");
        let fuel = one.fuel;
        assert_eq!(fuel.from > 0 && fuel.to > 0, one.is_taken, "{fuel:?}");
    }
    assert_eq!(compared[1].time_ns, Both::default());
    let plans = compared[2].plans.as_ref().unwrap();
    let to = plans.each_ref().map(|plan| &plan.explained[0].to[0]);
    assert_eq!(to, ["eu", "rest"]);
}

#[tokio::test]
async fn a_backtest_reports_edited_events_that_go_on_to_a_topic() {
    let mut world = World::new();
    world.push("splits", fixture("splits")).await;
    world.queue("q");
    world.subscribe("later", "all", json!({"to": {"queue": "q"}}));
    world.subscribe("orders", "route", json!({"to": {"topic": "later"}}));
    let splits = json!({"name": "splits", "version": "1"});
    let compared = compared(&world, splits, events(&["a"])).await;
    let [own, other] = &**compared[0].plans.as_ref().unwrap();
    assert_eq!(own.explained[0].forms, [(0, None)]);
    assert_eq!(other.explained[0].forms, [(1, None), (2, None)]);
    assert_eq!(other.bodies.len(), 2, "{other:?}");
}
