//! Counts what would expire if the group ran at a given time.

use std::collections::BTreeMap;

use millrace_model::log::query::EventsWanted;
use millrace_model::{Fault, QueueId, Tables, Timestamp, TopicId};

use crate::Machine;

impl Machine<dyn Tables> {
    /// Counts the messages of each queue whose retention or expiry time has passed at `at`. Reads
    /// all entries.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn overdue_messages(&self, at: Timestamp) -> Result<BTreeMap<QueueId, u64>, Fault> {
        let mut counts = BTreeMap::new();
        for (id, queue) in self.queues.iter() {
            counts.insert(id, queue.count_overdue(&self.tables, at)?);
        }
        for (id, departed) in self.moves.outgoing() {
            if let Some(queue) = &departed.frozen {
                counts.insert(*id, queue.count_overdue(&self.tables, at)?);
            }
        }
        counts.retain(|_, count| *count > 0);
        Ok(counts)
    }

    /// Counts a topic's retained events that were accepted before `time`.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn retained_before(&self, topic: TopicId, time: Timestamp) -> Result<u64, Fault> {
        let page = self
            .topics
            .page(&self.tables, topic, EventsWanted::Since(time), 1)?;
        let end = page
            .events
            .first()
            .map_or(page.last + 1, |event| event.sequence);
        Ok(end.saturating_sub(page.first))
    }
}
