//! Finds the resources of a link, and the link of a resource.

use std::sync::Arc;

use super::{Catalog, Link, Queue, Subscription};
use crate::config::link::{PREFIX, Parts};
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
    /// The link whose buffer is this queue.
    #[must_use]
    pub fn buffer_owner(&self, queue: &str) -> Option<&Arc<Link>> {
        let (account, own) = Account::split(queue);
        let name = account.unwrap_or_default().full(own.strip_prefix(PREFIX)?);
        self.links.get(&*name).filter(|it| it.parts().is_some())
    }

    /// The link that owns a subscription.
    #[must_use]
    pub fn subscription_owner(&self, topic: &str, name: &str) -> Option<&Arc<Link>> {
        let name = Account::split(topic)
            .0
            .unwrap_or_default()
            .full(name.strip_prefix(PREFIX)?);
        self.links
            .get(&*name)
            .filter(|it| it.parts().is_some_and(|it| it.topic.as_str() == topic))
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
            .find(|it| it.settings.config.uses().any(|it| it == resource))
    }
}
