//! The model of receives, settlements and rewinds.

use millrace_model::config::queue::Overflow;
use millrace_model::log::command::{Receive, Rewind, Settle, SettleVerb, Settlement};
use millrace_model::log::outcome::{Lease, Rewound, Settled};
use millrace_model::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};
use millrace_model::messaging::exit::Exit;
use millrace_model::messaging::totals::Entrance;
use millrace_model::messaging::transaction::OnSilence;
use millrace_model::{Feature, Outcome, QueueId, QueueKind, Receipt, Refusal, Timestamp, limit};

use super::queue::{Entry, State};
use super::{Naive, missing};

impl Entry {
    fn lease(&mut self, receive: &Receive, until: Timestamp) -> Lease {
        let nonce = receive.nonce;
        (self.state, self.due) = (State::Leased { nonce, until }, None);
        Lease {
            receipt: Receipt {
                queue: receive.queue,
                sequence: self.sequence,
                receive_count: self.receive_count,
                nonce,
            },
            enqueued_at: self.enqueued_at,
            first_received_at: self.first_received_at.unwrap(),
            visible_at: until,
            dead_letter: self.letter.clone().map(Box::new),
            payload: self.payload,
            stamp: self.stamp,
        }
    }
}

impl Naive {
    pub(super) fn receive(&mut self, receive: &Receive, after: Option<u64>) -> Outcome {
        let at = self.at;
        let Some(queue) = self.queues.get_mut(&receive.queue) else {
            return missing(receive.queue);
        };
        let visibility = u64::from(queue.config.visibility_seconds) * 1_000;
        let until = at.plus_ms(receive.visibility_ms.unwrap_or(visibility));
        let own = queue.entries.iter_mut().filter(|entry| {
            let State::Leased { nonce, .. } = entry.state else {
                return false;
            };
            receive.is_again() && nonce == receive.nonce
        });
        let own: Vec<_> = own.collect();
        if !own.is_empty() {
            // A repeated receive only extends its earlier leases.
            let leases = own.into_iter().map(|entry| entry.lease(receive, until));
            return Outcome::Received(leases.filter(|lease| at < lease.visible_at).collect());
        }
        let max = receive.max.min(limit::RECEIVE_MESSAGES_MAX) as usize;
        let max = max.min(queue.leases_left());
        let (mut leases, share) = (vec![], queue.share(max, receive.max_per_key));
        while leases.len() < max {
            let queue = self.queues.get_mut(&receive.queue).unwrap();
            let next = match after {
                Some(after) => queue.next_after(1, after),
                None => queue.next_of_one_lane(share.min(max - leases.len()), receive.nonce),
            };
            let Some(lane) = next.first().map(|it| queue.entry(*it).lane) else {
                break;
            };
            for sequence in next {
                leases.extend(self.lease_or_expire(receive, sequence, until));
            }
            let queue = self.queues.get_mut(&receive.queue).unwrap();
            if after.is_none() {
                queue.turns.retain(|other| Some(*other) != lane);
            }
            queue.review(lane);
        }
        for lease in leases.iter().filter(|_| until <= at) {
            self.end_lease(receive.queue, lease.receipt.sequence, Some(0), None);
        }
        self.move_dead_letters();
        Outcome::Received(leases)
    }

    fn lease_or_expire(
        &mut self,
        receive: &Receive,
        sequence: u64,
        until: Timestamp,
    ) -> Option<Lease> {
        let (at, queue) = (self.at, self.queues.get_mut(&receive.queue).unwrap());
        let entry = queue.entry(sequence).clone();
        queue.taken = queue.taken.max(sequence);
        if queue.is_overdue(at, &entry) {
            match entry.expires_at {
                Some(expires_at) if expires_at <= at => self.expire(receive.queue, sequence),
                _ => queue.remove(sequence, Exit::Expired),
            }
            return None;
        }
        let (is_first, bytes) = (entry.receive_count == 0, entry.payload.len.into());
        queue.totals.receive(is_first, bytes);
        let entry = queue.entry(sequence);
        entry.receive_count += 1;
        entry.first_received_at.get_or_insert(at);
        Some(entry.lease(receive, until))
    }

    pub(super) fn settle(&mut self, settle: &Settle) -> Outcome {
        let id = settle.queue;
        if !self.queues.contains_key(&id) {
            return missing(id);
        }
        let (mut settled, mut late_acks) = (Settled::default(), vec![]);
        let items: Vec<_> = settle
            .items
            .iter()
            .map(|it| self.resolve(id, *it))
            .collect();
        for (ordinal, Settlement { receipt, verb }) in items.iter().enumerate() {
            let holds = self.queues[&id].entries.iter().any(|entry| {
                entry.sequence == receipt.sequence
                    && entry.receive_count == receipt.receive_count
                    && matches!(entry.state, State::Leased { nonce, until }
                        if nonce == receipt.nonce && self.at < until)
            });
            let is_valid = receipt.queue == id && receipt.receive_count > 0;
            let may_be_late = settle.is_late && !holds && is_valid;
            if may_be_late && self.settles_late(id, receipt, *verb) {
                late_acks.extend((*verb == SettleVerb::Ack).then_some(receipt));
                settled.done += 1;
            } else if !is_valid {
                let refusal = Refusal::ReceiptInvalid;
                settled.failed.push((ordinal as u32, refusal));
            } else if !holds {
                let refusal = Refusal::ReceiptExpired;
                settled.failed.push((ordinal as u32, refusal));
            } else {
                self.settle_one(id, receipt.sequence, *verb, settle.reason.clone());
                settled.done += 1;
            }
        }
        let acks = items.iter().any(|item| item.verb == SettleVerb::Ack);
        if acks && settled.done > 0 {
            let queue = self.queues.get_mut(&id).unwrap();
            queue.totals.ack(settle.items.len() > 1);
        }
        self.move_dead_letters();
        for receipt in late_acks {
            self.ack_dead_letter(receipt);
        }
        Outcome::Settled(settled)
    }

    /// A late ack deletes the dead letter that its lease ended in, unless that was received.
    fn ack_dead_letter(&mut self, receipt: &Receipt) {
        let origin = (receipt.queue, receipt.sequence);
        let to = self.queues[&receipt.queue].dead_letter;
        let Some(queue) = to.and_then(|to| self.queues.get_mut(&to)) else {
            return;
        };
        let found = queue.entries.iter().find(|entry| {
            let letter = entry.letter.as_ref();
            letter.is_some_and(|it| (it.queue, it.sequence) == origin)
                && entry.last_nonce == Some(receipt.nonce)
                && entry.receive_count == 0
        });
        if let Some(sequence) = found.map(|entry| entry.sequence) {
            queue.remove(sequence, Exit::Deleted);
        }
    }

    /// Resolves the result of a push to a verb, by the queue's configuration.
    fn resolve(&self, id: QueueId, Settlement { receipt, verb }: Settlement) -> Settlement {
        let (config, count) = (&self.queues[&id].config, receipt.receive_count);
        let is_last_query = config
            .transactions
            .is_some_and(|it| count >= it.max_queries);
        let is_last = config.dead_letter.iter().any(|it| count >= it.max_receives)
            && !self.format.has(Feature::FailingMessages);
        let extend = config.transactions.map(|it| SettleVerb::Extend {
            visibility_ms: u64::from(it.first_query_seconds) * 1_000,
        });
        let verb = match verb {
            SettleVerb::Succeed => extend.unwrap_or(SettleVerb::Ack),
            SettleVerb::Fail { .. } if is_last_query => extend.unwrap(),
            SettleVerb::Fail { .. } if is_last => SettleVerb::Reject,
            SettleVerb::Fail { delay_ms } => SettleVerb::Nack {
                delay_ms: Some(delay_ms),
            },
            verb => verb,
        };
        Settlement { receipt, verb }
    }

    /// Applies a late ack or extend, and returns whether it succeeded.
    fn settles_late(&mut self, id: QueueId, receipt: &Receipt, verb: SettleVerb) -> bool {
        let (queue, sequence) = (self.queues.get_mut(&id).unwrap(), receipt.sequence);
        let mut entries = queue.entries.iter();
        let entry = entries.find(|entry| entry.sequence == sequence);
        let is_early = entry.is_some_and(|entry| entry.receive_count < receipt.receive_count);
        let state = entry.map(|entry| entry.state.clone());
        let is_revised = queue.format.has(Feature::LateSettlement);
        let is_overdue = entry.is_some_and(|entry| queue.is_overdue(self.at, entry));
        let has_place =
            queue.leases_left() > 0 && entry.is_some_and(|it| queue.lane_leases_left(it.lane) > 0);
        match (verb, state) {
            (SettleVerb::Ack, None) if is_revised => sequence < queue.next,
            _ if is_early || queue.config.kind == QueueKind::Fifo => false,
            (SettleVerb::Ack, None) => sequence < queue.next,
            (SettleVerb::Ack, Some(_)) => {
                queue.ack(sequence);
                true
            }
            (SettleVerb::Extend { .. }, Some(State::Leased { .. })) => {
                self.settle_one(id, sequence, verb, None);
                true
            }
            (SettleVerb::Extend { .. }, Some(_)) if is_revised && has_place && !is_overdue => {
                let (nonce, until) = (receipt.nonce, self.at);
                queue.set(sequence, State::Leased { nonce, until });
                self.settle_one(id, sequence, verb, None);
                true
            }
            _ => false,
        }
    }

    fn settle_one(&mut self, id: QueueId, sequence: u64, verb: SettleVerb, reason: Option<String>) {
        let queue = self.queues.get_mut(&id).unwrap();
        match verb {
            SettleVerb::Reject if queue.config.dead_letter.is_some() => {
                self.dead_letter(id, sequence, DeadLetterReason::Rejected, reason);
            }
            SettleVerb::Ack | SettleVerb::Reject => queue.ack(sequence),
            SettleVerb::Return => {
                let entry = queue.entry(sequence);
                entry.receive_count -= 1;
                entry.first_received_at =
                    entry.first_received_at.filter(|_| entry.receive_count > 0);
                queue.set(sequence, State::Ready);
            }
            SettleVerb::Succeed | SettleVerb::Fail { .. } => panic!("{verb:?} was decided before"),
            SettleVerb::Extend { visibility_ms: 0 } => self.end_lease(id, sequence, Some(0), None),
            SettleVerb::Nack { delay_ms } => {
                let reason = reason.filter(|_| queue.format.has(Feature::FlowControl));
                let count = queue.entry(sequence).receive_count;
                let delay_ms = delay_ms.or(queue.backoff_ms(count));
                self.end_lease(id, sequence, delay_ms, reason);
            }
            SettleVerb::Extend { visibility_ms } => {
                if let State::Leased { until, .. } = &mut queue.entry(sequence).state {
                    *until = self.at.plus_ms(visibility_ms);
                }
            }
        }
    }

    /// Appends acked entries again.
    pub(super) fn rewind(&mut self, rewind: &Rewind) -> Outcome {
        let at = self.at;
        let Some(queue) = self.queues.get_mut(&rewind.queue) else {
            return missing(rewind.queue);
        };
        let comes =
            |entry: &Entry| entry.sequence >= rewind.from && entry.enqueued_at >= rewind.since;
        let all = std::mem::take(&mut queue.acked).into_iter();
        let (mut moved, mut next, until) = (0, None, queue.next);
        for entry in all {
            let max = queue
                .config
                .max_entries
                .filter(|_| queue.config.overflow == Overflow::Refuse);
            let is_full = max.is_some_and(|max| queue.entries.len() as u64 >= max)
                || queue.is_at_byte_limit()
                || queue.would_drop(1, entry.payload.len)
                || next.is_some();
            if !comes(&entry) {
                queue.acked.push(entry);
            } else if is_full && queue.format.has(Feature::BoundedRewind) {
                next.get_or_insert((entry.sequence, until));
                queue.acked.push(entry);
            } else {
                let (marks, how) = (entry.marks(), Entrance::Rewound);
                queue.append_carried(entry.enqueued_at, at, entry.payload, Some(0), marks, how);
                moved += 1;
            }
        }
        // The oldest acked entry may have changed.
        queue.acked_oldest = Timestamp(0);
        Outcome::Rewound(Rewound { moved, next })
    }

    /// Drops a queue's rewindable entries.
    pub(crate) fn forget_acked(&mut self, id: QueueId) {
        self.queues.get_mut(&id).unwrap().acked.clear();
    }

    /// Runs a command as if a standard queue lacked these entries.
    pub(crate) fn run_without(
        &mut self,
        at: Timestamp,
        command: &millrace_model::Command,
        id: QueueId,
        absent: &[u64],
    ) -> Outcome {
        let entries = &mut self.queues.get_mut(&id).unwrap().entries;
        let hidden = Vec::from_iter(entries.extract_if(.., |it| absent.contains(&it.sequence)));
        let outcome = self.run(at, command, &[]);
        let entries = &mut self.queues.get_mut(&id).unwrap().entries;
        entries.extend(hidden);
        entries.sort_by_key(|it| it.sequence);
        outcome
    }

    /// Ends a lease without an ack.
    pub(super) fn end_lease(
        &mut self,
        id: QueueId,
        sequence: u64,
        delay_ms: Option<u64>,
        reason: Option<String>,
    ) {
        let at = self.at;
        let queue = self.queues.get_mut(&id).unwrap();
        let (rule, rests) = (
            queue.config.dead_letter.clone(),
            queue.config.retry_seconds.clone(),
        );
        let silent = queue.config.transactions;
        let entry = queue.entry(sequence);
        if rule.is_some_and(|rule| entry.receive_count >= rule.max_receives) {
            return self.dead_letter(id, sequence, DeadLetterReason::Receives, reason);
        }
        if entry.expires_at.is_some_and(|expires_at| expires_at <= at) {
            return self.expire(id, sequence);
        }
        let silent = silent.filter(|rule| entry.receive_count >= rule.max_queries);
        let delay_ms = match silent.map(|rule| rule.on_silence) {
            Some(OnSilence::RollBack) => return queue.remove(sequence, Exit::Deleted),
            Some(OnSilence::Park) => Some(limit::DURATION_SECONDS_MAX * 1_000),
            None => delay_ms,
        };
        let entry = queue.entry(sequence);
        let place = (entry.receive_count as usize).min(rests.len());
        let rest = if rests.is_empty() {
            0
        } else {
            rests[place - 1] * 1_000
        };
        let state = match delay_ms.unwrap_or(rest) {
            0 => State::Ready,
            delay_ms => State::Delayed(at.plus_ms(delay_ms)),
        };
        if queue.format.has(Feature::FailingMessages) {
            let entry = queue.entry(sequence);
            entry.due = Some(match entry.state {
                State::Leased { until, .. } => until.min(at),
                _ => at,
            });
        }
        queue.set(sequence, state);
    }

    pub(super) fn expire(&mut self, id: QueueId, sequence: u64) {
        let queue = self.queues.get_mut(&id).unwrap();
        let rule = queue.config.dead_letter.as_ref();
        if rule.is_some_and(|rule| rule.expired) {
            return self.dead_letter(id, sequence, DeadLetterReason::Expired, None);
        }
        queue.remove(sequence, Exit::Expired);
    }

    fn dead_letter(
        &mut self,
        id: QueueId,
        sequence: u64,
        cause: DeadLetterReason,
        reason: Option<String>,
    ) {
        let queue = self.queues.get_mut(&id).unwrap();
        let name = queue.name.clone();
        let entry = queue.entry(sequence).clone();
        queue.remove(sequence, Exit::DeadLettered(cause));
        let letter = DeadLetterOrigin {
            queue: id,
            name,
            sequence,
            receive_count: entry.receive_count,
            first_received_at: entry.first_received_at,
            dead_at: self.at,
            cause,
            reason,
        };
        self.dead.push((letter, entry));
    }

    /// Moves the pending dead letters to their queues.
    pub(super) fn move_dead_letters(&mut self) {
        for (letter, entry) in std::mem::take(&mut self.dead) {
            let id = letter.queue;
            let to = self.queues[&id].dead_letter.unwrap();
            let (to, letter) = if self.queues.contains_key(&to) {
                (to, Some(letter))
            } else {
                (id, None)
            };
            let target = self.queues.get_mut(&to).unwrap();
            let is_rejected = letter
                .as_ref()
                .is_some_and(|it| it.cause == DeadLetterReason::Rejected);
            let (marks, how) = (entry.marks(), Entrance::DeadLetter);
            let sequence = target.append_anyway(self.at, entry.payload, 0, marks, letter, how);
            if let State::Leased { nonce, .. } = entry.state
                && !is_rejected
                && self.format.has(Feature::LateSettlement)
            {
                target.entry(sequence).last_nonce = Some(nonce);
            }
        }
    }
}
