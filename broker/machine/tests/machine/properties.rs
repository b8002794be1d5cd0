//! Compares the machine with the reference model on random commands, with random restarts.

mod events;

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_machine::{Machine, MemoryTables, Receivable};
use millrace_model::config::topic::Retention;
use millrace_model::log::command::{
    Adopt, CatalogUpdate, Deliver, Delivered, Discard, EndTransaction, OutboxItem, OutboxTarget,
    Park, Publish, Purge, Receive, ReceiveAfter, Redrive, RedriveParked, RedriveStep,
    RemoteTargets, Rewind, Send, Settle, SettleVerb, Settlement, StartRedrive, StopRedrive,
};
use millrace_model::log::query::{EventsWanted, States};
use millrace_model::{
    Batch, Command, EntryMetadata, Feature, FormatVersion, GroupId, Lane, Origin, Outcome,
    Proposal, Query, QueryResponse, QueueId, Receipt, Revision, Stamp, SubscriptionId, Timestamp,
    TopicId,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::naive::{Naive, carried, park_target};
use crate::steps::{
    Arriving, Config, Limits, Op, QUEUES, Step, deduplication, event_options, failing_step, kind,
    name, queue_config, step, transaction,
};
use crate::world::Group;

/// The remote queues, in the slots after the local ones.
const FAR_QUEUES: [(QueueId, GroupId); 2] = [
    (QueueId(1_000_001), GroupId(2)),
    (QueueId(1_000_002), GroupId(3)),
];

/// The remote subscription, in the slot after the local ones.
const FAR_LIST: (SubscriptionId, GroupId) = (SubscriptionId(1_000_003), GroupId(2));

/// The topic of the events that come from other groups.
const FAR_TOPIC: TopicId = TopicId(1_000_004);

/// The machine, the model, and the state of their clients.
struct Run {
    group: Group,
    naive: Naive,
    format: FormatVersion,
    at: Timestamp,
    revision: u64,
    nonce: u64,
    receipts: Vec<Receipt>,
    /// The last sequence that was applied from each group.
    taken: BTreeMap<GroupId, u64>,
    /// The current id of each slot. A deleted queue is recreated with a new id.
    queues: BTreeMap<u32, QueueId>,
    subscriptions: BTreeMap<u32, SubscriptionId>,
    /// The settings of each slot.
    configs: BTreeMap<u32, Config>,
    limits: BTreeMap<u32, Limits>,
}

impl Run {
    fn new(version: FormatVersion) -> Self {
        let mut run = Self {
            group: Group::new(GroupId::DATA),
            naive: Naive::default(),
            format: version,
            at: Timestamp(1_000_000),
            revision: 0,
            nonce: 0,
            receipts: vec![],
            taken: BTreeMap::new(),
            configs: BTreeMap::new(),
            limits: BTreeMap::new(),
            queues: (1..=QUEUES).map(|slot| (slot, QueueId(slot))).collect(),
            subscriptions: (1..3).map(|slot| (slot, SubscriptionId(slot))).collect(),
        };
        let format = run.adopt(CatalogUpdate::Format { version });
        run.apply(&[Proposal::bare(format)]);
        let all = (1..=QUEUES).map(|queue| Op::Configure(queue, (0, Some(80), None, None, vec![])));
        run.step(Step::Batch(all.collect()));
        run
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Wait(ms) => self.at = self.at.plus_ms(ms),
            Step::Reopen => self.group.reopen(),
            Step::Batch(commands) => {
                let proposals = commands.into_iter().map(|command| self.proposal(command));
                let proposals: Vec<_> = proposals.collect();
                self.apply(&proposals);
                self.compare();
            }
        }
    }

    fn apply(&mut self, proposals: &[Proposal]) {
        let index = self.group.log.len() as u64 + 1;
        let applied = self.group.apply(self.at, proposals);
        let (batch, start) = Batch::decode(&self.group.log[&index]).unwrap();
        let mut places = batch.payloads(index, start);
        for (item, outcome) in batch.items.iter().zip(applied.outcomes) {
            let own = places.by_ref().take(item.payload_lens.len());
            let places: Vec<_> = own.collect();
            let expected = self.naive.run(self.at, &item.command, &places);
            if let Outcome::Received(leases) = &outcome {
                self.receipts
                    .extend(leases.iter().map(|lease| lease.receipt));
            }
            if let (Command::Deliver(deliver), Outcome::Carried(last)) = (&item.command, &outcome) {
                self.taken.insert(deliver.source, *last);
            }
            // The model does not predict the work of a tick.
            if !matches!(outcome, Outcome::Ticked { .. } | Outcome::GaveWay(_)) {
                assert_eq!(outcome, expected, "{:?}", item.command);
            }
        }
    }

    /// Asserts that all queries give the same results as the model.
    fn compare(&mut self) {
        self.compare_topics();
        let machine = &self.group.machine;
        let all = States {
            ready: true,
            delayed: true,
            leased: true,
        };
        let queues = self.naive.peek();
        let ready: BTreeMap<_, _> = machine.queues_receivable().into_iter().collect();
        assert!(ready.keys().eq(queues.keys()));
        for (queue, entries) in queues {
            let query = Query::Peek {
                queue,
                states: all,
                after: None,
                limit: 1_000,
            };
            assert_eq!(
                machine.query(&query).unwrap(),
                QueryResponse::Peeked(entries)
            );
            assert_eq!(
                machine.receivable(queue).map(Receivable::count),
                Some(self.naive.receivable(queue))
            );
            self.naive.check_stats(machine, queue);
        }
        for group in [GroupId(2), GroupId(3)] {
            let (first, waiting) = self.naive.waiting(group);
            let batch = machine.next_outbox_batch(group, 0).unwrap();
            let is_same = batch
                .as_ref()
                .is_none_or(|batch| batch.deliver.first == first);
            assert!(is_same, "{batch:?}");
            assert_eq!(carried(batch), waiting);
        }
        for subscription in self.subscriptions.values().copied() {
            let query = Query::Parked {
                subscription,
                after: None,
                limit: 1_000,
            };
            let parked = QueryResponse::Parked(self.naive.parked(subscription));
            assert_eq!(machine.query(&query).unwrap(), parked);
        }
        if machine.next_due().is_none_or(|due| due > self.at) {
            assert_eq!(machine.tables().references(), &self.naive.references());
        }
    }

    /// Compares the retained events, statistics and decisions of each topic.
    fn compare_topics(&mut self) {
        let machine = &self.group.machine;
        let is_idle = machine.next_due().is_none_or(|due| due > self.at);
        for topic in [TopicId(1), TopicId(2)] {
            let query = Query::Events {
                topic,
                wanted: EventsWanted::From(0),
                limit: 1_000,
            };
            let QueryResponse::Events(kept) = machine.query(&query).unwrap() else {
                panic!("a topic has events");
            };
            self.naive.follow_topic(topic, &kept, is_idle);
            self.naive.check_totals(machine, topic);
            for event in &kept.events {
                self.naive.check_decisions(machine, topic, event);
            }
        }
    }

    fn proposal(&mut self, command: Op) -> Proposal {
        let mut payloads = vec![];
        let command = match command {
            Op::Configure(queue, config) => self.configure(queue, config),
            Op::Limit(queue, limits) => {
                if self.format.has(Feature::FlowControl) {
                    self.limits.insert(queue, limits);
                }
                self.configure(queue, self.configs[&queue].clone())
            }
            Op::Delete(queue) => {
                let id = self.queues[&queue];
                self.queues.insert(queue, QueueId(id.0 + QUEUES));
                self.adopt(CatalogUpdate::QueueDeleted { id })
            }
            Op::Forget(subscription) => {
                let id = self.subscriptions[&subscription];
                let next = SubscriptionId(id.0 + 2);
                self.subscriptions.insert(subscription, next);
                self.adopt(CatalogUpdate::SubscriptionDeleted { id })
            }
            Op::Keep(topic, ms, bytes) => self.adopt(CatalogUpdate::SetTopicRetention {
                id: TopicId(topic),
                retention: Retention { ms, bytes },
            }),
            Op::Publish(topic, events, key, old) => Command::Publish(Publish {
                topic: TopicId(topic),
                revision: Revision(self.revision - u64::from(old)),
                since: Revision(0),
                elsewhere: elsewhere(),
                deduplication: key.map(deduplication),
                events: events
                    .iter()
                    .map(|event| self.routed(event, &mut payloads))
                    .collect(),
            }),
            Op::Send(queue, events, key) => {
                payloads = vec![Bytes::from_static(b"sent"); events.len()];
                Command::Send(Send {
                    queue: self.queues[&queue],
                    deduplication: key.map(deduplication),
                    marks: (0..events.len() as u64).map(|at| self.marks(at)).collect(),
                    events: events.into_iter().map(event_options).collect(),
                    partitions: None,
                })
            }
            Op::RedriveParked(subscription, events) => Command::RedriveParked(RedriveParked {
                subscription: self.subscriptions[&subscription],
                revision: Revision(self.revision),
                since: Revision(0),
                elsewhere: elsewhere(),
                events: events
                    .iter()
                    .map(|(sequence, event)| {
                        let subscription = self.subscriptions[&subscription];
                        self.replanned(subscription, *sequence, event, &mut payloads)
                    })
                    .collect(),
                step: None,
            }),
            Op::EndTransaction(queue, sequence, events) => {
                Command::EndTransaction(EndTransaction {
                    queue: self.queues[&queue],
                    sequence,
                    once: transaction(sequence, !events.is_empty()),
                    revision: Revision(self.revision),
                    since: Revision(0),
                    elsewhere: elsewhere(),
                    events: self.concluded(&events, &mut payloads),
                })
            }
            Op::Deliver(from, at, items, is_new) => {
                payloads = vec![Bytes::from_static(b"carried"); items.len()];
                self.deliver(GroupId(from), at, &items, is_new)
            }
            Op::Delivered(to, count) => Command::Delivered(Delivered {
                to: GroupId(to),
                last_sequence: self.naive.waiting(GroupId(to)).0 - 1 + count,
            }),
            other => self.bare(other),
        };
        Proposal { command, payloads }
    }

    fn bare(&mut self, command: Op) -> Command {
        match command {
            Op::Receive(queue, max, visibility_ms, attempt) => {
                self.nonce += 1;
                self.receive(Receive {
                    queue: self.queues[&queue],
                    max,
                    visibility_ms,
                    nonce: attempt.map_or(self.nonce, |it| Receive::AGAIN | it),
                    max_per_key: Some(self.nonce as u32 % 3)
                        .filter(|it| *it > 0 && self.format.has(Feature::FlowControl)),
                })
            }
            Op::Settle(queue, items) => Command::Settle(Settle {
                queue: self.queues[&queue],
                items: self.settlements(queue, &items),
                reason: Some("as asked".to_owned()),
                is_late: items.len() % 3 == 0,
            }),
            Op::Purge(queue, sequence) => Command::Purge(Purge {
                sequence,
                queue: self.queues[&queue],
            }),
            Op::Discard(subscription, sequence) => Command::Discard(Discard {
                subscription: self.subscriptions[&subscription],
                sequence,
            }),
            Op::Redrive(queue, to, max) => self.redrive(Redrive {
                queue: self.queues[&queue],
                to: to.map(|to| self.queue(to)),
                group: to.and_then(|to| elsewhere().queue(self.queue(to))),
                revision: Revision(self.revision),
                max,
            }),
            Op::Rewind(queue, ago, from) => Command::Rewind(Rewind {
                queue: self.queues[&queue],
                since: Timestamp(self.at.0 - ago),
                from,
                until: None,
                before: None,
            }),
            Op::StartRedrive(queue, to, per_second) => Command::StartRedrive(StartRedrive {
                queue: self.queues[&queue],
                to: to.map(|to| (self.queues[&to], name(to))),
                per_second,
                max: per_second.map(u64::from),
            }),
            Op::StopRedrive(queue, id) => Command::StopRedrive(StopRedrive {
                queue: self.queues[&queue],
                id,
            }),
            Op::GiveWay(bytes) => Command::GiveWay { bytes },
            _ => Command::Tick,
        }
    }

    /// The command of format 1 may still be in flight after an upgrade.
    fn redrive(&self, redrive: Redrive) -> Command {
        if !self.format.has(Feature::RedriveCursor) || self.nonce.is_multiple_of(5) {
            return redrive.into();
        }
        let cursor = None;
        RedriveStep { redrive, cursor }.into()
    }

    /// Makes some receives start after an entry that was received before.
    fn receive(&self, receive: Receive) -> Command {
        let mut own = self.receipts.iter().filter(|it| it.queue == receive.queue);
        let earlier = own.nth_back(self.nonce as usize % 5);
        match earlier.filter(|_| self.nonce.is_multiple_of(2)) {
            Some(&Receipt {
                sequence: after, ..
            }) => ReceiveAfter { after, receive }.into(),
            None => receive.into(),
        }
    }

    /// Returns the local or remote queue of a slot.
    fn queue(&self, slot: u32) -> QueueId {
        let far = slot
            .checked_sub(QUEUES + 1)
            .map(|at| FAR_QUEUES[at as usize]);
        far.map_or_else(|| self.queues[&slot], |(id, _)| id)
    }

    /// Returns pseudo-random marks: one of a few lanes, and sometimes an expiry time.
    fn marks(&self, at: u64) -> EntryMetadata {
        let any = self.at.0 + self.group.log.len() as u64 + at / 2;
        let expires_at = self.at.plus_ms(any % 7 * 1_000);
        EntryMetadata {
            lane: Some(Lane(any % 3)),
            expires_at: any.is_multiple_of(5).then_some(expires_at),
            stamp: [Stamp::None, Stamp::Random(any)][any as usize % 2],
            origin: None,
        }
    }

    /// Returns the local or remote subscription of a slot.
    fn subscription(&self, slot: u32) -> SubscriptionId {
        let own = self.subscriptions.get(&slot).copied();
        own.unwrap_or(FAR_LIST.0)
    }

    /// Builds deliveries from another group, which may repeat earlier ones or follow a gap.
    fn deliver(&self, source: GroupId, at: u64, items: &[Arriving], is_new: bool) -> Command {
        let last = self.taken.get(&source).copied().unwrap_or(0);
        let items = (0..)
            .zip(items)
            .map(|(ordinal, item)| self.arriving(ordinal, item));
        Command::Deliver(Deliver {
            source,
            first: (last + at).saturating_sub(1).max(1),
            revision: Revision(self.revision + u64::from(is_new)),
            items: items.collect(),
            sent_at: None,
        })
    }

    /// Builds an item from another group. From format 7, most have an origin there.
    fn arriving(
        &self,
        ordinal: u32,
        &(is_for_queue, slot, delay_ms, late): &Arriving,
    ) -> OutboxItem {
        let has_origin = self.format.has(Feature::Repairs) && late % 4 < 3;
        let origin = has_origin.then_some(Origin {
            topic: FAR_TOPIC,
            sequence: 10 * self.group.log.len() as u64 + u64::from(ordinal),
        });

        let to = if is_for_queue {
            let marks = EntryMetadata {
                origin,
                ..self.marks(ordinal.into())
            };
            OutboxTarget::Queue {
                queue: self.queue(slot),
                delay_ms,
                marks,
            }
        } else {
            let park = Park {
                subscription: self.subscription(slot % 3 + 1),
                payload: 0,
                code: "paused".to_owned(),
                detail: format!("after {late}"),
                plugin: None,
                fuel: 0,
            };
            park_target(park, origin)
        };
        OutboxItem {
            payload: ordinal,
            accepted_at: Timestamp(self.at.0 + 100 - (late + 100).min(self.at.0)),
            to,
        }
    }

    /// Picks recent receipts of a queue, and sometimes one of another queue.
    fn settlements(&self, queue: u32, chosen: &[(usize, SettleVerb)]) -> Vec<Settlement> {
        let queue = self.queues[&queue];
        let own = |receipt: &&Receipt| receipt.queue == queue;
        let own: Vec<_> = self.receipts.iter().filter(own).rev().copied().collect();
        let chosen = chosen.iter().filter_map(|(chosen, verb)| {
            let from = if chosen % 20 == 0 {
                &self.receipts
            } else {
                &own
            };
            let receipt = *from.get(chosen % from.len().clamp(1, 12))?;
            let verb = *verb;
            Some(Settlement { receipt, verb })
        });
        chosen.collect()
    }

    fn configure(&mut self, queue: u32, config: Config) -> Command {
        self.configs.insert(queue, config.clone());
        let (delay, retention, max, dead, retries) = config;
        let dead = dead.filter(|(dead, _)| *dead != queue);
        let named = dead.map(|(dead, max_receives)| (name(dead), max_receives));
        let mut config = queue_config(kind(queue), (delay, retention, max, retries), named);
        self.limits.entry(queue).or_default().set(&mut config);
        self.adopt(CatalogUpdate::Queue {
            id: self.queues[&queue],
            name: name(queue),
            config,
            dead_letter: dead.map(|(dead, _)| self.queues[&dead]),
            partition: None,
        })
    }

    fn adopt(&mut self, change: CatalogUpdate) -> Command {
        self.revision += 1;
        Command::Adopt(Adopt {
            revision: Revision(self.revision),
            after: Revision(self.revision - 1),
            changes: vec![change],
        })
    }
}

/// Returns the remote destinations.
fn elsewhere() -> RemoteTargets {
    RemoteTargets {
        queues: FAR_QUEUES.to_vec(),
        subscriptions: vec![FAR_LIST],
    }
}

fn compare(format: FormatVersion, steps: Vec<Step>) {
    let mut run = Run::new(format);
    for step in steps {
        run.step(step);
    }
    // The same batches must give the same rows without any restart.
    let mut again = Machine::open(GroupId::DATA, MemoryTables::default()).unwrap();
    for (index, body) in &run.group.log {
        again.apply(*index, body).unwrap();
    }
    assert_eq!(again.tables(), run.group.machine.tables());
    assert_eq!(again.digest().unwrap(), run.group.machine.digest().unwrap());
}

#[test]
fn a_redrive_into_a_full_queue_matches_the_model_at_every_format() {
    let send = |queue, count| Op::Send(queue, vec![(None, None); count], None);
    let drops_beyond_two = (0, None, Some(2), None, vec![]);
    let ops = [
        Op::Configure(4, drops_beyond_two),
        send(4, 2),
        send(2, 1),
        Op::Redrive(2, Some(4), 1),
        Op::Redrive(2, Some(4), 1),
    ];

    for format in FormatVersion::MIN.0..=FormatVersion::MAX.0 {
        let steps = ops.iter().map(|op| Step::Batch(vec![op.clone()]));
        compare(FormatVersion(format), steps.collect());
    }
}

proptest! {
    #[test]
    fn the_machine_does_what_the_naive_model_does(
        format in FormatVersion::MIN.0..=FormatVersion::MAX.0,
        steps in vec(step(), 1..80),
    ) {
        compare(FormatVersion(format), steps);
    }

    #[test]
    fn messages_that_keep_failing_are_received_as_in_the_model(
        steps in (1..=QUEUES).prop_flat_map(|queue| vec(failing_step(queue), 1..80)),
    ) {
        compare(FormatVersion::MAX, steps);
    }
}
