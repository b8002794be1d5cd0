//! The resources that move between groups.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Catalog, Moving, Queue};
use crate::auth::access::Resource;
use crate::base::account::Account;
use crate::base::id::GroupId;
use crate::base::name::Name;
use crate::base::refusal::Refusal;

/// A resource that lives in one data group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Movable {
    /// A topic with its subscriptions.
    Topic(Name),
    /// A queue, or its first partition.
    Queue(Name),
    /// A later partition of a queue, by its index.
    Partition(Name, u32),
}

impl Movable {
    /// A partition of a queue. An unpartitioned queue has the index 0.
    #[must_use]
    pub fn partition(name: Name, index: u32) -> Self {
        match index {
            0 => Self::Queue(name),
            _ => Self::Partition(name, index),
        }
    }

    /// The name of the topic or queue.
    #[must_use]
    pub fn name(&self) -> &Name {
        let (Self::Topic(name) | Self::Queue(name) | Self::Partition(name, _)) = self;
        name
    }

    /// The same resource under the full form of the name that it has in `account`.
    #[must_use]
    pub fn full(mut self, account: Account) -> Self {
        let (Self::Topic(name) | Self::Queue(name) | Self::Partition(name, _)) = &mut self;
        *name = name.full(account);
        self
    }

    /// The resource as policies name it.
    #[must_use]
    pub fn resource(&self) -> Resource<'_> {
        match self {
            Self::Topic(name) => Resource::Topic(name.as_str()),
            _ => Resource::Queue(self.name().as_str()),
        }
    }

    /// The queue or partition; `None` for a topic, or if the catalog lacks it.
    #[must_use]
    pub fn queue<'c>(&self, catalog: &'c Catalog) -> Option<&'c Queue> {
        let index = match self {
            Self::Topic(_) => return None,
            Self::Queue(_) => 0,
            Self::Partition(_, index) => *index as usize,
        };
        let queue = catalog.queues.get(self.name())?.partitions().nth(index)?;
        Some(queue)
    }

    /// The group that serves it, and its move.
    ///
    /// # Errors
    /// The catalog does not have the resource.
    pub fn place(&self, catalog: &Catalog) -> Result<(GroupId, Option<Moving>), Refusal> {
        let name = self.name();
        if let Self::Topic(_) = self {
            let route = catalog
                .topics
                .get(name)
                .ok_or_else(|| Refusal::TopicNotFound(name.to_string()))?;
            return Ok((route.topic.group, route.topic.moving));
        }
        let queue = catalog
            .queues
            .get(name)
            .ok_or_else(|| Refusal::QueueNotFound(name.into()))?;
        let index = if let Self::Partition(_, index) = self {
            *index
        } else {
            0
        };
        let queue = queue
            .partitions()
            .nth(index as usize)
            .ok_or_else(|| Refusal::QueueNotFound(format!("{name}, partition {index}").into()))?;
        Ok((queue.group, queue.moving))
    }
}

impl Catalog {
    /// The resources that are moving. Needs the whole catalog.
    pub fn moving(&self) -> impl Iterator<Item = (Movable, Moving)> {
        let topics = self.placement.topic_moves().values();
        let queues = self.placement.queue_moves().filter_map(|id| self.queue(id));
        let queues =
            queues.map(|queue| Movable::partition(queue.name.clone(), queue.partitioning.index));

        let resources = topics.cloned().map(Movable::Topic).chain(queues);
        resources.filter_map(|resource| {
            let (_, moving) = resource.place(self).ok()?;
            Some((resource, moving?))
        })
    }
}

impl fmt::Display for Movable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Queue(name) => write!(f, "queue {name}"),
            Self::Partition(name, index) => write!(f, "partition {index} of queue {name}"),
        }
    }
}
