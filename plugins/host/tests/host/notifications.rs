//! Subscriptions that deliver events in the form of SNS.

use millrace_model::Event;
use millrace_model::event::{Attribute, Data};
use millrace_model::messaging::decision::Verdict;
use serde_json::{Value, json};

use crate::support::{World, event, events};

const ARN: &str = "arn:aws:sns:eu-west-1:000000000000:orders";

fn notified(more: &Value) -> Value {
    let mut notification = json!({ "topic_arn": ARN });
    let more = more.as_object().unwrap().clone();
    notification.as_object_mut().unwrap().extend(more);
    json!({"to": {"queue": "a"}, "notification": notification})
}

#[tokio::test]
async fn each_consumer_gets_the_form_that_it_knows() {
    let mut world = World::new();
    world.queues(&["a", "b"]);
    world.subscribe("orders", "one", notified(&json!({})));
    world.subscribe("orders", "plain", json!({"to": {"queue": "b"}}));
    world.subscribe("orders", "raw", notified(&json!({"raw": true})));
    let plans = world
        .plan("orders", vec![event("order.placed", &json!({"n": 1}))])
        .await;
    let to = |queue: &str, payload| (queue.to_owned(), payload);
    // Those that want the event itself share it.
    assert_eq!(
        world.delivered(&plans[0]),
        [to("a", 1), to("b", 0), to("a", 0)]
    );
    let body = Event::from_json(plans[0].bodies[0].clone()).unwrap();
    let told = body.json_data().unwrap();
    assert_eq!(
        (&told["TopicArn"], &told["Message"]),
        (&json!(ARN), &json!("{\"n\":1}"))
    );
    assert_eq!(told["Timestamp"], "2023-11-14T22:13:20.000Z");
    let forms = plans[0].explained.iter().map(|one| one.forms[0].0);
    assert_eq!(forms.collect::<Vec<_>>(), [1, 0, 0]);
}

#[tokio::test]
async fn a_consumer_that_has_not_confirmed_gets_nothing() {
    let mut world = World::new();
    world.queue("a");
    world.subscribe("orders", "new", notified(&json!({"pending": true})));
    let plans = world.plan("orders", events(&["e"])).await;
    assert_eq!(world.delivered(&plans[0]), []);
    let told = &plans[0].explained[0];
    assert_eq!(told.outcome, Verdict::Filtered);
    let why = told.reason.as_deref().unwrap();
    assert!(why.contains("has not confirmed"), "{why}");
}

#[tokio::test]
async fn notifications_past_the_limit_are_parked() {
    let mut world = World::new();
    world.queue("a");
    for number in 0..12 {
        world.subscribe("orders", &format!("s{number:02}"), notified(&json!({})));
    }
    let large = Event {
        data: Data::Text("x".repeat(1_000_000).into()),
        extensions: vec![("tags".into(), Attribute::Text("a".into()))],
        ..event("e", &json!(null))
    };
    let plans = world.plan("orders", vec![large]).await;
    assert_eq!((plans[0].deliveries.len(), plans[0].parked.len()), (8, 4));
}
