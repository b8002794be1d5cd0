//! The diagnosis and sorted lists reveal only what the caller may read.

use millrace_tests::Broker;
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
