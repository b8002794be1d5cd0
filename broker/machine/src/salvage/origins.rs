//! Clears the origins that name lost events. New events will get their sequences, and an erasure or
//! a redo of these must not take the old messages for theirs.

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::{Catalog, Fault, Origin};

use super::Salvage;
use crate::messaging::parked::ParkedRow;
use crate::queue::{AckedEntry, Entry};
use crate::storage::keys;
use crate::storage::scan::each_tagged;

impl Salvage<'_> {
    /// Must be the last step, since it changes rows and not the queues' caches.
    pub(super) fn forget_lost_origins(&mut self, catalog: &Catalog) -> Result<(), Fault> {
        let mut last_sequences = BTreeMap::new();
        for route in catalog.topics.values() {
            let topic = &route.topic;
            let last = self.machine(topic.group).topics.last(topic.id);
            last_sequences.insert(topic.id, last);
        }
        let is_lost = |origin: &mut Origin| {
            let last = last_sequences.get(&origin.topic);
            last.is_some_and(|last| origin.sequence > *last)
        };

        for group in self.data_groups() {
            self.step(group, |machine| {
                let mut changed = Vec::new();
                for kind in [keys::ENTRY, keys::ACKED, keys::PARKED] {
                    each_tagged(&machine.tables, kind, |key, value| {
                        let cleared = without_lost_origin(kind, value, is_lost)?;
                        changed.extend(cleared.map(|value| (key.to_vec(), value)));
                        Ok(())
                    })?;
                }

                for (key, value) in changed {
                    machine.tables.put(&key, value);
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}

/// Returns the new value of a message's row, if its origin is lost.
fn without_lost_origin(
    kind: u8,
    value: &[u8],
    is_lost: impl Fn(&mut Origin) -> bool,
) -> Result<Option<Vec<u8>>, Fault> {
    Ok(match kind {
        keys::ENTRY => {
            let mut entry = Entry::decode(value)?;
            entry.origin.take_if(is_lost).map(|_| entry.encode())
        }
        keys::ACKED => {
            let mut acked = AckedEntry::decode(value)?;
            acked
                .marks
                .origin
                .take_if(is_lost)
                .map(|_| row::encode(&acked))
        }
        _ => {
            let mut parked = ParkedRow::decode(value)?;
            let lost = parked.retained_elsewhere.take_if(is_lost);
            lost.map(|_| row::encode(&parked))
        }
    })
}
