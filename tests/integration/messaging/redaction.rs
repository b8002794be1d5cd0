//! What a transform at admission removes stays removed.

use millrace_tests::{Broker, Cli};
use serde_json::json;

use crate::scene::{get, keyed, topic};

fn output(command: Cli) -> String {
    command.run().exits(0).text()
}

#[test]
fn a_subscription_that_skips_a_redaction_is_reported_in_either_order_of_setup() {
    let broker = Broker::start();
    let note = "subscription web/on: Its events skip the admission of topic checkouts";
    let subscribe = "subscription create web on --to topic:checkouts --create-missing";
    assert!(!output(broker.cli(subscribe)).contains(note));
    let redact = "topic update checkouts --admission-jq del(.card)";
    assert!(output(broker.cli(redact)).contains(note));
    assert!(output(broker.cli(subscribe)).contains(note));
    let doctor = || broker.cli("doctor").run().text();
    assert!(doctor().contains("skip the admission"));
    broker
        .cli("subscription update web on --jq del(.card)")
        .ok();
    assert!(!doctor().contains("skip the admission"));
}

#[test]
fn an_idempotency_key_holds_while_admission_is_added_and_removed() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    let publish = |key, card: u32| keyed(&client, "/v1/topics/t/messages", key, &json!([card]));
    let changes = ["--admission-jq .", "--unset admission"];
    for (key, change) in ["plain", "masked"].into_iter().zip(changes) {
        let first = publish(key, 1).with(200).json();
        broker.cli(&format!("topic update t {change}")).ok();
        assert_eq!(
            publish(key, 1).with(200).json()["sequence"],
            first["sequence"]
        );
        assert_eq!(publish(key, 2).code(), "idempotency_key_reused");
    }
    let events = get(&client, "topics/t/events");
    assert_eq!(events["items"].as_array().unwrap().len(), 2);
}
