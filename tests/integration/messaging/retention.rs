//! Topics retain events, and drop them when the disk is nearly full.

use std::time::Duration;

use millrace_tests::{Broker, Client, Groups, TmpDisk, eventually};
use serde_json::{Value, json};

use crate::scene::{drain, publish, queue, subscribe, topic};

/// Room for the reserves of log and tables, and for a few segments of the log.
const DISK_MEBIBYTES: u32 = 640;
static EVENT: [u8; 900 * 1024] = [b'x'; 900 * 1024];

/// The data of the events that a topic keeps.
fn kept(client: &Client, query: &str) -> Vec<Value> {
    let page = client.read(&format!("/v1/topics/t/events{query}"));
    let items = page["items"].as_array().expect("items").iter();
    items.map(|item| item["event"]["data"].clone()).collect()
}

#[test]
fn a_topic_keeps_events_that_were_received_over_a_restart() {
    let mut broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    for at in 0..5 {
        publish(&client, "t", &json!(at));
    }
    assert_eq!(drain(&client, "q").len(), 5);
    assert_eq!(kept(&client, "?limit=2"), [0, 1]);
    let client = broker.kill_and_restart();
    assert_eq!(kept(&client, "?from_sequence=3"), [2, 3, 4]);
    client
        .get("/v1/topics/t/events/6")
        .refused(404, "event_not_kept");
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn topics_give_way_to_new_events_when_the_disk_is_full() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = Broker::start_in(&disk.path().join("data"));
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    publish(&client, "t", &json!("wanted"));
    let subscription = client.delete("/v1/topics/t/subscriptions/s");
    subscription.expect(204);
    let send = || {
        let answer = client.post_as("/v1/topics/t/messages", "text/plain", &EVENT);
        answer.status
    };
    // Faster than the topic gives way. Nobody deletes anything.
    let is_full = (0..20_000).any(|_| send() == 507);
    assert!(is_full, "the disk is full some time");
    let most = Duration::from_secs(60);
    eventually("the disk takes events again", most, || send() == 200);
    let first = client.read("/v1/topics/t/events?limit=1");
    assert!(first["items"][0]["sequence"].as_u64() > Some(1), "{first}");
    assert_eq!(drain(&client, "q").len(), 1, "queues lose nothing");

    let last = first["items"][0]["sequence"].as_u64().expect("a sequence") - 1;
    let audited = client.read("/v1/audit").to_string();
    assert!(
        audited.contains("topic/t/events/1-") && audited.contains(&format!("-{last}\"")),
        "{audited}"
    );
    for path in ["/v1/diagnosis", "/v1/alarm-log"] {
        eventually(path, most, || {
            client
                .get(path)
                .text()
                .contains("topic t dropped its events 1 to")
        });
    }
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn a_topic_keeps_events_whose_bytes_a_queue_still_needs() {
    let disk = TmpDisk::mount(DISK_MEBIBYTES);
    let broker = Broker::start_with(|broker| {
        broker.keep_data_in(disk.path().join("data"));
        broker.use_groups(Groups::Fixed(1));
    });
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "q"}}));
    let send = || {
        client
            .post_as("/v1/topics/t/messages", "text/plain", &EVENT)
            .status
    };
    assert!((0..20_000).any(|_| send() == 507), "the disk fills up");

    // The alarm takes longer than several checks for disk space.
    eventually("the alarm", Duration::from_secs(90), || {
        client
            .get("/v1/alarm-log")
            .text()
            .contains("because its disk is full")
    });
    let oldest = client.read("/v1/topics/t/events?limit=1");
    assert_eq!(oldest["items"][0]["sequence"], 1);
    client.get("/readyz").expect(200);
}
