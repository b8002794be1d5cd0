//! Guests that misbehave while events wait.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::Router;
use millrace_model::config::plugin::PluginVersion;
use millrace_model::config::subscription::PluginBinding;
use millrace_model::messaging::decision::Verdict;
use millrace_model::router::{ConfigureError, Plan, PlanError, Rejection};
use millrace_plugin_host::Limits;
use serde_json::json;

use crate::support::{World, events, fixture};

pub(crate) async fn moody(on_failure: &str) -> World {
    moody_with(on_failure, World::new()).await
}

pub(crate) async fn moody_with(on_failure: &str, mut world: World) -> World {
    world.push("moody", fixture("moody")).await;
    world.queues(&["q", "other"]);
    let config = json!({
        "plugin": {"name": "moody", "version": "1"},
        "to": {"destinations": {"good": {"queue": "q"}}},
        "on_failure": on_failure,
    });
    world.subscribe("orders", "moody", config);
    world
}

/// Limits under which a loop outlasts the test.
pub(crate) fn endless() -> Limits {
    Limits {
        run_time_max: Duration::from_secs(60),
        fuel_max: 1 << 50,
        instances_max: 32,
        ..Limits::default()
    }
}

fn parked(plan: &Plan) -> &str {
    assert!(
        plan.deliveries.is_empty(),
        "a parked event is not delivered by the same subscription: {plan:?}"
    );
    &plan.parked[0].code
}

#[tokio::test]
async fn each_misbehaviour_has_its_code_and_parks_the_event_alone() {
    let world = moody("park").await;
    for (kind, code) in [
        ("trap", "plugin_trap"),
        ("loop", "plugin_timeout"),
        ("grow", "plugin_out_of_memory"),
        ("huge", "plugin_output_too_large"),
        ("wrong", "plugin_contract"),
        ("unknown", "unknown_destination"),
        ("fail", "no_luck"),
        ("visit", "plugin_denied"),
    ] {
        let plans = world.plan("orders", events(&["a", kind, "e"])).await;
        for good in [&plans[0], &plans[2]] {
            let delivered = world.delivered(good);
            assert_eq!(delivered, [("q".to_owned(), 0)], "{kind}: {good:?}");
        }
        assert_eq!(parked(&plans[1]), code);
        assert_eq!(plans[1].parked[0].plugin.as_deref(), Some("moody@1"));
    }
    let metrics = world.metrics();
    assert!(
        metrics
            .contains("millrace_plugin_failures_total{plugin=\"moody@1\",topic=\"orders\",subscription=\"moody\",code=\"plugin_trap\"} 1"),
        "{metrics}"
    );
}

#[tokio::test]
async fn a_failure_includes_the_log_lines_before_the_trap() {
    let world = moody("park").await;
    let plans = world.plan("orders", events(&["xylophone", "trap"])).await;
    let detail = |plan: &Plan| plan.parked[0].detail.clone();
    assert!(
        detail(&plans[0]).ends_with("; it printed: Sorry."),
        "{:?}",
        plans[0]
    );
    assert!(!detail(&plans[1]).contains("printed"), "{:?}", plans[1]);
    let reason = plans[0].explained[0].reason.as_deref().unwrap();
    assert!(reason.contains("it printed: Sorry."), "{reason}");
}

#[tokio::test]
async fn a_plugin_that_draws_lots_decides_alike_whatever_is_planned_together() {
    let world = moody("park").await;
    let mut all = events(&["jackpot"; 40]);
    (all.iter_mut().enumerate()).for_each(|(at, event)| event.id = at.to_string());
    let took = |plans: &[Plan]| {
        plans
            .iter()
            .map(|plan| plan.deliveries.len())
            .sum::<usize>()
    };
    let together = world.plan("orders", all.clone()).await;
    assert!((5..35).contains(&took(&together)), "{}", took(&together));
    let fresh = moody("park").await;
    for (event, plan) in all.iter().zip(&together) {
        for world in [&world, &fresh] {
            let alone = world.plan("orders", vec![event.clone()]).await;
            assert_eq!(took(&alone), plan.deliveries.len(), "{}", event.id);
        }
    }
}

#[tokio::test]
async fn a_plugin_that_remembers_is_found_out_and_decides_alike_from_then_on() {
    let world = moody("park").await;
    let took = async || delivered(&world, &["memory"]).await;
    assert_eq!(
        (took().await, took().await),
        (1, 0),
        "it remembers the first"
    );
    is_found_out(&world, &["memory"]).await;
    assert_eq!((took().await, took().await), (1, 1));
    let metrics = world.metrics();
    assert!(metrics.contains("code=\"impure_plugin\"}"), "{metrics}");
}

#[tokio::test]
async fn a_plugin_that_returns_results_for_another_event_gets_each_event_alone() {
    let world = moody("park").await;
    let kinds = ["neighbour", "neighbour"];
    assert_eq!(delivered(&world, &kinds).await, 1);
    is_found_out(&world, &kinds).await;
    assert_eq!(delivered(&world, &kinds).await, 2);
}

#[tokio::test]
async fn a_later_stage_is_audited_too() {
    let mut world = moody("park").await;
    world.push("splits", fixture("splits")).await;
    let stages = ["splits", "moody"].map(|name| json!({"name": name, "version": "1"}));
    let to = json!({"destinations": {"good": {"queue": "q"}}});
    world.subscribe("orders", "moody", json!({"plugins": stages, "to": to}));
    assert_eq!(delivered(&world, &["neighbour"]).await, 1);
    is_found_out(&world, &["neighbour"]).await;
    assert_eq!(delivered(&world, &["neighbour"]).await, 2);
}

/// How many deliveries come of events of these kinds.
async fn delivered(world: &World, kinds: &[&str]) -> usize {
    let plans = world.plan("orders", events(kinds)).await;
    plans.iter().map(|plan| plan.deliveries.len()).sum()
}

/// Plans events of these kinds until the broker knows that the plugin answers by other events.
async fn is_found_out(world: &World, kinds: &[&str]) {
    let line = "millrace_plugin_impure_total{plugin=\"moody@1\",topic=\"orders\",subscription=\"moody\"} 1";
    for _ in 0..200 {
        if world.metrics().contains(line) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
        delivered(world, kinds).await;
    }
    panic!("{}", world.metrics());
}

#[tokio::test]
async fn one_poison_event_in_a_full_batch_is_found() {
    let world = moody("park").await;
    let mut kinds = vec!["ok"; 200];
    kinds[137] = "trap";
    let plans = world.plan("orders", events(&kinds)).await;
    for (at, plan) in plans.iter().enumerate() {
        assert_eq!(plan.parked.len(), usize::from(at == 137), "event {at}");
        assert_eq!(plan.deliveries.len(), usize::from(at != 137), "event {at}");
    }
}

#[tokio::test]
async fn skip_drops_the_event_with_the_reason() {
    let plans = moody("skip").await.plan("orders", events(&["fail"])).await;
    assert!(plans[0].parked.is_empty() && plans[0].deliveries.is_empty());
    assert_eq!(plans[0].explained[0].outcome, Verdict::Dropped);
    assert_eq!(
        plans[0].explained[0].reason.as_deref(),
        Some("no_luck: Sorry.")
    );
}

#[tokio::test]
async fn reject_refuses_the_event_everywhere() {
    let mut world = moody("reject").await;
    world.subscribe("orders", "all", json!({"to": {"queue": "other"}}));
    let plans = world.plan("orders", events(&["fail", "ok"])).await;
    let rejection = Rejection::ByPlugin {
        subscription: "moody".into(),
        code: "no_luck".into(),
        detail: "Sorry.".into(),
        may_succeed: false,
    };
    assert_eq!(plans[0].rejection, Some(rejection));
    assert!(
        plans[0].deliveries.is_empty(),
        "the other subscription gets nothing of a refused event"
    );
    assert_eq!(
        world.delivered(&plans[1]),
        [("other".to_owned(), 0), ("q".to_owned(), 0)]
    );
}

#[tokio::test]
async fn an_event_that_is_to_be_tried_again_gets_one_more_call_alone_in_a_new_instance() {
    let world = moody("park").await;
    // Uses up the first batch of the instance that is kept.
    world.plan("orders", events(&["ok"])).await;
    let kinds = ["ok", "shared", "instance", "retry", "fail"];
    let plans = world.plan("orders", events(&kinds)).await;
    for (plan, kind) in plans.iter().zip(&kinds[..3]) {
        assert_eq!(world.delivered(plan), [("q".to_owned(), 0)], "{kind}");
    }
    assert_eq!(parked(&plans[3]), "no_luck");
    assert_eq!(parked(&plans[4]), "no_luck");
    let metrics = world.metrics();
    for line in [
        // Five events, and the three that asked for it once more: "fail" did not.
        "millrace_plugin_retries_total{plugin=\"moody@1\",topic=\"orders\",subscription=\"moody\"} 3",
        "millrace_plugin_events_total{plugin=\"moody@1\",topic=\"orders\",subscription=\"moody\"} 9",
        "millrace_plugin_failures_total{plugin=\"moody@1\",topic=\"orders\",subscription=\"moody\",code=\"no_luck\"} 2",
    ] {
        assert!(metrics.contains(line), "{line} is missing in {metrics}");
    }
}

#[tokio::test]
async fn a_plugin_that_always_asks_to_be_tried_again_costs_a_bounded_number_of_calls() {
    let world = moody("skip").await;
    let plans = world.plan("orders", events(&["retry"; 1_000])).await;
    let dropped = |plan: &Plan| plan.explained[0].outcome == Verdict::Dropped;
    assert!(plans.iter().all(dropped));
    let metrics = world.metrics();
    let line = "millrace_plugin_retries_total{plugin=\"moody@1\",topic=\"orders\",subscription=\"moody\"} 512";
    assert!(metrics.contains(line), "{metrics}");
}

#[tokio::test]
async fn a_retryable_publish_failure_is_distinguished_from_a_permanent_one() {
    let world = moody("reject").await;
    let plans = world.plan("orders", events(&["retry", "fail"])).await;
    let code = |plan: &Plan| plan.rejection.as_ref().unwrap().code();
    let codes = (code(&plans[0]), code(&plans[1]));
    assert_eq!(codes, ("deferred_by_plugin", "rejected_by_plugin"));
}

#[tokio::test]
async fn dropping_is_a_decision() {
    let plans = moody("park").await.plan("orders", events(&["drop"])).await;
    assert_eq!(plans[0].explained[0].outcome, Verdict::Dropped);
    assert!(plans[0].parked.is_empty());
}

#[tokio::test]
async fn a_thousand_lines_of_log_do_no_harm() {
    let world = moody("park").await;
    let plans = world.plan("orders", events(&["print"])).await;
    assert_eq!(plans[0].deliveries.len(), 1);
}

/// Each line is decoded as a whole before it is cut.
#[tokio::test]
async fn lines_of_log_of_megabytes_do_not_run_past_the_time_of_a_call() {
    let world = moody("park").await;
    world.plan("orders", events(&["ok"])).await;
    let plans = world.plan("orders", events(&["big"])).await;
    // Only written lines are decoded, and the first uses up the bytes of a call. If even that one
    // takes too long, the event is repeated in a new instance, and then with the time for setup.
    let labels = r#"plugin="moody@1",topic="orders",subscription="moody""#;
    let written = world.metric(&format!("millrace_plugin_log_lines_total{{{labels}}}"));
    assert!((1..=3).contains(&written), "{written} lines");
    let fate = (plans[0].deliveries.len(), plans[0].parked.len());
    assert!([(1, 0), (0, 1)].contains(&fate), "{plans:?}");
}

#[tokio::test]
async fn instances_without_a_pool_are_as_safe() {
    let world = World::with(Limits {
        instances_max: 0,
        ..Limits::default()
    });
    let world = moody_with("park", world).await;
    let plans = world
        .plan("orders", events(&["a", "trap", "grow", "loop"]))
        .await;
    let codes: Vec<&str> = plans[1..].iter().map(parked).collect();
    assert_eq!(
        codes,
        ["plugin_trap", "plugin_out_of_memory", "plugin_timeout"]
    );
    assert_eq!(plans[0].deliveries.len(), 1);
}

/// One worker thread, a topic that loops under load, another topic with a good plugin.
#[tokio::test]
async fn a_plugin_that_never_returns_delays_no_other_topic() {
    let mut world = moody_with("park", World::with(endless())).await;
    let config = json!({
        "plugin": {"name": "moody", "version": "1"},
        "to": {"destinations": {"good": {"queue": "q"}}},
    });
    world.subscribe("calm", "moody", config);
    world.plan("calm", events(&["warm"])).await;
    let looping: Vec<_> = (0..endless().binding_runs_max)
        .map(|_| {
            let (host, request) = (
                Arc::clone(&world.host),
                world.request("orders", events(&["loop"])),
            );
            tokio::spawn(async move { host.plan(request).await })
        })
        .collect();
    tokio::task::yield_now().await;
    for _ in 0..20 {
        let plans = world.plan("calm", events(&["ok"; 16])).await;
        assert!(plans.iter().all(|plan| plan.deliveries.len() == 1));
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let running = world.metric("millrace_plugin_instances{state=\"running\"}");
    assert!(running > 0, "the plugin does loop");
    for task in looping {
        assert!(!task.is_finished(), "the calm topic waited for a loop");
        task.abort();
    }
}

#[tokio::test]
async fn too_many_waiting_plans_are_refused_as_overloaded() {
    let limits = Limits {
        binding_runs_max: 1,
        binding_waiting_max: 2,
        binding_wait_max: Duration::from_millis(50),
        instances_max: 8,
        ..Limits::default()
    };
    let world = moody_with("park", World::with(limits)).await;
    let tasks: Vec<_> = (0..8)
        .map(|_| {
            let (host, request) = (
                Arc::clone(&world.host),
                world.request("orders", events(&["loop"])),
            );
            tokio::spawn(async move { host.plan(request).await })
        })
        .collect();
    let mut overloaded = 0;
    for task in tasks {
        overloaded += usize::from(matches!(task.await.unwrap(), Err(PlanError::Overloaded)));
    }
    assert!(
        (5..=7).contains(&overloaded),
        "{overloaded} of 8 were refused"
    );
    assert_eq!(
        world.plan("orders", events(&["ok"])).await[0]
            .deliveries
            .len(),
        1,
        "the next request is served"
    );
}

#[tokio::test]
async fn a_plan_that_is_given_up_leaves_nothing_behind() {
    let limits = Limits {
        binding_runs_max: 1,
        instances_max: 4,
        ..endless()
    };
    let world = moody_with("park", World::with(limits)).await;
    for _ in 0..20 {
        let plan = world.try_plan("orders", events(&["loop"]));
        assert!(
            tokio::time::timeout(Duration::from_millis(10), plan)
                .await
                .is_err(),
            "it loops"
        );
    }
    assert_eq!(
        world.plan("orders", events(&["ok"])).await[0]
            .deliveries
            .len(),
        1
    );
}

fn binding(version: &PluginVersion) -> PluginBinding {
    serde_json::from_value(json!({"name": version.name, "version": version.version})).unwrap()
}

#[tokio::test]
async fn refused_configurations_come_with_pointers() {
    let mut world = World::new();
    let version = world.push("stern", fixture("refuses_configuration")).await;
    let Err(ConfigureError::Refused(problems)) = world
        .host
        .configure(Arc::clone(&version), binding(&version), Vec::new())
        .await
    else {
        panic!("must be refused");
    };
    assert_eq!(
        (problems[0].pointer.as_str(), problems[0].detail.as_str()),
        ("/limit", "too large")
    );
}

#[tokio::test]
async fn a_plugin_that_loops_in_configure_fails_there_and_parks_its_events() {
    let mut world = World::with(Limits {
        start_time_max: Duration::from_millis(50),
        ..Limits::default()
    });
    let version = world.push("slow", fixture("loop_in_configure")).await;
    let failed = world
        .host
        .configure(Arc::clone(&version), binding(&version), Vec::new())
        .await;
    assert!(
        matches!(failed, Err(ConfigureError::Failed(_))),
        "{failed:?}"
    );
    world.queue("q");
    world.subscribe(
        "orders",
        "slow",
        json!({"plugin": {"name": "slow", "version": "1"}, "to": {"queue": "q"}}),
    );
    let plans = world.plan("orders", events(&["a", "b"])).await;
    assert_eq!(parked(&plans[0]), "plugin_timeout");
    assert_eq!(parked(&plans[1]), "plugin_timeout");
}

#[tokio::test]
async fn a_component_that_cannot_be_had_is_not_the_events_fault() {
    let mut world = moody("park").await;
    let version = Arc::clone(world.catalog.plugins.values().next().unwrap());
    let lost = PluginVersion {
        digest: "sha256:00".into(),
        version: "2".into(),
        ..(*version).clone()
    };
    world
        .catalog
        .plugins
        .insert((lost.name.clone(), "2".into()), Arc::new(lost));
    world.subscribe(
        "orders",
        "lost",
        json!({"plugin": {"name": "moody", "version": "2"}, "to": {"queue": "q"}}),
    );
    assert!(matches!(
        world.try_plan("orders", events(&["a"])).await,
        Err(PlanError::Unavailable(_))
    ));
}

/// Sixty-four events that all trap, and as many that all loop: everyone fails, in bounded time.
#[tokio::test]
async fn a_batch_of_nothing_but_poison_ends() {
    let limits = Limits {
        isolation_time_max: Duration::from_millis(300),
        instances_max: 8,
        ..Limits::default()
    };
    let world = moody_with("park", World::with(limits)).await;
    for kind in ["trap", "loop"] {
        let plans = world.plan("orders", events(&[kind; 128])).await;
        assert!(plans.iter().all(|plan| plan.parked.len() == 1), "{kind}");
    }
}
