//! Rare states of incoming queues.

use bytes::Bytes;
use millrace_machine::Receivable;
use millrace_model::log::command::{
    Adopt, CatalogUpdate, EventOptions, MoveChunk, Moved, QueueDeparture, Receive, Send, TakeOver,
};
use millrace_model::messaging::totals::QueueTotals;
use millrace_model::{
    Command, GroupId, Name, Outcome, Proposal, QueueConfig, QueueId, Revision, Timestamp, limit,
};

use crate::world::Group;

const QUEUE: QueueId = QueueId(1);
const AT: Timestamp = Timestamp(1_000);
const BEGAN: Revision = Revision(5);
const SOURCE: GroupId = GroupId(2);

/// The number of ready entries at the front.
const READY: u64 = 3;

fn awaited() -> Command {
    let change = CatalogUpdate::QueueAwaited {
        id: QUEUE,
        name: Name::new("work").unwrap(),
        config: QueueConfig::default(),
        dead_letter: None,
        from: SOURCE,
        revision: BEGAN,
        partition: None,
    };
    Command::Adopt(Adopt {
        revision: BEGAN,
        after: Revision(0),
        changes: vec![change],
    })
}

fn part(part: MoveChunk, payloads: usize) -> Proposal {
    let command = Command::TakeOver(TakeOver {
        source: SOURCE,
        revision: BEGAN,
        part,
    });
    let payloads = vec![Bytes::from_static(b"x"); payloads];
    Proposal { command, payloads }
}

/// Describes a queue that is one lease below its limit.
fn leaving() -> QueueDeparture {
    let leased = limit::QUEUE_LEASED_MAX - 1;
    QueueDeparture {
        queue: QUEUE,
        head: 1,
        fresh: 1 + READY + leased,
        tail: 1 + READY + leased,
        ready: READY,
        leased,
        delayed: 0,
        bytes: READY + leased,
        latest: AT,
        totals: QueueTotals {
            sent: READY + leased,
            ..QueueTotals::default()
        },
        purged_to: 1,
        history: None,
    }
}

/// Builds a part with the first entries, which have these acceptance times.
fn ready(enqueued_at: &[Timestamp]) -> MoveChunk {
    let moved = |(sequence, enqueued_at): (u64, &Timestamp)| Moved {
        sequence,
        enqueued_at: *enqueued_at,
        receive_count: 1,
        first_received_at: Some(*enqueued_at),
        due: None,
        ready_at: None,
        lease: None,
        dead_letter: None,
        is_late: false,
        marks: millrace_model::EntryMetadata::default(),
    };
    MoveChunk::Entries {
        queue: QUEUE,
        from: 1,
        until: 1 + enqueued_at.len() as u64,
        entries: (1..).zip(enqueued_at).map(moved).collect(),
    }
}

#[test]
fn leases_in_transit_count_towards_the_limit() {
    let mut group = Group::new(GroupId::DATA);
    group.run(AT, awaited());
    group.apply(AT, &[part(MoveChunk::Begin(vec![leaving()]), 0)]);
    group.apply(AT, &[part(ready(&[AT; READY as usize]), READY as usize)]);
    assert_eq!(
        group.machine.receivable(QUEUE),
        Some(Receivable::Entries(1))
    );
    let receive = |max| {
        Command::Receive(Receive {
            queue: QUEUE,
            max,
            visibility_ms: None,
            nonce: 7,
            max_per_key: None,
        })
    };
    for expected in [1, 0] {
        let Outcome::Received(leases) = group.run(AT, receive(10)) else {
            panic!("a queue that came is received from");
        };
        assert_eq!(leases.len(), expected);
        assert_eq!(
            group.machine.receivable(QUEUE),
            Some(Receivable::Entries(0))
        );
    }
}

/// Group 2 may have a leader whose clock is ahead of the one here.
#[test]
fn an_entry_from_a_clock_that_is_ahead_does_not_halt_the_group() {
    let retention = QueueConfig::default().retention_seconds.unwrap();
    let now = AT.plus_ms(retention * 1_000);
    let ahead = now.plus_ms(20_000);
    let leaving = QueueDeparture {
        fresh: 3,
        tail: 3,
        ready: 2,
        leased: 0,
        bytes: 2,
        latest: ahead,
        totals: QueueTotals {
            sent: 2,
            ..QueueTotals::default()
        },
        ..leaving()
    };
    let mut group = Group::new(GroupId::DATA);
    group.run(now, awaited());
    group.apply(now, &[part(MoveChunk::Begin(vec![leaving]), 0)]);
    group.apply(now, &[part(ready(&[AT, ahead]), 2)]);
    // The first entry is too old, so the second one is the oldest now.
    group.run(now, Command::Tick);
    assert_eq!(
        group.machine.receivable(QUEUE),
        Some(Receivable::Entries(1))
    );
    let send = Command::Send(Send {
        queue: QUEUE,
        deduplication: None,
        events: vec![EventOptions::default()],
        marks: vec![],
        partitions: None,
    });
    let payloads = vec![Bytes::from_static(b"x")];
    group.apply(
        now,
        &[Proposal {
            command: send,
            payloads,
        }],
    );
    assert_eq!(
        group.machine.receivable(QUEUE),
        Some(Receivable::Entries(2))
    );
}
