//! Several accounts in one broker.

use std::time::Duration;

use millrace_tests::{Broker, Client, cli, eventually};
use serde_json::{Value, json};

use crate::scene::{BANK, SHOP};

/// Whoever has a token, or does without.
pub(crate) struct Person<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) token: Option<String>,
}

impl Person<'_> {
    /// Runs a command, which must succeed.
    pub(crate) fn run(&self, line: &str) -> String {
        let command = cli(line).server(self.broker.url());
        command.token(self.token.as_deref()).ok()
    }

    pub(crate) fn shown(&self, line: &str) -> Value {
        let text = self.run(&format!("{line} --output json"));
        serde_json::from_str(&text).expect("JSON")
    }

    /// Returns a client with the token of this person.
    pub(crate) fn client(&self) -> Client {
        let token = self.token.as_deref().expect("the person has a token");
        self.broker.client().with_token(token)
    }
}

/// Makes an account with a root, and gives the root.
pub(crate) fn root<'a>(broker: &'a Broker, account: &str) -> Person<'a> {
    let operator = Person {
        broker,
        token: None,
    };
    operator.run(&format!("account create {account}"));
    operator.run(&format!("user create root --account {account}"));
    let key = operator.shown(&format!("key create root --account {account}"));
    Person {
        broker,
        token: key["token"].as_str().map(str::to_owned),
    }
}

#[test]
fn each_account_has_its_own_queues_in_all_protocols() {
    let broker = Broker::start();
    let (shop, bank) = (root(&broker, SHOP), root(&broker, BANK));
    shop.run("queue create work");
    let made = bank
        .client()
        .sqs("CreateQueue", &json!({"QueueName": "pay"}));
    let url = made.with(200).json()["QueueUrl"].clone();
    let path = url
        .as_str()
        .expect("a URL")
        .split_once("//")
        .expect("a URL")
        .1;
    assert!(path.ends_with("/222222222222/pay"), "{url}");
    let sent = json!({"QueueUrl": url, "MessageBody": "hello"});
    bank.client().sqs("SendMessage", &sent).expect(200);
    assert_ne!(shop.client().sqs("SendMessage", &sent).status, 200);
    let listed = shop.client().sqs("ListQueues", &json!({})).with(200).json();
    let urls = listed["QueueUrls"].as_array().expect("a list");
    assert!(urls.len() == 1 && urls[0].to_string().contains("/123456789012/work"));
    let asked = json!({"QueueUrl": url, "AttributeNames": ["QueueArn"]});
    let shown = bank
        .client()
        .sqs("GetQueueAttributes", &asked)
        .with(200)
        .json();
    let arn = shown["Attributes"]["QueueArn"].to_string();
    assert!(arn.contains(":222222222222:pay"), "{arn}");
    let operator = Person {
        broker: &broker,
        token: None,
    };
    assert_eq!(operator.shown("queue list")["items"], json!([]));
    let full = operator.shown("queue show 222222222222:pay");
    assert_eq!(full["counters"]["ready"], 1);
    let metrics = broker.client().get("/metrics/objects").with(200);
    assert!(metrics.text().contains(r#"queue="222222222222:pay""#));
    let rule = json!({"metric": "queue.ready", "match": "222222222222:*", "threshold": 0});
    let tried = broker.client().post("/v1/alarms/check", &rule);
    assert_eq!(tried.with(200).json()["objects"], 1);
    let whole = shop.shown("config export");
    assert!(whole["queues"].get("work").is_some(), "{whole}");
}

#[test]
fn each_account_hears_of_its_own_alarms() {
    let broker = Broker::start();
    let (shop, bank) = (root(&broker, SHOP), root(&broker, BANK));
    for person in [&shop, &bank] {
        person.run("queue create work");
        person.run("queue create heard");
        person.run("notifier create people --queue heard");
        let rule = "--metric queue.ready --match work --above 0 --period-seconds 10";
        person.run(&format!("alarm create backlog {rule} --notify people"));
    }
    shop.run("send work one");
    let heard = |person: &Person<'_>| person.shown("queue show heard")["counters"]["ready"].clone();
    eventually("the notification", Duration::from_secs(60), || {
        heard(&shop) == 1
    });
    let told = shop.shown("receive heard");
    let event = &told["messages"][0]["event"];
    assert_eq!(event["source"], "/alarms/backlog");
    assert_eq!(event["data"]["objects"][0]["name"], "work");
    assert_eq!(shop.shown("alarm log")["items"][0]["alarm"], "backlog");
    let operator = Person {
        broker: &broker,
        token: None,
    };
    for other in [&bank, &operator] {
        assert_eq!(other.shown("alarm log")["items"], json!([]));
        assert_eq!(
            other.shown("alarm states --state firing")["items"],
            json!([])
        );
    }
    assert_eq!(heard(&bank), 0);
    let exported = shop.shown("config export");
    assert_eq!(exported["alarms"]["backlog"]["notify"], json!(["people"]));
    assert_eq!(exported["notifiers"]["people"]["queue"], "heard");
}

#[test]
fn no_user_exhausts_the_request_rate_of_another_account() {
    let broker = Broker::start();
    let (shop, bank) = (root(&broker, SHOP), root(&broker, BANK));
    let limits = json!({"limits": {"requests_per_second": 5}});
    let path = format!("/v1/accounts/{SHOP}");
    broker.client().update(&path, &limits);
    let client = broker.client();
    let ask = |person: &Person<'_>| {
        let bearer = format!("Bearer {}", person.token.as_deref().expect("a token"));
        let headers = [("authorization", &*bearer), ("millrace-account", SHOP)];
        client.send("GET", "/v1/queues", &headers, b"").status
    };
    assert!((0..50).all(|_| ask(&bank) == 403));
    assert_eq!(ask(&shop), 200);
    assert!((0..50).any(|_| ask(&shop) == 429));
}

#[test]
fn events_for_a_queue_of_another_account_wait_when_that_lets_the_topic_in_no_more() {
    let broker = Broker::start();
    let (shop, bank) = (root(&broker, SHOP), root(&broker, BANK));
    bank.run("queue create pay");
    shop.run("topic create orders");
    let allow = "queue policy set pay --allow queue:send --to topic/123456789012:orders";
    bank.run(allow);
    shop.run("subscription create orders pay --to 222222222222:pay");
    let ready = || bank.shown("queue show pay")["counters"]["ready"].clone();
    shop.run("publish orders one");
    assert_eq!(ready(), 1);
    bank.run("queue policy delete pay");
    shop.run("publish orders two");
    assert_eq!(ready(), 1);
    let parked = shop.shown("parked list orders/pay");
    assert_eq!(parked["items"][0]["code"], "destination_denied");
    bank.run(allow);
    shop.run("parked redrive orders/pay");
    assert_eq!(ready(), 2);
    // Nobody can keep a queue of somebody else, or stop the topic by deleting it.
    bank.run("queue delete pay");
    shop.run("publish orders three");
    let parked = shop.shown("parked list orders/pay");
    assert_eq!(parked["items"].as_array().map(Vec::len), Some(1));
}
