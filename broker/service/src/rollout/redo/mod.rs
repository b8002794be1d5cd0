//! Redos: another plugin version runs over a topic's stored events, and corrects their deliveries.

mod compare;
mod remote;
mod run;

use std::sync::Arc;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::Canary;
use millrace_model::jobs::cursor::Start;
use millrace_model::log::command::{StartRedo, StopRedo};
use millrace_model::log::query::EventsWanted;
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::rollout::deployment::{Candidate, Candidates, Wanted};
use millrace_model::rollout::redo::{Corrected, RedoMode, RedoOptions, RedoTask, RedoVersion};
use millrace_model::{Catalog, Feature, Name, Proposal, Query, Refusal, SubscriptionId, Timestamp};

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::lookup;
use crate::catalog::deployable::Deployable;
use crate::catalog::phase::{Phase, routing_of};
use crate::catalog::pipeline::{Proposed, check_version_format};
use crate::context::idempotency::Execution;
use crate::messaging::plugin_state::{has_timers, is_stateful};
use crate::rollout::backtest::{check_exist, with_routing};
use crate::{IdempotencyKey, Principal, Rollout, ServiceError};

pub use run::consumed::ConsumedEvent;

/// What is asked of a redo.
#[derive(Clone, Debug)]
pub struct RedoOrder {
    /// The first event.
    pub from: Start,
    /// The last event; that of the topic when `None`.
    pub to: Option<u64>,
    /// Instead of `to`, the time at which the last event was accepted at the latest.
    pub to_time: Option<Timestamp>,
    /// Instead of `with`, the number of a kept version.
    pub version: Option<u64>,
    /// Whether an event stays unchanged if a consumer has had one of its wrong messages.
    pub is_waiting_only: bool,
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
    fn wanted(&self) -> Option<Wanted<'_>> {
        let wanted = Wanted {
            number: self.version,
            ..Wanted::of(Candidates::of(self.with.as_ref(), self.plugins.as_deref()))
        };
        (wanted.names_stages() || wanted.number.is_some()).then_some(wanted)
    }

    /// The mode of a redo that runs `routing`, as the format of the cluster can store it.
    fn mode(
        &self,
        catalog: &Catalog,
        found: &Subscription,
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
        let matching = catalog.versions_of(found).number_of(routing);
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
        let (mut queues, found) = (self.queues.iter(), &self.task.found);
        // What it leaves out gets no correction.
        if self.task.mode.options().is_waiting_only && found.consumed.events > 0 {
            return false;
        }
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
        let with = order.wanted();
        if let Some(with) = &with {
            // What it says is delivered, as after a deployment.
            self.auth()
                .authorize(principal, Action::Put, resource)
                .await?;
            self.catalog().authorize_wanted(principal, with).await?;
        }
        ServiceError::check(order.from.problem("/from").into_iter().collect())?;
        self.context.fresh_for_topic(topic).await?;
        let catalog = self.context.fresh_with_shipped().await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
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
        let routing = self.redo_version(principal, &catalog, (route, found), &order);
        let routing = routing.await.map_err(|error| error.at_plugin("/with"))?;
        let (mode, mut pipeline) = (order.mode(&catalog, found, &routing)?, routing.stages);
        let (from, to) = self.redo_range(route, &order).await?;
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
            mode,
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

    /// The version with the plugins of a request, or else with those of the subscription.
    fn redo_plugins(found: &Subscription, order: &RedoOrder) -> Result<Proposed, ServiceError> {
        let config = &found.settings.config;
        let phase = Phase::of(config.canary.as_ref());
        phase.check_distinct(config.stages())?;
        let mut version = match order.wanted().map(|it| it.stages) {
            Some(with) => Proposed::new(&with, phase.inherited_by_sole(config.stages(), &with)?)?,
            None if found.deployments.is_empty() => {
                let detail = "the subscription has no plugin: specify the plugin for the redo";
                return Err(ServiceError::problem("/plugin", "missing_field", detail));
            }
            None => Proposed::of_stages(phase.sole(config.stages())?),
        };
        let routing = routing_of(config, &version.pipeline);
        (version.filter, version.to) = (routing.filter, routing.to);
        Ok(version)
    }

    /// A kept version, whose plugins and destinations the caller may use.
    async fn redo_numbered(
        self,
        principal: Principal,
        catalog: &Catalog,
        (route, found): (&TopicRoute, &Arc<Subscription>),
        number: u64,
    ) -> Result<Proposed, ServiceError> {
        let routing = Deployable::new(&route.topic, Some(found)).version(catalog, number)?;
        let config = &with_routing(found, routing.clone()).settings.config;
        let api = self.catalog();
        api.authorize_stages(principal, &routing.stages).await?;
        self.auth()
            .authorize_destinations(principal, route.topic.name.as_str(), config)
            .await?;
        check_exist(catalog, &config.to)?;
        Ok(Proposed::of_routing(routing))
    }

    /// The version that decides in a redo, checked.
    async fn redo_version(
        self,
        principal: Principal,
        catalog: &Catalog,
        (route, found): (&TopicRoute, &Arc<Subscription>),
        order: &RedoOrder,
    ) -> Result<Routing, ServiceError> {
        let config = &found.settings.config;
        let phase = Phase::of(config.canary.as_ref());
        let version = match order.version {
            Some(number) => {
                self.redo_numbered(principal, catalog, (route, found), number)
                    .await?
            }
            None => Self::redo_plugins(found, order)?,
        };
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
        Ok(version.routing())
    }

    /// The first and the last event of a redo. All of them must be there when it begins.
    async fn redo_range(
        self,
        route: &TopicRoute,
        order: &RedoOrder,
    ) -> Result<(u64, u64), ServiceError> {
        let (first, last) = self.messaging().retained_range(&route.topic).await?;
        let (from, _) = self.messaging().beginning(route, order.from).await?;
        if !(first..=last).contains(&from) {
            let name = &route.topic.name;
            let detail = match first <= last {
                true if order.from.time.is_some() => {
                    format!("topic {name} has accepted no event since that time")
                }
                true => format!("topic {name} retains events {first} to {last}"),
                false => format!("topic {name} retains no events"),
            };
            return Err(ServiceError::problem("/from", "event_not_kept", detail));
        }
        let wrong = |code, detail| Err(ServiceError::problem("/to_time", code, detail));
        let to = match (order.to, order.to_time) {
            (to, None) => to.unwrap_or(last),
            (Some(_), Some(_)) => {
                return wrong("invalid_value", "specify either `to` or `to_time`");
            }
            (None, Some(time)) => {
                let after = Start {
                    sequence: None,
                    time: Some(time.plus_ms(1)),
                };
                match self.messaging().beginning(route, after).await?.0 {
                    next if next > from => (next - 1).min(last),
                    _ => {
                        return wrong(
                            "out_of_range",
                            "the first event was accepted after this time",
                        );
                    }
                }
            }
        };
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
