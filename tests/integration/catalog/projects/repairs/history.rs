//! Redos whose routing has lost a queue, a topic or a table since, or is from format 6.

use millrace_tests::{Broker, Client, Cluster, Setting, assert_contains};
use serde_json::json;

use super::{by_size, fields, follow};
use crate::catalog::projects::redos::{TO_A, TO_B, assert_unknown, await_ready, force, redo};
use crate::catalog::projects::{Checkout, change_by_hand, publish_kind, routed};
use crate::scene::audit;

#[test]
fn a_redo_needs_no_topic_or_queue_that_the_mistake_has_used() {
    let detour = ["orders/s: {to: {topic: next}}", "next/s: {to: {queue: c}}"];
    let (broker, project) = Checkout::applied(&routed(&[TO_A]));
    let client = broker.client();
    force(&project, &routed(&detour));
    publish_kind(&client, "order", 3);
    project.run("rollback").ok();
    client.delete("/v1/topics/next?cascade=true").expect(204);
    client.delete("/v1/queues/c").expect(204);

    let results = redo(&project, "2");
    assert_unknown(&results, "queue_deleted", 3);
    follow(&project, &results, "--include-consumed");
    assert_eq!(fields(&client, "a", "total"), json!([0, 1, 2]));
}

#[test]
fn a_redo_takes_the_record_for_a_table_that_was_deleted() {
    let rule = r#"to(lookup("tiers"; "all"))"#;
    let subscription =
        format!("orders/s: {{jq: '{rule}', lookups: [tiers], destinations: {{one: a, two: b}}}}");
    let file = routed(&[&subscription]) + "lookups: {tiers: {file: tiers.json}}";
    let broker = Broker::start();
    let client = broker.client();
    let project = Checkout::new(broker.url(), &file);
    for tier in ["two", "one"] {
        project.write("tiers.json", json!({"all": tier}).to_string());
        project.run("apply --now").ok();
    }
    publish_kind(&client, "order", 3);
    let wrong =
        client.read("/v1/topics/orders/subscriptions/s")["plugin"]["lookups"]["tiers"].take();
    project.run("rollback").ok();
    let path = format!("/v1/lookups/tiers/versions/{}", wrong.as_str().unwrap());
    client.delete(&path).expect(204);

    assert_eq!(redo(&project, "")["changed"], 3);
    await_ready(&client, [0, 3, 0]);
}

#[test]
fn a_redo_takes_the_events_of_a_canary_by_hand_that_got_the_mistake() {
    let (broker, project) = Checkout::applied(&routed(&[&by_size(9_999, ".")]));
    let client = broker.client();
    let deploy = r#"plugin deploy --on orders/size --jq to("large") --steps 50,100"#;
    project.run(deploy).ok();
    publish_kind(&client, "order", 40);

    assert_contains(
        &project.run("redo 1 --from 1").exits(1).stderr,
        "is on trial",
    );
    project.run("plugin rollback orders/size").ok();
    let results = redo(&project, "--on orders/size --from 1");
    assert_eq!(results["unknown"], json!([]));
    await_ready(&client, [40, 0, 0]);
}

#[test]
fn a_redo_follows_edits_by_hand_that_format_6_has_stored() {
    let mut broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "6")]);
    let project = Checkout::new(broker.url(), &routed(&[&by_size(3, ".")]));
    project.run("apply").ok();
    let client = broker.client();
    force(&project, &routed(&[&by_size(9, ".")]));
    publish_kind(&client, "order", 6);
    let path = "/v1/topics/orders/subscriptions/size";
    let mut plugin = client.read(path)["plugin"].take();
    for (old, new) in [("| .", "| .tag = 1"), ("> 9", "> 3")] {
        plugin = serde_json::from_str(&plugin.to_string().replace(old, new)).unwrap();
        change_by_hand(&client, path, &json!({"plugin": plugin}));
        publish_kind(&client, "order", 6);
    }

    broker.set("MILLRACE_FORMAT_VERSION_MAX", "7");
    let client = broker.kill_and_restart();
    let project = Checkout::new(broker.url(), "");
    assert_eq!(redo(&project, "2 --mistake")["changed"], 4);
    await_ready(&client, [12, 6, 0]);
    audit(&mut broker);
}

#[test]
fn a_redo_finds_its_routing_after_more_edits_than_format_6_kept() {
    let reader = "next/s: {jq: '.tag = 1', to: {queue: a}}";
    let file = |kind: &str| {
        let feeder =
            format!("orders/on: {{filter: {{match: {{type: [{kind}]}}}}, to: {{topic: next}}}}");
        routed(&[&feeder, reader, TO_B])
    };
    let (broker, project) = Checkout::applied(&file("ordr"));
    let client = broker.client();
    publish_kind(&client, "order", 3);
    force(&project, &file("order"));
    force(&project, &file("order").replace(".tag = 1", ".tag = 2"));

    // Each change writes each of its members twice.
    client.create("/v1/topics/busy", &json!({}));
    for queue in ["b", "c", "b"] {
        let members = (0..400).map(|number| {
            let config = json!({"to": {"queue": queue}});
            json!({"topic": "busy", "subscription": format!("s{number}"), "config": config})
        });
        let change = json!({"members": Vec::from_iter(members)});
        client.post("/v1/changes", &change).expect(201);
    }

    assert_eq!(redo(&project, "2")["unknown"], json!([]));
    assert_eq!(fields(&client, "a", "tag"), json!([2, 2, 2]));
}

#[test]
fn a_redo_at_format_6_works_through_every_node() {
    let held = || vec![("MILLRACE_FORMAT_VERSION_MAX".to_owned(), "6".to_owned())];
    let setting = Setting {
        environment: (1..=3).map(|node| (node, held())).collect(),
        ..Setting::default()
    };
    let cluster = Cluster::start_on(3, setting);

    // Two of the nodes forward their corrections to the leader.
    for (url, corrected) in cluster.urls().iter().zip(1..) {
        let client = Client::retrying(url);
        let project = Checkout::new(url, &routed(&[TO_A]));
        project.run("apply").ok();
        force(&project, &routed(&[TO_B]));
        publish_kind(&client, "order", 1);
        project.run("rollback").ok();

        assert_eq!(project.json("redo --wait 60", 0)["changed"], 1);
        await_ready(&client, [corrected, 0, 0]);
    }
}

#[test]
fn a_mistake_is_redone_after_the_rollback_of_an_older_change() {
    let tagged = |queue: &str| format!("orders/s: {{jq: '.tag = 1', to: {{queue: {queue}}}}}");

    for arguments in ["3 --mistake", "4 --fix"] {
        let (broker, project) = Checkout::applied(&routed(&[TO_A]));
        let client = broker.client();
        force(&project, &routed(&[&tagged("a")]));
        force(&project, &routed(&[&tagged("b")]));
        publish_kind(&client, "order", 3);
        force(&project, &routed(&[&tagged("a")]));
        project.run("rollback 2").ok();

        let results = redo(&project, arguments);
        assert_eq!(results["changed"], 3, "{results}");
        await_ready(&client, [3, 0, 0]);
    }
}
