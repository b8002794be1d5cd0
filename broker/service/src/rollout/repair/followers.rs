//! Collects the waiting messages that one command moves behind its own in FIFO queues.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::Queue;
use millrace_model::log::command::RestoreOrder;
use millrace_model::{Lane, QueueId, Timestamp, TopicId, limit};

use super::order::{Arrival, Order, Queued};
use crate::{Rollout, ServiceError};

/// A page ends once its corrections move this many messages, since its group waits meanwhile.
const PAGE_MOVES_MAX: usize = 4 * limit::REDO_KEY_MOVES_MAX;

#[derive(Default)]
pub(super) struct Followers {
    /// The FIFO queues or partitions, each with the messages that follow its corrections.
    listed: BTreeMap<QueueId, BTreeSet<u64>>,
    /// The keys whose followers are known to wait.
    checked: BTreeSet<(QueueId, Lane)>,
}

impl Followers {
    /// Returns whether the command must take no further event.
    pub(super) fn is_full(&self) -> bool {
        self.listed.values().map(BTreeSet::len).sum::<usize>() >= PAGE_MOVES_MAX
    }

    /// Returns the waiting messages that must follow a correction; `None` if they are too many.
    pub(super) async fn find(
        &mut self,
        rollout: Rollout<'_>,
        order: &mut Order,
        queue: &Queue,
        arrival: &Arrival,
    ) -> Result<Option<Vec<Queued>>, ServiceError> {
        if let Entry::Vacant(unread) = self.listed.entry(queue.id) {
            rollout.read_keys(order, queue).await?;
            unread.insert(BTreeSet::new());
        }

        loop {
            let Some(followers) = order.followers(queue.id, arrival) else {
                return Ok(None);
            };

            // Those that have left do no harm, unless they would stop the correction.
            let are_too_many = followers.len() > limit::REDO_KEY_MOVES_MAX;
            let key = (queue.id, arrival.lane);
            if (!are_too_many && are_movable(&followers)) || self.checked.contains(&key) {
                return Ok((!are_too_many).then_some(followers));
            }

            let listed = (arrival, &followers[..]);
            let forgetting = rollout.forget_taken(order, queue, listed, !are_too_many);
            if !forgetting.await? {
                self.checked.insert(key);
            }
        }
    }

    /// Notes that the command moves the `followers` of a correction.
    pub(super) fn list(
        &mut self,
        order: &mut Order,
        queue: QueueId,
        arrival: &Arrival,
        followers: &[Queued],
    ) {
        let sequences = followers.iter().map(|message| message.sequence);
        self.listed.entry(queue).or_default().extend(sequences);
        if let Some(first) = followers.first() {
            order.note_listed(queue, arrival.lane, first.sequence);
        }
    }

    /// Builds the orders. `events` has the sequence and time of the corrected events, by queue.
    pub(super) fn into_orders(
        self,
        order: &Order,
        topic: TopicId,
        mut events: BTreeMap<QueueId, Vec<(u64, Timestamp)>>,
    ) -> Vec<RestoreOrder> {
        let orders = self.listed.into_iter().filter_map(|(queue, later)| {
            Some(RestoreOrder {
                queue,
                topic,
                events: events.remove(&queue)?,
                later: later.into_iter().collect(),
                unread_from: order.unread_from(queue),
                is_resend: false,
            })
        });
        orders.collect()
    }
}

/// A message without an origin cannot be moved, since nothing would find it again.
pub(super) fn are_movable(messages: &[Queued]) -> bool {
    messages.iter().all(|message| message.origin.is_some())
}
