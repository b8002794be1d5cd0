//! The access matrix by effects. The gateway's matrix shows that each route needs its action. This
//! one takes the actions whose effect other calls have too, and tries those calls: as a user who is
//! denied only that action, and then as an administrator, who must achieve the effect.

use millrace_tests::{Broker, Endpoint, TestResponse, eventually};
use serde_json::{Value, json};

use super::SOON;
use super::caller::{Caller, DEFAULT, allow, deny};
use crate::jobs::push;
use crate::scene::orders;

const PAY: &str = "/v1/queues/pay";
const NEW: &str = "/v1/topics/t/subscriptions/new";
const FEED: &str = "/v1/topics/t/subscriptions/feed";
const LINK: &str = "/v1/topics/t/subscriptions/link";

/// A method (or `SQS`), a path (or an action of SQS), and a body.
type Step = (&'static str, &'static str, Value);

/// What a detour achieves.
#[derive(Debug)]
enum Effect {
    /// A message arrives in this queue.
    Arrives(&'static str),
    /// The message of `pay` is gone.
    Lost,
    /// This resource is gone.
    Gone(&'static str),
    /// This resource contains this text. For effects that take a minute or more to happen.
    Stored(&'static str, &'static str),
}

impl Effect {
    fn has_happened(&self, operator: &Caller) -> bool {
        let shows = |path: &str, text: &str| operator.get(path).text().contains(text);
        match self {
            Self::Arrives(queue) => operator.ready(queue) > 0,
            Self::Lost => !shows("/v1/queues/pay/messages", "secret"),
            Self::Gone(path) => operator.get(path).status == 404,
            Self::Stored(path, text) => shows(path, text),
        }
    }
}

/// The queues `pay` and `lined` with a message each, and the empty queue `mine`. The topic `t` has
/// one event from before its subscriptions; the topic `out` leads to `mine`.
fn set_up(operator: &Caller) {
    let to_mine = json!({"queue": "mine", "max_receives": 1});
    for (path, config) in [
        ("queues/pay", json!({})),
        ("queues/mine", json!({})),
        ("queues/other", json!({})),
        ("queues/lined", json!({ "dead_letter": to_mine })),
        ("queues/tx", json!({"transactions": {}})),
        ("topics/t", json!({})),
        ("topics/out", json!({})),
    ] {
        operator.create(&format!("/v1/{path}"), &config);
    }
    for path in ["queues/pay", "queues/lined", "topics/t"] {
        let sent = operator.post(&format!("/v1/{path}/messages"), &json!("secret"));
        sent.expect(200);
    }
    let from_topics = json!([{"principals": ["topic/*"], "actions": ["*"]}]);
    for (path, config) in [
        (FEED, json!({"to": {"queue": "pay"}})),
        (LINK, linked("other", "&Token=hush")),
        ("/v1/topics/t/subscriptions/follow", following(&Value::Null)),
        (
            "/v1/topics/out/subscriptions/s",
            json!({"to": {"queue": "mine"}}),
        ),
        ("/v1/queues/mine/policy", json!({"statements": from_topics})),
        ("/v1/topics/out/policy", json!({"statements": from_topics})),
    ] {
        operator.create(path, &config);
    }
}

fn following(start: &Value) -> Value {
    json!({"to": {"queue": "mine"}, "run": "from_events", "start": start})
}

fn linked(queue: &str, token: &str) -> Value {
    let link = format!("/?Action=Unsubscribe{token}");
    json!({"to": {"queue": queue}, "notification": {"topic_arn": "t", "unsubscribe_url": link}})
}

fn take(caller: &Caller, (method, path, body): &Step) -> TestResponse {
    match *method {
        "SQS" => caller.sqs(path, body),
        _ => caller.call(method, path, body),
    }
}

/// Tries each detour around `action` on `resource`, in an account of its own.
fn check(broker: &Broker, (action, resource): (&str, &str), detours: &[(Vec<Step>, Effect)]) {
    for (at, (steps, effect)) in detours.iter().enumerate() {
        let number = format!("{:012}", at + 1);
        let operator = Caller::operator(broker).new_account(&number, &json!({}));
        set_up(&operator);
        let denied = operator.user("denied", &[allow("*", "*"), deny(action, resource)]);
        let mut responses = steps.iter().map(|step| take(&denied, step));
        let refusal = responses.find(|response| response.status >= 400);
        let refusal = refusal.unwrap_or_else(|| panic!("{steps:?} passes a deny of {action}"));
        assert!(refusal.text().contains(action), "{}", refusal.text());
        assert!(!effect.has_happened(&operator), "{steps:?}: {effect:?}");

        let allowed = operator.user("allowed", &[allow("*", "*")]);
        for step in steps {
            let response = take(&allowed, step);
            assert!(response.status < 300, "{step:?}: {}", response.text());
        }
        let what = format!("{steps:?} leads to {effect:?}");
        eventually(&what, SOON, || effect.has_happened(&operator));
    }
}

fn put(path: &'static str, body: Value) -> Vec<Step> {
    vec![("PUT", path, body)]
}

/// The calls that bring a message to a destination without sending to it.
fn deliveries(to: &Value) -> Vec<(Vec<Step>, Effect)> {
    let event = json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t"});
    let subscribe = vec![
        ("PUT", NEW, json!({ "to": to })),
        // It would bring the event to `mine` by itself.
        ("DELETE", "/v1/topics/t/subscriptions/follow", Value::Null),
        ("POST", "/v1/topics/t/messages", json!(1)),
    ];
    let schedule = json!({"every_seconds": 1, "to": to, "event": {"type": "t"}});
    let transaction = json!({"messages": [{"to": to, "event": event}]});
    let commit = vec![
        ("POST", "/v1/queues/tx/transactions", transaction),
        ("POST", "/v1/queues/tx/transactions/1/commit", Value::Null),
    ];
    let notify = vec![
        ("PUT", "/v1/notifiers/n", to.clone()),
        ("POST", "/v1/notifiers/n/test", Value::Null),
    ];
    let all = [subscribe, put("/v1/schedules/s", schedule), commit, notify];
    all.map(|steps| (steps, Effect::Arrives("mine"))).into()
}

fn expiring_to_mine() -> Value {
    let dead_letter = json!({"queue": "mine", "max_receives": 1, "expired": true});
    json!({"ttl_seconds": 1, "dead_letter": dead_letter})
}

#[test]
fn no_call_reads_a_queue_without_receive() {
    let (broker, endpoint) = (push::broker(), Endpoint::answering(204));
    let expire = |queue, messages| {
        let steps = vec![
            ("PUT", queue, expiring_to_mine()),
            ("POST", messages, json!(1)),
        ];
        (steps, Effect::Arrives("mine"))
    };
    let detours = [
        expire(PAY, "/v1/queues/pay/messages"),
        expire("/v1/queues/lined", "/v1/queues/lined/messages"),
        (
            put(PAY, json!({"push": {"url": endpoint.url()}})),
            Effect::Lost,
        ),
        (
            vec![("POST", "/v1/queues/pay/redrive", json!({"to": "mine"}))],
            Effect::Arrives("mine"),
        ),
    ];
    check(&broker, ("queue:receive", "queue/*"), &detours);
}

#[test]
fn no_call_deletes_messages_without_purge() {
    let stored = |config: Value, text| (put(PAY, config), Effect::Stored(PAY, text));
    let overflow = vec![
        (
            "PUT",
            PAY,
            json!({"max_entries": 1, "overflow": "drop_oldest"}),
        ),
        ("POST", "/v1/queues/pay/messages", json!(1)),
    ];
    let retention = json!({"QueueUrl": "pay", "Attributes": {"MessageRetentionPeriod": "61"}});
    let detours = [
        (overflow, Effect::Lost),
        stored(json!({"ttl_seconds": 1}), "ttl_seconds"),
        stored(json!({"transactions": {}}), "first_query_seconds"),
        stored(json!({"retention_seconds": 61}), "retention_seconds\":61"),
        (
            vec![("SQS", "SetQueueAttributes", retention)],
            Effect::Stored(PAY, "retention_seconds\":61"),
        ),
    ];
    check(&Broker::start(), ("queue:purge", "queue/pay"), &detours);
}

#[test]
fn no_call_deletes_a_delivered_message_without_ack() {
    let (broker, endpoint) = (push::broker(), Endpoint::answering(204));
    let push = put(PAY, json!({"push": {"url": endpoint.url()}}));
    check(&broker, ("queue:ack", "queue/pay"), &[(push, Effect::Lost)]);
}

#[test]
fn no_call_deletes_a_queue_without_delete() {
    let idle = |path| {
        let effect = Effect::Stored(path, "idle_seconds");
        (put(path, json!({"idle_seconds": 60})), effect)
    };
    let detours = [idle(PAY), idle("/v1/queues/new")];
    check(&Broker::start(), ("queue:delete", "queue/*"), &detours);
}

#[test]
fn no_call_deletes_a_subscription_without_delete() {
    let cascade = ("DELETE", "/v1/topics/t?cascade=true", Value::Null);
    let with_queue = ("SQS", "DeleteQueue", json!({"QueueUrl": "pay"}));
    let idle = put(PAY, json!({"idle_seconds": 60}));
    let detours = [
        (vec![cascade], Effect::Gone(FEED)),
        (vec![with_queue], Effect::Gone(FEED)),
        (idle, Effect::Stored(PAY, "idle_seconds")),
        // The consumers of `mine` would get the token of the link.
        (put(LINK, linked("mine", "")), Effect::Stored(LINK, "mine")),
    ];
    let denied = ("subscription:delete", "subscription/t/*");
    check(&Broker::start(), denied, &detours);
}

#[test]
fn no_call_sends_to_a_queue_without_send() {
    let mut detours = deliveries(&json!({"queue": "mine"}));
    let dead_letters = vec![
        ("PUT", PAY, expiring_to_mine()),
        ("POST", "/v1/queues/pay/messages", json!(1)),
    ];
    let redrive = ("POST", "/v1/queues/pay/redrive", json!({"to": "mine"}));
    detours.extend([dead_letters, vec![redrive]].map(|steps| (steps, Effect::Arrives("mine"))));
    check(&Broker::start(), ("queue:send", "queue/mine"), &detours);
}

#[test]
fn no_call_publishes_to_a_topic_without_publish() {
    let detours = deliveries(&json!({"topic": "out"}));
    check(&Broker::start(), ("topic:publish", "topic/out"), &detours);
}

#[test]
fn no_call_reads_past_events_without_peek() {
    let first = json!({"sequence": 0});
    let long_ago = json!({"time": "2001-01-01T00:00:00Z"});
    let replay = "/v1/topics/t/subscriptions/follow/replay";
    let detours = [
        put(NEW, following(&first)),
        put(NEW, following(&long_ago)),
        put(FEED, following(&first)),
        vec![("POST", replay, json!({"from": {"sequence": 1}}))],
    ];
    let detours = detours.map(|steps| (steps, Effect::Arrives("mine")));
    check(&Broker::start(), ("topic:peek", "topic/t"), &detours);
}

#[test]
fn no_call_changes_the_policy_of_a_queue_without_put_policy() {
    let statement = json!({"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage"});
    let policy = json!({ "Statement": statement }).to_string();
    let set = json!({"QueueUrl": "pay", "Attributes": {"Policy": policy}});
    let add = json!({"QueueUrl": "pay", "Label": "l", "AWSAccountIds": ["222222222222"],
        "Actions": ["SendMessage"]});
    let detours = [("SetQueueAttributes", set), ("AddPermission", add)].map(|(action, body)| {
        let effect = Effect::Stored("/v1/queues/pay/policy", "queue:send");
        (vec![("SQS", action, body)], effect)
    });
    check(&Broker::start(), ("queue:put_policy", "queue/*"), &detours);
}

#[test]
fn stored_settings_can_be_confirmed_and_relaxed_with_put_alone() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    set_up(&operator);
    let config = |number: u64| {
        json!({"idle_seconds": number, "ttl_seconds": number, "max_entries": number,
            "overflow": "drop_oldest"})
    };
    operator.put(PAY, &config(600)).expect(200);
    let past = following(&json!({"sequence": 0}));
    operator.create(NEW, &past);
    let ann = operator.user("ann", &[allow("*:put queue:send", "*")]);
    ann.put(PAY, &config(600)).expect(200);
    ann.put(PAY, &config(700)).expect(200);
    ann.put(PAY, &config(600)).refused(403, "forbidden");
    ann.put(PAY, &json!({"retention_seconds": 600})).expect(200);
    ann.create("/v1/queues/new", &json!({"ttl_seconds": 1}));
    ann.put(NEW, &past).expect(200);
    let next = following(&json!({"sequence": 2}));
    ann.create("/v1/topics/t/subscriptions/next", &next);
}

#[test]
fn a_redo_needs_peek_and_respects_a_denied_purge() {
    let broker = Broker::start();
    orders(&broker.client());
    let operator = Caller::operator(&broker);
    let redo = |caller: &Caller, dry_run: bool| {
        let order = json!({"from": {"sequence": 1}, "dry_run": dry_run});
        caller.post("/v1/topics/orders/subscriptions/route/redo", &order)
    };
    let ann = operator.user("ann", &[allow("*", "*"), deny("topic:peek", "*")]);
    redo(&ann, true).refused(403, "forbidden");
    let bob = operator.user("bob", &[allow("*", "*"), deny("queue:purge", "queue/eu")]);
    redo(&bob, false).refused(403, "forbidden");
    redo(&bob, true).expect(202);
    // A redo also retracts from a queue that is no longer a destination.
    let path = "/v1/topics/orders/subscriptions/route";
    let mut config = operator.read(path);
    operator.create("/v1/queues/other", &json!({}));
    config["to"]["destinations"]["eu"] = json!({"queue": "other"});
    operator.put(path, &config).expect(200);
    redo(&bob, false).refused(403, "forbidden");
}

#[test]
fn a_name_has_its_account_in_front_at_most_once() {
    let broker = Broker::start();
    let default = Caller::operator(&broker);
    let shop = default.new_account("123456789012", &json!({}));
    for (operator, number) in [(default, DEFAULT), (shop, "123456789012")] {
        set_up(&operator);
        let rights = "queue:put queue:send topic:delete policy:put";
        let ann = operator.user("ann", &[allow(rights, "*")]);
        let policy = json!({"statements": [allow("*", "*")]});
        for prefix in [
            format!("{number}:{number}:"),
            format!("{number}%3A{number}%3A"),
            format!("{number}:222222222222:"),
        ] {
            for response in [
                ann.put(&format!("/v1/queues/{prefix}pay"), &expiring_to_mine()),
                ann.delete(&format!("/v1/topics/{prefix}t?cascade=true")),
                ann.put(&format!("/v1/policies/{prefix}viewer"), &policy),
                operator.get(&format!("/v1/queues/{prefix}pay")),
            ] {
                response.refused(400, "invalid_name");
            }
        }
        // Other protocols take the account from elsewhere, so one prefix is a second spelling.
        let full = json!({ "QueueUrl": format!("{number}:lined") });
        assert_eq!(operator.sqs("DeleteQueue", &full).status, 400);
        assert_eq!(operator.ready(&format!("{number}:lined")), 1);
        operator.get(FEED).expect(200);
    }
}
