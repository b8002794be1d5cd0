//! Deliveries between three groups arrive once and in order, even if the relays stall, lose
//! responses, or act on outdated information.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_machine::OutboxBatch;
use millrace_model::log::command::{
    Adopt, CatalogUpdate, Delivered, Delivery, EventOptions, Publish, RemoteTargets, Routed,
};
use millrace_model::log::query::{PeekedEntry, States};
use millrace_model::{
    Command, GroupId, Name, Outcome, Proposal, Query, QueryResponse, QueueConfig, QueueId,
    Revision, Timestamp, TopicId,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::world::Group;

const GROUPS: usize = 3;

#[derive(Clone, Debug)]
enum Op {
    /// Publishes in a group to some of the queues.
    Publish(usize, Vec<usize>),
    /// A relay reads a batch from one group's outbox for another.
    Read(usize, usize),
    /// The relay delivers its last batch, which may be outdated.
    Deliver(usize, usize),
    /// The relay confirms its last known position to the source.
    Confirm(usize, usize),
    Reopen(usize),
}

fn command() -> impl Strategy<Value = Op> {
    let group = || 0..GROUPS;
    prop_oneof![
        4 => (group(), vec(group(), 1..4)).prop_map(|(home, to)| Op::Publish(home, to)),
        4 => (group(), group()).prop_map(|(home, to)| Op::Read(home, to)),
        4 => (group(), group()).prop_map(|(home, to)| Op::Deliver(home, to)),
        3 => (group(), group()).prop_map(|(home, to)| Op::Confirm(home, to)),
        1 => group().prop_map(Op::Reopen),
    ]
}

fn group_id(at: usize) -> GroupId {
    GroupId(at as u32 + 1)
}

/// Each group has one queue, with the same number.
fn queue_id(at: usize) -> QueueId {
    QueueId(at as u32 + 1)
}

struct Run {
    groups: Vec<Group>,
    /// The batch that each relay read last, with its payloads.
    batches: BTreeMap<(usize, usize), (OutboxBatch, Vec<Bytes>)>,
    /// The last position that the target reported to each relay.
    taken: BTreeMap<(usize, usize), u64>,
    /// The events that each queue must get from each group, in order.
    expected: BTreeMap<(usize, usize), Vec<String>>,
    published: u64,
}

impl Run {
    fn new() -> Self {
        let mut groups: Vec<_> = (0..GROUPS).map(|at| Group::new(group_id(at))).collect();
        for (at, group) in groups.iter_mut().enumerate() {
            let queue = CatalogUpdate::Queue {
                id: queue_id(at),
                name: Name::new(&format!("queue{at}")).unwrap(),
                config: QueueConfig::default(),
                dead_letter: None,
                partition: None,
            };
            let adopt = Adopt {
                revision: Revision(1),
                after: Revision(0),
                changes: vec![queue],
            };
            group.run(Timestamp(1), Command::Adopt(adopt));
        }
        Self {
            groups,
            batches: BTreeMap::new(),
            taken: BTreeMap::new(),
            expected: BTreeMap::new(),
            published: 0,
        }
    }

    fn step(&mut self, command: Op) {
        match command {
            Op::Publish(home, to) => self.publish(home, &to),
            Op::Read(home, to) => self.read_batch(home, to),
            Op::Deliver(home, to) => self.deliver(home, to),
            Op::Confirm(home, to) => self.confirm(home, to),
            Op::Reopen(at) => self.groups[at].reopen(),
        }
    }

    fn publish(&mut self, home: usize, to: &[usize]) {
        self.published += 1;
        let text = format!("event {}", self.published);
        let delivery = |to: &usize| Delivery {
            queue: queue_id(*to),
            payload: 0,
            delay_ms: None,
            marks: millrace_model::EntryMetadata::default(),
            partition: None,
        };
        let event = Routed {
            is_tried: false,
            payloads: 1,
            deliveries: to.iter().map(delivery).collect(),
            parked: vec![],
            options: EventOptions::default(),
            id_crc: [0; 4],
            decisions: vec![],
        };
        let others = (0..GROUPS).filter(|at| *at != home);
        let command = Command::Publish(Publish {
            topic: TopicId(1),
            revision: Revision(1),
            since: Revision(0),
            elsewhere: RemoteTargets {
                queues: others.map(|at| (queue_id(at), group_id(at))).collect(),
                subscriptions: vec![],
            },
            deduplication: None,
            events: vec![event],
        });
        let payloads = vec![text.clone().into()];
        let at = Timestamp(self.published);
        let applied = self.groups[home].apply(at, &[Proposal { command, payloads }]);
        assert!(matches!(&applied.outcomes[0], Outcome::Accepted(it) if it[0].is_ok()));
        for to in to {
            let expected = self.expected.entry((home, *to)).or_default();
            expected.push(text.clone());
        }
    }

    /// Reads the batch after the last position that the relay knows.
    fn read_batch(&mut self, home: usize, to: usize) {
        let after = self.taken.get(&(home, to)).copied().unwrap_or(0);
        let group = &self.groups[home];
        if let Some(batch) = group
            .machine
            .next_outbox_batch(group_id(to), after)
            .unwrap()
        {
            let texts = batch.payloads.iter().map(|place| group.text(*place).into());
            let texts = texts.collect();
            self.batches.insert((home, to), (batch, texts));
        }
    }

    fn deliver(&mut self, home: usize, to: usize) {
        let Some((batch, payloads)) = self.batches.get(&(home, to)).cloned() else {
            return;
        };
        let last = batch.last();
        let command = Command::Deliver(batch.deliver);
        let proposal = Proposal { command, payloads };
        let at = Timestamp(self.published);
        match self.groups[to].apply(at, &[proposal]).outcomes[0] {
            Outcome::Carried(taken) => {
                assert!(taken >= last, "no carrier leaves a gap");
                self.taken.insert((home, to), taken);
            }
            ref other => panic!("{other:?}"),
        }
    }

    fn confirm(&mut self, home: usize, to: usize) {
        if let Some(upto) = self.taken.get(&(home, to)) {
            let delivered = Delivered {
                to: group_id(to),
                last_sequence: *upto,
            };
            self.groups[home].run(Timestamp(1), Command::Delivered(delivered));
        }
    }

    /// Checks that a queue holds exactly the events that each group accepted for it, in order.
    fn check(&self, to: usize) {
        let query = Query::Peek {
            queue: queue_id(to),
            states: States {
                ready: true,
                delayed: true,
                leased: true,
            },
            after: None,
            limit: 1_000,
        };
        let group = &self.groups[to];
        let QueryResponse::Peeked(entries) = group.machine.query(&query).unwrap() else {
            panic!("entries");
        };
        let text = |entry: &PeekedEntry| group.text(entry.payload);
        let found: Vec<_> = entries.iter().map(text).collect();
        let mut expected = 0;
        for home in 0..GROUPS {
            let from_home = self.expected.get(&(home, to)).cloned().unwrap_or_default();
            let own: Vec<_> = found
                .iter()
                .filter(|text| from_home.contains(text))
                .collect();
            assert!(
                own.into_iter().eq(&from_home),
                "{found:?}, not {from_home:?}"
            );
            expected += from_home.len();
        }
        assert_eq!(found.len(), expected);
    }
}

proptest! {
    #[test]
    fn every_delivery_arrives_once_and_in_order(commands in vec(command(), 1..60)) {
        let mut run = Run::new();
        for command in commands {
            run.step(command);
        }
        for home in 0..GROUPS {
            for to in 0..GROUPS {
                for _ in 0..2 {
                    run.read_batch(home, to);
                    run.deliver(home, to);
                }
                run.confirm(home, to);
                prop_assert_eq!(run.groups[home].machine.outbox(group_id(to)).rows(), 0);
            }
        }
        for to in 0..GROUPS {
            run.check(to);
        }
    }
}
