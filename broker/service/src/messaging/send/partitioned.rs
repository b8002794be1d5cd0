//! Sends to a partitioned queue, with one command for each partition that gets events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use millrace_model::catalog::Queue;
use millrace_model::log::command::{EventDeduplication, EventOptions, Send, Transferred};
use millrace_model::log::outcome::Accepted;
use millrace_model::{KeyScope, Marks, Proposal, Refusal, Unavailable, messaging::partition};
use tokio::time::Instant;

use super::Sending;
use crate::base::backoff::wait;
use crate::base::error::ServiceError;
use crate::context::commit::GroupResult;
use crate::context::locate::{MOVE_MAX, moving};
use crate::messaging::event::DeduplicationRules;
use crate::messaging::publish::{EventResult, Slot};
use crate::messaging::transfer::Origin;

/// An event that has passed the checks.
pub(super) struct Item {
    /// The event's index in the request's checked events.
    at: usize,
    pub(super) options: EventOptions,
    marks: Marks,
    /// `None` if any partition will do.
    key: Option<u64>,
    /// Whether its deduplication key is derived from the request's idempotency key.
    pub(super) has_request_key: bool,
    /// The partition to try next; `None` when the result is final.
    pub(super) next: Option<u32>,
    result: Result<Accepted, ServiceError>,
}

impl Sending<'_> {
    pub(super) async fn commit_partitioned(
        self,
        queue: Arc<Queue>,
    ) -> GroupResult<Vec<EventResult>> {
        match self.find_earlier_before_raise(&queue).await? {
            Ok(None) => {}
            Ok(Some(results)) => return Ok(Ok(results)),
            Err(refusal) => return Ok(Err(refusal)),
        }
        (self.check)(&queue)?;
        let (mut items, name) = (self.items(&queue), queue.name.clone());
        self.check_split_capacity(&queue, &items).await?;
        self.send_items(queue, &mut items).await;
        let errors: Vec<_> = items
            .iter()
            .filter_map(|it| it.result.as_ref().err())
            .collect();
        // A client must not take an event with an unknown outcome for a rejected one.
        let unknown = errors.iter().find(|it| {
            matches!(
                it,
                ServiceError::Unavailable(Unavailable::OutcomeUnknown | Unavailable::Fault(_))
            )
        });
        match unknown.or(errors.first().filter(|_| errors.len() == items.len())) {
            None | Some(ServiceError::Refused(Refusal::QueueFull(_))) => {}
            // The queue may have been deleted and created again.
            Some(ServiceError::Refused(Refusal::QueueNotFound(_))) => {
                return Ok(Err(moving(name.as_str())));
            }
            Some(error) => return Err(ServiceError::clone(error)),
        }
        let result = |slot: &Slot| EventResult {
            result: match slot {
                Slot::Refused(refused) => Err(refused.error.clone()),
                Slot::Passed(at) => items[*at].result.clone(),
            },
            explained: Vec::new(),
            parked: 0,
        };
        Ok(Ok(self.request.slots.iter().map(result).collect()))
    }

    /// Refuses the first part of a split if one of its partitions is full, because no command spans
    /// them all. Later parts can go to any partition.
    async fn check_split_capacity(self, queue: &Queue, items: &[Item]) -> Result<(), ServiceError> {
        let Some(rest) = self.options.split.and_then(|step| step.rest) else {
            return Ok(());
        };
        if !queue.is_bounded() {
            return Ok(());
        }

        let used = BTreeSet::from_iter(items.iter().filter_map(|item| item.next));
        let partitions = queue
            .partitions()
            .filter(|partition| rest.records > 0 || used.contains(&partition.partitioning.index));
        let full = self
            .messaging
            .full_queues(Vec::from_iter(partitions))
            .await?;
        if full.is_empty() {
            Ok(())
        } else {
            Err(Refusal::QueueFull(queue.name.to_string()).into())
        }
    }

    /// Finds the results of a batch that was recorded as a whole while the queue had one partition.
    pub(super) async fn find_earlier_before_raise(
        self,
        queue: &Queue,
    ) -> GroupResult<Option<Vec<EventResult>>> {
        let (context, count) = (self.messaging.context, self.request.slots.len());
        let Some(key) = self
            .options
            .deduplication
            .filter(|_| count > 1 && queue.partitioning.raised_from == Some(1))
        else {
            return Ok(Ok(None));
        };
        context
            .log()
            .adopted(queue.group, context.revision())
            .await?;
        let mut results = self.find_earlier_results(queue, key).await?;
        if matches!(results, Ok(None)) {
            results = self
                .messaging
                .find_earlier_results(queue.group, KeyScope::Queue(queue.id), key, false)
                .await?;
        }
        Ok(results.map(|it| it.filter(|it| it.len() == count)))
    }

    pub(super) fn items(self, queue: &Queue) -> Vec<Item> {
        let (config, events) = (&queue.settings.config, &self.request.passed.events);
        let rules = DeduplicationRules::for_queue(config);
        let window_ms = self.options.window_ms.unwrap_or(rules.window_ms);
        let marks = self.marks(config.kind);
        let any = self.messaging.any_partition(queue, &BTreeSet::new());
        let item = |(position, slot): (u128, &Slot)| {
            let &Slot::Passed(at) = slot else { return None };
            let (mut options, marks) = (
                Origin::options(self.origin, at, self.options.of(&events[at], rules)),
                marks.get(at).copied().unwrap_or_default(),
            );
            // Each event gets its own idempotency key: new partitions split a retry differently.
            let request_key = self
                .options
                .deduplication
                .filter(|_| window_ms > 0 && options.once.is_none());
            if let Some(mut key) = request_key {
                key.key = (u128::from_be_bytes(key.key) ^ position).to_be_bytes();
                options.once = Some(EventDeduplication { key, window_ms });
            }
            let key = partition::routing_key(config.kind, marks, options.once.map(|it| it.key));
            let first = key.map(|it| queue.partition_for(it)).or(any);
            Some(Item {
                at,
                options,
                marks,
                key,
                has_request_key: request_key.is_some(),
                next: first.map(|it| it.partitioning.index),
                result: Err(Unavailable::NoQuorum.into()),
            })
        };
        (0..).zip(&self.request.slots).filter_map(item).collect()
    }

    /// Sends in rounds, and repeats only the events that certainly had no effect.
    async fn send_items(self, mut queue: Arc<Queue>, items: &mut [Item]) {
        let (until, mut tried) = (Instant::now() + MOVE_MAX, BTreeSet::new());
        for attempt in 1.. {
            let mut batches = BTreeMap::<u32, Vec<&mut Item>>::new();
            for item in &mut *items {
                if let Some(index) = item.next {
                    batches.entry(index).or_default().push(item);
                }
            }
            if batches.is_empty() {
                break;
            }
            let sends = batches
                .iter_mut()
                .map(|(index, batch)| self.send_batch(&queue, *index, batch));
            join_all(sends).await;
            if !self.reroute(&queue, items, &mut tried) {
                continue;
            }
            wait(attempt).await;
            let catalog = self.messaging.context.fresh().await.ok();
            match catalog.as_ref().and_then(|it| it.queue(queue.id)) {
                Some(now) if Instant::now() < until => queue = Arc::clone(now),
                _ => break,
            }
        }
    }

    /// Decides where each event goes next. Returns whether the catalog may be outdated.
    fn reroute(self, queue: &Queue, items: &mut [Item], tried: &mut BTreeSet<u32>) -> bool {
        let (mut is_outdated, mut other) = (false, None);
        for item in items {
            let (Some(index), Err(error)) = (item.next.take(), &item.result) else {
                continue;
            };
            item.next = match error {
                ServiceError::Refused(Refusal::OtherPartition(next)) => Some(*next),
                ServiceError::Refused(
                    Refusal::QueueMoving(_) | Refusal::QueueNotFound(_) | Refusal::StalePlan(_),
                ) => {
                    is_outdated = true;
                    Some(index)
                }
                ServiceError::Refused(Refusal::QueueFull(_))
                | ServiceError::Unavailable(
                    Unavailable::NoQuorum | Unavailable::StorageFull | Unavailable::Overloaded,
                ) if item.key.is_none() => {
                    tried.insert(index);
                    other
                        .get_or_insert_with(|| self.messaging.any_partition(queue, tried))
                        .map(|it| it.partitioning.index)
                }
                _ => None,
            };
        }
        is_outdated
    }

    async fn send_batch(self, queue: &Queue, index: u32, batch: &mut [&mut Item]) {
        let (partition, stored) = (queue.partition(index), &self.request.passed.stored);
        let command = Send {
            queue: partition.id,
            deduplication: None,
            events: batch.iter().map(|it| it.options.clone()).collect(),
            marks: batch.iter().map(|it| it.marks).collect(),
            partitions: Some(queue.partition_count()),
        };
        let payloads = batch.iter().map(|it| stored[it.at].clone()).collect();
        let indexes = Vec::from_iter(batch.iter().map(|it| it.at));
        let sent = async {
            if !self.ids_have_arrived(partition, &command.events).await? {
                return Err(moving(queue.name.as_str()).into());
            }
            let (context, group) = (self.messaging.context, partition.group);
            Ok::<_, ServiceError>(match self.origin {
                Some(origin) => {
                    let (events, indexes) = (Transferred::Send(command), indexes.into_iter());
                    Box::pin(origin.commit(context, group, events, indexes, payloads)).await??
                }
                None if let Some(step) = self.options.split => {
                    let (step, events) = (step.without_limits(), Transferred::Send(command));
                    Box::pin(step.commit(context, group, events, payloads)).await??
                }
                None => {
                    context
                        .commit(group, Proposal { command, payloads })
                        .await??
                }
            })
        };
        match sent.await {
            Ok(results) => {
                for (item, result) in batch.iter_mut().zip(results) {
                    item.result = result.map_err(ServiceError::from).map(|it| Accepted {
                        is_duplicate: it.is_duplicate && !item.has_request_key,
                        ..it
                    });
                }
            }
            Err(error) => {
                if matches!(error, ServiceError::Unavailable(_)) {
                    self.messaging
                        .state
                        .partitions
                        .note_failure(partition.group);
                }
                for item in batch {
                    item.result = Err(error.clone());
                }
            }
        }
    }
}
