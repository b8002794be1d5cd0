//! Finds the results of an earlier send with the same idempotency key, without a command.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use millrace_model::catalog::Queue;
use millrace_model::log::outcome::Accepted;
use millrace_model::{DeduplicationKey, KeyScope, Refusal, Timestamp};

use super::Sending;
use super::partitioned::Item;
use crate::context::commit::GroupResult;
use crate::context::locate::moving;
use crate::messaging::publish::{Request, Slot};
use crate::{EventResult, Incoming, Messaging, Options, Refused, ServiceError};

/// A partitioned queue records a key for each event. If it has none for this many leading events,
/// the request counts as new, so that a refusal stays cheap.
const PROBED_EVENTS: usize = 4;

/// How many events are looked up concurrently.
const CONCURRENT_LOOKUPS: usize = 64;

/// Returns whether the request may be a retry to a partitioned queue whose limits have changed
/// since the first attempt. Other queues record a request as a whole.
pub(super) fn may_meet_new_limits(queue: &Queue, options: Options, now: Timestamp) -> bool {
    let queue_window_ms = queue.settings.config.deduplication_seconds * 1_000;
    let window_ms = options.window_ms.unwrap_or(queue_window_ms);
    queue.is_partitioned()
        && options.deduplication.is_some()
        && now < queue.settings.updated_at.plus_ms(window_ms)
}

/// Returns the indexes of the events that an earlier attempt stored, but that the queue's limits
/// refuse now.
pub(super) async fn find_stored_events(
    messaging: Messaging<'_>,
    queue: &Queue,
    events: &[Result<Incoming, Refused>],
    options: Options,
    is_refused: &(dyn Fn(&Incoming) -> bool + Sync),
) -> Result<BTreeSet<usize>, ServiceError> {
    let refused: Vec<_> = (0..events.len())
        .filter(|position| events[*position].as_ref().is_ok_and(is_refused))
        .collect();
    if refused.is_empty() {
        return Ok(BTreeSet::new());
    }

    // Derive each event's key and partition as the earlier attempt did, without the limits.
    let unlimited = events
        .iter()
        .map(|event| event.clone()?.check_size(usize::MAX));
    let request = Request::from_checked(unlimited.collect());
    let sending = Sending {
        messaging,
        request: &request,
        check: &|_| Ok(()),
        origin: None,
        options,
    };
    let items = sending.items(queue);
    let refused_items: Vec<_> = refused
        .iter()
        .filter_map(|position| match request.slots[*position] {
            Slot::Passed(index) => Some((*position, &items[index])),
            Slot::Refused(_) => None,
        })
        .collect();

    let mut stored = BTreeSet::new();
    for chunk in refused_items.chunks(CONCURRENT_LOOKUPS) {
        let lookups = chunk
            .iter()
            .map(|(_, item)| sending.find_earlier_event(queue, item));
        let results = try_join_all(lookups).await?;
        for ((position, _), earlier) in chunk.iter().zip(results) {
            if earlier.is_some() {
                stored.insert(*position);
            }
        }
    }
    Ok(stored)
}

impl Sending<'_> {
    /// Returns the results of an earlier send with this key, if there was one.
    ///
    /// In a partitioned queue, events that the earlier attempt did not store get `refusal`. Without
    /// a `refusal`, the events are not looked up one by one, since the commands recognize each of
    /// them.
    pub(super) async fn find_earlier_send(
        self,
        queue: Arc<Queue>,
        key: DeduplicationKey,
        refusal: Option<&ServiceError>,
    ) -> GroupResult<Option<Vec<EventResult>>> {
        if !queue.is_partitioned() {
            return self.find_earlier_in_queue(&queue, key).await;
        }
        match (self.find_earlier_before_raise(&queue).await?, refusal) {
            (Ok(None), Some(refusal)) => match self.find_earlier_events(&queue, refusal).await {
                // A group may not have adopted a new partition yet.
                Err(ServiceError::Refused(Refusal::QueueNotFound(_))) => {
                    Ok(Err(moving(queue.name.as_str())))
                }
                results => results.map(Ok),
            },
            (results, _) => Ok(results),
        }
    }

    /// Looks up the key in the group that the queue is leaving, and then in its current group.
    pub(super) async fn find_earlier_in_queue(
        self,
        queue: &Queue,
        key: DeduplicationKey,
    ) -> GroupResult<Option<Vec<EventResult>>> {
        let messaging = self.messaging;
        let scope = KeyScope::Queue(queue.id);
        if let Some(moving) = queue.moving.filter(|moving| moving.handover_started) {
            let in_old_group = messaging
                .find_earlier_results(moving.from, scope, key, true)
                .await?;
            if !matches!(in_old_group, Ok(None)) {
                return Ok(in_old_group);
            }
        }

        messaging
            .find_earlier_results(queue.group, scope, key, false)
            .await
    }

    /// Looks up each event in its partition. Returns `None` if none of the first few is recorded.
    async fn find_earlier_events(
        self,
        queue: &Queue,
        refusal: &ServiceError,
    ) -> Result<Option<Vec<EventResult>>, ServiceError> {
        let items = self.items(queue);
        let (probed, rest) = items.split_at(items.len().min(PROBED_EVENTS));
        let mut earlier = Vec::new();
        for chunk in [probed].into_iter().chain(rest.chunks(CONCURRENT_LOOKUPS)) {
            let lookups = chunk
                .iter()
                .map(|item| self.find_earlier_event(queue, item));
            earlier.extend(try_join_all(lookups).await?);
            if earlier.iter().all(Option::is_none) {
                return Ok(None);
            }
        }

        let result = |slot: &Slot| EventResult {
            result: match slot {
                Slot::Refused(refused) => Err(refused.error.clone()),
                Slot::Passed(index) => earlier[*index].ok_or_else(|| refusal.clone()),
            },
            explained: Vec::new(),
            parked: 0,
        };
        Ok(Some(self.request.slots.iter().map(result).collect()))
    }

    /// Returns the result that a partition has recorded for the event's deduplication key.
    async fn find_earlier_event(
        self,
        queue: &Queue,
        item: &Item,
    ) -> Result<Option<Accepted>, ServiceError> {
        let Some((once, first)) = item.options.once.zip(item.next_partition) else {
            return Ok(None);
        };

        // During a raise, a later partition may have taken the key.
        let end = if queue.partitioning.raised_from.is_some() {
            queue.partition_count()
        } else {
            first + 1
        };
        for index in first..end {
            if let Some(results) = self
                .find_earlier_in_queue(queue.partition(index), once.key)
                .await??
            {
                let accepted = results.into_iter().find_map(|event| event.result.ok());
                let is_duplicate = !item.has_request_key;
                return Ok(accepted.map(|accepted| Accepted {
                    is_duplicate,
                    ..accepted
                }));
            }
        }
        Ok(None)
    }
}
