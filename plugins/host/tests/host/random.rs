//! Which random numbers cost a plugin its instance.

use serde_json::json;

use crate::support::{World, events};

/// Whether the event after a draw from this interface gets a new instance.
async fn renews_instance(interface: &str, function: &str) -> bool {
    let component = include_str!("fixtures/shell.wat")
        .replace("{{core module}}", include_str!("fixtures/moody.wat"))
        .replace("wasi:random/random", interface)
        .replace("get-random-u64", function);
    let mut world = World::new();
    world.push("p", wat::parse_str(component).unwrap()).await;
    world.queue("q");
    let to = json!({"destinations": {"good": {"queue": "q"}}});
    let config = json!({"plugin": {"name": "p", "version": "1"}, "to": to});
    world.subscribe("orders", "s", config);
    // The second event passes only in the first call of an instance.
    let plans = world.plan("orders", events(&["jackpot", "memory"])).await;
    !plans[1].deliveries.is_empty()
}

#[tokio::test]
async fn only_numbers_that_may_seed_a_generator_renew_the_instance() {
    assert!(renews_instance("wasi:random/random", "get-random-u64").await);
    assert!(!renews_instance("wasi:random/insecure", "get-insecure-random-u64").await);
}
