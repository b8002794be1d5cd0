//! [`FrozenRows`]: a group's rows at an exact point between two writes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use millrace_model::Fault;
use millrace_model::tables::Row;

use crate::kv::Snapshot;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::overlay::Overlay;
use crate::tables::rows;
use crate::tables::state::{FrozenOverlay, State};
use crate::tables::store::StoreInner;

/// The state machine's rows at one moment. Unlike a [`TableSnapshot`](super::TableSnapshot), it
/// waits for no flush, so the owner can take it at a log entry of its choice. While it exists,
/// fjall retains overwritten data, and the database stays open.
pub struct FrozenRows {
    active: Overlay,
    in_flight: Option<Arc<FrozenOverlay>>,
    stored: Snapshot,
    keyspaces: Keyspaces,
    store: Arc<StoreInner>,
}

impl FrozenRows {
    /// It does not matter whether fjall already has the rows in flight, since they take precedence.
    pub(crate) fn take(store: &Arc<StoreInner>, state: &State) -> Self {
        Self {
            active: state.active.clone(),
            in_flight: state.in_flight.clone(),
            stored: store.db.snapshot(),
            keyspaces: state.keyspaces.clone(),
            store: Arc::clone(store),
        }
    }

    /// Returns the rows in key order, without system rows and node-local ones. Blocks on the disk.
    pub fn into_rows(self) -> impl Iterator<Item = Result<Row, Fault>> + Send + use<> {
        let older = self.in_flight.iter().flat_map(|frozen| frozen.rows.iter());
        let mut changes = BTreeMap::new();
        for (key, slot) in older.chain(self.active.iter()) {
            changes.insert(key.to_vec(), slot.value().cloned());
        }

        let mut changes = changes.split_off(rows::FIRST).into_iter().peekable();
        let mut stored = self.keyspaces.rows_at(&self.stored).peekable();
        let kept_open = (self.stored, self.store);
        std::iter::from_fn(move || {
            let _ = &kept_open;
            loop {
                let change = changes.next_if(|(changed_key, _)| match stored.peek() {
                    Some(Ok((stored_key, _))) => changed_key <= stored_key,
                    Some(Err(_)) => false,
                    None => true,
                });
                let Some((key, value)) = change else {
                    return stored.next();
                };

                stored.next_if(|row| row.as_ref().is_ok_and(|(stored_key, _)| *stored_key == key));
                if let Some(value) = value {
                    return Some(Ok((key, value)));
                }
            }
        })
    }
}

impl fmt::Debug for FrozenRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrozenRows").finish_non_exhaustive()
    }
}
