//! Removes the messages whose events a damaged disk has lost.

use std::collections::BTreeMap;

use millrace_model::{Fault, PayloadRef, QueueId, Tables};

use super::Discrepancy;
use crate::Machine;
use crate::references::references;
use crate::storage::keys;
use crate::storage::scan::each_row;

impl Machine<dyn Tables> {
    /// Deletes the messages for which `is_lost` holds, and reports them. Retained, parked and acked
    /// events are only counted, because their sequences must have no gaps. No queue may be moving.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn drop_lost(
        &mut self,
        is_lost: &dyn Fn(PayloadRef) -> bool,
    ) -> Result<Vec<Discrepancy>, Fault> {
        let mut messages = BTreeMap::<QueueId, Vec<u64>>::new();
        let mut event_count = 0;
        each_row(&self.tables, keys::FIRST, keys::END, |key, value| {
            references(key, value, &mut |payload| {
                if !is_lost(payload) {
                    return;
                }
                match (key[0], keys::number(key), keys::sequence(key)) {
                    (keys::ENTRY, Some(id), Some(sequence)) => {
                        messages.entry(QueueId(id)).or_default().push(sequence);
                    }
                    _ => event_count += 1,
                }
            })
        })?;
        let (before, mut findings) = (self.state.clone(), Vec::new());
        for (id, sequences) in messages {
            let Some(queue) = self.queues.touch(id) else {
                continue;
            };
            let mut count = 0;
            for sequence in sequences {
                let was_deleted = queue.cancel(&mut self.tables, sequence, true)? == Ok(true);
                count += u64::from(was_deleted);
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
        self.finish(&before)?;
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
