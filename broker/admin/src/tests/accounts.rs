//! Several accounts in one broker: each has names of its own, and sees nothing of the others.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::Request;
use http_body_util::StreamBody;
use hyper::body::Frame;
use serde_json::json;
use tokio::time::timeout;

use super::account_client::{Client, operator, user};
use super::matrix::{deletions_last, needed};
use super::rig::Node;
use super::unauthenticated::closed;
use super::users::{EVENT, body, path};
use crate::routes;

const SHOP: &str = "123456789012";
const BANK: &str = "222222222222";
const DEFAULT: &str = "000000000000";

/// Makes a topic, a queue and a subscription.
async fn furnish(client: &Client<'_>) {
    for (path, body) in [
        ("/v1/topics/orders", json!({})),
        ("/v1/queues/work", json!({})),
        (
            "/v1/topics/orders/subscriptions/all",
            json!({"to": {"queue": "work"}}),
        ),
        ("/v1/users/ann", json!({})),
    ] {
        client.put(path, &body).await.expect(201);
    }
}

/// Calls every route, deletions last, and returns the routes that were refused for lack of rights.
async fn refused(client: &Client<'_>, place: impl Fn(String) -> String) -> Vec<&'static str> {
    let mut refused = Vec::new();
    for route in deletions_last() {
        let path = place(path(route));
        let asked = client.ask(route.method.as_str(), &path, body(route));
        // A stream has no end, and a refusal comes at once.
        let Ok(answer) = timeout(Duration::from_secs(1), asked).await else {
            continue;
        };
        // A webhook has its signature as its only credential.
        let is_unsigned = route.id == "receive_webhook";
        assert_eq!(answer.status == 401, is_unsigned, "{}", route.id);
        if answer.code() == "forbidden" {
            refused.push(route.id);
        }
    }
    refused
}

fn all_that(needs: impl Fn(&'static str) -> bool) -> Vec<&'static str> {
    let all = deletions_last().into_iter().map(|route| route.id);
    all.filter(|id| needs(id)).collect()
}

#[tokio::test(start_paused = true)]
async fn whoever_may_do_everything_at_home_may_do_nothing_elsewhere_by_any_route() {
    let node = Node::with(closed());
    furnish(&operator(&node, "")).await;
    let root = user(&node, SHOP, "root", &json!({})).await;
    let abroad = Client {
        account: DEFAULT,
        token: root.token.clone(),
        node: &node,
    };
    let needs_something = all_that(|id| !needed(id).is_empty());
    assert_eq!(refused(&abroad, |path| path).await, needs_something);
    // The same resources, with the account in the path.
    let named = |path: String| {
        ["topics/", "queues/", "users/"]
            .iter()
            .fold(path, |path, kind| {
                let full = format!("/v1/{kind}{DEFAULT}:");
                path.replacen(&format!("/v1/{kind}"), &full, 1)
            })
    };
    let is_named = |id: &str| {
        let route = routes::all().iter().find(|route| route.id == id);
        let path = route.expect("a route").path;
        ["/v1/topics/{", "/v1/queues/{", "/v1/users/{"]
            .iter()
            .any(|it| path.starts_with(it))
    };
    let of_broker = |id: &str| {
        let kinds = ["cluster:", "audit:", "account:"];
        needed(id)
            .iter()
            .any(|access| kinds.iter().any(|kind| access.starts_with(kind)))
    };
    let expected = all_that(|id| is_named(id) && !needed(id).is_empty() || of_broker(id));
    assert_eq!(refused(&root, named).await, expected);
    // At home, everything but the broker itself.
    let home = user(&node, BANK, "root", &json!({})).await;
    furnish(&home).await;
    assert_eq!(refused(&home, |path| path).await, all_that(of_broker));
    let left = operator(&node, "").names("/v1/queues").await;
    assert_eq!(left, ["work"]);
}

#[tokio::test]
async fn each_account_sees_its_own_things_under_their_short_names() {
    let node = Node::with(closed());
    let (broker, shop) = (
        operator(&node, ""),
        user(&node, SHOP, "root", &json!({})).await,
    );
    furnish(&broker).await;
    furnish(&shop).await;
    shop.put("/v1/queues/dead", &json!({})).await.expect(201);
    let config = json!({"dead_letter": {"queue": "dead", "max_receives": 1}});
    let changed = shop.put("/v1/queues/work", &config).await.with(200).json();
    assert_eq!(changed["name"], "work");
    assert_eq!(changed["dead_letter"]["queue"], "dead");
    assert_eq!(shop.names("/v1/queues").await, ["dead", "work"]);
    assert_eq!(broker.names("/v1/queues").await, ["work"]);
    assert_eq!(operator(&node, SHOP).names("/v1/topics").await, ["orders"]);
    assert_eq!(shop.names("/v1/users").await, ["ann", "root"]);
    let sent = shop.ask("POST", "/v1/topics/orders/messages", EVENT).await;
    sent.expect(200);
    assert_eq!(broker.receive("work").await.len(), 0);
    let got = broker.receive(&format!("{SHOP}:work")).await;
    let receipt = got[0]["receipt"].as_str().expect("a receipt");
    let reject = json!({"receipts": [receipt]}).to_string();
    shop.ask("POST", "/v1/queues/work/reject", &reject)
        .await
        .expect(200);
    let dead = shop.receive("dead").await;
    assert_eq!(dead[0]["dead_letter"]["queue"], "work");
    // Together they are those of the account.
    let live = shop.get("/v1/live?watch=queues,topics").await.with(200);
    let live = live.json()["objects"].clone();
    assert_eq!(live["topics"]["published"], 1);
    assert_eq!(live["queues"]["leased"], 1);
    shop.get("/v1/history?object=queues,topics")
        .await
        .expect(200);
    let me = shop.get("/v1/me").await.with(200).json();
    assert_eq!(me["account"], SHOP);
    assert_eq!(me["user"]["name"], "root");
    let changes = broker.get("/v1/audit").await.with(200).json().to_string();
    assert!(changes.contains("queue/123456789012:dead"), "{changes}");
}

#[tokio::test]
async fn a_body_can_name_nothing_of_another_account() {
    let node = Node::with(closed());
    let broker = operator(&node, "");
    furnish(&broker).await;
    broker.put("/v1/teams/crew", &json!({})).await.expect(201);
    let policy = json!({"statements": [{"actions": ["*"], "resources": ["*"]}]});
    broker.put("/v1/policies/own", &policy).await.expect(201);
    let shop = user(&node, SHOP, "root", &json!({})).await;
    furnish(&shop).await;
    let event = json!({"type": "t"});
    for (path, body) in [
        (
            "/v1/queues/q",
            json!({"dead_letter": {"queue": "000000000000:work", "max_receives": 1}}),
        ),
        (
            "/v1/queues/q",
            json!({"dead_letter_sources": ["000000000000:work"]}),
        ),
        (
            "/v1/schedules/s",
            json!({"every_seconds": 9, "to": {"queue": "000000000000:work"}, "event": event}),
        ),
        ("/v1/users/bob", json!({"policies": ["000000000000:own"]})),
        ("/v1/users/bob", json!({"teams": ["000000000000:crew"]})),
        ("/v1/teams/t", json!({"policies": ["000000000000:own"]})),
    ] {
        // Operators may do everything, but not that.
        for client in [&shop, &operator(&node, SHOP)] {
            let code = client.put(path, &body).await.code();
            assert!(
                ["forbidden", "other_account", "queue_not_found"].contains(&&*code),
                "{body}: {code:?}"
            );
        }
    }
    let abroad = json!({"to": {"topic": "000000000000:orders"}});
    let refused = shop.put("/v1/topics/orders/subscriptions/x", &abroad).await;
    assert_eq!(refused.code(), "other_account");
    // Names of policies and teams are short: those of others are not there.
    for body in [json!({"policies": ["own"]}), json!({"teams": ["crew"]})] {
        shop.put("/v1/users/bob", &body).await.expect(404);
    }
    let nowhere = operator(&node, "999999999999");
    for (path, status) in [("/v1/queues/q", 404), ("/v1/users/q", 404)] {
        let refused = nowhere.put(path, &json!({})).await;
        refused.fails(status, "account_not_found");
    }
}

#[tokio::test]
async fn each_account_has_alarms_on_its_own_things() {
    let node = Node::with(closed());
    let broker = operator(&node, "");
    let shop = user(&node, SHOP, "root", &json!({})).await;
    let bank = user(&node, BANK, "root", &json!({})).await;
    furnish(&broker).await;
    furnish(&shop).await;
    let rule = json!({"metric": "queue.ready", "threshold": 9, "notify": ["people"]});
    shop.put("/v1/alarms/a", &rule).await.expect(404);
    for client in [&shop, &bank, &broker] {
        client.put("/v1/queues/heard", &json!({})).await;
        let to = json!({"queue": "heard"});
        let made = client.put("/v1/notifiers/people", &to).await.with(201);
        assert_eq!(made.json()["queue"], "heard");
        let made = client.put("/v1/alarms/a", &rule).await.with(201).json();
        assert_eq!(made["notify"], json!(["people"]));
        let silence = json!({"alarm": "a", "to": "2099-01-01T00:00:00Z"});
        client.put("/v1/silences/x", &silence).await.expect(201);
        assert_eq!(client.names("/v1/silences").await, ["x"]);
        let in_use = client.ask("DELETE", "/v1/notifiers/people", "").await;
        assert_eq!(in_use.code(), "in_use");
    }
    let own = shop.names("/v1/alarms").await;
    let all = broker.names("/v1/alarms").await;
    assert!(own.contains(&"queue-waits".to_owned()) && !own.contains(&"node-down".to_owned()));
    assert!(all.contains(&"node-down".to_owned()) && !all.iter().any(|it| it.contains(':')));
    // It can name its own resources in full, and no others.
    for (names, code) in [("222222222222:*", "other_account"), ("123456789012:w*", "")] {
        let rule = json!({"metric": "queue.ready", "threshold": 9, "match": names});
        let put = operator(&node, SHOP).put("/v1/alarms/b", &rule).await;
        assert_eq!(put.code(), code);
    }
    let made = shop.get("/v1/alarms/b").await.with(200).json();
    assert_eq!(made["match"], "w*");
    for metric in ["node.up", "group.has_leader"] {
        let rule = json!({"metric": metric, "threshold": 1});
        let code = shop.put("/v1/alarms/c", &rule).await.code();
        assert_eq!(code, "default_account_only");
    }
    let rule = r#"{"metric": "queue.ready", "threshold": 9}"#;
    let tried = shop.ask("POST", "/v1/alarms/check", rule);
    assert_eq!(tried.await.with(200).json()["objects"], 2);
    let abroad = format!("/v1/alarms/{SHOP}:a");
    bank.get(&abroad).await.expect(403);
    assert_eq!(broker.get(&abroad).await.with(200).json()["name"], "a");
}

#[tokio::test]
async fn a_collaborator_needs_the_rights_of_both_accounts() {
    let node = Node::with(closed());
    let shop = user(&node, SHOP, "root", &json!({})).await;
    furnish(&shop).await;
    let policies = json!({"policies": ["consumer"]});
    let eve = user(&node, BANK, "eve", &policies).await;
    let there = Client {
        account: SHOP,
        token: eve.token.clone(),
        node: &node,
    };
    let path = "/v1/queues/work/receive";
    let entry = "/v1/collaborators/222222222222:eve";
    there.ask("POST", path, "{}").await.expect(403);
    let made = shop.put(entry, &json!({"policies": ["viewer"]})).await;
    assert_eq!(made.with(201).json()["name"], "222222222222:eve");
    // Each account alone would allow one of these.
    there.ask("POST", path, "{}").await.expect(403);
    there.get("/v1/queues/work").await.expect(403);
    shop.put(entry, &policies).await.expect(200);
    there.ask("POST", path, "{}").await.expect(200);
    let full = format!("/v1/queues/{SHOP}:work/receive");
    eve.ask("POST", &full, "{}").await.expect(200);
    assert_eq!(shop.names("/v1/collaborators").await, ["222222222222:eve"]);
    let disabled = json!({"policies": ["consumer"], "disabled": true});
    shop.put(entry, &disabled).await.expect(200);
    there.ask("POST", path, "{}").await.expect(403);
    shop.ask("DELETE", entry, "").await.expect(204);
    // A queue can let in whom it names.
    for (principal, status) in [
        ("user/eve", 403),
        ("account/222222222222", 200),
        ("user/222222222222:e*", 200),
    ] {
        let own = json!({"statements": [
            {"principals": [principal], "actions": ["queue:receive"]}
        ]});
        let put = shop.put("/v1/queues/work/policy", &own).await;
        assert!(put.status < 300, "{put:?}");
        there.ask("POST", path, "{}").await.expect(status);
    }
    let own = shop.put("/v1/collaborators/123456789012:ann", &policies);
    assert_eq!(own.await.code(), "invalid_name");
}

#[tokio::test(start_paused = true)]
async fn an_account_has_limits_and_can_be_disabled_and_deleted() {
    let node = Node::with(closed());
    let (broker, path) = (operator(&node, ""), format!("/v1/accounts/{SHOP}"));
    let shop = user(&node, SHOP, "root", &json!({})).await;
    let limits = json!({"limits": {"queues": 1, "requests_per_second": 2}});
    broker.put(&path, &limits).await.expect(200);
    shop.put("/v1/queues/a", &json!({})).await.expect(201);
    let more = shop.put("/v1/queues/b", &json!({})).await;
    more.fails(409, "limit_reached");
    let mut codes = Vec::new();
    for _ in 0..3 {
        codes.push(shop.get("/v1/queues").await.code());
    }
    assert!(codes.contains(&"rate_limited".to_owned()), "{codes:?}");
    tokio::time::sleep(Duration::from_secs(2)).await;
    shop.get("/v1/queues").await.expect(200);
    let disabled = json!({"disabled": true});
    broker.put(&path, &disabled).await.expect(200);
    shop.get("/v1/queues").await.expect(401);
    broker.ask("DELETE", &path, "").await.fails(409, "in_use");
    let queue = format!("/v1/queues/{SHOP}:a");
    broker.ask("DELETE", &queue, "").await.expect(204);
    broker.ask("DELETE", &path, "").await.expect(204);
    shop.get("/v1/queues").await.expect(401);
    for wrong in ["12", DEFAULT, "12345678901x"] {
        let path = format!("/v1/accounts/{wrong}");
        let refused = broker.put(&path, &json!({})).await;
        refused.fails(400, "invalid_account");
    }
    let two = operator(&node, SHOP).get("/v1/queues/222222222222:a").await;
    two.fails(400, "invalid_account");
}

#[tokio::test(start_paused = true)]
async fn the_stalled_uploads_of_an_account_leave_memory_for_others() {
    const MIB: usize = 1 << 20;
    let node = Node::with(closed());
    let shop = user(&node, SHOP, "root", &json!({})).await;
    let bank = user(&node, BANK, "root", &json!({})).await;
    for client in [&shop, &bank] {
        client.put("/v1/queues/work", &json!({})).await.expect(201);
    }
    let path = "/v1/queues/work/messages";
    let mut stalled = Vec::new();
    for _ in 0..64 {
        let frame = Ok::<_, Infallible>(Frame::data(Bytes::from(vec![b' '; MIB])));
        let request = Request::post(path)
            .header("authorization", format!("Bearer {}", shop.token))
            .header("content-type", "application/cloudevents-batch+json")
            .header("host", "localhost")
            .body(StreamBody::new(
                stream::iter([frame]).chain(stream::pending()),
            ));
        let mut upload = Box::pin(node.send(request.expect("a request")));
        if timeout(Duration::from_millis(1), &mut upload)
            .await
            .is_err()
        {
            stalled.push(upload);
        }
    }
    let large = format!("\"{}\"", "x".repeat(MIB / 2));
    bank.ask("POST", path, &large).await.expect(200);
    shop.ask("POST", path, &large)
        .await
        .fails(429, "overloaded");
    drop(stalled);
    shop.ask("POST", path, &large).await.expect(200);
}

#[tokio::test(start_paused = true)]
async fn an_account_holds_as_many_bytes_as_it_may() {
    let node = Node::with(closed());
    let (broker, path) = (operator(&node, ""), format!("/v1/accounts/{SHOP}"));
    let shop = user(&node, SHOP, "root", &json!({})).await;
    shop.put("/v1/queues/work", &json!({})).await.expect(201);
    shop.put("/v1/topics/orders", &json!({})).await.expect(201);
    let limits = json!({"limits": {"stored_bytes": 1_000}});
    broker.put(&path, &limits).await.expect(200);
    let large = format!("\"{}\"", "x".repeat(1_000));
    let send = |path| shop.ask("POST", path, &large);
    let (to_queue, to_topic) = ("/v1/queues/work/messages", "/v1/topics/orders/messages");
    send(to_queue).await.expect(200);
    tokio::time::sleep(Duration::from_secs(1)).await;
    for path in [to_queue, to_topic] {
        send(path).await.fails(429, "account_full");
    }
    // The usage of other accounts does not count.
    let own = operator(&node, "");
    own.put("/v1/queues/work", &json!({})).await.expect(201);
    own.ask("POST", to_queue, &large).await.expect(200);
    shop.ask("POST", "/v1/queues/work/purge", "")
        .await
        .expect(200);
    tokio::time::sleep(Duration::from_secs(1)).await;
    send(to_topic).await.expect(200);
}

#[tokio::test]
async fn no_account_has_the_number_that_others_call_the_default_one() {
    let node = Node::with(closed());
    let (broker, path) = (operator(&node, ""), format!("/v1/accounts/{SHOP}"));
    let service = node.service();
    let [number, other] = [SHOP, "333333333333"].map(|it| it.parse().expect("a number"));
    service
        .auth()
        .call_default_account(number)
        .expect("it is free");
    let refused = broker.put(&path, &json!({})).await.with(400);
    assert!(
        refused.json()["detail"]
            .to_string()
            .contains("--aws-account")
    );
    let free = "/v1/accounts/333333333333";
    broker.put(free, &json!({})).await.expect(201);
    let taken = service
        .auth()
        .call_default_account(other)
        .expect_err("it is taken");
    assert_eq!(taken.code(), "invalid_account");
}

#[tokio::test]
async fn a_subscription_leads_to_a_queue_of_another_account_as_long_as_that_lets_the_topic_in() {
    let node = Node::with(closed());
    let shop = user(&node, SHOP, "root", &json!({})).await;
    let bank = user(&node, BANK, "root", &json!({})).await;
    shop.put("/v1/topics/orders", &json!({})).await.expect(201);
    bank.put("/v1/queues/pay", &json!({})).await.expect(201);
    let (path, to) = (
        "/v1/topics/orders/subscriptions/pay",
        json!({"to": {"queue": "222222222222:pay"}}),
    );
    let refused = shop.put(path, &to).await.with(403).json();
    assert!(
        refused["detail"]
            .to_string()
            .contains("topic/123456789012:")
    );
    let allow = |principal: &str| json!({"statements": [{"principals": [principal], "actions": ["queue:send"]}]});
    // To let in the user is not enough: others may change the subscription.
    for (principal, status) in [
        ("user/123456789012:root", 403),
        ("topic/orders", 403),
        ("topic/123456789012:orders", 201),
    ] {
        let put = bank.put("/v1/queues/pay/policy", &allow(principal)).await;
        assert!(put.status < 300, "{put:?}");
        let made = shop.put(path, &to).await.with(status).json();
        if status == 201 {
            assert_eq!(made["to"]["queue"], "222222222222:pay");
        }
    }
    let publish = || shop.ask("POST", "/v1/topics/orders/messages", EVENT);
    let received = || async {
        let got = bank.ask("POST", "/v1/queues/pay/receive", "{}").await;
        got.with(200).json()["messages"]
            .as_array()
            .map_or(0, Vec::len)
    };
    publish().await.expect(200);
    assert_eq!(received().await, 1);
    // One account cannot block the deletion of another account's queue.
    bank.ask("DELETE", "/v1/queues/pay", "").await.expect(204);
}
