//! Sends to a partitioned queue, with one command for each partition that gets events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use millrace_model::catalog::Queue;
use millrace_model::log::command::{EventDeduplication, EventOptions, Send, Transferred};
use millrace_model::log::outcome::Accepted;
use millrace_model::{
    EntryMetadata, KeyScope, Proposal, Refusal, Unavailable, messaging::partition,
};
use tokio::time::Instant;

use super::Sending;
use crate::base::backoff::wait;
use crate::base::error::ServiceError;
use crate::context::commit::GroupResult;
use crate::context::locate::{MOVE_MAX, moving};
use crate::messaging::event::DeduplicationRules;
use crate::messaging::publish::{EventResult, Slot};
use crate::messaging::transfer::Origin;

/// An event that has passed the checks, with the state of its delivery.
pub(super) struct Item {
    /// The event's index in the request's checked events.
    index: usize,
    pub(super) options: EventOptions,
    metadata: EntryMetadata,
    /// Selects the partition; `None` if any will do.
    routing_key: Option<u64>,
    /// Whether its deduplication key is derived from the request's idempotency key.
    pub(super) has_request_key: bool,
    /// The partition to try next; `None` when the result is final.
    pub(super) next_partition: Option<u32>,
    /// The result of the last attempt.
    result: Result<Accepted, ServiceError>,
}

impl Sending<'_> {
    /// Commits the checked events in their partitions. Returns one result for each event of the
    /// request.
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
        let mut items = self.items(&queue);
        let name = queue.name.clone();
        self.check_split_capacity(&queue, &items).await?;
        self.send_items(queue, &mut items).await;

        match request_error(&items) {
            // A full queue is reported for each event, as it is without partitions.
            None | Some(ServiceError::Refused(Refusal::QueueFull(_))) => {}
            // The queue may have been deleted and created again.
            Some(ServiceError::Refused(Refusal::QueueNotFound(_))) => {
                return Ok(Err(moving(name.as_str())));
            }
            Some(error) => return Err(error.clone()),
        }

        let result = |slot: &Slot| EventResult {
            result: match slot {
                Slot::Refused(refused) => Err(refused.error.clone()),
                Slot::Passed(index) => items[*index].result.clone(),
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

        let used = BTreeSet::from_iter(items.iter().filter_map(|item| item.next_partition));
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
        let Some(key) = self.options.deduplication else {
            return Ok(Ok(None));
        };
        // A single event has the request's key in either case, so its command finds the record.
        let count = self.request.slots.len();
        if count <= 1 || queue.partitioning.raised_from != Some(1) {
            return Ok(Ok(None));
        }

        // Until the group has adopted the raise, it may still record the batch as a whole.
        let context = self.messaging.context;
        context
            .log()
            .adopted(queue.group, context.revision())
            .await?;

        let mut earlier = self.find_earlier_results(queue, key).await?;
        if matches!(earlier, Ok(None)) {
            earlier = self
                .messaging
                .find_earlier_results(queue.group, KeyScope::Queue(queue.id), key, false)
                .await?;
        }

        // A record of another length belongs to the first event alone.
        Ok(earlier.map(|results| results.filter(|results| results.len() == count)))
    }

    /// Prepares each checked event for sending, and chooses the partition to try first.
    pub(super) fn items(self, queue: &Queue) -> Vec<Item> {
        let config = &queue.settings.config;
        let events = &self.request.passed.events;
        let rules = DeduplicationRules::for_queue(config);
        let window_ms = self.options.window_ms.unwrap_or(rules.window_ms);
        let entry_metadata = self.entry_metadata(config.kind);
        // All events without a key go to the same partition, and so need only one command.
        let default_partition = self.messaging.any_partition(queue, &BTreeSet::new());

        let mut items = Vec::with_capacity(events.len());
        for (position, slot) in (0_u128..).zip(&self.request.slots) {
            let &Slot::Passed(index) = slot else { continue };
            let mut options =
                Origin::options(self.origin, index, self.options.of(&events[index], rules));
            let metadata = entry_metadata.get(index).copied().unwrap_or_default();

            // Each event gets its own idempotency key: new partitions split a retry differently.
            let mut has_request_key = false;
            if let Some(mut key) = self.options.deduplication
                && window_ms > 0
                && options.once.is_none()
            {
                key.key = (u128::from_be_bytes(key.key) ^ position).to_be_bytes();
                options.once = Some(EventDeduplication { key, window_ms });
                has_request_key = true;
            }

            let deduplication_key = options.once.map(|once| once.key);
            let routing_key = partition::routing_key(config.kind, metadata, deduplication_key);
            let partition = routing_key
                .map(|key| queue.partition_for(key))
                .or(default_partition);
            items.push(Item {
                index,
                options,
                metadata,
                routing_key,
                has_request_key,
                next_partition: partition.map(|partition| partition.partitioning.index),
                result: Err(Unavailable::NoQuorum.into()),
            });
        }
        items
    }

    /// Sends in rounds, and repeats only the events that certainly had no effect.
    async fn send_items(self, mut queue: Arc<Queue>, items: &mut [Item]) {
        let deadline = Instant::now() + MOVE_MAX;
        let mut failed_partitions = BTreeSet::new();
        for attempt in 1.. {
            let mut batches = BTreeMap::<u32, Vec<&mut Item>>::new();
            for item in &mut *items {
                if let Some(index) = item.next_partition {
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

            let is_outdated = self.reroute(&queue, items, &mut failed_partitions);
            if !is_outdated {
                continue;
            }

            // A partition is moving or new: wait, and look the queue up again.
            wait(attempt).await;
            let catalog = self.messaging.context.fresh().await.ok();
            match catalog.as_ref().and_then(|catalog| catalog.queue(queue.id)) {
                Some(current) if Instant::now() < deadline => queue = Arc::clone(current),
                _ => break,
            }
        }
    }

    /// Decides from its result where each event goes next, if anywhere. Returns whether the catalog
    /// may be outdated.
    fn reroute(
        self,
        queue: &Queue,
        items: &mut [Item],
        failed_partitions: &mut BTreeSet<u32>,
    ) -> bool {
        let mut is_outdated = false;
        // Chosen once, so that the rerouted events of a round share a command.
        let mut alternative = None;

        for item in items {
            let Some(index) = item.next_partition.take() else {
                continue;
            };
            let Err(error) = &item.result else { continue };

            item.next_partition = match error {
                ServiceError::Refused(Refusal::OtherPartition(next)) => Some(*next),
                ServiceError::Refused(
                    Refusal::QueueMoving(_) | Refusal::QueueNotFound(_) | Refusal::StalePlan(_),
                ) => {
                    is_outdated = true;
                    Some(index)
                }
                // An event without a key can avoid a partition that is full or unavailable.
                ServiceError::Refused(Refusal::QueueFull(_))
                | ServiceError::Unavailable(
                    Unavailable::NoQuorum | Unavailable::StorageFull | Unavailable::Overloaded,
                ) if item.routing_key.is_none() => {
                    failed_partitions.insert(index);
                    alternative
                        .get_or_insert_with(|| {
                            self.messaging.any_partition(queue, failed_partitions)
                        })
                        .map(|partition| partition.partitioning.index)
                }
                _ => None,
            };
        }
        is_outdated
    }

    /// Sends a batch to the partition with this index, and stores the result in each item.
    async fn send_batch(self, queue: &Queue, index: u32, batch: &mut [&mut Item]) {
        let partition = queue.partition(index);
        match self.commit_batch(queue, partition, batch).await {
            Ok(results) => {
                for (item, result) in batch.iter_mut().zip(results) {
                    // A repeated request gets its original response, which reported no duplicate.
                    item.result = result.map_err(ServiceError::from).map(|accepted| Accepted {
                        is_duplicate: accepted.is_duplicate && !item.has_request_key,
                        ..accepted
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

    /// Commits one command with the events of `batch` in a `partition` of `queue`.
    async fn commit_batch(
        self,
        queue: &Queue,
        partition: &Queue,
        batch: &[&mut Item],
    ) -> Result<Vec<Result<Accepted, Refusal>>, ServiceError> {
        let command = Send {
            queue: partition.id,
            deduplication: None,
            events: batch.iter().map(|item| item.options.clone()).collect(),
            marks: batch.iter().map(|item| item.metadata).collect(),
            partitions: Some(queue.partition_count()),
        };
        let stored = &self.request.passed.stored;
        let payloads = batch
            .iter()
            .map(|item| stored[item.index].clone())
            .collect();
        let indexes = Vec::from_iter(batch.iter().map(|item| item.index));

        if !self.ids_have_arrived(partition, &command.events).await? {
            return Err(moving(queue.name.as_str()).into());
        }

        let context = self.messaging.context;
        let group = partition.group;
        let outcome = match self.origin {
            Some(origin) => {
                let events = Transferred::Send(command);
                Box::pin(origin.commit(context, group, events, indexes.into_iter(), payloads))
                    .await?
            }
            None if let Some(step) = self.options.split => {
                let step = step.without_limits();
                let events = Transferred::Send(command);
                Box::pin(step.commit(context, group, events, payloads)).await?
            }
            None => {
                context
                    .commit(group, Proposal { command, payloads })
                    .await?
            }
        };
        Ok(outcome?)
    }
}

/// Returns the error that fails the whole request: an unknown outcome of any event, or else the
/// first error if all events have failed.
fn request_error(items: &[Item]) -> Option<&ServiceError> {
    let mut errors = items.iter().filter_map(|item| item.result.as_ref().err());

    // A client must not take an event with an unknown outcome for a rejected one.
    let unknown = errors.clone().find(|error| {
        matches!(
            error,
            ServiceError::Unavailable(Unavailable::OutcomeUnknown | Unavailable::Fault(_))
        )
    });
    if unknown.is_some() {
        return unknown;
    }

    let have_all_failed = items.iter().all(|item| item.result.is_err());
    if have_all_failed { errors.next() } else { None }
}
