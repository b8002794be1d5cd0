//! Queues of the catalog, and their moves.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ResourcePolicy, Versioned, admits};
use crate::access::{Action, Deed, Resource};
use crate::id::{GroupId, QueueId, Revision};
use crate::name::Name;
use crate::queue::QueueConfig;

/// A queue of the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queue {
    /// Its id.
    pub id: QueueId,
    /// The data group that takes all requests: it holds the entries, or they come to it.
    pub group: GroupId,
    /// Its name.
    pub name: Name,
    /// Its configuration.
    pub settings: Versioned<QueueConfig>,
    /// Set while it moves.
    pub moving: Option<Moving>,
    /// Groups that it left: what reaches them late is sent on, so they are told when it is deleted.
    pub left: Vec<GroupId>,
    /// Its policy, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Arc<ResourcePolicy>>,
}

/// The move of a queue or topic to another group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moving {
    /// Where it comes from.
    pub from: GroupId,
    /// Where it goes.
    pub to: GroupId,
    /// The revision that began the move: its name.
    pub revision: Revision,
    /// Whether the handover has begun. Until then the old group serves the queue, and the new group
    /// gets ready.
    pub leaves: bool,
}

impl Queue {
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

    /// Whether the queue takes what subscriptions of a topic bring. Topics of another account need
    /// its policy for that; those of its own account must not be denied by name.
    #[must_use]
    pub fn takes_from(&self, topic: &Name) -> bool {
        let deed = Deed::new(Action::Send, Resource::Queue(self.name.as_str()));
        admits(self.policy.as_deref(), topic, deed)
    }

    /// The group that it will be in when it moves no more.
    #[must_use]
    pub fn target(&self) -> GroupId {
        self.moving.map_or(self.group, |moving| moving.to)
    }
}
