//! `?usage=true`: what the broker counts of a thing, in lists of them.

use millrace_model::catalog::Topic;
use millrace_model::config::link::LinkCounters;
use millrace_model::config::queue::QueueCounters;
use millrace_service::{Observe, TopicUsage, describe_cut_retention};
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
    /// Events that subscriptions of other topics have passed to it, as of a few seconds ago. It
    /// does not retain them. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    forwarded: Option<u64>,
    /// Present if `retention_bytes` ends the retention early. Lists omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    cut_retention: Option<CutRetention>,
}

/// A retention that is shorter than requested.
#[derive(Serialize, ToSchema)]
pub(crate) struct CutRetention {
    /// The age of the oldest retained event.
    seconds: u64,
    /// As in "retains 31 h of the requested 30 d".
    text: String,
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

impl Counters {
    /// `cut_seconds` is the result of [`Observe::cut_retention`].
    pub(super) fn of_topic(
        observe: Observe<'_>,
        topic: &Topic,
        usage: TopicUsage,
        cut_seconds: Option<u64>,
    ) -> Self {
        let forwarded = observe.forwarded_to(topic);
        let cut = cut_seconds.zip(topic.settings.config.retention_seconds);
        Self::Topic(TopicCounters {
            published: usage.published,
            kept: usage.kept,
            forwarded: (forwarded > 0).then_some(forwarded),
            cut_retention: cut.map(|(seconds, requested)| CutRetention {
                seconds,
                text: describe_cut_retention(seconds, requested),
            }),
        })
    }
}
