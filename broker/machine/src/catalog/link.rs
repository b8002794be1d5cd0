//! Links of the catalog. An outbound link owns a subscription and a queue, which change with it.

use std::sync::Arc;

use millrace_model::auth::access::Resource;
use millrace_model::config::link::LinkConfig;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::filter::FilterConfig;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::deployment::Cause;
use millrace_model::{Catalog, Name, Refusal, Revision};

use super::named::Plain;
use super::{Changed, Changing};
use crate::storage::memory::MemoryTables;

impl Plain for LinkConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;

    fn following(mut self, before: Option<&Self>) -> Self {
        self.remote.inherit(before.map(|it| &it.remote));
        // A program that predates the setting must not reset it.
        self.drop_oldest = self.drop_oldest.or(before.and_then(|it| it.drop_oldest));
        let stored = before.and_then(|it| it.filter.as_ref());
        self.filter = FilterConfig::following(self.filter.as_ref(), stored);
        self
    }

    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        self.uses()
            .try_for_each(|it| super::check_exists(catalog, it))
    }
}

impl Changing<'_> {
    pub(super) fn put_link(&mut self, name: &Name, config: &LinkConfig, expect: Expect) -> Changed {
        let before = self.catalog.links.get(name).cloned();
        self.atomically(|change| {
            let outcome = change.put_named(name.clone(), config.clone(), expect)?;
            if before
                .as_ref()
                .is_some_and(|it| !it.settings.config.has_ends_of(config))
            {
                return Err(Refusal::AlreadyExists(format!(
                    "link {name:?} cannot change its direction or its ends: create another link"
                )));
            }
            let Some(parts) = config.parts(name) else {
                return Ok(outcome);
            };
            if before.is_none() {
                let route = Arc::clone(&change.catalog.topics[&parts.topic]);
                if change.catalog.queues.contains_key(&parts.buffer)
                    || route.subscriptions.contains_key(&parts.subscription)
                {
                    return Err(Refusal::AlreadyExists(format!(
                        "a queue or subscription {:?} exists: choose another name for the link",
                        parts.subscription
                    )));
                }
                if route.topic.moving.is_some() {
                    return Err(Refusal::TopicMoving);
                }
                let group = route.topic.group;
                change.put_queue(
                    parts.buffer.clone(),
                    LinkConfig::buffer(),
                    (group, &[]),
                    Expect::Any,
                )?;
            }
            let mut subscription = config.subscription(&parts);
            subscription.normalize();
            change.put_subscription(
                &parts.topic,
                &parts.subscription,
                (subscription, Cause::default()),
                Expect::Any,
            )?;
            if before.is_none() {
                let link = Arc::clone(&change.catalog.links[name]);
                Arc::make_mut(change.catalog).assign_owner(&link);
            }
            Ok(outcome)
        })
    }

    pub(super) fn delete_link(&mut self, name: &Name, expect: Expect) -> Changed {
        let parts = self.catalog.links.get(name).and_then(|it| it.parts());
        self.atomically(|change| {
            let outcome = change.delete_named::<LinkConfig>(name, expect)?;
            if let Some(parts) = &parts {
                change.delete_subscription(&parts.topic, &parts.subscription, Expect::Any)?;
                change.delete_queue(&parts.buffer, Expect::Any)?;
            }
            Ok(outcome)
        })
    }

    /// Runs several changes on a copy first, so that a refusal of a later one leaves nothing.
    fn atomically(&mut self, changes: impl Fn(&mut Changing<'_>) -> Changed) -> Changed {
        changes(&mut Changing {
            tables: &mut MemoryTables::default(),
            state: &mut self.state.clone(),
            catalog: &mut Arc::clone(self.catalog),
            news_from: &mut Revision(0),
            news: 0,
            actor: None,
            project: self.project.clone(),
        })?;
        changes(self)
    }

    /// Refuses to change the subscription or the buffer of a link directly.
    pub(super) fn check_unmanaged(&self, command: &CatalogCommand) -> Result<(), Refusal> {
        use CatalogCommand as C;
        let resource = match command {
            C::PutQueue { name, .. } | C::DeleteQueue { name, .. } => {
                Resource::Queue(name.as_str())
            }
            C::PutSubscription { topic, name, .. } | C::DeleteSubscription { topic, name, .. } => {
                Resource::Subscription(topic.as_str(), name.as_str())
            }
            _ => return Ok(()),
        };
        let owner = self.catalog.owner(resource);
        owner.map_or(Ok(()), |link| Err(link.reserved()))
    }

    /// Names a link that uses a queue or topic, if there is one.
    pub(super) fn link_to(&self, to: DestinationRef<'_>) -> Option<String> {
        self.catalog
            .link_using(to)
            .map(|link| format!("link {:?}", link.name))
    }
}

/// Everything that a link names or owns exists.
pub(super) fn audit(catalog: &Catalog, violations: &mut Vec<String>) {
    for link in catalog.links.values() {
        if link.settings.config.check(catalog).is_err()
            || link.parts().is_some() != catalog.link_parts(link).is_some()
        {
            violations.push(format!("link {} lacks a resource", link.name));
        }
    }
}
