//! Finds the results of an earlier send with the same idempotency key, without a command.

use std::sync::Arc;

use futures::future::try_join_all;
use millrace_model::catalog::Queue;
use millrace_model::log::outcome::Accepted;
use millrace_model::{DeduplicationKey, KeyScope, Refusal};

use super::Sending;
use super::partitioned::Item;
use crate::context::commit::GroupResult;
use crate::context::locate::moving;
use crate::messaging::publish::Slot;
use crate::{EventResult, ServiceError};

/// A partitioned queue remembers each event by itself. If it knows none of the first few, the
/// request counts as new, so that a refusal stays cheap.
const PROBED_EVENTS: usize = 4;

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
