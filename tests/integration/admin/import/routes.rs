//! The import routes, as any client may call them.

use millrace_tests::Broker;
use serde_json::{Value, json};

use crate::scene::{counter, create_token, drain, queue, queue_with};

const IMPORT: &str = "/v1/queues/q/import";

fn item(sequence: u64) -> Value {
    let event =
        json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "t", "data": sequence});
    json!({"sequence": sequence, "event": event})
}

fn body(origin: &str, items: &[Value]) -> Value {
    json!({"origin": origin, "items": items})
}

#[test]
fn each_origin_has_a_position_and_a_refused_item_is_counted_once() {
    let broker = Broker::start();
    let client = broker.client();
    queue_with(&client, "q", &json!({"retention_seconds": 60}));
    let (mut unreadable, mut late) = (item(3), item(4));
    unreadable["event"]["priority"] = json!("high");
    late["deliver_at"] = json!("2999-01-01T00:00:00Z");
    let batch = body("a", &[item(2), unreadable, late, item(7)]);
    for imported in [2, 0] {
        let done = client.invoke(IMPORT, &batch);
        let counts = ["position", "imported", "refused"].map(|field| &done[field]);
        assert_eq!(counts, [7, imported, 2], "{done}");
        assert_eq!(done["refusals"][1]["sequence"], 4);
    }
    client
        .post(IMPORT, &body("a", &[item(7), item(8)]))
        .expect(200);
    client.post(IMPORT, &body("b", &[item(1)])).expect(200);
    assert_eq!(drain(&client, "q"), [2, 7, 8, 1]);
}

#[test]
fn a_malformed_import_stores_nothing() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let mut timeless = item(2);
    timeless["deliver_at"] = json!("soon");
    for (request, code) in [
        (body("", &[item(1)]), "out_of_range"),
        (body("a", &[item(0)]), "out_of_range"),
        (body("a", &[item(2), item(2)]), "out_of_range"),
        (body("a", &[item(1), item(u64::MAX)]), "out_of_range"),
        (body("a", &[item(1), timeless]), "out_of_range"),
        (
            body("a", &Vec::from_iter((1..=1_001).map(item))),
            "batch_too_large",
        ),
    ] {
        assert_eq!(client.post(IMPORT, &request).json()["code"], code);
    }
    assert_eq!(counter(&client, "q", "ready"), 0);
    queue_with(&client, "tx", &json!({"transactions": {}}));
    let forged = client.post("/v1/queues/tx/import", &body("a", &[item(1)]));
    forged.refused(422, "conflicting_settings");
}

#[test]
fn a_dead_letter_needs_the_right_to_send_to_its_queue() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    queue(&client, "other");
    let own = json!({"statements": [{"actions": ["queue:*"], "resources": ["queue/q"]}]});
    client.create("/v1/policies/own", &own);
    client.create("/v1/users/ann", &json!({"policies": ["own"]}));
    let bearer = format!("Bearer {}", create_token(&client, "ann"));
    let headers = [
        ("authorization", &*bearer),
        ("content-type", "application/json"),
    ];
    let mut dead = item(1);
    dead["dead_letter"] = json!({"queue": "other", "sequence": 1, "reason": "receives",
        "receives": 1, "dead_at": "2020-01-01T00:00:00Z"});
    for (item, status) in [(dead, 403), (item(1), 200)] {
        let request = body("a", &[item]).to_string();
        client
            .send("POST", IMPORT, &headers, request.as_bytes())
            .expect(status);
    }
}
