//! Relays and replies in project files and the CLI.

use std::time::Duration;

use millrace_tests::{
    Broker, Client, Endpoint, Finished, assert_contains, assert_contains_all, cli, closed_address,
};
use serde_json::{Value, json};

use super::{Checkout, publish_orders, totals, viewer};
use crate::scene::{await_counter, counter, send};

const SOON: Duration = Duration::from_secs(30);
const LOOPBACK: &str = "127.0.0.0/8";

/// Orders wait in `hop`.
const BEFORE: &str = "project: p
topics: {orders: {}}
queues: {hop: {}}
subscriptions: {orders/hop: {to: {queue: hop}}}
";

/// Orders go through `hop` and the topic `fed` to `out`.
const RELAYED: &str = "project: p
topics: {orders: {}, fed: {}}
queues: {hop: {push: {topic: fed}}, out: {}}
subscriptions: {orders/hop: {to: {queue: hop}}, fed/out: {to: {queue: out}}}
";

fn broker() -> Broker {
    Broker::start_with_flags(&["--push-allow", LOOPBACK, "--reply-allow", LOOPBACK])
}

fn push(client: &Client, queue: &str) -> Value {
    client.read(&format!("/v1/queues/{queue}"))["push"].clone()
}

#[test]
fn a_feed_and_all_around_it_come_and_go_in_one_apply() {
    for (apply, prune) in [
        (
            "apply",
            "apply --destroy topic/orders --destroy topic/fed --destroy queue/out",
        ),
        (
            "config apply millrace.yaml",
            "config apply millrace.yaml --prune",
        ),
    ] {
        let broker = Broker::start();
        let client = broker.client();
        let project = Checkout::new(broker.url(), RELAYED);
        assert!(!project.run("plan").ok().contains("url"));
        project.run(apply).ok();
        project.assert_in_sync();

        publish_orders(&client, totals(0..3));
        await_counter(&client, "out", "ready", 3, SOON);
        await_counter(&client, "hop", "leased", 0, SOON);
        let export = project.run("config export --project p").exits(0);
        assert!(!export.text().contains("url") && !export.text().contains("secrets"));

        project.edit("project: p");
        project.run(prune).ok();
        assert_eq!(client.read("/v1/topics")["items"], json!([]));
        assert_eq!(client.read("/v1/queues")["items"], json!([]));
    }
}

#[test]
fn a_feed_publishes_its_backlog_only_once_the_topic_has_its_subscriptions() {
    let document = json!({
        "topics": {"fed": {}},
        "queues": {"hop": {"push": {"topic": "fed"}}, "out": {}},
        "subscriptions": {"fed/out": {"to": {"queue": "out"}}},
    });
    for apply in [
        "apply",
        "config apply millrace.yaml",
        "config apply all.json",
    ] {
        let (broker, project) = Checkout::applied(BEFORE);
        let client = broker.client();
        publish_orders(&client, totals(0..50));

        project.edit(RELAYED);
        project.write("all.json", document.to_string());
        project.run(apply).ok();

        await_counter(&client, "out", "ready", 50, SOON);
        let created_at = &client.read("/v1/topics/fed/subscriptions/out")["created_at"];
        let pushes_since = &client.read("/v1/queues/hop")["updated_at"];
        assert!(created_at.as_str().unwrap() <= pushes_since.as_str().unwrap());
    }
}

#[test]
fn a_feed_waits_for_the_trial_of_its_topic_across_applies() {
    let before = "project: p
rollout: {share_percent: 50}
topics: {orders: {}}
queues: {out: {}}
subscriptions: {orders/out: {jq: '.', to: {queue: out}}}
";
    let (broker, project) = Checkout::applied(before);
    let client = broker.client();
    publish_orders(&client, totals(0..10));

    // The change on trial also adds one of the two fed topics.
    let queues = "{out: {}, hop: {push: {topic: orders}}, late: {push: {topic: fed}}}";
    let subscriptions = "'.a = 1', to: {topic: fed}}, fed/out: {to: {queue: out}}}";
    let after = before
        .replace("{out: {}}", queues)
        .replace("{orders: {}}", "{orders: {}, fed: {}}")
        .replace("'.', to: {queue: out}}}", subscriptions);
    project.edit(&after);
    for _ in 0..2 {
        let notes = project.run("apply --wait 0").exits(4).stderr;
        assert_contains(&notes, "queue hop does not feed topic orders yet");
        assert_eq!(push(&client, "hop"), json!(null));
        send(&client, "hop", &json!({}));
        send(&client, "late", &json!({}));
    }

    project.run("promote").ok();
    project.run("apply").ok();
    await_counter(&client, "out", "ready", 14, SOON);
    project.assert_in_sync();
    assert_contains(&project.run("rollback").failed(), "--unset push");
}

#[test]
fn a_feed_reverses_its_direction_in_one_apply() {
    let file = |from: &str, queue: &str, to: &str| {
        format!(
            "project: p
topics: {{a: {{}}, b: {{}}}}
queues: {{{queue}: {{push: {{topic: {to}}}}}}}
subscriptions: {{{from}/on: {{to: {{queue: {queue}}}}}}}"
        )
    };
    for apply in ["apply", "config apply millrace.yaml --prune"] {
        let (broker, project) = Checkout::applied(&file("a", "one", "b"));
        for (from, queue, to) in [("b", "two", "a"), ("a", "two", "b")] {
            project.edit(&file(from, queue, to));
            project.run("plan").ok();
            project.run(apply).ok();
            assert_eq!(push(&broker.client(), queue)["topic"], to);
            project.assert_in_sync();
        }

        project.edit(&file("b", "two", "b"));
        assert_contains(&project.run("plan").exits(1).stdout, "topic_cycle");
    }
}

#[test]
fn a_feed_reverses_its_direction_by_edits_of_its_subscriptions() {
    let file = |from: &str, to: &str| {
        format!(
            "project: p
topics: {{a: {{}}, b: {{}}}}
queues: {{hop: {{push: {{topic: {to}}}}}, out: {{}}}}
subscriptions: {{{from}/on: {{to: {{queue: hop}}}}, {to}/on: {{to: {{queue: out}}}}}}"
        )
    };
    let (broker, project) = Checkout::applied(&file("a", "b"));

    project.edit(&file("b", "a"));
    project.run("apply --now").ok();

    assert_eq!(push(&broker.client(), "hop")["topic"], "a");
    project.assert_in_sync();
}

#[test]
fn a_feed_stays_off_if_a_subscription_of_its_topic_is_refused() {
    let (broker, project) = Checkout::applied(BEFORE);
    project.edit(&RELAYED.replace("{queue: out}", "{queue: missing}"));

    let notes = project.run("config apply millrace.yaml").failed();

    assert_contains(&notes, "its push waits for subscription fed/out");
    assert_eq!(push(&broker.client(), "hop"), json!(null));
}

#[test]
fn a_queue_switches_between_the_forms_of_a_feed() {
    let (broker, project) = Checkout::applied_to(broker(), RELAYED);
    let client = broker.client();
    let url = format!("http://{}/", closed_address());
    let update = |options: &str| project.command(&format!("queue update hop {options}"));

    update("--push-max-per-second 5").ok();
    assert!(
        !project
            .run("queue show hop --output table")
            .ok()
            .contains("url")
    );
    assert_contains(
        &update("--push-reply-topic fed").run().exits(2).stderr,
        "--push-url",
    );

    update(&format!(
        "--push-url {url} --push-reply-topic fed --push-timeout-seconds 3"
    ))
    .ok();
    assert_eq!(push(&client, "hop")["reply"], json!({"topic": "fed"}));
    update("--push-reply-topic=").ok();
    assert_eq!(push(&client, "hop")["reply"], json!(null));

    update("--push-topic fed").ok();
    project.run("queue pause hop").ok();
    let relay = push(&client, "hop");
    let settings = ["topic", "max_per_second", "paused"].map(|name| &relay[name]);
    assert_eq!(json!(settings), json!(["fed", 5, true]));
}

#[test]
fn plans_and_repairs_say_what_a_feed_does() {
    let (broker, project) = Checkout::applied(&RELAYED.replace("hop: {to", "hop: {jq: '.', to"));
    let client = broker.client();
    publish_orders(&client, totals(0..3));
    await_counter(&client, "out", "ready", 3, SOON);
    await_counter(&client, "hop", "leased", 0, SOON);

    project.edit(&RELAYED.replace("hop: {to", "hop: {jq: '.a = 1', to"));
    let plan = project.run("apply --now").ok();
    assert_contains(
        &plan,
        "The outcome ends at queue hop, which feeds topic fed",
    );

    for repair in [
        "redo --include-consumed",
        "resend hop --from-time 2020-01-01",
    ] {
        let notes = project.run(&format!("{repair} --dry-run")).exits(0).stderr;
        assert_contains_all(
            &notes,
            &["new event in topic fed (3 messages)", "not taken back"],
        );
    }
    assert_eq!(counter(&client, "out", "ready"), 3);
}

#[test]
fn find_follows_a_feed_from_either_side() {
    let file = RELAYED
        .replace("fed: {}}", "fed: {}, last: {}}")
        .replace("out: {}}", "out: {push: {topic: last}}, end: {}}")
        .replace(
            "subscriptions: {",
            "subscriptions: {last/end: {to: {queue: end}}, ",
        );
    let (broker, project) = Checkout::applied(&file);
    let client = broker.client();
    for id in ["other", "wanted"] {
        let event = json!({"specversion": "1.0", "id": id, "source": "/", "type": "order"});
        client
            .post_event("/v1/topics/orders/messages", &event)
            .expect(200);
    }
    await_counter(&client, "end", "ready", 2, SOON);

    for (options, linked) in [("--topic orders", 2), ("--topic last", 2), ("--limit 9", 0)] {
        let found = project.json(&format!("find wanted {options}"), 0);
        let count = |list: &str| found[list].as_array().map_or(0, Vec::len);
        assert_eq!(
            ["items", "linked", "links"].map(count),
            [3 - linked, linked, 2]
        );
    }
    let find = || project.command("find wanted --topic fed --output table");
    let lines = [
        "made from number 2 of orders by the push of queue hop",
        "the push of queue out made number 2 of last from it",
    ];
    assert_contains_all(&find().ok(), &lines);

    let statement = json!({"actions": ["topic:peek", "queue:peek"], "resources": ["*"]});
    let denial = json!({"effect": "deny", "actions": ["topic:peek"], "resources": ["topic/last"]});
    let token = viewer(&client, "reader", &json!([statement, denial]));
    let limited = find().token(Some(&token)).run().exits(0);
    assert_contains(&limited.stdout, lines[0]);
    assert_contains(&limited.stderr, "may be missing: topic last");
}

const TESTED: &str = r#"project: p
topics:
  payments: {}
  scored: {}
  sums: {schema: {type: number}}
queues:
  score:
    kind: fifo
    push: {url: 'URL', reply: {topic: scored}, reject_statuses: [422]}
    dead_letter: {queue: dead, max_receives: 3}
  hop: {push: {topic: sums}}
  slow: {delay_seconds: 3600, push: {topic: sums}}
  far: {kind: fifo, push: {topic: elsewhere}}
subscriptions:
  payments/score: {to: {queue: score}}
  scored/decide:
    jq: 'to(if .response.risk > 0.9 then "review" else "accept" end) | .request'
    destinations: {review: review, accept: accepted}
  z/batch:
    run: from_events
    plugins: [{name: window, version: 1.0.0, config: {mode: batch, seconds: 60}}]
    to: {topic: batches}
  batches/count: {jq: 'length', to: {queue: hop}}
  sums/batch:
    run: from_events
    plugins: [{name: window, version: 1.0.0, config: {mode: batch, seconds: 600}}]
    to: {topic: totals}
  totals/count: {jq: 'length', to: {queue: out}}
x-payments: &payments
  - {topic: payments, partitionkey: a, data: 1}
  - {topic: payments, partitionkey: a, data: 2}
tests:
"#;

/// Runs tests, and checks that the file's endpoint gets no request.
fn run_tests(tests: &str) -> Finished {
    let endpoint = Endpoint::answering(200);
    let project = Checkout::new("", &(TESTED.replace("URL", endpoint.url()) + tests));
    let finished = cli("test --output table").dir(project.dir.path()).run();
    assert!(endpoint.posted().is_empty());
    finished
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn tests_run_feeds_with_canned_responses() {
    let tests = "
  - publish: *payments
    expect: {score: [{data: 1}, {data: 2}]}
  - responses: {score: {body: {risk: 1}}}
    publish: *payments
    expect: {review: [{data: 1, millracequeue: score}, {data: 2}]}
  - responses: {score: [{status: 204}, {body: {risk: 0}}]}
    publish: *payments
    expect: {accepted: [{data: 2}]}
  - responses: {score: {status: 422}}
    publish: *payments
    expect: {dead: [{data: 1}, {data: 2}]}
  - name: a window behind a window
    publish: [{topic: z, data: 1}, {queue: hop, data: 5}, {queue: far, partitionkey: a, data: 1}]
    expect: {out: [{data: 2}]}
  - name: a delay before a window
    publish: [{queue: slow, data: 1}, {queue: hop, data: 2}, {wait_seconds: 7200}]
    expect: {out: [{data: 1}, {data: 1}]}";

    let passed = run_tests(tests).exits(0);

    assert_contains(&passed.stdout, "6 passed");
    assert_contains(&passed.stderr, "topic elsewhere");
}

#[test]
fn tests_explain_what_is_wrong_with_a_feed() {
    let tests = "
  - {responses: {score: [{status: 204}]}, publish: *payments}
  - {publish: [{queue: hop, data: text}]}";
    let errors = [
        "lists 1 response, but its push made 2 requests",
        "schema_violation",
    ];
    assert_contains_all(&run_tests(tests).exits(1).stdout, &errors);

    for (responses, error) in [
        ("{hop: {body: 1}}", "no queue \"hop\" with `push.reply`"),
        ("{score: {risk: 1}}", "unknown key \"risk\""),
        ("{score: {status: 500}}", "`status` must be"),
        ("{score: {status: 204, body: 1}}", "has no `body`"),
    ] {
        let test = format!("  - {{responses: {responses}, publish: *payments}}");
        assert_contains(&run_tests(&test).exits(2).stderr, error);
    }
}
