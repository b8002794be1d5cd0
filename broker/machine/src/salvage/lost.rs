//! Removes the queue entries whose payloads a damaged disk has lost.
//!
//! The report calls queue entries *messages*, and all other rows with a payload *events*.

use std::collections::BTreeMap;

use millrace_model::messaging::exit::Exit;
use millrace_model::{Fault, PayloadRef, QueueId, Tables};

use super::Discrepancy;
use crate::Machine;
use crate::references::references;
use crate::storage::keys;
use crate::storage::scan::each_row;

impl Machine<dyn Tables> {
    /// Deletes and reports the queue entries whose payload `is_lost`. Retained, parked and acked
    /// events are only counted, because their sequences must have no gaps. No queue may be moving.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn drop_lost(
        &mut self,
        is_lost: &dyn Fn(PayloadRef) -> bool,
    ) -> Result<Vec<Discrepancy>, Fault> {
        let mut lost_entries = BTreeMap::<QueueId, Vec<u64>>::new();
        let mut event_count = 0;
        each_row(&self.tables, keys::FIRST, keys::END, |key, value| {
            references(key, value, &mut |payload| {
                if !is_lost(payload) {
                    return;
                }
                // The key of an entry consists of a tag, the id of its queue and its sequence.
                let tag = key[0];
                match (tag, keys::number(key), keys::sequence(key)) {
                    (keys::ENTRY, Some(id), Some(sequence)) => {
                        lost_entries.entry(QueueId(id)).or_default().push(sequence);
                    }
                    _ => event_count += 1,
                }
            })
        })?;

        let state_before = self.state.clone();
        let mut findings = Vec::new();
        for (id, sequences) in lost_entries {
            let Some(queue) = self.queues.edit(id) else {
                continue;
            };
            let mut count = 0;
            for sequence in sequences {
                let even_if_leased = true;
                let deletion =
                    queue.cancel(&mut self.tables, sequence, even_if_leased, Exit::Deleted)?;
                // An entry that is gone, or whose deletion is refused, is not reported.
                if deletion == Ok(true) {
                    count += 1;
                }
            }
            let name = &queue.rules().name;
            if count > 0 {
                findings.push(Discrepancy {
                    code: "messages_damaged",
                    count,
                    text: format!("Queue {name} has lost {count} damaged messages."),
                });
            }
        }
        self.finish(&state_before)?;

        if event_count > 0 {
            findings.push(Discrepancy {
                code: "events_damaged",
                count: event_count,
                text: format!(
                    "{event_count} retained, parked or rewindable events in group {} are damaged. \
                     Events of the type `lost` stand in for them.",
                    self.group
                ),
            });
        }
        Ok(findings)
    }
}
