//! Finds the resources of a link, and the link of a resource.

use std::sync::Arc;

use super::{Catalog, Link, Queue, Subscription};
use crate::auth::access::Resource;
use crate::config::link::Parts;
use crate::config::subscription::DestinationRef;
use crate::{Account, Refusal, base::digest};

impl Link {
    /// Identifies the link in statistics. `account` is the one whose view of the catalog has it.
    #[must_use]
    pub fn id(&self, account: Account) -> u64 {
        let text = format!("{} {}", self.name.full(account), self.settings.created_at.0);
        let digest = digest::of(text.as_bytes()).0;
        u64::from_le_bytes(std::array::from_fn(|at| digest[at]))
    }

    /// The names of the resources that it owns, if it is outbound.
    #[must_use]
    pub fn parts(&self) -> Option<Parts> {
        self.settings.config.parts(&self.name)
    }

    /// The error for using or changing one of those resources directly.
    #[must_use]
    pub fn reserved(&self) -> Refusal {
        Refusal::InUse(format!(
            "the resource is managed by link {:?}: use `millrace link`",
            self.name
        ))
    }
}

impl Catalog {
    /// Sets the `owner` of the subscription and the buffer of `link`. Rows do not store it, so the
    /// machine calls this after it has put a link, and for each link of a catalog that it loads.
    pub fn assign_owner(&mut self, link: &Link) {
        let Some(parts) = link.parts() else { return };
        let owner = Some(link.name.clone());
        if let Some(buffer) = self.queues.get_mut(&parts.buffer).map(Arc::make_mut) {
            for partition in &mut buffer.partitioning.others {
                Arc::make_mut(partition).owner.clone_from(&owner);
            }
            buffer.owner.clone_from(&owner);
        }
        if let Some(route) = self.topics.get_mut(&parts.topic).map(Arc::make_mut)
            && let Some(subscription) = route.subscriptions.get_mut(&parts.subscription)
        {
            Arc::make_mut(subscription).owner = owner;
        }
    }

    /// Looks up the link that owns a queue or subscription.
    #[must_use]
    pub fn owner(&self, resource: Resource<'_>) -> Option<&Arc<Link>> {
        let owner = match resource {
            Resource::Queue(name) => &self.queues.get(name)?.owner,
            Resource::Subscription(topic, name) => {
                &self.topics.get(topic)?.subscriptions.get(name)?.owner
            }
            _ => return None,
        };
        self.links.get(owner.as_ref()?)
    }

    /// The subscription and the buffer of an outbound link.
    #[must_use]
    pub fn link_parts(&self, link: &Link) -> Option<(&Arc<Subscription>, &Arc<Queue>)> {
        let parts = link.parts()?;
        self.topics
            .get(&parts.topic)?
            .subscriptions
            .get(&parts.subscription)
            .zip(self.queues.get(&parts.buffer))
    }

    /// The first link that names a topic or queue.
    #[must_use]
    pub fn link_using(&self, resource: DestinationRef<'_>) -> Option<&Arc<Link>> {
        self.links
            .values()
            .find(|link| link.settings.config.uses().any(|used| used == resource))
    }
}
