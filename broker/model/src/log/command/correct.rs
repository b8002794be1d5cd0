//! The commands with which the redo of a change corrects events.

use serde::{Deserialize, Serialize};

use super::{Delivery, RemoteTargets};
use crate::auth::audit::{Actor, QueueCounts};
use crate::base::account::Account;
use crate::base::encoding;
use crate::base::id::{QueueId, Revision, SubscriptionId, TopicId};
use crate::messaging::decision::Decisions;
use crate::time::Timestamp;

/// Corrects the deliveries of retained events, each atomically. The proposal's payloads are the
/// changed forms, in event order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CorrectEvents {
    /// The topic that retains them.
    pub topic: TopicId,
    /// The revision of the catalog that the plans were made against.
    pub revision: Revision,
    /// The last revision that affects the plans.
    pub since: Revision,
    /// The destinations in other groups.
    pub elsewhere: RemoteTargets,
    /// The events, oldest first.
    #[serde(with = "encoding::list")]
    pub events: Vec<EventCorrection>,
    /// Set from [`Feature::Repairs`](crate::Feature) on: delays then count from each event's
    /// acceptance, and these FIFO queues are put in order at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orders: Option<Vec<RestoreOrder>>,
    /// The further parts of the new records, each with the sequence of its event. A resend keeps
    /// the parts that cursors and redrives have added. Needs `orders`, and
    /// [`Feature::History`](crate::Feature).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<(u64, Decisions)>,
}

/// Puts the corrections that were just appended to a FIFO queue before the later messages of their
/// keys, by appending those again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrder {
    /// The queue or partition.
    pub queue: QueueId,
    /// The topic that retains the corrected events.
    pub topic: TopicId,
    /// The sequence of each of them, and when it was accepted.
    pub events: Vec<(u64, Timestamp)>,
    /// The entries of their keys, from the first that must follow a correction.
    pub later: Vec<u64>,
    /// The first entry that `later` does not cover. The corrections are behind it.
    pub unread_from: u64,
    /// Whether the corrections are resent, and so precede the waiting messages of their own events.
    /// Needs [`Feature::History`](crate::Feature).
    pub is_resend: bool,
}

/// The correction of one event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventCorrection {
    /// Its sequence in the topic.
    pub sequence: u64,
    /// The record that the topic must still have, so that no correction is made twice.
    pub expected: Vec<Decisions>,
    /// The record that replaces it.
    pub record: Decisions,
    /// The number of its payloads in the proposal.
    pub payloads: u32,
    /// The missing messages. Payload 0 is the retained event.
    #[serde(with = "encoding::list")]
    pub deliveries: Vec<Delivery>,
    /// For each delivery, the entry that gets its sequence, counted over all parts of the record.
    pub entries: Vec<usize>,
    /// The wrong messages in this group. All must still be waiting.
    pub retracted: Vec<(QueueId, u64)>,
    /// Wrong messages in other groups, whose capacity the deliveries may use.
    pub replaced: Vec<(QueueId, u64)>,
    /// Its places in parked lists of this group.
    pub unparked: Vec<(SubscriptionId, u64)>,
    /// The deliveries that take the place of a wrong message in a FIFO queue: the index of each,
    /// and the sequence of that message. Needs [`Feature::Repairs`](crate::Feature).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub in_place: Vec<(usize, u64)>,
}

/// Deletes a wrong message unless it is leased, for a redo in another group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retract {
    /// The queue or partition.
    pub queue: QueueId,
    /// The entry.
    pub sequence: u64,
}

/// Keeps consumers from a queue for a moment, while a redo in another group replaces its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Withhold {
    /// The queue or partition.
    pub queue: QueueId,
    /// After this long, it ends by itself. 0 ends it now.
    pub ms: u64,
}

/// What a step of a redo has done, for its change and the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedoNote {
    /// The caller.
    pub actor: Actor,
    /// The account of the topics.
    pub account: Account,
    /// The number of the change, if the redo has one.
    pub change: Option<u64>,
    /// The resource of the audit record; `None` for a caller who is not recorded.
    pub audited: Option<String>,
    /// The counts, with the names that the account uses.
    pub queues: Vec<QueueCounts>,
    /// Whether it is a step of a resend. Needs [`Feature::History`](crate::Feature).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_resend: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::row;
    use crate::{Batch, Command, Proposal};

    fn command(in_place: Vec<(usize, u64)>, orders: Option<Vec<RestoreOrder>>) -> CorrectEvents {
        let event = EventCorrection {
            sequence: 4,
            retracted: vec![(QueueId(5), 6)],
            unparked: vec![(SubscriptionId(7), 8)],
            in_place,
            ..EventCorrection::default()
        };
        CorrectEvents {
            topic: TopicId(1),
            revision: Revision(3),
            since: Revision(2),
            elsewhere: RemoteTargets::default(),
            events: vec![event.clone(), event],
            orders,
            later: Vec::new(),
        }
    }

    #[test]
    fn corrections_without_places_and_orders_have_the_bytes_of_format_6() {
        let empty_record = [0; 6];
        let event = [
            &[18, 4, 0][..],
            &empty_record,
            &[0, 0, 0, 1, 5, 6, 0, 1, 7, 8],
        ]
        .concat();
        let bytes = [&[44, 1, 3, 2, 0, 0, 2][..], &event, &event].concat();

        let command = command(vec![], None);
        assert_eq!(row::encode(&command), bytes);
        assert_eq!(row::decode("a command", &bytes).ok(), Some(command));
    }

    #[test]
    fn places_and_orders_come_back_from_a_batch_even_if_no_queue_is_ordered() {
        let order = RestoreOrder {
            queue: QueueId(5),
            topic: TopicId(1),
            events: vec![(4, Timestamp(900))],
            later: vec![6, 300],
            unread_from: 301,
            is_resend: true,
        };
        let mut commands = Vec::new();
        for orders in [None, Some(vec![]), Some(vec![order])] {
            for in_place in [vec![], vec![(0, 6), (2, 300)]] {
                commands.push(Command::from(command(in_place, orders.clone())));
            }
        }

        let proposals = Vec::from_iter(commands.iter().cloned().map(Proposal::bare));
        let body = Batch::encode(Timestamp(1), &proposals);
        let (batch, _) = Batch::decode(&body).expect("it was just encoded");
        let decoded = batch.items.into_iter().map(|item| item.command);
        assert_eq!(Vec::from_iter(decoded), commands);
    }
}
