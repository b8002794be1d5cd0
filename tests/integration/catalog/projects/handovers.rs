//! At format 5, an apply of several routing changes lets no event fall between its writes.

use millrace_tests::{Client, assert_contains, assert_contains_all};
use serde_json::{Value, json};

use super::{Checkout, publish_orders, totals, writes};
use crate::scene::{counter, receive};

const CANARY: &str = "rollout: {steps: [10, 100]}";

/// Gives each subscription of `orders` a list of types, and the queue of its own name.
pub(super) fn by_type(subscriptions: &[(&str, &str)]) -> String {
    let mut file = "project: p\ntopics: {orders: {}}\nqueues: {a: {}, b: {}, c: {}, d: {}}\n\
                    subscriptions:\n"
        .to_owned();
    for (name, types) in subscriptions {
        let filter = format!("{{match: {{type: [{types}]}}}}");
        file += &format!("  orders/{name}: {{filter: {filter}, to: {{queue: {name}}}}}\n");
    }
    file
}

/// Publishes 200 events of the type `order`, and counts the new messages in `a` and `b`.
pub(super) fn arrivals(client: &Client) -> [u64; 2] {
    let ready = || ["a", "b"].map(|queue| counter(client, queue, "ready"));
    let before = ready();
    publish_orders(client, totals(0..200));
    let after = ready();
    [after[0] - before[0], after[1] - before[1]]
}

/// Returns the subscriptions that an apply has written or deleted, in their order.
fn written(report: &Value) -> Vec<&str> {
    let steps = report["done"].as_array().unwrap().iter();
    steps
        .filter_map(|step| Some(step.as_str()?.split_once(" subscription ")?.1))
        .collect()
}

#[test]
fn siblings_that_hand_a_type_over_switch_and_the_taker_goes_first() {
    let in_a = by_type(&[("a", "x, order"), ("b", "y")]);
    let in_b = by_type(&[("a", "x"), ("b", "y, order")]);
    let (broker, project) = Checkout::applied_at_format_5(&in_a);
    let client = broker.client();
    assert_eq!(arrivals(&client), [200, 0]);

    for (file, order, expected, why) in [
        (&in_b, ["orders/b", "orders/a"], [0, 200], "the same events"),
        (&in_a, ["orders/a", "orders/b"], [200, 0], "it restores"),
    ] {
        project.edit(file);
        let phrases = ["not atomic", &format!("switch, because {why}"), "waits for"];
        assert_contains_all(&project.run("plan").ok(), &phrases);
        assert_eq!(written(&project.json("apply --wait 0", 0)), order);
        assert_eq!(arrivals(&client), expected);
    }
}

#[test]
fn a_chain_of_handovers_is_written_from_its_end_even_without_events() {
    let (_broker, project) =
        Checkout::applied_at_format_5(&by_type(&[("a", "w, x"), ("b", "y"), ("c", "z")]));
    project.edit(&by_type(&[("a", "w"), ("b", "x"), ("c", "y"), ("d", "z")]));

    let order = ["orders/d", "orders/c", "orders/b", "orders/a"];
    assert_eq!(written(&project.json("apply", 0)), order);
}

#[test]
fn backtests_show_which_expression_gains_events() {
    let file = |limit: u32| {
        format!(
            "{}  orders/a: {{jq: 'select(.total < {limit})', to: {{queue: a}}}}
  orders/b: {{jq: 'select(.total >= {limit})', to: {{queue: b}}}}",
            by_type(&[])
        )
    };
    let (broker, project) = Checkout::applied_at_format_5(&file(20));
    project.edit(&file(10));
    assert_contains(&project.run("plan").ok(), "first apply what each gains");

    publish_orders(&broker.client(), totals(0..30));
    assert_eq!(written(&project.json("apply", 0)), ["orders/b", "orders/a"]);
    project.edit(&file(20));
    assert_eq!(written(&project.json("apply", 0)), ["orders/a", "orders/b"]);
}

#[test]
fn a_change_whose_events_meet_no_other_keeps_its_canary() {
    let (broker, project) = Checkout::applied_at_format_5(&by_type(&[("a", "order"), ("b", "y")]));
    publish_orders(&broker.client(), totals(0..200));
    project.edit(&by_type(&[("a", "order, x"), ("b", "y, z")]));

    let plan = project.run("plan").ok();
    assert_contains(&plan, "rollout: canary 10 %");
    assert!(!plan.contains("not atomic"), "{plan}");
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn nothing_is_deleted_or_narrowed_until_the_trial_that_takes_over_is_promoted() {
    let merged = by_type(&[("b", "y, order")]);
    let moved = by_type(&[("a", "x"), ("b", "y, order")]);
    for (file, last_exit) in [(merged, 0), (moved, 4)] {
        let (broker, project) =
            Checkout::applied_at_format_5(&by_type(&[("a", "x, order"), ("b", "y")]));
        let client = broker.client();
        let assert_untouched = |line: &str, exit: i32| {
            let report = project.json(line, exit);
            assert_eq!(report["remaining"], json!(["subscription/orders/a"]));
            assert_eq!(arrivals(&client)[0], 200);
        };

        project.edit(&(file + CANARY));
        assert_untouched("apply --wait 0", 4);
        assert_untouched("apply --wait 0", 4);
        project.run("plugin rollback orders/b").ok();
        assert_untouched("apply", 3);
        assert_untouched("apply --wait 0 --overwrite subscription/orders/b", 4);

        project.run("plugin promote orders/b").ok();
        let report = project.json("apply --wait 0", last_exit);
        assert_eq!(written(&report), ["orders/a"]);
        assert_eq!(arrivals(&client)[1], 200);
    }
}

#[test]
fn an_exchange_of_types_is_refused_as_a_trial_and_noted_as_a_switch() {
    let (broker, project) = Checkout::applied_at_format_5(&by_type(&[("a", "x"), ("b", "y")]));
    let exchanged = by_type(&[("a", "y"), ("b", "x")]);
    let before = writes(&broker.client());

    project.edit(&(exchanged.clone() + CANARY));
    assert_contains(&project.run("apply").exits(3).stderr, "exchanges events");
    assert_eq!(writes(&broker.client()), before);

    project.edit(&exchanged);
    assert_contains(&project.run("apply").ok(), "first apply what each gains");
}

#[test]
fn an_exchange_between_expressions_is_refused_as_a_trial() {
    let file = |first: u32, second: u32| {
        format!(
            "{}  orders/a: {{jq: 'select(.total == {first})', to: {{queue: a}}}}
  orders/b: {{jq: 'select(.total == {second})', to: {{queue: b}}}}\n{CANARY}",
            by_type(&[])
        )
    };
    let (broker, project) = Checkout::applied_at_format_5(&file(0, 1));
    project.edit(&file(1, 0));
    assert_contains(&project.run("plan").exits(3).stderr, "exchanges events");

    publish_orders(&broker.client(), totals(0..2));
    assert_contains(&project.run("plan").exits(3).stderr, "exchanges events");
}

#[test]
fn new_topics_in_a_path_get_their_subscriptions_before_their_events() {
    let file = |first: &str, second: &str| {
        format!(
            "project: p\ntopics: {{orders: {{}}, {first}: {{}}, {second}: {{}}}}
queues: {{a: {{dead_letter: {{queue: b, max_receives: 3}}}}, b: {{}}}}
subscriptions:
  orders/out: {{to: {{topic: {first}}}}}
  {first}/on: {{to: {{topic: {second}}}}}
  {second}/a: {{to: {{queue: a}}}}"
        )
    };
    let (broker, project) = Checkout::applied_at_format_5(&file("old1", "old2"));
    project.edit(&file("t1", "t2"));

    let report = project.json("apply", 0);
    assert_eq!(written(&report)[..3], ["t2/a", "t1/on", "orders/out"]);
    assert_eq!(arrivals(&broker.client()), [200, 0]);
    project.assert_in_sync();
}

#[test]
fn a_redaction_stays_while_a_trial_postpones_the_deletion_of_its_reader() {
    let file = |admission: &str, reader: &str, queue: &str| {
        format!(
            "project: p\ntopics: {{orders: {{{admission}}}, other: {{}}}}
queues: {{a: {{}}, b: {{}}}}
subscriptions: {{other/s: {{to: {{queue: {queue}}}, {CANARY}}}, {reader}}}"
        )
    };
    let partner = "orders/partner: {to: {queue: a}}";
    let (broker, project) =
        Checkout::applied_at_format_5(&file("admission: {jq: 'del(.card)'}", partner, "a"));
    let client = broker.client();

    // It cannot wait for its own trial.
    project.edit(&file(CANARY, "", "a"));
    assert_contains(&project.run("apply").exits(3).stderr, "may end a redaction");

    project.edit(&file("", "", "b"));
    project.run("apply --wait 0").exits(4);
    publish_orders(&client, [json!({"card": 1})].into_iter());
    assert_eq!(receive(&client, "a", 1)[0]["event"]["data"], json!({}));

    project.run("plugin promote other/s").ok();
    project.run("apply").ok();
    project.assert_in_sync();
}
