//! On a full disk, writes get 507 and other requests still work. The broker recovers when space is
//! freed.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use millrace_tests::{Broker, Client, TmpDisk, eventually};
use serde_json::json;

use crate::scene::{move_to, post_all, queue, queue_with, receive, settle, subscribe, topic};

/// Room for the log's first segments and the tables' journal, and not much more.
const DISK_MEBIBYTES: u32 = 512;
/// What a broker takes that holds next to nothing.
const EMPTY_BYTES_MAX: u64 = 100 << 20;
static EVENT: [u8; 64 * 1024] = [b'x'; 64 * 1024];

fn send(client: &Client) -> millrace_tests::TestResponse {
    client.post_as("/v1/queues/q/messages", "text/plain", &EVENT)
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_full_disk_refuses_writes_serves_reads_and_acks_and_recovers() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let mut broker = Broker::start_in(&disk.path().join("data"));
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    for _ in 0..20 {
        send(&client).expect(200);
    }
    let ballast = disk.path().join("ballast");
    fill(&ballast);

    let mut accepted = 20;
    let full = (0..20_000).find_map(|_| {
        let answer = send(&client);
        accepted += u32::from(answer.status == 200);
        (answer.status != 200).then_some(answer)
    });
    let full = full.expect("writes are refused some time");
    full.refused(507, "storage_full");
    let answer = client.post("/v1/topics/t/messages", &json!(1));
    assert!([200, 507].contains(&answer.status), "{}", answer.text());

    client.get("/livez").expect(200);
    client.get("/v1/queues/q").expect(200);
    client.get("/v1/queues/q/messages").expect(200);
    let received = receive(&client, "q", 5);
    assert_eq!(received.len(), 5, "receives go on");
    let acked = settle(&client, "q", "ack", &received, json!({}))
        .with(200)
        .json();
    assert_eq!(acked["acked"], 5, "acks go on");

    fs::remove_file(&ballast).expect("removed");
    eventually("it takes writes again", Duration::from_secs(30), || {
        let answer = send(&client);
        accepted += u32::from(answer.status == 200);
        answer.status == 200
    });
    assert!(broker.stop().success(), "{}", broker.log());
    broker.restart();
    assert_eq!(
        count(&broker.client()),
        accepted - 5,
        "nothing acknowledged is lost"
    );
}

/// A FIFO queue `q` in group 1 with `count` messages of 64 KiB.
fn backlog(disk: &TmpDisk, count: u32) -> Broker {
    let broker = Broker::start_in(&disk.path().join("data"));
    let client = broker.client();
    queue_with(&client, "q", &json!({"kind": "fifo"}));
    for id in 0..count {
        let event = json!({"specversion": "1.0", "id": id.to_string(), "source": "/", "type": "t",
            "partitionkey": "k", "data": "x".repeat(EVENT.len())});
        post_all(&client, "queues/q", None, [event]);
    }
    broker
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_move_that_the_disk_cannot_hold_is_refused() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    assert_move_refused(&disk, &backlog(&disk, 900), 180 << 20);
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_move_that_would_cost_retained_events_is_refused() {
    let disk = TmpDisk::mount(700);
    let broker = backlog(&disk, 900);
    topic(&broker.client(), "t");
    broker
        .client()
        .post("/v1/topics/t/messages", &json!(1))
        .expect(200);
    assert_move_refused(&disk, &broker, 450 << 20);
}

fn assert_move_refused(disk: &TmpDisk, broker: &Broker, free_bytes: u64) {
    let client = broker.client();
    let mut ballast = File::create(disk.path().join("ballast")).unwrap();
    // The broker gives up spare files as the space shrinks.
    eventually("the plan sees the disk", Duration::from_secs(60), || {
        let _ = ballast.write_all(&vec![0; 1 << 20]);
        let free = client.get("/v1/cluster/plan").json()["nodes"][0]["disk"]["free"].as_u64();
        free.unwrap() <= free_bytes
    });
    let response = client.post("/v1/cluster/move", &json!({"queue": "q", "group": 2}));
    let problem = response.refused(409, "cluster_conflict");
    assert!(problem.to_string().contains("MiB free"), "{problem}");
    assert_eq!(count(&client), 900);
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_move_ends_although_its_disk_fills() {
    // More than the log's usual spare segments hold.
    const MESSAGES: u32 = 3200;
    let disk = TmpDisk::mount(1280);
    let broker = backlog(&disk, MESSAGES);
    let client = broker.client();
    queue(&client, "other");
    let request = json!({"queue": "q", "group": 2});
    client.post("/v1/cluster/move", &request).expect(202);
    eventually("the move begins", Duration::from_secs(60), || {
        client.get("/v1/queues/q").json()["group"] == 2
    });
    let ballast = disk.path().join("ballast");
    fill(&ballast);
    let send = || client.post_as("/v1/queues/other/messages", "text/plain", &EVENT);
    assert!((0..20_000).any(|_| send().status == 507));
    move_to(&client, ("queue", "q"), 2);
    eventually(
        "the metric agrees with the 507",
        Duration::from_secs(60),
        || {
            send().status == 507 && {
                let metrics = client.get("/metrics").text();
                metrics.contains("\nmillrace_log_full 1")
            }
        },
    );
    assert_eq!(count(&client), MESSAGES);
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_small_volume_takes_events_again_after_a_purge() {
    let disk = TmpDisk::mount(400);
    let broker = Broker::start_in(&disk.path().join("data"));
    let client = broker.client();
    queue(&client, "q");
    assert!((0..10_000).any(|_| send(&client).status == 507));
    client.post("/v1/queues/q/purge", &json!({})).expect(200);
    eventually("a send", Duration::from_secs(60), || {
        send(&client).status == 200
    });
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn small_messages_in_every_segment_do_not_keep_a_small_volume_full() {
    let disk = TmpDisk::mount(480);
    let broker = Broker::start_in(&disk.path().join("data"));
    let client = broker.client();
    queue(&client, "q");
    queue(&client, "other");
    assert!((0..10_000).any(|number| {
        if number % 200 == 0 {
            client.post("/v1/queues/other/messages", &json!(number));
        }
        send(&client).status == 507
    }));
    client.post("/v1/queues/q/purge", &json!({})).expect(200);
    // Less than the three minutes after which a disk with space empties sparse segments.
    eventually("a send", Duration::from_secs(120), || {
        send(&client).status == 200
    });
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_timer_waits_for_a_full_disk_and_names_it() {
    let disk = TmpDisk::mount(400);
    let broker = Broker::start_in(&disk.path().join("data"));
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    queue(&client, "out");
    let config = json!({"mode": "batch", "seconds": 1});
    let plugin = json!({"name": "window", "version": "1.0.0", "config": config});
    let mut config = json!({"run": "from_events", "plugin": plugin, "to": {"queue": "out"}});
    config["paused"] = json!(true);
    subscribe(&client, "t", "s", &config);
    let path = "/v1/topics/t/subscriptions/s";
    // This timer has no window, so it is parked when it fires, which needs disk space too.
    let timer = json!({"items": [{"key": "a", "due_at": "2020-01-01T00:00:00Z"}]});
    client.post(&format!("{path}/state"), &timer).expect(200);
    assert!((0..10_000).any(|_| send(&client).status == 507));
    config["paused"] = json!(false);
    client.update(path, &config);
    let cursor = || client.read(&format!("{path}/cursor"));
    eventually("the obstacle", Duration::from_secs(60), || {
        cursor()["obstacle"]["code"] == "storage_full"
    });
    client.post("/v1/queues/q/purge", &json!({})).expect(200);
    eventually("the timer", Duration::from_secs(60), || {
        let cursor = cursor();
        cursor["timers"].is_null() && cursor["obstacle"].is_null()
    });
}

/// Fills the disk to its last page.
pub(super) fn fill(ballast: &Path) {
    let mut file = File::create(ballast).expect("a new file");
    for bytes in [16 << 20, 1 << 20, 4096] {
        while file.write_all(&vec![0; bytes]).is_ok() {}
    }
}

/// Takes everything out of the queue, and says how much it was.
fn count(client: &Client) -> u32 {
    let mut count = 0;
    loop {
        let received = receive(client, "q", 50);
        if received.is_empty() {
            return count;
        }
        settle(client, "q", "ack", &received, json!({})).expect(200);
        count += u32::try_from(received.len()).expect("few");
    }
}

#[test]
fn an_empty_broker_takes_little_of_the_disk() {
    let broker = Broker::start();
    queue(&broker.client(), "q");
    send(&broker.client()).expect(200);
    let taken = taken_below(broker.data());
    assert!(taken <= EMPTY_BYTES_MAX, "{taken} bytes");
}

/// What the files below `folder` take on the disk, in bytes: the journal of the tables has holes.
pub(super) fn taken_below(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).expect("a folder");
    let taken = entries.map(|entry| {
        let path = entry.expect("an entry").path();
        // Files come and go meanwhile.
        match fs::metadata(&path) {
            Ok(found) if found.is_dir() => taken_below(&path),
            Ok(found) => found.blocks() * 512,
            Err(_) => 0,
        }
    });
    taken.sum()
}
