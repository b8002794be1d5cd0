//! Events that each pass alone also pass in a large publish.

use millrace_tests::Broker;
use serde_json::json;

use super::{get, publish_batch, wait_for_cursor};
use crate::plugins::hostile::moody;
use crate::scene::{counter, queue, subscribe, topic, upload};

#[test]
fn expensive_events_do_not_time_out_together() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    upload(&client, "moody", &moody()).expect(201);
    let config = json!({
        "run": "from_events", "plugin": {"name": "moody", "version": "1.0.0"},
        "to": {"destinations": {"good": {"queue": "q"}}},
    });
    subscribe(&client, "t", "s", &config);
    // A call has the instructions for fewer than 25 of these.
    publish_batch(&client, "zealous", 1..=200);
    wait_for_cursor(&client);
    assert_eq!(get(&client, "parked")["items"], json!([]));
    assert_eq!(counter(&client, "q", "ready"), 200);
}
