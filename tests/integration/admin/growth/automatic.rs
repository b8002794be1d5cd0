//! Clusters whose groups and resources the controller places by itself.

use std::thread;

use millrace_tests::{Broker, Client, Cluster, Groups, eventually};
use serde_json::json;

use super::{BALANCING, TIMEOUT};
use crate::scene::{
    consume, get, numbered, post_all, queue, queue_with, ready, relocate, subscribe, three_groups,
    topic,
};

pub(super) fn balanced() -> Broker {
    let broker = three_groups();
    broker
        .client()
        .post(BALANCING, &json!({"groups": 3}))
        .expect(200);
    broker
}

pub(super) fn group(client: &Client, resource: &str) -> u64 {
    get(client, resource)["group"].as_u64().unwrap()
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn a_new_cluster_gets_groups_as_nodes_join() {
    let mut cluster = Cluster::start_with(3, Groups::Automatic);
    // A node leads one group for two cores, and those of the harness count at most three.
    for nodes in [3, 4] {
        if nodes == 4 {
            cluster.join(4, 2);
        }
        eventually("the groups", TIMEOUT, || {
            cluster.client(1).get("/v1/cluster/plan").json()["balancing"]["groups"] == nodes
        });
        let plan = cluster.wait_until_placed(1);
        let groups = &plan["groups"].as_array().unwrap()[1..];
        assert_eq!(groups.len(), nodes, "{plan}");
        assert!(
            groups
                .iter()
                .all(|it| it["nodes"].as_array().unwrap().len() == 3)
        );
    }
}

#[test]
fn every_node_with_balance_is_balanced_when_it_is_ready() {
    let mut cluster = Cluster::start_with(0, Groups::Balanced);
    // The last node to start founds the cluster.
    for node in [1, 2] {
        cluster.spawn_new(node, &[1, 2, 3]);
        cluster.node(node).try_listen().unwrap();
    }
    cluster.use_groups(Groups::Fixed(2));
    cluster.spawn_new(3, &[1, 2, 3]);
    for node in [1, 2] {
        cluster.node(node).get_ready();
        let plan = get(&cluster.client(node), "cluster/plan");
        assert!(plan["balancing"].is_object(), "{plan}");
    }
}

#[test]
fn balance_applies_to_existing_data_once_and_needs_format_2() {
    let mut broker = Broker::start_with(|it| it.use_groups(Groups::Fixed(2)));
    let groups = |it: &Broker| get(&it.client(), "cluster/plan")["balancing"]["groups"].take();
    assert!(groups(&broker).is_null());
    broker.kill();
    // The stored number counts.
    broker.set("MILLRACE_GROUPS", "1");
    broker.set("MILLRACE_BALANCE", "true");
    broker.restart();
    assert_eq!(groups(&broker), 2);
    let more = json!({"groups": 3});
    broker.client().post(BALANCING, &more).expect(200);
    broker.kill_and_restart();
    assert_eq!(groups(&broker), 3, "the operator's later choice stays");
    broker.kill();
    broker.set("MILLRACE_FORMAT_VERSION_MAX", "1");
    assert!(broker.try_restart().is_err());
    assert!(broker.log().contains("balancing needs format 2"));
}

#[test]
fn a_removed_node_cannot_turn_balancing_on() {
    let mut cluster = Cluster::start_with(3, Groups::Fixed(1));
    assert!(cluster.node(3).stop().success());
    cluster.wait("the removal", |it| {
        it.command(1, &["remove", "3"]).is_ok().then_some(())
    });
    cluster.node(3).set("MILLRACE_BALANCE", "true");
    cluster.node(3).spawn();
    cluster.node(3).try_listen().unwrap();
    eventually("the node to learn of it", TIMEOUT, || {
        let response = cluster.client(3).get("/readyz");
        response.text().contains("was removed")
    });
    thread::sleep(std::time::Duration::from_secs(1));
    assert!(get(&cluster.client(1), "cluster/plan")["balancing"].is_null());
}

#[test]
fn separated_resources_come_together_when_a_feature_needs_it() {
    let broker = balanced();
    let client = broker.client();
    assert!(
        !get(&client, "cluster/plan")
            .to_string()
            .contains("too few replicas")
    );
    for (name, to) in [("small", 2), ("dead", 3), ("other", 3)] {
        queue(&client, name);
        relocate(&client, &json!({"queue": name, "group": to}));
    }
    topic(&client, "t");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "small"}}));
    let config = json!({"max_entries": 1, "dead_letter": {"queue": "dead", "max_receives": 1}});
    client.update("/v1/queues/small", &config);
    post_all(&client, "topics/t", None, [numbered(1)]);
    client
        .post("/v1/topics/t/messages", &json!(2))
        .refused(429, "queue_full");

    for request in [
        json!({"topic": "t", "group": 2}),
        json!({"queue": "dead", "group": 2}),
    ] {
        relocate(&client, &request);
    }
    assert_eq!(
        ["topics/t", "queues/small", "queues/other"].map(|it| group(&client, it)),
        [2, 2, 3]
    );
    consume(&client, "small", 1);

    queue_with(&client, "tx", &json!({"transactions": {}}));
    topic(&client, "new");
    let mut event = numbered(3);
    event["deduplicationid"] = "once".into();
    post_all(&client, "queues/other", None, [event.clone()]);
    let messages = [
        json!({"topic": "t"}),
        json!({"topic": "new"}),
        json!({"queue": "other"}),
    ]
    .map(|to| json!({"to": to, "event": event}));
    client
        .post("/v1/queues/tx/transactions", &json!({"messages": messages}))
        .expect(201);
    client
        .post("/v1/queues/tx/transactions/1/commit", &json!({}))
        .expect(200);
    assert_eq!(["small", "other"].map(|it| ready(&client, it)), [1, 1]);
}

#[test]
#[ignore = "needs several MiB/s of load; run by tests/run --long spread"]
fn load_moves_a_topic_with_its_queue_and_adds_partitions() {
    let broker = balanced();
    let client = broker.client();
    for (name, config) in [
        ("free", json!({})),
        ("limited", json!({"max_entries": 9_000})),
    ] {
        client.create(
            &format!("/v1/topics/{name}"),
            &json!({"retention_bytes": 0}),
        );
        queue_with(&client, name, &config);
        subscribe(&client, name, "s", &json!({"to": {"queue": name}}));
    }
    let load = |to: &str, queue: &str| {
        post_all(
            &client,
            to,
            None,
            (0..1_000).map(|it| {
                let mut event = numbered(it);
                event["data"] = "x".repeat(2_000).into();
                event
            }),
        );
        client
            .post(&format!("/v1/queues/{queue}/purge"), &json!({}))
            .expect(200);
    };
    eventually("a move", TIMEOUT, || {
        load("topics/free", "free");
        load("topics/limited", "limited");
        group(&client, "topics/free") != 1
    });
    eventually("its end", TIMEOUT, || {
        get(&client, "cluster/plan")["moves"] == json!([])
    });
    assert_eq!(
        [
            "topics/free",
            "queues/free",
            "topics/limited",
            "queues/limited"
        ]
        .map(|it| group(&client, it)),
        [2, 2, 1, 1]
    );
    // Keeps the queue in its group, since a queue that has moved rests for ten minutes.
    queue_with(&client, "tx", &json!({"transactions": {}}));
    queue_with(&client, "hot", &json!({"max_partitions": 2}));
    eventually("a partition", TIMEOUT, || {
        load("queues/hot", "hot");
        get(&client, "queues/hot")["partitioning"].is_object()
    });
    client.update(
        "/v1/queues/hot",
        &json!({"max_partitions": 2, "wait_seconds": 1}),
    );
}

#[test]
#[ignore = "needs several MiB/s of load; run by tests/run --long spread"]
fn an_idle_shared_queue_does_not_keep_busy_topics_together() {
    let broker = balanced();
    let client = broker.client();
    let names = ["red", "green"];
    queue(&client, "audit");
    for name in names {
        let config = json!({"retention_bytes": 0});
        client.create(&format!("/v1/topics/{name}"), &config);
        let config = json!({"max_entries": 10, "overflow": "drop_oldest"});
        queue_with(&client, name, &config);
        subscribe(&client, name, "s", &json!({"to": {"queue": name}}));
        let idle = json!({"to": {"queue": "audit"}, "filter": {"tags": ["rare"]}});
        subscribe(&client, name, "audit", &idle);
    }
    let mut event = numbered(1);
    event["data"] = "x".repeat(500_000).into();
    eventually("the topics are apart", TIMEOUT, || {
        let groups = names.map(|name| {
            let topic = format!("topics/{name}");
            post_all(&client, &topic, None, [event.clone()]);
            group(&client, &topic)
        });
        groups[0] != groups[1]
    });
}
