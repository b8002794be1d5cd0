//! Backtests compare a plugin version with the current one of a subscription or admission, on
//! retained events. Nothing is delivered or stored: a backtest lives in the memory of the node that
//! started it, and can be queried through any node.

pub(in crate::rollout) mod comparison;
mod forecast;
pub(in crate::rollout) mod paths;
pub(crate) mod preview;
pub(crate) mod registry;
pub(in crate::rollout) mod run;
pub(in crate::rollout) mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::auth::access::AccessRequest;
use millrace_model::catalog::TopicRoute;
use millrace_model::config::pipeline::{SEPARATOR, label};
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::{DestinationRef, Destinations};
use millrace_model::decimal::Decimal;
use millrace_model::observe::printout::Printed;
use millrace_model::rollout::backtest::{
    Backtest, BacktestReport, BacktestState, BacktestTask, BacktestsWanted, RedoForecast,
};
use millrace_model::{Catalog, Feature, Name, Timestamp, Unavailable};
use tokio::time::Instant;

use self::versions::with_routing;
use super::rehearsal::READ_BYTES;
use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::catalog::deployable::DeploymentTarget;
use crate::catalog::pipeline::Proposed;
use crate::messaging::plugin_state::is_stateful;
use crate::messaging::retained::SequenceRange;
use crate::{PluginTarget, Principal, Rollout, ServiceError};

/// The default number of events to compare.
const LAST_DEFAULT: u64 = 10_000;

/// How often a backtest is polled for a client that follows it.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often a following client gets an update, even if nothing has changed.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// The inputs of a backtest.
pub(in crate::rollout) struct BacktestRun {
    catalog: Arc<Catalog>,
    pub(in crate::rollout) route: Arc<TopicRoute>,
    present: DeploymentTarget,
    /// The current version and the new one.
    versions: [Routing; 2],
    wanted: Backtest,
    is_stateful: bool,
}

impl BacktestRun {
    pub(in crate::rollout) fn new(
        catalog: Arc<Catalog>,
        present: DeploymentTarget,
        candidate: &Proposed,
        wanted: Backtest,
    ) -> Result<Self, ServiceError> {
        // A configuration that cannot be deployed need not be compared.
        if let Some(subscription) = &present.subscription {
            let new = with_routing(subscription, candidate.routing());
            ServiceError::check(new.settings.config.problems())?;
        }

        let versions = [present.active(&catalog), candidate.routing()];
        let is_stateful = versions
            .iter()
            .any(|version| is_stateful(&catalog, &version.stages));
        if is_stateful && wanted.sample.is_some() {
            let detail =
                "a stateful plugin needs every event of the range: use `last` to compare fewer";
            return Err(ServiceError::problem(
                "/sample",
                "conflicting_settings",
                detail,
            ));
        }

        Ok(Self {
            route: Arc::clone(lookup::topic(&catalog, present.target().topic)?),
            catalog,
            present,
            versions,
            wanted,
            is_stateful,
        })
    }

    fn subscription_name(&self) -> Option<&Name> {
        self.present
            .subscription
            .as_ref()
            .map(|subscription| &subscription.name)
    }
}

impl Rollout<'_> {
    /// Starts comparing a plugin version with the current one, on this node.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, `plugin_not_found`, `plugin_refused_config`,
    /// `wrong_world`, `conflicting_settings` if the subscription can have no plugin or a stateful
    /// version is sampled, `event_not_kept` if the topic retains no event of the range,
    /// `overloaded` if this node runs too many backtests, or an availability error.
    pub async fn start_backtest(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        wanted: Backtest,
    ) -> Result<BacktestTask, ServiceError> {
        let (run, report) = self.prepare_backtest(principal, target, wanted).await?;
        self.launch(run, report)
    }

    /// Authorizes and validates a backtest. Returns its inputs and its empty report.
    async fn prepare_backtest(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        wanted: Backtest,
    ) -> Result<(BacktestRun, BacktestReport), ServiceError> {
        self.authorize_backtest(principal, target).await?;
        let named = wanted.wanted();
        self.catalog().authorize_version(principal, &named).await?;

        let catalog = self.context.fresh_with_shipped().await?;
        let current = DeploymentTarget::find(&catalog, target)?;
        let proposed = current.propose(&catalog, &named)?;
        let stages = &proposed.pipeline;
        self.catalog().authorize_stages(principal, stages).await?;
        self.catalog()
            .check_stages(&catalog, &proposed, current.destinations())
            .await?;

        let number_of = |routing: Routing| current.versions(&catalog).ok()?.number_of(&routing);
        let from_version = number_of(current.active(&catalog));
        let to_version = named.number.or_else(|| number_of(proposed.routing()));
        let may_redirect = named.to.is_some() || named.number.is_some();
        let mut run = BacktestRun::new(catalog, current, &proposed, wanted)?;

        if let Some(subscription) = &run.present.subscription
            && may_redirect
        {
            let new = with_routing(subscription, proposed.routing());
            let config = &new.settings.config;
            self.auth()
                .authorize_destinations(principal, target.topic, config)
                .await?;
            check_exist(&run.catalog, &config.to)?;
        }

        let has_redo = target.subscription.is_some()
            && !run.is_stateful
            && run.catalog.has(Feature::DeliveryRecord);
        let report = BacktestReport {
            from_version,
            to_version,
            redo: has_redo.then(RedoForecast::default),
            ..self.first_report(&run).await?
        };

        run.catalog = self.auth().store_shipped(principal, stages).await?;
        run.route = Arc::clone(lookup::topic(&run.catalog, target.topic)?);
        Ok((run, report))
    }

    /// Registers a backtest on this node, and runs it in the background.
    pub(in crate::rollout) fn launch(
        self,
        run: BacktestRun,
        report: BacktestReport,
    ) -> Result<BacktestTask, ServiceError> {
        let node = self.context.log().status().node;
        let now = self.context.clock().now();
        let stages = run.versions[1].stages.iter();
        let lookups = stages
            .flat_map(|stage| stage.lookups.keys().cloned())
            .collect();
        let tasks = &*self.state.backtests;
        let task = tasks
            .begin(
                node,
                now,
                self.context.account(),
                run.present.id(),
                report,
                lookups,
            )
            .ok_or(ServiceError::Overloaded(
                "too many backtests on this node: wait for one to finish, or cancel one",
            ))?;

        // A separate memory budget keeps slow clients from stalling the backtest.
        let context = self.context.isolated(READ_BYTES);
        let owned = self.with(&context).owned();
        let started = task.clone();
        tokio::spawn(async move { owned.part().run_backtest(started, run).await });
        Ok(task)
    }

    /// Lists the running and recently ended backtests, oldest first.
    ///
    /// # Errors
    /// `topic_not_found`, `subscription_not_found`, or an availability error.
    pub async fn backtests(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<Vec<BacktestTask>, ServiceError> {
        let nodes = self.query_backtests(principal, target, None, None).await?;
        let mut tasks: Vec<_> = nodes.into_values().flatten().flatten().collect();
        tasks.sort_by_key(|task| task.id);
        Ok(tasks)
    }

    /// Returns the backtest with this id.
    ///
    /// # Errors
    /// As [`Self::backtests`]; `backtest_not_found`, or `not_ready` if a node that may have it does
    /// not respond.
    pub async fn backtest(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        id: u64,
    ) -> Result<BacktestTask, ServiceError> {
        find_backtest(
            id,
            self.query_backtests(principal, target, Some(id), None)
                .await?,
        )
    }

    /// Cancels a backtest. This needs the same permissions as starting it. Its report stays
    /// available for a while.
    ///
    /// # Errors
    /// As [`Self::backtest`].
    pub async fn stop_backtest(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        id: u64,
    ) -> Result<BacktestTask, ServiceError> {
        let task = self.backtest(principal, target, id).await?;
        for stage in task.report.to.split(SEPARATOR) {
            if let Some((plugin, _)) = stage.split_once('@') {
                self.auth()
                    .authorize(principal, Action::Use, Resource::Plugin(plugin))
                    .await?;
            }
        }

        let now = self.context.clock().now();
        find_backtest(
            id,
            self.query_backtests(principal, target, Some(id), Some(now))
                .await?,
        )
    }

    /// Waits up to 15 seconds until a backtest differs from `last_seen`. Returns `None` if the node
    /// stops.
    ///
    /// # Errors
    /// As [`Self::backtest`].
    pub async fn backtest_after(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        last_seen: &BacktestTask,
    ) -> Result<Option<BacktestTask>, ServiceError> {
        let until = Instant::now() + HEARTBEAT_INTERVAL;
        loop {
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                () = self.context.stopped() => return Ok(None),
            }
            let latest = self.backtest(principal, target, last_seen.id).await?;
            if latest != *last_seen || Instant::now() >= until {
                return Ok(Some(latest));
            }
        }
    }

    async fn query_backtests(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        id: Option<u64>,
        cancelled_at: Option<Timestamp>,
    ) -> Result<BTreeMap<u64, Option<Vec<BacktestTask>>>, ServiceError> {
        self.authorize_backtest(principal, target).await?;
        let catalog = self.context.fresh().await?;
        let wanted = BacktestsWanted {
            subscription: DeploymentTarget::find(&catalog, target)?.id(),
            id,
            cancelled_at,
        };
        let mut nodes = self.state.reports.backtests(wanted).await;

        // Whoever may peek can read the backtests of others.
        let may_use = |lookup: &Name| {
            let request = AccessRequest::new(Action::Use, Resource::Lookup(lookup.as_str()));
            self.auth().may_do(principal, request)
        };
        for task in nodes.values_mut().flatten().flatten() {
            if !task.lookups.iter().all(may_use) {
                task.report.printed = Printed::default();
            }
            if catalog.has(Feature::Erasure) {
                self.forget_erased(target.topic, &mut task.report).await?;
            }
        }
        Ok(nodes)
    }

    /// Removes from a report what it quotes of events that were erased since.
    async fn forget_erased(
        self,
        topic: &str,
        report: &mut BacktestReport,
    ) -> Result<(), ServiceError> {
        let failures = [&mut report.newly_failing, &mut report.newly_passing];
        let mut reasons = Vec::from_iter(failures.into_iter().flat_map(|all| &mut all.reasons));
        let edited = report.edited.examples.iter().map(|edit| edit.sequence);
        let failed = reasons
            .iter()
            .flat_map(|reason| reason.examples.iter().copied());
        let sequences = Vec::from_iter(edited.chain(failed));

        let erased = self.messaging().erased_among(topic, sequences).await?;
        for reason in &mut reasons {
            if reason
                .examples
                .iter()
                .any(|sequence| erased.contains(sequence))
            {
                "(not shown, because an event was erased)".clone_into(&mut reason.detail);
            }
        }
        report
            .edited
            .examples
            .retain(|edit| !erased.contains(&edit.sequence));
        Ok(())
    }

    /// Authorizes access to backtests. Reports quote events, so this includes `topic:peek`.
    pub(in crate::rollout) async fn authorize_backtest(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<(), ServiceError> {
        self.auth()
            .authorize(principal, Action::Get, target.resource())
            .await?;
        self.auth()
            .authorize(principal, Action::Peek, Resource::Topic(target.topic))
            .await
    }

    /// Returns an empty report for the requested events that the topic still retains.
    pub(in crate::rollout) async fn first_report(
        self,
        run: &BacktestRun,
    ) -> Result<BacktestReport, ServiceError> {
        let topic = &run.route.topic;
        let wanted = &run.wanted;
        if wanted.last == Some(0) {
            return Err(ServiceError::problem(
                "/last",
                "out_of_range",
                "must be 1 or more",
            ));
        }
        if wanted.sample > Some(Decimal::whole(100)) {
            let detail = "must be a percentage from 0 to 100";
            return Err(ServiceError::problem("/sample", "out_of_range", detail));
        }

        let SequenceRange { first, last } = self.messaging().retained_range(topic).await?;
        let to_sequence = wanted.to_sequence.unwrap_or(last).min(last);
        let newest = |count: u64| (to_sequence + 1).saturating_sub(count);
        let requested = match (wanted.from_sequence, wanted.last) {
            (None, None) => newest(LAST_DEFAULT).max(first),
            (from, None) => from.unwrap_or(0),
            (from, Some(count)) => newest(count).max(from.unwrap_or(0)),
        };
        let from_sequence = requested.max(first);

        if from_sequence > to_sequence {
            let name = &topic.name;
            let detail = format!("topic {name} retains none of the requested events");
            return Err(ServiceError::problem("", "event_not_kept", detail));
        }

        let [current, new] = &run.versions;
        Ok(BacktestReport {
            from: (!current.stages.is_empty()).then(|| label(&current.stages)),
            to: label(&new.stages),
            from_sequence,
            to_sequence,
            state: run.is_stateful.then(BacktestState::default),
            ..BacktestReport::default()
        })
    }
}

/// Picks the backtest from the nodes' responses to a query by id.
fn find_backtest(
    id: u64,
    nodes: BTreeMap<u64, Option<Vec<BacktestTask>>>,
) -> Result<BacktestTask, ServiceError> {
    let unresponsive = nodes.iter().find(|(_, tasks)| tasks.is_none());
    let unresponsive = unresponsive.map(|(node, _)| *node);
    if let Some(task) = nodes.into_values().flatten().flatten().next() {
        return Ok(task);
    }

    if let Some(node) = unresponsive {
        let detail = format!("node {node} is not responding and may have the backtest");
        return Err(Unavailable::NotReady(detail).into());
    }
    let detail = format!(
        "backtest {id} not found: a node keeps only its latest backtests, until it restarts"
    );
    Err(ServiceError::problem("", "backtest_not_found", detail))
}

/// Refuses missing destinations of the account, whose messages a backtest would not count.
pub(in crate::rollout) fn check_exist(
    catalog: &Catalog,
    to: &Destinations,
) -> Result<(), ServiceError> {
    to.iter().try_for_each(|(_, to)| match to {
        DestinationRef::Queue(name) if name.account().is_none() => {
            lookup::queue(catalog, name.as_str()).map(drop)
        }
        DestinationRef::Topic(name) if name.account().is_none() => {
            lookup::topic(catalog, name.as_str()).map(drop)
        }
        _ => Ok(()),
    })
}
