//! Runs the `from_events` subscriptions of the topics whose group this node leads.
//!
//! Each has a task that reads the next events, plans them, and commits the deliveries together with
//! the new cursor position. The group rejects a step that was planned for another position, so a
//! new leader resumes from the stored cursor and overlapping leaders cause no duplicates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_lane::{Tenant, Turn};
use millrace_model::Proposal;
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::jobs::cursor::{Cursor, Obstacle};
use millrace_model::log::command::Advance;
use millrace_model::log::query::{EventsWanted, KeptEvent};
use millrace_model::{Name, Outcome, Refusal, Revision, SubscriptionId, limit};
use tokio::time::timeout;

use super::draft::{Here, Tried};
use super::pace::{self, CursorTurns, Pace};
use super::timers;
use crate::catalog::phase::Phase;
use crate::context::part::OwnedPart;
use crate::jobs::JobsState;
use crate::messaging::plugin_state::StepMemory;
use crate::messaging::plugin_state::changes::Changes;
use crate::{Jobs, Leadership, ServiceError, Stop, Supervisor, Task};

/// How long a subscription waits for an event before it looks by itself.
const EVENT_WAIT: Duration = Duration::from_secs(2);

/// The read budget of each subscription: one page. The turns bound how many are in memory.
const READ_BYTES: usize = 16 << 20;

/// After this long, the wait for a turn is reported as an obstacle.
const TURN_WAIT: Duration = Duration::from_secs(5);

/// After this many consecutive failures to read or commit, the error is reported as an obstacle.
const FAILURES_MAX: u32 = 3;

/// The first pause before an event is tried again. Each is twice as long as the one before.
const PAUSE: Duration = Duration::from_millis(100);

/// The longest pause after a plugin has failed …
const PLUGIN_PAUSE_MAX: Duration = Duration::from_secs(30);

/// … and while there is no room, or no leader.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The pause between the first retries of a version on trial. A stopped subscription has no other
/// events, so its guard judges by these.
const TRIAL_PAUSE: Duration = Duration::from_millis(25);

/// How many retries have that pause.
const TRIAL_RETRIES: u32 = 1_000;

/// The topic, name and version of the subscription that a task runs.
type Target = (Name, Name, Revision);

/// A subscription in the catalog.
pub(super) type Place<'p> = (&'p Arc<Catalog>, &'p Arc<TopicRoute>, &'p Arc<Subscription>);

/// What a task knows between two steps.
#[derive(Default)]
struct Known {
    /// Where the subscription is, unless the group has to be asked.
    cursor: Option<Cursor>,
    tried: Tried,
    /// Events that were planned, and so counted in scores and tallies, but not applied.
    counted: BTreeSet<u64>,
    /// What a version that is tried has changed in its copy of the state, and the step of the
    /// cursor that this belongs to. At any other step the copy begins anew.
    copied: Option<(u64, Changes)>,
    /// Whether the last step that was committed changed nothing.
    was_in_vain: bool,
    /// The timers that fired in the present step.
    fired: u64,
    pace: Pace,
    /// An obstacle to store in the cursor before the next step.
    unreported: Option<Obstacle>,
    /// The last cursor step whose FIFO deliveries are confirmed.
    relayed: Option<u64>,
}

impl Jobs<'_> {
    /// Runs the `from_events` subscriptions of the topics whose group this node leads.
    pub fn run_cursors(self, supervisor: &Supervisor) {
        let context = self.context.unscoped();
        let (jobs, turns) = (self.with(&context).owned(), CursorTurns::new());
        let run = move |target, task| run(jobs.clone(), target, turns.clone(), task);
        supervisor.spawn_each("cursors", Stop::Cancel, wanted, run);
    }

    /// Advances a subscription over the next events, or waits for some. If it is blocked, returns
    /// the longest pause before the next try.
    async fn take_on(
        self,
        (catalog, route, subscription): Place<'_>,
        turns: &CursorTurns,
        known: &mut Known,
    ) -> Result<Option<Duration>, ServiceError> {
        let config = &subscription.settings.config;
        let place = (catalog, route, subscription);
        let tenant = Tenant::of(&route.topic.name, subscription.id.0.into());
        if config.migration().is_some() {
            let _turn = turns.take(tenant, &known.pace).await;
            return self
                .migrate(place, &mut known.cursor, &mut known.pace)
                .await;
        }
        if config.paused {
            // The task ends soon. Until then nothing may be planned, which would park the events.
            return Ok(Some(PAUSE_MAX));
        }
        if let Some(obstacle) = known.unreported.take() {
            return self.report(place, &obstacle, known).await;
        }
        let group = route.topic.group;
        let cursor = match known.cursor.take() {
            Some(cursor) => cursor,
            None => self.messaging().cursor_of(group, subscription.id).await??.0,
        };
        if known.relayed != Some(cursor.step) {
            self.context
                .await_earlier_steps(&route.topic, subscription)
                .await?;
            known.relayed = Some(cursor.step);
        }
        let Ok(turn) = timeout(TURN_WAIT, turns.take(tenant, &known.pace)).await else {
            known.unreported = cursor.obstacle.is_none().then(pace::no_turn);
            return Ok(None);
        };
        // One more than the step takes shows whether there is a backlog.
        let most = (known.pace.items(&cursor) + 1).min(limit::PAGE_ITEMS_MAX);
        let wanted = EventsWanted::From(cursor.next);
        let mut read = self
            .messaging()
            .read_retained(&route.topic, wanted, most)
            .await?;
        let here = Here {
            catalog,
            route,
            subscription,
            cursor: &cursor,
            blocked: None,
            now: None,
        };
        let first = read.items.first().map(|(event, _)| event.sequence);
        if first.is_none() {
            return self.idle(here, turn, known).await;
        }
        if first != Some(cursor.next) {
            // The topic has dropped what is between: the group knows how far the subscription is.
            return Ok(None);
        }
        let last = cursor.replay.map_or(u64::MAX, |replay| replay.to);
        read.items.retain(|(event, _)| event.sequence <= last);
        self.take_step(here, &read.items, known).await
    }

    /// Fires the due timers of a subscription that has no events left, or waits for either.
    async fn idle(
        self,
        here: Here<'_>,
        turn: (Option<Turn>, Turn),
        known: &mut Known,
    ) -> Result<Option<Duration>, ServiceError> {
        let (wait, now) = self.timer_wait(here).await?.unzip();
        let wait = wait.unwrap_or(EVENT_WAIT);
        // An obstacle without an event is that of a timer, which may be gone.
        if wait.is_zero() || here.cursor.obstacle.is_some() {
            let now = now.filter(|_| wait.is_zero());
            return self.take_step(Here { now, ..here }, &[], known).await;
        }
        drop(turn);
        let (topic, last) = (&here.route.topic, here.cursor.next - 1);
        let next = self.context.log().next_event(topic.group, topic.id, last);
        // A replay wakes nobody: it is noticed after `EVENT_WAIT` at the latest. The topic may
        // have dropped what came: the group is asked for the cursor in any case.
        let _ = timeout(wait.min(EVENT_WAIT), next).await;
        Ok(None)
    }

    /// Stores an obstacle in the cursor by a step without events, if events or timers are waiting.
    async fn report(
        self,
        (catalog, route, subscription): Place<'_>,
        obstacle: &Obstacle,
        known: &mut Known,
    ) -> Result<Option<Duration>, ServiceError> {
        let found = self
            .messaging()
            .cursor_of(route.topic.group, subscription.id);
        let (cursor, last) = found.await??;
        let here = Here {
            catalog,
            route,
            subscription,
            cursor: &cursor,
            blocked: Some(obstacle),
            now: None,
        };
        if cursor.lag(last) == 0
            && !matches!(self.timer_wait(here).await?, Some((Duration::ZERO, _)))
        {
            return Ok(None);
        }
        self.take_step(here, &[], known).await
    }

    /// Plans and commits a step, and keeps in `known` only what the group has applied of it.
    async fn take_step(
        self,
        here: Here<'_>,
        events: &[(KeptEvent, Bytes)],
        known: &mut Known,
    ) -> Result<Option<Duration>, ServiceError> {
        let names = (&**here.route, &**here.subscription);
        let memory = self
            .messaging()
            .memory(here.catalog, names, Some(here.cursor))
            .await?;
        let copied = known.copied.take();
        let copied = copied.filter(|(step, _)| *step == here.cursor.step);
        if let (Some(memory), Some((_, changed))) = (&memory, copied) {
            memory.resume_canary(changed);
        }
        let stepped = self.commit_step((here, memory.as_ref()), events, known);
        let stepped = stepped.await;
        // If a commit with an unknown outcome was applied, the cursor is at another step than this.
        let reached = known.cursor.as_ref().unwrap_or(here.cursor);
        let position = reached.next + std::mem::take(&mut known.fired);
        let changed = memory.and_then(|memory| memory.take_canary_changes(position));
        known.copied = changed.map(|changed| (reached.step, changed));
        known.counted = known.counted.split_off(&reached.next);
        known.cursor.take_if(|cursor| cursor.obstacle.is_some());
        stepped
    }

    /// Plans and commits a step. If the group takes it, `known` has the new cursor.
    async fn commit_step(
        self,
        (here, memory): (Here<'_>, Option<&Arc<StepMemory>>),
        events: &[(KeptEvent, Bytes)],
        known: &mut Known,
    ) -> Result<Option<Duration>, ServiceError> {
        let cursor = here.cursor;
        let earlier = (&mut known.tried, &mut known.counted, &mut known.pace);
        let step = self.plan_step((here, memory), events, earlier);
        let step = step.await;
        let Advance { upto, obstacle, .. } = &step.command;
        // Each step removes some expired values, which may be what the plugin needs to go on.
        let may_make_room = cursor.state.keys > 0 && !known.was_in_vain;
        let has_plans = !step.command.events.is_empty();
        // Timers that do not fire although they are due must not spin.
        let in_vain = here.now.map(|_| timers::SLACK);
        if *upto < cursor.next && !has_plans && *obstacle == cursor.obstacle && !may_make_room {
            return Ok(rest(obstacle.as_ref()).or(in_vain));
        }
        let (group, is_replay) = (here.route.topic.group, cursor.replay.is_some());
        let step = Proposal {
            command: step.command.into(),
            payloads: step.payloads,
        };
        match self
            .context
            .commit_as(group, step, is_replay, reached)
            .await?
        {
            Ok((reached, fired)) => {
                (known.was_in_vain, known.fired) = (reached.step == cursor.step, fired);
                if !events.is_empty() || has_plans {
                    known.relayed = Some(reached.step);
                }
                let rest = rest(reached.obstacle.as_ref()).or(in_vain.filter(|_| fired == 0));
                known.cursor = Some(reached);
                Ok(rest)
            }
            // The catalog has changed, or the cursor has: both are looked at again.
            Err(Refusal::StalePlan(_)) => Ok(Some(PAUSE_MAX)),
            Err(refusal) => Err(refusal.into()),
        }
    }
}

/// The cursor after a step, and the number of timers that fired.
fn reached(outcome: Outcome) -> Option<(Cursor, u64)> {
    match outcome {
        Outcome::Cursor(cursor) => Some((cursor, 0)),
        Outcome::Fired(cursor, fired) => Some((cursor, fired)),
        _ => None,
    }
}

/// The longest pause before a subscription retries after this obstacle.
fn rest(obstacle: Option<&Obstacle>) -> Option<Duration> {
    let obstacle = obstacle.filter(|it| !pace::is_advisory(it));
    obstacle.map(|obstacle| match obstacle.plugin {
        Some(_) => PLUGIN_PAUSE_MAX,
        None => PAUSE_MAX,
    })
}

/// Each version of a subscription has its own task, so that a task's memory is neither used for
/// another deployment nor lost in the middle of one.
fn wanted(leadership: &Leadership) -> BTreeMap<(SubscriptionId, Revision), Target> {
    let mut wanted = BTreeMap::new();
    let routes = leadership.catalog.topics.values();
    for route in routes.filter(|route| leadership.groups.contains(&route.topic.group)) {
        for follower in route.followers() {
            let (config, version) = (&follower.settings.config, follower.settings.version);
            if !config.paused || config.migration().is_some() {
                let target = (route.topic.name.clone(), follower.name.clone(), version);
                wanted.insert((follower.id, version), target);
            }
        }
    }
    wanted
}

/// Runs one version of a subscription.
async fn run(jobs: OwnedPart<JobsState>, target: Target, turns: CursorTurns, task: Task) {
    let (topic, name, version) = target;
    let context = jobs.part().context.isolated(READ_BYTES);
    let jobs = jobs.part().with(&context);
    let mut known = Known::default();
    let (mut pause, mut failures, mut group) = (PAUSE, 0, None);
    let mut trial_retries = 0..TRIAL_RETRIES;
    loop {
        let catalog = jobs.context.log().catalog();
        let route = catalog.topics.get(&topic);
        let found = route.and_then(|route| {
            let subscription = route.subscriptions.get(&name)?;
            (subscription.settings.version == version).then_some((&catalog, route, subscription))
        });
        let Some(place @ (_, route, subscription)) = found else {
            return;
        };
        if group.replace(route.topic.group) != Some(route.topic.group) {
            (known.cursor, known.relayed) = (None, None);
        }
        // The task outlasts a move, or a trial would score its blocked events again.
        if route.topic.arriving_from().is_some() {
            drop(catalog);
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        let taken = task.catch_panic(jobs.take_on(place, &turns, &mut known));
        let taken = taken.await;
        failures = if taken.is_err() { failures + 1 } else { 0 };
        let rest = match taken {
            Ok(None) => {
                pause = PAUSE;
                continue;
            }
            Ok(Some(PLUGIN_PAUSE_MAX))
                if Phase::of(subscription.settings.config.canary.as_ref()).is_guarded()
                    && trial_retries.next().is_some() =>
            {
                TRIAL_PAUSE
            }
            Ok(Some(most)) => most,
            Err(denied) => {
                let code = denied.code();
                tracing::debug!(%topic, subscription = %name, code, %denied, "cursor step failed");
                if failures == FAILURES_MAX {
                    (known.unreported, failures) = (Some(pace::failure(&denied)), 0);
                }
                PAUSE_MAX
            }
        };
        drop(catalog);
        tokio::time::sleep(pause.min(rest)).await;
        pause = (pause * 2).min(rest);
    }
}
