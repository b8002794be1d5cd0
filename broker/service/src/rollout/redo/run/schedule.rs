//! Runs the redos of the topics whose group this node leads: each in a task, taking fair turns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use millrace_lane::{Background, StepSize, Tenant};
use millrace_model::rollout::redo::RedoTask;
use millrace_model::{Answer, GroupId, Query, Refusal, SubscriptionId};
use tokio::task::JoinSet;

use super::obstacle;
use crate::context::part::OwnedPart;
use crate::rollout::RolloutState;
use crate::rollout::redo::remote::Recalled;
use crate::{Leadership, Rollout, ServiceError, Supervisor, Task};

/// How often the node looks for new redos, and retries one that is blocked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Bytes of events that a redo reads at one time.
const READ_BYTES: usize = 16 << 20;

/// A redo: its group, its subscription and its number.
type Key = (GroupId, SubscriptionId, u64);

impl Rollout<'_> {
    /// Runs the redos of the topics whose group this node leads.
    pub fn run_redos(self, supervisor: &Supervisor) {
        let context = self.context.unscoped();
        let rollout = self.with(&context).owned();
        supervisor.spawn_while("redos", Leadership::leads_data, rollout, run_all);
    }

    /// The running redos of a group; only that of `subscription`, if one is given.
    async fn running_redos(
        self,
        group: GroupId,
        subscription: Option<SubscriptionId>,
    ) -> Vec<(SubscriptionId, RedoTask)> {
        let found = self.context.log().look(group, Query::Redos(subscription));
        let Ok(Answer::Redos(mut redos)) = found.await else {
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
        (group, subscription, id): Key,
        state: (&mut Recalled, &mut StepSize),
        task: &Task,
    ) -> Option<bool> {
        if !self.context.leadership().groups.contains(&group) {
            return None;
        }
        let running = self.running_redos(group, Some(subscription)).await;
        let (_, redo) = running.iter().find(|(_, redo)| redo.id == id)?;
        let redo = (subscription, redo);
        let stepped = match task.catch_panic(self.step_redo(group, redo, state)).await {
            // These would recur at each attempt.
            Err(end @ (ServiceError::Bug | ServiceError::Refused(Refusal::OtherAccount(_)))) => {
                let failed = self.fail_redo(group, redo, obstacle(&end)).await;
                failed.map(|()| false)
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
    let (rollout, background) = (owned.part(), Background::default());
    let (mut started, mut tasks) = (BTreeSet::new(), JoinSet::new());
    // The uncounted results of redos whose topics are moving to another group.
    let mut pending = BTreeMap::new();
    loop {
        while let Some(ended) = tasks.try_join_next() {
            let ((_, subscription, id), recalled): (Key, Recalled) =
                ended.expect("the task of a redo catches its panics");
            started.remove(&(subscription, id));
            if recalled.is_pending() {
                pending.insert(subscription, (id, recalled));
            }
        }
        let groups: Vec<_> = rollout.context.leadership().data_groups().collect();
        for group in groups {
            for (subscription, redo) in rollout.running_redos(group, None).await {
                let key = (group, subscription, redo.id);
                if !started.contains(&(subscription, redo.id))
                    && let Some(tenant) = rollout.redo_tenant(subscription, &redo)
                {
                    started.insert((subscription, redo.id));
                    let before = pending.remove(&subscription);
                    let before = before.filter(|(id, _)| *id == redo.id);
                    let state = (key, before.unwrap_or_default().1);
                    let turns = (background.clone(), tenant);
                    tasks.spawn(run_one(owned.clone(), state, turns, task.clone()));
                }
            }
        }
        if !task.pause(POLL_INTERVAL).await {
            break;
        }
    }
    tasks.join_all().await;
}

async fn run_one(
    owned: OwnedPart<RolloutState>,
    (key, mut recalled): (Key, Recalled),
    (background, tenant): (Background, Tenant),
    task: Task,
) -> (Key, Recalled) {
    let context = owned.part().context.isolated(READ_BYTES);
    let rollout = owned.part().with(&context);
    let mut size = StepSize::default();
    loop {
        let step = Box::pin(rollout.advance_redo(key, (&mut recalled, &mut size), &task));
        let (Some(has_moved), pause) = background.run(tenant, step).await else {
            return (key, recalled);
        };
        tokio::select! {
            biased;
            () = task.stopped() => return (key, recalled),
            () = pause.wait() => {}
        }
        if !has_moved && !task.pause(POLL_INTERVAL).await {
            return (key, recalled);
        }
    }
}
