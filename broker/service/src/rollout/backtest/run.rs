//! Runs a backtest in the background, page by page.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_lane::Tenant;
use millrace_model::catalog::TopicRoute;
use millrace_model::config::pipeline::NO_PLUGIN;
use millrace_model::jobs::cursor::Obstacle;
use millrace_model::log::query::{EventsWanted, KeptEvent};
use millrace_model::rollout::backtest::{
    Backtest, BacktestReport, BacktestTask, BacktestsWanted, LocalBacktests as _,
};
use millrace_model::router::{AdmissionBacktest, BacktestRequest, Compared, Rejection};
use millrace_model::{Catalog, Event, Refusal, limit};
use tokio::sync::Mutex;

use super::comparison::{self, Spent};
use super::scratch::{ScratchStates, check_size};
use super::{LOOK_EVERY, Versions};
use crate::catalog::deployable::Deployable;
use crate::rollout::wrong_messages::Search;
use crate::{Rollout, ServiceError};

/// Bytes of events that a backtest has in memory at one time: a page, and what is around its
/// events.
pub(super) const READ_BYTES: usize = 16 << 20;

/// Events that are read before others have their turn.
const READ_AT_ONCE: usize = 128;

/// How long a backtest waits before it tries a page again, while the group of the topic has no
/// leader, or plugins are busy.
const PAUSE: Duration = Duration::from_secs(1);

/// How often it tries a page.
const ATTEMPTS_MAX: usize = 60;

/// What is compared.
pub(super) struct Run {
    pub(super) catalog: Arc<Catalog>,
    pub(super) route: Arc<TopicRoute>,
    pub(super) present: Deployable,
    pub(super) versions: Versions,
    pub(super) wanted: Backtest,
    /// Set if a version is stateful.
    pub(super) scratch: Option<ScratchStates>,
}

/// What is known so far.
#[derive(Clone, Default)]
struct Found {
    report: BacktestReport,
    spent: Spent,
    search: Arc<Mutex<Search>>,
    /// The next event.
    next: u64,
}

impl Rollout<'_> {
    /// Compares all events of a backtest, until it is cancelled or the node stops.
    pub(super) async fn run_backtest(self, task: BacktestTask, run: Run) {
        let compared = tokio::select! {
            // Its place among those that run is free again, whatever happens.
            compared = ServiceError::caught(self.compare_all(&task, &run)) => compared,
            // A page may take long, and others wait for their turn.
            ended = self.cancelled(&task, &run) => ended,
            () = self.context.stopped() => return,
        };
        let obstacle = compared.err().map(|denied| Obstacle {
            code: denied.code().to_owned(),
            detail: denied.to_string(),
            plugin: Some(task.report.to.clone()).filter(|label| label != NO_PLUGIN),
        });
        let tasks = &*self.state.backtests;
        tasks.end(task.id, self.context.clock().now(), obstacle);
    }

    /// Ready soon after a backtest is cancelled. It fails if what it tests is deleted.
    async fn cancelled(self, task: &BacktestTask, run: &Run) -> Result<(), ServiceError> {
        let own = BacktestsWanted {
            subscription: task.subscription,
            id: Some(task.id),
            cancelled_at: None,
        };
        let tasks = &*self.state.backtests;
        while tasks.query(&own).iter().any(BacktestTask::is_running) {
            tokio::time::sleep(LOOK_EVERY).await;
            self.check_backtested(run)?;
        }
        Ok(())
    }

    async fn compare_all(self, task: &BacktestTask, run: &Run) -> Result<(), ServiceError> {
        let mut found = Found {
            report: task.report.clone(),
            next: task.report.from_sequence,
            ..Found::default()
        };
        let (tenant, mut attempt) = (Tenant::of(&run.route.topic.name, task.id), 0);
        while found.next <= task.report.to_sequence {
            let page = Box::pin(self.compare_next(run, found.clone()));
            let (compared, pause) = self.state.backtest_turns.run(tenant, page).await;
            match compared {
                Ok(more) => (found, attempt) = (more, 0),
                Err(
                    denied @ ServiceError::Refused(Refusal::QueueMoving(_) | Refusal::TopicMoving),
                ) => {
                    drop(pause);
                    let obstacle = Obstacle {
                        code: denied.code().to_owned(),
                        detail: denied.to_string(),
                        plugin: None,
                    };
                    self.state.backtests.note_wait(task.id, obstacle);
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                Err(denied) if attempt < ATTEMPTS_MAX && may_pass(&denied) => {
                    drop(pause);
                    attempt += 1;
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                Err(denied) => return Err(denied),
            }
            let processed = found.next - task.report.from_sequence;
            let tasks = &*self.state.backtests;
            if !tasks.note(task.id, processed, &found.report) {
                return Ok(());
            }
            if found.next <= task.report.to_sequence {
                if let Some(state) = &found.report.state {
                    check_size(state, found.next - 1)?;
                }
                pause.wait().await;
            }
        }
        Ok(())
    }

    /// Compares the next events, as many as a page has.
    async fn compare_next(self, run: &Run, mut found: Found) -> Result<Found, ServiceError> {
        self.check_backtested(run)?;
        let (next, last) = (found.next, found.report.to_sequence);
        let left = u32::try_from(last - next + 1).unwrap_or(u32::MAX);
        let most = left.min(limit::PAGE_ITEMS_MAX);
        let wanted = EventsWanted::From(next);
        let mut page = self
            .messaging()
            .read_retained(&run.route.topic, wanted, most)
            .await?;
        page.items.retain(|(event, _)| event.sequence <= last);
        let passed = page.items.last().map(|(event, _)| event.sequence);
        found.next = passed.unwrap_or(last) + 1;
        found.report.gone += found.next - next - page.items.len() as u64;
        page.items
            .retain(|(event, _)| run.wanted.takes(event.sequence));
        let mut forecast = None;
        if let (Some(total), Versions::Subscription([_, candidate])) =
            (found.report.redo.take(), &run.versions)
        {
            let place = (&run.catalog, &run.route);
            let begun = self.begin_forecast(place, candidate, total, (next, most));
            forecast = Some(begun.await?);
        }
        let mut parts = vec![page.items];
        while let Some(mut part) = parts.pop() {
            if part.is_empty() {
                continue;
            }
            let events = events(&part).await?;
            let compared = self.rehearse(run, &part, Arc::clone(&events)).await?;
            if let Some(states) = &run.scratch {
                // The states have the writes of these events, so none of them may run again.
                let next = part.get(compared.len());
                found.next = next.map_or(found.next, |(event, _)| event.sequence);
                found.report.state = Some(states.compact());
            } else if part.len() > 1 && compared.iter().any(is_past_room) {
                let rest = part.split_off(part.len() / 2);
                parts.extend([rest, part]);
                continue;
            }
            for (((kept, stored), compared), event) in part.iter().zip(&compared).zip(&*events) {
                comparison::add(&mut found.report, (kept.sequence, stored), compared);
                found.spent.add(compared);
                if let Some(forecast) = &mut forecast {
                    self.forecast_event(forecast, (kept, event), compared)
                        .await?;
                }
            }
        }
        // The search reads messages within the same budget.
        drop(page.charge);
        if let Some(forecast) = forecast {
            let mut search = found.search.lock().await;
            found.report.redo = self.finish_forecast(forecast, &mut search).await?;
        }
        found.report.costs = found.spent.costs();
        Ok(found)
    }

    /// A backtest ends with its subscription or topic.
    fn check_backtested(self, run: &Run) -> Result<(), ServiceError> {
        let catalog = self.context.log().catalog();
        let topic = &run.route.topic;
        let route = catalog.topics.get(&topic.name);
        let route = route.filter(|route| route.topic.id == topic.id);
        let route = route.ok_or_else(|| Refusal::TopicNotFound(topic.name.to_string()))?;
        let Some(own) = &run.present.subscription else {
            return Ok(());
        };
        let subscription = route.subscriptions.get(&own.name);
        match subscription.filter(|one| one.id == own.id) {
            Some(_) => Ok(()),
            None => Err(Refusal::SubscriptionNotFound(own.name.to_string()).into()),
        }
    }

    /// Runs both versions on one or more stored events, and returns a result for each. Stateful
    /// versions may stop after any event.
    async fn rehearse(
        self,
        run: &Run,
        stored: &[(KeptEvent, Bytes)],
        events: Arc<[Event]>,
    ) -> Result<Vec<Compared>, ServiceError> {
        let count = events.len();
        let fewest = if run.scratch.is_some() { 1 } else { count };
        let (catalog, route) = (Arc::clone(&run.catalog), Arc::clone(&run.route));
        let router = self.context.router();
        let compared = match &run.versions {
            Versions::Subscription(versions) => router.backtest(BacktestRequest {
                catalog,
                route,
                versions: versions.clone(),
                events,
                accepted_at: stored.iter().map(|(kept, _)| kept.accepted_at).collect(),
                scratch: run.scratch.as_ref().map(ScratchStates::lend),
            }),
            Versions::Admission(versions) => router.backtest_admission(AdmissionBacktest {
                rules: self.messaging().topic_rules(&catalog, &route.topic),
                catalog,
                route,
                versions: versions.clone(),
                events,
                accepted_at: stored[0].0.accepted_at,
            }),
        };
        let compared = compared.await?;
        if !(fewest..=count).contains(&compared.len()) {
            return Err(ServiceError::bug("expected one result for each event"));
        }
        Ok(compared)
    }
}

/// Stored events, as plugins get them.
async fn events(stored: &[(KeptEvent, Bytes)]) -> Result<Arc<[Event]>, ServiceError> {
    let mut events = Vec::with_capacity(stored.len());
    for some in stored.chunks(READ_AT_ONCE) {
        for (_, text) in some {
            let event = Event::from_stored(text.clone());
            events.push(event.map_err(|_| ServiceError::bug("a stored event cannot be read"))?);
        }
        tokio::task::yield_now().await;
    }
    Ok(events.into())
}

/// Whether the plans of all events together take too much memory. A smaller part may fit.
fn is_past_room(compared: &Compared) -> bool {
    let mut plans = compared.plans.as_deref().into_iter().flatten();
    plans.any(|plan| matches!(plan.rejection, Some(Rejection::PlansTooLarge)))
}

/// Whether the same may succeed in a moment.
fn may_pass(denied: &ServiceError) -> bool {
    matches!(
        denied,
        ServiceError::Unavailable(_) | ServiceError::Planning(_) | ServiceError::Overloaded(_)
    )
}
