//! Commands that deliver events between groups.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Park, RestoreOrder};
use crate::base::encoding;
use crate::base::id::{GroupId, QueueId, Revision, SubscriptionId};
use crate::messaging::kind::EntryMetadata;
use crate::messaging::origin::Origin;
use crate::time::Timestamp;

/// The queues and subscriptions that plans name in other groups. All others are in the group that
/// applies the plans.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteTargets {
    /// Queues with their groups, in order of their ids.
    pub queues: Vec<(QueueId, GroupId)>,
    /// Subscriptions with the groups of their topics, in order of their ids.
    pub subscriptions: Vec<(SubscriptionId, GroupId)>,
}

impl RemoteTargets {
    /// The group of a queue; `None` if it is local.
    #[must_use]
    pub fn queue(&self, id: QueueId) -> Option<GroupId> {
        let at = self.queues.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        Some(self.queues[at].1)
    }

    /// The group of a subscription's parked list; `None` if it is local.
    #[must_use]
    pub fn subscription(&self, id: SubscriptionId) -> Option<GroupId> {
        let index = self.subscriptions.binary_search_by_key(&id, |(id, _)| *id);
        Some(self.subscriptions[index.ok()?].1)
    }

    /// Whether all destinations are local.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.subscriptions.is_empty()
    }

    /// The groups named, each once.
    #[must_use]
    pub fn groups(&self) -> BTreeSet<GroupId> {
        let queues = self.queues.iter().map(|(_, group)| *group);
        let subscriptions = self.subscriptions.iter().map(|(_, group)| *group);
        queues.chain(subscriptions).collect()
    }
}

/// Items that one group accepted for another, in outbox order. The proposal has each of their
/// payloads once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deliver {
    /// The group that accepted the items.
    pub source: GroupId,
    /// The sequence of the first item in the outbox; the others follow without a gap.
    pub first: u64,
    /// The latest revision that an item was planned against. The target must adopt it first.
    pub revision: Revision,
    /// The items to store.
    #[serde(with = "encoding::list")]
    pub items: Vec<OutboxItem>,
    /// The time of the source group when it sent them. Needs [`crate::Feature::TimeSync`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_at: Option<Timestamp>,
}

/// One delivery or park on its way between groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxItem {
    /// Which of the proposal's payloads.
    pub payload: u32,
    /// When it was accepted.
    pub accepted_at: Timestamp,
    /// Where it goes.
    pub to: OutboxTarget,
}

/// A destination in another group. Variants are only ever added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxTarget {
    /// Into a queue.
    Queue {
        /// The queue.
        queue: QueueId,
        /// Delay asked for, in milliseconds from the acceptance; `None` takes the queue's.
        delay_ms: Option<u64>,
        /// The metadata that the queue needs.
        marks: EntryMetadata,
    },
    /// Into a parked list.
    Parked {
        /// The subscription.
        subscription: SubscriptionId,
        /// Stable code of the reason.
        code: String,
        /// A human-readable reason.
        detail: String,
        /// The plugin version that failed, as `name@version`.
        plugin: Option<String>,
        /// Instructions that the plugin used for the event.
        fuel: u64,
    },
    /// From a partition into its dead-letter queue.
    DeadLetter {
        /// The dead-letter queue.
        queue: QueueId,
        /// The metadata that the queue needs.
        marks: EntryMetadata,
        /// Its source queue, and why it became a dead letter.
        letter: Box<crate::messaging::dead_letter::DeadLetterOrigin>,
    },
    /// Into a queue, by a repair: no other message is dropped for it.
    Repaired {
        /// The queue.
        queue: QueueId,
        /// See [`OutboxTarget::Queue`].
        delay_ms: Option<u64>,
        /// The metadata that the queue needs.
        marks: EntryMetadata,
    },
    /// Into a FIFO queue, in place of a wrong message. If that no longer waits, as `Repaired`.
    Replacement {
        /// The queue.
        queue: QueueId,
        /// See [`OutboxTarget::Queue`].
        delay_ms: Option<u64>,
        /// The metadata that the queue needs.
        marks: EntryMetadata,
        /// The sequence of the wrong message.
        replaces: u64,
    },
    /// Not a message, but an order for those before it. Its payload is ignored.
    Order(Box<RestoreOrder>),
    /// As `Parked`, for an event that a topic retains.
    ParkedFrom {
        /// The event.
        origin: Origin,
        /// The park, whose `payload` is ignored.
        park: Box<Park>,
    },
}

impl OutboxTarget {
    /// The destination in a queue, for a repair or a new event.
    #[must_use]
    pub fn entry(
        queue: QueueId,
        delay_ms: Option<u64>,
        marks: EntryMetadata,
        is_repair: bool,
    ) -> Self {
        if is_repair {
            return Self::Repaired {
                queue,
                delay_ms,
                marks,
            };
        }
        Self::Queue {
            queue,
            delay_ms,
            marks,
        }
    }

    /// The same destination for a message that was made from `origin`.
    #[must_use]
    pub fn with_origin(mut self, origin: Origin) -> Self {
        match self {
            Self::Queue { ref mut marks, .. }
            | Self::DeadLetter { ref mut marks, .. }
            | Self::Repaired { ref mut marks, .. }
            | Self::Replacement { ref mut marks, .. } => marks.origin = Some(origin),
            Self::Parked {
                subscription,
                code,
                detail,
                plugin,
                fuel,
            } => {
                let park = Box::new(Park {
                    subscription,
                    payload: 0,
                    code,
                    detail,
                    plugin,
                    fuel,
                });
                return Self::ParkedFrom { origin, park };
            }
            Self::Order(_) | Self::ParkedFrom { .. } => {}
        }
        self
    }

    /// The queue or the parked list that it goes to.
    #[must_use]
    pub fn receiver(&self) -> Receiver {
        match self {
            Self::Queue { queue, .. }
            | Self::DeadLetter { queue, .. }
            | Self::Repaired { queue, .. }
            | Self::Replacement { queue, .. } => Receiver::Queue(*queue),
            Self::Order(order) => Receiver::Queue(order.queue),
            Self::Parked { subscription, .. } => Receiver::ParkedList(*subscription),
            Self::ParkedFrom { park, .. } => Receiver::ParkedList(park.subscription),
        }
    }

    /// The queue, unless it goes into a parked list.
    #[must_use]
    pub fn queue(&self) -> Option<QueueId> {
        match self.receiver() {
            Receiver::Queue(queue) => Some(queue),
            Receiver::ParkedList(_) => None,
        }
    }
}

/// What gets an item of an outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receiver {
    /// A queue or partition.
    Queue(QueueId),
    /// The parked list of a subscription.
    ParkedList(SubscriptionId),
}

/// Confirms how much of the outbox another group has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    /// The other group.
    pub to: GroupId,
    /// The last sequence that it has stored.
    #[serde(rename = "upto")]
    pub last_sequence: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopicId;
    use crate::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};

    const ORIGIN: Origin = Origin {
        topic: TopicId(4),
        sequence: 5,
    };

    fn assert_bytes(target: &OutboxTarget, bytes: &[u8]) {
        assert_eq!(postcard::to_vec(target).as_deref(), Ok(bytes));
        assert_eq!(postcard::from_bytes(bytes).as_ref(), Ok(target));
    }

    #[test]
    fn a_message_without_an_origin_has_the_bytes_of_format_6() {
        let queue = QueueId(7);
        let marks = EntryMetadata::default();
        let letter = Box::new(DeadLetterOrigin {
            queue: QueueId(8),
            name: "q".to_owned(),
            sequence: 9,
            receive_count: 1,
            first_received_at: None,
            dead_at: Timestamp(6),
            cause: DeadLetterReason::Receives,
            reason: None,
        });

        for (target, before_marks, after_marks) in [
            (
                OutboxTarget::entry(queue, Some(9), marks, false),
                &[0, 7, 1, 9][..],
                &[][..],
            ),
            (
                OutboxTarget::DeadLetter {
                    queue,
                    marks,
                    letter,
                },
                &[2, 7],
                &[8, 1, b'q', 9, 1, 0, 6, 0, 0],
            ),
            (
                OutboxTarget::entry(queue, None, marks, true),
                &[3, 7, 0],
                &[],
            ),
        ] {
            assert_bytes(&target, &[before_marks, &[0, 0], after_marks].concat());

            let with_origin = [before_marks, &[0, 3, 0, 0, 4, 5], after_marks].concat();
            assert_bytes(&target.with_origin(ORIGIN), &with_origin);
        }
    }

    #[test]
    fn a_park_without_an_origin_has_the_bytes_of_format_6() {
        let target = OutboxTarget::Parked {
            subscription: SubscriptionId(7),
            code: "c".to_owned(),
            detail: "d".to_owned(),
            plugin: Some("p".to_owned()),
            fuel: 9,
        };
        let fields = [1, b'c', 1, b'd', 1, 1, b'p', 9];
        assert_bytes(&target, &[&[1, 7][..], &fields].concat());

        let with_origin = target.with_origin(ORIGIN);
        assert_bytes(&with_origin, &[&[6, 4, 5, 7, 0][..], &fields].concat());
        assert_eq!(
            with_origin.receiver(),
            Receiver::ParkedList(SubscriptionId(7))
        );
    }
}
