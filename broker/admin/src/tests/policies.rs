//! Policies of queues and topics.

use serde_json::{Value, json};

use super::rig::{Node, TestResponse};
use super::users::{EVENT, as_user, node, token};

/// Sets the policy of a queue or topic to one statement.
async fn share(node: &Node, resource: &str, statement: Value) -> TestResponse {
    let policy = json!({ "statements": [statement] });
    node.put(&format!("/v1/{resource}/policy"), &policy).await
}

#[tokio::test]
async fn a_queue_lets_in_whom_its_policy_names() {
    let node = node().await;
    let token = token(&node, &[]).await;
    let receive = || as_user(&node, &token, "POST", "/v1/queues/work/receive", "{}");
    receive().await.expect(403);
    let others = json!({ "principals": ["user/bob", "team/ann"], "actions": ["queue:*"] });
    share(&node, "queues/work", others).await.expect(201);
    receive().await.expect(403);
    let ann = json!({ "principals": ["user/a*"], "actions": ["queue:receive"] });
    share(&node, "queues/work", ann).await.expect(200);
    receive().await.expect(200);
    let purge = as_user(&node, &token, "POST", "/v1/queues/work/purge", "");
    purge.await.expect(403);
    let may = "/v1/users/ann/access?action=queue:receive&resource=queue/work";
    assert_eq!(node.read(may).await["allowed"], true);
    let shown = node.read("/v1/queues/work").await;
    assert_eq!(shown["has_policy"], true);
    node.remove("/v1/queues/work/policy").await;
    receive().await.expect(403);
    let missing = node.get("/v1/queues/work/policy").await;
    missing.fails(404, "policy_not_found");
}

#[tokio::test]
async fn a_deny_in_a_queue_policy_binds_every_user() {
    let node = node().await;
    let token = token(&node, &["administrator"]).await;
    let purge = || as_user(&node, &token, "POST", "/v1/queues/work/purge", "");
    purge().await.expect(200);
    let denial = json!({ "effect": "deny", "principals": ["*"], "actions": ["queue:purge"] });
    share(&node, "queues/work", denial).await.expect(201);
    purge().await.expect(403);
    // A client that needs no token is not checked.
    node.invoke("/v1/queues/work/purge", &json!({})).await;
}

#[tokio::test]
async fn a_queue_lets_in_a_topic_whoever_subscribes_it() {
    let node = node().await;
    let own = json!({ "principals": ["user/ann"], "actions": ["subscription:*"] });
    share(&node, "topics/orders", own).await.expect(201);
    let token = token(&node, &[]).await;
    let (path, to) = (
        "/v1/topics/orders/subscriptions/mine",
        r#"{"to": {"queue": "work"}}"#,
    );
    let subscribe = || as_user(&node, &token, "PUT", path, to);
    assert_eq!(subscribe().await.code(), "forbidden");
    let topic = json!({ "principals": ["topic/orders"], "actions": ["queue:send"] });
    share(&node, "queues/work", topic).await.expect(201);
    subscribe().await.expect(201);
    let send = as_user(&node, &token, "POST", "/v1/queues/work/messages", EVENT);
    send.await.expect(403);
}

#[tokio::test]
async fn policies_and_users_that_cannot_be_are_refused() {
    let node = node().await;
    let (policy, any) = ("/v1/policies/p", json!(["*"]));
    let all = json!({ "actions": any, "resources": any });
    let only = |statement: Value| json!({ "statements": [statement] });
    for (path, body, status, code) in [
        (
            policy,
            json!({ "statements": vec![&all; 65] }),
            422,
            "out_of_range",
        ),
        (
            policy,
            only(json!({ "actions": ["queue:fly"], "resources": any })),
            400,
            "invalid_value",
        ),
        (
            policy,
            only(json!({ "actions": any, "resources": ["cloud/*"] })),
            400,
            "invalid_value",
        ),
        (
            policy,
            only(json!({ "effect": "perhaps", "actions": any, "resources": any })),
            400,
            "unsupported_value",
        ),
        ("/v1/users/*", json!({}), 400, "invalid_name"),
        (
            "/v1/users/eve",
            json!({ "policies": ["none"] }),
            404,
            "policy_not_found",
        ),
    ] {
        let refused = node.put(path, &body).await.with(status);
        assert_eq!(refused.code(), code, "{path} {body}");
    }
    node.create(policy, &json!({ "statements": vec![all; 64] }))
        .await;
}

#[tokio::test]
async fn a_policy_that_means_nothing_is_refused() {
    let node = node().await;
    for (statement, code) in [
        (
            json!({ "principals": ["*"], "actions": ["topic:publish"] }),
            "unsupported_value",
        ),
        (
            json!({ "principals": ["queue/a"], "actions": ["*"] }),
            "unsupported_value",
        ),
        (
            json!({ "principals": [], "actions": ["*"] }),
            "out_of_range",
        ),
        (
            json!({ "principals": ["*"], "except": ["queue/a"], "actions": ["*"] }),
            "unsupported_value",
        ),
        (
            json!({ "principals": ["*"], "actions": ["queue:fly"] }),
            "invalid_value",
        ),
        (json!({ "actions": ["*"] }), "missing_field"),
    ] {
        let refused = share(&node, "queues/work", statement.clone()).await;
        assert_eq!(refused.code(), code, "{statement}");
    }
    let good = json!({ "principals": ["*"], "actions": ["*"] });
    let missing = share(&node, "queues/none", good.clone()).await;
    assert_eq!(missing.code(), "queue_not_found");
    let missing = share(&node, "topics/none", good).await;
    assert_eq!(missing.code(), "topic_not_found");
}
