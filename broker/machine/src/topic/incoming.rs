//! Stores the retained events of a topic that is moving to this group. They arrive newest first, so
//! the topic never has a gap, and retention keeps working during the move.

use millrace_model::base::row;
use millrace_model::{Fault, PayloadRef, Tables, Timestamp, TopicId};

use super::{EventRow, Topic, Topics};
use crate::storage::keys;
use crate::storage::records::Record;

impl Topics {
    /// Creates an empty topic that continues the sequences of the topic in the source group.
    pub(crate) fn continue_topic(
        &mut self,
        id: TopicId,
        encoded_topic: &[u8],
    ) -> Result<(), Fault> {
        let topic: Topic = row::decode(Topic::NAME, encoded_topic)?;
        *self.topics.edit(id) = Topic {
            first: topic.last + 1,
            bytes: 0,
            ..topic
        };
        Ok(())
    }

    /// Adds a row before the first retained event. `last` is the sequence of the row's last event.
    /// Returns `false` if the topic needs no older events.
    pub(crate) fn prepend(
        &mut self,
        tables: &mut dyn Tables,
        id: TopicId,
        last: u64,
        mut row: EventRow,
        payloads: &[PayloadRef],
        move_began_at: Timestamp,
    ) -> bool {
        let topic = self.topics.edit(id);
        // A gap means that retention has already dropped events that are newer than this row.
        let leaves_gap = topic.first != last + 1;
        let is_retention_off = topic.retention.bytes == 0;
        if leaves_gap || is_retention_off {
            return false;
        }

        row.relocate(payloads);
        // The source's clock may be ahead, and no row may be newer than the events published here.
        row.at = row.at.min(move_began_at);
        tables.insert(&keys::retained(id, last), row.encode());
        for payload in payloads {
            tables.retain(*payload, 1);
        }

        topic.first -= row.len();
        topic.bytes += row.bytes();
        topic.oldest = row.at;
        true
    }
}
