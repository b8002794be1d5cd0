//! Publishes the events of schedules when they are due.
//!
//! This runs on the leader of the catalog, with one task for each schedule. No progress is stored:
//! each event has an idempotency key made of its schedule and time. A new leader searches these
//! keys to find where to resume, so no event is published twice.

mod resume;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::admin::health::AGREEMENT_MS;
use millrace_model::catalog::Schedule;
use millrace_model::config::schedule::Missed;
use millrace_model::config::subscription::Destination;
use millrace_model::{Account, Event, Name, Revision, Timestamp};

use crate::catalog::schedules::event;
use crate::catalog::schedules::times::{LAST_MISSED_MS, MISSED_MS, Times};
use crate::context::part::OwnedPart;
use crate::jobs::JobsState;
use crate::{
    Incoming, Jobs, Leadership, Options, Permit, Principal, Published, ServiceError, Stop,
    Supervisor, Task,
};
use resume::key;

/// The longest sleep, since the system clock may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// How often a clock that is in doubt is checked again.
const DOUBT_INTERVAL: Duration = Duration::from_millis(250);

/// A failing event is retried until the next one is due, but for no less than this and no longer
/// than [`RETRY_MS_MAX`].
const RETRY_MS_MIN: u64 = 60_000;
const RETRY_MS_MAX: u64 = 3_600_000;

/// How much longer than necessary the idempotency key of an event is stored, in milliseconds.
const KEY_MARGIN_MS: u64 = 3_600_000;

impl Jobs<'_> {
    /// Publishes the events of all schedules while this node leads the catalog.
    pub fn run_schedules(self, supervisor: &Supervisor) {
        let jobs = self.owned();
        let run = move |schedule, task| publish_all(jobs.clone(), schedule, task);
        supervisor.spawn_each("schedules", Stop::Cancel, wanted, run);
    }

    /// Returns the time of day, and waits while this node's clock is in doubt. The supervisor stops
    /// the schedules then, but too late for a task that has just read a clock that is days ahead.
    async fn await_trusted_time(self) -> Timestamp {
        loop {
            if let Ok(now) = self.context.trusted_time() {
                return now;
            }
            tokio::time::sleep(DOUBT_INTERVAL).await;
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

        let principal = Principal::BROKER;
        let events = vec![Ok(Incoming::new(event))];
        let published = match to {
            Destination::Topic(name) => {
                let topic = self
                    .messaging()
                    .topic_for_events(principal, name.as_str())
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
                    .queue_for_events(principal, name.as_str())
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

/// A version of a schedule, and the real time at which it was written.
type Wanted = (Arc<Schedule>, Timestamp);

/// Returns the tasks that this node must run: one for each version of an enabled schedule. They
/// restart after a sync of the time, since they may have followed a wrong clock.
fn wanted(leadership: &Leadership) -> BTreeMap<(Name, Revision, Timestamp), Wanted> {
    if !leadership.leads_catalog() || leadership.is_held() || leadership.time.is_clock_in_doubt {
        return BTreeMap::new();
    }

    let sync = leadership.time.of_catalog;
    let schedules = leadership.catalog.schedules.values();
    schedules
        .filter(|schedule| schedule.settings.config.enabled)
        .map(|schedule| {
            let key = (schedule.name.clone(), schedule.settings.version, sync.at);
            let written_at = sync.to_real(schedule.settings.updated_at);
            (key, (Arc::clone(schedule), written_at))
        })
        .collect()
}

/// Publishes the events of a schedule, one after the other.
async fn publish_all(jobs: OwnedPart<JobsState>, (schedule, written_at): Wanted, task: Task) {
    let jobs = jobs.part();
    let config = &schedule.settings.config;
    let account = Account::split(schedule.name.as_str()).0;
    let Ok(times) = Times::read(account.unwrap_or_default(), config).await else {
        return tracing::error!(schedule = %schedule.name, "cannot read schedule");
    };

    let began = jobs.await_trusted_time().await;
    let mut done = written_at;
    loop {
        let now = jobs.await_trusted_time().await;
        // A clock that was ahead has been corrected, so the times up to `done` are yet to come.
        if done.since(now) > AGREEMENT_MS && jobs.context.log().status().is_clock_steady {
            done = now;
        }

        if let Some(at) = times.next_due(config.missed, done, now) {
            // An earlier leader may have published the events that were due before this task began.
            let accepted = jobs.last_accepted(&schedule, &times, at, began).await;
            if accepted.is_none() {
                publish_one(jobs, &schedule, &times, at, &task).await;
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

/// Publishes one event, and retries until it is accepted or the deadline has passed.
async fn publish_one(
    jobs: Jobs<'_>,
    schedule: &Schedule,
    times: &Times,
    at: Timestamp,
    task: &Task,
) {
    let next = times.after(at);
    let until_next = next.map_or(RETRY_MS_MAX, |next| next.since(at));

    // How far back a new leader looks for missed events.
    let look_back = match schedule.settings.config.missed {
        Missed::All | Missed::One if next.is_none() => LAST_MISSED_MS,
        Missed::All => MISSED_MS,
        Missed::Skip | Missed::One => 0,
    };
    let options = Options {
        deduplication: Some(key(&schedule.name, at)),
        window_ms: Some(until_next.max(look_back) + KEY_MARGIN_MS),
        ..Options::default()
    };

    // Count from now, since a missed event may be hours late already.
    let now = jobs.await_trusted_time().await;
    let until = now.plus_ms(until_next.clamp(RETRY_MS_MIN, RETRY_MS_MAX));
    // If missed events are to be made up for, outlast an outage of the cluster too.
    let until_in_outage = match schedule.settings.config.missed {
        Missed::All => until.max(now.plus_ms(MISSED_MS)),
        Missed::One => until.max(now.plus_ms(until_next)),
        Missed::Skip => until,
    };

    let mut pause = Duration::from_millis(100);
    let mut has_logged = false;
    while let Err(error) = task
        .catch_panic(jobs.publish_due(schedule, at, options))
        .await
    {
        // An outage affects all schedules, and is logged elsewhere.
        let is_unavailable = matches!(error, ServiceError::Unavailable(_));
        if !has_logged && !is_unavailable {
            let schedule = &schedule.name;
            let code = error.code();
            tracing::warn!(%schedule, %at, code, %error, "scheduled event was rejected; retrying");
            has_logged = true;
        }

        let deadline = if is_unavailable {
            until_in_outage
        } else {
            until
        };
        if jobs.await_trusted_time().await >= deadline {
            let schedule = &schedule.name;
            let code = error.code();
            tracing::warn!(%schedule, %at, code, %error, "gave up on a scheduled event");
            return jobs.state.metrics.scheduled(false);
        }

        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(SLEEP_MAX);
    }
    jobs.state.metrics.scheduled(true);
}
