//! The statistics of each link, from the nodes that have run it, its subscription and its buffer.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_model::catalog::Link;
use millrace_model::config::link::Activity;
use millrace_model::observe::board::{StatsKey, StatsWriter};
use millrace_model::observe::metric::{LinkStats, QueueStats, SubscriptionStats};
use millrace_model::{Account, Catalog, Timestamp, Watch};
use tokio::time::{Instant, timeout_at};

use super::{last, now};
use crate::CursorStatus;
use crate::observe::Observe;
use crate::observe::links::cursor_error;

/// How long one round may read the cursors of stalled links.
const CURSORS_MAX: Duration = Duration::from_secs(1);

pub(super) struct Links {
    started_at: Timestamp,
    known: BTreeMap<u64, LinkTracker>,
}

#[derive(Default)]
struct LinkTracker {
    stats: LinkStats,
    /// The last report of each node.
    nodes: BTreeMap<u64, Activity>,
    /// How many events the subscription had processed when it last moved or had no lag, and when.
    moved: Option<(u64, u64)>,
}

impl Links {
    pub(super) fn new(started_at: Timestamp) -> Self {
        Self {
            started_at,
            known: BTreeMap::new(),
        }
    }

    pub(super) async fn collect(&mut self, observe: Observe<'_>, writer: &mut StatsWriter) {
        let catalog = observe.context.full_catalog();
        let watch = &*observe.state.watch;
        let nodes = if catalog.links.is_empty() {
            BTreeMap::new()
        } else {
            observe.state.reports.links().await
        };
        let at = observe.context.clock().now().0 / 1_000;
        let deadline = Instant::now() + CURSORS_MAX;

        let mut previous = std::mem::take(&mut self.known);
        for link in catalog.links.values() {
            let id = link.id(Account::DEFAULT);
            let mut tracker = previous.remove(&id).unwrap_or_else(|| LinkTracker {
                stats: last(watch, StatsKey::Link(id)).unwrap_or_default(),
                ..LinkTracker::default()
            });

            let mut running = None;
            for (node, activity) in nodes
                .iter()
                .filter_map(|(node, activities)| Some((*node, activities.as_ref()?.get(&id)?)))
            {
                tracker.count(node, activity, self.started_at);
                running = running.or(activity.running.and(Some(activity)));
            }
            tracker.set_state(link, running.unwrap_or(&Activity::default()));
            tracker.set_outbound_state(link, &catalog, watch, at);

            // If a cursor stands still without an error of the link, ask what blocks it.
            let is_stalled =
                tracker.moved.is_some_and(|(_, since)| since < at) && !link.settings.config.paused;
            if is_stalled
                && tracker.stats.failing == 0
                && let Some((subscription, _)) = catalog.link_parts(link)
            {
                let group = catalog.placement.subscription(subscription.id);
                let read = observe.messaging().cursor_of(group, subscription.id);
                if let Ok(Ok(Ok(CursorStatus { cursor, .. }))) = timeout_at(deadline, read).await {
                    tracker.stats.failing = cursor_error(&cursor).is_some().into();
                }
            }

            writer.write(StatsKey::Link(id), Some(&tracker.stats));
            self.known.insert(id, tracker);
        }

        // The remaining trackers are of deleted links.
        for id in previous.into_keys() {
            writer.remove(StatsKey::Link(id));
        }
    }
}

impl LinkTracker {
    /// Adds a node's increments. What it counted before this node started is in the history.
    fn count(&mut self, node: u64, now: &Activity, started_at: Timestamp) {
        let before = match self.nodes.insert(node, now.clone()) {
            Some(before) if before.started_at == now.started_at => before,
            None if now.started_at < started_at => return,
            _ => Activity::default(),
        };
        self.stats.transferred += now.transferred.saturating_sub(before.transferred);
        self.stats.dead_lettered += now.dead_lettered.saturating_sub(before.dead_lettered);
        self.stats.echoes += now.echoes.saturating_sub(before.echoes);
    }

    fn set_state(&mut self, link: &Link, activity: &Activity) {
        self.stats.failing = activity.error.is_some().into();
        self.stats.lag = activity.backlog.unwrap_or(0);

        // An on-demand link leaves messages at their source on purpose.
        self.stats.oldest = match activity.sent_at {
            Some(sent_at) if !link.settings.config.on_demand => sent_at.0 / 1_000,
            _ => 0,
        };
    }

    fn set_outbound_state(&mut self, link: &Link, catalog: &Catalog, watch: &dyn Watch, at: u64) {
        let Some((subscription, buffer)) = catalog.link_parts(link) else {
            return;
        };
        let cursor: SubscriptionStats =
            now(watch, StatsKey::Subscription(subscription.id)).unwrap_or_default();
        let buffer = now::<QueueStats>(watch, StatsKey::Queue(buffer.id))
            .unwrap_or_default()
            .state;

        // Remember since when a cursor with a backlog has processed nothing.
        let processed = cursor.delivered + cursor.filtered + cursor.dropped;
        self.moved
            .take_if(|(before, _)| *before != processed || cursor.lag == 0);
        let (_, moved_at) = *self.moved.get_or_insert((processed, at));

        let lost = self.nodes.values().map(|node| node.lost).max().unwrap_or(0);
        // An alarm on the total would miss a loss that precedes the first sample.
        if lost + cursor.missed > self.stats.lost {
            self.stats.lost = lost + cursor.missed;
            self.stats.loss_until = at + 3_600;
        }
        self.stats.lost_recently = (at < self.stats.loss_until).into();

        self.stats.lag = cursor.lag + buffer.ready + buffer.delayed;
        self.stats.oldest = if buffer.oldest == 0 && cursor.lag > 0 {
            moved_at
        } else {
            buffer.oldest
        };
    }
}
