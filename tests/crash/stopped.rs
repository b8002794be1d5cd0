//! A leader is paused (SIGSTOP) while the others elect a new one, and then resumes with its stale
//! state.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use millrace_tests::{Client, Cluster, Load, TestResponse, Wait, counter};
use serde_json::json;

use crate::table::Run;
use crate::trial::one_leads_all;
use crate::verdict::judge_cluster;
use crate::{alone, deadlines};

/// How long the leader is paused.
const STOPPED: Duration = Duration::from_secs(5);
/// How long the old leader is queried after it resumes.
const ASKED_AFTER: Duration = Duration::from_secs(3);
/// The number of messages that are acked during the pause. The old leader still sees them as ready.
const MESSAGES: usize = 10;
/// How often each request is sent during the pause. All are waiting when the leader resumes.
const QUESTIONS_WAITING: usize = 8;

#[test]
fn a_leader_that_stood_still_serves_nothing_stale() {
    let _alone = alone();
    let mut cluster = Cluster::start(3);
    let mut load = Load::start(&cluster.urls(), 2);
    let leader = one_leads_all(&cluster);
    let client = Client::new(&cluster.url(leader));
    fill(&client);

    cluster.node(leader).signal("STOP");
    let stopped = Instant::now();
    let others = cluster.urls_without(leader);
    let took = deadlines::served(&load, &others);
    empty(&others);
    insist("create the new queue", &others, |client| {
        client.put("/v1/queues/new", &json!({}))
    });

    let waiting: Vec<JoinHandle<bool>> = (0..QUESTIONS_WAITING)
        .flat_map(|_| QUESTIONS)
        .map(|question| {
            let client = client.clone();
            std::thread::spawn(move || question(&client))
        })
        .collect();
    std::thread::sleep(STOPPED.saturating_sub(stopped.elapsed()));

    let before = load.deliveries();
    cluster.node(leader).signal("CONT");
    let revived = Instant::now();
    let mut answers = [0; QUESTIONS.len()];
    while revived.elapsed() < ASKED_AFTER {
        for (count, question) in answers.iter_mut().zip(QUESTIONS) {
            *count += usize::from(question(&client));
        }
    }
    for question in waiting {
        question.join().expect("the revived node answered wrongly");
    }
    assert!(load.deliveries() > before, "the load goes on");

    cluster.node(leader).get_ready();
    // The test would prove nothing if the node refused every request.
    cluster.wait("the revived node to answer all it is asked", |_| {
        let mut asked = QUESTIONS.iter().map(|question| question(&client));
        asked.all(|is_answered| is_answered).then_some(())
    });

    load.drain();
    let figures = judge_cluster(&mut cluster, &load);
    Run::new("leader stands still (SIGSTOP)")
        .after(&[took])
        .record(figures);
    println!(
        "leader stood still for 5 s: the others served after {took:.2?}; the revived one answered {answers:?} questions at first; {figures:?}"
    );
}

fn fill(client: &Client) {
    client.put("/v1/queues/still", &json!({})).expect(201);
    let headers = [
        ("content-type", "text/plain"),
        ("ce-specversion", "1.0"),
        ("ce-id", "still"),
        ("ce-source", "/crash"),
        ("ce-type", "test.still"),
    ];
    for _ in 0..MESSAGES {
        let path = "/v1/queues/still/messages";
        client.send("POST", path, &headers, b"still").expect(200);
    }
    assert_eq!(count(&client.get("/v1/queues/still")), MESSAGES as u64);
}

/// Receives and acks all messages through the other nodes.
fn empty(others: &[String]) {
    let mut acked = 0;
    let began = Instant::now();
    while acked < MESSAGES {
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "{acked} of {MESSAGES} acked"
        );
        let receive = json!({"max": MESSAGES, "wait_seconds": 1, "visibility_seconds": 3});
        let answer = insist("receive", others, |client| {
            client.post("/v1/queues/still/receive", &receive)
        });
        let messages = answer.json()["messages"].as_array().cloned();
        let receipts: Vec<_> = (messages.expect("messages").iter())
            .map(|message| message["receipt"].clone())
            .collect();
        if receipts.is_empty() {
            continue;
        }
        let answer = insist("ack", others, |client| {
            client.post("/v1/queues/still/ack", &json!({ "receipts": receipts }))
        });
        acked += answer.json()["acked"].as_u64().expect("a number") as usize;
    }
}

/// Sends a request to the nodes in turn until it succeeds.
fn insist(what: &str, others: &[String], ask: impl Fn(&Client) -> TestResponse) -> TestResponse {
    let mut urls = others.iter().cycle();
    let wait = Wait::at_most(Duration::from_secs(30)).every_ms(50);
    wait.value(what, || {
        let answer = ask(&Client::new(urls.next().unwrap()));
        match answer.status {
            200 | 201 => Ok(answer),
            429 | 503 | 504 => Err(answer.text()),
            _ => panic!("{what}: {}: {}", answer.status, answer.text()),
        }
    })
}

/// The requests for the resumed node. Each may be refused temporarily (429, 503, 504), but must
/// never return stale data. Each function returns whether its request succeeded.
const QUESTIONS: [fn(&Client) -> bool; 3] = [counts_nothing, receives_nothing, knows_the_new_queue];

fn counts_nothing(client: &Client) -> bool {
    let answer = client.get("/v1/queues/still");
    let is_answered = answered(&answer);
    if is_answered {
        assert_eq!(count(&answer), 0, "stale: {}", answer.text());
    }
    is_answered
}

fn receives_nothing(client: &Client) -> bool {
    let body = json!({"max": 10, "wait_seconds": 0, "visibility_seconds": 3});
    let answer = client.post("/v1/queues/still/receive", &body);
    let is_answered = answered(&answer);
    if is_answered {
        assert_eq!(
            answer.json()["messages"],
            json!([]),
            "a lease on what is gone"
        );
    }
    is_answered
}

fn knows_the_new_queue(client: &Client) -> bool {
    answered(&client.get("/v1/queues/new"))
}

/// Whether the request succeeded. Asserts that any refusal is temporary.
fn answered(answer: &TestResponse) -> bool {
    let is_refused = matches!(answer.status, 429 | 503 | 504);
    assert!(
        is_refused || answer.status == 200,
        "{}: {}",
        answer.status,
        answer.text()
    );
    !is_refused
}

fn count(answer: &TestResponse) -> u64 {
    let queue = answer.clone().with(200).json();
    let states = ["ready", "leased"];
    let counts = states.map(|state| counter(&queue, state).expect("a counter"));
    counts.iter().sum()
}
