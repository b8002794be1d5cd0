//! A rolled-back rule stays out until the file edits it.

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all};
use serde_json::json;

use super::handovers::{arrivals, by_type};
use super::lookups::{DEFINITION, customers, in_force};
use super::{Checkout, publish_orders, routed, totals};

const GOOD: &str = ".";
const BAD: &str = "select(.total < 50)";
const HALF: &str = "rollout: {mode: canary, share_percent: 50}\n";

/// Where a file has the rule that decides which orders reach the queue `a`.
#[derive(Clone, Copy, Debug)]
enum Shape {
    /// In a subscription that is deployed by itself.
    Alone,
    /// In a subscription before another topic.
    Chained,
    Admission,
}

const SHAPES: [Shape; 3] = [Shape::Alone, Shape::Chained, Shape::Admission];

impl Shape {
    /// Returns a file whose rule pins the table `customers`, with further subscriptions.
    fn file(self, rule: &str, others: &[&str]) -> String {
        let stage = format!("jq: '{rule}', lookups: [customers]");
        let own = match self {
            Self::Alone => format!("orders/a: {{{stage}, to: {{queue: a}}}}"),
            Self::Chained => {
                format!("orders/a: {{{stage}, to: {{topic: next}}}}, next/a: {{to: {{queue: a}}}}")
            }
            Self::Admission => "orders/a: {to: {queue: a}}".to_owned(),
        };

        let file = routed(&[&[own.as_str()], others].concat()) + DEFINITION;
        match self {
            Self::Admission => {
                file.replace("orders: {}", &format!("orders: {{admission: {{{stage}}}}}"))
            }
            _ => file,
        }
    }

    fn id(self) -> &'static str {
        match self {
            Self::Admission => "topic/orders",
            _ => "subscription/orders/a",
        }
    }
}

fn applied_with_table(file: &str) -> (Broker, Checkout) {
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), file);
    project.write("customers.csv", customers(20));
    project.run("apply").ok();
    (broker, project)
}

fn switch_to(project: &Checkout, file: &str) {
    project.edit(file);
    project.run("apply --now").ok();
}

fn orders_in_a(client: &Client) -> u64 {
    arrivals(client)[0]
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_rolled_back_rule_stays_out_whatever_else_the_file_edits() {
    let mail = "orders/mail: {jq: '{total}', to: {queue: b}}";
    let edited_mail = "orders/mail: {jq: '{card}', to: {queue: b}}";
    let added = "orders/added: {to: {queue: c}}";

    for shape in SHAPES {
        let (broker, project) = applied_with_table(&shape.file(GOOD, &[mail]));
        let client = broker.client();
        switch_to(&project, &shape.file(BAD, &[mail]));
        project.run("rollback").ok();

        let commits: [(&[&str], u32); 4] = [
            (&[edited_mail], 20),
            (&[mail, added], 20),
            (&[], 20),
            (&[mail], 21),
        ];
        let flag = format!("--overwrite {}", shape.id());
        for (others, rows) in commits {
            project.edit(&shape.file(BAD, others));
            project.write("customers.csv", customers(rows));
            for command in ["plan", "apply --now"] {
                let refusal = project.run(command).exits(3).stderr;
                assert_contains_all(&refusal, &["rolled back in change 2", &flag]);
            }
        }
        assert_eq!(orders_in_a(&client), 200, "{shape:?}");

        let retry = format!("apply --now --accept guard_exceeded {flag}");
        project.run(&retry).ok();
        assert_eq!(orders_in_a(&client), 50, "{shape:?}");
        project.assert_in_sync();
    }
}

#[test]
fn a_rolled_back_rule_that_is_fixed_or_reverted_lets_other_edits_pass() {
    let added = "orders/added: {to: {queue: b}}";
    for (rule, expected) in [(GOOD, 200), ("select(.total < 150)", 150)] {
        let shape = Shape::Chained;
        let (broker, project) = applied_with_table(&shape.file(GOOD, &[]));
        switch_to(&project, &shape.file(BAD, &[]));
        project.run("rollback").ok();

        switch_to(&project, &shape.file(rule, &[]));
        project.write("customers.csv", customers(21));
        switch_to(&project, &shape.file(rule, &[added]));
        assert_eq!(arrivals(&broker.client()), [expected, 200]);
    }
}

#[test]
fn an_edit_of_one_member_of_a_rolled_back_change_brings_the_others_along() {
    let (broker, project) = Checkout::applied(&by_type(&[("a", "x, order"), ("b", "y")]));
    switch_to(&project, &by_type(&[("a", "x"), ("b", "y, odrer")]));
    project.run("rollback").ok();

    project.edit(&by_type(&[("a", "x"), ("b", "y, order")]));
    assert_contains(&project.run("apply --now").ok(), "is applied again");
    assert_eq!(arrivals(&broker.client()), [0, 200]);
}

#[test]
fn a_rolled_back_addition_or_removal_stays_out() {
    let with_a = [("a", "order"), ("c", "x")];
    let with_b = [("b", "order"), ("c", "x")];
    let (broker, project) = Checkout::applied(&by_type(&with_a));
    switch_to(&project, &by_type(&with_b));
    project.run("rollback").ok();

    project.edit(&by_type(&[("b", "order"), ("c", "y")]));
    let refusal = project.run("apply --now").exits(3).stderr;
    assert_contains_all(&refusal, &["orders/a", "orders/b"]);
    assert_eq!(arrivals(&broker.client()), [200, 0]);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn another_table_is_an_edit_of_a_rolled_back_table() {
    for shape in SHAPES {
        let (broker, project) = applied_with_table(&shape.file(GOOD, &[]));
        let client = broker.client();
        let first = in_force(&client, "customers");
        project.write("customers.csv", customers(21));
        project.run("apply").ok();
        project.run("rollback").ok();

        project.edit(&shape.file(GOOD, &["orders/added: {to: {queue: b}}"]));
        project.run("apply").exits(3);
        assert_eq!(in_force(&client, "customers"), first);

        project.write("customers.csv", customers(22));
        project.run("apply").ok();
        project.assert_in_sync();
    }
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_rule_is_rolled_back_and_not_drift_after_two_rollbacks() {
    for shape in SHAPES {
        let (broker, project) = applied_with_table(&shape.file(GOOD, &[]));
        switch_to(&project, &shape.file("select(.total < 10)", &[]));
        switch_to(&project, &shape.file(BAD, &[]));
        project.run("rollback 3").ok();
        project.run("rollback 2").ok();

        let plan = project.json("plan", 3);
        assert_eq!(plan["kept"][0]["version"], "rolled_back", "{shape:?}");
        assert_eq!(plan["kept"][0]["drift"], json!(null));

        switch_to(&project, &shape.file("select(.total < 150)", &[]));
        assert_eq!(orders_in_a(&broker.client()), 150);
    }
}

#[test]
fn a_rolled_back_rule_stays_out_after_a_push_of_its_table() {
    let shape = Shape::Chained;
    let external = |rule, others| shape.file(rule, others).replace(DEFINITION, "");
    let (broker, project) = applied_with_table(&shape.file(GOOD, &[]));
    switch_to(&project, &external(BAD, &[]));
    project.run("rollback").ok();

    project.write("customers.csv", customers(21));
    project
        .run("lookup push customers customers.csv --deploy --now")
        .ok();
    project.edit(&external(BAD, &["orders/added: {to: {queue: b}}"]));
    project.run("apply --now").exits(3);
    assert_eq!(orders_in_a(&broker.client()), 200);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_trial_that_only_made_way_is_not_rolled_back() {
    for shape in SHAPES {
        let (broker, project) = applied_with_table(&shape.file(GOOD, &[]));
        project.edit(&(shape.file(BAD, &[]) + HALF));
        project.run("apply --wait 0").exits(4);

        // This is the first step of an apply that then stops.
        let reason = json!({"reason": "replaced by a newer file"});
        broker.client().invoke("/v1/changes/2/rollback", &reason);

        assert_eq!(project.json("plan", 0)["kept"], json!([]), "{shape:?}");
        project.run("apply --now").ok();
        assert_eq!(orders_in_a(&broker.client()), 50);
        project.assert_in_sync();
    }
}

#[test]
fn a_plan_notes_a_deletion_that_prevents_its_rollback() {
    let (_broker, project) = Checkout::applied(&routed(&["orders/s: {to: {queue: c}}"]));
    project.edit(&routed(&["orders/s: {to: {queue: a}}"]).replace(", b: {}, c: {}", ""));

    let plan = project.json("plan", 0);
    let changes = plan["changes"].as_array().unwrap().iter();
    let noted = changes.filter(|item| item["notes"].to_string().contains("`millrace rollback`"));
    assert_eq!(Vec::from_iter(noted.map(|item| &item["name"])), ["c"]);
}

#[test]
fn the_advice_on_an_exceeded_guard_avoids_its_rollback() {
    let file = |rule: &str| routed(&[&format!("orders/a: {{jq: '{rule}', to: {{queue: a}}}}")]);
    let (broker, project) = Checkout::applied(&file(GOOD));
    let client = broker.client();
    publish_orders(&client, totals(0..300));
    project.edit(&file("if .total < 20 then error else . end"));

    assert_contains(&project.run("apply").exits(3).stderr, "with `--now`");
    let accepted = project.run("plan --accept guard_exceeded").ok();
    assert_contains(&accepted, "the guard still rolls back");
    project.run("apply --accept guard_exceeded --now").ok();
    assert_eq!(orders_in_a(&client), 180);
}
