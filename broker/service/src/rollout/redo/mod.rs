//! Redos: another plugin version runs over a topic's stored events, and corrects their deliveries.

mod remote;
mod run;

use millrace_model::catalog::{Subscription, TopicRoute};
use millrace_model::command::{StartRedo, StopRedo};
use millrace_model::cursor::Start;
use millrace_model::deployment::Candidate;
use millrace_model::plugin::World;
use millrace_model::redo::{Corrected, RedoTask};
use millrace_model::subscription::PluginBinding;
use millrace_model::{Catalog, Name, Proposal, Query, Refusal, SubscriptionId};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::context::idempotency::Execution;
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
    /// Whether it only counts what it would change.
    pub is_dry: bool,
}

/// A redo, with the names that people know.
#[derive(Clone, Debug)]
pub struct RedoStatus {
    /// The redo.
    pub task: RedoTask,
    /// Messages by queue. One that was deleted, or is of another account, has no name.
    pub queues: Vec<(Option<Name>, Corrected)>,
}

impl Rollout<'_> {
    /// Begins to put right what a subscription made of events that its topic keeps.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `plugin_not_found`, `plugin_refused_config`,
    /// `impure_plugin`, `wrong_world`, `missing_field` when nobody says which plugin decides,
    /// `event_not_kept` when the topic does not keep the first event, `out_of_range`,
    /// `redo_running`, `account_full`, or an availability error.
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
        if let Some(with) = &order.with {
            // What it says is delivered, as after a deployment.
            self.auth()
                .authorize(principal, Action::Put, resource)
                .await?;
            let plugin = Resource::Plugin(with.name.as_str());
            self.auth()
                .authorize(principal, Action::Use, plugin)
                .await?;
        }
        ServiceError::check(order.from.problem("/from").into_iter().collect())?;
        let catalog = self.context.fresh().await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        if order.with.is_some() {
            self.catalog()
                .authorize_destinations(principal, topic, &found.settings.config)
                .await?;
        }
        if !order.is_dry {
            self.catalog().check_redo_effects(principal, found)?;
            self.messaging().check_storage()?;
        }
        let plugin = self.redo_plugin(principal, &catalog, (route, found), order.with);
        let plugin = plugin.await.map_err(in_with)?;
        let (from, to) = self.redo_range(route, order.from, order.to).await?;
        self.auth()
            .audit(principal, Action::Redrive, resource)
            .await?;
        let start = StartRedo {
            subscription: found.id,
            topic: route.topic.id,
            plugin: PluginBinding {
                name: plugin.name.full(self.context.account()),
                ..plugin
            },
            is_dry: order.is_dry,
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
        let catalog = self.context.fresh().await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        let question = Query::Redos(Some(found.id));
        let redos = self
            .context
            .read::<Vec<(SubscriptionId, RedoTask)>>(route.topic.group, question);
        let (_, last) = redos.await??.pop().ok_or(Refusal::RedoNotFound)?;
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
        let catalog = self.context.fresh().await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        let stop = StopRedo {
            subscription: found.id,
            id: None,
            failure: None,
        };
        let stopped = self.context.commit(route.topic.group, Proposal::bare(stop));
        Ok(self.redone(&catalog, *stopped.await??))
    }

    /// The plugin that decides in a redo. One that was not asked for is that of the subscription.
    async fn redo_plugin(
        self,
        principal: Principal,
        catalog: &Catalog,
        (route, found): (&TopicRoute, &Subscription),
        with: Option<Candidate>,
    ) -> Result<PluginBinding, ServiceError> {
        let config = &found.settings.config;
        let plugin = match with {
            Some(with) => Some(with.binding(config.plugin.as_ref())),
            None => config.plugin.clone(),
        };
        let plugin = plugin.ok_or_else(|| {
            let detail = "the subscription has no plugin: specify the plugin for the redo";
            ServiceError::problem("/plugin", "missing_field", detail)
        })?;
        self.catalog()
            .check_plugin(catalog, &plugin, Some(&config.to))
            .await?;
        let version = catalog.plugin(&plugin.name, &plugin.version);
        if version.is_some_and(|own| own.description.world == World::Stateful) {
            let detail = "the output of a stateful plugin depends on all earlier events: replay \
                          the subscription instead";
            return Err(ServiceError::problem("/plugin", "wrong_world", detail));
        }
        // An impure plugin would send new messages in every redo. The subscription's own plugin is
        // checked too: it may have been deployed before there were events to test it on.
        let topic = route.topic.name.as_str();
        self.catalog()
            .check_purity(principal, topic, Some(&config.to), &plugin)
            .await?;
        Ok(plugin)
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
        task.plugin.name = task.plugin.name.short(self.context.account());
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

/// Rewrites the pointers of an error from `/plugin` to `/with`, the field in a redo request.
fn in_with(denied: ServiceError) -> ServiceError {
    if !matches!(
        denied,
        ServiceError::Problem(_) | ServiceError::Problems(_) | ServiceError::Configuration(_)
    ) {
        return denied;
    }
    let mut told = denied.told();
    let errors = told.errors.iter_mut().map(|error| &mut error.pointer);
    for pointer in told.pointer.iter_mut().chain(errors) {
        if let Some(rest) = pointer.strip_prefix("/plugin") {
            *pointer = format!("/with{rest}");
        }
    }
    Refusal::Declined(Box::new(told)).into()
}
