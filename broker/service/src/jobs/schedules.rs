//! Publishes the events of schedules when they are due.
//!
//! This runs on the leader of the catalog, with one task for each schedule. No progress is stored:
//! each event has an idempotency key made of its schedule and time. A new leader searches these
//! keys to find where to resume, so no event is published twice.

mod resume;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Schedule;
use millrace_model::schedule::Missed;
use millrace_model::subscription::Destination;
use millrace_model::{Account, Event, GroupId, Name, Revision, Timestamp};
use tokio::task::AbortHandle;

use crate::catalog::schedules::event;
use crate::catalog::schedules::times::{LAST_MISSED_MS, MISSED_MS, Times};
use crate::context::part::OwnedPart;
use crate::jobs::JobsState;
use crate::{Incoming, Jobs, Options, Permit, Principal, Published, ServiceError};
use resume::key;

/// How often the node looks for changes of the schedules, and whether it leads.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Longest sleep: the clock of the system may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// How long the node tries to publish an event that fails: at least until the next one is due,
/// within these bounds, in milliseconds.
const TRIED_MS: (u64, u64) = (60_000, 3_600_000);

/// How much longer the key of an event is remembered than it may be needed, in milliseconds.
const REMEMBERED_MORE_MS: u64 = 3_600_000;

/// The task that publishes the events of one schedule. Dropping this ends the task.
struct Running {
    version: Revision,
    task: AbortHandle,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Jobs<'_> {
    /// Publishes the events of all schedules while this node leads the catalog. Never ends.
    pub async fn follow_schedules(self) {
        let mut running = BTreeMap::<Name, Running>::new();
        let mut followed = None;
        loop {
            let catalog = self.context.log().catalog();
            let leads = self.context.leads(GroupId::CATALOG);
            if followed != Some((catalog.revision, leads)) {
                let schedules = catalog.schedules.values().filter(|_| leads);
                let wanted = schedules.filter(|it| it.settings.config.enabled);
                self.follow_each(&mut running, wanted);
                followed = Some((catalog.revision, leads));
            }
            drop(catalog);
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Brings the tasks up to date: one for each schedule as it is configured now.
    fn follow_each<'a>(
        self,
        running: &mut BTreeMap<Name, Running>,
        wanted: impl Iterator<Item = &'a Arc<Schedule>>,
    ) {
        let mut before = std::mem::take(running);
        for schedule in wanted {
            let version = schedule.settings.version;
            let same = before.remove(&schedule.name);
            let same = same.filter(|it| it.version == version);
            let task = same.unwrap_or_else(|| {
                let publishing = publish_all(self.owned(), Arc::clone(schedule));
                let task = tokio::spawn(publishing).abort_handle();
                Running { version, task }
            });
            running.insert(schedule.name.clone(), task);
        }
    }

    /// Publishes the event that is due at `at`.
    async fn publish_due(
        self,
        schedule: &Schedule,
        at: Timestamp,
        options: Options,
    ) -> Result<(), ServiceError> {
        let config = &schedule.settings.config;
        let event = event::at(&schedule.name, &config.event, at)?;
        self.announce(&config.to, event, options).await
    }

    /// Publishes an event of the broker itself.
    pub(crate) async fn announce(
        self,
        to: &Destination,
        event: Event,
        options: Options,
    ) -> Result<(), ServiceError> {
        let (Destination::Topic(name) | Destination::Queue(name)) = to;
        self.messaging()
            .check_storage_in(name.account().unwrap_or_default())?;
        let (who, events) = (Principal::BROKER, vec![Ok(Incoming::new(event))]);
        let published = match to {
            Destination::Topic(name) => {
                let topic = self
                    .messaging()
                    .topic_for_events(who, name.as_str())
                    .await?;
                let mut permit = Permit::default();
                let published =
                    self.messaging()
                        .publish(&topic, events, options, false, &mut permit);
                published.await?
            }
            Destination::Queue(name) => {
                let queue = self
                    .messaging()
                    .queue_for_events(who, name.as_str())
                    .await?;
                self.messaging().send(&queue, events, options).await?
            }
        };
        accepted(&published)
    }
}

/// Turns the result of a request with one event into an error if the event was refused.
fn accepted(published: &Published) -> Result<(), ServiceError> {
    let mut results = published.events().map(|(_, event)| event.result.clone());
    let result = results.next();
    result.ok_or_else(|| ServiceError::bug("a publish returned no result"))??;
    Ok(())
}

/// Publishes the events of a schedule, one after the other.
async fn publish_all(jobs: OwnedPart<JobsState>, schedule: Arc<Schedule>) {
    let jobs = jobs.part();
    let config = &schedule.settings.config;
    let account = Account::split(schedule.name.as_str()).0;
    let Ok(times) = Times::read(account.unwrap_or_default(), config).await else {
        return tracing::error!(schedule = %schedule.name, "cannot read schedule");
    };
    let (mut done, began) = (schedule.settings.updated_at, jobs.context.clock().now());
    loop {
        let now = jobs.context.clock().now();
        if let Some(at) = times.owed(config.missed, done, now) {
            let accepted = jobs.last_accepted(&schedule, &times, at, began).await;
            if accepted.is_none() {
                publish_one(jobs, &schedule, &times, at).await;
            }
            done = accepted.unwrap_or(at);
            continue;
        }
        let Some(next) = times.after(now) else {
            return;
        };
        let left = Duration::from_millis(next.since(jobs.context.clock().now()).max(1));
        tokio::time::sleep(left.min(SLEEP_MAX)).await;
    }
}

/// Publishes one event, again and again until it is accepted or it is time to give up.
async fn publish_one(jobs: Jobs<'_>, schedule: &Schedule, times: &Times, at: Timestamp) {
    let next = times.after(at);
    let until_next = next.map_or(TRIED_MS.1, |next| next.since(at));
    // How far back a new leader looks for missed events.
    let back = match schedule.settings.config.missed {
        Missed::All | Missed::One if next.is_none() => LAST_MISSED_MS,
        Missed::All => MISSED_MS,
        Missed::Skip | Missed::One => 0,
    };
    let options = Options {
        deduplication: Some(key(&schedule.name, at)),
        window_ms: Some(until_next.max(back) + REMEMBERED_MORE_MS),
        ..Options::default()
    };
    // From now on: an event that was missed may be hours late already.
    let now = jobs.context.clock().now();
    let until = now.plus_ms(until_next.clamp(TRIED_MS.0, TRIED_MS.1));
    // Nodes that are away are no reason to lose an event that shall not be missed.
    let until_reached = match schedule.settings.config.missed {
        Missed::All => until.max(now.plus_ms(MISSED_MS)),
        Missed::One => until.max(now.plus_ms(until_next)),
        Missed::Skip => until,
    };
    let mut pause = Duration::from_millis(100);
    let mut is_told = false;
    while let Err(denied) = ServiceError::caught(jobs.publish_due(schedule, at, options)).await {
        // While there is no leader, all schedules wait, and other lines tell why.
        let is_away = matches!(denied, ServiceError::Unavailable(_));
        if !is_told && !is_away {
            let (schedule, code) = (&schedule.name, denied.code());
            tracing::warn!(%schedule, %at, code, %denied, "scheduled event was rejected; retrying");
            is_told = true;
        }
        if jobs.context.clock().now() >= if is_away { until_reached } else { until } {
            let (schedule, code) = (&schedule.name, denied.code());
            tracing::warn!(%schedule, %at, code, %denied, "gave up on a scheduled event");
            return jobs.state.metrics.scheduled(false);
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(SLEEP_MAX);
    }
    jobs.state.metrics.scheduled(true);
}
