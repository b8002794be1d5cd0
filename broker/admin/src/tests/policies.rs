//! Policies of queues and topics.

use serde_json::{Value, json};

use super::rig::{Answer, Door};
use super::users::{EVENT, as_user, door, token};

/// Sets the policy of a queue or topic to one statement.
async fn share(door: &Door, thing: &str, statement: Value) -> Answer {
    let policy = json!({ "statements": [statement] });
    door.put(&format!("/v1/{thing}/policy"), &policy).await
}

#[tokio::test]
async fn a_queue_lets_in_whom_its_policy_names() {
    let door = door().await;
    let token = token(&door, &[]).await;
    let receive = || as_user(&door, &token, "POST", "/v1/queues/work/receive", "{}");
    receive().await.expect(403);
    let others = json!({ "principals": ["user/bob", "team/ann"], "actions": ["queue:*"] });
    share(&door, "queues/work", others).await.expect(201);
    receive().await.expect(403);
    let ann = json!({ "principals": ["user/a*"], "actions": ["queue:receive"] });
    share(&door, "queues/work", ann).await.expect(200);
    receive().await.expect(200);
    let purge = as_user(&door, &token, "POST", "/v1/queues/work/purge", "");
    purge.await.expect(403);
    let may = "/v1/users/ann/access?action=queue:receive&resource=queue/work";
    assert_eq!(door.read(may).await["allowed"], true);
    let shown = door.read("/v1/queues/work").await;
    assert_eq!(shown["has_policy"], true);
    door.delete("/v1/queues/work/policy").await.expect(204);
    receive().await.expect(403);
    let missing = door.get("/v1/queues/work/policy").await;
    missing.fails(404, "policy_not_found");
}

#[tokio::test]
async fn what_the_policy_of_a_queue_denies_no_user_may_do() {
    let door = door().await;
    let token = token(&door, &["administrator"]).await;
    let purge = || as_user(&door, &token, "POST", "/v1/queues/work/purge", "");
    purge().await.expect(200);
    let denial = json!({ "effect": "deny", "principals": ["*"], "actions": ["queue:purge"] });
    share(&door, "queues/work", denial).await.expect(201);
    purge().await.expect(403);
    // Whoever needs no token is not asked.
    door.invoke("/v1/queues/work/purge", &json!({})).await;
}

#[tokio::test]
async fn a_queue_lets_in_a_topic_whoever_subscribes_it() {
    let door = door().await;
    let own = json!({ "principals": ["user/ann"], "actions": ["subscription:*"] });
    share(&door, "topics/orders", own).await.expect(201);
    let token = token(&door, &[]).await;
    let (path, to) = (
        "/v1/topics/orders/subscriptions/mine",
        r#"{"to": {"queue": "work"}}"#,
    );
    let subscribe = || as_user(&door, &token, "PUT", path, to);
    assert_eq!(subscribe().await.code(), "forbidden");
    let topic = json!({ "principals": ["topic/orders"], "actions": ["queue:send"] });
    share(&door, "queues/work", topic).await.expect(201);
    subscribe().await.expect(201);
    let send = as_user(&door, &token, "POST", "/v1/queues/work/messages", EVENT);
    send.await.expect(403);
}

#[tokio::test]
async fn policies_and_users_that_cannot_be_are_refused() {
    let door = door().await;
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
        let refused = door.put(path, &body).await.expect(status);
        assert_eq!(refused.code(), code, "{path} {body}");
    }
    door.create(policy, &json!({ "statements": vec![all; 64] }))
        .await;
}

#[tokio::test]
async fn a_policy_that_means_nothing_is_refused() {
    let door = door().await;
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
        let refused = share(&door, "queues/work", statement.clone()).await;
        assert_eq!(refused.code(), code, "{statement}");
    }
    let good = json!({ "principals": ["*"], "actions": ["*"] });
    let missing = share(&door, "queues/none", good.clone()).await;
    assert_eq!(missing.code(), "queue_not_found");
    let missing = share(&door, "topics/none", good).await;
    assert_eq!(missing.code(), "topic_not_found");
}
