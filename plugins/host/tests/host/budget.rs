//! The memory budget of instances, and the cleanup of instances and background work.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::Router;
use millrace_model::rollout::deployment::Deployment;
use millrace_model::router::PlanError;
use millrace_plugin_host::Limits;
use serde_json::json;

use crate::hostile::{endless, moody_with};
use crate::support::{World, events, name};

const RUNNING: &str = "millrace_plugin_instances{state=\"running\"}";

async fn wait_for(world: &World, metric: &str, value: u64) {
    let reached = async {
        while world.metric(metric) != value {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let reached = tokio::time::timeout(Duration::from_secs(50), reached).await;
    reached.unwrap_or_else(|_| panic!("{metric} is not {value}: {}", world.metrics()));
}

#[tokio::test]
async fn a_spent_budget_refuses_events_and_parks_none() {
    // Each instance takes half of the budget.
    let limits = Limits {
        instances_max: 2,
        memory_wait_max: Duration::from_millis(10),
        ..endless()
    };
    let world = moody_with("park", World::with(limits)).await;
    let host = Arc::clone(&world.host);
    let request = world.request("orders", events(&["loop"]));
    let looping = tokio::spawn(async move { host.plan(request).await });
    wait_for(
        &world,
        "millrace_plugin_memory_bytes{state=\"running\"}",
        256 << 20,
    )
    .await;
    let refused = world.try_plan("orders", events(&["ok"])).await;
    assert!(
        matches!(refused, Err(PlanError::MemorySpent(_))),
        "{refused:?}"
    );
    assert_eq!(world.metric("millrace_plugin_memory_waits_total"), 1);
    looping.abort();
    assert!(looping.await.is_err());
    let plans = world.plan("orders", events(&["ok"])).await;
    assert_eq!(plans[0].deliveries.len(), 1);
}

#[tokio::test]
async fn idle_instances_expire() {
    let limits = Limits {
        idle_time_max: Duration::ZERO,
        ..endless()
    };
    let world = moody_with("park", World::with(limits)).await;
    world.plan("orders", events(&["fail"])).await;
    let idle = "millrace_plugin_memory_bytes{state=\"idle\"}";
    assert!(world.metric(idle) > 0);
    world.host.clean_up(&Arc::new(world.catalog.clone())).await;
    assert_eq!(world.metric(idle), 0);
}

#[tokio::test]
async fn a_comparison_ends_with_its_deployment_or_topic() {
    for deletes_topic in [false, true] {
        let mut world = moody_with("park", World::with(endless())).await;
        let plugin = json!({"name": "moody", "version": "1"});
        let to = json!({"destinations": {"good": {"queue": "q"}}});
        let canary = json!({"plugin": plugin, "share_percent": 0});
        world.subscribe("t", "s", json!({"to": to, "canary": canary}));
        open_deployment(&mut world);
        world.plan("t", events(&["loop"])).await;
        wait_for(&world, RUNNING, 1).await;

        world.subscribe("t", "s", json!({"to": {"queue": "q"}}));
        if deletes_topic {
            world.catalog.topics.remove(&name("t"));
        }
        world.host.clean_up(&Arc::new(world.catalog.clone())).await;
        wait_for(&world, "millrace_plugin_memory_bytes{state=\"running\"}", 0).await;
    }
}

/// Gives the subscription `t/s` the history that its canary needs.
fn open_deployment(world: &mut World) {
    let deployment = json!({"number": 1, "revision": 1, "at": 0, "old_state": "keep"});
    let deployment: Deployment = serde_json::from_value(deployment).unwrap();
    let mut route = (*world.catalog.topics[&name("t")]).clone();
    let mut subscription = (**route.subscriptions.get(&name("s")).unwrap()).clone();
    let canary = subscription.settings.config.canary.clone();
    subscription.deployments = vec![Deployment {
        canary,
        ..deployment
    }];
    route
        .subscriptions
        .insert(name("s"), Arc::new(subscription));
    world.catalog.topics.insert(name("t"), Arc::new(route));
}
