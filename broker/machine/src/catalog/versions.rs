//! Selects the versions of a subscription or admission when its configuration is written.

use std::sync::Arc;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::log::command::Expect;
use millrace_model::rollout::deployment::{Cause, Deployment, OldState};
use millrace_model::rollout::version::Versions;
use millrace_model::{Feature, Name, Outcome, Refusal, SubscriptionConfig, TopicConfig, limit};

use super::{CatalogEdit, ChangeResult, check_precondition, qualified_name};

/// The versions that a write has selected, before its deployment is recorded.
#[derive(Default)]
pub(super) struct SelectedVersions {
    versions: Versions,
    /// The version that was in force before the write.
    before: Option<u64>,
}

impl SelectedVersions {
    fn after(before: Option<Versions>) -> Self {
        Self {
            before: before.as_ref().map(|it| it.in_force),
            versions: before.unwrap_or_default(),
        }
    }

    /// Returns the versions to store, and notes them in the last deployment if it is new.
    pub(super) fn finish(mut self, history: &mut Vec<Deployment>) -> Versions {
        if self.versions.is_empty() {
            return self.versions;
        }
        if let Some(new) = history.last_mut().filter(|it| it.version.is_none()) {
            self.versions.describe(new, self.before);
        }
        self.versions.trim(history);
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
        cause: &Cause,
    ) -> Result<SelectedVersions, Refusal> {
        let catalog = &**self.catalog;
        if !catalog.has(Feature::Versions) {
            return Ok(SelectedVersions::default());
        }
        let mut selected =
            SelectedVersions::after(before.map(|it| catalog.versions_of(it).into_owned()));
        let (last, versions) = (selected.versions.last, &mut selected.versions);
        let has_timers = |it: &_| catalog.has_timers(it);
        versions.select(config.routing(), config.canary.as_ref(), &has_timers);
        let replaces_state = cause.old_state != OldState::Keep && config.canary.is_none();
        if cause.adopts_timers || replaces_state {
            versions.adopt_timers();
        }
        let max = limit::TIMED_VERSIONS_MAX;
        if versions.timed.len() > max && versions.timed.iter().any(|it| *it > last) {
            let what = "versions with pending timers";
            return Err(Refusal::LimitReached(what.to_owned(), max as u64));
        }
        Ok(selected)
    }

    pub(super) fn select_admission(
        &self,
        before: Option<&Topic>,
        config: &TopicConfig,
    ) -> SelectedVersions {
        if !self.catalog.has(Feature::Versions) {
            return SelectedVersions::default();
        }
        let before = before.map(|it| self.catalog.versions_of_topic(it).into_owned());
        let mut selected = SelectedVersions::after(before);
        let canary = config.admission_canary.as_ref();
        selected
            .versions
            .select(config.routing(), canary, &|_| false);
        selected
    }

    pub(super) fn release_versions(
        &mut self,
        topic: &Name,
        name: &Name,
        numbers: &[u64],
        expect: Expect,
    ) -> ChangeResult {
        let route = self.catalog.topics.get(topic);
        let before = route.and_then(|it| it.subscriptions.get(name)).cloned();
        let before =
            before.ok_or_else(|| Refusal::SubscriptionNotFound(qualified_name(topic, name)))?;
        check_precondition(expect, Some(before.settings.version))?;
        let mut next = Subscription::clone(&before);
        next.versions.release(numbers);
        if next.versions != before.versions {
            self.revise();
            self.store_subscription(topic, Some(&before), Arc::new(next));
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
            let deployed = route.subscriptions.values();
            for before in deployed.filter(|it| !it.deployments.is_empty()) {
                let next = Arc::new(catalog.with_versions(before));
                self.store_subscription(name, Some(before), next);
            }
        }
    }
}
