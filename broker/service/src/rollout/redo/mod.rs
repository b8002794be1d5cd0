//! Redos: another plugin version runs over a topic's stored events, and corrects their deliveries.

mod compare;
mod remote;
mod run;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::subscription::Canary;
use millrace_model::jobs::cursor::Start;
use millrace_model::log::command::{StartRedo, StopRedo};
use millrace_model::log::query::EventsWanted;
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::rollout::deployment::{Candidate, Candidates};
use millrace_model::rollout::redo::{Corrected, RedoMode, RedoTask};
use millrace_model::{
    Catalog, Feature, Name, Pipeline, Proposal, Query, Refusal, SubscriptionId, Timestamp,
};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::catalog::phase::{Phase, destinations_of};
use crate::catalog::pipeline::{Proposed, check_version_format};
use crate::context::idempotency::Execution;
use crate::messaging::plugin_state::{has_timers, is_stateful};
use crate::{IdempotencyKey, Principal, Rollout, ServiceError};

/// What is asked of a redo.
#[derive(Clone, Debug)]
pub struct RedoOrder {
    /// The first event.
    pub from: Start,
    /// The last event; that of the topic when `None`.
    pub to: Option<u64>,
    /// The plugin that is to decide; that of the subscription when `None`.
    pub with: Option<Candidate>,
    /// Instead of `with`, a pipeline; empty for no plugin.
    pub plugins: Option<Vec<Candidate>>,
    /// Whether it only counts what it would change.
    pub is_dry: bool,
    /// Whether the messages that it sends get new ids.
    pub has_new_ids: bool,
    /// The permissions that the plugin may have beyond those of the deployed version.
    pub accept: Vec<String>,
}

impl RedoOrder {
    /// The version that is to decide, unless it is that of the subscription.
    fn candidates(&self) -> Option<Candidates<'_>> {
        let candidates = Candidates::of(self.with.as_ref(), self.plugins.as_deref());
        (self.with.is_some() || self.plugins.is_some()).then_some(candidates)
    }
}

/// A redo, with the names that people know.
#[derive(Clone, Debug)]
pub struct RedoStatus {
    /// The redo.
    pub task: RedoTask,
    /// Messages by queue. One that was deleted, or is of another account, has no name.
    pub queues: Vec<(Option<Name>, Corrected)>,
}

impl RedoStatus {
    /// Whether a queue gets messages that can have the ids of wrong ones that were consumed.
    #[must_use]
    pub fn may_reuse_ids(&self) -> bool {
        let mut queues = self.queues.iter();
        !self.task.mode.has_new_ids() && queues.any(|(_, it)| it.consumed > 0 && it.sent > 0)
    }
}

impl Rollout<'_> {
    /// Begins to put right what a subscription made of events that its topic keeps.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `plugin_not_found`, `plugin_refused_config`,
    /// `impure_plugin`, `wrong_world`, `missing_field` when nobody says which plugin decides,
    /// `event_not_kept` when the topic does not keep the first event, `out_of_range`,
    /// `consent_needed`, `redo_running`, `account_full`, or an availability error.
    pub async fn start_redo(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        order: RedoOrder,
        key: Option<IdempotencyKey>,
    ) -> Result<RedoStatus, ServiceError> {
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Redrive, resource)
            .await?;
        self.auth()
            .authorize(principal, Action::Peek, Resource::Topic(topic))
            .await?;
        let with = order.candidates();
        if let Some(with) = &with {
            // What it says is delivered, as after a deployment.
            self.auth()
                .authorize(principal, Action::Put, resource)
                .await?;
            self.catalog().authorize_candidates(principal, with).await?;
        }
        ServiceError::check(order.from.problem("/from").into_iter().collect())?;
        self.context.fresh_for_topic(topic).await?;
        let catalog = self.context.fresh_with_shipped().await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        if order.has_new_ids {
            check_feature(&catalog, Feature::RedoIds, "a redo with new ids")?;
        }
        if with.is_some() {
            self.auth()
                .authorize_destinations(principal, topic, &found.settings.config)
                .await?;
        }
        if !order.is_dry {
            self.catalog()
                .check_redo_effects(principal, &catalog, found)?;
            self.messaging().check_storage()?;
        }
        let pipeline = self.redo_pipeline(principal, &catalog, (route, found), &order);
        let mut pipeline = pipeline.await.map_err(|error| error.at_plugin("/with"))?;
        let (from, to) = self.redo_range(route, order.from, order.to).await?;
        self.check_no_timers(&catalog, (route, found), from).await?;
        self.auth().store_shipped(principal, &pipeline).await?;
        for stage in pipeline.iter_mut() {
            stage.name = stage.name.full(self.context.account());
        }
        self.auth()
            .audit(principal, Action::Redrive, resource)
            .await?;
        let start = StartRedo {
            subscription: found.id,
            topic: route.topic.id,
            pipeline,
            mode: RedoMode::new(order.is_dry, order.has_new_ids),
            from,
            to,
        };
        let target = self.context.topic_target(&route.topic, key);
        let started = self
            .context
            .commit_keyed(target, &[], Proposal::bare(start));
        match started.await?? {
            Execution::First(task) => Ok(self.redone(&catalog, *task)),
            Execution::Repeat(_) => self.last_redo(Principal::BROKER, (topic, name)).await,
        }
    }

    /// The last redo of a subscription.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `invalid_name`, `redo_not_found`, or an
    /// availability error.
    pub async fn last_redo(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
    ) -> Result<RedoStatus, ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, Resource::Subscription(topic, name))
            .await?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        let question = Query::Redos(Some(found.id));
        let redos = self
            .context
            .read::<Vec<(SubscriptionId, RedoTask)>>(route.topic.group, question);
        let (_, mut last) = redos.await??.pop().ok_or(Refusal::RedoNotFound)?;
        self.auth()
            .conceal(principal, (topic, name), &mut last.found.failure);
        Ok(self.redone(&catalog, last))
    }

    /// Cancels the redo of a subscription. What it has put right stays so.
    ///
    /// # Errors
    /// As [`Self::last_redo`].
    pub async fn stop_redo(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
    ) -> Result<RedoStatus, ServiceError> {
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Redrive, resource)
            .await?;
        self.auth()
            .audit(principal, Action::Redrive, resource)
            .await?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        let stop = StopRedo {
            subscription: found.id,
            id: None,
            failure: None,
        };
        let stopped = self.context.commit(route.topic.group, Proposal::bare(stop));
        let mut last = stopped.await??;
        self.auth()
            .conceal(principal, (topic, name), &mut last.found.failure);
        Ok(self.redone(&catalog, *last))
    }

    /// Refuses a range that a plugin with timers may have handled. The outputs of timers belong to
    /// no event, so a redo would leave them in their queues and deliver the data again.
    async fn check_no_timers(
        self,
        catalog: &Catalog,
        (route, found): (&TopicRoute, &Subscription),
        from: u64,
    ) -> Result<(), ServiceError> {
        let history = &found.deployments;
        let last = history.iter().rposition(|it| {
            let mut tried = it.canary.iter().filter(|it| it.share_percent > 0);
            has_timers(catalog, &it.pipeline) || tried.any(|it| has_timers(catalog, it.stages()))
        });
        // The history may have been trimmed since a version set timers.
        let (place, any) = (
            (route.topic.group, found.id),
            TimerSelection::Summary(Timestamp(0)),
        );
        let is_trimmed = history.first().is_some_and(|it| it.number > 1);
        let next = match last {
            Some(last) => last + 1,
            None if is_trimmed && self.messaging().timers_of(place, any).await?.size.space > 0 => 0,
            None => return Ok(()),
        };
        let ended = history.get(next).map_or(Timestamp::MAX, |it| it.at);
        let first = self
            .messaging()
            .read_retained(&route.topic, EventsWanted::From(from), 1);
        if first
            .await?
            .items
            .first()
            .is_none_or(|(it, _)| it.accepted_at > ended)
        {
            return Ok(());
        }
        let detail = "a version with timers may have handled these events, and a redo cannot \
                      retract its outputs: start after it was replaced, or replay the subscription";
        Err(ServiceError::problem("/from", "wrong_world", detail))
    }

    /// The version that decides in a redo. One that was not asked for is that of the subscription.
    async fn redo_pipeline(
        self,
        principal: Principal,
        catalog: &Catalog,
        (route, found): (&TopicRoute, &Subscription),
        order: &RedoOrder,
    ) -> Result<Pipeline, ServiceError> {
        let config = &found.settings.config;
        let phase = Phase::of(config.canary.as_ref());
        phase.check_distinct(config.stages())?;
        let mut version = match order.candidates() {
            Some(with) => Proposed::new(&with, phase.inherited_by_sole(config.stages(), &with)?)?,
            None if found.deployments.is_empty() => {
                let detail = "the subscription has no plugin: specify the plugin for the redo";
                return Err(ServiceError::problem("/plugin", "missing_field", detail));
            }
            None => Proposed::of_stages(phase.sole(config.stages())?),
        };
        version.to = Some(destinations_of(config, &version.pipeline).clone());
        check_version_format(catalog, &version.pipeline)?;
        self.catalog()
            .check_stages(catalog, &version, Some(&config.to))
            .await?;
        if is_stateful(catalog, &version.pipeline) {
            let detail = "the output of a stateful plugin depends on all earlier events: replay \
                          the subscription instead";
            return Err(ServiceError::problem("/plugin", "wrong_world", detail));
        }
        if !order.is_dry {
            // The version on trial has had its consent at its deployment.
            let tried = phase.trial().map(Canary::stages);
            let accepted = tried.filter(|it| **it == *version.pipeline);
            let accepted = accepted.unwrap_or(config.stages());
            self.catalog()
                .check_consent((accepted, Some(&config.to)), &version, &order.accept)
                .await?;
        }
        // An impure plugin would send new messages in every redo. The subscription's own plugin is
        // checked too: it may have been deployed before there were events to test it on.
        let topic = route.topic.name.as_str();
        self.catalog()
            .check_purity_of_stages(principal, topic, Some(&config.to), &version)
            .await?;
        Ok(version.pipeline)
    }

    /// The first and the last event of a redo. All of them must be there when it begins.
    async fn redo_range(
        self,
        route: &TopicRoute,
        from: Start,
        to: Option<u64>,
    ) -> Result<(u64, u64), ServiceError> {
        let (first, last) = self.messaging().retained_range(&route.topic).await?;
        let (from, _) = self.messaging().beginning(route, from).await?;
        if !(first..=last).contains(&from) {
            let name = &route.topic.name;
            let detail = match first <= last {
                true => format!("topic {name} retains events {first} to {last}"),
                false => format!("topic {name} retains no events"),
            };
            return Err(ServiceError::problem("/from", "event_not_kept", detail));
        }
        let to = to.unwrap_or(last);
        ServiceError::check_range("/to", to, from, last)?;
        Ok((from, to))
    }

    /// A redo as the account knows it.
    fn redone(self, catalog: &Catalog, mut task: RedoTask) -> RedoStatus {
        for stage in task.pipeline.iter_mut() {
            stage.name = stage.name.short(self.context.account());
        }
        for (id, part) in std::mem::take(&mut task.found.queues) {
            let whole = task
                .found
                .queue(catalog.whole_queue(id).map_or(id, |it| it.id));
            whole.recalled += part.recalled;
            whole.consumed += part.consumed;
            whole.sent += part.sent;
        }
        let queues = task.found.queues.iter().map(|(id, corrected)| {
            let queue = catalog.queue(*id);
            (queue.map(|queue| queue.name.clone()), *corrected)
        });
        RedoStatus {
            queues: queues.collect(),
            task,
        }
    }
}
