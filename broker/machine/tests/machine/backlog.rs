//! Tests with many entries: backlogs beyond the window, bounded ticks, and limits.

mod bounded_steps;

use bytes::Bytes;
use millrace_machine::Receivable;
use millrace_model::auth::audit::Actor;
use millrace_model::config::schedule::ScheduleConfig;
use millrace_model::log::command::{
    Adopt, CatalogCommand, CatalogUpdate, EventOptions, Expect, Park, Publish, Purge, Receive,
    Redrive, RemoteTargets, Routed, Send, Settle, SettleVerb,
};
use millrace_model::log::outcome::Lease;
use millrace_model::log::query::States;
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{
    Command, EntryMetadata, GroupId, Lane, Name, Outcome, Proposal, Query, QueryResponse,
    QueueConfig, QueueId, QueueKind, Receipt, Refusal, Revision, SubscriptionId, Timestamp,
    TopicConfig, TopicId, limit,
};

use crate::world::Group;

const QUEUE: QueueId = QueueId(1);

/// Creates a group with queues 1 and 2.
fn group(config: &QueueConfig) -> Group {
    let mut group = Group::new(GroupId::DATA);
    let change = |id| CatalogUpdate::Queue {
        id: QueueId(id),
        name: Name::new(&format!("queue{id}")).unwrap(),
        config: config.clone(),
        dead_letter: None,
        partition: None,
    };
    let adopt = Adopt {
        revision: Revision(1),
        after: Revision(0),
        changes: vec![change(1), change(2)],
    };
    group.run(Timestamp(1_000), Command::Adopt(adopt));
    group
}

/// Sends `count` messages of `bytes` bytes.
fn send(group: &mut Group, at: u64, count: usize, delay_ms: Option<u64>, bytes: usize) {
    send_marked(group, at, count, bytes, delay_ms, vec![]);
}

fn send_marked(
    group: &mut Group,
    at: u64,
    count: usize,
    bytes: usize,
    delay_ms: Option<u64>,
    marks: Vec<EntryMetadata>,
) {
    let send = Send {
        partitions: None,
        queue: QUEUE,
        deduplication: None,
        events: vec![
            EventOptions {
                delay_ms,
                ..EventOptions::default()
            };
            count
        ],
        marks,
    };
    let proposal = Proposal {
        command: Command::Send(send),
        payloads: vec![Bytes::from(vec![b'x'; bytes]); count],
    };
    group.apply_unchecked(Timestamp(at), &[proposal]);
}

fn receive(group: &mut Group, at: u64, max: u32) -> Vec<Lease> {
    let receive = Receive {
        queue: QUEUE,
        max,
        visibility_ms: None,
        nonce: at,
        max_per_key: None,
    };
    let mut applied = group.apply_unchecked(Timestamp(at), &[Proposal::bare(receive.into())]);
    match applied.outcomes.remove(0) {
        Outcome::Received(leases) => leases,
        other => panic!("{other:?}"),
    }
}

fn ack(group: &mut Group, at: u64, receipts: Vec<Receipt>) {
    let count = receipts.len() as u32;
    let ack = Settle::all(QUEUE, receipts, SettleVerb::Ack);
    let proposal = Proposal::bare(Command::Settle(ack));
    let mut applied = group.apply_unchecked(Timestamp(at), &[proposal]);
    match applied.outcomes.remove(0) {
        Outcome::Settled(settled) => assert_eq!(settled.done, count),
        other => panic!("{other:?}"),
    }
}

/// Ticks until nothing is due, and returns the number of ticks.
fn tick(group: &mut Group, at: u64) -> usize {
    for count in 0.. {
        if group
            .machine
            .next_due()
            .is_none_or(|due| due > Timestamp(at))
        {
            return count;
        }
        let proposal = Proposal::bare(Command::Tick);
        let mut applied = group.apply_unchecked(Timestamp(at), &[proposal]);
        match applied.outcomes.remove(0) {
            Outcome::Ticked { work } => assert!(work <= limit::TICK_WORK_MAX as u64),
            other => panic!("{other:?}"),
        }
    }
    unreachable!()
}

fn sequences(leases: &[Lease]) -> Vec<u64> {
    leases.iter().map(|lease| lease.receipt.sequence).collect()
}

#[test]
fn a_backlog_is_received_in_order_across_restarts() {
    let mut group = group(&QueueConfig::default());
    // The backlog exceeds the window. Some delays end before their entries' turn, some after.
    for round in 0..14 {
        send(&mut group, 1_000, 700, None, 1);
        send(&mut group, 1_000, 50, Some(1_000 + 3_000 * (round % 2)), 1);
    }
    let mut received = vec![];
    for round in 0_u64..7 {
        let leases = receive(&mut group, 1_500, 500);
        received.extend(sequences(&leases));
        ack(
            &mut group,
            1_500,
            leases.iter().map(|lease| lease.receipt).collect(),
        );
        if round % 3 == 1 {
            group.reopen();
        }
    }
    assert!(received.is_sorted());
    let ready = |sequence: &u64| (sequence - 1) % 750 < 700;
    assert_eq!(
        received,
        (1..).filter(ready).take(3_500).collect::<Vec<_>>()
    );
    group.check();
    tick(&mut group, 2_000);
    let mut rest = vec![];
    for _ in 0..20 {
        let leases = receive(&mut group, 2_100, 500);
        rest.extend(sequences(&leases));
    }
    let soon =
        |sequence: &u64| (sequence - 1) % 750 >= 700 && ((sequence - 1) / 750).is_multiple_of(2);
    let expected = (1..=14 * 750)
        .filter(|sequence| soon(sequence) || (ready(sequence) && !received.contains(sequence)));
    assert_eq!(rest, expected.collect::<Vec<_>>());
    group.check();
    group.reopen();
}

#[test]
fn a_window_that_never_held_everything_loses_nothing() {
    let mut group = group(&QueueConfig::default());
    let (mut sent, mut received) = (0, vec![]);
    for round in 0..40 {
        let count = if round < 20 { 900 } else { 100 };
        send(&mut group, 1_000 + round, count, None, 1);
        sent += count as u64;
        received.extend(sequences(&receive(&mut group, 1_000 + round, 300)));
    }
    while received.len() < sent as usize {
        received.extend(sequences(&receive(&mut group, 1_050, 1_000)));
    }
    assert_eq!(received, (1..=sent).collect::<Vec<_>>());
    group.check();
}

#[test]
fn a_tick_is_bounded_and_more_is_due_until_all_is_done() {
    let mut group = group(&QueueConfig {
        retention_seconds: Some(60),
        ..QueueConfig::default()
    });
    for _ in 0..3 {
        send(&mut group, 1_000, 1_000, None, 1);
        send(&mut group, 1_000, 1_000, Some(100), 1);
        receive(&mut group, 1_000, 1_000);
    }
    assert!(tick(&mut group, 1_100) >= 3, "delays end in steps");
    group.check();
    assert!(tick(&mut group, 31_000) >= 3, "leases end in steps");
    group.check();
    assert_eq!(
        group.machine.receivable(QUEUE),
        Some(Receivable::Entries(6_000))
    );
    group.run(
        Timestamp(31_000),
        Command::Purge(Purge {
            queue: QUEUE,
            sequence: None,
        }),
    );
    assert!(tick(&mut group, 31_000) >= 6, "a purge is swept in steps");
    group.check();
    assert_eq!(group.machine.tables().references().len(), 0);
    send(&mut group, 32_000, 3_000, None, 1);
    assert!(tick(&mut group, 92_000) >= 3, "retention drops in steps");
    group.check();
    assert_eq!(
        group.machine.receivable(QUEUE),
        Some(Receivable::Entries(0))
    );
    assert_eq!(group.machine.next_due(), None);
}

#[test]
fn a_receive_returns_a_bounded_number_of_bytes_but_always_the_first_message() {
    let mut group = group(&QueueConfig::default());
    send(&mut group, 1_000, 3, None, 3 * 1024 * 1024);
    send(
        &mut group,
        1_000,
        1,
        None,
        limit::RECEIVE_BYTES_MAX as usize + 1,
    );
    send(&mut group, 1_000, 1, None, 1);
    let counts: Vec<_> = (0..4)
        .map(|_| receive(&mut group, 1_000, 10).len())
        .collect();
    assert_eq!(counts, [2, 1, 1, 1]);
    group.check();
}

#[test]
fn a_queue_leases_a_bounded_number_of_entries() {
    let mut group = group(&QueueConfig::default());
    for _ in 0..=limit::QUEUE_LEASED_MAX / 1_000 {
        send(&mut group, 1_000, 1_000, None, 1);
    }
    let mut leases = vec![];
    for _ in 0..limit::QUEUE_LEASED_MAX / 1_000 {
        leases = receive(&mut group, 1_000, 1_000);
        assert_eq!(leases.len(), 1_000);
    }
    assert_eq!(receive(&mut group, 1_000, 1_000), []);
    assert_eq!(
        group.machine.receivable(QUEUE),
        Some(Receivable::Entries(0)),
        "a receive would get nothing, so nobody is woken for one"
    );
    ack(&mut group, 1_000, vec![leases[5].receipt]);
    assert_eq!(
        group.machine.receivable(QUEUE),
        Some(Receivable::Entries(1))
    );
    assert_eq!(receive(&mut group, 1_000, 1_000).len(), 1);
    group.reopen();
    assert_eq!(receive(&mut group, 1_000, 1_000), []);
}

#[test]
#[ignore = "needs time for its keys; run by tests/run unit"]
fn a_hundred_thousand_keys_with_one_message_each_leave_nothing_behind() {
    const KEYS: u64 = 100_000;
    let mut group = group(&QueueConfig {
        kind: QueueKind::Fifo,
        ..QueueConfig::default()
    });
    let rows = |group: &Group| group.machine.tables().rows().len();
    let before = rows(&group);
    let marks = |lane| EntryMetadata {
        lane: Some(Lane(lane)),
        ..EntryMetadata::default()
    };
    for first in (0..KEYS).step_by(1_000) {
        let marks = (first..first + 1_000).map(marks).collect();
        send_marked(&mut group, 1_000, 1_000, 1, None, marks);
    }
    let mut received = vec![];
    for at in 0..KEYS / 1_000 {
        let leases = receive(&mut group, 1_001 + at, 1_000);
        received.extend(sequences(&leases));
        ack(
            &mut group,
            1_001 + at,
            leases.iter().map(|it| it.receipt).collect(),
        );
    }
    assert!(
        received.into_iter().eq(1..=KEYS),
        "each comes once, in turn"
    );
    tick(&mut group, 2_000);
    assert!(rows(&group) < before + 10, "{} rows stay", rows(&group));
    group.check();
}

#[test]
#[ignore = "needs time to fill the list; run by tests/run unit"]
fn a_parked_list_holds_a_bounded_number_of_events() {
    let mut group = group(&QueueConfig::default());
    let park = |subscription| Park {
        subscription: SubscriptionId(subscription),
        payload: 0,
        code: String::new(),
        detail: String::new(),
        plugin: None,
        fuel: 0,
    };
    let publish = |count: usize, parked: &[Park]| {
        let event = Routed {
            is_tried: false,
            payloads: 1,
            deliveries: vec![],
            parked: parked.to_vec(),
            options: EventOptions::default(),
            id_crc: [0; 4],
            decisions: vec![],
        };
        let publish = Publish {
            topic: TopicId(1),
            revision: Revision(1),
            since: Revision(0),
            elsewhere: RemoteTargets::default(),
            deduplication: None,
            events: vec![event; count],
        };
        Proposal {
            command: Command::Publish(publish),
            payloads: vec![Bytes::new(); count],
        }
    };
    for _ in 0..limit::PARKED_EVENTS_MAX / 1_000 {
        group.apply_unchecked(Timestamp(1_000), &[publish(1_000, &[park(1)])]);
    }
    let both = publish(1, &[park(2), park(1)]);
    let applied = group.apply_unchecked(Timestamp(1_000), &[both, publish(1, &[park(2)])]);
    let refused = Outcome::Accepted(vec![Err(Refusal::ParkedFull)]);
    assert_eq!(applied.outcomes[0], refused);
    assert!(matches!(&applied.outcomes[1], Outcome::Accepted(events) if events[0].is_ok()));
}

#[test]
fn a_redrive_examines_a_bounded_number_of_entries() {
    let mut group = group(&QueueConfig::default());
    for _ in 0..limit::REDRIVE_EXAMINED_MAX / 1_000 + 3 {
        send(&mut group, 1_000, 1_000, None, 1);
    }
    let redrive = |to| {
        Command::Redrive(Redrive {
            queue: QUEUE,
            to,
            group: None,
            revision: Revision(1),
            max: u32::MAX,
        })
    };
    let at = Timestamp(1_000);
    assert_eq!(group.run(at, redrive(None)), Outcome::Redriven(0));
    let moved = u64::from(limit::REDRIVE_MESSAGES_MAX);
    assert_eq!(
        group.run(at, redrive(Some(QueueId(2)))),
        Outcome::Redriven(moved)
    );
    group.reopen();
    assert_eq!(receive(&mut group, 1_000, 1)[0].receipt.sequence, moved + 1);
}

#[test]
fn delays_that_are_not_in_memory_end_in_their_order() {
    const ENTRIES: u64 = 10_000;
    let mut group = group(&QueueConfig::default());
    // One delay ends each millisecond, in an order unrelated to the sequences.
    let event = |sequence| EventOptions {
        delay_ms: Some(sequence * 7_919 % ENTRIES + 1),
        ..EventOptions::default()
    };
    for first in (1..=ENTRIES).step_by(1_000) {
        let send = Send {
            queue: QUEUE,
            deduplication: None,
            events: (first..first + 1_000).map(event).collect(),
            marks: vec![],
            partitions: None,
        };
        let proposal = Proposal {
            command: Command::Send(send),
            payloads: vec![Bytes::new(); 1_000],
        };
        group.apply_unchecked(Timestamp(1_000), &[proposal]);
    }
    group.check();
    for ended in [1, 4_000, 4_200, 9_000, ENTRIES] {
        assert_eq!(
            group.machine.next_due().map(|due| due.0 <= 1_000 + ended),
            Some(true)
        );
        tick(&mut group, 1_000 + ended);
        assert_eq!(
            group.machine.receivable(QUEUE),
            Some(Receivable::Entries(ended))
        );
        group.reopen();
    }
}

#[test]
fn ready_entries_behind_many_delayed_ones_are_found() {
    let mut group = group(&QueueConfig::default());
    for _ in 0..6 {
        send(&mut group, 1_000, 1_000, Some(9_000), 1);
    }
    send(&mut group, 1_000, 2, None, 1);
    group.reopen();
    let peek = Query::Peek {
        queue: QUEUE,
        states: States {
            ready: true,
            delayed: false,
            leased: false,
        },
        after: None,
        limit: 1,
    };
    match group.machine.query(&peek).unwrap() {
        QueryResponse::Peeked(entries) => assert_eq!(entries[0].sequence, 6_001),
        other => panic!("{other:?}"),
    }
    assert_eq!(sequences(&receive(&mut group, 1_000, 10)), [6_001, 6_002]);
    group.reopen();
    tick(&mut group, 10_000);
    assert_eq!(receive(&mut group, 10_000, 1)[0].receipt.sequence, 1);
    group.check();
}

#[test]
fn the_catalog_holds_a_bounded_number_of_resources() {
    let mut group = Group::new(GroupId::CATALOG);
    let catalog = |command| Proposal::bare(Command::from(command));
    let topic = catalog(CatalogCommand::PutTopic {
        cause: DeploymentDetails::default(),
        among: vec![],
        name: Name::new("t").unwrap(),
        config: TopicConfig::default(),
        expect: Expect::Any,
    });
    let config = serde_json::json!({"every_seconds": 1, "to": {"topic": "t"}, "event": {}});
    let config: ScheduleConfig = serde_json::from_value(config).unwrap();
    let put = |count: usize| {
        catalog(CatalogCommand::PutSchedule {
            name: Name::new(&format!("schedule{count}")).unwrap(),
            config: config.clone(),
            expect: Expect::Any,
        })
    };
    group.apply_unchecked(Timestamp(1_000), &[topic]);
    for from in (0..limit::SCHEDULES_MAX).step_by(1_000) {
        let batch: Vec<_> = (from..from + 1_000).map(put).collect();
        group.apply_unchecked(Timestamp(1_000), &batch);
    }
    let refusal = Refusal::LimitReached("schedules".to_owned(), limit::SCHEDULES_MAX as u64);
    let outcome = group.run(Timestamp(1_000), put(limit::SCHEDULES_MAX).command);
    assert_eq!(outcome, Outcome::Refused(refusal));
    let again = group.run(Timestamp(1_000), put(7).command);
    assert!(matches!(again, Outcome::Schedule { created: false, .. }));
}

#[test]
fn the_audit_log_keeps_the_last_records_in_an_intact_chain() {
    let mut group = Group::new(GroupId::CATALOG);
    let note = || {
        Proposal::bare(Command::from(CatalogCommand::Note {
            actor: Actor::default(),
            action: "queue:purge".to_owned(),
            resource: "queue/work".to_owned(),
        }))
    };
    let batch: Vec<_> = std::iter::repeat_with(note).take(1_000).collect();
    for _ in 0..=limit::TRAIL_RECORDS_MAX / 1_000 {
        group.apply_unchecked(Timestamp(1_000), &batch);
    }
    group.check();
    let query = Query::Trail {
        before: Some(1_002),
        limit: 10,
    };
    let Ok(QueryResponse::Trail(records)) = group.machine.query(&query) else {
        panic!("records");
    };
    let numbers = records.iter().map(|linked| linked.record.sequence);
    assert_eq!(numbers.collect::<Vec<_>>(), [1_001]);
}
