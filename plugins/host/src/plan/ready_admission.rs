//! [`ReadyAdmission`]: the bound admission plugin of a topic, and the version on trial.

use std::sync::Arc;

use millrace_model::Event;
use millrace_model::catalog::{Catalog, Topic};
use millrace_model::config::plugin::World;
use millrace_model::config::subscription::PluginBinding;
use millrace_model::observe::printout::Printouts;
use millrace_model::rollout::deployment::Deployment;
use millrace_model::router::PlanError;

use crate::call::shared::Shared;
use crate::observe::fuel_account::FuelAccount;
use crate::observe::owner::{Owner, Purpose};
use crate::pipeline::chain::{Chain, SubscriptionContext};
use crate::pipeline::comparison::Comparison;
use crate::pipeline::versions::PerVersion;

/// The versions that admit events to a topic.
pub(crate) struct ReadyAdmission {
    /// The topic from which it was made.
    topic: Arc<Topic>,
    /// The current version, which may have no plugin.
    pub(crate) current: Arc<Chain>,
    /// The version on trial, and its comparison with the current one.
    pub(crate) trial: Option<(Arc<Chain>, Comparison)>,
}

impl ReadyAdmission {
    /// Binds the admission of a topic, if it has one. Reuses `before` if the admission is
    /// unchanged, so that other changes of the topic keep the instances and the score.
    ///
    /// # Errors
    /// [`PlanError::Unavailable`] when a plugin is not in the catalog.
    pub(crate) fn of(
        shared: &Arc<Shared>,
        topic: &Arc<Topic>,
        catalog: &Catalog,
        before: Option<&Arc<Self>>,
    ) -> Result<Option<Arc<Self>>, PlanError> {
        let config = &topic.settings.config;
        if !config.has_admission() {
            return Ok(None);
        }

        let on_trial =
            |topic: &Topic| Deployment::on_trial(topic.admission_id(), &topic.deployments);
        if let Some(before) = before
            && before.topic.settings.config.admission == config.admission
            && on_trial(&before.topic) == on_trial(topic)
        {
            return Ok(Some(Arc::clone(before)));
        }

        let purpose = Purpose::Live(Owner {
            topic: topic.name.to_string(),
            subscription: Owner::ADMISSION.to_owned(),
            account: Arc::new(FuelAccount::new(None)),
        });
        let bind = |stages| bind(shared, topic, catalog, stages, &purpose).map(Arc::new);
        let current = bind(config.stages())?;

        let mut trial = None;
        if let Some((canary, deployment)) = config.admission_canary.as_ref().zip(on_trial(topic)) {
            let new = bind(canary.stages())?;
            let versions = PerVersion {
                current: &current,
                new: &new,
            };
            let comparison =
                Comparison::new(deployment, versions, canary.is_shadow(), &canary.guard);
            trial = Some((new, comparison));
        }

        Ok(Some(Arc::new(Self {
            topic: Arc::clone(topic),
            current,
            trial,
        })))
    }

    /// Binds the current version, if there is one, so that it appears in no log or metric.
    ///
    /// # Errors
    /// As [`Self::of`].
    pub(crate) fn isolated(
        shared: &Arc<Shared>,
        topic: &Arc<Topic>,
        catalog: &Catalog,
        printouts: &Printouts,
    ) -> Result<Option<Arc<Self>>, PlanError> {
        let purpose = Purpose::looking_at(topic.admission_id(), printouts);
        let stages = topic.settings.config.stages();
        if stages.is_empty() {
            return Ok(None);
        }
        Ok(Some(Arc::new(Self {
            topic: Arc::clone(topic),
            current: Arc::new(bind(shared, topic, catalog, stages, &purpose)?),
            trial: None,
        })))
    }

    /// Whether the current version admits the events on which the one on trial fails.
    pub(crate) fn has_fallback(&self) -> bool {
        let canary = self.topic.settings.config.admission_canary.as_ref();
        canary.is_some_and(|canary| canary.fallback)
    }

    /// Whether the version on trial decides about an event.
    pub(crate) fn is_for_canary(&self, event: &Event) -> bool {
        let canary = self.topic.settings.config.admission_canary.as_ref();
        canary.is_some_and(|canary| canary.takes(event))
    }
}

/// Binds a version of a topic's admission.
///
/// # Errors
/// As [`Chain::new`].
pub(crate) fn bind(
    shared: &Arc<Shared>,
    topic: &Topic,
    catalog: &Catalog,
    stages: &[PluginBinding],
    purpose: &Purpose,
) -> Result<Chain, PlanError> {
    let site = SubscriptionContext {
        topic: topic.name.clone(),
        subscription: topic.name.clone(),
        destinations: Vec::new(),
    };
    let has_transform = stages.iter().any(|stage| {
        let version = catalog.plugin(&stage.name, &stage.version);
        version.is_some_and(|version| version.description.world == World::Transform)
    });
    Ok(Chain::new(shared, catalog, stages, site, purpose)?.at_admission(has_transform))
}
