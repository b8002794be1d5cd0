//! An event fails only when it fails alone, however large its publish is.

use std::sync::Arc;

use millrace_model::Router;
use millrace_model::messaging::decision::Verdict;
use millrace_model::router::{PlanScope, Rejection};
use millrace_plugin_host::Limits;

use crate::hostile::{moody, moody_with};
use crate::support::{World, events, name};

const HANDED_OVER: &str =
    "millrace_plugin_events_total{plugin=\"moody@1\",topic=\"orders\",subscription=\"moody\"}";

#[tokio::test]
async fn the_size_of_calls_that_worked_is_kept() {
    // Enough for two of these events, but not for four.
    let world = World::with(Limits {
        fuel_max: 100_000_000,
        run_time_max: std::time::Duration::from_secs(60),
        instances_max: 8,
        ..Limits::default()
    });
    let world = moody_with("skip", world).await;
    let mut handed_over = Vec::new();
    for _ in 0..2 {
        let plans = world.plan("orders", events(&["zealous"; 20])).await;
        assert!(plans.iter().all(|plan| plan.deliveries.len() == 1));
        handed_over.push(world.metric(HANDED_OVER));
    }
    assert!(handed_over[0] > 20, "the first calls were too large");
    assert_eq!(handed_over[1] - handed_over[0], 20, "no call is repeated");
}

#[tokio::test]
async fn many_bad_events_take_no_good_one_with_them() {
    let kinds = ["trap", "ok"].repeat(400);
    let plans = moody("park").await.plan("orders", events(&kinds)).await;
    for (plan, kind) in plans.iter().zip(kinds) {
        let is_good = usize::from(kind == "ok");
        let counts = (plan.deliveries.len(), plan.parked.len());
        assert_eq!(counts, (is_good, 1 - is_good), "{plan:?}");
    }
}

/// More traps in a row than are tried alone, and a good event in the batch of the last ones.
fn good_event_behind_traps() -> Vec<&'static str> {
    [vec!["trap"; 520], vec!["ok"]].concat()
}

#[tokio::test]
async fn a_published_event_that_was_not_tried_alone_is_never_dropped() {
    let kinds = good_event_behind_traps();
    let plans = moody("skip").await.plan("orders", events(&kinds)).await;
    assert_eq!(plans[511].explained[0].outcome, Verdict::Dropped);
    let detail = &plans[520].parked[0].detail;
    assert!(detail.starts_with("not retried individually"), "{detail}");

    let plans = moody("reject").await.plan("orders", events(&kinds)).await;
    let code = |at: usize| plans[at].rejection.as_ref().unwrap().code();
    assert_eq!(code(511), "rejected_by_plugin");
    assert_eq!(code(520), "deferred_by_plugin");
}

#[tokio::test]
async fn a_stored_event_that_was_not_tried_alone_is_left_for_the_next_request() {
    let world = moody("skip").await;
    let mut request = world.request("orders", events(&good_event_behind_traps()));
    request.scope = PlanScope::Redrive(Arc::clone(&request.route.subscriptions[&name("moody")]));
    let plans = world.host.plan(request).await.unwrap();
    assert_eq!(plans[511].explained[0].outcome, Verdict::Dropped);
    assert_eq!(plans[520].rejection, Some(Rejection::PlansTooLarge));
}
