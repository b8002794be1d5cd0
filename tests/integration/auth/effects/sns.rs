//! The messages, links and tokens of SNS.

use millrace_tests::{Broker, Endpoint, Posted, eventually};
use serde_json::{Value, json};

use super::SOON;
use super::caller::{Caller, allow, deny};
use crate::jobs::push;
use crate::scene::{SHOP, shipped, upload};

const ROUTE: &str = "/v1/topics/t/subscriptions/s";

fn posted(endpoint: &Endpoint, count: usize) -> Posted {
    eventually("a request", SOON, || endpoint.posted().len() >= count);
    endpoint.posted().swap_remove(count - 1)
}

/// Follows a link of the broker without credentials.
fn follow(broker: &Broker, link: &Value) {
    let (_, query) = link.as_str().unwrap().split_once('?').unwrap();
    broker.client().get(&format!("/?{query}")).expect(200);
}

/// Subscribes an endpoint to the new topic `t` of the shop, and confirms the subscription.
fn subscribed(broker: &Broker, is_raw: bool) -> (Caller, Endpoint) {
    let shop = Caller::operator(broker).new_account(SHOP, &json!({}));
    let endpoint = Endpoint::answering(204);
    shop.sns("CreateTopic", "Name=t").expect(200);
    let parameters = format!(
        "TopicArn=arn:aws:sns:us-east-1:{SHOP}:t&Protocol=http&Endpoint={}&\
         Attributes.entry.1.key=RawMessageDelivery&Attributes.entry.1.value={is_raw}",
        endpoint.url()
    );
    shop.sns("Subscribe", &parameters).expect(200);
    let confirmation = posted(&endpoint, 1).json();
    assert_ne!(confirmation["Signature"], "");
    follow(broker, &confirmation["SubscribeURL"]);
    (shop, endpoint)
}

#[test]
fn the_data_of_a_publisher_is_never_signed_as_a_message_of_sns() {
    let broker = push::broker();
    let (shop, endpoint) = subscribed(&broker, true);
    let queue = shop.read("/v1/queues")["items"][0]["name"].take();
    let paths = [
        "topics/t".to_owned(),
        format!("queues/{}", queue.as_str().unwrap()),
    ];
    let mut count = 1;
    for kind in [
        "SubscriptionConfirmation",
        "UnsubscribeConfirmation",
        "Notification",
    ] {
        for path in &paths {
            let data = json!({"Type": kind, "Token": "0".repeat(112), "SubscribeURL": "/chosen",
                "UnsubscribeURL": "/?Action=Unsubscribe&Token=0"});
            let event = json!({"specversion": "1.0", "id": count.to_string(), "source": "/",
                "type": "millrace.notification", "data": data});
            let headers = [("content-type", "application/cloudevents+json")];
            let (path, text) = (format!("/v1/{path}/messages"), event.to_string());
            let sent = shop.send("POST", &path, &headers, Some(text.as_bytes()));
            sent.expect(200);
            count += 1;
            let request = posted(&endpoint, count);
            assert_eq!(request.headers["x-amz-sns-message-type"], "Notification");
            assert_eq!(request.headers["x-amz-sns-rawdelivery"], "true");
            assert_eq!(request.json(), data);
        }
    }
}

#[test]
fn genuine_messages_are_signed_and_their_links_are_audited() {
    let broker = push::broker();
    let (shop, endpoint) = subscribed(&broker, false);
    shop.post("/v1/topics/t/messages", &json!(1)).expect(200);
    let notification = posted(&endpoint, 2).json();
    assert_ne!(notification["Signature"], "");
    follow(&broker, &notification["UnsubscribeURL"]);
    let request = posted(&endpoint, 3);
    let kind = &request.headers["x-amz-sns-message-type"];
    assert_eq!(kind, "UnsubscribeConfirmation");
    assert_ne!(request.json()["Signature"], "");

    shop.create("/v1/queues/q", &json!({}));
    let arn = format!("arn:aws:sns:us-east-1:{SHOP}:t");
    let queue = format!("Protocol=sqs&Endpoint=arn:aws:sqs:us-east-1:{SHOP}:q");
    let subscribed = shop.sns("Subscribe", &format!("TopicArn={arn}&{queue}"));
    subscribed.expect(200);
    shop.post("/v1/topics/t/messages", &json!(2)).expect(200);
    let received = shop.post("/v1/queues/q/receive", &json!({})).json();
    let link = &received["messages"][0]["event"]["data"]["UnsubscribeURL"];
    follow(&broker, link);
    let deleted = shop.sns("DeleteTopic", &format!("TopicArn={arn}"));
    deleted.expect(200);

    let audit = Caller::operator(&broker).read("/v1/audit");
    let records = audit["items"].as_array().unwrap();
    for (action, via) in [
        ("subscription:put", "sns:ConfirmSubscription"),
        ("subscription:put", "sns:Unsubscribe"),
        ("subscription:delete", "sns:Unsubscribe"),
        ("queue:delete", "sns:DeleteTopic"),
    ] {
        let is_it = |record: &Value| record["action"] == action && record.to_string().contains(via);
        assert!(records.iter().any(is_it), "{action} by {via}: {audit}");
    }
}

#[test]
fn trials_and_backtests_do_not_reveal_the_token_of_a_subscription() {
    let broker = Broker::start();
    upload(&broker.client(), "edit", &shipped("field-redactor")).expect(201);
    let operator = Caller::operator(&broker);
    operator.create("/v1/topics/t", &json!({}));
    operator.create("/v1/queues/q", &json!({}));
    let notification = json!({"topic_arn": "t", "unsubscribe_url": "/?Action=x&Token=hush"});
    let config = json!({"to": {"queue": "q"}, "notification": notification});
    operator.create(ROUTE, &config);
    let published = operator.post(
        "/v1/topics/t/messages?explain=true",
        &json!({"card": "4111"}),
    );
    let mut shown = vec![published.with(200).json()];

    let config = json!({"rules": [{"action": "mask", "paths": ["/card"]}]});
    let plugin = json!({"name": "edit", "version": "1.0.0", "config": config});
    let backtests = format!("{ROUTE}/backtests");
    let started = operator.post(&backtests, &json!({ "plugin": plugin }));
    let path = format!("{backtests}/{}", started.with(202).json()["id"]);
    eventually("the report", SOON, || {
        operator.read(&path)["state"] == "done"
    });
    let task = operator.read(&path);
    let changes = task["report"]["edited"]["examples"][0]["changes"].to_string();
    assert!(changes.contains("/data/Message"), "{task}");
    let trial = json!({"config": config, "stored": {"topic": "t", "from_sequence": 1}});
    let tried = operator.post("/v1/plugins/edit/versions/1.0.0/try", &trial);
    let explained = operator.read("/v1/topics/t/events/1?explain=true");
    shown.extend([task, tried.with(200).json(), explained]);
    for response in shown {
        assert!(!response.to_string().contains("hush"), "{response}");
    }
    let received = operator.post("/v1/queues/q/receive", &json!({})).text();
    assert!(received.contains("Token=hush"), "{received}");

    operator.create("/v1/queues/mine", &json!({}));
    let ann = operator.user("ann", &[allow("*", "*"), deny("subscription:delete", "*")]);
    let mut request = json!({"plugin": plugin, "mode": "canary"});
    let deployments = format!("{ROUTE}/deployments");
    ann.post(&deployments, &request).expect(201);
    request["to"] = json!({"queue": "mine"});
    ann.post(&deployments, &request).refused(403, "forbidden");
}
