//! Queues whose `push` changes while they push.

use millrace_tests::{Endpoint, eventually};
use serde_json::json;

use super::{SOON, broker, is_empty, pushed};
use crate::scene::send;

#[test]
fn an_endpoint_gets_nothing_that_is_sent_after_its_replacement() {
    let (old, new) = (Endpoint::answering(200), Endpoint::answering(200));
    let broker = broker();
    let client = broker.client();
    pushed(&client, "hook", &old, json!({}), json!({}));
    send(&client, "hook", &json!(1));
    eventually("the first is acked", SOON, || is_empty(&client, "hook"));
    let config = json!({"push": {"url": new.url()}});
    client.update("/v1/queues/hook", &config);
    send(&client, "hook", &json!(2));
    eventually("the second is acked", SOON, || is_empty(&client, "hook"));
    assert_eq!((old.posted().len(), new.posted().len()), (1, 1));
}
