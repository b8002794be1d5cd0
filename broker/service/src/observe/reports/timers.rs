//! Reads the numbers of pending and overdue timers, for the series of subscriptions.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use millrace_model::SubscriptionId;
use millrace_model::config::subscription::Canary;
use millrace_model::messaging::timer::TimerSelection;

use crate::Observe;
use crate::messaging::plugin_state::is_stateful;

/// How long one round may read, and how many subscriptions at once.
const READING_MAX: Duration = Duration::from_secs(1);
const READS_MAX: usize = 64;

/// The pending and overdue timers of each stateful subscription.
pub(super) type TimerCounts = BTreeMap<SubscriptionId, (u64, u64)>;

/// Updates `counts`. Subscriptions whose group does not respond keep theirs.
pub(super) async fn update(observe: Observe<'_>, counts: &mut TimerCounts) {
    let catalog = observe.context.full_catalog();
    let mut groups = BTreeMap::new();
    for route in catalog.topics.values() {
        for follower in route.followers() {
            let config = &follower.settings.config;
            let mut versions = config
                .canary
                .iter()
                .map(Canary::stages)
                .chain([config.stages()]);
            if versions.any(|stages| is_stateful(&catalog, stages)) {
                groups.insert(follower.id, route.topic.group);
            }
        }
    }
    counts.retain(|id, _| groups.contains_key(id));
    let now = observe.context.clock().now();
    let reads = groups.into_iter().map(move |(id, group)| async move {
        let read = observe
            .messaging()
            .timers_of((group, id), TimerSelection::Summary(now));
        Some((id, read.await.ok()?))
    });
    let mut reads = stream::iter(reads).buffer_unordered(READS_MAX);
    let reading = async {
        while let Some(read) = reads.next().await {
            counts.extend(read.map(|(id, page)| (id, (page.size.keys, page.overdue))));
        }
    };
    let _ = tokio::time::timeout(READING_MAX, reading).await;
}
