//! What data groups are told of the catalog.

use serde::{Deserialize, Serialize};

use crate::base::id::{GroupId, QueueId, Revision, SubscriptionId, TopicId};
use crate::base::name::Name;
use crate::base::version::FormatVersion;
use crate::config::queue::QueueConfig;
use crate::config::topic::Retention;
use crate::jobs::cursor::Start;
use crate::messaging::partition::Partition;

/// News of the catalog for a data group. Idempotent: news that is older than the group, or was made
/// for a revision that the group has left, is answered and changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adopt {
    /// The revision that the group stands at afterwards: plans made against an older one are
    /// refused.
    pub revision: Revision,
    /// The revision that the group stands at before. News that were proposed while earlier ones
    /// were under way repeat those, and a queue must not be awaited twice.
    pub after: Revision,
    /// All changes of the catalog that concern this group since its last revision.
    pub changes: Vec<Change>,
}

/// One change that a data group must know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// A queue was created or configured anew.
    Queue {
        /// The queue.
        id: QueueId,
        /// Its name.
        name: Name,
        /// Its configuration from now on.
        config: QueueConfig,
        /// Its dead-letter queue, resolved.
        dead_letter: Option<QueueId>,
        /// Set if it is a partition.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<Box<Partition>>,
    },
    /// A queue was deleted: its entries go.
    QueueDeleted {
        /// The queue.
        id: QueueId,
    },
    /// A topic keeps so many events from now on. Not told of a new topic that keeps as many as one
    /// without a configuration.
    TopicKeeps {
        /// The topic.
        id: TopicId,
        /// How many.
        retention: Retention,
    },
    /// A topic was deleted.
    TopicDeleted {
        /// The topic.
        id: TopicId,
    },
    /// A subscription was deleted: its parked events go, and those that are still under way go when
    /// they come.
    SubscriptionDeleted {
        /// The subscription.
        id: SubscriptionId,
    },
    /// A subscription runs over the events of its topic from now on.
    SubscriptionFollows {
        /// The subscription.
        id: SubscriptionId,
        /// The topic.
        topic: TopicId,
        /// Where it begins; with the next event that is published when `None`.
        start: Option<Start>,
    },
    /// The plugin of a subscription forgets everything.
    SubscriptionForgets {
        /// The subscription.
        id: SubscriptionId,
    },
    /// The next plugin of a subscription makes its state of what the present one remembers.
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
        /// Whether the next plugin takes over with its state. Else nothing is left of that.
        takes_over: bool,
    },
    /// A queue leaves the group: from here on it serves nothing of it, hands it over and sends on
    /// what still comes.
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
    /// A queue is awaited no more: it stays where it is.
    QueueStays {
        /// The queue.
        id: QueueId,
    },
    /// A queue was handed over: what is left of it here goes. What still comes is sent on.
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
        change: Box<Change>,
    },
    /// The cluster's state of recovery. Like its format, it comes with all changes.
    Recovery(crate::admin::recovery::Recovery),
}
