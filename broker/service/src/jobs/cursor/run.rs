//! Runs the `from_events` subscriptions of the topics whose group this node leads.
//!
//! Each has a task that reads the next events, plans them, and commits the deliveries together with
//! the new cursor position. The group rejects a step that was planned for another position, so a
//! new leader resumes from the stored cursor and overlapping leaders cause no duplicates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_lane::Tenant;
use millrace_model::Proposal;
use millrace_model::jobs::cursor::{BlockReason, Cursor};
use millrace_model::log::command::Advance;
use millrace_model::log::query::{EventsWanted, RetainedEventRef};
use millrace_model::{Outcome, Refusal, Revision, SubscriptionId, limit};
use tokio::time::timeout;

use super::draft::{Attempts, StepInputs};
use super::pace::{self, CursorTurns, Pace, StepTurn};
use super::timers;
use crate::base::lookup::{ResolvedSubscription, VersionedSubscription};
use crate::catalog::phase::Phase;
use crate::context::part::OwnedPart;
use crate::jobs::JobsState;
use crate::messaging::plugin_state::changes::Changes;
use crate::{CursorStatus, Jobs, Leadership, ServiceError, Stop, Supervisor, Task};

/// How long a subscription waits to be notified of an event before it reads its cursor again.
const EVENT_WAIT: Duration = Duration::from_secs(2);

/// The read budget of each subscription: one page. The turns bound how many are in memory.
const READ_BYTES: usize = 16 << 20;

/// After this long, the wait for a turn is reported as an obstacle.
const TURN_WAIT: Duration = Duration::from_secs(5);

/// After this many consecutive failures to read or commit, the error is reported as an obstacle.
const FAILURES_MAX: u32 = 3;

/// The first pause before an event is retried. It doubles with each attempt.
const PAUSE: Duration = Duration::from_millis(100);

/// The longest pause after a plugin has failed.
const PLUGIN_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The longest pause for any other obstacle, such as a full queue or a missing leader.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The pause between the first retries of a version on trial. A stopped subscription processes no
/// other events, so its guard depends on these retries for a score.
const TRIAL_PAUSE: Duration = Duration::from_millis(25);

/// How many retries have that pause.
const TRIAL_RETRIES: u32 = 1_000;

/// The state that a task keeps between two steps.
#[derive(Default)]
struct TaskState {
    /// The cached cursor; `None` if it must be read from the group.
    cursor: Option<Cursor>,
    attempts: Attempts,
    /// The cursor step and the writes of a trial version's copy of the state. At any other step,
    /// the copy starts empty.
    copied: Option<(u64, Changes)>,
    /// Whether the last committed step changed nothing.
    made_no_progress: bool,
    /// The number of timers that fired in the current step.
    fired: u64,
    pace: Pace,
    /// An obstacle to store in the cursor before the next step.
    unreported: Option<BlockReason>,
    /// The last cursor step whose FIFO deliveries are confirmed.
    relayed: Option<u64>,
}

impl Jobs<'_> {
    /// Runs the `from_events` subscriptions of the topics whose group this node leads.
    pub fn run_cursors(self, supervisor: &Supervisor) {
        let context = self.context.unscoped();
        let jobs = self.with(&context).owned();
        let turns = CursorTurns::new();
        let run = move |target, task| run(jobs.clone(), target, turns.clone(), task);
        supervisor.spawn_each("cursors", Stop::Cancel, wanted, run);
    }

    /// Returns the cached cursor, or else reads it from the group.
    pub(super) async fn cursor_or_read(
        self,
        resolved: ResolvedSubscription<'_>,
        cached: Option<Cursor>,
    ) -> Result<Cursor, ServiceError> {
        if let Some(cursor) = cached {
            return Ok(cursor);
        }
        let id = resolved.subscription.id;
        Ok(self
            .messaging()
            .cursor_of(resolved.group(), id)
            .await??
            .cursor)
    }

    /// Advances a subscription over the next events, or waits for some. If it is blocked, returns
    /// the longest pause before the next attempt.
    async fn advance_cursor(
        self,
        resolved: ResolvedSubscription<'_>,
        turns: &CursorTurns,
        state: &mut TaskState,
    ) -> Result<Option<Duration>, ServiceError> {
        let ResolvedSubscription {
            route,
            subscription,
            ..
        } = resolved;
        let config = &subscription.settings.config;
        let tenant = Tenant::of(&route.topic.name, subscription.id.0.into());

        if config.migration().is_some() {
            let _turn = turns.take(tenant, &state.pace).await;
            return self
                .migrate(resolved, &mut state.cursor, &mut state.pace)
                .await;
        }
        if config.paused {
            // The task ends soon. Until then nothing may be planned, which would park the events.
            return Ok(Some(PAUSE_MAX));
        }
        if let Some(block_reason) = state.unreported.take() {
            return self.report(resolved, &block_reason, state).await;
        }

        let cursor = self.cursor_or_read(resolved, state.cursor.take()).await?;
        // A step must not overtake the FIFO deliveries of earlier ones.
        if state.relayed != Some(cursor.step) {
            self.context
                .await_earlier_steps(&route.topic, subscription)
                .await?;
            state.relayed = Some(cursor.step);
        }

        let Ok(turn) = timeout(TURN_WAIT, turns.take(tenant, &state.pace)).await else {
            state.unreported = cursor.obstacle.is_none().then(pace::no_turn);
            return Ok(None);
        };

        // Read one event more than the step takes, to see whether there is a backlog.
        let max = (state.pace.items(&cursor) + 1).min(limit::PAGE_ITEMS_MAX);
        let wanted = EventsWanted::From(cursor.next);
        let mut read = self
            .messaging()
            .read_with_erased(&route.topic, wanted, max)
            .await?;

        let inputs = StepInputs::new(resolved, &cursor);
        let first = read.items.first().map(|(event, _)| event.sequence);
        if first.is_none() {
            return self.idle(inputs, turn, state).await;
        }
        if first != Some(cursor.next) {
            // The topic has dropped the events in between, and the group has moved the cursor.
            return Ok(None);
        }

        let last = cursor.replay.map_or(u64::MAX, |replay| replay.to);
        read.items.retain(|(event, _)| event.sequence <= last);
        self.take_step(inputs, &read.items, state).await
    }

    /// Fires the due timers of a subscription that has no events left, or waits for either.
    async fn idle(
        self,
        inputs: StepInputs<'_>,
        turn: StepTurn,
        state: &mut TaskState,
    ) -> Result<Option<Duration>, ServiceError> {
        let (wait, now) = self.timer_wait(inputs).await?.unzip();
        let wait = wait.unwrap_or(EVENT_WAIT);
        // An obstacle without an event is that of a timer, which may be gone.
        if wait.is_zero() || inputs.cursor.obstacle.is_some() {
            let now = if wait.is_zero() { now } else { None };
            return self
                .take_step(StepInputs { now, ..inputs }, &[], state)
                .await;
        }

        drop(turn);
        let topic = &inputs.route.topic;
        let last = inputs.cursor.next - 1;
        let next = self.context.log().next_event(topic.group, topic.id, last);
        // A replay sends no notification, so it is noticed after `EVENT_WAIT` at the latest. The
        // topic may drop a new event at once, so the cursor is read again in any case.
        let _ = timeout(wait.min(EVENT_WAIT), next).await;
        Ok(None)
    }

    /// Stores an obstacle in the cursor by a step without events, if events or timers are waiting.
    async fn report(
        self,
        resolved: ResolvedSubscription<'_>,
        block_reason: &BlockReason,
        state: &mut TaskState,
    ) -> Result<Option<Duration>, ServiceError> {
        let CursorStatus { cursor, last } = self
            .messaging()
            .cursor_of(resolved.group(), resolved.subscription.id)
            .await??;
        let inputs = StepInputs {
            blocked: Some(block_reason),
            ..StepInputs::new(resolved, &cursor)
        };

        if cursor.lag(last) == 0
            && !matches!(self.timer_wait(inputs).await?, Some((Duration::ZERO, _)))
        {
            return Ok(None);
        }
        self.take_step(inputs, &[], state).await
    }

    /// Plans and commits a step, and keeps in `state` only the part that the group has applied.
    async fn take_step(
        self,
        inputs: StepInputs<'_>,
        events: &[(RetainedEventRef, Bytes)],
        state: &mut TaskState,
    ) -> Result<Option<Duration>, ServiceError> {
        let Some(sides) = self.sides(inputs.resolved(), inputs.cursor, events).await? else {
            return Ok(Some(PAUSE_MAX));
        };
        // A dormant subscription has no side, and only finishes its timers.
        let mut inputs = sides
            .with_state(inputs.catalog)
            .map_or(inputs, |side| inputs.on(side));
        inputs.sides = Some(&sides);

        let memory = self
            .messaging()
            .memory(inputs.resolved(), Some(inputs.cursor))
            .await?;
        if let Some((step, changes)) = state.copied.take()
            && step == inputs.cursor.step
            && let Some(memory) = &memory
        {
            memory.resume_canary(changes);
        }

        if let Some(memory) = memory.as_ref().filter(|_| sides.in_trial().is_some()) {
            let copy = || Arc::new(memory.copied());
            sides.copies.get_or_init(|| [copy(), copy()]);
        }

        let inputs = StepInputs {
            memory: memory.as_ref(),
            ..inputs
        };
        let result = self.commit_step(inputs, events, state).await;

        // If a commit with an unknown outcome was applied, the cursor is at another step than this.
        let reached = state.cursor.as_ref().unwrap_or(inputs.cursor);
        let position = reached.next + std::mem::take(&mut state.fired);
        let changes = inputs
            .memory
            .and_then(|memory| memory.take_canary_changes(position));
        state.copied = changes.map(|changes| (reached.step, changes));
        state.attempts.counted_events = state.attempts.counted_events.split_off(&reached.next);

        // The cursor of a blocked subscription is read again before the next attempt.
        state.cursor.take_if(|cursor| cursor.obstacle.is_some());
        result
    }

    /// Plans and commits a step. If the group accepts it, stores the new cursor in `state`.
    async fn commit_step(
        self,
        inputs: StepInputs<'_>,
        events: &[(RetainedEventRef, Bytes)],
        state: &mut TaskState,
    ) -> Result<Option<Duration>, ServiceError> {
        let cursor = inputs.cursor;

        let step = self
            .plan_step(inputs, events, &mut state.attempts, &mut state.pace)
            .await;
        let Advance { upto, obstacle, .. } = &step.command;

        // Even an empty step removes some expired values, which may unblock a plugin whose state is
        // full.
        let may_free_space = cursor.state.keys > 0 && !state.made_no_progress;
        let has_plans = !step.command.events.is_empty();
        // Pause if due timers did not fire, to avoid a busy loop.
        let idle_pause = inputs.now.map(|_| timers::SLACK);

        let changes_nothing = *upto < cursor.next && !has_plans && *obstacle == cursor.obstacle;
        if changes_nothing && !may_free_space {
            return Ok(max_pause(obstacle.as_ref()).or(idle_pause));
        }

        let group = inputs.route.topic.group;
        let is_replay = cursor.replay.is_some();
        let step = Proposal {
            command: step.command.into(),
            payloads: step.payloads,
        };
        match self
            .context
            .commit_as(group, step, is_replay, read_step_outcome)
            .await?
        {
            Ok(StepOutcome {
                cursor: reached,
                fired,
            }) => {
                state.made_no_progress = reached.step == cursor.step;
                state.fired = fired;
                if !events.is_empty() || has_plans {
                    state.relayed = Some(reached.step);
                }

                let mut pause = max_pause(reached.obstacle.as_ref());
                if fired == 0 {
                    pause = pause.or(idle_pause);
                }
                state.cursor = Some(reached);
                Ok(pause)
            }
            // The catalog or the cursor has changed. The next attempt reads both again.
            Err(Refusal::StalePlan(_)) => Ok(Some(PAUSE_MAX)),
            Err(refusal) => Err(refusal.into()),
        }
    }
}

/// The result of a committed step.
struct StepOutcome {
    cursor: Cursor,
    /// The number of timers that fired.
    fired: u64,
}

fn read_step_outcome(outcome: Outcome) -> Option<StepOutcome> {
    match outcome {
        Outcome::Cursor(cursor) => Some(StepOutcome { cursor, fired: 0 }),
        Outcome::Fired(cursor, fired) => Some(StepOutcome { cursor, fired }),
        _ => None,
    }
}

/// Returns the longest pause before a subscription retries after this obstacle.
fn max_pause(block_reason: Option<&BlockReason>) -> Option<Duration> {
    let reason = block_reason?;
    if reason.is_advisory() {
        None
    } else if reason.plugin.is_some() {
        Some(PLUGIN_PAUSE_MAX)
    } else {
        Some(PAUSE_MAX)
    }
}

/// Returns whether a guard counts the failures of a subscription.
fn is_guarded(resolved: ResolvedSubscription<'_>) -> bool {
    let change = resolved.catalog.changes.open_at(resolved.route.topic.id);
    change.is_some_and(|change| change.running_trial().is_some())
        || Phase::of(resolved.catalog, resolved.subscription).is_guarded()
}

/// Returns the tasks that this node must run. Each version of a subscription has its own task, so
/// that a task's state is neither used for another deployment nor lost in the middle of one.
fn wanted(leadership: &Leadership) -> BTreeMap<(SubscriptionId, Revision), VersionedSubscription> {
    let mut wanted = BTreeMap::new();
    let routes = leadership.catalog.topics.values();
    for route in routes.filter(|route| leadership.groups.contains(&route.topic.group)) {
        for subscription in route.asynchronous_subscriptions() {
            let config = &subscription.settings.config;
            let version = subscription.settings.version;
            if !config.paused || config.migration().is_some() {
                let target = VersionedSubscription {
                    topic: route.topic.name.clone(),
                    name: subscription.name.clone(),
                    version,
                };
                wanted.insert((subscription.id, version), target);
            }
        }
    }
    wanted
}

/// Runs one version of a subscription.
async fn run(
    jobs: OwnedPart<JobsState>,
    target: VersionedSubscription,
    turns: CursorTurns,
    task: Task,
) {
    let VersionedSubscription {
        topic,
        name,
        version,
    } = target;
    let context = jobs.part().context.isolated(READ_BYTES);
    let jobs = jobs.part().with(&context);
    let mut state = TaskState::default();
    let mut pause = PAUSE;
    let mut failures = 0;
    let mut last_group = None;
    let mut trial_retries = 0..TRIAL_RETRIES;

    loop {
        // The task ends with its version of the subscription.
        let catalog = jobs.context.log().catalog();
        let route = catalog.topics.get(&topic);
        let resolved = route.and_then(|route| {
            let subscription = route.subscriptions.get(&name)?;
            (subscription.settings.version == version).then_some(ResolvedSubscription {
                catalog: &catalog,
                route,
                subscription,
            })
        });
        let Some(resolved) = resolved else {
            return;
        };

        let route = resolved.route;
        if last_group.replace(route.topic.group) != Some(route.topic.group) {
            state.cursor = None;
            state.relayed = None;
        }

        // Keep the task during a move. A new one would score the blocked events of a trial again.
        if route.topic.arriving_from().is_some() {
            drop(catalog);
            tokio::time::sleep(PAUSE).await;
            continue;
        }

        let result = task
            .catch_panic(jobs.advance_cursor(resolved, &turns, &mut state))
            .await;
        failures = if result.is_err() { failures + 1 } else { 0 };
        let pause_max = match result {
            Ok(None) => {
                pause = PAUSE;
                continue;
            }
            Ok(Some(PLUGIN_PAUSE_MAX))
                if is_guarded(resolved) && trial_retries.next().is_some() =>
            {
                TRIAL_PAUSE
            }
            Ok(Some(max)) => max,
            Err(error) => {
                let code = error.code();
                tracing::debug!(%topic, subscription = %name, code, %error, "cursor step failed");
                if failures == FAILURES_MAX {
                    state.unreported = Some(pace::failure(&error));
                    failures = 0;
                }
                PAUSE_MAX
            }
        };

        drop(catalog);
        tokio::time::sleep(pause.min(pause_max)).await;
        pause = (pause * 2).min(pause_max);
    }
}
