//! Creates and deletes links to other clusters. An outbound link owns two *parts*, which change
//! with it: a subscription, and a queue that buffers the subscription's output.

use std::sync::Arc;

use millrace_model::auth::access::Resource;
use millrace_model::config::link::{LinkConfig, Parts};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::filter::FilterConfig;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{Catalog, Name, Refusal};

use super::named::NamedRules;
use super::{CatalogEdit, ChangeResult};

impl NamedRules for LinkConfig {
    const IS_LIMITED_BY_ACCOUNT: bool = true;

    fn inherit_from(mut self, before: Option<&Self>) -> Self {
        self.remote.inherit(before.map(|old| &old.remote));
        // A client that predates the setting must not reset it.
        self.drop_oldest = self.drop_oldest.or(before.and_then(|old| old.drop_oldest));
        let old_filter = before.and_then(|old| old.filter.as_ref());
        self.filter = FilterConfig::following(self.filter.as_ref(), old_filter);
        self
    }

    fn check(&self, catalog: &Catalog) -> Result<(), Refusal> {
        self.uses()
            .try_for_each(|resource| super::check_exists(catalog, resource))
    }
}

impl CatalogEdit<'_> {
    pub(super) fn put_link(
        &mut self,
        name: &Name,
        config: &LinkConfig,
        expect: Expect,
    ) -> ChangeResult {
        let before = self.catalog.links.get(name).cloned();
        self.atomically(|edit| {
            let outcome = edit.put_named(name.clone(), config.clone(), expect)?;
            if let Some(old_link) = &before
                && !old_link.settings.config.has_ends_of(config)
            {
                return Err(Refusal::AlreadyExists(format!(
                    "link {name:?} cannot change its direction or its ends: create another link"
                )));
            }

            let Some(parts) = config.parts(name) else {
                return Ok(outcome);
            };
            if before.is_none() {
                edit.create_link_buffer(&parts)?;
            }

            let mut subscription = config.subscription(&parts);
            subscription.normalize();
            edit.put_subscription(
                &parts.topic,
                &parts.subscription,
                subscription,
                DeploymentDetails::default(),
                Expect::Any,
            )?;
            if before.is_none() {
                let link = Arc::clone(&edit.catalog.links[name]);
                Arc::make_mut(edit.catalog).assign_owner(&link);
            }
            Ok(outcome)
        })
    }

    /// Creates the buffer of a new link in the group of its topic, if the names of both parts are
    /// free.
    fn create_link_buffer(&mut self, parts: &Parts) -> Result<(), Refusal> {
        let route = Arc::clone(&self.catalog.topics[&parts.topic]);
        if self.catalog.queues.contains_key(&parts.buffer)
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

        let buffer = parts.buffer.clone();
        let group = route.topic.group;
        self.put_queue(buffer, LinkConfig::buffer(), group, &[], Expect::Any)?;
        Ok(())
    }

    pub(super) fn delete_link(&mut self, name: &Name, expect: Expect) -> ChangeResult {
        let parts = self.catalog.links.get(name).and_then(|link| link.parts());
        self.atomically(|edit| {
            let outcome = edit.delete_named::<LinkConfig>(name, expect)?;
            if let Some(parts) = &parts {
                edit.delete_subscription(&parts.topic, &parts.subscription, Expect::Any)?;
                edit.delete_queue(&parts.buffer, Expect::Any)?;
            }
            Ok(outcome)
        })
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

        match self.catalog.owner(resource) {
            Some(link) => Err(link.reserved()),
            None => Ok(()),
        }
    }

    /// Names a link that uses a queue or topic, if there is one.
    pub(super) fn link_to(&self, to: DestinationRef<'_>) -> Option<String> {
        let link = self.catalog.link_using(to)?;
        Some(format!("link {:?}", link.name))
    }
}

/// Checks that the resources which each link names or owns exist.
pub(super) fn audit(catalog: &Catalog, violations: &mut Vec<String>) {
    for link in catalog.links.values() {
        let lacks_parts = link.parts().is_some() != catalog.link_parts(link).is_some();
        if link.settings.config.check(catalog).is_err() || lacks_parts {
            violations.push(format!("link {} lacks a resource", link.name));
        }
    }
}
