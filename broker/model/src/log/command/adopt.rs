//! The catalog changes that data groups adopt.

use serde::{Deserialize, Serialize};

use crate::base::id::{GroupId, QueueId, Revision, SubscriptionId, TopicId};
use crate::base::name::Name;
use crate::base::version::FormatVersion;
use crate::config::queue::QueueConfig;
use crate::config::topic::Retention;
use crate::jobs::cursor::Start;
use crate::messaging::partition::Partition;

/// Catalog changes for a data group. Idempotent: changes that are older than the group, or were
/// made for a revision that it has left, get a response and have no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adopt {
    /// The group's revision afterwards. Plans made against an older one are refused.
    pub revision: Revision,
    /// The group's revision before. Changes that are proposed while earlier ones are in flight
    /// repeat those, and a queue must not be awaited twice.
    pub after: Revision,
    /// All changes of the catalog that concern this group since its last revision.
    pub changes: Vec<CatalogUpdate>,
}

/// One change that a data group must know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogUpdate {
    /// A queue was created or reconfigured.
    Queue {
        /// The queue.
        id: QueueId,
        /// Its name.
        name: Name,
        /// Its new configuration.
        config: QueueConfig,
        /// Its dead-letter queue, resolved.
        dead_letter: Option<QueueId>,
        /// Set if it is a partition.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<Box<Partition>>,
    },
    /// A queue was deleted, with its entries.
    QueueDeleted {
        /// The queue.
        id: QueueId,
    },
    /// Sets a topic's retention. Not sent for a new topic with the default retention.
    #[serde(rename = "TopicKeeps")]
    SetTopicRetention {
        /// The topic.
        id: TopicId,
        /// The new retention.
        retention: Retention,
    },
    /// A topic was deleted.
    TopicDeleted {
        /// The topic.
        id: TopicId,
    },
    /// A subscription was deleted. Its parked events are dropped, and those in flight on arrival.
    SubscriptionDeleted {
        /// The subscription.
        id: SubscriptionId,
    },
    /// A subscription processes the retained events of its topic from now on.
    #[serde(rename = "SubscriptionFollows")]
    CreateCursor {
        /// The subscription.
        id: SubscriptionId,
        /// The topic.
        topic: TopicId,
        /// The start position; `None` for the next published event.
        start: Option<Start>,
    },
    /// The plugin state of a subscription is cleared.
    SubscriptionForgets {
        /// The subscription.
        id: SubscriptionId,
    },
    /// The next plugin of a subscription starts to migrate the current plugin's state.
    SubscriptionMigrates {
        /// The subscription.
        id: SubscriptionId,
        /// The revision that began it.
        revision: Revision,
    },
    /// The migration of a subscription's state has ended.
    SubscriptionMigrated {
        /// The subscription.
        id: SubscriptionId,
        /// Whether the next plugin takes over with its state. If not, that state is deleted.
        takes_over: bool,
    },
    /// A queue leaves the group, which stops serving it, hands it over and forwards later arrivals.
    QueueLeaves {
        /// The queue.
        id: QueueId,
        /// Where it goes.
        to: GroupId,
        /// The revision that began the move.
        revision: Revision,
    },
    /// A queue will be handed over to the group.
    QueueAwaited {
        /// The queue.
        id: QueueId,
        /// Its name.
        name: Name,
        /// Its configuration.
        config: QueueConfig,
        /// Its dead-letter queue, resolved.
        dead_letter: Option<QueueId>,
        /// Set if it is a partition.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<Box<Partition>>,
        /// Where it comes from.
        from: GroupId,
        /// The revision that began the move.
        revision: Revision,
    },
    /// A queue is no longer awaited: it stays where it is.
    QueueStays {
        /// The queue.
        id: QueueId,
    },
    /// A queue was handed over: its remaining rows are deleted, and later arrivals forwarded.
    QueueLeft {
        /// The queue.
        id: QueueId,
        /// The revision that began the move.
        revision: Revision,
    },
    /// The cluster has this format, whose rules apply in the group from this entry on. Never sent
    /// at format 1.
    Format {
        /// The format version. A lower one than the group's changes nothing.
        version: FormatVersion,
    },
    /// A topic changes its group. Both groups get this: one freezes it, the other awaits it.
    TopicLeaves {
        /// The topic.
        id: TopicId,
        /// Its subscriptions.
        subscriptions: Vec<SubscriptionId>,
        /// The new group.
        to: GroupId,
        /// The revision that began the move.
        revision: Revision,
    },
    /// A topic was handed over: its rows here are deleted.
    TopicLeft {
        /// The topic.
        id: TopicId,
    },
    /// A change that takes effect once the rows that it needs have arrived.
    OfMovingTopic {
        /// The topic.
        id: TopicId,
        /// The change of the topic, or of one of its subscriptions.
        change: Box<CatalogUpdate>,
    },
    /// The cluster's recovery state. Like the format, it accompanies every list of changes.
    Recovery(crate::admin::recovery::Recovery),
}
