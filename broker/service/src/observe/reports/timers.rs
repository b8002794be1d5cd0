//! Reads the numbers of pending and overdue timers, for the series of subscriptions.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use millrace_model::config::subscription::Canary;
use millrace_model::{Revision, SubscriptionId};

use crate::Observe;
use crate::messaging::plugin_state::is_stateful;

/// How long one round may read, and how many subscriptions at once.
const READING_MAX: Duration = Duration::from_secs(1);
const READS_MAX: usize = 64;

/// The pending and overdue timers of each subscription that has any.
#[derive(Default)]
pub(super) struct TimerCounts {
    counts: BTreeMap<SubscriptionId, TimerCount>,
    /// The catalog revision of the last update in which every read succeeded.
    complete_at: Option<Revision>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TimerCount {
    pub(super) pending: u64,
    pub(super) overdue: u64,
}

impl TimerCounts {
    pub(super) fn of(&self, id: SubscriptionId) -> TimerCount {
        self.counts.get(&id).copied().unwrap_or_default()
    }

    /// Reads the counts. Subscriptions whose group does not respond keep theirs.
    pub(super) async fn update(&mut self, observe: Observe<'_>) {
        let catalog = observe.context.full_catalog();

        // A stateless version can have timers left from an earlier one: check after each change.
        let reads_all = self.complete_at != Some(catalog.revision);
        let mut groups = BTreeMap::new();
        for route in catalog.topics.values() {
            for subscription in route.asynchronous_subscriptions() {
                let config = &subscription.settings.config;
                let tried = config.canary.iter().map(Canary::stages);
                let mut versions = tried.chain([config.stages()]);
                if reads_all
                    || self.counts.contains_key(&subscription.id)
                    || versions.any(|stages| is_stateful(&catalog, stages))
                {
                    groups.insert(subscription.id, route.topic.group);
                }
            }
        }
        self.counts.retain(|id, _| groups.contains_key(id));

        let mut unread = groups.len();
        let reads = groups.into_iter().map(move |(id, group)| async move {
            let read = observe.messaging().summarize_timers(group, id);
            Some((id, read.await.ok()?))
        });
        let mut reads = stream::iter(reads).buffer_unordered(READS_MAX);
        let reading = async {
            while let Some(read) = reads.next().await {
                let Some((id, page)) = read else { continue };
                unread -= 1;
                match page.size.keys {
                    0 => self.counts.remove(&id),
                    pending => {
                        let overdue = page.overdue;
                        self.counts.insert(id, TimerCount { pending, overdue })
                    }
                };
            }
        };
        let _ = tokio::time::timeout(READING_MAX, reading).await;

        if unread == 0 {
            self.complete_at = Some(catalog.revision);
        }
    }
}
