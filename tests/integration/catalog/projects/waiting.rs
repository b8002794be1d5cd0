//! An apply that meets another project's change gets a verdict on the routing that results.

use std::io::{BufRead as _, BufReader, Read as _};

use millrace_tests::{Broker, assert_contains, assert_contains_all};
use serde_json::json;

use super::lookups::customers;
use super::{Checkout, publish_orders, totals};

const PLATFORM: &str = "project: platform
topics: {orders: {}, public: {}, other: {}}
subscriptions:
  orders/public: {jq: 'RULE', to: {topic: public}}
";
const SUPPORT: &str = "project: support
queues: {desk: {}}
subscriptions:
  public/desk: {jq: 'RULE', to: {queue: desk}}
";

/// Returns the projects `platform` and `support`. The first renames a field in change 3, a canary.
fn rename_on_trial() -> (Broker, Checkout, Checkout) {
    let (broker, platform) = Checkout::applied(&PLATFORM.replace("RULE", "{total}"));
    let support = Checkout::new(broker.url(), &SUPPORT.replace("RULE", "."));
    support.run("apply").ok();
    publish_orders(&broker.client(), totals(0..300));

    let renamed = PLATFORM.replace("RULE", "{amount: .total}");
    platform.edit(&(renamed + "rollout: {mode: canary}"));
    platform.run("apply --wait 0").exits(4);
    (broker, platform, support)
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn an_apply_that_has_waited_plans_again() {
    for (ending, code, phrase) in [("promote", 3, "outage"), ("rollback", 0, "deployed")] {
        let (broker, platform, support) = rename_on_trial();
        let reader = SUPPORT.replace("RULE", "select(.total > 100)");
        support.edit(&reader.replace("desk: {}", "desk: {delay_seconds: 9}"));

        let mut apply = support.command("apply --now --output json").spawn();
        let mut notes = BufReader::new(apply.stderr.take().unwrap());
        let mut lines = notes.by_ref().lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains("waiting, because change 3")));

        // The old rule must not meet the queue's new delay meanwhile.
        let delay = || broker.client().read("/v1/queues/desk")["delay_seconds"].clone();
        assert_eq!(delay(), 0);
        platform.run(ending).ok();

        let output = apply.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(code));
        assert_contains(&String::from_utf8(output.stdout).unwrap(), phrase);
        assert!(lines.any(|line| line.contains("planning again, because change 3")));
        assert_eq!(delay(), if code == 0 { 9 } else { 0 });
    }
}

#[test]
fn a_push_that_has_waited_plans_again() {
    let (broker, platform) = Checkout::applied(&PLATFORM.replace("RULE", "{total}"));
    let support = Checkout::new(
        broker.url(),
        &SUPPORT.replace("'RULE'", "'.', lookups: [plans]"),
    );
    support.write("plans.csv", customers(20));
    support.run("lookup push plans plans.csv --key id").ok();
    support.run("apply").ok();
    platform.edit(&(PLATFORM.replace("RULE", ".") + "rollout: {mode: canary}"));
    platform.run("apply --wait 0").exits(4);

    support.write("plans.csv", customers(21));
    let mut push = support
        .command("lookup push plans plans.csv --deploy")
        .spawn();
    let mut lines = BufReader::new(push.stderr.take().unwrap()).lines();
    let mut await_note = |phrase| lines.any(|line| line.unwrap().contains(phrase));
    assert!(await_note("waiting, because change 3"));

    platform.run("promote").ok();
    assert!(await_note("planning again, because change 3"));
    assert!(push.wait_with_output().unwrap().status.success());
    assert_eq!(broker.client().read("/v1/changes/4")["state"], "promoted");
}

#[test]
fn a_change_is_refused_if_another_has_ended_on_its_paths_since_the_review() {
    let (broker, platform, _support) = rename_on_trial();
    let client = broker.client();
    let review = || {
        let members = json!([{"topic": "public", "subscription": "desk"}]);
        let body = json!({"requests": [], "review": {"members": members}});
        client.invoke("/v1/dry-run", &body)["verdict"]["revision"].clone()
    };
    let open = |topic: &str, reviewed: &serde_json::Value| {
        let config = json!({"to": {"queue": "desk"}});
        let members = json!([{"topic": topic, "subscription": "added", "config": config}]);
        client.post(
            "/v1/changes",
            &json!({"members": members, "reviewed": reviewed}),
        )
    };

    let outdated = review();
    platform.run("promote").ok();
    let refusal = open("public", &outdated);
    assert_eq!(refusal.status, 412);
    assert_contains_all(&refusal.text(), &["/reviewed", "change 3"]);

    open("other", &outdated).expect(201);
    open("public", &review()).expect(201);
}
