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
    /// events stay, since others are numbered by them. No queue may be moving.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    pub fn drop_lost(
        &mut self,
        is_lost: &dyn Fn(PayloadRef) -> bool,
    ) -> Result<Vec<Discrepancy>, Fault> {
        let (mut messages, mut others) = (BTreeMap::<QueueId, Vec<u64>>::new(), 0);
        each_row(&self.tables, keys::FIRST, keys::END, |key, value| {
            let entry = keys::number(key)
                .zip(keys::sequence(key))
                .filter(|_| key[0] == keys::ENTRY);
            references(key, value, &mut |place| match entry {
                _ if !is_lost(place) => {}
                Some((id, sequence)) => messages.entry(QueueId(id)).or_default().push(sequence),
                None => others += 1,
            })
        })?;
        let (before, mut findings) = (self.state.clone(), Vec::new());
        for (id, sequences) in messages {
            let Some(queue) = self.queues.touch(id) else {
                continue;
            };
            let mut count = 0;
            for sequence in sequences {
                count += u64::from(queue.cancel(&mut self.tables, sequence, true)? == Ok(true));
            }
            let name = &queue.rules().name;
            findings.extend((count > 0).then(|| Discrepancy {
                code: "messages_damaged",
                count,
                text: format!("Queue {name} has lost {count} damaged messages."),
            }));
        }
        self.finish(&before)?;
        findings.extend((others > 0).then(|| Discrepancy {
            code: "events_damaged",
            count: others,
            text: format!(
                "{others} retained, parked or rewindable events in group {} are damaged. Events of \
                 the type `lost` stand in for them.",
                self.group
            ),
        }));
        Ok(findings)
    }
}
