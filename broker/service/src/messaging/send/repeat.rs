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

/// Returns whether the request may be a retry to a partitioned queue whose limits have changed
/// since the first attempt. Other queues record a request as a whole.
pub(super) fn may_meet_new_limits(queue: &Queue, options: Options, now: Timestamp) -> bool {
    let own_ms = queue.settings.config.deduplication_seconds * 1_000;
    let window_ms = options.window_ms.unwrap_or(own_ms);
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
    let refused = (0..events.len()).filter(|at| events[*at].as_ref().is_ok_and(is_refused));
    let (refused, mut stored) = (Vec::from_iter(refused), BTreeSet::new());
    if refused.is_empty() {
        return Ok(stored);
    }
    let unlimited = events.iter().map(|it| it.clone()?.check_size(usize::MAX));
    let request = Request::from_checked(unlimited.collect());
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
        let found = try_join_all(
            chunk
                .iter()
                .map(|(_, it)| sending.find_earlier_event(queue, it)),
        )
        .await?;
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
        let (messaging, scope) = (self.messaging, KeyScope::Queue(queue.id));
        if let Some(moving) = queue.moving.filter(|it| it.leaves) {
            let left = messaging
                .find_earlier_results(moving.from, scope, key, true)
                .await?;
            if !matches!(left, Ok(None)) {
                return Ok(left);
            }
        }
        messaging
            .find_earlier_results(queue.group, scope, key, false)
            .await
    }

    async fn find_earlier_events(
        self,
        queue: &Queue,
        refusal: &ServiceError,
    ) -> Result<Option<Vec<EventResult>>, ServiceError> {
        let (items, mut found) = (self.items(queue), Vec::new());
        let (first, rest) = items.split_at(items.len().min(PROBED_EVENTS));
        for items in [first].into_iter().chain(rest.chunks(64)) {
            found.extend(
                try_join_all(items.iter().map(|it| self.find_earlier_event(queue, it))).await?,
            );
            if found.iter().all(Option::is_none) {
                return Ok(None);
            }
        }
        let result = |slot: &Slot| EventResult {
            result: match slot {
                Slot::Refused(refused) => Err(refused.error.clone()),
                Slot::Passed(at) => found[*at].ok_or_else(|| refusal.clone()),
            },
            explained: Vec::new(),
            parked: 0,
        };
        Ok(Some(self.request.slots.iter().map(result).collect()))
    }

    async fn find_earlier_event(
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
            if let Some(results) = self
                .find_earlier_in_queue(queue.partition(index), once.key)
                .await??
            {
                let accepted = results.into_iter().find_map(|it| it.result.ok());
                let is_duplicate = !item.has_request_key;
                return Ok(accepted.map(|it| Accepted { is_duplicate, ..it }));
            }
        }
        Ok(None)
    }
}
