//! The timeline of an event in each queue, in the API and in `find` and `explain`.

use millrace_tests::{Broker, Client, assert_contains, assert_contains_all};
use serde_json::{Value, json};

use super::{
    SOON, handle, lease, mark_time, publish_orders, row, rows, subscribed_queue, user,
    with_dead_letters,
};
use crate::scene::{
    await_counter, move_to, queue, queue_with, settle, subscribe, three_groups, topic,
};

/// Returns the timeline of an event of `orders` in one queue.
#[track_caller]
fn timeline(client: &Client, event: u64, queue: &str) -> Value {
    let explained = client.read(&format!("/v1/topics/orders/events/{event}?explain=true"));
    let mut timelines = explained["timelines"].as_array().into_iter().flatten();
    let of_queue = timelines.find(|timeline| timeline["queue"] == queue);
    of_queue.unwrap_or_else(|| panic!("{explained}")).clone()
}

/// Returns the steps of a timeline that must have no gap, without their times.
#[track_caller]
fn steps(client: &Client, event: u64, queue: &str) -> Vec<String> {
    let timeline = timeline(client, event, queue);
    assert_eq!(timeline["gap"], Value::Null, "{timeline}");
    let fields = "step queue sequence receive_count to reason";
    rows(timeline["steps"].as_array().unwrap(), fields)
}

#[track_caller]
pub(super) fn assert_unknown(client: &Client, event: u64, queue: &str, gap: &str) {
    let timeline = timeline(client, event, queue);
    let names = rows(timeline["steps"].as_array().unwrap(), "step");
    assert_eq!(names, ["delivered", "unknown"], "{timeline}");
    assert_eq!(timeline["gap"], gap, "{timeline}");
}

#[test]
fn a_timeline_follows_a_message_across_topics_groups_and_a_redrive() {
    let broker = three_groups();
    let client = broker.client();
    topic(&client, "orders");
    topic(&client, "paid");
    queue(&client, "dead");
    queue_with(&client, "billing", &with_dead_letters());
    subscribe(&client, "orders", "on", &json!({"to": {"topic": "paid"}}));
    subscribe(&client, "paid", "all", &json!({"to": {"queue": "billing"}}));
    move_to(&client, ("topic", "orders"), 1);
    move_to(&client, ("queue", "billing"), 2);

    let mut marks = vec![mark_time()];
    publish_orders(&client, 7..8);
    await_counter(&client, "billing", "ready", 1, SOON);
    let waiting = ["delivered", "ready billing 1 0"];
    assert_eq!(steps(&client, 1, "billing"), waiting);

    marks.push(mark_time());
    for _ in 0..2 {
        let messages = lease(&client, "billing", 1);
        let at_once = json!({"delay_seconds": 0});
        settle(&client, "billing", "nack", &messages, at_once).expect(200);
    }
    await_counter(&client, "dead", "ready", 1, SOON);
    assert_eq!(steps(&client, 1, "billing")[2..], ["ready dead 1 0"]);

    move_to(&client, ("queue", "billing"), 3);
    marks.push(mark_time());
    broker.cli("retry billing --dead").ok();
    marks.push(mark_time());
    handle(&client, "billing", "ack", 1);
    marks.push(mark_time());

    let timeline = timeline(&client, 1, "billing");
    let recorded = timeline["steps"].as_array().unwrap();
    let expected = [
        "delivered",
        "dead_lettered billing 2 dead receives",
        "redriven dead 0 billing",
        "acknowledged billing 1",
    ];
    assert_eq!(
        rows(recorded, "step queue receive_count to reason"),
        expected
    );
    let times = rows(recorded, "at");
    for (time, period) in times.iter().zip(marks.windows(2)) {
        assert!(
            period[0] < *time && *time < period[1],
            "{times:?} {marks:?}"
        );
    }

    for command in ["find 7", "explain orders 1"] {
        let lines = [
            "in billing:",
            &format!("{}  delivered", times[0]),
            &format!("{}  dead-lettered to dead after 2 receives", times[1]),
            &format!("{}  redriven to billing", times[2]),
            &format!("{}  acknowledged after 1 receive", times[3]),
        ];
        assert_contains_all(&broker.cli(command).ok(), &lines);
    }
}

#[test]
fn queues_that_share_a_dead_letter_queue_have_their_own_timelines() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "dead");
    for name in ["billing", "mail"] {
        subscribed_queue(&client, name, &with_dead_letters());
    }
    publish_orders(&client, 0..1);
    for name in ["billing", "mail"] {
        handle(&client, name, "reject", 1);
    }

    broker.cli("retry mail --dead").ok();
    handle(&client, "mail", "ack", 1);

    let of_billing = [
        "delivered",
        "dead_lettered billing 1 1 dead rejected",
        "ready dead 1 0",
    ];
    let of_mail = [
        "delivered",
        "dead_lettered mail 1 1 dead rejected",
        "redriven dead 2 0 mail",
        "acknowledged mail 2 1",
    ];
    assert_eq!(steps(&client, 1, "billing"), of_billing);
    assert_eq!(steps(&client, 1, "mail"), of_mail);

    client.delete("/v1/queues/dead/messages/1").expect(204);
    assert_eq!(steps(&client, 1, "billing")[2..], ["deleted dead 1 0"]);
    assert_eq!(steps(&client, 1, "mail"), of_mail);
}

#[test]
fn the_ack_of_another_queues_dead_letter_hides_nothing_in_a_timeline() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    queue(&client, "dead");
    for name in ["billing", "mail"] {
        subscribed_queue(&client, name, &with_dead_letters());
    }
    publish_orders(&client, 0..1);
    let own_message = lease(&client, "mail", 1);

    handle(&client, "billing", "reject", 1);
    broker.cli("retry billing --dead --to mail").ok();
    handle(&client, "mail", "ack", 1);
    settle(&client, "mail", "reject", &own_message, json!({})).expect(200);

    let of_mail = [
        "delivered",
        "acknowledged mail 2 1",
        "dead_lettered mail 1 1 dead rejected",
        "ready dead 2 0",
    ];
    assert_eq!(steps(&client, 1, "mail"), of_mail);
    assert_eq!(steps(&client, 1, "billing")[3..], ["acknowledged mail 2 1"]);
}

#[test]
fn a_timeline_shows_a_resend_and_a_rewind_between_the_acks() {
    for group in [1, 2] {
        let broker = three_groups();
        let client = broker.client();
        topic(&client, "orders");
        subscribed_queue(&client, "mail", &json!({"rewind_seconds": 600}));
        move_to(&client, ("topic", "orders"), 1);
        move_to(&client, ("queue", "mail"), group);
        publish_orders(&client, 7..8);
        handle(&client, "mail", "ack", 1);

        let before_resend = mark_time();
        broker.cli("resend mail 7").ok();
        await_counter(&client, "mail", "ready", 1, SOON);
        let resent = [
            "delivered",
            "acknowledged mail 1 1",
            "resent",
            "ready mail 2 0",
        ];
        assert_eq!(steps(&client, 1, "mail"), resent, "{group}");

        handle(&client, "mail", "ack", 1);
        broker
            .cli("resend mail --kept --from-time")
            .arg(before_resend)
            .ok();
        let rewound = ["acknowledged mail 2 1", "ready mail 3 0"];
        assert_eq!(steps(&client, 1, "mail")[3..], rewound, "{group}");
    }
}

#[test]
fn a_timeline_that_accounts_for_a_resent_message_casts_no_doubt_on_the_search() {
    let broker = three_groups();
    let client = broker.client();
    topic(&client, "orders");
    subscribed_queue(&client, "mail", &json!({}));
    move_to(&client, ("topic", "orders"), 1);
    move_to(&client, ("queue", "mail"), 2);
    publish_orders(&client, 7..8);
    handle(&client, "mail", "ack", 1);

    broker.cli("resend mail 7").ok();
    await_counter(&client, "mail", "ready", 1, SOON);

    let printed = broker.cli("explain orders 1").ok();
    assert_contains(&printed, "mail 2 (ready)");
    assert!(!printed.contains("not searched fully"), "{printed}");
}

#[test]
fn a_timeline_without_a_record_ends_as_unknown() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "orders");
    subscribed_queue(&client, "quiet", &json!({"history": false}));
    subscribed_queue(&client, "mail", &json!({}));
    publish_orders(&client, 7..8);
    for name in ["quiet", "mail"] {
        handle(&client, name, "ack", 1);
    }

    assert_unknown(&client, 1, "quiet", "history_off");
    let printed = broker.cli("find 7").ok();
    assert_contains(&printed, "unknown: the queue or its dead-letter queue has");
    assert_contains(&printed, "`history: false`");

    client.update("/v1/queues/quiet", &json!({}));
    assert_unknown(&client, 1, "quiet", "before_history");

    let rights = ["topic:get", "topic:peek", "subscription:get", "queue:get"];
    let without_peek = user(&client, "ann", &rights);
    assert_unknown(&without_peek, 1, "mail", "forbidden");
    let explained = without_peek.get("/v1/topics/orders/events/1?explain=true");
    assert!(!explained.text().contains("acknowledged"), "{explained:?}");

    let last_step = &timeline(&client, 1, "mail")["steps"][1];
    assert_eq!(row(last_step, "step"), "acknowledged");
}
