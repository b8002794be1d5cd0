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

/// A partitioned queue remembers each event by itself. If it knows none of the first few, the
/// request counts as new, so that a refusal stays cheap.
const PROBED_EVENTS: usize = 4;

/// Whether the request may be a retry to a partitioned queue whose limits have changed since the
/// first attempt. Other queues remember a request as a whole.
pub(super) fn may_meet_new_limits(queue: &Queue, options: Options, now: Timestamp) -> bool {
    let own_ms = queue.settings.config.deduplication_seconds * 1_000;
    let window_ms = options.window_ms.unwrap_or(own_ms);
    queue.is_partitioned()
        && options.deduplication.is_some()
        && now < queue.settings.updated_at.plus_ms(window_ms)
}

/// The positions of the events that the queue's limits refuse now, but that it has stored before.
pub(super) async fn stored_before(
    messaging: Messaging<'_>,
    queue: &Queue,
    (events, options): (&[Result<Incoming, Refused>], Options),
    is_refused: &(dyn Fn(&Incoming) -> bool + Sync),
) -> Result<BTreeSet<usize>, ServiceError> {
    let refused = (0..events.len()).filter(|at| events[*at].as_ref().is_ok_and(is_refused));
    let (refused, mut stored) = (Vec::from_iter(refused), BTreeSet::new());
    if refused.is_empty() {
        return Ok(stored);
    }
    let unlimited = events.iter().map(|it| it.clone()?.taken(usize::MAX));
    let request = Request::sort(unlimited.collect());
    let sending = Sending {
        messaging,
        request: &request,
        check: &|_| Ok(()),
        origin: None,
        options,
    };
    let items = sending.items(queue);
    let item = |at: &usize| match request.slots[*at] {
        Slot::Passed(index) => Some((*at, &items[index])),
        Slot::Refused(_) => None,
    };
    for chunk in Vec::from_iter(refused.iter().filter_map(item)).chunks(64) {
        let found = try_join_all(chunk.iter().map(|(_, it)| sending.recall_one(queue, it))).await?;
        stored.extend(
            chunk
                .iter()
                .zip(found)
                .filter_map(|((at, _), found)| found.map(|_| *at)),
        );
    }
    Ok(stored)
}

impl Sending<'_> {
    /// Events that an earlier attempt has not stored in a partitioned queue get `refusal`. Without
    /// one, such a queue is not asked, since its commands recognize each event.
    pub(super) async fn recall(
        self,
        queue: Arc<Queue>,
        key: DeduplicationKey,
        refusal: Option<&ServiceError>,
    ) -> GroupResult<Option<Vec<EventResult>>> {
        if !queue.is_partitioned() {
            return self.recorded(&queue, key).await;
        }
        match (self.results_before_raise(&queue).await?, refusal) {
            (Ok(None), Some(refusal)) => match self.recall_each(&queue, refusal).await {
                // A group may not have adopted a new partition yet.
                Err(ServiceError::Refused(Refusal::QueueNotFound(_))) => {
                    Ok(Err(moving(queue.name.as_str())))
                }
                results => results.map(Ok),
            },
            (results, _) => Ok(results),
        }
    }

    /// The record of the key in the queue's group, or in the one that it is leaving.
    pub(super) async fn recorded(
        self,
        queue: &Queue,
        key: DeduplicationKey,
    ) -> GroupResult<Option<Vec<EventResult>>> {
        let (messaging, scope) = (self.messaging, KeyScope::Queue(queue.id));
        if let Some(moving) = queue.moving.filter(|it| it.leaves) {
            let left = messaging
                .earlier_results(moving.from, scope, key, true)
                .await?;
            if !matches!(left, Ok(None)) {
                return Ok(left);
            }
        }
        messaging
            .earlier_results(queue.group, scope, key, false)
            .await
    }

    async fn recall_each(
        self,
        queue: &Queue,
        refusal: &ServiceError,
    ) -> Result<Option<Vec<EventResult>>, ServiceError> {
        let (items, mut found) = (self.items(queue), Vec::new());
        let (first, rest) = items.split_at(items.len().min(PROBED_EVENTS));
        for items in [first].into_iter().chain(rest.chunks(64)) {
            found.extend(try_join_all(items.iter().map(|it| self.recall_one(queue, it))).await?);
            if found.iter().all(Option::is_none) {
                return Ok(None);
            }
        }
        let result = |slot: &Slot| EventResult {
            result: match slot {
                Slot::Refused(refused) => Err(refused.denied.clone()),
                Slot::Passed(at) => found[*at].ok_or_else(|| refusal.clone()),
            },
            explained: Vec::new(),
            parked: 0,
        };
        Ok(Some(self.request.slots.iter().map(result).collect()))
    }

    async fn recall_one(
        self,
        queue: &Queue,
        item: &Item,
    ) -> Result<Option<Accepted>, ServiceError> {
        let Some((once, first)) = item.options.once.zip(item.next) else {
            return Ok(None);
        };
        // During a raise, a later partition may have taken the key.
        let end = queue
            .partitioning
            .raised_from
            .map_or(first + 1, |_| queue.partition_count());
        for index in first..end {
            if let Some(results) = self.recorded(queue.partition(index), once.key).await?? {
                let accepted = results.into_iter().find_map(|it| it.result.ok());
                let is_duplicate = !item.has_request_key;
                return Ok(accepted.map(|it| Accepted { is_duplicate, ..it }));
            }
        }
        Ok(None)
    }
}
