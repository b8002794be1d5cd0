//! Selects the versions of a subscription or admission when its configuration is written.
//!
//! A *version* is a numbered pipeline of plugins with its routing. An earlier version is kept while
//! timers that it has set may still fire.

use std::sync::Arc;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::log::command::Expect;
use millrace_model::rollout::deployment::{Deployment, DeploymentDetails, OldState};
use millrace_model::rollout::version::Versions;
use millrace_model::{Feature, Name, Outcome, Refusal, SubscriptionConfig, TopicConfig, limit};

use super::{CatalogEdit, ChangeResult, check_precondition, qualified_name};

/// The versions that a write has selected, before its deployment is recorded.
#[derive(Default)]
pub(super) struct SelectedVersions {
    versions: Versions,
    /// The version that was in force before the write.
    previous: Option<u64>,
}

impl SelectedVersions {
    fn new(before: Option<Versions>) -> Self {
        Self {
            previous: before.as_ref().map(|versions| versions.baseline),
            versions: before.unwrap_or_default(),
        }
    }

    /// Returns the versions to store, and notes them in the last deployment if it is new.
    pub(super) fn finish(mut self, history: &mut Vec<Deployment>) -> Versions {
        if self.versions.is_empty() {
            return self.versions;
        }

        if let Some(deployment) = history.last_mut()
            && deployment.version.is_none()
        {
            self.versions.record_in(deployment, self.previous);
        }
        self.versions.trim(history);

        // Versions that follow from the configuration alone are not stored.
        if self.versions.are_implied() {
            Versions::default()
        } else {
            self.versions
        }
    }
}

impl CatalogEdit<'_> {
    /// Selects the versions after a write. Refuses a new version if too many others may have
    /// timers. A stored version is always accepted, so that nothing blocks a rollback.
    pub(super) fn select_versions(
        &self,
        before: Option<&Subscription>,
        config: &SubscriptionConfig,
        details: &DeploymentDetails,
    ) -> Result<SelectedVersions, Refusal> {
        let catalog = &**self.catalog;
        if !catalog.has(Feature::Versions) {
            return Ok(SelectedVersions::default());
        }

        let old_versions = before.map(|before| catalog.versions_of(before).into_owned());
        let mut selected = SelectedVersions::new(old_versions);
        let versions = &mut selected.versions;
        let last_old_number = versions.last;
        let has_timers = |plugin: &_| catalog.has_timers(plugin);
        versions.select(config.routing(), config.canary.as_ref(), &has_timers);

        let replaces_state = details.old_state != OldState::Keep && config.canary.is_none();
        if details.adopts_timers || replaces_state {
            versions.adopt_timers();
        }

        let max = limit::TIMED_VERSIONS_MAX;
        let new_version_has_timers = versions
            .with_timers
            .iter()
            .any(|number| *number > last_old_number);
        if versions.with_timers.len() > max && new_version_has_timers {
            let what = "versions with pending timers";
            return Err(Refusal::LimitReached(what.to_owned(), max as u64));
        }
        Ok(selected)
    }

    /// Selects the versions of a topic's admission plugins, which cannot set timers.
    pub(super) fn select_admission(
        &self,
        before: Option<&Topic>,
        config: &TopicConfig,
    ) -> SelectedVersions {
        if !self.catalog.has(Feature::Versions) {
            return SelectedVersions::default();
        }

        let old_versions = before.map(|before| self.catalog.versions_of_topic(before).into_owned());
        let mut selected = SelectedVersions::new(old_versions);
        let canary = config.admission_canary.as_ref();
        let has_timers = |_: &_| false;
        let versions = &mut selected.versions;
        versions.select(config.routing(), canary, &has_timers);
        selected
    }

    /// Releases earlier versions of a subscription, which no timer needs any more.
    pub(super) fn release_versions(
        &mut self,
        topic: &Name,
        name: &Name,
        numbers: &[u64],
        expect: Expect,
    ) -> ChangeResult {
        let route = self.catalog.topics.get(topic);
        let before = route
            .and_then(|route| route.subscriptions.get(name))
            .cloned();
        let before =
            before.ok_or_else(|| Refusal::SubscriptionNotFound(qualified_name(topic, name)))?;
        check_precondition(expect, Some(before.settings.version))?;

        let mut subscription = Subscription::clone(&before);
        subscription.versions.release(numbers);
        if subscription.versions != before.versions {
            self.start_revision();
            self.store_subscription(topic, Some(&before), Arc::new(subscription));
        }
        Ok(Outcome::Adopted(self.state.revision))
    }

    /// Stores the versions that the histories of an earlier format imply.
    pub(super) fn store_all_versions(&mut self) {
        let catalog = Arc::clone(self.catalog);
        for (name, route) in &catalog.topics {
            if !route.topic.history().is_empty() {
                let topic = Arc::new(catalog.topic_with_versions(&route.topic));
                self.store_topic(&topic, Some(route));
            }

            let subscriptions = route.subscriptions.values();
            for before in subscriptions.filter(|subscription| !subscription.deployments.is_empty())
            {
                let mut subscription = catalog.with_versions(before);
                // The flag came with this feature. A node without it does not set the flag, and
                // all replicas must store the same row.
                if catalog.has(Feature::Health) {
                    subscription.versions.note_mixed_input();
                }
                self.store_subscription(name, Some(before), Arc::new(subscription));
            }
        }
    }
}
