//! Responses leave out what their reader may not `get`.

use millrace_tests::{Broker, eventually};
use serde_json::json;

use super::SOON;
use super::caller::{Caller, allow};
use crate::plugins::hostile::{publish_kinds, set_up};
use crate::scene::{BANK, SHOP};

#[test]
fn a_publisher_of_another_account_learns_no_names() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    let shop = operator.new_account(SHOP, &json!({}));
    let bank = operator.new_account(BANK, &json!({}));
    shop.create("/v1/topics/in", &json!({}));
    shop.create("/v1/queues/fraud", &json!({"max_entries": 2}));
    let to = json!({"to": {"queue": "fraud"}});
    shop.create("/v1/topics/in/subscriptions/watchlist", &to);
    let invited = json!({"principals": [format!("user/{BANK}:eve")], "actions": ["topic:publish"]});
    shop.create("/v1/topics/in/policy", &json!({ "statements": [invited] }));
    let eve = bank.user("eve", &[allow("*", "*")]);
    let ann = shop.user("ann", &[allow("topic:publish subscription:get", "*")]);
    let path = format!("/v1/topics/{SHOP}:in/messages?explain=true");
    for status in [200, 429] {
        let own = ann.post(&path, &json!(1)).with(status).text();
        assert!(own.contains("fraud"), "{own}");
        let foreign = eve.post(&path, &json!(1)).with(status).text();
        let has_name = foreign.contains("fraud") || foreign.contains("watchlist");
        assert!(!has_name, "{foreign}");
    }
}

#[test]
fn explanations_and_parked_events_have_log_lines_only_for_readers_of_the_log() {
    let broker = Broker::start();
    set_up(&broker.client());
    publish_kinds(&broker.client(), &["xylophone"]).expect(200);
    let operator = Caller::operator(&broker);
    for (name, rights, has_decision, has_lines) in [
        ("ann", "*:peek", false, false),
        ("bob", "*:peek plugin:get", false, false),
        ("eve", "*:peek subscription:get", true, false),
        ("joe", "*:peek subscription:get plugin:get", true, true),
    ] {
        let user = operator.user(name, &[allow(rights, "*")]);
        let explained = user.read("/v1/topics/stuck/events/1?explain=true");
        let decision = &explained["subscriptions"][0];
        assert_eq!(decision["name"] == "s", has_decision, "{explained}");
        assert_eq!(decision["log"].is_array(), has_lines, "{explained}");
        let parked = user.read("/v1/topics/stuck/subscriptions/s/parked/1");
        assert_eq!(parked["log"][0].is_object(), has_lines, "{parked}");
    }
}

#[test]
fn an_explanation_has_the_state_of_a_message_only_for_readers_of_its_queue() {
    // Only a message in its topic's group has a state.
    let broker = Broker::start_with(Broker::stop_shuffling);
    let operator = Caller::operator(&broker);
    operator.create("/v1/topics/t", &json!({}));
    operator.create("/v1/queues/q", &json!({}));
    let to = json!({"to": {"queue": "q"}});
    operator.create("/v1/topics/t/subscriptions/s", &to);
    let published = operator.post("/v1/topics/t/messages", &json!(1));
    published.expect(200);
    let place = |name: &str, rights: &str| {
        let user = operator.user(name, &[allow(rights, "*")]);
        user.read("/v1/topics/t/events/1?explain=true")["subscriptions"][0]["to"][0].take()
    };
    let hidden = place("ann", "topic:peek subscription:get");
    assert_eq!(hidden, json!({"queue": "q"}));
    assert_eq!(place("bob", "topic:peek *:get")["state"], "ready");
}

#[test]
fn the_users_of_a_resource_are_named_only_to_those_who_may_see_them() {
    let broker = Broker::start();
    let default = Caller::operator(&broker);
    let shop = default.new_account(SHOP, &json!({}));
    for operator in [default, shop] {
        for path in ["queues/dead", "queues/fed", "topics/timed", "topics/secret"] {
            operator.create(&format!("/v1/{path}"), &json!({}));
        }
        let source = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
        operator.create("/v1/queues/secret", &source);
        let to = json!({"to": {"queue": "fed"}});
        operator.create("/v1/topics/secret/subscriptions/s", &to);
        let schedule = json!({"every_seconds": 3_600, "to": {"topic": "timed"},
            "event": {"type": "t"}});
        operator.create("/v1/schedules/secret", &schedule);
        let own = allow("*", "queue/dead queue/fed topic/timed");
        let ann = operator.user("ann", std::slice::from_ref(&own));
        let bob = operator.user("bob", &[own, allow("*:list", "*")]);
        for (user, sees) in [(ann, false), (bob, true)] {
            for (kind, name) in [("queues", "dead"), ("queues", "fed"), ("topics", "timed")] {
                let problem = user.delete(&format!("/v1/{kind}/{name}"));
                let detail = problem.refused(409, "in_use")["detail"].to_string();
                assert_eq!(detail.contains("secret"), sees, "{detail}");
                assert!(detail.contains(name), "{detail}");
            }
            let sources = user.sqs("ListDeadLetterSourceQueues", &json!({"QueueUrl": "dead"}));
            assert_eq!(sources.with(200).text().contains("secret"), sees);
        }
    }
}

#[test]
fn the_sums_of_the_default_account_count_others_only_for_readers_of_the_cluster() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    let shop = operator.new_account(SHOP, &json!({}));
    for owner in [&operator, &shop] {
        for path in ["/v1/queues/q", "/v1/topics/t"] {
            owner.create(path, &json!({}));
            let sent = owner.post(&format!("{path}/messages"), &json!(1));
            sent.expect(200);
        }
    }
    let ann = operator.user("ann", &[allow("queue:get topic:get", "*")]);
    let bob = operator.user("bob", &[allow("*:get", "*")]);
    let sums = |user: &Caller| {
        let live = user.read("/v1/live?watch=queues,topics");
        let (queues, topics) = (&live["objects"]["queues"], &live["objects"]["topics"]);
        [queues["ready"].as_u64(), topics["published"].as_u64()]
    };
    eventually("the sums of all", SOON, || sums(&bob) == [Some(2); 2]);
    assert_eq!(sums(&ann), [Some(1); 2]);
}
