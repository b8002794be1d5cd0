//! Bad selections, the rights of a resend, and its audit records.

use millrace_tests::{Broker, assert_contains};
use serde_json::{Value, json};

use super::{acked_orders, assert_arrivals, set_up};
use crate::observe::history_of_exits::{mark_time, row, user};
use crate::scene::counter;

const RESEND: &str = "/v1/queues/mail/resend";

#[test]
fn a_resend_refuses_an_empty_or_invalid_selection() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    let start = mark_time();
    acked_orders(&client, 0..3);
    let end = mark_time();

    for (request, code, pointer) in [
        (json!({}), "missing_field", ""),
        (json!({"topics": ["orders"]}), "missing_field", ""),
        (json!({"filter": {}}), "invalid_filter", "/filter"),
        (
            json!({"from_time": end, "to_time": start}),
            "invalid_value",
            "/to_time",
        ),
        (
            json!({"acked_from": end, "acked_to": start}),
            "invalid_value",
            "/acked_to",
        ),
        (json!({"sequence": 1}), "invalid_value", "/sequence"),
        (
            json!({"to_time": end, "topics": ["none"]}),
            "invalid_value",
            "/topics/0",
        ),
        (
            json!({"to_time": end, "resume": "7"}),
            "invalid_value",
            "/resume",
        ),
        (
            json!({"to_time": end, "after": "7"}),
            "invalid_value",
            "/after",
        ),
    ] {
        let response = client.post(RESEND, &request);
        assert_eq!(response.code(), code, "{request}: {}", response.text());
        assert_eq!(row(&response.json(), "pointer"), pointer, "{request}");
    }

    broker.cli("resend mail").run().exits(2);
    let backwards = format!("resend mail --from-time {end} --to-time {start}");
    assert_contains(&broker.cli(&backwards).run().failed(), "after its start");
    let unmatched = broker.cli("resend mail order-9").run().exits(1);
    assert_contains(&unmatched.stderr, "mail got no retained event");
    assert_contains(&broker.cli("resend post 1").run().failed(), "post");

    // Without a history, the times of the acks are unknown.
    let by_ack = format!("resend mail --acked-from {start}");
    client.update("/v1/queues/mail", &json!({"history": false}));
    assert_contains(&broker.cli(&by_ack).run().failed(), "`history: false`");
    client.update("/v1/queues/mail", &json!({}));
    let predicted = broker.cli(&by_ack).arg("--dry-run").run();
    assert_contains(&predicted.stdout, "when the history begins");
    assert_eq!(counter(&client, "mail", "ready"), 0);
}

#[test]
fn a_resend_needs_redrive_and_peek_only_for_a_filter_or_acks() {
    let broker = Broker::start();
    let client = broker.client();
    set_up(&client, &json!({}));
    let start = mark_time();
    acked_orders(&client, 0..3);

    let requests = [
        json!({"from_time": start}),
        json!({"acked_from": start}),
        json!({"filter": {"match": {"id": ["1"]}}}),
    ];
    for (name, actions, statuses) in [
        (
            "ann",
            &["queue:peek", "topic:peek", "queue:send"][..],
            [403, 403, 403],
        ),
        ("bob", &["queue:redrive"], [200, 403, 403]),
        ("cat", &["queue:redrive", "queue:peek"], [200, 200, 403]),
        ("dan", &["queue:redrive", "topic:peek"], [200, 403, 200]),
    ] {
        let caller = user(&client, name, actions);
        let first_steps = requests
            .each_ref()
            .map(|request| caller.post(RESEND, request));
        assert_eq!(first_steps.map(|step| step.status), statuses, "{name}");

        let by_filter = caller.post(RESEND, &requests[2]);
        assert!(by_filter.status == 200 || !by_filter.text().contains("orders"));

        // Another caller's position gives no rights.
        for (request, status) in requests.iter().zip(statuses) {
            let mut request = request.clone();
            request["dry_run"] = json!(true);
            request["after"] = client.invoke(RESEND, &request)["next"].take();
            caller.post(RESEND, &request).expect(status);
        }
    }
    assert_eq!(counter(&client, "mail", "ready"), 0);
}

#[test]
fn a_resend_is_audited_with_its_count_and_a_dry_run_is_not() {
    // The test counts the records of one step, and a move can end a step early.
    let broker = Broker::start_with(Broker::stop_shuffling);
    let client = broker.client();
    set_up(&client, &json!({}));
    let start = mark_time();
    acked_orders(&client, 0..3);
    let ann = user(&client, "ann", &["queue:redrive"]);
    let records_after = |dry_run: bool| {
        let mut request = json!({"from_time": start, "dry_run": dry_run});
        request["after"] = ann.invoke(RESEND, &request)["next"].take();
        assert_eq!(row(&ann.invoke(RESEND, &request), "sent next"), "3");

        let log = client.read("/v1/audit?limit=1000");
        let records = log["items"].as_array().unwrap().iter().cloned();
        Vec::from_iter(records.filter(|record| record["user"] == "ann"))
    };

    assert_eq!(records_after(true), [Value::Null; 0]);
    let records = records_after(false);

    assert_arrivals(&client, 0..3);
    let sent = json!([{"queue": "mail", "sent": 3, "retracted": 0}]);
    assert_eq!(records[0]["redo"]["queues"], sent, "{records:?}");
    let actions = Vec::from_iter(records.iter().map(|record| row(record, "action resource")));
    assert_eq!(
        actions,
        ["queue:resend queue/mail", "queue:redrive queue/mail"]
    );
}
