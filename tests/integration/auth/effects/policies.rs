//! An explicit deny always wins, and a statement means what it says.

use millrace_tests::Broker;
use serde_json::{Value, json};

use super::caller::{Caller, DEFAULT, allow, deny};
use crate::scene::{BANK, SHOP};

const ROUTE: &str = "/v1/topics/t/subscriptions/s";

/// Lets everybody send to the queue `inbox`, except `principal`.
fn open_except(owner: &Caller, principal: &str) {
    let statements = json!([
        {"principals": ["*"], "actions": ["queue:send"]},
        {"effect": "deny", "principals": [principal], "actions": ["*"]},
    ]);
    let policy = json!({ "statements": statements });
    let set = owner.put("/v1/queues/inbox/policy", &policy);
    assert!(set.status < 300, "{}", set.text());
}

#[test]
fn a_denied_account_cannot_send_through_a_subscription() {
    let mut broker = Broker::start();
    let operator = Caller::operator(&broker);
    let shop = operator.new_account(SHOP, &json!({}));
    let bank = operator.new_account(BANK, &json!({}));
    shop.create("/v1/queues/inbox", &json!({}));
    bank.create("/v1/topics/t", &json!({}));
    let eve = bank.user("eve", &[allow("*", "*")]);
    let to = json!({"to": {"queue": format!("{SHOP}:inbox")}});
    for principal in [format!("account/{BANK}"), format!("user/{BANK}:eve")] {
        open_except(&shop, &principal);
        eve.put(ROUTE, &to).refused(403, "forbidden");
    }
    open_except(&shop, "account/333333333333");
    eve.create(ROUTE, &to);
    eve.post("/v1/topics/t/messages", &json!(1)).expect(200);
    assert_eq!(shop.ready("inbox"), 1);

    // The owner can also shut out a subscription that exists. Its events are parked.
    open_except(&shop, &format!("account/{BANK}"));
    eve.post("/v1/topics/t/messages", &json!(2)).expect(200);
    broker.kill_and_restart();
    let operator = Caller::operator(&broker);
    let topic = format!("/v1/topics/{BANK}:t");
    let published = operator.post(&format!("{topic}/messages"), &json!(3));
    published.expect(200);
    assert_eq!(operator.ready(&format!("{SHOP}:inbox")), 1);
    let parked = operator.read(&format!("{topic}/subscriptions/s/parked"));
    assert_eq!(parked.to_string().matches("destination_denied").count(), 2);
}

#[test]
fn a_queue_that_lets_a_topic_in_replaces_an_allow_but_not_a_deny() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/inbox", &json!({}));
    operator.create("/v1/topics/t", &json!({}));
    let statements = json!([
        {"principals": ["topic/t"], "actions": ["queue:send"]},
        {"effect": "deny", "principals": ["user/eve"], "actions": ["queue:send"]},
    ]);
    let policy = json!({ "statements": statements });
    operator.create("/v1/queues/inbox/policy", &policy);
    let (to, subscribes) = (json!({"to": {"queue": "inbox"}}), allow("*:put", "*"));
    let eve = operator.user("eve", std::slice::from_ref(&subscribes));
    eve.put(ROUTE, &to).refused(403, "forbidden");

    let mut ann = operator.user("ann", std::slice::from_ref(&subscribes));
    ann.create(ROUTE, &to);
    let restriction = json!({"statements": [subscribes, deny("queue:send", "*")]});
    let key = operator.post("/v1/users/ann/keys", &json!({ "restriction": restriction }));
    ann.token = key.with(201).json()["token"].as_str().map(str::to_owned);
    ann.put(ROUTE, &to).refused(403, "forbidden");
}

/// Checks whether `user` can add a collaborator, and that `owner`'s access query agrees.
fn assert_can_add(owner: &Caller, name: &str, user: &Caller, guest: &str, is_allowed: bool) {
    let put = user.put(&format!("/v1/collaborators/{guest}"), &json!({}));
    assert_eq!(
        put.status < 300,
        is_allowed,
        "{name} {guest}: {}",
        put.text()
    );

    let query = format!("action=collaborator:put&resource=collaborator/{guest}");
    let access = owner.read(&format!("/v1/users/{name}/access?{query}"));
    assert_eq!(access["allowed"], is_allowed, "{name} {guest}");
}

#[test]
fn statements_name_collaborators_as_the_api_does() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    let shop = operator.new_account(SHOP, &json!({}));

    // Each pattern matches eve of the bank, and not bob of another account.
    let all_except = |resource| vec![allow("*", "*"), deny("collaborator:*", resource)];
    let nothing_except = |resource| vec![allow("collaborator:*", resource)];
    // The user's name and statements, and whether it can add eve.
    let cases = [
        ("no-bank", all_except("collaborator/222222222222:*"), false),
        (
            "only-bank",
            nothing_except("collaborator/222222222222:*"),
            true,
        ),
        ("no-eve", all_except("collaborator/222222222222:eve"), false),
        (
            "only-eve",
            nothing_except("collaborator/222222222222:eve"),
            true,
        ),
        ("no-colon-eve", all_except("collaborator/*:eve"), false),
        ("only-colon-eve", nothing_except("collaborator/*:eve"), true),
        ("no-dot-eve", all_except("collaborator/*.eve"), false),
        ("only-dot-eve", nothing_except("collaborator/*.eve"), true),
    ];

    for (owner, other_account) in [(&operator, SHOP), (&shop, DEFAULT)] {
        let eve = format!("{BANK}:eve");
        let bob = format!("{other_account}:bob");
        for (name, statements, can_add_eve) in &cases {
            let user = owner.user(name, statements);
            assert_can_add(owner, name, &user, &eve, *can_add_eve);
            assert_can_add(owner, name, &user, &bob, !can_add_eve);
            user.get("/v1/collaborators").refused(403, "forbidden");
        }
    }
}

#[test]
fn a_deny_that_can_match_nothing_is_refused() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/users/ann", &json!({}));
    let policy = |statement: Value| json!({ "statements": [statement] });
    for (action, resource) in [
        ("*", "queue/"),
        ("*", "queue/a/b"),
        ("*", "queue/*:pay"),
        ("*", "queue/000000000000:000000000000:pay"),
        ("*", "subscription/orders"),
        ("*", "plugin/router@1.0.0"),
        ("*", "account/1234"),
        ("*", "collaborator/eve"),
        ("*:purge", "topic/t"),
    ] {
        let unmatchable = policy(deny(action, resource));
        let problem = operator.put("/v1/policies/p", &unmatchable);
        let problem = problem.refused(400, "invalid_value");
        assert_eq!(
            problem["pointer"], "/statements/0/resources/0",
            "{resource}"
        );
        let key = operator.post("/v1/users/ann/keys", &json!({ "restriction": unmatchable }));
        key.refused(400, "invalid_value");
    }
    let good = "* cluster queue/222222222222:* subscription/t* subscription/t/s account/12*";
    operator.create("/v1/policies/p", &policy(deny("*", good)));

    operator.create("/v1/queues/q", &json!({}));
    for (principal, action) in [
        ("account/000000000000", "*"),
        ("team/222222222222:shop", "*"),
        ("user/*:eve", "*"),
        ("*", "queue:list"),
        ("*", "*:publish"),
    ] {
        let unmatchable = json!({"effect": "deny", "principals": [principal], "actions": [action]});
        let set = operator.put("/v1/queues/q/policy", &policy(unmatchable));
        set.refused(400, "invalid_value");
    }
}

#[test]
fn the_right_to_list_a_prefix_covers_the_subscriptions_of_all_topics() {
    let broker = Broker::start();
    let operator = Caller::operator(&broker);
    operator.create("/v1/queues/q", &json!({}));
    for topic in ["shop-eu", "bank"] {
        operator.create(&format!("/v1/topics/{topic}"), &json!({}));
        let path = format!("/v1/topics/{topic}/subscriptions/audit");
        operator.create(&path, &json!({"to": {"queue": "q"}}));
    }
    let rights = "subscription:list subscription:get";
    for (name, pattern) in [("ann", "shop-*"), ("bob", "shop-*/*")] {
        let user = operator.user(name, &[allow(rights, &format!("subscription/{pattern}"))]);
        let listed = user.read("/v1/subscriptions?prefix=shop-&usage=true");
        assert_eq!(listed["items"].as_array().map(Vec::len), Some(1));
        assert_eq!(listed["items"][0]["counters"]["parked"], 0, "{listed}");
        for query in ["", "?prefix=shop", "?prefix=bank"] {
            let listed = user.get(&format!("/v1/subscriptions{query}"));
            listed.refused(403, "forbidden");
        }
    }
    let eve = operator.user("eve", &[allow(rights, "subscription/bank/au*")]);
    eve.get("/v1/topics/bank/subscriptions?prefix=au&usage=true")
        .expect(200);
    let hidden = deny(rights, "subscription/shop-eu/audit");
    let joe = operator.user("joe", &[allow(rights, "*"), hidden]);
    joe.get("/v1/subscriptions?prefix=bank").expect(200);
    joe.get("/v1/subscriptions?prefix=shop-")
        .refused(403, "forbidden");
}
