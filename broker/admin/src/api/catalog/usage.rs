//! `?usage=true`: what the broker counts of a thing, in lists of them.

use millrace_model::config::link::LinkCounters;
use millrace_model::config::queue::QueueCounters;
use millrace_service::TopicUsage;
use serde::Serialize;
use utoipa::ToSchema;

/// The counters of a thing.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum Counters {
    Queue(QueueCounters),
    Topic(TopicCounters),
    Link(LinkCounters),
    Subscription(SubscriptionCounters),
}

/// The counters of a topic.
#[derive(Serialize, ToSchema)]
pub(crate) struct TopicCounters {
    /// Events that the topic has accepted since it was created.
    published: u64,
    /// Number of events that the topic retains.
    kept: u64,
}

/// The counters of a subscription.
#[derive(Serialize, ToSchema)]
pub(crate) struct SubscriptionCounters {
    /// Number of parked events, counted up to 1,000.
    pub(super) parked: u64,
}

impl From<QueueCounters> for Counters {
    fn from(counters: QueueCounters) -> Self {
        Self::Queue(counters)
    }
}

impl From<TopicUsage> for Counters {
    fn from(usage: TopicUsage) -> Self {
        Self::Topic(TopicCounters {
            published: usage.published,
            kept: usage.kept,
        })
    }
}
