//! Runs a backtest in the background, page by page.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_lane::{StepSize, Tenant};
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::TopicRoute;
use millrace_model::config::pipeline::NO_PLUGIN;
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::log::query::{EventsWanted, RetainedEventRef};
use millrace_model::rollout::backtest::{
    Backtest, BacktestReport, BacktestState, BacktestTask, BacktestTimers, BacktestsWanted,
    LocalBacktests as _,
};
use millrace_model::rollout::score::Both;
use millrace_model::router::{AdmissionBacktest, BacktestRequest, Compared, Rejection};
use millrace_model::{Catalog, Event, Refusal, Timestamp, limit};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::comparison::{self, CostSamples};
use super::forecast::Forecast;
use super::scratch::{ScratchStates, check_size};
use super::{POLL_INTERVAL, Versions};
use crate::base::lookup::ResolvedSubscription;
use crate::catalog::deployable::DeploymentTarget;
use crate::rollout::wrong_messages::Search;
use crate::schema::Schemas;
use crate::{Rollout, ServiceError};

/// The memory budget of a backtest: one page of events, with their envelopes.
pub(super) const READ_BYTES: usize = 16 << 20;

/// The number of events that are parsed before the task yields.
const READ_AT_ONCE: usize = 128;

/// The smallest page: each has the fixed cost of a read, and of a search for the redo's forecast.
const PAGE_ITEMS_MIN: u32 = 16;

/// The pause before a page is retried, while the topic's group has no leader or plugins are busy.
const PAUSE: Duration = Duration::from_secs(1);

/// The maximum number of retries of a page.
const ATTEMPTS_MAX: usize = 60;

/// The inputs of a backtest.
pub(super) struct BacktestRun {
    pub(super) catalog: Arc<Catalog>,
    pub(super) route: Arc<TopicRoute>,
    pub(super) present: DeploymentTarget,
    pub(super) versions: Versions,
    pub(super) wanted: Backtest,
    /// Set if a version is stateful.
    pub(super) scratch: Option<ScratchStates>,
    /// For the topic of `route`. A planned schema must stay out of the cache that publishes use.
    pub(super) schemas: Schemas,
    /// Whether the results of unchanged events are needed too, as in a preview.
    pub(super) plans_all: bool,
}

/// The progress and findings of a backtest.
#[derive(Clone, Default)]
struct Progress {
    report: BacktestReport,
    spent: CostSamples,
    search: Arc<Mutex<Search>>,
    /// Keeps pages short, since progress shows only after a page and the pause that follows it.
    size: StepSize,
    /// The sequence of the next event.
    next: u64,
    /// The time up to which timers fire after the last event, once it is known.
    until: Option<Timestamp>,
    /// Whether all timers up to `until` have fired.
    has_fired_all: bool,
    /// The states at `until`, saved while the timers that were not yet due are fired too.
    at_end: Option<BacktestState>,
}

impl Progress {
    fn timers(&self) -> BacktestTimers {
        let state = self.report.state.as_ref();
        state.and_then(|state| state.timers).unwrap_or_default()
    }

    fn is_done(&self) -> bool {
        let has_timers = self.timers().pending != Both::default() && !self.has_fired_all;
        self.next > self.report.to_sequence && !has_timers
    }

    /// Starts or ends the phase that fires the timers which are not yet due. The report keeps the
    /// states from before that phase.
    fn fire_pending(&mut self) {
        let current = self.timers();
        if let Some(mut state) = self.at_end.take() {
            state.timers = state.timers.map(|saved| BacktestTimers {
                pending: saved.pending,
                fired_pending: true,
                ..current
            });
            self.report.state = Some(state);
            self.has_fired_all = true;
        } else if current.pending != Both::default() {
            self.at_end.clone_from(&self.report.state);
            self.until = Some(Timestamp::MAX);
            self.has_fired_all = false;
        }
    }

    /// Adds the results for timers among `compared`, and returns those for events. The first event
    /// has the sequence `next`.
    fn add_timers(
        &mut self,
        states: &ScratchStates,
        mut next: u64,
        mut compared: Vec<Compared>,
    ) -> Vec<Compared> {
        let mut timers = self.timers();
        compared.retain(|compared| {
            let Some(fired) = compared.fired else {
                next += 1;
                timers.stored += u64::from(compared.is_stored);
                return true;
            };

            timers.compared += 1;
            timers.fired.from += fired.from;
            timers.fired.to += fired.to;
            comparison::add(&mut self.report, next - 1, &Bytes::new(), compared);
            self.spent.add(compared);
            false
        });
        self.report.state = Some(states.compact(timers));
        compared
    }
}

impl Rollout<'_> {
    /// Compares all events of a backtest, until it is cancelled or the node stops.
    pub(super) async fn run_backtest(self, task: BacktestTask, run: BacktestRun) {
        let compared = tokio::select! {
            // Catch panics, so that the backtest always releases its slot in the registry.
            compared = ServiceError::caught(self.compare_all(&task, &run)) => compared,
            // Do not wait for the end of a slow page, since other backtests are waiting for a turn.
            ended = self.cancelled(&task, &run) => ended,
            () = self.context.stopped() => return,
        };

        let block_reason = compared.err().map(|error| BlockReason {
            code: error.code().to_owned(),
            detail: error.to_string(),
            plugin: Some(task.report.to.clone()).filter(|label| label != NO_PLUGIN),
        });
        let tasks = &*self.state.backtests;
        tasks.end(task.id, self.context.clock().now(), block_reason);
    }

    /// Resolves soon after a backtest is cancelled. Fails if its subscription or topic is deleted.
    async fn cancelled(self, task: &BacktestTask, run: &BacktestRun) -> Result<(), ServiceError> {
        let selection = BacktestsWanted {
            subscription: task.subscription,
            id: Some(task.id),
            cancelled_at: None,
        };
        let tasks = &*self.state.backtests;
        while tasks.query(&selection).iter().any(BacktestTask::is_running) {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.check_backtested(run)?;
        }
        Ok(())
    }

    /// Compares page after page, taking turns with other backtests, and publishes the progress.
    async fn compare_all(self, task: &BacktestTask, run: &BacktestRun) -> Result<(), ServiceError> {
        let mut progress = Progress {
            report: task.report.clone(),
            next: task.report.from_sequence,
            ..Progress::default()
        };
        let tenant = Tenant::of(&run.route.topic.name, task.id);
        let mut attempt = 0;

        while !progress.is_done() {
            let page = Box::pin(self.compare_next(run, progress.clone()));
            let turns = &self.state.backtest_turns;
            let (compared, mut pause) = turns.run(tenant, page).await;
            turns.skip_if_idle(&mut pause, self.messaging().traffic());

            match compared {
                Ok(advanced) => {
                    progress = advanced;
                    attempt = 0;
                }
                // A move can take long, so waiting for it does not count as an attempt.
                Err(
                    error @ ServiceError::Refused(Refusal::QueueMoving(_) | Refusal::TopicMoving),
                ) => {
                    drop(pause);
                    let block_reason = BlockReason {
                        code: error.code().to_owned(),
                        detail: error.to_string(),
                        plugin: None,
                    };
                    self.state.backtests.note_wait(task.id, block_reason);
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                Err(error) if attempt < ATTEMPTS_MAX && is_transient(&error) => {
                    drop(pause);
                    attempt += 1;
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                Err(error) => return Err(error),
            }

            let processed = progress.next - task.report.from_sequence;
            let tasks = &*self.state.backtests;
            if !tasks.note(task.id, processed, &progress.report) {
                return Ok(());
            }

            if !progress.is_done() {
                if let Some(state) = &progress.report.state {
                    check_size(state, progress.next - 1)?;
                }
                pause.wait().await;
            }
        }
        Ok(())
    }

    /// Compares the next page of events.
    async fn compare_next(
        self,
        run: &BacktestRun,
        mut progress: Progress,
    ) -> Result<Progress, ServiceError> {
        self.check_backtested(run)?;
        let next = progress.next;
        let last = progress.report.to_sequence;
        if next > last
            && let Some(states) = &run.scratch
        {
            return self.compare_last_timers(run, states, progress).await;
        }

        let remaining = u32::try_from(last - next + 1).unwrap_or(u32::MAX);
        let page_items = progress.size.items(limit::PAGE_ITEMS_MAX);
        let max = remaining.min(page_items.max(PAGE_ITEMS_MIN));
        let wanted = EventsWanted::From(next);
        let mut page = self
            .messaging()
            .read_retained(&run.route.topic, wanted, max)
            .await?;
        page.items.retain(|(event, _)| event.sequence <= last);

        // Events of the page's range that the topic no longer retains count as gone.
        let last_read = page.items.last().map(|(event, _)| event.sequence);
        progress.next = last_read.unwrap_or(last) + 1;
        let gone = progress.next - next - page.items.len() as u64;
        progress.report.gone += gone;
        progress
            .report
            .unknown
            .add(UnknownReason::NotRetained, gone);

        page.items
            .retain(|(event, _)| run.wanted.takes(event.sequence));
        if matches!(&run.versions, Versions::Admission([old, _]) if !old.is_empty()) {
            progress
                .report
                .unknown
                .add(UnknownReason::AfterAdmission, page.items.len() as u64);
        }

        let mut forecast = None;
        if let (Some(total), Versions::Subscription([_, candidate])) =
            (progress.report.redo.take(), &run.versions)
        {
            let candidate = ResolvedSubscription {
                catalog: &run.catalog,
                route: &run.route,
                subscription: candidate,
            };
            let begun = self.begin_forecast(candidate, total, next, max);
            forecast = Some(begun.await?);
        }

        let busy = self
            .compare_events(run, page.items, &mut progress, &mut forecast)
            .await?;
        progress.size.record((progress.next - next) as usize, busy);

        // The search reads messages within the same budget.
        drop(page.charge);
        if let Some(forecast) = forecast {
            let mut search = progress.search.lock().await;
            progress.report.redo = self
                .finish_forecast(forecast, &mut search, &mut progress.report.unknown)
                .await?;
        }
        progress.report.costs = progress.spent.costs();
        Ok(progress)
    }

    /// Compares events, and splits them if their plans are too large. Returns the time in plugins.
    async fn compare_events(
        self,
        run: &BacktestRun,
        stored: Vec<(RetainedEventRef, Bytes)>,
        progress: &mut Progress,
        forecast: &mut Option<Forecast<'_>>,
    ) -> Result<Duration, ServiceError> {
        let mut parts = vec![stored];
        let mut busy = Duration::ZERO;
        while let Some(mut part) = parts.pop() {
            if part.is_empty() {
                continue;
            }
            let events = events(&part).await?;
            let began = Instant::now();
            let mut compared = self
                .run_both_versions(run, &part, Arc::clone(&events), None)
                .await?;
            busy += began.elapsed();

            if let Some(states) = &run.scratch {
                compared = progress.add_timers(states, part[0].0.sequence, compared);
                // The states have the writes of these events, so none of them may run again.
                let next = part.get(compared.len());
                progress.next = next.map_or(progress.next, |(event, _)| event.sequence);
            } else if part.len() > 1 && compared.iter().any(exceeds_plan_memory) {
                let rest = part.split_off(part.len() / 2);
                parts.extend([rest, part]);
                continue;
            }

            for (((kept, stored), compared), event) in part.iter().zip(&compared).zip(&*events) {
                comparison::add(&mut progress.report, kept.sequence, stored, compared);
                progress.spent.add(compared);
                if let Some(forecast) = forecast {
                    self.forecast_event(forecast, kept, event, compared).await?;
                }
            }
        }
        Ok(busy)
    }

    /// Fires some of the timers that are due before the event after the range, or by now.
    async fn compare_last_timers(
        self,
        run: &BacktestRun,
        states: &ScratchStates,
        mut progress: Progress,
    ) -> Result<Progress, ServiceError> {
        if progress.until.is_none() {
            let now = self.messaging().group_time(run.route.topic.group).await?;
            let wanted = EventsWanted::From(progress.next);
            let page = self.messaging().read_retained(&run.route.topic, wanted, 1);
            let next = page.await?.items.pop();
            progress.until = Some(next.map_or(now, |(event, _)| event.accepted_at));
        }

        let compared = self
            .run_both_versions(run, &[], Arc::new([]), progress.until)
            .await?;
        progress.has_fired_all = compared.is_empty();
        progress.add_timers(states, progress.next, compared);
        if run.wanted.fire_pending && progress.is_done() {
            progress.fire_pending();
        }
        progress.report.costs = progress.spent.costs();
        Ok(progress)
    }

    /// Fails if the backtest's subscription or topic has been deleted.
    fn check_backtested(self, run: &BacktestRun) -> Result<(), ServiceError> {
        let catalog = self.context.log().catalog();
        let topic = &run.route.topic;
        let route = catalog.topics.get(&topic.name);
        let route = route.filter(|route| route.topic.id == topic.id);
        let route = route.ok_or_else(|| Refusal::TopicNotFound(topic.name.to_string()))?;

        let Some(tested) = &run.present.subscription else {
            return Ok(());
        };
        let stored = route.subscriptions.get(&tested.name);
        if stored.is_none_or(|stored| stored.id != tested.id) {
            return Err(Refusal::SubscriptionNotFound(tested.name.to_string()).into());
        }
        Ok(())
    }

    /// Runs both versions on stored events, and returns a result for each. Stateful versions also
    /// have results for timers, up to `until` after the last event, and may stop after any result.
    pub(super) async fn run_both_versions(
        self,
        run: &BacktestRun,
        stored: &[(RetainedEventRef, Bytes)],
        events: Arc<[Event]>,
        until: Option<Timestamp>,
    ) -> Result<Vec<Compared>, ServiceError> {
        let event_count = events.len();
        let results_min = if run.scratch.is_some() {
            event_count.min(1)
        } else {
            event_count
        };

        let catalog = Arc::clone(&run.catalog);
        let route = Arc::clone(&run.route);
        let router = self.context.router();
        let compared = match &run.versions {
            Versions::Subscription(versions) => router.backtest(BacktestRequest {
                catalog,
                route,
                versions: versions.clone(),
                events,
                accepted_at: stored.iter().map(|(kept, _)| kept.accepted_at).collect(),
                scratch: run.scratch.as_ref().map(ScratchStates::lend),
                until,
                plans_all: run.plans_all,
            }),
            Versions::Admission(versions) => router.backtest_admission(AdmissionBacktest {
                rules: [
                    self.messaging().topic_rules(&catalog, &run.present.topic),
                    self.messaging()
                        .rules_with(&run.schemas, &catalog, &route.topic),
                ],
                catalog,
                route,
                versions: versions.clone(),
                events,
                accepted_at: stored[0].0.accepted_at,
                plans_all: run.plans_all,
            }),
        };

        let compared = compared.await?;
        let event_results = compared
            .iter()
            .filter(|result| result.fired.is_none())
            .count();
        if compared.len() < results_min || event_results > event_count {
            return Err(ServiceError::bug("expected one result for each event"));
        }
        Ok(compared)
    }
}

/// Parses stored events, and yields to other tasks between chunks.
pub(super) async fn events(
    stored: &[(RetainedEventRef, Bytes)],
) -> Result<Arc<[Event]>, ServiceError> {
    let mut events = Vec::with_capacity(stored.len());
    for chunk in stored.chunks(READ_AT_ONCE) {
        for (_, text) in chunk {
            let event = Event::from_stored(text.clone());
            events.push(event.map_err(|_| ServiceError::bug("a stored event cannot be read"))?);
        }
        tokio::task::yield_now().await;
    }
    Ok(events.into())
}

/// Returns whether the plans of a batch exceeded their memory limit. A smaller batch may fit.
fn exceeds_plan_memory(compared: &Compared) -> bool {
    let mut plans = compared.plans.as_deref().into_iter().flatten();
    plans.any(|plan| matches!(plan.rejection, Some(Rejection::PlansTooLarge)))
}

/// Returns whether a retry may succeed soon.
fn is_transient(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::Unavailable(_) | ServiceError::Planning(_) | ServiceError::Overloaded(_)
    )
}
