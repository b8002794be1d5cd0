//! Waits for events of topics.

use std::future::pending;

use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Stats as _, TopicStats};
use millrace_model::{GroupId, TopicId};

use crate::node::Node;

/// Waits until this replica has applied an event of the topic with a sequence above `after`.
pub(crate) async fn next_event(node: &Node, group: GroupId, topic: TopicId, after: u64) {
    let Ok(group) = node.group(group) else {
        return pending().await;
    };
    let view = group.view();
    let mut applied = view.applied_bytes.subscribe();
    let last = || {
        let stats = view.stats.get(StatsKey::Topic(topic))?;
        Some(TopicStats::read(&stats)?.state.published)
    };
    while last().unwrap_or(0) <= after {
        if applied.changed().await.is_err() {
            return pending().await;
        }
    }
}
