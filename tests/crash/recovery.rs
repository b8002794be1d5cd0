//! The disasters of the recovery runbook.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use millrace_model::log::command::{Adopt, CatalogUpdate};
use millrace_model::{Batch, GroupId, Name, Proposal, QueueConfig, QueueId, Revision, Timestamp};
use millrace_store::log::{Log, LogEntry, LogOptions};
use millrace_tests::{Broker, Client, Cluster, cli};
use serde_json::{Value, json};

use crate::growth::{run, zoned};
use crate::runbook::Runbook;
use crate::upgrade::files;
use crate::{alone, seed};

/// Topic `t` in group 1 delivers to the queues `q1` to `q3` in the groups 1 to 3.
fn fan_out(nodes: u64) -> Cluster {
    let cluster = Cluster::start_on(nodes, zoned());
    run(&cluster, 1, &["balance", "--groups", "3"]);
    cluster.wait_until_placed(1);
    let client = cluster.client(1);
    client.put("/v1/topics/t", &json!({})).expect(201);
    for group in ["1", "2", "3"] {
        let queue = format!("q{group}");
        client
            .put(&format!("/v1/queues/{queue}"), &json!({}))
            .expect(201);
        client
            .put(
                &format!("/v1/topics/t/subscriptions/{queue}"),
                &json!({"to": {"queue": queue}}),
            )
            .expect(201);
        run(&cluster, 1, &["move", &queue, group]);
    }
    cluster
}

/// Returns the status, or `None` if the node is dead.
fn publish(client: &Client, number: u64) -> Option<u16> {
    let (key, body) = (number.to_string(), format!("\"mark-{number}\""));
    let headers = [
        ("content-type", "application/json"),
        ("idempotency-key", &key),
    ];
    Some(
        client
            .call(
                "POST",
                "/v1/topics/t/messages",
                &headers,
                Some(body.as_bytes()),
            )
            .ok()?
            .status,
    )
}

fn publish_surely(cluster: &Cluster, client: &Client, number: u64) {
    cluster.wait("a publish", |_| {
        publish(client, number).filter(|it| *it == 200)
    });
}

fn marks(bytes: &[u8]) -> Vec<u64> {
    let pattern = regex::bytes::Regex::new(r#"mark-([0-9]+)""#).unwrap();
    pattern
        .captures_iter(bytes)
        .map(|it| str::from_utf8(&it[1]).unwrap().parse().unwrap())
        .collect()
}

/// The events that the log files of these nodes contain.
fn in_logs(cluster: &mut Cluster, nodes: &[u64]) -> BTreeSet<u64> {
    let logs = nodes
        .iter()
        .flat_map(|it| fs::read_dir(cluster.node(*it).data().join("log")).unwrap());
    logs.flat_map(|it| marks(&fs::read(it.unwrap().path()).unwrap_or_default()))
        .collect()
}

/// The events in a paginated list. Asserts that none appears twice.
fn listed(client: &Client, path: &str) -> BTreeSet<u64> {
    let (mut all, mut after) = (BTreeSet::new(), json!("0"));
    while let Some(next) = after.as_str() {
        let page = client
            .get(&format!("/v1/{path}?limit=1000&after={next}"))
            .with(200);
        assert!(
            marks(page.text().as_bytes())
                .into_iter()
                .all(|it| all.insert(it))
        );
        after = page.json()["next"].take();
    }
    all
}

/// Publishes one more event, and returns the other contents of the queues once all have it.
fn queues(cluster: &Cluster, client: &Client) -> [BTreeSet<u64>; 3] {
    publish_surely(cluster, client, u64::MAX);
    [1, 2, 3].map(|group| {
        cluster.wait("a delivery across groups", |_| {
            let mut all = listed(client, &format!("queues/q{group}/messages"));
            all.remove(&u64::MAX).then_some(all)
        })
    })
}

fn rescue(cluster: &mut Cluster, survivors: &[u64]) -> (Runbook, Value) {
    let mut book = Runbook::new();
    fs::create_dir(book.path("survivors")).unwrap();
    for node in survivors {
        cluster.node(*node).kill();
        std::os::unix::fs::symlink(
            cluster.node(*node).data(),
            book.path(&format!("survivors/{node}")),
        )
        .unwrap();
    }
    let before = files(&book.path("survivors"));
    book.follow("Lost majority");
    assert!(
        files(&book.path("survivors")) == before,
        "the sources are unchanged"
    );
    let report =
        serde_json::from_slice(&fs::read(book.path("rescue/report.json")).unwrap()).unwrap();
    (book, report)
}

/// Publishes until `victims` die, and returns when each event was acknowledged. The survivors are
/// frozen one after the other, so that their replicas end at different moments.
fn lose(cluster: &mut Cluster, victims: &[u64], survivors: &[u64]) -> BTreeMap<u64, u64> {
    let acknowledged = Mutex::new(BTreeMap::new());
    thread::scope(|scope| {
        for first in 0..6 {
            let (client, acknowledged) = (
                Client::new(&cluster.url(victims[first as usize % 3])),
                &acknowledged,
            );
            scope.spawn(move || {
                for number in (first..100_000).step_by(6) {
                    let Some(status) = publish(&client, number) else {
                        break;
                    };
                    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
                    acknowledged
                        .lock()
                        .unwrap()
                        .extend((status == 200).then_some((number, now)));
                }
            });
        }
        cluster.wait("some load", |_| {
            (acknowledged.lock().unwrap().len() > 500).then_some(())
        });
        for node in survivors {
            cluster.node(*node).signal("STOP");
            thread::sleep(Duration::from_millis(700));
        }
        victims.iter().for_each(|it| cluster.forget(*it));
    });
    acknowledged.into_inner().unwrap()
}

#[test]
fn five_nodes_lose_three_and_the_report_accounts_for_every_event() {
    let _alone = alone();
    let (mut cluster, mut nodes) = (fan_out(5), [1, 2, 3, 4, 5]);
    cluster
        .client(1)
        .post("/v1/cluster/balancing", &json!({"paused": true}))
        .expect(200);
    fastrand::Rng::with_seed(seed()).shuffle(&mut nodes);
    let (victims, survivors) = nodes.split_at(3);
    let acknowledged = lose(&mut cluster, victims, survivors);
    let (mut book, report) = rescue(&mut cluster, survivors);
    let client = book.client("three");
    let (queues, retained) = (
        queues(&cluster, &client),
        listed(&client, "topics/t/events"),
    );

    let mut on_disk = in_logs(&mut cluster, survivors);
    on_disk.retain(|it| acknowledged.contains_key(it));
    assert!(
        on_disk
            .iter()
            .all(|it| retained.contains(it) || queues.iter().any(|queue| queue.contains(it)))
    );

    let (home, mut undelivered) = (&report["groups"][1], 0);
    let until = home["until"]
        .as_str()
        .and_then(Timestamp::read)
        .unwrap_or_default();
    for (number, at) in acknowledged.iter().filter(|(it, _)| !retained.contains(it)) {
        // A group's clock can be slightly ahead of the wall clock.
        assert!(
            home["complete"] == false && at + 50 >= until.0,
            "{number} at {at}: {report:#}"
        );
    }
    for (queue, group) in queues
        .iter()
        .zip(1..)
        .filter(|(_, it)| !report["groups"][*it as usize]["node"].is_null())
    {
        let missing = retained.difference(queue).count() as u64 - 1;
        println!(
            "q{group} has {} events, and lacks {missing} of the topic's",
            queue.len()
        );
        undelivered += missing;
    }
    let findings = report["findings"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["code"] == "deliveries_missing");
    assert_eq!(
        undelivered,
        findings
            .map(|it| it["count"].as_u64().unwrap())
            .sum::<u64>(),
        "{report:#}"
    );
    println!(
        "{} acknowledged, {} of them on the surviving disks",
        acknowledged.len(),
        on_disk.len()
    );
    book.stop();
    cli("check").arg(book.path("node-1")).ok();
}

#[test]
fn a_lost_zone_is_replaced() {
    let _alone = alone();
    let mut cluster = fan_out(3);
    let mut book = Runbook::on(&cluster);
    (0..20).for_each(|it| publish_surely(&cluster, &cluster.client(3), it));
    cluster.forget(3);
    book.follow("Lost zone");
    cluster.wait("replicas on the new node", |it| {
        let plan = it.client(1).get("/v1/cluster/plan").json();
        plan["groups"]
            .as_array()?
            .iter()
            .all(|it| {
                it["nodes"] == json!([1, 2, 4])
                    && it["joining"] == json!([])
                    && it["leaving"] == json!([])
            })
            .then_some(())
    });
    cluster.forget(1);
    assert!(
        queues(&cluster, &book.client("four"))
            .iter()
            .all(|it| it.iter().copied().eq(0..20))
    );
}

/// Appends an entry that deletes the second queue and then violates an assertion.
fn append_bad_entry(data: &Path, group: u32) -> u64 {
    let awaited = CatalogUpdate::QueueAwaited {
        id: QueueId(99),
        name: Name::new("q").unwrap(),
        config: QueueConfig::default(),
        dead_letter: None,
        partition: None,
        from: GroupId(1),
        revision: Revision(1),
    };
    let changes = vec![
        CatalogUpdate::QueueDeleted { id: QueueId(2) },
        awaited.clone(),
        awaited,
    ];
    // One of these starts at the group's revision.
    let commands = Vec::from_iter((0..50).map(|it| {
        Proposal::bare(millrace_model::Command::Adopt(Adopt {
            after: Revision(it),
            revision: Revision(it + 1),
            changes: changes.clone(),
        }))
    }));
    let log = Log::open(data.join("log"), LogOptions::default()).unwrap();
    let last = log.group(GroupId(group)).last().unwrap();
    let entry = LogEntry {
        term: last.term,
        index: last.index + 1,
        tag: 1,
        body: Batch::encode(Timestamp(0), &commands),
    };
    log.group(GroupId(group))
        .append(vec![entry], Box::new(Result::unwrap))
        .unwrap();
    log.close().unwrap();
    last.index + 1
}

#[test]
fn a_bad_entry_halts_its_group_only_and_the_backup_ends_before_it() {
    let _alone = alone();
    let mut cluster = fan_out(3);
    (0..20).for_each(|it| publish_surely(&cluster, &cluster.client(1), it));
    cluster.wait("the deliveries", |it| {
        (listed(&it.client(1), "queues/q2/messages").len() == 20).then_some(())
    });
    cluster
        .client(1)
        .post("/v1/cluster/balancing", &json!({"paused": true}))
        .expect(200);
    cluster.wait_until_level();
    (1..=3).for_each(|it| cluster.node(it).kill());
    let [index, ..] = [1, 2, 3].map(|it| append_bad_entry(cluster.node(it).data(), 2));
    let message = format!("group 2 has halted: applying log entry {index} panicked");
    // The second time, the entry is known to be committed, and is applied during the start.
    for round in 1..=2 {
        for node in 1..=3 {
            if round == 2 {
                assert!(cluster.node(node).stop().success());
            }
            cluster.node(node).spawn();
            cluster.node(node).try_listen().unwrap();
        }
        let node = cluster.wait("a halted node that is ready", |it| {
            (1..=3).find(|node| {
                let client = Client::new(&it.url(*node));
                let metrics = client.get("/metrics").text();
                metrics.contains("\nmillrace_halted_replicas 1\n")
                    && client.get("/v1/cluster").text().contains(&message)
                    && client.get("/readyz").status == 200
            })
        });
        assert!(
            cluster
                .node(node)
                .log()
                .contains("Keep the data directories")
        );
        (round * 20..(round + 1) * 20)
            .for_each(|it| publish_surely(&cluster, &cluster.client(node), it));
    }
    cluster.wait("the other groups", |it| {
        (listed(&it.client(1), "queues/q3/messages").len() == 60).then_some(())
    });
    // A follower may never have learnt that the entry is committed.
    for node in 1..=3 {
        cluster.wait("the status of each node", |it| {
            let status = it.client(node).get("/v1/cluster").json();
            let group = &status["groups"][2];
            (group["leader"].is_null() && group["halted"].as_str()?.contains(&message))
                .then_some(())
        });
    }
    cluster.wait("the status", |it| {
        Runbook::on(it)
            .follow("Bad log entry")
            .contains(&message)
            .then_some(())
    });

    let (book, report) = rescue(&mut cluster, &[1, 2, 3]);
    assert_eq!(
        (
            &report["groups"][2]["bad_entry"]["index"],
            &report["findings"]
        ),
        (&json!(index), &json!([]))
    );
    assert!(
        queues(&cluster, &book.client("two"))
            .iter()
            .all(|it| it.iter().copied().eq(0..60))
    );
}

#[test]
fn a_single_node_starts_without_a_halted_data_group_but_not_without_its_catalog() {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--groups", "2"]);
    broker.restart();
    for queue in ["first", "second"] {
        broker
            .client()
            .put(&format!("/v1/queues/{queue}"), &json!({}))
            .expect(201);
    }
    broker.kill();
    append_bad_entry(broker.data(), 2);
    for round in 1..=2 {
        broker.restart();
        let client = broker.client();
        client
            .put("/v1/queues/first", &json!({"max_entries": round}))
            .expect(200);
        client
            .post("/v1/queues/first/messages", &json!(1))
            .expect(200);
        let refusal = client
            .post("/v1/queues/second/messages", &json!(1))
            .with(503)
            .text();
        assert!(refusal.contains("group 2 has halted"), "{refusal}");
        client
            .send("POST", "/v1/cluster/backup", &[], b"")
            .expect(503);
        assert!(
            client
                .get("/metrics")
                .text()
                .contains("\nmillrace_halted_replicas 1\n")
        );
        assert!(broker.stop().success());
    }
    append_bad_entry(broker.data(), 0);
    assert!(!broker.try_restart().unwrap_err().success());
    assert!(
        broker.log().contains("group 0 has halted") && !broker.log().contains("cluster replace")
    );
}
