//! The diagnosis and sorted lists reveal only what the caller may read.

use millrace_tests::{Broker, eventually};
use serde_json::json;

use super::caller::{Caller, allow};
use crate::scene::{queue_with, send};

#[test]
fn a_user_gets_only_the_findings_of_readable_resources() {
    let broker = Broker::start();
    let (client, operator) = (broker.client(), Caller::operator(&broker));
    for name in ["open", "secret"] {
        queue_with(&client, name, &json!({"max_entries": 1}));
        send(&client, name, &json!(1));
    }
    let user = operator.user(
        "ann",
        &[allow("queue:list", "*"), allow("queue:get", "queue/open")],
    );
    let diagnosis = user.read("/v1/diagnosis");
    assert_eq!(
        (&diagnosis["findings"][0]["name"], &diagnosis["partial"]),
        (&json!("open"), &json!(true))
    );
    assert!(!diagnosis.to_string().contains("secret"), "{diagnosis}");
    user.get("/v1/queues?sort=ready").refused(403, "forbidden");
}

#[test]
fn an_account_at_its_quota_is_not_healthy() {
    let broker = Broker::start();
    let quota = json!({"limits": {"stored_bytes": 2_000}});
    let shop = Caller::operator(&broker).new_account("123456789012", &quota);
    shop.create("/v1/queues/q", &json!({}));
    shop.post("/v1/queues/q/messages", &json!("x".repeat(3_000)))
        .expect(200);
    eventually("the finding", std::time::Duration::from_secs(120), || {
        shop.read("/v1/diagnosis")["findings"][0]["code"] == "account_full"
    });
}
