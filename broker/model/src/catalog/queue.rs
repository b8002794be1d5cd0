//! Queues of the catalog, and their moves.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ResourcePolicy, Versioned, admits};
use crate::auth::access::{AccessRequest, Action, Resource};
use crate::base::id::{GroupId, QueueId, Revision};
use crate::base::name::Name;
use crate::config::queue::QueueConfig;
use crate::messaging::partition;
use crate::messaging::receipt::Receipt;
use crate::{Lane, QueueKind, Timestamp};

/// A queue of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queue {
    /// Its id.
    pub id: QueueId,
    /// The data group that serves the queue. During a move, entries may still be in transit.
    pub group: GroupId,
    /// Its name.
    pub name: Name,
    /// Its configuration.
    pub settings: Versioned<QueueConfig>,
    /// Set while it moves.
    pub moving: Option<Moving>,
    /// Its former groups. They forward late arrivals, so they are notified of its deletion.
    pub left: Vec<GroupId>,
    /// Its policy, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Arc<ResourcePolicy>>,
    /// Its other partitions, or its place among them.
    #[serde(default, skip_serializing_if = "Partitioning::is_none")]
    pub partitioning: Partitioning,
    /// See [`Queue::dead_letters_tracked_since`]. Unset until the first update at format 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracked_since: Option<Timestamp>,
    /// The link whose buffer it is. Not serialized: see [`super::Catalog::assign_owner`].
    #[serde(skip)]
    pub owner: Option<Name>,
}

impl Queue {
    /// The time since which no message has gone to a dead-letter queue other than the present one.
    #[must_use]
    pub fn dead_letters_tracked_since(&self) -> Timestamp {
        self.tracked_since.unwrap_or(self.settings.updated_at)
    }
}

/// A partitioned queue is its own first partition. The others have its name and settings, and
/// their own ids and groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partitioning {
    /// The index of this partition.
    pub index: u32,
    /// The other partitions. Only the first one has them.
    pub others: Box<[Arc<Queue>]>,
    /// The partition count before an increase, until the keys have been handed over.
    pub raised_from: Option<u32>,
}

impl Partitioning {
    fn is_none(&self) -> bool {
        self.index == 0 && self.others.is_empty()
    }
}

/// The move of a queue or topic to another group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moving {
    /// The source group.
    pub from: GroupId,
    /// The target group.
    pub to: GroupId,
    /// The revision that began the move, which identifies it.
    pub revision: Revision,
    /// Whether the handover has begun. Until then the old group serves the queue, and the new group
    /// gets ready.
    #[serde(rename = "leaves")]
    pub handover_started: bool,
}

impl Queue {
    /// Whether it has several partitions.
    #[must_use]
    pub fn is_partitioned(&self) -> bool {
        !self.partitioning.others.is_empty()
    }

    /// The number of its partitions, at least 1.
    #[must_use]
    pub fn partition_count(&self) -> u32 {
        self.partitioning.others.len() as u32 + 1
    }

    /// The queue itself, and its other partitions.
    pub fn partitions(&self) -> impl Iterator<Item = &Self> + Clone {
        std::iter::once(self).chain(self.partitioning.others.iter().map(Arc::as_ref))
    }

    /// The partition with this index, or the last one.
    #[must_use]
    pub fn partition(&self, index: u32) -> &Self {
        match index.min(self.partition_count() - 1) {
            0 => self,
            index => &self.partitioning.others[index as usize - 1],
        }
    }

    /// The only partition that can have this sequence.
    #[must_use]
    pub fn partition_with(&self, sequence: u64) -> &Self {
        self.partition(partition::of_sequence(sequence))
    }

    /// Converts a client's receipt for this queue into that of the partition that issued it.
    #[must_use]
    pub fn partition_receipt(&self, mut receipt: Receipt) -> Receipt {
        if receipt.queue == self.id {
            receipt.queue = self.partition_with(receipt.sequence).id;
        }
        receipt
    }

    /// The partition that first gets an event with this routing key. While partitions are being
    /// added, it is the key's old one.
    #[must_use]
    pub fn partition_for(&self, key: u64) -> &Self {
        self.partition(partition::owner(
            key,
            self.partitioning
                .raised_from
                .unwrap_or(self.partition_count()),
        ))
    }

    /// Whether a FIFO key can have messages in two partitions, while partitions are being added.
    #[must_use]
    pub fn is_handing_over(&self, lane: Lane) -> bool {
        let owner_among = |count| partition::owner(lane.0, count);
        let old_owner = self.partitioning.raised_from.map(owner_among);
        self.settings.config.kind == QueueKind::Fifo
            && old_owner.is_some_and(|old| old != owner_among(self.partition_count()))
    }

    /// The group that deliveries are sent to. During a move this is the old group, which forwards
    /// them. So they arrive after the entries that it handed over, and never before the new group
    /// knows how many entries there are.
    #[must_use]
    pub fn delivered_to(&self) -> GroupId {
        self.moving.map_or(self.group, |moving| moving.from)
    }

    /// Whether the retention of the queue ends before a message with this delay is due.
    #[must_use]
    pub fn drops_before(&self, delay_ms: u64) -> bool {
        let kept = self.settings.config.retention_seconds;
        kept.is_some_and(|seconds| delay_ms >= seconds * 1_000)
    }

    /// Whether it accepts events from the subscriptions of `topic`. Its policy must allow a topic
    /// of another account, and must not deny one of its own account by name.
    #[must_use]
    pub fn takes_from(&self, topic: &Name) -> bool {
        let access = AccessRequest::new(Action::Send, Resource::Queue(self.name.as_str()));
        admits(self.policy.as_deref(), topic, access)
    }

    /// Its group after the current move, if any, has ended.
    #[must_use]
    pub fn target(&self) -> GroupId {
        self.moving.map_or(self.group, |moving| moving.to)
    }
}
