//! The findings for queues with each kind of problem.

use millrace_model::base::id::{GroupId, QueueId};
use millrace_model::catalog::Queue;
use millrace_model::config::queue::{DeadLetter, Overflow, QueueConfig, QueueCounters};
use millrace_model::observe::finding::Cause;
use millrace_model::{Name, Revision, Timestamp, Versioned};

use super::findings::Facts;
use super::throughput::{Point, Throughput};

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn queue(config: QueueConfig) -> Queue {
    Queue {
        partitioning: Default::default(),
        tracked_since: None,
        id: QueueId::default(),
        group: GroupId::default(),
        name: name("mails"),
        settings: Versioned {
            version: Revision::default(),
            created_at: Timestamp::default(),
            updated_at: Timestamp::default(),
            project: None,
            config,
        },
        moving: None,
        left: Vec::new(),
        policy: None,
        owner: None,
    }
}

/// What is known of a queue with so many ready messages, the oldest of this age, to which each ten
/// seconds did the same for ten minutes.
fn facts(queue: &Queue, ready: u64, age: u64, step: Point) -> Facts<'_> {
    Facts {
        queue,
        account: millrace_model::Account::DEFAULT,
        counters: QueueCounters {
            ready,
            oldest_ready_age_seconds: (ready > 0).then_some(age),
            ..QueueCounters::default()
        },
        partitions: Vec::new(),
        most_received: Default::default(),
        are_keys_full: false,
        pushes: Default::default(),
        now: Timestamp::default(),
        has_letters: false,
        has_others: false,
        letters_of: Vec::new(),
        jumped: Vec::new(),
        stalled: Vec::new(),
        refusing: Vec::new(),
        flow: Throughput::steps([step; 60]),
    }
}

fn causes(facts: &Facts<'_>) -> Vec<Cause> {
    facts.findings().iter().map(|it| it.code).collect()
}

fn flow(came: u64, left: u64) -> Point {
    Point {
        came,
        left,
        received: left,
        ..Point::default()
    }
}

#[test]
fn a_queue_without_trouble_is_empty_steady_or_drains() {
    let queue = queue(QueueConfig::default());
    assert_eq!(causes(&facts(&queue, 0, 0, flow(50, 50))), [Cause::Empty]);
    assert_eq!(causes(&facts(&queue, 9, 1, flow(50, 50))), [Cause::Steady]);
    let drains = facts(&queue, 600, 90, flow(0, 100));
    assert_eq!(causes(&drains), [Cause::Drains]);
    assert_eq!(drains.findings()[0].evidence.seconds, Some(60));
}

#[test]
fn the_doctor_distinguishes_no_consumers_from_slow_ones() {
    let queue = queue(QueueConfig::default());
    let alone = facts(&queue, 600, 500, flow(10, 0));
    assert_eq!(causes(&alone), [Cause::NoReceivers]);
    let fix = "Start a consumer, or inspect the messages with `millrace queue peek mails`.";
    assert_eq!(alone.findings()[0].fix.as_deref(), Some(fix));
    assert_eq!(alone.findings()[0].commands, ["millrace queue peek mails"]);
    let early = facts(&queue, 30, 30, flow(10, 0));
    assert_eq!(causes(&early), [Cause::Grows]);
    let slow = facts(&queue, 600, 60, flow(100, 50));
    assert_eq!(causes(&slow), [Cause::ReceiversSlower]);
    assert_eq!(slow.findings()[0].evidence.per_second, Some(5.0));
}

#[test]
fn an_endpoint_takes_nothing_while_all_messages_rest() {
    let push = serde_json::from_str(r#"{"url": "http://a/"}"#).expect("a push");
    let queue = queue(QueueConfig {
        push: Some(push),
        ..QueueConfig::default()
    });
    let rests = |receives, left| {
        let mut facts = facts(&queue, 0, 0, flow(0, left));
        (facts.counters.delayed, facts.most_received.receives) = (3, receives);
        causes(&facts)
    };
    assert_eq!(rests(2, 0), [Cause::PushFails]);
    assert_eq!(rests(0, 0), [Cause::AllDelayed]);
    assert_eq!(rests(2, 5), [Cause::AllDelayed]);
}

#[test]
fn a_full_queue_comes_first() {
    let config = QueueConfig {
        max_entries: Some(600),
        ..QueueConfig::default()
    };
    let refuses = queue(config.clone());
    let full = facts(&refuses, 600, 500, flow(10, 0));
    assert_eq!(causes(&full), [Cause::Full, Cause::NoReceivers]);
    let fed = Facts {
        refusing: vec!["orders".to_owned()],
        ..full
    };
    let text = &fed.findings()[0].text;
    assert!(text.ends_with("refuse events too: orders."), "{text}");
    let drops = queue(QueueConfig {
        overflow: Overflow::DropOldest,
        ..config
    });
    let full = facts(&drops, 600, 1, flow(50, 50));
    assert_eq!(causes(&full), [Cause::DropsOldest]);
    assert_eq!(
        causes(&facts(&drops, 500, 1, flow(50, 50))),
        [Cause::NearlyFull]
    );
}

#[test]
fn messages_that_come_again_hint_at_short_leases_or_at_poison() {
    let queue = queue(QueueConfig {
        dead_letter: Some(DeadLetter {
            queue: name("dead"),
            max_receives: 9,
            expired: false,
        }),
        ..QueueConfig::default()
    });
    let again = Point {
        redelivered: 20,
        dead_lettered: 1,
        ..flow(50, 50)
    };
    let mut facts = facts(&queue, 9, 1, again);
    facts.most_received.receives = 7;
    let all = [
        Cause::LeasesEndTooSoon,
        Cause::Poison,
        Cause::DeadLettersGrow,
    ];
    assert_eq!(causes(&facts), all);
}

#[test]
fn an_unanswered_transaction_gets_no_advice_for_messages() {
    let queue = queue(QueueConfig {
        transactions: serde_json::from_str("{}").unwrap(),
        ..QueueConfig::default()
    });
    let again = Point {
        redelivered: 20,
        ..flow(50, 50)
    };
    let mut facts = facts(&queue, 9, 1, again);
    (facts.most_received.sequence, facts.most_received.receives) = (3, 7);
    assert_eq!(causes(&facts), [Cause::Poison]);
    let fix = "Inspect it with `millrace queue peek mails --after 2 --limit 1`, and commit it or \
               roll it back.";
    assert_eq!(facts.findings()[0].fix.as_deref(), Some(fix));
}

#[test]
fn dead_letters_wait_for_somebody_and_for_no_consumer() {
    let queue = queue(QueueConfig::default());
    let mut facts = facts(&queue, 2, 5_000, flow(0, 0));
    facts.has_letters = true;
    assert_eq!(causes(&facts), [Cause::DeadLetters]);
    let text = |facts: &Facts<'_>| facts.findings()[0].text.clone();
    assert_eq!(text(&facts), "Unhandled: 2 dead letters.");
    facts.letters_of = vec!["mails".to_owned()];
    assert_eq!(text(&facts), "Unhandled: 2 dead letters from mails.");
}

#[test]
fn a_steady_backlog_without_consumers_is_not_healthy() {
    let standard = queue(QueueConfig::default());
    let expiring = Point {
        came: 10,
        left: 10,
        expired: 10,
        ..Point::default()
    };
    assert_eq!(
        causes(&facts(&standard, 20, 20, expiring)),
        [Cause::MessagesExpire]
    );
    for (paused, max_leased, advice) in [(true, None, "Resume"), (false, Some(1), "`max_leased`")] {
        let limited = queue(QueueConfig {
            paused,
            max_leased,
            ..QueueConfig::default()
        });
        let findings = facts(&limited, 0, 0, expiring).findings();
        assert_eq!(findings[0].code, Cause::MessagesExpire);
        assert!(
            format!("{:?}", findings[0].fix).contains(advice),
            "{findings:?}"
        );
    }

    let mut held = facts(&standard, 400, 80, Point::default());
    held.counters.leased = 100;
    assert_eq!(causes(&held), [Cause::ReceiversStalled]);

    let config = |it| serde_json::from_value(it).expect("a configuration");
    let fifo = queue(config(serde_json::json!({"kind": "fifo"})));
    for (polls, cause) in [(10, Cause::KeysBlocked), (0, Cause::NoReceivers)] {
        let mut blocked = facts(
            &fifo,
            49,
            80,
            Point {
                polls,
                ..Point::default()
            },
        );
        blocked.counters.delayed = 1;
        assert_eq!(causes(&blocked), [cause]);
    }

    let push = queue(config(
        serde_json::json!({"push": {"url": "https://shop.example/"}}),
    ));
    let mut hanging = facts(&push, 0, 0, Point::default());
    hanging.counters.leased = 16;
    assert_eq!(causes(&hanging), [Cause::PushFails]);

    let failed = Point {
        received: 1,
        dead_lettered: 1,
        ..Point::default()
    };
    assert_eq!(causes(&facts(&push, 0, 0, failed)), [Cause::PushFails]);
}

#[test]
fn a_delay_is_no_waiting() {
    let queue = queue(QueueConfig::default());
    let delayed = Point {
        is_drained: true,
        ..Point::default()
    };
    assert_eq!(causes(&facts(&queue, 1, 600, delayed)), [Cause::Steady]);
}

#[test]
fn a_pause_or_a_limit_is_named_instead_of_the_consumers() {
    let paused = queue(QueueConfig {
        paused: true,
        ..QueueConfig::default()
    });
    assert_eq!(
        causes(&facts(&paused, 9, 600, flow(50, 0))),
        [Cause::QueuePaused]
    );
    assert_eq!(
        causes(&facts(&paused, 0, 0, flow(0, 0))),
        [Cause::QueuePaused]
    );

    let limited = queue(QueueConfig {
        max_leased: Some(5),
        max_leased_per_key: Some(2),
        ..QueueConfig::default()
    });
    for (leased, are_keys_full, cause) in [
        (5, false, Cause::QueueLimited),
        (4, true, Cause::KeysLimited),
        (4, false, Cause::ReceiversSlower),
    ] {
        let mut facts = facts(&limited, 900, 600, flow(50, 10));
        (facts.counters.leased, facts.are_keys_full) = (leased, are_keys_full);
        assert_eq!(causes(&facts), [cause]);
    }
}
