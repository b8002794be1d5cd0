//! The time to plan an event that matches one of many subscriptions.
//!
//! `cargo bench -p millrace-plugin-host --features bench`
#![allow(clippy::unwrap_used, clippy::panic)]

#[allow(dead_code, unused_imports, reason = "shared with the tests")]
#[path = "../tests/host/support.rs"]
mod support;

use std::time::Instant;

use millrace_model::Router as _;
use millrace_model::event::{Attribute, Event};
use serde_json::{Value, json};

use crate::support::{World, event};

/// Microseconds for one plan, in the best of three rounds.
async fn measure(world: &World, event: Event) -> f64 {
    const PLANS: u32 = 10_000;
    let mut request = world.request("orders", vec![event]);
    request.explain = false;
    let mut best = f64::MAX;
    for _ in 0..3 {
        let began = Instant::now();
        for _ in 0..PLANS {
            let plans = world.host.plan(request.clone()).await.unwrap();
            assert_eq!(plans[0].deliveries.len(), 1);
        }
        best = best.min(began.elapsed().as_secs_f64() * 1e6 / f64::from(PLANS));
    }
    best
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    type Filter = fn(usize) -> Value;
    let filters: [(&str, Filter); 4] = [
        ("tags", |at| json!({"tags": [format!("t{at}")]})),
        ("keys", |at| json!({"keys": [format!("shop.{at}.#")]})),
        (
            "match on attributes",
            |at| json!({"match": {"type": ["order.created"], "tenant": [format!("t{at}")]}}),
        ),
        (
            "match on data",
            |at| json!({"match": {"tenant": [format!("t{at}")]}, "scope": "data"}),
        ),
    ];
    for (label, filter) in filters {
        for count in [1, 10, 31, 100, 1_000, 3_000] {
            let mut world = World::new();
            world.queue("all");
            for at in 0..count {
                let config = json!({"to": {"queue": "all"}, "filter": filter(at)});
                world.subscribe("orders", &format!("s{at:04}"), config);
            }
            let mut event = event("order.created", &json!({"total": 250, "tenant": "t0"}));
            for (name, value) in [
                ("tags", "t0"),
                ("routingkey", "shop.0.new"),
                ("tenant", "t0"),
            ] {
                event
                    .extensions
                    .push((name.into(), Attribute::Text(value.into())));
            }
            let micros = measure(&world, event).await;
            println!("{label:<20} {count:>5} subscriptions: {micros:>7.2} µs");
        }
    }
}
