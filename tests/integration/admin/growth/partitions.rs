//! Partitioned queues with the features of ordinary queues.

use std::collections::BTreeSet;
use std::thread;

use millrace_tests::{Broker, Client, Endpoint, assert_contains, cli, eventually};
use serde_json::{Value, json};

use super::{TIMEOUT, scattered};
use crate::scene::{
    assert_in_key_order, audit, consume, counter, get, numbered, numbers, post_all, queue,
    queue_with, ready, receive, receive_with, relocate, send, settle, subscribe, three_groups,
    topic,
};

fn partitions_of(messages: &[Value]) -> BTreeSet<u64> {
    messages
        .iter()
        .map(|it| it["sequence"].as_u64().unwrap() >> 47)
        .collect()
}

fn fifo(mut config: Value) -> Value {
    config["kind"] = "fifo".into();
    config["partitions"] = 3.into();
    config["deduplication_by_key"] = true.into();
    config
}

fn lease_all(client: &Client) -> Vec<Value> {
    let request = json!({"max": 1000, "visibility_seconds": 600});
    (0..3)
        .flat_map(|_| receive_with(client, "q", &request))
        .collect()
}

#[test]
fn counters_peek_rewind_and_purge_cover_all_partitions() {
    let mut broker = three_groups();
    let client = broker.client();
    queue_with(
        &client,
        "q",
        &json!({"partitions": 3, "max_entries": 30, "rewind_seconds": 600}),
    );
    assert_eq!(
        get(&client, "queues/q")["partitioning"],
        json!({"groups": [1, 2, 3]})
    );
    client.update("/v1/queues/q", &get(&client, "queues/q"));
    post_all(&client, "queues/q", None, (0..30).map(numbered));
    client
        .post("/v1/queues/q/messages", &json!(30))
        .refused(429, "queue_full");
    relocate(&client, &json!({"queue": "q", "partition": 2, "group": 1}));
    let client = broker.kill_and_restart();
    assert_eq!(ready(&client, "q"), 30);
    eventually("the metric", TIMEOUT, || {
        client.get("/metrics/objects").text().lines().any(|it| {
            it.starts_with("millrace_queue_entries{")
                && it.contains("ready")
                && it.ends_with(" 30.0")
        })
    });
    let page = get(&client, "queues/q/messages?limit=25");
    let rest = get(
        &client,
        &format!("queues/q/messages?after={}", page["next"].as_str().unwrap()),
    );
    let peeked = [page, rest]
        .map(|it| it["items"].as_array().unwrap().clone())
        .concat();
    assert_eq!(BTreeSet::from_iter(numbers(&peeked)), (0..30).collect());
    client
        .delete(&format!("/v1/queues/q/messages/{}", peeked[29]["sequence"]))
        .expect(204);
    let leased = lease_all(&client);
    assert_eq!(partitions_of(&leased), [0, 1, 2].into());
    assert_eq!(
        settle(&client, "q", "ack", &leased, json!({})).json()["acked"],
        29
    );
    let rewind = |to| client.post("/v1/queues/q/rewind", &to).json()["rewound"].clone();
    assert_eq!(rewind(json!({"sequence": 1})), 10);
    assert_eq!(rewind(json!({"to": "2000-01-01T00:00:00Z"})), 19);
    client
        .delete("/v1/queues/q?if_empty=true")
        .refused(409, "queue_not_empty");
    assert_eq!(
        client.post("/v1/queues/q/purge", &json!({})).json()["purged"],
        29
    );
    client.delete("/v1/queues/q?if_empty=true").expect(204);
    audit(&mut broker);
}

#[test]
fn dead_letters_reach_one_queue_and_return_to_their_partitions() {
    let mut broker = three_groups();
    let client = broker.client();
    queue_with(&client, "dead", &json!({"kind": "fifo"}));
    queue_with(
        &client,
        "q",
        &fifo(json!({"dead_letter": {"queue": "dead", "max_receives": 5}})),
    );
    post_all(&client, "queues/q", None, (0..48).map(numbered));
    let leased = lease_all(&client);
    relocate(&client, &json!({"queue": "dead", "group": 2}));
    settle(&client, "q", "reject", &leased, json!({"reason": "bad"})).expect(200);
    eventually("the dead letters", TIMEOUT, || ready(&client, "dead") == 48);
    for letter in get(&client, "queues/dead/messages")["items"]
        .as_array()
        .unwrap()
    {
        assert_eq!(
            [
                &letter["dead_letter"]["queue"],
                &letter["dead_letter"]["reason"]
            ],
            ["q", "rejected"]
        );
    }
    assert_eq!(
        client.post("/v1/queues/dead/redrive", &json!({})).json()["moved"],
        48
    );
    let again = consume(&client, "q", 48);
    assert_eq!(partitions_of(&again), [0, 1, 2].into());
    assert_in_key_order(numbers(&again));
    audit(&mut broker);
}

#[test]
fn long_polls_and_pushes_get_the_messages_of_all_partitions() {
    let (broker, endpoint) = (three_groups(), Endpoint::answering(204));
    let client = broker.client();
    queue_with(&client, "q", &fifo(json!({"visibility_seconds": 600})));
    let received: Vec<_> = thread::scope(|scope| {
        let polls = Vec::from_iter((0..16).map(|_| {
            scope.spawn(|| receive_with(&client, "q", &json!({"max": 1, "wait_seconds": 25})))
        }));
        for number in 0..16 {
            post_all(&client, "queues/q", None, [numbered(number)]);
        }
        polls
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    });
    assert_eq!((received.len(), counter(&client, "q", "leased")), (16, 16));

    queue_with(
        &client,
        "hook",
        &fifo(json!({"push": {"url": endpoint.url()}})),
    );
    topic(&client, "t");
    subscribe(&client, "t", "s", &json!({"to": {"queue": "hook"}}));
    post_all(&client, "topics/t", None, (0..64).map(numbered));
    eventually("the pushes", TIMEOUT, || endpoint.posted().len() >= 64);
    assert_in_key_order(
        endpoint
            .posted()
            .iter()
            .map(|it| serde_json::from_slice(it.body.as_ref()).unwrap())
            .collect(),
    );
}

#[test]
fn sqs_sees_one_queue() {
    let broker = three_groups();
    let client = broker.client();
    queue_with(&client, "q.fifo", &fifo(json!({})));
    let sqs = |action: &str, mut body: Value| {
        body["QueueUrl"] = format!("{}/000000000000/q.fifo", broker.url()).into();
        client.sqs(action, &body).with(200).json()
    };
    sqs(
        "SetQueueAttributes",
        json!({"Attributes": {"VisibilityTimeout": "600"}}),
    );
    for key in (0..16).map(|it| it.to_string()) {
        let [sent, again] = [0; 2].map(|_| {
            sqs(
                "SendMessage",
                json!({"MessageBody": "m", "MessageGroupId": key, "MessageDeduplicationId": "d"}),
            )
        });
        let [first, second] = [0; 2].map(|_| {
            sqs("ReceiveMessage", json!({"ReceiveRequestAttemptId": key}))["Messages"][0].take()
        });
        assert_eq!(
            [
                &again["MessageId"],
                &first["MessageId"],
                &second["MessageId"]
            ],
            [&sent["MessageId"]; 3]
        );
        sqs(
            "DeleteMessage",
            json!({"ReceiptHandle": second["ReceiptHandle"]}),
        );
    }
    assert_eq!(counter(&client, "q.fifo", "bytes"), 0);
}

#[test]
fn another_account_moves_its_topic_and_partitions_its_queue() {
    let broker = three_groups();
    let client = broker.client();
    client.create("/v1/accounts/123456789012", &json!({}));
    let call = |method, path: &str, body: Value| {
        let headers = [
            ("millrace-account", "123456789012"),
            ("content-type", "application/json"),
        ];
        let response = client.send(
            method,
            &format!("/v1/{path}"),
            &headers,
            body.to_string().as_bytes(),
        );
        assert!(response.status < 300, "{}", response.text());
        response.json()
    };
    call("PUT", "queues/q", json!({"partitions": 3}));
    call("PUT", "topics/t", json!({}));
    call(
        "PUT",
        "topics/t/subscriptions/s",
        json!({"to": {"queue": "q"}}),
    );
    for group in [3, 2, 1] {
        relocate(&client, &json!({"topic": "123456789012:t", "group": group}));
        call("POST", "topics/t/messages", json!(group));
        let message = call("POST", "queues/q/receive", json!({}))["messages"][0].take();
        assert_eq!(
            call(
                "POST",
                "queues/q/ack",
                json!({"receipts": [message["receipt"]]})
            )["acked"],
            1
        );
        assert_eq!(partitions_of(&[message]), [group - 1].into());
    }
    client.get("/v1/queues/q").expect(404);
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn the_other_partitions_serve_while_one_has_no_leader() {
    let mut cluster = scattered();
    let plan = cluster.wait_until_placed(1);
    let victim = plan["groups"][1]["leader"].as_u64().unwrap();
    let client = cluster.client(victim % 3 + 1);
    queue_with(&client, "q", &json!({"partitions": 3}));
    cluster.node(victim).kill();
    cluster.wait("the loss of the leader", |it| {
        it.view(victim % 3 + 1)?[1].leader.is_none().then_some(())
    });
    for number in 0..12 {
        send(&client, "q", &json!(number));
        let messages = receive(&client, "q", 10);
        assert_eq!(numbers(&messages), [number]);
        settle(&client, "q", "ack", &messages, json!({})).expect(200);
    }
}

#[test]
fn a_failing_message_is_diagnosed_in_any_partition() {
    let broker = three_groups();
    let client = broker.client();
    queue_with(&client, "q", &json!({"partitions": 3}));
    let advice = || {
        let diagnosis = client.read("/v1/queues/q/diagnosis");
        let mut findings = diagnosis["findings"].as_array().unwrap().iter();
        let finding = findings.find(|it| it["code"] == "poison")?;
        Some(finding["commands"][0].as_str()?.replace("millrace ", ""))
    };
    for number in 0..30 {
        send(&client, "q", &json!(number));
    }
    let leased = lease_all(&client);
    for partition in 0..3 {
        let is_in_partition = |it: &&Value| it["sequence"].as_u64().unwrap() >> 47 == partition;
        let mut failing = vec![leased.iter().find(is_in_partition).unwrap().clone()];
        assert_eq!(advice(), None, "before partition {partition}");
        for _ in 0..4 {
            settle(&client, "q", "nack", &failing, json!({"delay_seconds": 0})).expect(200);
            failing = lease_all(&client);
        }
        let shown = cli(&advice().unwrap()).server(broker.url()).ok();
        assert_contains(&shown, &format!(" {} ", failing[0]["sequence"]));
        settle(&client, "q", "ack", &failing, json!({})).expect(200);
    }
}

#[test]
fn settings_that_conflict_with_partitions_are_refused_by_name() {
    let broker = Broker::start();
    let client = broker.client();
    let refused = |name: &str, config: Value, word: &str| {
        let problem = client
            .put(&format!("/v1/queues/{name}"), &config)
            .refused(422, "conflicting_settings");
        assert!(problem.to_string().contains(word), "{problem}");
    };
    for (mut config, word) in [
        (json!({"kind": "priority"}), "priorities"),
        (json!({"kind": "fifo"}), "deduplication_by_key"),
        (json!({"transactions": {}}), "transactions"),
        (json!({"idle_seconds": 60}), "idle_seconds"),
        (
            json!({"max_entries": 9, "overflow": "drop_oldest"}),
            "drop_oldest",
        ),
        (
            json!({"max_entries": 9, "max_partitions": 4}),
            "automatically",
        ),
    ] {
        config["partitions"] = 2.into();
        refused("q", config, word);
    }
    for config in [
        json!({"partitions": 0}),
        json!({"partitions": 33}),
        json!({"partitions": 3, "max_partitions": 2}),
    ] {
        client
            .put("/v1/queues/q", &config)
            .refused(422, "out_of_range");
    }
    queue(&client, "dead");
    let rule = |queue| json!({"queue": queue, "max_receives": 1});
    queue_with(
        &client,
        "q",
        &json!({"partitions": 2, "dead_letter": rule("dead")}),
    );
    refused("q", json!({}), "lowered");
    refused("dead", json!({"partitions": 2}), "dead letters");
    refused("other", json!({"dead_letter": rule("q")}), "dead letters");
    queue_with(&client, "f", &json!({"kind": "fifo"}));
    refused("f", fifo(json!({"rewind_seconds": 60})), "rewind_seconds");
}

#[test]
fn cmq_sees_one_queue() {
    let broker = three_groups();
    let client = broker.client();
    queue_with(&client, "q", &json!({"partitions": 3, "max_entries": 6}));
    let cmq = |action: &str| {
        crate::compat::by_hand::cmq(&client, &format!("queueName=q&Action={action}"))
    };
    cmq("SetQueueAttributes&visibilityTimeout=600");
    let sent = [0; 6].map(|_| cmq("SendMessage&msgBody=m")["msgId"].to_string());
    assert_eq!(cmq("GetQueueAttributes")["activeMsgNum"], 6);
    let mut left = BTreeSet::from(sent);
    for _ in 0..6 {
        let message = cmq("ReceiveMessage");
        assert!(left.remove(&message["msgId"].to_string()));
        let handle = message["receiptHandle"].as_str().unwrap();
        cmq(&format!("DeleteMessage&receiptHandle={handle}"));
    }
    assert_eq!(counter(&client, "q", "leased"), 0);
    assert_eq!(get(&client, "queues/q")["partitions"], 3);
}

#[test]
fn prepares_and_the_diagnosis_use_the_limit_of_a_partition() {
    let broker = three_groups();
    let client = broker.client();
    queue_with(&client, "q", &json!({"partitions": 3, "max_entries": 6}));
    queue_with(&client, "tx", &json!({"transactions": {}}));
    let prepare = |count| {
        let messages = (0..count).map(|it| json!({"to": {"queue": "q"}, "event": numbered(it)}));
        client.post(
            "/v1/queues/tx/transactions",
            &json!({"messages": Vec::from_iter(messages)}),
        )
    };
    prepare(3).refused(422, "out_of_range");
    prepare(2).expect(201);
    client
        .post("/v1/queues/tx/transactions/1/commit", &json!({}))
        .expect(200);
    let finding = &get(&client, "queues/q/diagnosis")["findings"][0];
    assert!(
        finding["text"]
            .as_str()
            .unwrap()
            .contains("is full: it has 1/3"),
        "{finding}"
    );
}
