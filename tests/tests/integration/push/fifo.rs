//! FIFO queues that post their messages in batches.

use millrace_tests::Endpoint;
use serde_json::json;

use super::{SOON, broker, is_empty, pushed};
use crate::scene::{eventually, queue_with, receive};

#[test]
fn a_dead_letter_does_not_take_the_rest_of_its_batch_along() {
    const BAD: &str = "\"data\":0";
    let endpoint = Endpoint::start(|posted| {
        let is_bad = posted.body.contains(BAD);
        (if is_bad { 400 } else { 200 }, String::new())
    });
    let broker = broker();
    let client = broker.client();
    queue_with(&client, "dead", &json!({"kind": "fifo"}));
    let dead_letter = json!({"queue": "dead", "max_receives": 3});
    let config = json!({"kind": "fifo", "retry_seconds": [0], "dead_letter": dead_letter});
    let push = json!({"format": "batch", "paused": true});
    pushed(&client, "hook", &endpoint, push, config);
    let event = |number: u32| {
        json!({"specversion": "1.0", "id": "1", "source": "/t", "type": "t",
        "partitionkey": "k", "data": number})
    };
    let events: Vec<_> = (0..8).map(event).collect();
    let media_type = ("content-type", "application/cloudevents-batch+json");
    let events = json!(events).to_string();
    let path = "/v1/queues/hook/messages";
    client
        .send("POST", path, &[media_type], events.as_bytes())
        .expect(200);
    let mut shown = client.get("/v1/queues/hook").with(200).json();
    shown["push"]["paused"] = json!(false);
    client.put("/v1/queues/hook", &shown).expect(200);
    eventually("all are settled", SOON, || is_empty(&client, "hook"));
    let mut taken = endpoint.posted();
    taken.retain(|posted| !posted.body.contains(BAD));
    for number in 1..8 {
        let data = format!("\"data\":{number}");
        assert!(taken.iter().any(|it| it.body.contains(&data)), "{taken:#?}");
    }
    assert_eq!(receive(&client, "dead", 10).len(), 1);
}
