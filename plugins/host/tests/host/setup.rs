//! The allowance for setup, and the errors of limits.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::Router;
use millrace_model::router::{Plan, PlanScope, Rejection};
use millrace_plugin_host::Limits;
use serde_json::{Value, json};

use crate::support::{World, events, fixture, name};

const LABELS: &str = "{plugin=\"lazy@1\",topic=\"orders\",subscription=\"lazy\"}";
const STARTS: &str = "millrace_plugin_instance_starts_total";

/// Limits under which only fuel ends a call. The plugin's setup needs over twice a call's fuel.
pub(crate) fn tight() -> Limits {
    Limits {
        fuel_max: 100_000_000,
        run_time_max: Duration::from_secs(60),
        start_time_max: Duration::from_secs(60),
        isolation_time_max: Duration::from_secs(600),
        instances_max: 32,
        ..Limits::default()
    }
}

async fn lazy(limits: Limits, config: Value) -> World {
    lazy_with(limits, config, json!({})).await
}

/// A world whose subscription has these further settings.
async fn lazy_with(limits: Limits, config: Value, mut subscription: Value) -> World {
    let mut world = World::with(limits);
    world.push("lazy", fixture("lazy")).await;
    world.queue("q");
    subscription["plugin"] = json!({"name": "lazy", "version": "1", "config": config});
    subscription["to"] = json!({"destinations": {"good": {"queue": "q"}}});
    world.subscribe("orders", "lazy", subscription);
    world
}

fn deliveries(plans: &[Plan]) -> Vec<usize> {
    plans.iter().map(|plan| plan.deliveries.len()).collect()
}

async fn reason(world: &World, kind: &str) -> String {
    let plans = world.plan("orders", events(&[kind])).await;
    plans[0].parked[0].detail.clone()
}

#[tokio::test]
async fn a_library_can_set_itself_up_at_any_event() {
    let world = lazy(tight(), json!({})).await;

    for kinds in [&["plain"][..], &["plain", "setup", "setup"], &["setup"; 70]] {
        let plans = world.plan("orders", events(kinds)).await;
        assert_eq!(deliveries(&plans), vec![1; kinds.len()], "{plans:?}");
    }

    let calls = format!("millrace_plugin_batches_total{LABELS}");
    let before = world.metric(&calls);
    world.plan("orders", events(&["setup"])).await;
    assert_eq!(world.metric(&calls), before + 1, "the instance is kept");
}

#[tokio::test]
async fn random_numbers_after_a_setup_still_derive_from_their_event() {
    let mut draws = events(&["draw"; 32]);
    for (at, event) in draws.iter_mut().enumerate() {
        event.id = at.to_string();
    }
    let plain = lazy(tight(), json!({})).await;
    let expected = deliveries(&plain.plan("orders", draws.clone()).await);
    let world = lazy(tight(), json!({})).await;
    world.plan("orders", events(&["setup"])).await;

    let plans = world.plan("orders", draws).await;

    assert_eq!(deliveries(&plans), expected);
    assert!(expected.contains(&0) && expected.contains(&1));
}

#[tokio::test]
async fn configure_has_the_allowance_for_setup() {
    let world = lazy(tight(), json!({"tables": "now"})).await;

    let plans = world.plan("orders", events(&["setup"])).await;

    assert_eq!(deliveries(&plans), [1], "{plans:?}");
}

#[tokio::test]
async fn endless_loops_do_not_cost_other_events_their_setup() {
    let world = lazy(tight(), json!({})).await;
    let kinds = ["setup", "loop", "loop", "loop", "loop", "setup"];

    let plans = world.plan("orders", events(&kinds)).await;

    assert_eq!(deliveries(&plans), [1, 0, 0, 0, 0, 1], "{plans:?}");
}

#[tokio::test]
async fn the_work_on_failures_is_bounded_after_a_setup_too() {
    let world = lazy(tight(), json!({})).await;
    world.plan("orders", events(&["setup"])).await;

    let plans = world.plan("orders", events(&["recurse"; 600])).await;

    let detail = &plans[599].parked[0].detail;
    assert!(detail.starts_with("not retried individually"), "{detail}");
}

#[tokio::test]
async fn an_event_that_lacked_the_allowance_for_setup_is_never_dropped() {
    let world = lazy_with(tight(), json!({}), json!({"on_failure": "skip"})).await;

    let plans = world
        .plan("orders", events(&["loop", "loop", "setup"]))
        .await;

    let kept = |plan: &Plan| plan.parked.len() + plan.deliveries.len();
    assert_eq!(
        Vec::from_iter(plans.iter().map(kept)),
        [0, 0, 1],
        "{plans:?}"
    );
}

#[tokio::test]
async fn a_redrive_reaches_the_good_events_behind_endless_loops() {
    let world = lazy(tight(), json!({})).await;
    world.plan("orders", events(&["loop", "loop"])).await;
    let redrive = async |kinds: &[&str]| {
        let mut request = world.request("orders", events(kinds));
        let subscription = Arc::clone(&request.route.subscriptions[&name("lazy")]);
        request.scope = PlanScope::Redrive(subscription);
        world.host.plan(request).await.unwrap()
    };

    let first_step = redrive(&["loop", "loop", "loop", "loop"]).await;
    let next_step = redrive(&["loop", "setup"]).await;

    assert!(first_step[..2].iter().all(|plan| plan.parked.len() == 1));
    let is_left = |plan: &Plan| plan.rejection == Some(Rejection::PlansTooLarge);
    assert!(first_step[2..].iter().any(is_left), "{first_step:?}");
    assert_eq!(deliveries(&next_step), [0, 1], "{next_step:?}");
}

#[tokio::test]
async fn calls_with_the_allowance_for_setup_leave_their_turn_to_other_publishes() {
    let limits = Limits {
        run_time_max: Duration::from_millis(20),
        start_time_max: Duration::from_secs(600),
        fuel_max: 1 << 50,
        binding_runs_max: 1,
        binding_wait_max: Duration::from_secs(60),
        ..tight()
    };
    let world = lazy(limits, json!({})).await;
    let starts_before = world.metric(STARTS);
    let host = Arc::clone(&world.host);
    let request = world.request("orders", events(&["loop"]));

    // The loop's second instance is the one with the allowance.
    let looping = tokio::spawn(async move { host.plan(request).await });
    while world.metric(STARTS) < starts_before + 2 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let plans = world.plan("orders", events(&["plain"])).await;

    assert_eq!(deliveries(&plans), [1], "{plans:?}");
    assert!(!looping.is_finished());
    looping.abort();
}

#[tokio::test]
async fn the_error_of_a_limit_has_its_size_its_phase_and_the_functions() {
    let world = lazy(tight(), json!({})).await;

    assert_eq!(
        reason(&world, "loop").await,
        "the plugin exceeded its instruction limit of 1100000000 during a call with one event \
         (repeated as the first call of a new instance, with extra time in case it needed setup), \
         in spin, called by route"
    );

    let overflow = reason(&world, "recurse").await;
    let expected = "stack exhausted (512 KiB) during a call with events, in recurse, called by";
    assert!(overflow.contains(expected), "{overflow}");

    let limits = Limits {
        memory_bytes_max: 2 << 20,
        run_time_max: Duration::from_millis(10),
        start_time_max: Duration::from_millis(500),
        fuel_max: 1 << 50,
        ..tight()
    };
    let world = lazy(limits, json!({})).await;
    assert_eq!(
        reason(&world, "more").await,
        "the plugin exceeded its memory limit of 2 MiB during a call with events, in leak, called \
         by route"
    );

    let timeout = reason(&world, "loop").await;
    assert!(timeout.contains("time limit of 510 ms during"), "{timeout}");
    assert!(timeout.ends_with("in spin, called by route"), "{timeout}");
}

#[tokio::test]
async fn an_instance_that_is_replaced_for_its_growth_is_counted_with_its_plugin() {
    let world = lazy(tight(), json!({})).await;
    let replacements = format!("millrace_plugin_replacements_total{LABELS}");

    // The first 4 MiB are not growth, and 32 more are allowed.
    for expected in [[0; 9].as_slice(), &[1]].concat() {
        let plans = world.plan("orders", events(&["more"])).await;
        assert_eq!(deliveries(&plans), [1]);
        assert_eq!(world.metric(&replacements), expected);
    }
}
