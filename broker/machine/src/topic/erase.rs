//! Erases retained events. Each keeps its position, since cursors and origins count by it.

use millrace_model::log::query::EventState;
use millrace_model::{Fault, Tables, TopicId, limit};

use super::Topics;
use super::read::{NumberedRow, position};
use crate::storage::keys;

impl Topics {
    /// Erases those of these events that the topic retains, and returns their number.
    pub(crate) fn erase(
        &mut self,
        tables: &mut dyn Tables,
        id: TopicId,
        sequences: &[u64],
    ) -> Result<u64, Fault> {
        self.write_pending(tables);

        let mut count = 0;
        let mut sequences = sequences.iter().copied().peekable();
        while let Some(sequence) = sequences.next() {
            let Some(NumberedRow { first, mut row }) = self.read_row(tables, id, sequence)? else {
                continue;
            };
            let last = first + row.len() - 1;
            let mut positions = vec![position(first, sequence)];
            while let Some(next) = sequences.next_if(|next| (sequence..=last).contains(next)) {
                positions.push(position(first, next));
            }
            positions.sort_unstable();

            let topic = self.topics.edit(id);
            for payload in row.erase(&positions) {
                tables.release(payload, 1);
                topic.bytes -= u64::from(payload.len);
                count += 1;
            }
            topic.last_erased = topic.last_erased.max(Some(last));
            tables.put(&keys::retained(id, last), row.encode());
        }
        Ok(count)
    }

    /// Returns the state of each event, up to a page. Reads rows only where one may be erased.
    pub(crate) fn event_states(
        &self,
        tables: &dyn Tables,
        id: TopicId,
        sequences: &[u64],
    ) -> Result<Vec<EventState>, Fault> {
        let topic = self.topics.get(id).cloned().unwrap_or_default();

        let mut states = Vec::new();
        let mut cached: Option<NumberedRow> = None;
        for &sequence in sequences.iter().take(limit::PAGE_ITEMS_MAX as usize) {
            if !(topic.first..=topic.last).contains(&sequence) {
                states.push(EventState::Dropped);
                continue;
            }
            if topic.last_erased.is_none_or(|last| sequence > last) {
                states.push(EventState::Retained);
                continue;
            }

            let has_event = |NumberedRow { first, row }: &NumberedRow| {
                (*first..first + row.len()).contains(&sequence)
            };
            if !cached.as_ref().is_some_and(has_event) {
                cached = self.read_row(tables, id, sequence)?;
            }
            let NumberedRow { first, row } = cached.as_ref().expect("the event is retained");
            states.push(if row.is_erased(position(*first, sequence)) {
                EventState::Erased
            } else {
                EventState::Retained
            });
        }
        Ok(states)
    }
}
