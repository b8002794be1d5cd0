//! Deleted events give their space back to the file system, and topics drop retained events early
//! only where that does.

use std::fs::File;
use std::io::Write as _;
use std::time::Duration;

use millrace_tests::{Broker, Client, Groups, TmpDisk, awaited, cli, eventually};
use serde_json::json;
use tempfile::TempDir;

use super::disk::{fill, taken_below};
use crate::scene::{queue, receive, subscribe, topic};

const DISK_MEBIBYTES: u32 = 1_200;
/// A disk of that size is short of space below this.
const FREE_MEBIBYTES_MIN: u32 = 384;
/// The reserve of the tables, and the unused half of the log's first segment.
const OVERHEAD_MEBIBYTES: u32 = 44;

const TIMEOUT: Duration = Duration::from_secs(120);
/// The time of several checks for disk space.
const SEVERAL_CHECKS: Duration = Duration::from_secs(40);

static EVENT: [u8; 512 << 10] = [b'x'; 512 << 10];

fn post(client: &Client, resource: &str) -> u16 {
    let path = format!("/v1/{resource}/messages");
    client.post_as(&path, "text/plain", &EVENT).status
}

fn store(client: &Client, resource: &str, mebibytes: u32) {
    for _ in 0..2 * mebibytes {
        assert_eq!(post(client, resource), 200);
    }
}

fn start_on(disk: &TmpDisk) -> Broker {
    Broker::start_with(|broker| {
        broker.keep_data_in(disk.path().join("data"));
        broker.use_groups(Groups::Fixed(1));
    })
}

/// Starts a broker on `disk` from a backup of what `prepare` stores. All its events are spilled.
fn restored(disk: &TmpDisk, prepare: impl FnOnce(&Client)) -> Broker {
    let original = Broker::start_with_one_group();
    prepare(&original.client());

    let folder = TempDir::new().unwrap();
    let backup = folder.path().join("backup");
    original.cli("backup --to").arg(&backup).ok();
    let restore = cli("restore").arg(&backup).arg("--data");
    restore.arg(disk.path().join("data")).ok();

    start_on(disk)
}

/// Lets another program take so much that the disk lacks `lacking` MiB, beside `stored` of events.
fn make_short(disk: &TmpDisk, stored: u32, lacking: u32) {
    let mut ballast = File::create(disk.path().join("ballast")).unwrap();
    let mebibyte = vec![0; 1 << 20];
    for _ in 0..DISK_MEBIBYTES - stored - OVERHEAD_MEBIBYTES - (FREE_MEBIBYTES_MIN - lacking) {
        ballast.write_all(&mebibyte).unwrap();
    }
}

fn table_mebibytes(broker: &Broker) -> u64 {
    taken_below(&broker.data().join("tables")) >> 20
}

#[track_caller]
fn await_tables_below(broker: &Broker, mebibytes: u64) {
    let is_below = |taken: &u64| *taken < mebibytes;
    awaited(
        "smaller files",
        TIMEOUT,
        || table_mebibytes(broker),
        is_below,
    );
}

fn oldest_sequence(client: &Client, topic: &str) -> u64 {
    let page = client.read(&format!("/v1/topics/{topic}/events?limit=1"));
    page["items"][0]["sequence"].as_u64().expect("an event")
}

#[track_caller]
fn await_drop(client: &Client, topic: &str) -> u64 {
    let oldest = || oldest_sequence(client, topic);
    awaited("an early drop", TIMEOUT, oldest, |sequence| *sequence > 1)
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_purge_of_a_small_part_of_the_restored_events_shrinks_the_directory() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = restored(&disk, |client| {
        queue(client, "small");
        queue(client, "large");
        store(client, "queues/small", 50);
        store(client, "queues/large", 150);
    });
    let client = broker.client();
    assert!(table_mebibytes(&broker) >= 200);

    client.invoke("/v1/queues/small/purge", &json!({}));
    await_tables_below(&broker, 160);
    assert_eq!(receive(&client, "large", 1).len(), 1);

    client.invoke("/v1/queues/large/purge", &json!({}));
    await_tables_below(&broker, 5);
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_purge_of_restored_events_frees_a_disk_that_is_full_to_its_last_page() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = restored(&disk, |client| {
        queue(client, "q");
        store(client, "queues/q", 250);
    });
    let client = broker.client();
    fill(&disk.path().join("ballast"));
    assert!((0..1_000).any(|_| post(&client, "queues/q") == 507));

    client.invoke("/v1/queues/q/purge", &json!({}));
    await_tables_below(&broker, 5);
    eventually("a send", TIMEOUT, || post(&client, "queues/q") == 200);
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_rewrite_that_does_not_fit_on_the_disk_waits_for_space() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = restored(&disk, |client| {
        queue(client, "purged");
        queue(client, "kept");
        for _ in 0..60 {
            store(client, "queues/purged", 1);
            store(client, "queues/kept", 1);
        }
    });
    let client = broker.client();
    let ballast = disk.path().join("ballast");
    fill(&ballast);

    client.invoke("/v1/queues/purged/purge", &json!({}));
    eventually("the warning", TIMEOUT, || {
        broker
            .log()
            .contains("MiB more for a copy of the live data")
    });
    assert_eq!(receive(&client, "kept", 1).len(), 1);

    std::fs::remove_file(ballast).unwrap();
    await_tables_below(&broker, 70);
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_restored_topic_drops_little_more_than_the_disk_lacks() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = restored(&disk, |client| {
        topic(client, "t");
        store(client, "topics/t", 400);
    });
    let client = broker.client();

    make_short(&disk, 400, 70);
    await_drop(&client, "t");
    await_tables_below(&broker, 345);

    // The last file of the range may stay, which costs one more segment's worth.
    std::thread::sleep(SEVERAL_CHECKS);
    let dropped_mebibytes = oldest_sequence(&client, "t") / 2;
    assert!(dropped_mebibytes <= 70 + 64, "{dropped_mebibytes} MiB");
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn nothing_more_is_dropped_until_the_last_drop_shows_on_the_disk() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = start_on(&disk);
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    store(&client, "topics/t", 300);
    // Now nothing tells that the queue holds the topic's events.
    client.delete("/v1/topics/t/subscriptions/s").expect(204);

    make_short(&disk, 300, 70);
    let oldest = await_drop(&client, "t");
    std::thread::sleep(SEVERAL_CHECKS);
    assert_eq!(oldest_sequence(&client, "t"), oldest);

    // Once it has shown, a new shortage is relieved.
    client.invoke("/v1/queues/q/purge", &json!({}));
    eventually("a further drop", TIMEOUT, || {
        std::thread::sleep(Duration::from_millis(50));
        post(&client, "topics/t");
        oldest_sequence(&client, "t") > oldest
    });
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_smaller_topic_gives_way_if_a_queue_holds_the_events_of_the_largest() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = start_on(&disk);
    let client = broker.client();
    topic(&client, "consumed");
    topic(&client, "waiting");
    queue(&client, "q");
    subscribe(&client, "waiting", "s", &json!({"to": {"queue": "q"}}));
    store(&client, "topics/consumed", 150);
    store(&client, "topics/waiting", 200);

    make_short(&disk, 350, 50);
    await_drop(&client, "consumed");
    assert_eq!(oldest_sequence(&client, "waiting"), 1);
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn nothing_is_dropped_if_another_program_takes_more_than_topics_can_free() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = start_on(&disk);
    let client = broker.client();
    topic(&client, "t");
    store(&client, "topics/t", 100);

    // Halfway through, the broker would see a shortfall that the topic can cover.
    broker.signal("STOP");
    fill(&disk.path().join("ballast"));
    broker.signal("CONT");

    std::thread::sleep(SEVERAL_CHECKS);
    assert_eq!(oldest_sequence(&client, "t"), 1);
}
