//! Keeps track of the segments in which a read or a verification has found damage.
//!
//! Such a segment is never rewritten. It is ended, its entries are purged and its payloads are
//! moved out ([`crate::spill`]), after which it is recycled like any other.

use std::collections::BTreeSet;

use millrace_model::GroupId;

use crate::fault::Damage;
use crate::log::op::Action;
use crate::log::segment::SegmentFile;
use crate::log::shared::Shared;
use crate::log::{GroupLog, Log, LogError, SegmentId};

/// A damaged segment that has entries of a group.
#[derive(Debug)]
pub(crate) struct DamagedSegment {
    pub(crate) id: SegmentId,
    /// The first damage that was found in it.
    pub(crate) damage: Damage,
    /// The index of the group's last entry in it.
    pub(crate) last_index: u64,
    /// Whether the group needs it for nothing but payloads, and will write no more to it.
    pub(crate) is_purged: bool,
}

impl Shared {
    /// Records that the record at `offset` could not be read. An unreadable sector is damage too.
    pub(crate) fn record_damage(
        &self,
        file: &SegmentFile,
        offset: u32,
        error: LogError,
    ) -> LogError {
        let damage = match error {
            LogError::Damage(damage) => damage,
            LogError::Io(fault) => Damage::new(&file.path, offset.into(), fault.source.to_string()),
            other => return other,
        };

        let mut state = self.lock();
        state
            .damaged
            .entry(file.id)
            .or_insert_with(|| damage.clone());
        damage.into()
    }
}

impl Log {
    /// Returns the first known damage in the live segments.
    pub fn damage(&self) -> Option<Damage> {
        self.shared().lock().damaged.values().next().cloned()
    }

    /// Starts a new segment if the active one is damaged, unless that would use up the space that
    /// is kept for acks.
    pub fn leave_damaged_segment(&self) {
        let shared = self.shared();
        let mut state = shared.lock();
        let Some(&active) = state.segments.keys().next_back() else {
            return;
        };

        if state.damaged.contains_key(&active) && !shared.space().full {
            state.submit(GroupId::CATALOG, Action::EndSegment(active), 0, None);
            shared.work.notify_all();
        }
    }
}

impl GroupLog {
    /// Returns the index up to which the group must purge, to release all damaged segments.
    pub fn last_in_damaged_segments(&self) -> Option<u64> {
        let segments = self.damaged_segments();
        segments.iter().map(|segment| segment.last_index).max()
    }

    pub(crate) fn damaged_segments(&self) -> Vec<DamagedSegment> {
        let state = self.shared.lock();
        let Some(group) = state.groups.get(&self.group) else {
            return Vec::new();
        };
        let active = state.segments.keys().next_back();

        let mut segments = Vec::new();
        for (id, damage) in &state.damaged {
            let runs = group.index.runs_in(&BTreeSet::from([*id]));
            if let Some(last_run) = runs.last() {
                segments.push(DamagedSegment {
                    id: *id,
                    damage: damage.clone(),
                    last_index: last_run.last,
                    is_purged: active != Some(id) && group.is_purged(last_run.last),
                });
            }
        }
        segments
    }
}
