//! Runs a backtest in the background, page by page.

use std::sync::Arc;
use std::time::Duration;

use millrace_lane::{StepSize, Tenant};
use millrace_model::base::unknown::UnknownReason;
use millrace_model::config::pipeline::NO_PLUGIN;
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::log::query::EventsWanted;
use millrace_model::rollout::backtest::{
    BacktestReport, BacktestTask, BacktestTimers, BacktestsWanted, LocalBacktests as _,
};
use millrace_model::rollout::score::Both;
use millrace_model::{Event, Refusal, Timestamp, limit};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::comparison::{self, CostSamples};
use super::forecast::Forecast;
use super::paths::Example;
use super::versions::{Retained, Tested, Versions, check_size};
use super::{BacktestRun, POLL_INTERVAL};
use crate::rollout::rehearse::rehearsal::{NextTimer, StateSize};
use crate::rollout::wrong_messages::Search;
use crate::{Rollout, ServiceError};

/// The number of events that are parsed before the task yields.
const READ_AT_ONCE: usize = 128;

/// The smallest page: each has the fixed cost of a read, and of a search for the redo's forecast.
const PAGE_ITEMS_MIN: u32 = 16;

/// The pause before a page is retried, while the topic's group has no leader or plugins are busy.
const PAUSE: Duration = Duration::from_secs(1);

/// The maximum number of retries of a page.
const ATTEMPTS_MAX: usize = 60;

/// A page ends after this many bytes of writes or timers, so that the limits can be checked.
const PAGE_WRITTEN_BYTES_MAX: usize = 4 << 20;
const PAGE_TIMERS_MAX: usize = 1_000;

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
    /// The time up to which timers fire after the last event, once it is known. It becomes
    /// [`Timestamp::MAX`] for `fire_pending`.
    until: Option<Timestamp>,
    page_written_bytes: usize,
    page_timers: usize,
}

impl Progress {
    fn timers(&self) -> BacktestTimers {
        let state = self.report.state.as_ref();
        state.and_then(|state| state.timers).unwrap_or_default()
    }

    fn set_timers(&mut self, timers: BacktestTimers) {
        let state = self.report.state.get_or_insert_default();
        state.timers = (timers != BacktestTimers::default()).then_some(timers);
    }

    fn is_page_full(&self) -> bool {
        self.page_written_bytes >= PAGE_WRITTEN_BYTES_MAX || self.page_timers >= PAGE_TIMERS_MAX
    }

    fn add(&mut self, event: Example<'_>, tested: &[Tested; 2]) {
        let visits = tested.each_ref().map(|tested| tested.visit.as_ref());
        let is_changed = comparison::add(&mut self.report, event, visits);

        let [old, new] = tested;
        self.report.fuel.from += old.cost.fuel;
        self.report.fuel.to += new.cost.fuel;
        self.spent.add([old.cost, new.cost]);

        for write in old.plan.writes.iter().chain(new.plan.writes.iter()) {
            let value_bytes = write.value.as_ref().map_or(0, |value| value.bytes.len());
            self.page_written_bytes += write.key.len() + value_bytes;
        }

        let sets_timer = tested
            .iter()
            .any(|tested| !tested.plan.writes.timers.is_empty());
        let has_output = visits
            .iter()
            .flatten()
            .any(|visit| !visit.outputs.is_empty());
        if event.timer.is_none() && sets_timer && !has_output && !is_changed {
            let mut timers = self.timers();
            timers.stored += 1;
            self.set_timers(timers);
        }
    }

    /// Fires the next timer if it is due by `until`, and returns whether it was.
    async fn fire_next(
        &mut self,
        versions: &mut Versions,
        until: Timestamp,
    ) -> Result<bool, ServiceError> {
        let Some(timer) = NextTimer::of(&versions.sides, until) else {
            return Ok(false);
        };

        let tested = versions.fire(&timer, until < Timestamp::MAX).await?;
        let example = Example {
            sequence: self.next - 1,
            timer: Some(&timer.id.key),
        };
        self.add(example, &tested);
        self.page_timers += 1;
        Ok(true)
    }

    /// Completes the report after a page, and returns the sizes of the states.
    fn end_page(&mut self, versions: &Versions) -> [StateSize; 2] {
        self.page_written_bytes = 0;
        self.page_timers = 0;
        self.report.costs = self.spent.costs();
        self.report.printed = versions.printout.printed();

        // While pending timers fire early, the report keeps the states from before.
        let [old, new] = versions
            .sides
            .each_ref()
            .map(|side| StateSize::of(side.states()));
        if let Some(state) = &mut self.report.state
            && self.until != Some(Timestamp::MAX)
        {
            let both = |from, to| Both { from, to };
            state.keys = both(old.keys, new.keys);
            state.bytes = both(old.bytes, new.bytes);
            let pending = both(old.timers, new.timers);
            self.set_timers(BacktestTimers {
                pending,
                ..self.timers()
            });
        }
        [old, new]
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

        let obstacle = compared.err().map(|error| BlockReason {
            plugin: Some(task.report.to.clone()).filter(|label| label != NO_PLUGIN),
            ..block_reason(&error)
        });
        let tasks = &*self.state.backtests;
        tasks.end(task.id, self.context.clock().now(), obstacle);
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
        let mut versions = Versions::new(self.messaging(), run);
        let mut attempt = 0;

        loop {
            // A forecast must repeat a whole page. States cannot, so they go on where they stopped.
            let before = (!run.is_stateful).then(|| progress.clone());
            let page = Box::pin(self.compare_next(run, &mut versions, &mut progress));
            let turns = &self.state.backtest_turns;
            let (compared, mut pause) = turns.run(tenant, page).await;
            turns.skip_if_idle(&mut pause, self.messaging().traffic());
            if let (Err(_), Some(before)) = (&compared, before) {
                progress = before;
            }

            let is_done = match compared {
                Ok(is_done) => is_done,
                // A move can take long, so waiting for it does not count as an attempt.
                Err(
                    error @ ServiceError::Refused(Refusal::QueueMoving(_) | Refusal::TopicMoving),
                ) => {
                    drop(pause);
                    self.state
                        .backtests
                        .note_wait(task.id, block_reason(&error));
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
            };
            attempt = 0;

            let sizes = progress.end_page(&versions);
            let processed = progress.next - task.report.from_sequence;
            let tasks = &*self.state.backtests;
            if !tasks.note(task.id, processed, &progress.report) || is_done {
                return Ok(());
            }
            check_size(sizes, progress.timers().compared, progress.next - 1)?;
            pause.wait().await;
        }
    }

    /// Compares the next page of events or timers. Returns whether it was the last.
    async fn compare_next(
        self,
        run: &BacktestRun,
        versions: &mut Versions,
        progress: &mut Progress,
    ) -> Result<bool, ServiceError> {
        self.check_backtested(run)?;
        let next = progress.next;
        let last = progress.report.to_sequence;
        if next > last {
            return self.compare_last_timers(run, versions, progress).await;
        }

        let remaining = u32::try_from(last - next + 1).unwrap_or(u32::MAX);
        let page_items = progress.size.items(limit::PAGE_ITEMS_MAX);
        let max = remaining.min(page_items.max(PAGE_ITEMS_MIN));
        let wanted = EventsWanted::From(next);
        let mut page = self
            .messaging()
            .read_with_erased(&run.route.topic, wanted, max)
            .await?;
        page.items.retain(|(event, _)| event.sequence <= last);

        // Events of the page's range that the topic no longer retains count as gone.
        let end = page.items.last().map_or(last, |(event, _)| event.sequence) + 1;
        let gone = end - next - page.items.len() as u64;
        let report = &mut progress.report;
        report.gone += gone;
        report.unknown.add(UnknownReason::NotRetained, gone);

        page.items
            .retain(|(event, _)| run.wanted.takes(event.sequence));
        let erased = page.items.extract_if(.., |(event, _)| event.is_erased());
        let erased = Vec::from_iter(erased.map(|(event, _)| event.sequence));
        if run.present.subscription.is_none() && !run.versions[0].stages.is_empty() {
            report
                .unknown
                .add(UnknownReason::AfterAdmission, page.items.len() as u64);
        }

        let mut forecast = None;
        if let Some(total) = report.redo.take() {
            forecast = Some(self.begin_forecast(run, total, next, max).await?);
        }

        let began = Instant::now();
        compare_events(versions, &page.items, end, progress, &mut forecast).await?;
        progress
            .size
            .record((progress.next - next) as usize, began.elapsed());

        let passed = erased.partition_point(|sequence| *sequence < progress.next);
        progress
            .report
            .unknown
            .add(UnknownReason::Erased, passed as u64);

        // The search reads messages within the same budget.
        drop(page);
        if let Some(forecast) = forecast {
            let mut search = progress.search.lock().await;
            progress.report.redo = self
                .finish_forecast(forecast, &mut search, &mut progress.report.unknown)
                .await?;
        }
        Ok(progress.next > last && NextTimer::of(&versions.sides, Timestamp::MAX).is_none())
    }

    /// Fires some of the timers that are due before the event after the range, or by now. With
    /// `fire_pending`, the others follow. Returns whether none remains.
    async fn compare_last_timers(
        self,
        run: &BacktestRun,
        versions: &mut Versions,
        progress: &mut Progress,
    ) -> Result<bool, ServiceError> {
        let until = if let Some(until) = progress.until {
            until
        } else {
            let now = self.messaging().group_time(run.route.topic.group).await?;
            let next = self.accepted_at(&run.route.topic, progress.next).await?;
            *progress.until.insert(next.unwrap_or(now))
        };

        while progress.fire_next(versions, until).await? {
            if progress.is_page_full() {
                return Ok(false);
            }
        }

        if until == Timestamp::MAX {
            progress.set_timers(BacktestTimers {
                fired_pending: true,
                ..progress.timers()
            });
        } else if run.wanted.fire_pending
            && NextTimer::of(&versions.sides, Timestamp::MAX).is_some()
        {
            progress.end_page(versions);
            progress.until = Some(Timestamp::MAX);
            return Ok(false);
        }
        Ok(true)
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
}

/// Compares the events of a page, which ends before the sequence `end`, and the timers between
/// them.
async fn compare_events(
    versions: &mut Versions,
    retained: &[Retained],
    end: u64,
    progress: &mut Progress,
    forecast: &mut Option<Forecast<'_>>,
) -> Result<(), ServiceError> {
    let sequence_at = |index: usize| retained.get(index).map_or(end, |(kept, _)| kept.sequence);
    progress.next = sequence_at(0);
    let events = events(retained).await?;

    let mut done = 0;
    while done < retained.len() && !progress.is_page_full() {
        tokio::task::coop::consume_budget().await;
        if progress
            .fire_next(versions, retained[done].0.accepted_at)
            .await?
        {
            continue;
        }

        let batch = done..done + versions.batch_size(&retained[done..]);
        for tested in versions
            .run(&retained[batch.clone()], &events[batch])
            .await?
        {
            let (kept, _) = &retained[done];
            let example = Example {
                sequence: kept.sequence,
                timer: None,
            };
            progress.add(example, &tested);
            if let Some(forecast) = forecast {
                forecast
                    .add(versions, kept.sequence, &events[done], &tested[1])
                    .await?;
            }
            done += 1;
        }
        progress.next = sequence_at(done);
    }
    Ok(())
}

/// Parses stored events, and yields to other tasks between chunks.
pub(in crate::rollout) async fn events(stored: &[Retained]) -> Result<Vec<Event>, ServiceError> {
    let mut events = Vec::with_capacity(stored.len());
    for chunk in stored.chunks(READ_AT_ONCE) {
        for (_, text) in chunk {
            let event = Event::from_stored(text.clone());
            events.push(event.map_err(|_| ServiceError::bug("a stored event cannot be read"))?);
        }
        tokio::task::yield_now().await;
    }
    Ok(events)
}

/// Returns whether a retry may succeed soon.
fn is_transient(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::Unavailable(_) | ServiceError::Planning(_) | ServiceError::Overloaded(_)
    )
}

/// Converts an error to the obstacle of a backtest or redo.
pub(in crate::rollout) fn block_reason(error: &ServiceError) -> BlockReason {
    BlockReason {
        code: error.code().to_owned(),
        detail: error.to_string(),
        plugin: None,
    }
}
