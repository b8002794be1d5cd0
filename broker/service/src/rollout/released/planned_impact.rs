//! Estimates how a planned change of a subscription or topic would affect recent events.

mod redo_start;

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_model::catalog::Topic;
use millrace_model::jobs::cursor::Start;
use millrace_model::log::query::EventsWanted;
use millrace_model::rollout::backtest::{Backtest, BacktestTask};
use millrace_model::{Catalog, Event, Timestamp};

use crate::catalog::deployable::DeploymentTarget;
use crate::catalog::pipeline::Proposed;
use crate::messaging::plugin_state::is_stateful;
use crate::rollout::rehearse::backtest::BacktestRun;
use crate::rollout::rehearse::backtest::run::events;
use crate::rollout::rehearse::impact::tally::{EVENTS_PER_KEY_MIN, KEY_SAMPLE};
use crate::{PluginTarget, Principal, Rollout, ServiceError};

/// The facts by which a client decides how to roll a change out.
#[derive(Debug)]
pub struct Impact {
    /// The retained events that the topic accepted in the last hour.
    pub events_last_hour: u64,
    /// Whether the current or the planned version keeps state.
    pub is_stateful: bool,
    /// The number of partition keys in the latest events, if they are too few for a canary.
    pub few_keys: Option<usize>,
    /// The first event that the current version handled under the topic's current routing.
    pub redo_from: Option<Start>,
    /// The permissions that a deployment of the planned version would have to accept.
    pub added_permissions: Vec<String>,
    /// The backtest that has started, and when its first event was accepted.
    pub backtest: Result<(BacktestTask, Option<Timestamp>), ServiceError>,
}

impl Rollout<'_> {
    /// Compares a target with its form in `planned`, the catalog of a dry run. The backtest is an
    /// ordinary one of this node, and shares the limits of the others.
    pub(crate) async fn impact(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
        planned: Arc<Catalog>,
        last: Option<u64>,
    ) -> Result<Impact, ServiceError> {
        let current = self.catalog().deployable(principal, target).await?;
        let proposed = Proposed::from_routing(DeploymentTarget::find(&planned, target)?.routing());
        let permissions =
            self.catalog()
                .compare_permissions(current.stages(), current.destinations(), &proposed);
        let added_permissions = permissions
            .await?
            .map(|permissions| permissions.added)
            .unwrap_or_default();

        let active = current.active(&planned);
        let is_stateful =
            is_stateful(&planned, &active.stages) || is_stateful(&planned, &proposed.pipeline);
        let events_last_hour = self.events_last_hour(&current.topic).await?;

        let topic = Arc::clone(&current.topic);
        let backtest = self.backtest_planned(principal, current, planned, &proposed, last);
        let backtest = backtest.await;

        // Only a caller who may backtest may learn something about the events.
        let mut few_keys = None;
        let mut redo_from = None;
        if let Ok((task, _)) = &backtest {
            few_keys = self.few_keys(&topic, task.report.to_sequence).await;
            redo_from = self.redo_start(target).await;
        }

        Ok(Impact {
            events_last_hour,
            is_stateful,
            few_keys,
            redo_from,
            added_permissions,
            backtest,
        })
    }

    /// Counts the partition keys of the events up to `last`. Returns `None` if they are many, if an
    /// event has none, or if the events cannot be read.
    async fn few_keys(self, topic: &Topic, last: u64) -> Option<usize> {
        let wanted = EventsWanted::From(last.checked_sub(u64::from(KEY_SAMPLE) - 1)?.max(1));
        let page = self.messaging().read_retained(topic, wanted, KEY_SAMPLE);
        let page = page.await.ok()?;
        let sample = events(&page.items).await.ok()?;

        let keys = sample.iter().map(Event::partition_key);
        let count = keys.collect::<Option<BTreeSet<_>>>()?.len();
        (count > 0 && count * EVENTS_PER_KEY_MIN <= sample.len()).then_some(count)
    }

    async fn backtest_planned(
        self,
        principal: Principal,
        current: DeploymentTarget,
        planned: Arc<Catalog>,
        proposed: &Proposed,
        last: Option<u64>,
    ) -> Result<(BacktestTask, Option<Timestamp>), ServiceError> {
        let target = current.target();
        self.authorize_backtest(principal, target).await?;
        let stages = &proposed.pipeline;
        self.catalog().authorize_stages(principal, stages).await?;

        let wanted = Backtest {
            last,
            fire_pending: true,
            ..Backtest::default()
        };
        let run = BacktestRun::new(planned, current, proposed, wanted)?;
        let report = self.first_report(&run).await?;

        let since = self
            .accepted_at(&run.route.topic, report.from_sequence)
            .await?;
        Ok((self.launch(run, report)?, since))
    }
}
