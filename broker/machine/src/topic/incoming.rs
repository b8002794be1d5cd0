//! The retained events of a topic that moves here. They arrive newest first, so the topic never
//! has a gap, and retention works throughout.

use millrace_model::base::row;
use millrace_model::{Fault, PayloadRef, Tables, Timestamp, TopicId};

use super::{EventRow, Topic, Topics};
use crate::storage::keys;
use crate::storage::records::Record;

impl Topics {
    /// Creates an empty topic that continues the sequences of `value`, the topic's row in the
    /// source.
    pub(crate) fn continue_topic(&mut self, id: TopicId, value: &[u8]) -> Result<(), Fault> {
        let topic: Topic = row::decode(Topic::NAME, value)?;
        *self.topics.touch(id) = Topic {
            first: topic.last + 1,
            bytes: 0,
            ..topic
        };
        Ok(())
    }

    /// Adds the row that ends with the event `last`. Returns `false` if retention has passed it.
    pub(crate) fn prepend(
        &mut self,
        tables: &mut dyn Tables,
        id: TopicId,
        last: u64,
        mut row: EventRow,
        payloads: &[PayloadRef],
        latest: Timestamp,
    ) -> bool {
        let topic = self.topics.touch(id);
        if topic.first != last + 1 || topic.retention.bytes == 0 {
            return false;
        }
        row.relocate(payloads);
        row.at = row.at.min(latest);
        tables.insert(&keys::retained(id, last), row.encode());
        payloads.iter().for_each(|it| tables.retain(*it, 1));
        topic.first -= row.len();
        topic.bytes += row.bytes();
        topic.oldest = row.at;
        true
    }
}
