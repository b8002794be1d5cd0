//! Runs the redos of the topics whose group this node leads: each in a task, taking fair turns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use millrace_lane::{Background, StepSize, Tenant};
use millrace_model::rollout::redo::RedoTask;
use millrace_model::{GroupId, Query, QueryResponse, Refusal, SubscriptionId};
use tokio::task::JoinSet;

use super::{RedoId, block_reason};
use crate::context::part::OwnedPart;
use crate::rollout::RolloutState;
use crate::rollout::released::redo::remote::Retractions;
use crate::{Leadership, Rollout, ServiceError, Supervisor, Task};

/// How often the node polls for new redos, and retries a blocked one.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The memory budget for the events that a redo reads.
const READ_BYTES: usize = 16 << 20;

impl Rollout<'_> {
    /// Runs the redos of the topics whose group this node leads.
    pub fn run_redos(self, supervisor: &Supervisor) {
        let context = self.context.unscoped();
        let rollout = self.with(&context).owned();
        supervisor.spawn_while("redos", Leadership::leads_data, rollout, run_all);
    }

    /// Returns the running redos of a group; only that of `subscription`, if one is given.
    async fn running_redos(
        self,
        group: GroupId,
        subscription: Option<SubscriptionId>,
    ) -> Vec<(SubscriptionId, RedoTask)> {
        let response = self
            .context
            .log()
            .query_stale(group, Query::Redos(subscription));
        let Ok(QueryResponse::Redos(mut redos)) = response.await else {
            return Vec::new();
        };
        redos.retain(|(_, redo)| redo.is_running());
        redos
    }

    fn redo_tenant(self, subscription: SubscriptionId, redo: &RedoTask) -> Option<Tenant> {
        let catalog = self.context.log().catalog();
        let mut routes = catalog.topics.values();
        let route = routes.find(|route| route.topic.id == redo.topic)?;
        Some(Tenant::of(&route.topic.name, subscription.0.into()))
    }

    /// Advances a redo by one step, and returns whether it made progress. `None` once it has ended,
    /// or another node leads its group.
    async fn advance_redo(
        self,
        id: RedoId,
        retractions: &mut Retractions,
        size: &mut StepSize,
        task: &Task,
    ) -> Option<bool> {
        let RedoId {
            group,
            subscription,
            ..
        } = id;
        if !self.context.leadership().groups.contains(&group) {
            return None;
        }
        let running = self.running_redos(group, Some(subscription)).await;
        let (_, redo) = running.iter().find(|(_, redo)| redo.id == id.number)?;

        let step = self.step_redo(id, redo, retractions, size);
        let stepped = match task.catch_panic(step).await {
            // These would recur at each attempt.
            Err(end @ (ServiceError::Bug | ServiceError::Refused(Refusal::OtherAccount(_)))) => {
                self.fail_redo(id, block_reason(&end)).await.map(|()| false)
            }
            stepped => stepped,
        };

        Some(stepped.unwrap_or_else(|error| {
            tracing::debug!(%subscription, code = error.code(), %error, "redo step failed");
            false
        }))
    }
}

/// Starts a task for each redo that has none.
async fn run_all(owned: OwnedPart<RolloutState>, task: Task) {
    let rollout = owned.part();
    let background = Background::default();
    let mut started = BTreeSet::new();
    let mut tasks = JoinSet::new();
    // The uncounted results of redos whose topics are moving to another group.
    let mut pending = BTreeMap::new();

    loop {
        // Collect the tasks that have ended.
        while let Some(ended) = tasks.try_join_next() {
            let (id, retractions): (RedoId, Retractions) =
                ended.expect("the task of a redo catches its panics");
            started.remove(&(id.subscription, id.number));
            if retractions.is_pending() {
                pending.insert(id.subscription, (id.number, retractions));
            }
        }

        let groups: Vec<_> = rollout.context.leadership().data_groups().collect();
        for group in groups {
            for (subscription, redo) in rollout.running_redos(group, None).await {
                let key = RedoId {
                    group,
                    subscription,
                    number: redo.id,
                };
                if !started.contains(&(subscription, redo.id))
                    && let Some(tenant) = rollout.redo_tenant(subscription, &redo)
                {
                    started.insert((subscription, redo.id));
                    let (_, retractions) = pending
                        .remove(&subscription)
                        .filter(|(number, _)| *number == redo.id)
                        .unwrap_or_default();
                    tasks.spawn(run_one(
                        owned.clone(),
                        key,
                        retractions,
                        background.clone(),
                        tenant,
                        task.clone(),
                    ));
                }
            }
        }

        if !task.pause(POLL_INTERVAL).await {
            break;
        }
    }
    tasks.join_all().await;
}

/// Advances a redo until it ends, another node leads its group, or this node stops.
async fn run_one(
    owned: OwnedPart<RolloutState>,
    key: RedoId,
    mut retractions: Retractions,
    background: Background,
    tenant: Tenant,
    task: Task,
) -> (RedoId, Retractions) {
    let context = owned.part().context.isolated(READ_BYTES);
    let rollout = owned.part().with(&context);
    let mut size = StepSize::default();

    loop {
        let step = Box::pin(rollout.advance_redo(key, &mut retractions, &mut size, &task));
        let (Some(has_moved), mut pause) = background.run(tenant, step).await else {
            return (key, retractions);
        };

        background.skip_if_idle(&mut pause, rollout.messaging().traffic());
        tokio::select! {
            biased;
            () = task.stopped() => return (key, retractions),
            () = pause.wait() => {}
        }
        if !has_moved && !task.pause(POLL_INTERVAL).await {
            return (key, retractions);
        }
    }
}
