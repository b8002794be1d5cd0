//! Full disks in a cluster: a follower's, and the leader's.

use std::time::{Duration, Instant};

use millrace_tests::{Client, Cluster, Groups, LoopDisk, Setting, TestResponse, scene};
use serde_json::json;

use crate::trial::CrashRun;
use crate::{alone, deadlines, seed};

/// Enough for the log's first segments and the tables' reserve, and little more.
const DISK_MEBIBYTES: u32 = 1024;
/// The body of the bulk events that fill a disk.
static BULK: [u8; 256 * 1024] = [b'x'; 256 * 1024];
/// More than a node with a full disk can store: three segments.
const BULK_EVENTS: usize = 800;
/// The test stops sending after this many refusals for lack of space.
const REFUSED: usize = 50;
/// The number of bulk events that are sent before a disk is full, to be received afterwards.
const BEFORE: usize = 20;
/// A node with a full disk must respond to a liveness probe within this time.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The longest allowed stall of the load while a follower's disk is full.
const STALL_MAX: Duration = Duration::from_secs(3);

#[test]
fn a_follower_with_a_full_disk_delays_no_request() {
    let _alone = alone();
    let mut trial = on_disks("follower's disk full");
    let leader = trial.leader();
    let follower = trial.others(&[leader])[0];
    let served = trial.others(&[follower]);

    trial.cluster.disk(follower).fill();
    let client = Client::new(&trial.cluster.url(served[1]));
    for _ in 0..BULK_EVENTS {
        bulk(&client).expect(200);
    }
    let behind = lag(&trial, leader, follower);
    trial.goes_on(200);
    let stall = trial.stalled();
    println!(
        "the follower lacks {behind} entries; longest stall {:.2?}",
        stall.took
    );
    assert!(behind > 0, "its disk was not full");
    deadlines::stalled_briefly(&trial.load, "a follower without room", stall, STALL_MAX);

    let asked = Instant::now();
    Client::new(&trial.cluster.url(follower))
        .get("/livez")
        .expect(200);
    deadlines::kept(
        &trial.load,
        "/livez of the full node",
        asked,
        asked.elapsed(),
        ANSWER_MAX,
    );
    assert!(!trial.cluster.node(follower).has_ended(), "it ended");

    trial.cluster.disk(follower).empty();
    let healed = trial.heals();
    println!("room again: healed after {healed:.2?}");
    trial.end();
}

#[test]
fn a_leader_with_a_full_disk_refuses_writes_and_serves_the_rest() {
    let _alone = alone();
    let mut trial = on_disks("leader's disk full");
    let leader = trial.leader();
    let client = Client::new(&trial.cluster.url(leader));
    for _ in 0..BEFORE {
        bulk(&client).expect(200);
    }

    trial.cluster.disk(leader).fill();
    let (mut sent, mut refused) = (0, 0);
    while sent < BULK_EVENTS && refused < REFUSED {
        let answer = bulk(&client);
        let is_expected = matches!(answer.status, 200 | 503 | 504 | 507);
        assert!(is_expected, "{}: {}", answer.status, answer.text());
        (sent, refused) = (sent + 1, refused + usize::from(answer.status == 507));
    }

    // The leader must refuse writes, or hand over to a node with free space.
    let next = trial.leader();
    println!("{refused} of {sent} refused with 507; led by {leader}, then by {next}");
    assert!(refused > 0 || next != leader, "its disk was not full");

    // A former leader with a full disk serves nothing, since it cannot even persist its vote.
    let full = if next == leader { 0 } else { leader };
    for node in trial.others(&[full]) {
        let client = Client::new(&trial.cluster.url(node));
        client.get("/v1/queues/bulk").expect(200);
        let receive = json!({"max": 2, "wait_seconds": 0, "visibility_seconds": 30});
        let received = client
            .post("/v1/queues/bulk/receive", &receive)
            .with(200)
            .json();
        let messages = received["messages"].as_array().expect("messages");
        let receipts: Vec<_> = messages.iter().map(|message| &message["receipt"]).collect();
        assert_eq!(receipts.len(), 2, "receives go on through node {node}");
        let acked = client.post("/v1/queues/bulk/ack", &json!({ "receipts": receipts }));
        assert_eq!(
            acked.with(200).json()["acked"],
            2,
            "acks go on through node {node}"
        );
    }

    trial.cluster.disk(leader).empty();
    let healed = trial.heals();
    println!("room again: healed after {healed:.2?}");
    trial.end();
}

#[test]
fn a_leader_refuses_events_before_its_followers_have_no_space_for_acks() {
    let _alone = alone();
    let disks = (1..=3).map(|node| (node, LoopDisk::make(DISK_MEBIBYTES)));
    let setting = Setting {
        disks: disks.collect(),
        groups: Groups::Fixed(1),
        ..Setting::default()
    };
    let mut cluster = Cluster::start_on(3, setting);
    let leader = cluster.wait("a leader", |it| it.leader(1));
    let client = cluster.client(leader);
    client.put("/v1/queues/bulk", &json!({})).expect(201);
    for _ in 0..3 * BEFORE {
        bulk(&client).expect(200);
    }

    for follower in (1..=3).filter(|it| *it != leader) {
        cluster.disk(follower).fill();
    }
    let mut responses = (0..BULK_EVENTS).map(|_| {
        // The leader polls its followers once a second.
        std::thread::sleep(Duration::from_millis(20));
        bulk(&client)
    });
    let refusal = responses.find(|it| it.status != 200);
    refusal.expect("a refusal").refused(507, "storage_full");

    let messages = scene::receive(&client, "bulk", 2);
    let acked = scene::settle(&client, "bulk", "ack", &messages, json!({}));
    assert_eq!(acked.with(200).json()["acked"], 2);
}

/// Starts the load on three nodes with small disks, and creates a queue for bulk events.
fn on_disks(fault: &'static str) -> CrashRun {
    let disks = (1..=3).map(|node| (node, LoopDisk::make(DISK_MEBIBYTES)));
    let setting = Setting {
        disks: disks.collect(),
        ..Setting::default()
    };
    let trial = CrashRun::begin(fault, Cluster::start_on(3, setting), seed());
    let client = Client::new(&trial.cluster.url(1));
    client.put("/v1/queues/bulk", &json!({})).expect(201);
    trial
}

fn bulk(client: &Client) -> TestResponse {
    let headers = [("content-type", "text/plain")];
    client.send("POST", "/v1/queues/bulk/messages", &headers, &BULK)
}

/// How many entries of the data group a follower lacks, as its leader sees it.
fn lag(trial: &CrashRun, leader: u64, follower: u64) -> u64 {
    let views = trial.cluster.view(leader).expect("the leader answers");
    let data = &views[1];
    let index = |node: u64| data.members[&node].1.unwrap_or_default();
    index(leader) - index(follower)
}
