//! Many subscriptions: their instances, and changes of single ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::ports::LocalPlugins as _;
use millrace_plugin_host::Limits;
use serde_json::json;

use crate::support::{World, event, events, fixture, name};

/// The evictions in ten rounds over `count` topics, with room for 200 instances.
async fn evictions_in_turn(count: usize) -> u64 {
    let mut world = World::with(Limits {
        instances_max: 200,
        ..Limits::default()
    });
    world.push("moody", fixture("moody")).await;
    world.queue("q");
    let config = json!({"plugin": {"name": "moody", "version": "1"},
        "to": {"destinations": {"good": {"queue": "q"}}}});
    for topic in 0..count {
        world.subscribe(&format!("t{topic}"), "s", config.clone());
    }

    for topic in (0..count).cycle().take(10 * count) {
        let plans = world.plan(&format!("t{topic}"), events(&["ok"])).await;
        assert_eq!(plans[0].deliveries.len(), 1);
    }
    assert!(world.metric("millrace_plugin_instance_starts_total") >= count as u64);
    world.host.evictions_per_minute()
}

#[tokio::test]
async fn instances_stay_while_they_fit_and_most_of_them_when_they_do_not() {
    assert_eq!(evictions_in_turn(190).await, 0);
    let evictions = evictions_in_turn(220).await;
    assert!((1..440).contains(&evictions), "{evictions} in 2,200 calls");
}

#[tokio::test]
async fn a_large_topic_routes_right_after_each_change() {
    const TENANTS: usize = 7;
    let mut world = World::new();
    // The tenant that each subscription takes, or all. Its queue has its name.
    let mut tenants = BTreeMap::new();
    for number in 0..101 {
        world.queue(&format!("s{number}"));
    }

    for step in 0..600 {
        let subscription = format!("s{}", step * 37 % 101);
        if step % 5 == 4 {
            let route = Arc::make_mut(world.catalog.topics.get_mut(&name("t")).unwrap());
            route.subscriptions.remove(&name(&subscription));
            tenants.remove(&subscription);
        } else {
            let tenant = (step % 11 > 0).then_some(step % TENANTS);
            let field = ["early", "late"][step / 300];
            let filter = tenant.map(|tenant| json!({"scope": "data", "match": {field: [tenant]}}));
            world.subscribe(
                "t",
                &subscription,
                json!({"to": {"queue": subscription}, "filter": filter}),
            );
            tenants.insert(subscription, tenant);
        }
        // Some plans follow several changes.
        if step % 4 == 0 {
            continue;
        }

        let batch =
            (0..TENANTS).map(|tenant| event("x", &json!({"early": tenant, "late": tenant})));
        for (tenant, plan) in world.plan("t", batch.collect()).await.iter().enumerate() {
            let takers = tenants
                .iter()
                .filter(|(_, taken)| taken.is_none_or(|one| one == tenant));
            let expected = Vec::from_iter(takers.map(|(queue, _)| (queue.clone(), 0)));
            assert_eq!(world.delivered(plan), expected, "step {step}");
        }
    }
}
