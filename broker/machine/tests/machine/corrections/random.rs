//! Mixes corrections with all else that happens to a FIFO queue, in its topic's group or another.
//!
//! The test plans its corrections as the service does: from a look at the queue, which is outdated
//! by the time of the commit.

mod messages;
mod steps;

use std::collections::{BTreeMap, BTreeSet};

use millrace_machine::{Machine, MemoryTables};
use millrace_model::log::command::{OutboxItem, OutboxTarget};
use millrace_model::log::outcome::CorrectionResult;
use millrace_model::log::query::PeekedEntry;
use millrace_model::{
    GroupId, Lane, Origin, Outcome, Proposal, Query, Receipt, Timestamp, TopicId,
};
use proptest::collection::vec;
use proptest::prelude::*;

use self::messages::{Correction, Message, Messages};
use self::steps::{Op, Shape, Step, step};
use super::{QUEUE, TOPIC_GROUP, adopt_all, apply, carry, change, cluster, peek, proposal, run};
use crate::move_groups::Groups;
use crate::world::Group;

struct Event {
    key: u64,
    accepted_at: Timestamp,
    /// The text of its latest message, if it has had one.
    text: Option<String>,
}

/// What the test must learn from the outcome of a command.
enum Intent {
    /// The text, and whether the event has a message.
    Publish(String, Shape, bool),
    Send(String, Shape),
    Receive,
    Ack(String),
    /// The text of the purged message, unless all are purged.
    Purge(Option<String>),
    Correct(Vec<Correction>),
    Nothing,
}

struct Run {
    all: Groups,
    /// The group that gets the commands for the queue. It changes when a move has ended.
    home: GroupId,
    events: Vec<Event>,
    messages: Messages,
    receipts: Vec<(Receipt, String)>,
    planned: Option<(Proposal, Vec<Correction>)>,
    /// Makes texts and nonces unique.
    counter: u64,
}

impl Run {
    fn new(queue_group: u32) -> Self {
        Self {
            all: cluster(queue_group),
            home: GroupId(queue_group),
            events: vec![],
            messages: Messages::default(),
            receipts: vec![],
            planned: None,
            counter: 0,
        }
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Batch(ops) => self.batch(ops),
            Step::Plan(choices) => self.plan(choices),
            Step::Wait(ms) => self.all.at = self.all.at.plus_ms(*ms),
            Step::Carry(max) => self.carry(*max),
            Step::Move(to) => change(&mut self.all, &format!("move-queue work group={to}")),
            Step::HandOver(parts) => self.hand_over(*parts),
            Step::Reopen => self.all.groups.values_mut().for_each(Group::reopen),
        }

        let Some(entries) = self.entries() else {
            return;
        };
        let texts = Vec::from_iter(entries.iter().map(|(text, _)| text.clone()));
        self.messages.check_entries(&entries, self.all.at);
        if self.in_transit().is_empty() {
            self.messages.check_complete(&texts, self.all.at);
            self.messages.check_order(&texts);
        }
    }

    fn is_moving(&self) -> bool {
        self.all.catalog().queues["work"].moving.is_some()
    }

    /// Returns the queue's entries, unless it is moving.
    fn entries(&self) -> Option<Vec<(String, PeekedEntry)>> {
        if self.is_moving() {
            return None;
        }
        peek(&self.all.groups[&self.home], QUEUE)
    }

    fn in_transit(&self) -> Vec<OutboxItem> {
        let machines = self.all.groups.values().map(|group| &group.machine);
        let batches = machines.flat_map(|machine| {
            let outboxes = machine.outboxes();
            outboxes.filter_map(|(to, _)| machine.next_outbox_batch(to, 0).unwrap())
        });
        batches.flat_map(|batch| batch.deliver.items).collect()
    }

    fn has_order_in_transit(&self) -> bool {
        let items = self.in_transit();
        items
            .iter()
            .any(|item| matches!(item.to, OutboxTarget::Order(_)))
    }

    /// Returns the option that names the queue's group, unless that is the topic's.
    fn away(&self) -> String {
        match self.home {
            TOPIC_GROUP => String::new(),
            group => format!(" away=q1@{group}"),
        }
    }

    fn unique(&mut self, prefix: &str) -> String {
        self.counter += 1;
        format!("{prefix}{}", self.counter)
    }

    /// Returns the key and the expiry of a message as a line has them.
    fn marks(&self, shape: Shape) -> String {
        match shape.ttl_ms {
            Some(ms) => format!("%{}!{}", shape.key, self.all.at.plus_ms(ms).0),
            None => format!("%{}", shape.key),
        }
    }

    fn batch(&mut self, ops: &[Op]) {
        let mut batches = BTreeMap::<GroupId, Vec<_>>::new();
        for op in ops {
            if let Some((group, proposal, intent)) = self.prepare(op) {
                batches.entry(group).or_default().push((proposal, intent));
            }
        }

        for (group, commands) in batches {
            let (proposals, intents): (Vec<_>, Vec<_>) = commands.into_iter().unzip();
            let outcomes = apply(&mut self.all, group, &proposals);
            for (intent, outcome) in intents.into_iter().zip(outcomes) {
                self.learn(group, intent, outcome);
            }
        }
    }

    fn prepare(&mut self, op: &Op) -> Option<(GroupId, Proposal, Intent)> {
        let mut group = self.home;
        let (line, intent) = match *op {
            Op::Commit => {
                let (proposal, corrections) = self.planned.take()?;
                return Some((TOPIC_GROUP, proposal, Intent::Correct(corrections)));
            }
            Op::Publish(shape, is_routed) => {
                group = TOPIC_GROUP;
                let text = self.unique("published");
                let place = is_routed.then(|| format!("q1{}", self.marks(shape)));
                let event = format!("{text}+{}:{}", shape.delay_ms, place.unwrap_or_default());
                let line = format!("publish t1 {event}{}", self.away());
                (line, Intent::Publish(text, shape, is_routed))
            }
            Op::Send(shape) => {
                let text = self.unique("sent");
                let line = format!("send q1 {text}+{}{}", shape.delay_ms, self.marks(shape));
                (line, Intent::Send(text, shape))
            }
            Op::Receive(max, per_key) => {
                let nonce = self.unique("nonce=");
                let line = format!("receive q1 max={max} per_key={per_key} {nonce}");
                (line, Intent::Receive)
            }
            Op::Settle(choice, verb) => {
                let last_index = self.receipts.len().checked_sub(1)?;
                let (receipt, text) = self.receipts.remove(last_index.saturating_sub(choice));
                let line = format!("settle q1 {}:{verb}", receipt_word(receipt));
                let intent = if verb == "ack" {
                    Intent::Ack(text)
                } else {
                    Intent::Nothing
                };
                (line, intent)
            }
            Op::PurgeOne(choice) => {
                let (text, entry) = self.entries()?.into_iter().nth(choice)?;
                (
                    format!("purge q1 {}", entry.sequence),
                    Intent::Purge(Some(text)),
                )
            }
            Op::PurgeAll => ("purge q1".to_owned(), Intent::Purge(None)),
            Op::Tick => ("tick".to_owned(), Intent::Nothing),
        };
        Some((group, proposal(&self.all, group, &line), intent))
    }

    fn learn(&mut self, group: GroupId, intent: Intent, outcome: Outcome) {
        let now = self.all.at;
        match (intent, outcome) {
            // A move refuses commands, and makes plans stale.
            (Intent::Nothing, _) | (_, Outcome::Refused(_)) => {}
            (Intent::Publish(text, shape, is_routed), Outcome::Accepted(results)) => {
                let sequence = results[0].as_ref().unwrap().sequence;
                if is_routed {
                    let message = Message::new(shape, Some(origin(sequence)), now, now);
                    self.messages.add(&text, message);
                }
                self.events.push(Event {
                    key: shape.key,
                    accepted_at: now,
                    text: is_routed.then_some(text),
                });
            }
            (Intent::Send(text, shape), Outcome::Accepted(_)) => {
                self.messages
                    .add(&text, Message::new(shape, None, now, now));
            }
            (Intent::Receive, Outcome::Received(leases)) => {
                for lease in leases {
                    let text = self.all.groups[&group].text(lease.payload);
                    self.messages.note_lease(&text, now);
                    self.receipts.push((lease.receipt, text));
                }
            }
            (Intent::Ack(text), Outcome::Settled(settled)) => {
                if settled.done == 1 {
                    self.messages.note_ack(&text);
                }
            }
            (Intent::Purge(text), Outcome::Purged(_)) => self.messages.note_purge(text.as_deref()),
            (Intent::Correct(corrections), Outcome::Corrected(results)) => {
                self.learn_corrections(corrections, results);
            }
            (_, outcome) => panic!("{outcome:?}"),
        }
    }

    fn learn_corrections(&mut self, corrections: Vec<Correction>, results: Vec<CorrectionResult>) {
        assert_eq!(results.len(), corrections.len(), "{results:?}");
        let is_local = self.home == TOPIC_GROUP;
        if is_local {
            self.messages.exempt_leased();
        }

        for (correction, result) in corrections.into_iter().zip(results) {
            if result == CorrectionResult::Done {
                let index = correction.message.origin.unwrap().sequence as usize - 1;
                self.events[index].text = Some(correction.text.clone());
                self.messages.add_correction(correction, is_local);
            } else {
                assert_eq!(result, CorrectionResult::Consumed);
                assert!(is_local && correction.replaces.is_some());
            }
        }
    }

    /// Plans to replace the messages of some events, or to send them if they are not in the queue.
    fn plan(&mut self, choices: &[(usize, Shape)]) {
        let Some(entries) = self.entries() else {
            return;
        };
        let chosen = choices.iter().filter_map(|(back, shape)| {
            let index = self.events.len().checked_sub(1 + back)?;
            Some((index, *shape))
        });

        let mut line = format!("correct t1{}", self.away());
        let mut in_place = Vec::new();
        let mut later = BTreeSet::new();
        let mut corrections = Vec::new();
        for (index, shape) in BTreeMap::from_iter(chosen) {
            let text = self.unique("corrected");
            let event = &self.events[index];
            let sequence = index as u64 + 1;
            let shape = Shape {
                key: event.key,
                ..shape
            };
            line += &format!(
                " {sequence}:q1{}+{}={text}",
                self.marks(shape),
                shape.delay_ms
            );

            let wrong = entries
                .iter()
                .find(|(text, _)| Some(text) == event.text.as_ref());
            match wrong {
                Some((_, entry)) => in_place.push(format!("{sequence}:{}", entry.sequence)),
                None => later.extend(self.followers(&entries, sequence)),
            }
            corrections.push(Correction {
                text,
                message: Message::new(
                    shape,
                    Some(origin(sequence)),
                    event.accepted_at,
                    self.all.at,
                ),
                replaces: wrong.map(|(text, _)| text.clone()),
                may_miss: self.has_order_in_transit(),
            });
        }

        line += &format!(" in_place={}", in_place.join(","));
        if in_place.len() < corrections.len() {
            let later = Vec::from_iter(later.iter().map(u64::to_string)).join(",");
            let unread_from = entries.last().map_or(0, |(_, entry)| entry.sequence) + 1;
            line += &format!(" order=q1 later={later} from={unread_from}");
        }
        self.planned = Some((proposal(&self.all, TOPIC_GROUP, &line), corrections));
    }

    /// Returns the entries of an event's key, from the first that is later than the event.
    fn followers(&self, entries: &[(String, PeekedEntry)], sequence: u64) -> Vec<u64> {
        let event = &self.events[sequence as usize - 1];
        let of_key = entries
            .iter()
            .filter(|(text, _)| self.messages.lane(text) == Lane(event.key));
        let followers = of_key.skip_while(|(_, entry)| match entry.origin {
            Some(origin) => origin.sequence <= sequence,
            None => entry.enqueued_at < event.accepted_at,
        });
        followers.map(|(_, entry)| entry.sequence).collect()
    }

    fn carry(&mut self, max: usize) {
        if self.has_order_in_transit() {
            self.messages.exempt_leased();
        }
        for from in 1..=3 {
            for to in 1..=3 {
                carry(&mut self.all, GroupId(from), GroupId(to), max);
            }
        }
    }

    fn carry_all(&mut self) {
        for _ in 0..3 {
            self.carry(usize::MAX);
        }
        assert_eq!(self.in_transit(), []);
    }

    fn hand_over(&mut self, parts: usize) {
        for _ in 0..parts {
            if !self.is_moving() {
                return;
            }
            self.all.hand_over(QUEUE, 1, false);
            adopt_all(&mut self.all);

            // Otherwise events that go straight to the new group would overtake forwarded ones.
            if !self.is_moving() {
                self.carry_all();
                self.home = self.all.catalog().placement.queue(QUEUE);
            }
        }
    }

    /// Receives and acks all that is left, and checks it. Nothing may hold a payload in the end.
    fn drain(&mut self) {
        self.step(&Step::HandOver(1_000));
        self.carry_all();
        self.step(&Step::Wait(30_000));
        self.all.tick();

        let mut texts = Vec::new();
        self.receipts.clear();
        loop {
            self.batch(&[Op::Receive(100, 100)]);
            if self.receipts.is_empty() {
                break;
            }
            let (receipts, received): (Vec<_>, Vec<_>) = self.receipts.drain(..).unzip();
            let words = Vec::from_iter(receipts.into_iter().map(receipt_word));
            run(
                &mut self.all,
                self.home,
                &format!("ack q1 {}", words.join(" ")),
            );
            texts.extend(received);
        }
        self.messages.check_complete(&texts, self.all.at);
        self.messages.check_order(&texts);

        change(&mut self.all, "delete-topic orders");
        adopt_all(&mut self.all);
        self.all.tick();
        for group in self.all.groups.values() {
            assert_eq!(group.machine.tables().references(), &BTreeMap::new());
        }
    }
}

fn origin(sequence: u64) -> Origin {
    let topic = TopicId(1);
    Origin { topic, sequence }
}

fn receipt_word(receipt: Receipt) -> String {
    format!(
        "{}#{}/{}",
        receipt.sequence, receipt.receive_count, receipt.nonce
    )
}

/// Applies a log to a machine that never restarts, and to one that restarts before each batch.
fn check_restarts(group: &Group) {
    let mut running = Machine::open(group.id, MemoryTables::default()).unwrap();
    for (index, body) in &group.log {
        let mut restarted = Machine::open(group.id, running.tables().clone()).unwrap();
        let outcomes = running.apply(*index, body).unwrap().outcomes;
        assert_eq!(restarted.apply(*index, body).unwrap().outcomes, outcomes);
        assert_eq!(restarted.tables(), running.tables());

        let state = |machine: &Machine<MemoryTables>| {
            let counters = machine.query(&Query::Counters(QUEUE)).unwrap();
            (
                counters,
                machine.queue_stats(QUEUE),
                machine.receivable(QUEUE),
                machine.next_due(),
            )
        };
        assert_eq!(state(&restarted), state(&running), "after batch {index}");
    }
    assert_eq!(running.tables(), group.machine.tables());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 2))]

    #[test]
    fn corrections_keep_each_key_in_the_order_of_its_events(
        queue_group in 1..=2_u32,
        steps in vec(step(), 20..120),
    ) {
        let mut run = Run::new(queue_group);
        for step in &steps {
            run.step(step);
        }
        run.drain();
        run.all.groups.values().for_each(check_restarts);
    }
}
