//! The limits of outboxes and of their batches.

use bytes::Bytes;
use millrace_model::log::command::{
    Delivered, Delivery, EventOptions, Publish, RemoteTargets, Routed,
};
use millrace_model::{
    Command, GroupId, Outcome, Proposal, QueueId, Refusal, Revision, Timestamp, TopicId, limit,
};

use crate::world::Group;

const FAR: GroupId = GroupId(2);

/// Publishes an event of `bytes` with this many deliveries to the other group.
fn publish(group: &mut Group, bytes: usize, deliveries: usize) -> Outcome {
    let delivery = Delivery {
        queue: QueueId(1),
        payload: 0,
        delay_ms: None,
        marks: millrace_model::EntryMetadata::default(),
        partition: None,
    };
    let event = Routed {
        is_tried: false,
        payloads: 1,
        deliveries: vec![delivery; deliveries],
        parked: vec![],
        options: EventOptions::default(),
        id_crc: [0; 4],
        decisions: vec![],
    };
    let publish = Publish {
        topic: TopicId(1),
        revision: Revision(0),
        since: Revision(0),
        elsewhere: RemoteTargets {
            queues: vec![(QueueId(1), FAR)],
            subscriptions: vec![],
        },
        deduplication: None,
        events: vec![event],
    };
    let proposal = Proposal {
        command: Command::Publish(publish),
        payloads: vec![Bytes::from(vec![b'x'; bytes])],
    };
    let mut applied = group.apply_unchecked(Timestamp(1), &[proposal]);
    applied.outcomes.remove(0)
}

fn is_accepted(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Accepted(events) if events[0].is_ok())
}

#[test]
fn a_full_outbox_refuses_until_deliveries_are_confirmed() {
    let mut group = Group::new(GroupId::DATA);
    let deliveries = usize::try_from(limit::OUTBOX_BYTES_MAX >> 20).unwrap();
    let first = publish(&mut group, 1 << 20, deliveries - 1);
    assert!(is_accepted(&first), "an event is taken in whole");
    assert!(is_accepted(&publish(&mut group, 1 << 20, 2)));
    let full = Outcome::Accepted(vec![Err(Refusal::OutboxFull(FAR))]);
    assert_eq!(publish(&mut group, 1, 1), full);
    assert_eq!(Refusal::OutboxFull(FAR).code(), "overloaded");
    group.check();
    let last_sequence = group
        .machine
        .next_outbox_batch(FAR, 0)
        .unwrap()
        .unwrap()
        .last();
    let delivered = Command::Delivered(Delivered {
        to: FAR,
        last_sequence,
    });
    assert_eq!(
        group.run(Timestamp(2), delivered),
        Outcome::Carried(last_sequence)
    );
    assert!(is_accepted(&publish(&mut group, 1, 1)));
    group.check();
}

#[test]
fn a_batch_is_bounded_by_count_and_bytes() {
    let mut group = Group::new(GroupId::DATA);
    publish(&mut group, 10, limit::CARRY_ROWS_MAX + 1);
    let batch = group.machine.next_outbox_batch(FAR, 0).unwrap().unwrap();
    assert_eq!(batch.deliver.items.len(), limit::CARRY_ROWS_MAX);
    assert_eq!(batch.payloads.len(), 1, "a fan-out carries its event once");
    let rest = group
        .machine
        .next_outbox_batch(FAR, batch.last())
        .unwrap()
        .unwrap();
    assert_eq!(rest.deliver.first, batch.last() + 1);
    assert_eq!(rest.deliver.items.len(), 1);
    // One event larger than the limit travels alone; smaller ones share the rest.
    publish(&mut group, limit::CARRY_BYTES_MAX + 1, 1);
    publish(&mut group, limit::CARRY_BYTES_MAX / 2, 1);
    publish(&mut group, limit::CARRY_BYTES_MAX / 2, 1);
    publish(&mut group, 1, 1);
    let mut after = rest.last();
    for expected in [1, 2, 1] {
        let batch = group
            .machine
            .next_outbox_batch(FAR, after)
            .unwrap()
            .unwrap();
        assert_eq!(batch.deliver.items.len(), expected);
        after = batch.last();
    }
    assert_eq!(group.machine.next_outbox_batch(FAR, after).unwrap(), None);
}
