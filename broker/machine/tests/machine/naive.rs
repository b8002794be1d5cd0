//! The reference model: the broker's rules in their simplest form, on lists that are searched
//! linearly. The property tests compare the machine with it.

mod deduplication;
mod groups;
mod plans;
mod queue;
mod redrives;
mod settle;
mod tick;
mod topics;
mod transaction;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat;

use millrace_model::log::command::{
    Adopt, CatalogUpdate, Deduplication, Delivery, Discard, Publish, Purge, Redrive, RemoteTargets,
    Send,
};
use millrace_model::log::outcome::Accepted;
use millrace_model::log::query::ParkedEvent;
use millrace_model::messaging::dead_letter::DeadLetterOrigin;
use millrace_model::messaging::exit::Exit;
use millrace_model::messaging::totals::{Entrance, QueueTotals};
use millrace_model::{
    Command, EntryMetadata, FormatVersion, GroupId, KeyScope, Origin, Outcome, PayloadRef, QueueId,
    Refusal, Revision, Stamp, SubscriptionId, Timestamp, TopicId,
};

use deduplication::{KeyOwner, Record};
pub(crate) use groups::{carried, park_target};
use plans::Plan;
use queue::{Entry, Queue, State};

/// A data group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Naive {
    at: Timestamp,
    format: FormatVersion,
    revision: Revision,
    queues: BTreeMap<QueueId, Queue>,
    topics: BTreeMap<TopicId, topics::Topic>,
    records: Vec<Record>,
    parked: BTreeMap<SubscriptionId, (u64, Vec<ParkedEvent>)>,
    /// The origin of each parked event that has one, by its list and its sequence there.
    parked_origins: BTreeMap<(SubscriptionId, u64), Origin>,
    outboxes: BTreeMap<GroupId, groups::Outbox>,
    inboxes: BTreeMap<GroupId, u64>,
    gone: BTreeSet<SubscriptionId>,
    redrives: BTreeMap<QueueId, redrives::Tasks>,
    /// The entries that wait to be moved to their dead-letter queues.
    dead: Vec<(DeadLetterOrigin, Entry)>,
}

impl Naive {
    pub(crate) fn run(
        &mut self,
        at: Timestamp,
        command: &Command,
        places: &[PayloadRef],
    ) -> Outcome {
        self.at = self.at.max(at);
        match command {
            Command::Catalog(_) => panic!("data groups have no catalog"),
            Command::Adopt(adopt) => self.adopt(adopt),
            Command::Publish(publish) => self.publish(publish, places),
            Command::Send(send) => self.send(send, places),
            Command::EndTransaction(conclude) => self.conclude(conclude, places),
            Command::Receive(receive) => self.receive(receive, None),
            Command::ReceiveAfter(it) => self.receive(&it.receive, Some(it.after)),
            Command::Rewind(rewind) => self.rewind(rewind),
            Command::Settle(settle) => self.settle(settle),
            Command::Purge(purge) => self.purge(*purge),
            Command::Redrive(redrive) => match redrive.group {
                Some(group) => self.redrive_across(redrive, group),
                None => self.redrive(redrive),
            },
            Command::RedriveStep(step) => self.redrive_step(step),
            Command::RedriveParked(redrive) => self.redrive_parked(redrive, places),
            Command::Deliver(deliver) => self.deliver(deliver, places),
            Command::Delivered(delivered) => self.delivered(delivered),
            Command::Discard(discard) => self.discard(*discard),
            Command::Tick => self.tick(),
            Command::StartRedrive(start) => self.start_redrive(start),
            Command::StopRedrive(stop) => self.stop_redrive(*stop),
            Command::TakeOver(_)
            | Command::TopicMovePart(_)
            | Command::RedriveSelected(_)
            | Command::Import(_)
            | Command::Transfer(_)
            | Command::SplitPart(_)
            | Command::RetryNow(_)
            | Command::ReceiveUntried(_)
            | Command::SyncTime(_)
            | Command::Confirm(_)
            | Command::Pull(_)
            | Command::ConfirmWithTally(_)
            | Command::Idempotent(_)
            | Command::WithRemoteQueues(_)
            | Command::Close(_)
            | Command::Advance(_)
            | Command::Replay(_)
            | Command::SetState(_)
            | Command::StageState(_)
            | Command::CorrectEvents(_)
            | Command::Withhold(_)
            | Command::Retract(_)
            | Command::DropHistory
            | Command::EraseEvents(_)
            | Command::EraseMessages(_)
            | Command::Migrate(_)
            | Command::StartRedo(_)
            | Command::StopRedo(_)
            | Command::Redo(_) => panic!("the model knows nothing of {command:?}"),
            Command::GiveWay { .. } | Command::TopicGivesWay { .. } => {
                self.free_disk_space();
                Outcome::GaveWay(None)
            }
        }
    }

    fn adopt(&mut self, adopt: &Adopt) -> Outcome {
        if adopt.revision > self.revision && adopt.after == self.revision {
            self.revision = adopt.revision;
            adopt.changes.iter().for_each(|change| self.change(change));
        }
        Outcome::Adopted(self.revision)
    }

    fn change(&mut self, change: &CatalogUpdate) {
        match change {
            CatalogUpdate::Queue {
                id,
                name,
                config,
                dead_letter,
                ..
            } => {
                let queue = self.queues.entry(*id).or_insert_with(|| Queue {
                    name: name.to_string(),
                    config: config.clone(),
                    dead_letter: None,
                    next: 1,
                    taken: 0,
                    oldest: Timestamp(0),
                    latest: Timestamp(0),
                    entries: vec![],
                    turns: vec![],
                    acked: vec![],
                    acked_oldest: Timestamp(0),
                    totals: QueueTotals::default(),
                    format: self.format,
                    trim_at: None,
                });
                queue.configure(config);
                queue.dead_letter = *dead_letter;
            }
            CatalogUpdate::QueueDeleted { id } => {
                self.queues.remove(id);
                self.redrives.remove(id);
            }
            CatalogUpdate::SetTopicRetention { id, retention } => {
                let topic = self.topics.entry(*id).or_default();
                topic.keep(self.at, *retention);
            }
            CatalogUpdate::TopicDeleted { id } => drop(self.topics.remove(id)),
            CatalogUpdate::SubscriptionDeleted { id } => {
                self.parked.remove(id);
                self.gone.insert(*id);
            }
            CatalogUpdate::CreateCursor { .. }
            | CatalogUpdate::SubscriptionForgets { .. }
            | CatalogUpdate::SubscriptionMigrates { .. }
            | CatalogUpdate::SubscriptionMigrated { .. } => {
                panic!("the model knows nothing of cursors")
            }
            CatalogUpdate::Format { version } => {
                assert!(
                    self.queues.is_empty(),
                    "the model has one format for a whole run"
                );
                self.format = *version;
            }
            CatalogUpdate::QueueLeaves { .. }
            | CatalogUpdate::Recovery(_)
            | CatalogUpdate::TopicLeaves { .. }
            | CatalogUpdate::TopicLeft { .. }
            | CatalogUpdate::OfMovingTopic { .. }
            | CatalogUpdate::QueueAwaited { .. }
            | CatalogUpdate::QueueStays { .. }
            | CatalogUpdate::QueueLeft { .. } => panic!("the model knows nothing of moves"),
        }
    }

    fn stale<'a>(
        &self,
        revision: Revision,
        mut deliveries: impl Iterator<Item = &'a Delivery>,
        elsewhere: &RemoteTargets,
    ) -> bool {
        let known = |id| self.queues.contains_key(&id) || elsewhere.queue(id).is_some();
        revision < self.revision || deliveries.any(|delivery| !known(delivery.queue))
    }

    fn publish(&mut self, publish: &Publish, places: &[PayloadRef]) -> Outcome {
        let scope = KeyScope::Topic(publish.topic);
        let deduplication = publish.deduplication.as_ref();
        let key = deduplication.map(|deduplication| (deduplication.key, deduplication.window_ms));
        if let Some(outcome) = self.lookup(scope, key) {
            return outcome.map_or_else(Outcome::Refused, Outcome::Accepted);
        }
        let deliveries = publish.events.iter().flat_map(|event| &event.deliveries);
        if self.stale(publish.revision, deliveries, &publish.elsewhere) {
            return Outcome::Refused(Refusal::StalePlan(self.revision));
        }
        let (mut results, mut from, mut firsts) = (vec![], 0, vec![]);
        for event in &publish.events {
            let own = &places[from..from + event.payloads as usize];
            firsts.push(own[0]);
            from += event.payloads as usize;
            let mut deliveries = event.deliveries.clone();
            for delivery in &mut deliveries {
                delivery.delay_ms = delivery.delay_ms.or(event.options.delay_ms_at(self.at));
            }
            results.push(self.once(scope, &event.options, |group| {
                let plan = Plan {
                    deliveries: &deliveries,
                    parks: &event.parked,
                    elsewhere: &publish.elsewhere,
                    origin: group.next_origin(publish.topic),
                    is_repair: false,
                };
                group.execute(&group.full(), plan, own)?;
                let topic = group.topics.entry(publish.topic).or_default();
                Ok(Accepted {
                    sequence: topic.accept(group.at, own[0]),
                    deliveries: event.deliveries.len() as u32,
                    is_duplicate: false,
                    stamp: Stamp::None,
                })
            }));
        }
        let published: Vec<_> = results.iter().zip(firsts).collect();
        self.note_publish(publish.topic, &published, published.len() > 1);
        insert_declined(&mut results, deduplication);
        self.record(scope, KeyOwner::Request, key, &results);
        Outcome::Accepted(results)
    }

    fn send(&mut self, send: &Send, places: &[PayloadRef]) -> Outcome {
        let scope = KeyScope::Queue(send.queue);
        let deduplication = send.deduplication.as_ref();
        let key = deduplication.map(|deduplication| (deduplication.key, deduplication.window_ms));
        if !self.queues.contains_key(&send.queue) {
            return missing(send.queue);
        }
        if let Some(outcome) = self.lookup(scope, key) {
            return outcome.map_or_else(Outcome::Refused, Outcome::Accepted);
        }
        let mut results = vec![];
        let marks = send
            .marks
            .iter()
            .copied()
            .chain(repeat(EntryMetadata::default()));
        let is_batch = places.len() > 1;
        let how = Entrance::Sent { is_batch };
        for ((options, place), marks) in send.events.iter().zip(places).zip(marks) {
            results.push(self.once(scope, options, |group| {
                let (at, queue) = (group.at, group.queues.get_mut(&send.queue).unwrap());
                if queue.is_at_byte_limit() {
                    return Err(Refusal::QueueFull(queue.name.clone()));
                }
                let delay_ms = options.delay_ms_at(at);
                let sequence = queue.append(at, *place, delay_ms, marks, how)?;
                Ok(Accepted {
                    sequence,
                    deliveries: 1,
                    is_duplicate: false,
                    stamp: marks.stamp,
                })
            }));
        }
        if results.iter().any(is_new) {
            let queue = self.queues.get_mut(&send.queue).unwrap();
            queue.totals.send(is_batch);
        }
        insert_declined(&mut results, deduplication);
        self.record(scope, KeyOwner::Request, key, &results);
        Outcome::Accepted(results)
    }

    fn purge(&mut self, purge: Purge) -> Outcome {
        let Some(queue) = self.queues.get_mut(&purge.queue) else {
            return missing(purge.queue);
        };
        let Some(sequence) = purge.sequence else {
            queue.turns.clear();
            queue.acked.clear();
            let purged: Vec<_> = queue.entries.drain(..).map(|it| it.sequence).collect();
            queue.totals.purged += purged.len() as u64;
            self.forget_events(purge.queue, &purged);
            return Outcome::Purged(purged.len() as u64);
        };
        let mut entries = queue.entries.iter();
        match entries.find(|entry| entry.sequence == sequence) {
            None => Outcome::Purged(0),
            Some(entry) if matches!(entry.state, State::Leased { .. }) => {
                Outcome::Refused(Refusal::MessageLeased(sequence))
            }
            Some(_) => {
                queue.remove(sequence, Exit::Deleted);
                Outcome::Purged(1)
            }
        }
    }

    fn redrive(&mut self, redrive: &Redrive) -> Outcome {
        for id in [Some(redrive.queue), redrive.to].into_iter().flatten() {
            if !self.queues.contains_key(&id) {
                return missing(id);
            }
        }
        if redrive.to == Some(redrive.queue) {
            let reason = "a queue cannot be redriven into itself: name another queue";
            return Outcome::Refused(Refusal::CannotRedrive(reason.to_owned()));
        }
        let at = self.at;
        self.each_redriven(redrive, |group, entry| {
            let source = entry.letter.as_ref().map(|letter| letter.queue);
            let to = redrive.to.or(source).filter(|to| *to != redrive.queue);
            let target = to.and_then(|to| group.queues.get_mut(&to));
            let (marks, how) = (entry.marks(), Entrance::Redriven);
            let target = target.filter(|target| {
                !target.is_at_byte_limit() && !target.would_drop(1, entry.payload.len)
            });
            let done = target.map(|target| target.append(at, entry.payload, Some(0), marks, how));
            matches!(done, Some(Ok(_)))
        })
    }

    /// Detaches entries in the order of a receive, and puts back those that did not move.
    fn each_redriven(
        &mut self,
        redrive: &Redrive,
        moves: impl Fn(&mut Self, &Entry) -> bool,
    ) -> Outcome {
        let (mut moved, mut stay) = (0, vec![]);
        while moved < redrive.max {
            let queue = self.queues.get_mut(&redrive.queue).unwrap();
            let Some(&sequence) = queue.clone().next(1, 0).first() else {
                break;
            };
            queue.set(sequence, State::Taken);
            let entry = queue.entry(sequence).clone();
            if moves(self, &entry) {
                self.queues.get_mut(&redrive.queue).unwrap().remove(
                    sequence,
                    Exit::Redriven(redrive.to.unwrap_or(redrive.queue)),
                );
                moved += 1;
            } else {
                stay.push(sequence);
            }
        }
        let queue = self.queues.get_mut(&redrive.queue).unwrap();
        stay.into_iter()
            .for_each(|sequence| queue.set(sequence, State::Ready));
        Outcome::Redriven(u64::from(moved))
    }

    fn discard(&mut self, discard: Discard) -> Outcome {
        let Some((_, events)) = self.parked.get_mut(&discard.subscription) else {
            return Outcome::Purged(0);
        };
        let before = events.len();
        events.retain(|event| discard.sequence.is_some_and(|own| own != event.sequence));
        Outcome::Purged((before - events.len()) as u64)
    }
}

/// Whether an event was accepted, and is not a duplicate.
fn is_new(result: &Result<Accepted, Refusal>) -> bool {
    matches!(result, Ok(accepted) if !accepted.is_duplicate)
}

fn missing(queue: QueueId) -> Outcome {
    Outcome::Refused(Refusal::QueueNotFound(queue.into()))
}

/// Inserts the refusals of the events that the service declined.
fn insert_declined(
    results: &mut Vec<Result<Accepted, Refusal>>,
    deduplication: Option<&Deduplication>,
) {
    for (place, why) in deduplication
        .iter()
        .flat_map(|deduplication| &deduplication.declined)
    {
        let refusal = Refusal::EarlyRejection(Box::new(why.clone()));
        results.insert(*place as usize, Err(refusal));
    }
}
