//! One pass over the stats of all queues, topics and subscriptions of an account, for the diagnosis
//! and for sorted lists. It reads only this node's memory, so it needs no quorum.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::{Queue, TopicRoute};
use millrace_model::observe::board::{StatsKey, is_blank};
use millrace_model::observe::metric::{QueueStats, Stats, SubscriptionStats, TopicStats};
use millrace_model::watch::Range;
use millrace_model::{Account, Catalog, Name, QueueId, TopicId, Watch};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::jobs::cursor::timers;
use crate::{Observe, ServiceError};

/// A survey that took longer is reused.
const CHEAP: Duration = Duration::from_millis(10);

/// It is reused for this many times its duration, which bounds its share of a core.
const REUSE_FACTOR: u32 = 200;
const REUSE_MAX: Duration = Duration::from_secs(30);

/// The window of rates and recent changes, in seconds.
pub(super) const RECENT: u64 = 60;

/// The expensive surveys of accounts, each with the time until which it is reused.
pub(super) type Surveys = Mutex<BTreeMap<Account, (Instant, Arc<Survey>)>>;

/// The resources that have ever been used. All others have only zeros.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) queues: HashMap<QueueId, QueueRow>,
    pub(super) topics: HashMap<TopicId, TopicRow>,
    /// Those that are paused, lag or have parked events.
    pub(super) subscriptions: Vec<SubscriptionRow>,
    /// For each dead-letter queue, the queues that use it.
    pub(super) letter_sources: BTreeMap<Name, Vec<Name>>,
}

pub(super) struct QueueRow {
    pub(super) queue: Arc<Queue>,
    pub(super) now: QueueStats,
    /// Change of the ready messages within [`RECENT`].
    pub(super) change: i128,
    /// What happened to its messages within [`RECENT`].
    pub(super) recent: RecentActivity,
}

#[derive(Default)]
pub(super) struct RecentActivity {
    pub(super) received: u64,
    pub(super) redelivered: u64,
    pub(super) acked: u64,
    pub(super) dead_lettered: u64,
    pub(super) expired: u64,
}

#[derive(Default)]
pub(super) struct TopicRow {
    pub(super) published: u64,
    pub(super) retained: u64,
    /// Events published within [`RECENT`].
    pub(super) recent: u64,
    /// As `recent`, with the events that other topics passed on.
    pub(super) recently_arrived: u64,
    /// Events refused within [`RECENT`], and the topic's name if there are any.
    pub(super) refused: u64,
    pub(super) name: Option<Name>,
    pub(super) parked: u64,
}

pub(super) struct SubscriptionRow {
    pub(super) topic: Name,
    pub(super) name: Name,
    pub(super) parked: u64,
    pub(super) lag: u64,
    /// Whether it has pending timers that its current plugin cannot fire.
    pub(super) holds_timers: bool,
}

impl Observe<'_> {
    /// The survey of the caller's account. That of a large account can be up to 30 s old.
    pub(super) async fn survey(self) -> Result<Arc<Survey>, ServiceError> {
        let mut cache = self.state.surveys.lock().await;
        let account = self.context.account();
        let start = Instant::now();
        cache.retain(|_, (until, _)| *until > start);
        if let Some((_, survey)) = cache.get(&account) {
            return Ok(Arc::clone(survey));
        }

        let catalog = self.context.log().catalog();
        let watch = Arc::clone(&self.state.watch);
        let now = self.context.clock().now().0 / 1_000;
        let resource_count = catalog.queues.len() + catalog.topics.len();
        let survey =
            tokio::task::spawn_blocking(move || Arc::new(Survey::take(&catalog, &*watch, now)))
                .await
                .map_err(|_| ServiceError::bug("the survey panicked"))?;

        // A small survey is slow only on a busy machine.
        if start.elapsed() > CHEAP && resource_count > 1_000 {
            let until = Instant::now() + (start.elapsed() * REUSE_FACTOR).min(REUSE_MAX);
            cache.insert(account, (until, Arc::clone(&survey)));
        }
        Ok(survey)
    }
}

impl Survey {
    fn take(catalog: &Catalog, watch: &dyn Watch, now: u64) -> Self {
        let mut survey = Self::default();
        for queue in catalog.queues.values() {
            if let Some(rule) = &queue.settings.config.dead_letter {
                let sources = survey.letter_sources.entry(rule.queue.clone());
                sources.or_default().push(queue.name.clone());
            }
            if let Some(row) = QueueRow::read(queue, watch, now) {
                survey.queues.insert(queue.id, row);
            }
        }

        for link in catalog.links.values() {
            if let Some(queue) = &link.settings.config.dead_letter {
                survey.letter_sources.entry(queue.clone()).or_default();
            }
        }

        for (topic, route) in &catalog.topics {
            survey.add_topic(catalog, topic, route, watch, now);
        }
        survey
    }

    /// Adds a topic if it was ever used, and those of its subscriptions that may need attention.
    fn add_topic(
        &mut self,
        catalog: &Catalog,
        topic: &Name,
        route: &TopicRoute,
        watch: &dyn Watch,
        now: u64,
    ) {
        let mut row = TopicRow::default();
        let interval = recent::<TopicStats>(watch, StatsKey::Topic(route.topic.id), now);
        if let Some(Interval { before, now }) = interval {
            row.published = now.state.published;
            row.retained = now.state.retained;
            row.recent = row.published.saturating_sub(before.state.published);
            row.recently_arrived = now.arrived().saturating_sub(before.arrived());
            row.refused = now.arrivals.refused.saturating_sub(before.arrivals.refused);
            row.name = (row.refused > 0).then(|| topic.clone());
        }

        for subscription in route.subscriptions.values() {
            let stats = watch
                .now(StatsKey::Subscription(subscription.id))
                .and_then(|values| SubscriptionStats::read(&values))
                .unwrap_or_default();
            row.parked += stats.parked_events;

            let config = &subscription.settings.config;
            let holds_timers = stats.timers > 0 && !timers::fires(catalog, subscription);
            if config.paused || stats.parked_events > 0 || stats.lag > 0 || holds_timers {
                self.subscriptions.push(SubscriptionRow {
                    topic: topic.clone(),
                    name: subscription.name.clone(),
                    parked: stats.parked_events,
                    lag: stats.lag,
                    holds_timers,
                });
            }
        }

        if row.published + row.recently_arrived + row.parked + row.refused > 0 {
            self.topics.insert(route.topic.id, row);
        }
    }
}

impl QueueRow {
    fn read(queue: &Arc<Queue>, watch: &dyn Watch, now: u64) -> Option<Self> {
        let Interval { before, now } = recent::<QueueStats>(watch, StatsKey::Queue(queue.id), now)?;
        let first = before.totals;
        let last = now.totals;
        Some(Self {
            queue: Arc::clone(queue),
            now,
            change: i128::from(now.state.ready) - i128::from(before.state.ready),
            recent: RecentActivity {
                received: last.received.saturating_sub(first.received),
                redelivered: last.redelivered.saturating_sub(first.redelivered),
                acked: last.acked.saturating_sub(first.acked),
                expired: last.expired.saturating_sub(first.expired),
                dead_lettered: last.dead_lettered.saturating_sub(first.dead_lettered),
            },
        })
    }
}

/// The stats of a resource at both ends of an interval.
pub(super) struct Interval<S> {
    pub(super) before: S,
    pub(super) now: S,
}

/// The stats of a resource [`RECENT`] seconds ago, and now; `None` if it was never used.
fn recent<S: Stats>(watch: &dyn Watch, key: StatsKey, now: u64) -> Option<Interval<S>> {
    within(watch, key, now, RECENT)
}

/// The same for any number of seconds, or as many as the history has.
pub(super) fn within<S: Stats>(
    watch: &dyn Watch,
    key: StatsKey,
    now: u64,
    seconds: u64,
) -> Option<Interval<S>> {
    let last = watch.now(key).filter(|values| !is_blank(values))?;
    let range = Range {
        from: now.saturating_sub(seconds),
        until: now,
        step: 10,
    };
    if watch.was_unused(key, range.from) {
        return Some(Interval {
            before: S::default(),
            now: S::read(&last)?,
        });
    }

    let first = watch.glance(key, range).points.into_iter().flatten().next();
    Some(Interval {
        before: S::read(first.as_ref().unwrap_or(&last))?,
        now: S::read(&last)?,
    })
}
