//! What plans and the doctor say of the shapes of tables, of lost types, and of a `start`.

use millrace_tests::{Broker, assert_contains, assert_contains_all};
use serde_json::json;

use super::{Checkout, publish_kind, publish_orders, routed, totals};
use crate::scene::{counter, drain};

const LIMITS: &str = r#"project: shop
lookups: {accounts: {file: accounts.csv, types: {limit: number}}}
topics: {orders: {}}
queues: {ok: {}, review: {}}
subscriptions:
  orders/check:
    lookups: [accounts]
    jq: 'to(if .total > lookup("accounts"; "a1").limit then "review" else "ok" end)'
    destinations: {ok: ok, review: review}
"#;

#[test]
fn a_table_that_loses_a_column_in_use_gets_an_objection() {
    let broker = Broker::start();
    let client = broker.client();
    let project = Checkout::new(broker.url(), LIMITS);
    project.write("accounts.csv", "id,limit,owner\na1,10,ann\n");
    let shape = "key id, sorted as text; columns limit (number), owner (text)";
    let first_row = r#"first row "a1": {"limit":10,"owner":"ann"}"#;
    assert_contains_all(&project.run("apply").ok(), &[shape, first_row]);
    assert_contains_all(
        &project.run("lookup show accounts").ok(),
        &[shape, first_row],
    );
    publish_orders(&client, totals(1..21));
    assert_eq!(counter(&client, "review", "ready"), 10);

    // No rule reads the owner, so the changed outcomes are those of the new limit.
    project.write("accounts.csv", "id,limit\na1,15\n");
    assert_contains(&project.run("plan --upload").ok(), "lacks the column owner");

    project.edit(&LIMITS.replace(", types: {limit: number}", ""));
    let refused = project.run("apply").exits(3).text();
    let untyped = [
        "column limit as text instead of number",
        r#"limit (such as "15")"#,
    ];
    assert_contains_all(&refused, &untyped);
    for (form, count) in [("markdown", "1 warning about"), ("json", "warning_count")] {
        let posted = project
            .run(&format!("plan --output {form}"))
            .exits(3)
            .stdout;
        assert_contains(&posted, count);
        assert!(!posted.contains("such as"), "{posted}");
    }

    project.write("accounts.csv", "id,Limit\na1,15\n");
    let refused = project.run("apply").exits(3).text();
    assert_contains_all(&refused, &["lacks the column limit", "--accept reshaped"]);
    project.run("apply --now --accept reshaped").ok();
}

#[test]
fn the_table_before_a_restored_one_is_kept_for_the_next_rollback() {
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), LIMITS);
    let lookup = || broker.client().read("/v1/lookups/accounts");
    let mut versions = Vec::new();
    for limit in [1, 2, 3] {
        project.write("accounts.csv", format!("id,limit\na1,{limit}\n"));
        project.run("apply --now").ok();
        versions.push(lookup()["default_version"].clone());
    }
    broker.cli("rollback").ok();

    let restored = lookup();
    let kept = restored["previous_versions"].as_array().unwrap();
    assert_eq!(restored["default_version"], versions[1]);
    assert!(kept.contains(&versions[0]) && kept.contains(&versions[2]));
}

#[test]
fn ranges_of_addresses_find_their_most_specific_row() {
    let rule = r#"{net: lookup_floor("nets"; .ip | ip_number)}"#;
    let subscription = format!("orders/s: {{lookups: [nets], jq: '{rule}', to: {{queue: a}}}}");
    let lookups = "lookups: {nets: {file: nets.csv, value: name, types: {net: cidr}}}\n";
    let broker = Broker::start();
    let project = Checkout::new(broker.url(), &(routed(&[&subscription]) + lookups));
    let table = "net,name\n10.0.0.0/8,all\n10.1.0.0/16,office\n2001:db8::/32,six\n";
    project.write("nets.csv", table);
    project.run("apply").ok();

    let client = broker.client();
    let addresses = [
        "8.8.8.8",
        "10.0.0.1",
        "10.1.255.255",
        "10.2.0.0",
        "11.0.0.0",
        "2001:db8::7",
    ];
    publish_orders(&client, addresses.iter().map(|ip| json!({"ip": ip})));
    let found = Vec::from_iter(drain(&client, "a").iter().map(|data| data["net"].clone()));
    assert_eq!(
        json!(found),
        json!([null, "all", "office", "all", null, "six"])
    );
}

#[test]
fn the_plan_and_the_doctor_name_a_lost_type() {
    let file = |kind: &str| {
        let filter = format!("{{match: {{type: [placed, {kind}]}}}}");
        routed(&[&format!("orders/s: {{filter: {filter}, to: {{queue: a}}}}")])
    };
    let (broker, project) = Checkout::applied(&file("refunded"));
    let client = broker.client();
    let publish_both = || {
        publish_kind(&client, "refunded", 15);
        publish_kind(&client, "placed", 40);
    };
    publish_both();

    project.edit(&file("refund"));
    let plan = project.run("apply --now").ok();
    assert_contains(
        &plan,
        "would lose 15 events of topic orders: all 15 of type refunded",
    );
    publish_both();
    assert_contains(
        &project.run("doctor").stdout,
        "none of these events of topic orders",
    );
    assert_contains(&project.run("doctor").stdout, r#""refunded""#);

    project.run("rollback").ok();
    assert!(!project.run("doctor").stdout.contains("refunded"));
}

#[test]
fn a_plan_counts_what_a_start_sends() {
    let (broker, project) = Checkout::applied(&routed(&[]));
    publish_orders(&broker.client(), totals(0..100));

    let replay = "orders/s: {run: from_events, start: {sequence: 91}, to: {queue: a}}";
    project.edit(&routed(&[replay]));
    assert_contains(&project.run("plan").ok(), "it sends 10 messages");
    let plan = project.run("plan --output json").ok();
    let plan: String = plan.split_whitespace().collect();
    assert_contains(&plan, r#""gained":10,"#);
}
