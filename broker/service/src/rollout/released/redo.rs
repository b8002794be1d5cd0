//! Redos: another plugin version runs over a topic's stored events, and corrects their deliveries.

mod compare;
mod remote;
mod run;

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::routing::Routing;
use millrace_model::jobs::cursor::Start;
use millrace_model::log::command::{StartRedo, StopRedo};
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::rollout::deployment::{Candidate, Candidates, Deployment, VersionRequest};
use millrace_model::rollout::lookup_change::LookupChange;
use millrace_model::rollout::redo::{Corrected, RedoMode, RedoOptions, RedoTask, RedoVersion};
use millrace_model::{Catalog, Feature, Name, Proposal, Query, Refusal, SubscriptionId, Timestamp};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::base::lookup::ResolvedSubscription;
use crate::catalog::deployable::DeploymentTarget;
use crate::catalog::phase::Phase;
use crate::catalog::pipeline::{Proposed, check_version_format};
use crate::context::idempotency::Execution;
use crate::messaging::plugin_state::{has_timers, is_stateful};
use crate::messaging::retained::SequenceRange;
use crate::rollout::rehearse::backtest::check_exist;
use crate::rollout::rehearse::backtest::versions::with_routing;
use crate::{IdempotencyKey, Principal, Rollout, ServiceError, SubscriptionName};

pub use run::consumed::{ConsumedEvent, ConsumedPage};

/// The parameters of a redo.
#[derive(Clone, Debug)]
pub struct RedoRequest {
    /// The first event.
    pub from: Start,
    /// The last event. Defaults to the last one of the topic.
    pub to: Option<u64>,
    /// Instead of `to`, the latest time of acceptance.
    pub to_time: Option<Timestamp>,
    /// Instead of `with`, the number of a kept version.
    pub version: Option<u64>,
    /// Whether an event stays unchanged if a consumer has had one of its wrong messages.
    pub is_waiting_only: bool,
    /// The plugin to run. Defaults to that of the subscription.
    pub with: Option<Candidate>,
    /// Instead of `with`, a pipeline; empty for no plugin.
    pub plugins: Option<Vec<Candidate>>,
    /// Whether the redo only counts the changes that it would make.
    pub is_dry: bool,
    /// Whether the messages that the redo sends get new ids.
    pub has_new_ids: bool,
    /// The permissions that the plugin may have beyond those of the deployed version.
    pub accept: Vec<String>,
}

impl RedoRequest {
    /// Returns the requested version; `None` for the subscription's own.
    fn wanted(&self) -> Option<VersionRequest<'_>> {
        let wanted = VersionRequest {
            number: self.version,
            ..VersionRequest::of(Candidates::of(self.with.as_ref(), self.plugins.as_deref()))
        };
        (wanted.names_stages() || wanted.number.is_some()).then_some(wanted)
    }

    /// Returns the mode of a redo that runs `routing`, as the format of the cluster can store it.
    fn mode(
        &self,
        catalog: &Catalog,
        subscription: &Subscription,
        routing: &Routing,
    ) -> Result<RedoMode, ServiceError> {
        if self.has_new_ids {
            check_feature(catalog, Feature::RedoIds, "a redo with new ids")?;
        }
        if self.is_waiting_only {
            check_feature(catalog, Feature::SelectiveRedos, "`waiting_only`")?;
        }

        if !catalog.has(Feature::SelectiveRedos) {
            return Ok(RedoMode::new(self.is_dry, self.has_new_ids));
        }

        let matching = catalog.versions_of(subscription).number_of(routing);
        let version = self.version.map(RedoVersion::Named);
        Ok(RedoMode::Selective(RedoOptions {
            is_dry: self.is_dry,
            has_new_ids: self.has_new_ids,
            is_waiting_only: self.is_waiting_only,
            version: version
                .or(matching.map(RedoVersion::Matching))
                .unwrap_or_default(),
        }))
    }
}

/// A redo, with the names that its account uses.
#[derive(Clone, Debug)]
pub struct RedoStatus {
    /// The stored progress and counts.
    pub task: RedoTask,
    /// The counts of each queue. A queue that was deleted, or is in another account, has no name.
    pub queues: Vec<(Option<Name>, Corrected)>,
    /// For a dry run, the lookups of which some of its events had another version.
    pub lookup_changes: BTreeSet<LookupChange>,
}

impl RedoStatus {
    /// Returns whether a corrected message may have the id of a wrong one that was consumed.
    #[must_use]
    pub fn may_reuse_ids(&self) -> bool {
        // With `waiting_only`, events with consumed messages get no correction.
        if self.task.mode.options().is_waiting_only && self.task.found.consumed.events > 0 {
            return false;
        }

        let has_corrected_consumed = self
            .queues
            .iter()
            .any(|(_, counts)| counts.consumed > 0 && counts.sent > 0);
        has_corrected_consumed && !self.task.mode.has_new_ids()
    }
}

impl Rollout<'_> {
    /// Starts correcting a subscription's deliveries of retained events.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `plugin_not_found`, `plugin_refused_config`,
    /// `impure_plugin`, `wrong_world`, `missing_field` if neither the request nor the subscription
    /// has a plugin, `event_not_kept` if the topic does not retain the first event, `out_of_range`,
    /// `consent_needed`, `redo_running`, `account_full`, or an availability error.
    pub async fn start_redo(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
        request: RedoRequest,
        key: Option<IdempotencyKey>,
    ) -> Result<RedoStatus, ServiceError> {
        let SubscriptionName { topic, name } = names;
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Redrive, resource)
            .await?;
        self.auth()
            .authorize(principal, Action::Peek, Resource::Topic(topic))
            .await?;
        let requested_version = request.wanted();
        if let Some(requested_version) = &requested_version {
            // The version's outputs are delivered, so this needs the permissions of a deployment.
            self.auth()
                .authorize(principal, Action::Put, resource)
                .await?;
            self.catalog()
                .authorize_version(principal, requested_version)
                .await?;
        }

        ServiceError::check(request.from.problem("/from").into_iter().collect())?;
        self.context.fresh_for_topic(topic).await?;
        let catalog = self.context.fresh_with_shipped().await?;
        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
        if requested_version.is_some() {
            self.auth()
                .authorize_destinations(principal, topic, &subscription.settings.config)
                .await?;
        }
        if !request.is_dry {
            self.catalog()
                .check_redo_effects(principal, &catalog, subscription)?;
            self.messaging().check_storage()?;
        }

        let resolved = ResolvedSubscription {
            catalog: &catalog,
            route,
            subscription,
        };
        let routing = self.redo_version(principal, resolved, &request);
        let routing = routing.await.map_err(|error| error.at_plugin("/with"))?;
        let mode = request.mode(&catalog, subscription, &routing)?;
        let mut pipeline = routing.stages;

        let range = self.redo_range(route, &request).await?;
        self.check_no_timers(resolved, range.first).await?;

        self.auth().store_shipped(principal, &pipeline).await?;
        for stage in pipeline.iter_mut() {
            stage.name = stage.name.full(self.context.account());
        }

        self.auth()
            .audit(principal, Action::Redrive, resource)
            .await?;
        let start = StartRedo {
            subscription: subscription.id,
            topic: route.topic.id,
            pipeline,
            mode,
            from: range.first,
            to: range.last,
        };

        let target = self.context.topic_target(&route.topic, key);
        let started = self
            .context
            .commit_keyed(target, &[], Proposal::bare(start));
        match started.await?? {
            Execution::First(task) => self.with_lookup_changes(resolved, *task).await,
            Execution::Repeat(_) => self.last_redo(Principal::BROKER, names).await,
        }
    }

    /// Returns the last redo of a subscription.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, `redo_not_found`, or an
    /// availability error.
    pub async fn last_redo(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
    ) -> Result<RedoStatus, ServiceError> {
        let SubscriptionName { topic, name } = names;
        self.auth()
            .authorize(principal, Action::Get, Resource::Subscription(topic, name))
            .await?;

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) = lookup::subscription(&catalog, topic, name)?;

            let query = Query::Redos(Some(subscription.id));
            let redos = self
                .context
                .read::<Vec<(SubscriptionId, RedoTask)>>(route.topic.group, query);
            let (_, mut last) = redos.await??.pop().ok_or(Refusal::RedoNotFound)?;

            self.auth()
                .redact_failure(principal, names, &mut last.found.failure);
            let resolved = ResolvedSubscription {
                catalog: &catalog,
                route,
                subscription,
            };
            self.with_lookup_changes(resolved, last).await
        };
        self.context.with_topic(topic, attempt).await
    }

    /// Returns the status of a redo. That of a dry run names the updates of lookups in its range.
    async fn with_lookup_changes(
        self,
        resolved: ResolvedSubscription<'_>,
        task: RedoTask,
    ) -> Result<RedoStatus, ServiceError> {
        let mut status = self.to_status(resolved.catalog, task);
        let task = &status.task;
        if task.mode.is_dry() {
            let topic = &resolved.route.topic;
            status.lookup_changes = self
                .lookup_changes(
                    topic,
                    task.from..=task.to,
                    resolved.subscription,
                    &task.pipeline,
                )
                .await?;
        }
        Ok(status)
    }

    /// Cancels the redo of a subscription. The corrections made so far remain.
    ///
    /// # Errors
    /// As [`Self::last_redo`].
    pub async fn stop_redo(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
    ) -> Result<RedoStatus, ServiceError> {
        let SubscriptionName { topic, name } = names;
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Redrive, resource)
            .await?;
        self.auth()
            .audit(principal, Action::Redrive, resource)
            .await?;

        let attempt = |catalog: Arc<Catalog>| async move {
            let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
            let stop = StopRedo {
                subscription: subscription.id,
                id: None,
                failure: None,
            };
            let stopped = self.context.commit(route.topic.group, Proposal::bare(stop));
            let mut last = stopped.await??;
            self.auth()
                .redact_failure(principal, names, &mut last.found.failure);
            Ok(self.to_status(&catalog, *last))
        };
        self.context.with_topic(topic, attempt).await
    }

    /// Refuses a range that a plugin with timers may have handled. The outputs of timers belong to
    /// no event, so a redo would leave them in their queues and deliver the data again.
    async fn check_no_timers(
        self,
        resolved: ResolvedSubscription<'_>,
        from: u64,
    ) -> Result<(), ServiceError> {
        let ResolvedSubscription {
            catalog,
            route,
            subscription,
        } = resolved;
        let history = &subscription.deployments;
        let last_with_timers = history
            .iter()
            .rposition(|deployment| runs_timers(catalog, deployment));
        let is_trimmed = history.first().is_some_and(|oldest| oldest.number > 1);

        // Find the deployment that replaced the last version with timers.
        let successor = if let Some(index) = last_with_timers {
            history.get(index + 1)
        } else if is_trimmed && self.has_had_timers(resolved).await? {
            // That version is older than the history.
            history.first()
        } else {
            return Ok(());
        };
        let replaced_at = successor.map_or(Timestamp::MAX, |deployment| deployment.at);

        let accepted_at = self.accepted_at(&route.topic, from).await?;
        if accepted_at.is_none_or(|accepted_at| accepted_at > replaced_at) {
            return Ok(());
        }

        let detail = "a version with timers may have handled these events, and a redo cannot \
                      retract its outputs: start after it was replaced, or replay the subscription";
        Err(ServiceError::problem("/from", "wrong_world", detail))
    }

    /// Returns whether the subscription has a state for timers, even an empty one.
    async fn has_had_timers(
        self,
        resolved: ResolvedSubscription<'_>,
    ) -> Result<bool, ServiceError> {
        let group = resolved.route.topic.group;
        let summary = TimerSelection::Summary(Timestamp(0));
        let timers = self
            .messaging()
            .timers_of(group, resolved.subscription.id, summary)
            .await?;
        Ok(timers.size.state_id > 0)
    }

    /// Returns the version with the request's plugins, or else with the subscription's.
    fn redo_plugins(
        subscription: &Subscription,
        phase: &Phase<'_>,
        request: &RedoRequest,
    ) -> Result<Proposed, ServiceError> {
        if let Some(number) = subscription.open_change() {
            let detail = format!(
                "events still take both sides of change {number}: redo them once it has closed"
            );
            return Err(ServiceError::problem("", "change_open", detail));
        }
        phase.check_distinct()?;

        let mut version = match request.wanted().map(|wanted| wanted.stages) {
            Some(stages) => {
                Proposed::new(&stages, phase.config_source_for_single_version(&stages)?)?
            }
            None if subscription.deployments.is_empty() => {
                let detail = "the subscription has no plugin: specify the plugin for the redo";
                return Err(ServiceError::problem("/plugin", "missing_field", detail));
            }
            None => Proposed::from_stages(phase.single_version()?),
        };

        let routing = phase.routing_for(&version.pipeline);
        version.filter = routing.filter;
        version.to = routing.to;
        Ok(version)
    }

    /// Looks up a kept version, and authorizes the use of its plugins and destinations.
    async fn redo_numbered(
        self,
        principal: Principal,
        resolved: ResolvedSubscription<'_>,
        number: u64,
    ) -> Result<Proposed, ServiceError> {
        let ResolvedSubscription {
            catalog,
            route,
            subscription,
        } = resolved;
        let routing =
            DeploymentTarget::new(&route.topic, Some(subscription)).version(catalog, number)?;
        let config = &with_routing(subscription, routing.clone()).settings.config;

        let api = self.catalog();
        api.authorize_stages(principal, &routing.stages).await?;
        self.auth()
            .authorize_destinations(principal, route.topic.name.as_str(), config)
            .await?;
        check_exist(catalog, &config.to)?;
        Ok(Proposed::from_routing(routing))
    }

    /// Resolves and checks the version that a redo runs.
    async fn redo_version(
        self,
        principal: Principal,
        resolved: ResolvedSubscription<'_>,
        request: &RedoRequest,
    ) -> Result<Routing, ServiceError> {
        let ResolvedSubscription {
            catalog,
            route,
            subscription,
        } = resolved;
        let config = &subscription.settings.config;
        let phase = Phase::of(catalog, subscription);
        let version = match request.version {
            Some(number) => self.redo_numbered(principal, resolved, number).await?,
            None => Self::redo_plugins(subscription, &phase, request)?,
        };

        // The subscription's own version may be redone by whoever may redrive it.
        if request.wanted().is_some() {
            self.catalog()
                .authorize_pins(principal, &version.pipeline)
                .await?;
        }

        check_version_format(catalog, &version.pipeline)?;
        self.catalog()
            .check_stages(catalog, &version, Some(&config.to))
            .await?;
        if is_stateful(catalog, &version.pipeline) {
            let detail = "the output of a stateful plugin depends on all earlier events: replay \
                          the subscription instead";
            return Err(ServiceError::problem("/plugin", "wrong_world", detail));
        }

        if !request.is_dry {
            // The permissions of the version on trial were accepted at its deployment.
            let accepted = match phase.trial() {
                Some(trial) if trial.stages == version.pipeline => &trial.stages,
                _ => &phase.baseline().stages,
            };
            self.catalog()
                .check_consent(accepted, Some(&config.to), &version, &request.accept)
                .await?;
        }

        // An impure plugin would send new messages in every redo. The subscription's own plugin is
        // checked too: it may have been deployed before there were events to test it on.
        let topic = route.topic.name.as_str();
        self.catalog()
            .check_purity_of_stages(principal, topic, Some(&config.to), &version)
            .await?;
        Ok(version.routing())
    }

    /// Resolves the events of a redo. The topic must retain all of them when it begins.
    async fn redo_range(
        self,
        route: &TopicRoute,
        request: &RedoRequest,
    ) -> Result<SequenceRange, ServiceError> {
        let SequenceRange { first, last } = self.messaging().retained_range(&route.topic).await?;
        let from = self
            .messaging()
            .resolve_start(route, request.from)
            .await?
            .first;
        if !(first..=last).contains(&from) {
            let name = &route.topic.name;
            let detail = if first > last {
                format!("topic {name} retains no events")
            } else if request.from.time.is_some() {
                format!("topic {name} has accepted no event since that time")
            } else {
                format!("topic {name} retains events {first} to {last}")
            };
            return Err(ServiceError::problem("/from", "event_not_kept", detail));
        }

        let to = match (request.to, request.to_time) {
            (to, None) => to.unwrap_or(last),
            (Some(_), Some(_)) => {
                let detail = "specify either `to` or `to_time`";
                return Err(ServiceError::problem("/to_time", "invalid_value", detail));
            }
            (None, Some(time)) => {
                let after = Start {
                    sequence: None,
                    time: Some(time.plus_ms(1)),
                };
                let first_after = self.messaging().resolve_start(route, after).await?.first;
                if first_after <= from {
                    let detail = "the first event was accepted after this time";
                    return Err(ServiceError::problem("/to_time", "out_of_range", detail));
                }
                (first_after - 1).min(last)
            }
        };

        ServiceError::check_range("/to", to, from, last)?;
        Ok(SequenceRange {
            first: from,
            last: to,
        })
    }

    /// Converts a task for its account: shortens plugin names, and sums the counts of partitions.
    fn to_status(self, catalog: &Catalog, mut task: RedoTask) -> RedoStatus {
        for stage in task.pipeline.iter_mut() {
            stage.name = stage.name.short(self.context.account());
        }

        for (id, part) in std::mem::take(&mut task.found.queues) {
            let whole_id = catalog.whole_queue(id).map_or(id, |queue| queue.id);
            let whole = task.found.queue(whole_id);
            whole.recalled += part.recalled;
            whole.consumed += part.consumed;
            whole.sent += part.sent;
        }

        let queues = task.found.queues.iter().map(|(id, corrected)| {
            let queue = catalog.queue(*id);
            (queue.map(|queue| queue.name.clone()), *corrected)
        });
        RedoStatus {
            lookup_changes: BTreeSet::new(),
            queues: queues.collect(),
            task,
        }
    }
}

/// Returns whether a version with timers handled events during a deployment.
fn runs_timers(catalog: &Catalog, deployment: &Deployment) -> bool {
    let running_trial = deployment
        .canary
        .as_ref()
        .filter(|canary| canary.share_percent > 0);
    has_timers(catalog, &deployment.pipeline)
        || running_trial.is_some_and(|canary| has_timers(catalog, canary.stages()))
}
