//! Topics in all groups deliver to a queue that moves, with its dead-letter queue, at random
//! moments. Each event becomes exactly one entry, and is never received after its ack.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_machine::OutboxBatch;
use millrace_model::config::queue::DeadLetter;
use millrace_model::log::command::{
    CatalogCommand, Delivered, Delivery, EventOptions, Expect, Publish, Receive, RemoteTargets,
    Routed, Settle, SettleVerb,
};
use millrace_model::{
    Command, GroupId, Name, Outcome, Proposal, QueueConfig, QueueId, Receipt, Refusal, Revision,
    TopicId,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::move_groups::Groups;

const GROUPS: u32 = 3;
const DEAD: QueueId = QueueId(1);
const WORK: QueueId = QueueId(2);

#[derive(Clone, Copy, Debug)]
enum Op {
    Wait(u64),
    /// Publishes in a group.
    Publish(u32),
    /// A relay reads a batch from one group's outbox for another. The next two steps deliver that
    /// batch and confirm it.
    Read(u32, u32),
    Deliver(u32, u32),
    Confirm(u32, u32),
    Receive(bool, u32),
    /// Acks or nacks one of the last receipts.
    Settle(bool, usize),
    Move(u32),
    Adopt(u32),
    HandOver(bool, usize, bool),
    Forget,
    Reopen(u32),
    Lag(bool),
}

fn command() -> impl Strategy<Value = Op> {
    let group = || 1..=GROUPS;
    prop_oneof![
        3 => (0..2_000_u64).prop_map(Op::Wait),
        12 => group().prop_map(Op::Publish),
        10 => (group(), group()).prop_map(|(home, to)| Op::Read(home, to)),
        10 => (group(), group()).prop_map(|(home, to)| Op::Deliver(home, to)),
        6 => (group(), group()).prop_map(|(home, to)| Op::Confirm(home, to)),
        8 => (prop::bool::weighted(0.2), 1..4_u32).prop_map(|(dead, max)| Op::Receive(dead, max)),
        8 => (any::<bool>(), 0..8_usize).prop_map(|(ack, which)| Op::Settle(ack, which)),
        3 => group().prop_map(Op::Move),
        14 => group().prop_map(Op::Adopt),
        16 => (prop::bool::weighted(0.3), 1..4_usize, prop::bool::weighted(0.2))
            .prop_map(|(dead, max, again)| Op::HandOver(dead, max, again)),
        1 => Just(Op::Forget),
        1 => group().prop_map(Op::Reopen),
        1 => any::<bool>().prop_map(Op::Lag),
    ]
}

fn name(queue: QueueId) -> Name {
    Name::new(if queue == DEAD { "dead" } else { "work" }).unwrap()
}

fn which(is_dead: bool) -> QueueId {
    if is_dead { DEAD } else { WORK }
}

struct Run {
    all: Groups,
    batches: BTreeMap<(u32, u32), (OutboxBatch, Vec<Bytes>)>,
    taken: BTreeMap<(u32, u32), u64>,
    published: u64,
    accepted: BTreeSet<String>,
    acked: BTreeSet<String>,
    receipts: Vec<(Receipt, String)>,
    nonce: u64,
}

impl Run {
    fn new() -> Self {
        let mut all = Groups::new(GROUPS);
        let dead_letter = DeadLetter {
            queue: name(DEAD),
            max_receives: 2,
            expired: false,
        };
        for (queue, dead_letter) in [(DEAD, None), (WORK, Some(dead_letter))] {
            let config = QueueConfig {
                visibility_seconds: 2,
                retention_seconds: None,
                dead_letter,
                ..QueueConfig::default()
            };
            all.change(CatalogCommand::PutQueue {
                name: name(queue),
                config,
                group: GroupId(1),
                among: vec![],
                expect: Expect::Any,
            });
        }
        (1..=GROUPS).for_each(|group| all.adopt(group));
        all.before = all.meta.machine.catalog();
        Self {
            all,
            batches: BTreeMap::new(),
            taken: BTreeMap::new(),
            published: 0,
            accepted: BTreeSet::new(),
            acked: BTreeSet::new(),
            receipts: vec![],
            nonce: 0,
        }
    }

    fn step(&mut self, step: Op) {
        match step {
            Op::Wait(ms) => self.all.at = self.all.at.plus_ms(ms),
            Op::Publish(home) => self.publish(home),
            Op::Read(home, to) => self.read_batch(home, to),
            Op::Deliver(home, to) => self.deliver(home, to),
            Op::Confirm(home, to) => self.confirm(home, to),
            Op::Receive(dead, max) => drop(self.receive(which(dead), max)),
            Op::Settle(is_ack, at) => self.settle(is_ack, at),
            Op::Move(to) => {
                let (name, to) = (name(WORK), GroupId(to));
                self.all.change(CatalogCommand::MoveQueue { name, to });
            }
            Op::Adopt(group) => self.all.adopt(group),
            Op::HandOver(dead, max, again) => self.all.hand_over(which(dead), max, again),
            Op::Forget => self.all.taken.clear(),
            Op::Reopen(group) => self.all.groups.get_mut(&GroupId(group)).unwrap().reopen(),
            Op::Lag(lags) => self.all.lags = lags,
        }
        self.all.tick();
    }

    /// Publishes with a plan for the possibly outdated catalog. A stale plan is not retried.
    fn publish(&mut self, home: u32) {
        self.published += 1;
        let text = format!("event {}", self.published);
        let catalog = self.all.catalog();
        let delivery = Delivery {
            queue: WORK,
            payload: 0,
            delay_ms: None,
            marks: millrace_model::EntryMetadata::default(),
            partition: None,
        };
        let to = catalog.placement.queue(WORK);
        let away = (to != GroupId(home)).then_some((WORK, to));
        let command = Command::Publish(Publish {
            topic: TopicId(home),
            revision: catalog.revision,
            since: Revision(0),
            elsewhere: RemoteTargets {
                queues: away.into_iter().collect(),
                subscriptions: vec![],
            },
            deduplication: None,
            events: vec![Routed {
                is_tried: false,
                payloads: 1,
                deliveries: vec![delivery],
                parked: vec![],
                options: EventOptions::default(),
                id_crc: [0; 4],
                decisions: vec![],
            }],
        });
        let payloads = vec![text.clone().into()];
        let group = self.all.groups.get_mut(&GroupId(home)).unwrap();
        let applied = group.apply(self.all.at, &[Proposal { command, payloads }]);
        match &applied.outcomes[0] {
            Outcome::Accepted(events) if events[0].is_ok() => {
                self.accepted.insert(text);
            }
            Outcome::Refused(Refusal::StalePlan(_)) => {}
            other => panic!("{other:?}"),
        }
    }

    fn read_batch(&mut self, home: u32, to: u32) {
        let after = self.taken.get(&(home, to)).copied().unwrap_or(0);
        let group = &self.all.groups[&GroupId(home)];
        if let Some(batch) = group.machine.next_outbox_batch(GroupId(to), after).unwrap() {
            let texts = batch.payloads.iter().map(|place| group.text(*place).into());
            let texts = texts.collect();
            self.batches.insert((home, to), (batch, texts));
        }
    }

    fn deliver(&mut self, home: u32, to: u32) {
        let Some((batch, payloads)) = self.batches.get(&(home, to)).cloned() else {
            return;
        };
        let command = Command::Deliver(batch.deliver);
        let group = self.all.groups.get_mut(&GroupId(to)).unwrap();
        let proposal = Proposal { command, payloads };
        match group.apply(self.all.at, &[proposal]).outcomes[0] {
            Outcome::Carried(taken) => {
                self.taken.insert((home, to), taken);
            }
            Outcome::Refused(Refusal::StalePlan(_)) => {}
            ref other => panic!("{other:?}"),
        }
    }

    fn confirm(&mut self, home: u32, to: u32) {
        if let Some(last_sequence) = self.taken.get(&(home, to)).copied() {
            let to = GroupId(to);
            let group = self.all.groups.get_mut(&GroupId(home)).unwrap();
            let delivered = Command::Delivered(Delivered { to, last_sequence });
            group.run(self.all.at, delivered);
        }
    }

    /// Returns a queue's group according to the catalog.
    fn group(&mut self, queue: QueueId) -> GroupId {
        self.all.catalog().queues[&name(queue)].group
    }

    /// Returns the number of messages received.
    fn receive(&mut self, queue: QueueId, max: u32) -> usize {
        self.nonce += 1;
        let receive = Command::Receive(Receive {
            queue,
            max,
            visibility_ms: None,
            nonce: self.nonce,
            max_per_key: None,
        });
        let id = self.group(queue);
        let group = self.all.groups.get_mut(&id).unwrap();
        let Outcome::Received(leases) = group.run(self.all.at, receive) else {
            return 0;
        };
        for lease in &leases {
            let text = group.text(lease.payload);
            assert!(self.accepted.contains(&text), "{text} was never accepted");
            assert!(!self.acked.contains(&text), "{text} comes after its ack");
            self.receipts.push((lease.receipt, text));
        }
        leases.len()
    }

    fn settle(&mut self, is_ack: bool, at: usize) {
        let Some((receipt, text)) = self.receipts.iter().rev().nth(at).cloned() else {
            return;
        };
        let queue = receipt.queue;
        let verb = if is_ack {
            SettleVerb::Ack
        } else {
            SettleVerb::Nack { delay_ms: Some(0) }
        };
        let command = Command::Settle(Settle::all(queue, [receipt], verb));
        let id = self.group(queue);
        let group = self.all.groups.get_mut(&id).unwrap();
        if let Outcome::Settled(settled) = group.run(self.all.at, command)
            && is_ack
            && settled.done == 1
        {
            assert!(self.acked.insert(text), "acked once");
        }
    }

    /// Completes all moves and deliveries, and consumes the remaining messages.
    fn end(&mut self) {
        self.all.lags = false;
        self.all.taken.clear();
        for _ in 0..60 {
            (1..=GROUPS).for_each(|group| self.all.adopt(group));
            for queue in [DEAD, WORK] {
                self.all.hand_over(queue, 100, false);
            }
            for home in 1..=GROUPS {
                for to in 1..=GROUPS {
                    self.read_batch(home, to);
                    self.deliver(home, to);
                    self.confirm(home, to);
                }
            }
            self.all.tick();
        }
        let catalog = self.all.meta.machine.catalog();
        assert!(catalog.queues.values().all(|queue| queue.moving.is_none()));
        for group in self.all.groups.values() {
            let mut boxes = group.machine.outboxes();
            assert!(
                boxes.all(|(_, outbox)| outbox.rows() == 0),
                "all is carried"
            );
            let dropped: u64 = group
                .machine
                .dropped_deliveries()
                .map(|(_, count)| count)
                .sum();
            assert_eq!(dropped, 0);
        }
        // Let the earlier leases expire.
        self.all.at = self.all.at.plus_ms(60_000);
        self.all.tick();
        for queue in [WORK, DEAD] {
            let mut got = 0;
            loop {
                let before = self.receipts.len();
                if self.receive(queue, 1_000) == 0 {
                    break;
                }
                got += self.receipts.len() - before;
                assert!(got <= self.accepted.len(), "no entry is doubled");
                for at in 0..self.receipts.len() - before {
                    self.settle(true, at);
                }
            }
        }
        assert_eq!(self.acked, self.accepted, "all of them, each acked once");
    }
}

proptest! {
    #[test]
    fn events_reach_a_queue_that_moves_once(steps in vec(command(), 1..200)) {
        let mut run = Run::new();
        for step in steps {
            run.step(step);
        }
        run.end();
        crate::salvage::check_cuts(&run.all);
    }
}
