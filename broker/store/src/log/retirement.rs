//! Retires all segments that exist at some moment, so that a scrub can get rid of their bytes.
//!
//! A *retired* segment is left like a damaged one (`damage`), and its file is deleted instead of
//! reused. A reused file keeps its old bytes behind its last record, so the spares must be replaced
//! before the first clean segment begins. Nothing of this survives a restart.

use std::path::{Path, PathBuf};

use millrace_model::GroupId;

use crate::disk;
use crate::fault::IoFault;
use crate::log::op::Action;
use crate::log::segment::{create_zeroed, parse_live_name, sync_dir};
use crate::log::state::{Retirement, State};
use crate::log::{GroupLog, Log, LogError, SegmentId};

/// The name of a spare's replacement while it is zeroed. A start deletes it.
const REPLACEMENT: &str = "scrub.new";

impl State {
    /// Returns whether the file of `segment` must not be reused.
    pub(crate) fn is_retired(&self, segment: SegmentId) -> bool {
        self.retirement
            .is_some_and(|retirement| retirement.last.is_none_or(|last| segment <= last))
    }
}

impl Log {
    /// Stops the reuse of segments, and replaces each spare with a zeroed file. Blocks.
    pub(crate) fn replace_spares(&self) -> Result<(), LogError> {
        let shared = self.shared();
        let mut state = shared.lock();
        state.retirement = Some(Retirement {
            last: None,
            is_due: false,
        });
        let spares = Vec::from_iter(
            state
                .free
                .iter()
                .map(|spare| (spare.path.clone(), spare.size)),
        );
        drop(state);

        for (path, size) in spares {
            self.replace_spare(&path, size)?;
        }
        Ok(())
    }

    /// Swaps the file under the spare's name, so that the writer never lacks a spare.
    fn replace_spare(&self, path: &Path, size: u32) -> Result<(), LogError> {
        let shared = self.shared();
        if shared.lock().closing {
            return Err(LogError::Closed);
        }
        let replacement = shared.dir.join(REPLACEMENT);
        create_zeroed(&replacement, size, || false)?;

        let state = shared.lock();
        if state.free.iter().any(|spare| spare.path == path) {
            disk::rename(&replacement, path).map_err(IoFault::at("replace", path))?;
        } else {
            drop(state);
            disk::remove_file(&replacement).map_err(IoFault::at("remove", &replacement))?;
        }
        Ok(())
    }

    /// After [`Log::replace_spares`]: retires the active segment and all before it. Returns whether
    /// a later segment has begun. Until then, the call must be repeated.
    pub(crate) fn retire_segments(&self) -> bool {
        let shared = self.shared();
        let mut state = shared.lock();
        let active = state.segments.keys().next_back().copied();
        // The writer may have taken a spare before it was replaced, and not yet begun its segment.
        let is_settled = state.in_transition == 0;

        let Some(retirement) = &mut state.retirement else {
            return false;
        };
        if is_settled && retirement.last.is_none() {
            retirement.last = active;
        }
        let Some(last) = retirement.last else {
            return false;
        };
        if active > Some(last) {
            return true;
        }

        // On a full disk, the last spare is kept for acks.
        if !state.free.is_empty() && !shared.space().full {
            state.submit(GroupId::CATALOG, Action::EndSegment(last), 0, None);
            shared.work.notify_all();
        }
        false
    }

    /// Makes the groups purge their entries in the retired segments.
    pub(crate) fn purge_retired_segments(&self) {
        if let Some(retirement) = &mut self.shared().lock().retirement {
            retirement.is_due = true;
        }
    }

    /// Returns the retired segments that only payloads keep alive, in order.
    pub(crate) fn retired_with_payloads(&self) -> Vec<SegmentId> {
        let retained = self.retained_for_payloads();
        let state = self.shared().lock();
        let ids = retained.into_iter().map(|(id, _)| id);
        ids.filter(|id| state.is_retired(*id)).collect()
    }

    /// Returns the file of a retired segment, or `None` once all of them are durably deleted.
    pub(crate) fn retired_file(&self) -> Result<Option<PathBuf>, IoFault> {
        let shared = self.shared();
        // A reader may have held a segment when it became recyclable.
        shared.check_recyclable();

        let listing_failed = || IoFault::at("list", &shared.dir);
        for entry in disk::read_dir(&shared.dir).map_err(listing_failed())? {
            let entry = entry.map_err(listing_failed())?;
            let id = parse_live_name(&entry.file_name().to_string_lossy());
            if id.is_some_and(|id| shared.lock().is_retired(id)) {
                return Ok(Some(entry.path()));
            }
        }
        sync_dir(&shared.dir)?;
        Ok(None)
    }

    /// Lets the log reuse all segments again.
    pub(crate) fn end_retirement(&self) {
        self.shared().lock().retirement = None;
    }
}

impl GroupLog {
    /// Returns the index up to which the group must purge, to release all retired segments. It can
    /// be beyond the last entry, if the entries there were truncated.
    pub fn last_in_retired_segments(&self) -> Option<u64> {
        let state = self.shared.lock();
        let last = state.retirement?.last?;
        let retired = state.segments.range(..=last).map(|(id, _)| *id).collect();
        state
            .groups
            .get(&self.group)?
            .retention
            .last_index_in(&retired)
    }

    /// Returns the index up to which the group must purge now, for a repair or a scrub.
    pub fn last_to_purge(&self) -> Option<u64> {
        let retirement = self.shared.lock().retirement;
        let last_damaged = self.last_in_damaged_segments();
        if retirement.is_some_and(|retirement| retirement.is_due) {
            return last_damaged.max(self.last_in_retired_segments());
        }
        last_damaged
    }
}
