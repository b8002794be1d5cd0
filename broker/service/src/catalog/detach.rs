//! Finds the subscriptions and dead-letter rules that refer to a queue, and removes them.

use std::sync::Arc;

use millrace_model::catalog::{Queue, TopicRoute};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Catalog, Name, Revision};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::base::lookup::VersionedSubscription;
use crate::{CatalogApi, Precondition, Principal, ServiceError, Tag};

/// The maximum number of attempts to delete a queue while new subscriptions are added to it.
const ATTEMPTS_MAX: usize = 4;

impl CatalogApi<'_> {
    /// Lists the queues that have `queue` as their dead-letter queue, sorted by name.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, or an availability error.
    pub async fn dead_letter_sources(
        self,
        principal: Principal,
        queue: &str,
    ) -> Result<Vec<Name>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Queue(queue))
            .await?;
        let catalog = self.context.fresh().await?;
        Ok(sources(&catalog, &lookup::queue(&catalog, queue)?.name))
    }

    /// Deletes a queue and its messages, after removing the subscriptions and dead-letter rules
    /// that refer to it. The caller needs the permissions for all of these changes.
    ///
    /// # Errors
    /// `queue_not_found`, `in_use` if a subscription has other destinations as well, or an
    /// availability error.
    pub async fn delete_used_queue(
        self,
        principal: Principal,
        name: Name,
    ) -> Result<(), ServiceError> {
        let any = Precondition::default();
        let mut attempt = 0;
        loop {
            attempt += 1;
            let deleted = self.delete::<Queue>(principal, name.clone(), &any);
            match deleted.await {
                Err(error) if error.code() == "in_use" && attempt < ATTEMPTS_MAX => {
                    match self.detach(principal, &name).await {
                        // A subscription has changed meanwhile. The next attempt reads it again.
                        Err(error) if error.code() == "precondition_failed" => {}
                        detached => detached?,
                    }
                }
                done => return done,
            }
        }
    }

    async fn detach(self, principal: Principal, name: &Name) -> Result<(), ServiceError> {
        let catalog = self.context.fresh().await?;
        // Checked before the first change: a queue that stays must keep getting events.
        let Some(subscriptions) = exclusive_subscriptions(&catalog, name) else {
            return Ok(());
        };
        self.may_detach(principal, &catalog, name, &subscriptions)
            .await?;

        for VersionedSubscription {
            topic,
            name,
            version,
        } in subscriptions
        {
            self.delete_subscription(principal, topic, name, &unchanged(version))
                .await?;
        }

        for source in sources(&catalog, name) {
            let Some(queue) = catalog.queues.get(&source) else {
                continue;
            };
            let mut config = queue.settings.config.clone();
            config.dead_letter = None;
            let unchanged = unchanged(queue.settings.version);
            self.put::<Queue>(principal, source, config, &unchanged)
                .await?;
        }
        Ok(())
    }

    /// Authorizes all steps of `detach`, before the first is taken.
    async fn may_detach(
        self,
        principal: Principal,
        catalog: &Catalog,
        name: &Name,
        subscriptions: &[VersionedSubscription],
    ) -> Result<(), ServiceError> {
        for VersionedSubscription { topic, name, .. } in subscriptions {
            let resource = Resource::Subscription(topic.as_str(), name.as_str());
            self.auth()
                .authorize(principal, Action::Delete, resource)
                .await?;
        }
        for source in sources(catalog, name) {
            self.auth()
                .authorize(principal, Action::Put, Resource::Queue(source.as_str()))
                .await?;
            let queue = lookup::queue(catalog, source.as_str())?;
            if queue.settings.config.push.is_some() {
                self.auth()
                    .authorize(principal, Action::Receive, Resource::Queue(source.as_str()))
                    .await?;
            }
        }
        Ok(())
    }
}

/// Returns the queues that have `queue` as their dead-letter queue, sorted by name.
pub(crate) fn sources(catalog: &Catalog, queue: &Name) -> Vec<Name> {
    if !catalog.is_used(queue) {
        return Vec::new();
    }
    let sources = catalog.queues.values().filter(|other| {
        let dead_letter = other.settings.config.dead_letter.as_ref();
        dead_letter.is_some_and(|rule| rule.queue == *queue)
    });
    sources.map(|queue| queue.name.clone()).collect()
}

/// Builds the precondition that a resource still has this version.
pub(crate) fn unchanged(version: Revision) -> Precondition {
    Precondition {
        matches: vec![Tag::Version(version)],
        matches_none: Vec::new(),
    }
}

/// Returns the subscriptions that deliver to a queue and prevent its deletion. Returns `None` if
/// one of them has another destination too, or if a schedule, link or notifier needs the queue.
pub(crate) fn exclusive_subscriptions(
    catalog: &Catalog,
    queue: &Name,
) -> Option<Vec<VersionedSubscription>> {
    let is_this_queue = |to: DestinationRef<'_>| to == DestinationRef::Queue(queue);
    let mut schedules = catalog.schedules.values();
    let has_schedule =
        schedules.any(|schedule| is_this_queue(schedule.settings.config.to.as_ref()));
    let notifiers = catalog.notifiers.values();
    let mut notified = notifiers.filter_map(|notifier| notifier.settings.config.inside());
    let has_link = catalog
        .link_using(DestinationRef::Queue(queue))
        .or(catalog.owner(Resource::Queue(queue.as_str())))
        .is_some();
    if has_schedule || has_link || notified.any(|to| is_this_queue(to.as_ref())) {
        return None;
    }

    let mut exclusive = Vec::new();
    // Subscriptions of other accounts do not hold the queue, and this account may not delete them.
    let is_in_account = |route: &&Arc<TopicRoute>| route.topic.name.account() == queue.account();
    for route in catalog.topics.values().filter(is_in_account) {
        for subscription in route.subscriptions.values() {
            let config = &subscription.settings.config;
            if !config.allows_missing_queues()
                && subscription.destinations_in_use().any(is_this_queue)
            {
                if !subscription.destinations_in_use().all(is_this_queue) {
                    return None;
                }
                exclusive.push(VersionedSubscription {
                    topic: route.topic.name.clone(),
                    name: subscription.name.clone(),
                    version: subscription.settings.version,
                });
            }
        }
    }
    Some(exclusive)
}
