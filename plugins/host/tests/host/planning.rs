//! Events without plugins, chains of topics, paused subscriptions, redrives.

use std::sync::Arc;

use millrace_model::Router;
use millrace_model::event::{Attribute, Event};
use millrace_model::messaging::decision::Verdict;
use millrace_model::router::{Plan, PlanError, PlanScope, Rejection};
use millrace_plugin_host::Limits;
use serde_json::json;

use crate::support::{World, events, fixture, name};

#[tokio::test]
async fn every_subscription_delivers_the_event_as_published() {
    let mut world = World::new();
    world.queues(&["a", "b", "c"]);
    world.subscribe("orders", "one", json!({"to": {"queue": "a"}}));
    world.subscribe(
        "orders",
        "two",
        json!({"to": {"destinations": {"x": {"queue": "b"}, "y": {"queue": "c"}}}}),
    );
    let plans = world.plan("orders", events(&["e1", "e2"])).await;
    for plan in &plans {
        assert_eq!(
            world.delivered(plan),
            [
                ("a".to_owned(), 0),
                ("b".to_owned(), 0),
                ("c".to_owned(), 0)
            ]
        );
        assert!(plan.bodies.is_empty());
        let told: Vec<_> = plan
            .explained
            .iter()
            .map(|one| (one.name.as_str(), one.outcome, one.to.len()))
            .collect();
        assert_eq!(
            told,
            [
                ("one", Verdict::Delivered, 1),
                ("two", Verdict::Delivered, 2)
            ]
        );
    }
}

#[tokio::test]
async fn a_topic_without_subscriptions_plans_nothing() {
    let mut world = World::new();
    world.queue("a");
    world.subscribe("orders", "one", json!({"to": {"queue": "a"}}));
    let mut route = (*world.catalog.topics[&name("orders")]).clone();
    route.subscriptions.clear();
    world.catalog.topics.insert(name("orders"), Arc::new(route));
    let plans = world.plan("orders", events(&["e1", "e2"])).await;
    assert_eq!(plans, [Plan::default(), Plan::default()]);
}

#[tokio::test]
async fn filters_take_by_tags() {
    let mut world = World::new();
    world.queues(&["a", "b"]);
    world.subscribe(
        "orders",
        "tagged",
        json!({"filter": {"tags": ["eu"]}, "to": {"queue": "a"}}),
    );
    world.subscribe("orders", "all", json!({"to": {"queue": "b"}}));
    let mut batch = events(&["tagged", "bare"]);
    batch[0].extensions.push((
        "tags".into(),
        millrace_model::event::Attribute::Text("us,eu".into()),
    ));
    let plans = world.plan("orders", batch).await;
    assert_eq!(
        world.delivered(&plans[0]),
        [("b".to_owned(), 0), ("a".to_owned(), 0)]
    );
    assert_eq!(world.delivered(&plans[1]), [("b".to_owned(), 0)]);
    assert_eq!(plans[1].explained[1].outcome, Verdict::Filtered);
}

#[tokio::test]
async fn an_event_follows_a_chain_of_topics() {
    let mut world = World::new();
    world.queues(&["here", "there"]);
    for hop in 0..8 {
        world.subscribe(
            &format!("t{hop}"),
            "on",
            json!({"to": {"topic": format!("t{}", hop + 1)}}),
        );
    }
    world.subscribe("t0", "here", json!({"to": {"queue": "here"}}));
    world.subscribe("t8", "there", json!({"to": {"queue": "there"}}));
    let plans = world.plan("t0", events(&["e"])).await;
    assert_eq!(
        world.delivered(&plans[0]),
        [("here".to_owned(), 0), ("there".to_owned(), 0)]
    );
    let last = plans[0].explained.last().unwrap();
    assert_eq!(
        (last.topic.as_deref(), last.name.as_str()),
        (Some("t8"), "there")
    );
}

#[tokio::test]
async fn a_cycle_of_topics_ends() {
    let mut world = World::new();
    world.subscribe("a", "on", json!({"to": {"topic": "b"}}));
    world.subscribe("b", "back", json!({"to": {"topic": "a"}}));
    assert!(matches!(
        world.try_plan("a", events(&["e"])).await,
        Err(PlanError::Unavailable(_))
    ));
}

/// A topic that leads to more queues than one event may be delivered to.
fn too_many(world: &mut World) {
    let queues: Vec<String> = (0..200).map(|at| format!("q{at}")).collect();
    queues.iter().for_each(|queue| world.queue(queue));
    let all: serde_json::Map<_, _> = queues
        .iter()
        .map(|queue| (queue.clone(), json!({"queue": queue})))
        .collect();
    for at in 0..101 {
        let many = json!({"filter": {"tags": ["many"]}, "to": {"destinations": all}});
        world.subscribe("orders", &format!("s{at}"), many);
    }
    world.subscribe("orders", "one", json!({"to": {"queue": "q0"}}));
}

fn tagged(kind: &str, tag: &str) -> Event {
    let mut event = events(&[kind]).remove(0);
    let tags = Attribute::Text(tag.into());
    event.extensions.push(("tags".into(), tags));
    event
}

#[tokio::test]
async fn an_event_with_more_deliveries_than_it_may_have_is_refused_alone() {
    let mut world = World::new();
    too_many(&mut world);
    let batch = vec![tagged("a", "few"), tagged("b", "many"), tagged("c", "few")];
    let plans = world.plan("orders", batch).await;
    assert_eq!(world.delivered(&plans[0]), [("q0".to_owned(), 0)]);
    assert_eq!(plans[1].rejection, Some(Rejection::TooManyDeliveries));
    assert!(plans[1].deliveries.is_empty() && plans[1].bodies.is_empty());
    assert_eq!(world.delivered(&plans[2]), [("q0".to_owned(), 0)]);
}

/// Nine topics, each with `fan` subscriptions to the next one.
fn chain(world: &mut World, fan: usize) {
    world.queue("end");
    for hop in 0..8 {
        for at in 0..fan {
            let next = json!({"to": {"topic": format!("t{}", hop + 1)}});
            world.subscribe(&format!("t{hop}"), &format!("s{at}"), next);
        }
    }
    world.subscribe("t8", "end", json!({"to": {"queue": "end"}}));
}

#[tokio::test]
async fn a_chain_of_topics_that_multiplies_an_event_is_refused_at_once() {
    let mut world = World::new();
    // Two billion deliveries in all: a plan that followed them would never end.
    chain(&mut world, 10);
    let mut request = world.request("t0", events(&["e"; 20]));
    request.explain = false;
    let plans = world.host.plan(request).await.unwrap();

    for plan in plans {
        assert_eq!(plan.rejection, Some(Rejection::TooManyDeliveries));
    }
}

#[tokio::test]
async fn a_chain_of_topics_that_stays_within_the_limits_delivers() {
    let mut world = World::new();
    chain(&mut world, 3);
    let plans = world.plan("t0", events(&["e"])).await;
    // 3 + 9 + … + 6,561 hops, and as many deliveries as the last of them.
    assert_eq!(plans[0].deliveries.len(), 6_561);
    assert_eq!(plans[0].rejection, None);
}

/// One worker thread, as here, must not be kept by one request.
#[tokio::test]
async fn others_are_planned_while_a_large_request_is() {
    let mut world = World::new();
    chain(&mut world, 3);
    world.queue("q");
    world.subscribe("calm", "one", json!({"to": {"queue": "q"}}));
    world.plan("calm", events(&["warm"])).await;
    let (host, mut request) = (
        Arc::clone(&world.host),
        world.request("t0", events(&["e"; 30])),
    );
    request.explain = false;
    let large = tokio::spawn(async move { host.plan(request).await });
    let mut served = 0;
    while !large.is_finished() {
        let plans = world.plan("calm", events(&["ok"])).await;
        assert_eq!(plans[0].deliveries.len(), 1);
        served += 1;
        tokio::task::yield_now().await;
    }
    assert!(served > 100, "only {served} were served meanwhile");
    assert!(large.await.unwrap().is_ok());
}

#[tokio::test]
async fn many_subscriptions_that_take_nothing_are_not_asked_without_end() {
    let mut world = World::new();
    world.queue("q");
    for at in 0..100 {
        world.subscribe("a", &format!("s{at}"), json!({"to": {"topic": "b"}}));
    }
    for at in 0..2_001 {
        let never = json!({"filter": {"tags": ["never"]}, "to": {"queue": "q"}});
        world.subscribe("b", &format!("s{at}"), never);
    }
    let mut request = world.request("a", events(&["e"]));
    request.explain = false;
    let plans = world.host.plan(request).await.unwrap();
    assert_eq!(plans[0].rejection, Some(Rejection::TooManyDeliveries));
}

#[tokio::test]
async fn a_request_whose_plans_take_too_much_memory_keeps_what_fits() {
    let mut world = World::new();
    let queues: Vec<String> = (0..200).map(|at| format!("q{at}")).collect();
    queues.iter().for_each(|queue| world.queue(queue));
    let all: serde_json::Map<_, _> = (queues.iter())
        .map(|queue| (queue.clone(), json!({"queue": queue})))
        .collect();
    for at in 0..95 {
        let name = format!("s{at}");
        world.subscribe("orders", &name, json!({"to": {"destinations": all}}));
    }
    let mut request = world.request("orders", events(&["e"; 200]));
    request.explain = false;
    let plans = world.host.plan(request).await.unwrap();
    let held = |plan: &Plan| size_of_val(&*plan.deliveries);
    assert!(plans.iter().map(held).sum::<usize>() <= 24 << 20);
    assert_eq!(plans[0].deliveries.len(), 19_000);
    let last = plans.last().and_then(|plan| plan.rejection.clone());
    assert_eq!(last, Some(Rejection::PlansTooLarge));
}

#[tokio::test]
async fn large_plans_are_refused_as_overloaded_over_the_memory_budget() {
    let mut world = World::with(Limits {
        node_plans_bytes_max: 1 << 16,
        ..Limits::default()
    });
    chain(&mut world, 3);
    world.queue("q");
    world.subscribe("calm", "one", json!({"to": {"queue": "q"}}));
    let large = world.try_plan("t0", events(&["e"])).await;
    assert!(matches!(large, Err(PlanError::Overloaded)), "{large:?}");
    let small = world.plan("calm", events(&["e"; 100])).await;
    assert!(small.iter().all(|plan| plan.deliveries.len() == 1));
}

#[tokio::test]
async fn a_paused_subscription_parks_what_it_would_have_taken() {
    let mut world = World::new();
    world.queue("a");
    world.subscribe(
        "orders",
        "later",
        json!({"filter": {"tags": ["eu"]}, "to": {"queue": "a"}, "paused": true}),
    );
    let mut batch = events(&["tagged", "bare"]);
    batch[0].extensions.push((
        "tags".into(),
        millrace_model::event::Attribute::Text("eu".into()),
    ));
    let plans = world.plan("orders", batch).await;
    assert_eq!(plans[0].parked[0].code, "paused");
    assert!(plans[0].deliveries.is_empty());
    assert!(plans[1].parked.is_empty(), "the filter comes first");
}

#[tokio::test]
async fn a_redrive_plans_for_its_subscription_alone_and_parks_instead_of_refusing() {
    let mut world = World::new();
    world.push("moody", fixture("moody")).await;
    world.queues(&["q", "other"]);
    let config = json!({
        "plugin": {"name": "moody", "version": "1"},
        "to": {"destinations": {"good": {"queue": "q"}}},
        "on_failure": "reject",
    });
    world.subscribe("orders", "moody", config);
    world.subscribe("orders", "other", json!({"to": {"queue": "other"}}));
    let mut request = world.request("orders", events(&["ok", "fail"]));
    request.scope = PlanScope::Redrive(Arc::clone(&request.route.subscriptions[&name("moody")]));
    let plans = world.host.plan(request).await.unwrap();
    assert_eq!(world.delivered(&plans[0]), [("q".to_owned(), 0)]);
    assert_eq!(plans[1].parked[0].code, "no_luck");
    assert!(
        plans[1].rejection.is_none(),
        "there is no publisher to refuse to"
    );
}

#[tokio::test]
async fn a_changed_subscription_is_planned_anew() {
    let mut world = World::new();
    world.queues(&["a", "b"]);
    world.subscribe("orders", "one", json!({"to": {"queue": "a"}}));
    assert_eq!(
        world.delivered(&world.plan("orders", events(&["e"])).await[0])[0].0,
        "a"
    );
    world.subscribe("orders", "one", json!({"to": {"queue": "b"}}));
    assert_eq!(
        world.delivered(&world.plan("orders", events(&["e"])).await[0])[0].0,
        "b"
    );
}

#[tokio::test]
async fn a_plan_without_explain_has_no_explanations() {
    let mut world = World::new();
    world.queue("a");
    world.subscribe("orders", "one", json!({"to": {"queue": "a"}}));
    let mut request = world.request("orders", events(&["e"]));
    request.explain = false;
    assert!(
        world.host.plan(request).await.unwrap()[0]
            .explained
            .is_empty()
    );
}

/// What a consumer takes for the same event when it goes by `source` and `id`.
fn named(body: &[u8]) -> (String, String, String) {
    let event: serde_json::Value = serde_json::from_slice(body).unwrap();
    let text = |name: &str| event[name].as_str().unwrap().to_owned();
    (text("source"), text("id"), text("subject"))
}

#[tokio::test]
async fn pieces_of_an_event_made_by_two_subscriptions_and_on_two_hops_have_ids_of_their_own() {
    let mut world = World::new();
    world.push("splits", fixture("splits")).await;
    world.queue("q");
    let plugin = json!({"name": "splits", "version": "1"});
    for name in ["one", "two"] {
        let to = json!({"destinations": {"q": {"queue": "q"}, "on": {"topic": "next"}}});
        world.subscribe("orders", name, json!({"plugin": plugin, "to": to}));
    }
    let again = json!({"plugin": plugin, "to": {"queue": "q"}});
    world.subscribe("next", "one", again);
    let plans = world.plan("orders", events(&["e"])).await;
    let names: Vec<_> = plans[0].bodies.iter().map(|body| named(body)).collect();
    assert_eq!(names.len(), 4 + 8, "two of two, and two of each of those");
    let ids: std::collections::BTreeSet<_> = names.iter().map(|(_, id, _)| id).collect();
    assert_eq!(ids.len(), names.len(), "{names:?}");
    assert_eq!(names[0].1, "1#orders/one/1");
    assert!(ids.contains(&"1#orders/two/2#next/one/1".to_owned()));
    let again = world.plan("orders", events(&["e"])).await;
    let again: Vec<_> = again[0].bodies.iter().map(|body| named(body)).collect();
    assert_eq!(again, names, "a plan that is made again makes the same ids");
}

/// A transform that makes ten thousand events of each. Memory that nobody wrote is a list of outputs
/// that leave the event as it is.
fn multiplies() -> Vec<u8> {
    let mut text = include_str!("fixtures/splits.wat").to_owned();
    for (is, becomes) in [
        (
            "(result i32) (call $reset)",
            "(result i32) (drop (memory.grow (i32.const 8)))",
        ),
        (
            "(local.get $result) (i32.const 320)",
            "(local.get $result) (i32.const 65536)",
        ),
        (
            "(local.get $result) (i32.const 2)",
            "(local.get $result) (i32.const 10000)",
        ),
    ] {
        assert!(text.contains(is), "{is}");
        text = text.replace(is, becomes);
    }
    wat::parse_str(text).unwrap()
}

#[tokio::test]
async fn ten_thousand_outputs_are_delivered_and_more_than_an_event_may_have_are_refused() {
    let mut world = World::new();
    world.push("multiplies", multiplies()).await;
    world.queues(&["one", "two", "three"]);
    let plugin = json!({"name": "multiplies", "version": "1"});
    let to = json!({"queue": "one"});
    world.subscribe("few", "s", json!({"plugin": plugin, "to": to}));
    let plans = world.plan("few", events(&["a"])).await;
    assert_eq!(plans[0].deliveries.len(), 10_000);
    let all = ["one", "two", "three"].map(|queue| (queue, json!({ "queue": queue })));
    let to = json!({"destinations": std::collections::BTreeMap::from(all)});
    world.subscribe("many", "s", json!({"plugin": plugin, "to": to}));
    let plans = world.plan("many", events(&["a"])).await;
    assert_eq!(plans[0].rejection, Some(Rejection::TooManyDeliveries));
}
