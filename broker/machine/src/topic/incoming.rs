//! The retained events of a topic that moves here. They arrive newest first, so the topic never
//! has a gap, and retention works throughout.

use millrace_model::base::row;
use millrace_model::{Fault, PayloadRef, Tables, Timestamp, TopicId};

use super::{Kept, Topic, Topics};
use crate::storage::keys;
use crate::storage::records::Record;

impl Topics {
    /// Continues the topic that another group has stored as `value`, without its events so far.
    pub(crate) fn continue_topic(&mut self, id: TopicId, value: &[u8]) -> Result<(), Fault> {
        let topic: Topic = row::decode(Topic::NAME, value)?;
        *self.topics.touch(id) = Topic {
            first: topic.last + 1,
            bytes: 0,
            ..topic
        };
        Ok(())
    }

    /// Adds the row that ends with the event `last`. False if retention has already passed it.
    pub(crate) fn prepend(
        &mut self,
        tables: &mut dyn Tables,
        (id, last): (TopicId, u64),
        (mut row, places): (Kept, &[PayloadRef]),
        latest: Timestamp,
    ) -> bool {
        let topic = self.topics.touch(id);
        if topic.first != last + 1 || topic.retention.bytes == 0 {
            return false;
        }
        row.relocate(places);
        row.at = row.at.min(latest);
        tables.insert(&keys::kept(id, last), row.encode());
        places.iter().for_each(|it| tables.retain(*it, 1));
        topic.first -= row.len();
        topic.bytes += row.bytes();
        topic.oldest = row.at;
        true
    }
}
