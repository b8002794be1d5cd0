//! Checks each received message, and records it in the history.

use std::collections::BTreeMap;
use std::sync::Weak;

use millrace_model::Receipt;
use millrace_model::ports::LeasedEvent;
use millrace_model::{ReplicatedLog, messaging::partition};
use millrace_store::simulation;
use millrace_tests::{Fact, History};

use crate::planted_faults::Plant;
use crate::publisher::key_of;
use crate::resources::{
    AGAIN, COUNTED, DEAD, DEATHS, FOUR, JOBS, RECEIVES_MAX, REFUSED, THREE, TIMES,
};
use crate::scene::{Front, Held, SimulationState};

impl SimulationState {
    /// Checks and records a message that `node` received from `queue`, in a request that began at
    /// `asked_at`.
    pub(crate) fn received(&self, node: u64, queue: &str, message: &LeasedEvent, asked_at: u64) {
        self.check_lease(queue, message);
        self.check_dead_letter(queue, message);
        let id = id(&message.event);
        match queue {
            THREE => self.check_lane(&id, message),
            // These queues alternate between keys, so they have no total order.
            REFUSED | JOBS => {}
            _ => self.check_order(queue, message, asked_at),
        }

        let digest = History::digest(&message.event);
        if queue == TIMES {
            self.times.borrow_mut().entry(id.clone()).or_insert(digest);
        }
        if queue == COUNTED {
            self.note_output(&message.event);
        }
        let sequence = message.lease.receipt.sequence;
        self.check_number(queue, sequence, &id);
        self.log(format!(
            "node {node}: received {id} as {sequence} of {queue}"
        ));
        self.history.record(Fact::Delivered {
            queue: queue.to_owned(),
            id: id.clone(),
            sequence,
            digest,
            asked_at,
        });

        let left: &[&str] = match queue {
            DEAD => &[FOUR],
            AGAIN => &[FOUR, DEAD],
            _ => &[],
        };
        let answered_at = self.history.tick();
        for from in left {
            self.history.record(Fact::Moved {
                id: id.clone(),
                from: (*from).to_owned(),
                answered_at,
            });
        }
    }

    /// Checks the order of the FIFO queue. An entry is received only when each earlier one with its
    /// key is acked, is still delayed, or is in the same response. Responses can be reordered, so
    /// this compares lease times. Equal times imply no order: a tick between two receives of one
    /// batch can end a delay.
    fn check_lane(&self, id: &str, message: &LeasedEvent) {
        let (receipt, first) = (message.lease.receipt, message.lease.first_received_at);
        let published = self.published.borrow();
        let event = published.get(id);
        let is_delayed = event.is_none_or(|event| event.delay_ms.is_some());
        drop(published);

        let mut held = self.held.borrow_mut();
        let lane = held.entry(key_of(id)).or_default();
        let mut before = lane.range(..receipt.sequence);
        let other = |(_, held): &(&u64, &Held)| {
            held.nonce != receipt.nonce && held.came_at.is_none_or(|came_at| came_at < first)
        };
        let mut overtaken = before.find(other).map(|(sequence, _)| *sequence);

        let own = Held {
            nonce: receipt.nonce,
            came_at: is_delayed.then_some(first),
        };
        // A slow response can carry a lease of an entry that was redelivered and acked meanwhile.
        let asked = self.acks_asked.borrow().get(&receipt.sequence).copied();
        if asked < Some(receipt.receive_count) || lane.contains_key(&receipt.sequence) {
            lane.insert(receipt.sequence, own);
        }
        drop(held);

        if receipt.receive_count == 1 && self.is_planted(Plant::Lane) {
            overtaken = Some(0);
        }
        if let Some(earlier) = overtaken {
            let sequence = receipt.sequence;
            self.report_wrong(format!(
                "out of turn: entry {sequence} of {THREE} is received before {earlier} is acked"
            ));
        }
    }

    /// One response of the FIFO queue has at most `max_per_key` messages of each key.
    pub(crate) fn check_max_per_key(&self, messages: &[LeasedEvent], max_per_key: Option<u32>) {
        let Some(most) = max_per_key else { return };
        let mut counts = BTreeMap::<u64, u32>::new();
        for message in messages {
            *counts.entry(key_of(&id(&message.event))).or_default() += 1;
        }
        if let Some((key, count)) = counts.into_iter().find(|(_, count)| *count > most) {
            self.report_wrong(format!(
                "too many of one key: {count} messages of key {key} in a receive of at most {most}"
            ));
        }
    }

    /// Records that an ack is being sent. From now on, later entries may be delivered, regardless
    /// of the response.
    pub(crate) fn acking(&self, receipts: &[Receipt]) {
        for receipt in receipts {
            let mut asked = self.acks_asked.borrow_mut();
            let count = asked.entry(receipt.sequence).or_default();
            *count = receipt.receive_count.max(*count);
        }
        for lane in self.held.borrow_mut().values_mut() {
            let acked = |sequence: &u64| receipts.iter().any(|it| it.sequence == *sequence);
            lane.retain(|sequence, _| !acked(sequence));
        }
    }

    /// Checks that entries are first received in sequence order. Only redelivered and delayed
    /// entries may follow later ones.
    fn check_order(&self, queue: &str, message: &LeasedEvent, asked_at: u64) {
        let receipt = message.lease.receipt;
        let mut sequence = receipt.sequence;
        // A returned lease is not in the receive count, but its entry was handed out before.
        if receipt.receive_count > 1 || self.was_returned(receipt) {
            return;
        }

        let published = self.published.borrow();
        let event = published.get(&id(&message.event));
        let is_delayed = event.is_none_or(|event| event.delay_ms.is_some());
        drop(published);

        let mut fronts = self.fronts.borrow_mut();
        let fronts = fronts
            .entry(format!("{queue} {}", partition::of_sequence(sequence)))
            .or_default();
        let before = fronts.iter().filter(|front| front.answered_at < asked_at);
        let front = before.map(|front| front.sequence).max().unwrap_or(0);
        if front > 0 && !is_delayed && self.is_planted(Plant::Order) {
            sequence = 0;
        }

        fronts.push(Front {
            sequence,
            answered_at: self.history.tick(),
        });
        if sequence < front && !is_delayed {
            self.report_wrong(format!(
                "overtaken: entry {sequence} of {queue} is received behind {front}"
            ));
        }
    }

    fn was_returned(&self, receipt: Receipt) -> bool {
        let running = self.running.borrow();
        running.values().filter_map(Weak::upgrade).any(|cluster| {
            let own = cluster
                .catalog()
                .queue(receipt.queue)
                .map_or(receipt, |it| it.partition_receipt(receipt));
            simulation::was_returned(own.queue.0, own.sequence)
        })
    }

    /// Checks that a sequence of a queue or topic always names the same event, even across moves.
    pub(crate) fn check_number(&self, queue: &str, sequence: u64, id: &str) {
        let mut entries = self.entries.borrow_mut();
        let entry = (queue.to_owned(), sequence);
        let first = entries
            .entry(entry)
            .or_insert_with(|| id.to_owned())
            .clone();
        drop(entries);
        if first != id {
            self.report_wrong(format!(
                "one number for two events: {sequence} of {queue} is {first} and {id}"
            ));
        }
    }

    /// Describes the sent events whose delivered sequence differs from the one that was returned.
    pub(crate) fn other_numbers(&self) -> Vec<String> {
        let published = self.published.borrow();
        let mut other = u64::from(self.plant.get() == Some(Plant::Number));
        let mut wrong = Vec::new();
        for ((queue, came_as), id) in self.entries.borrow().iter() {
            let event = published.get(id).filter(|event| event.queues == [queue]);
            let accepted_as = event
                .filter(|event| event.is_sent())
                .and_then(|it| it.sequence);
            let Some(accepted_as) = accepted_as.map(|it| it + std::mem::take(&mut other)) else {
                continue;
            };
            if accepted_as != *came_as {
                wrong.push(format!(
                    "another number: {id} is accepted as {accepted_as} of {queue} and comes as {came_as}"
                ));
            }
        }
        wrong
    }

    /// Describes the events that precede, in the FIFO queue, an event that was acknowledged before
    /// their first attempt began. It does not matter whether they were sent or published.
    pub(crate) fn out_of_accepted_order(&self) -> Vec<String> {
        let (published, entries) = (self.published.borrow(), self.entries.borrow());
        let mut latest = BTreeMap::<_, Option<(u64, &str)>>::new();
        let mut wrong = Vec::new();
        for (_, id) in entries.iter().filter(|((queue, _), _)| queue == THREE) {
            let Some(event) = published.get(id) else {
                continue;
            };
            // Partitions preserve only the order within each key.
            let latest = latest
                .entry(self.spreads.get().then(|| key_of(id)))
                .or_default();
            if let Some((began_at, ahead)) = *latest
                && event.acknowledged_at.is_some_and(|at| at < began_at)
            {
                wrong.push(format!(
                    "accepted in another order: {ahead} stands before {id} in {THREE}"
                ));
            }
            *latest = (*latest).max(Some((event.began_at, id)));
        }
        wrong
    }

    /// Whether the event has an idempotency key, so that each queue may store it only once.
    pub(crate) fn is_once(&self, event: &[u8]) -> bool {
        let published = self.published.borrow();
        published.get(&id(event)).is_some_and(|event| event.has_key)
    }

    /// Checks that no two receives get the same lease.
    fn check_lease(&self, queue: &str, message: &LeasedEvent) {
        let receipt = message.lease.receipt;
        let (sequence, count) = (receipt.sequence, receipt.receive_count);
        let lease = (queue.to_owned(), sequence, count);
        let mut leases = self.leases.borrow_mut();
        let is_new = leases.insert(lease) && !self.is_planted(Plant::Lease);
        drop(leases);
        if !is_new {
            self.report_wrong(format!(
                "one lease to two receives: number {count} of entry {sequence} of {queue}"
            ));
        }
    }

    /// Checks that a dead letter names its source, and that no entry exceeds its receive limit.
    fn check_dead_letter(&self, queue: &str, message: &LeasedEvent) {
        let receipt = message.lease.receipt;
        let (sequence, count) = (receipt.sequence, receipt.receive_count);
        if queue == FOUR {
            let is_planted = self.is_planted(Plant::Often);
            if count > if is_planted { 0 } else { RECEIVES_MAX } {
                self.report_wrong(format!(
                    "received too often: entry {sequence} of {queue}, {count} times"
                ));
            }
        }

        let letter = message.lease.dead_letter.as_ref();
        if let Some(letter) = letter.filter(|_| queue == DEAD) {
            self.reasons.borrow_mut().note_letter(letter);
        }
        let source = letter.map(|letter| letter.name.as_str());
        let death = DEATHS.into_iter().find(|(_, to)| *to == queue);
        if source != death.map(|(from, _)| from) {
            self.report_wrong(format!(
                "entry {sequence} of {queue} says that it is a dead letter of {source:?}"
            ));
        }
    }
}

/// The id of an event, which comes first in its text.
pub(crate) fn id(event: &[u8]) -> String {
    let text = String::from_utf8_lossy(event);
    text.split('"').nth(3).unwrap_or_default().to_owned()
}
