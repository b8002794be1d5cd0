//! A *scrub* replaces every file of the log and the tables, and so removes all bytes that were
//! deleted before it began. It decides nothing about rows: it only moves what they refer to.
//!
//! Each [`Step`] is short or is one compaction, and leaves the store as a spill or a repair could
//! leave it. Nothing of a scrub is stored, so after a crash it starts from the beginning.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use millrace_model::{Fault, GroupId, PayloadRef};

use crate::clock::Instant;
use crate::log::Log;
use crate::spill::Spiller;
use crate::spill::round::scrub::{SLICE_BYTES, empty_segment, rewrite_slice};
use crate::spill::row_map::RowMap;
use crate::spill::spiller::DELETED_BYTES_MAX_IF_SHORT;
use crate::tables::TableHandle;
use crate::tables::journal_repair::FILL_BYTES;

const CONTEXT: &str = "scrub";

/// A scrub in progress. A node must have only one at a time. Dropping it abandons it.
pub struct Scrub {
    log: Arc<Log>,
    steps: VecDeque<Step>,
    /// The tables for which the steps were planned, by their generations.
    planned_for: Option<BTreeMap<GroupId, u64>>,
    /// Snapshots from before this sequence number of fjall must be closed.
    mark: u64,
    /// The files of the tables that must be gone at the end.
    old_files: Vec<PathBuf>,
    row_maps: BTreeMap<GroupId, RowMap>,
}

/// The result of a step.
#[derive(Debug, PartialEq, Eq)]
pub enum ScrubProgress {
    /// The next step can follow.
    Advanced,
    /// The step must be repeated later, for this reason.
    Waiting(String),
    /// The log's segments are retired, and nothing has been copied. The next step makes the groups
    /// purge them.
    Retired,
    /// No file from before the scrub is left.
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    ReplaceSpares,
    RetireSegments,
    /// Writes all commits to fjall, and takes a mark after them.
    Mark,
    /// Waits for the snapshots before the mark.
    PassMark,
    /// Flushes the memtables too.
    ReplaceJournals,
    ListFiles,
    CompactRows(GroupId),
    /// Afterwards no key leads to a deleted payload, so no later compaction copies one.
    DropDeletedKeys(GroupId),
    /// Copies a slice of the spilled payloads, beyond this one.
    RewritePayloads(GroupId, Option<PayloadRef>),
    CompactPayloads(GroupId),
    /// Spills from one retired segment, until all are deleted.
    EmptySegments,
    CheckFiles,
}

impl Scrub {
    /// Prepares a scrub, which [`Spiller::scrub`] then runs.
    pub fn new(log: Arc<Log>) -> Self {
        Self {
            log,
            steps: VecDeque::from([Step::ReplaceSpares, Step::RetireSegments]),
            planned_for: None,
            mark: 0,
            old_files: Vec::new(),
            row_maps: BTreeMap::new(),
        }
    }

    /// Plans the steps after the retirement. The segments come last, so that their payloads are
    /// copied only once, and the groups have time to purge.
    fn plan(&mut self, generations: BTreeMap<GroupId, u64>) {
        let groups = || generations.keys().copied();
        let mut steps = vec![Step::Mark, Step::PassMark];
        steps.extend([Step::ReplaceJournals, Step::ListFiles]);
        for group in groups() {
            steps.extend([Step::CompactRows(group), Step::DropDeletedKeys(group)]);
            steps.push(Step::RewritePayloads(group, None));
        }

        // One compaction finds the replaced values dead, and the next drops their files.
        steps.extend([Step::Mark, Step::PassMark]);
        steps.extend(groups().flat_map(|group| [Step::CompactPayloads(group); 2]));
        steps.extend([Step::Mark, Step::PassMark]);
        steps.extend([Step::EmptySegments, Step::CheckFiles]);

        self.steps = steps.into();
        self.planned_for = Some(generations);
        self.old_files.clear();
        self.row_maps.clear();
    }
}

impl Drop for Scrub {
    fn drop(&mut self) {
        self.log.end_retirement();
    }
}

impl fmt::Debug for Scrub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scrub")
            .field("next", &self.steps.front())
            .finish_non_exhaustive()
    }
}

impl Spiller {
    /// Takes the next step of `scrub`. Blocks.
    ///
    /// # Errors
    /// The disk lacks space, a file is damaged, or as [`Spiller::round`]. The step can be repeated.
    pub fn scrub(&mut self, scrub: &mut Scrub) -> Result<ScrubProgress, Fault> {
        let is_retiring = matches!(
            scrub.steps.front(),
            Some(Step::ReplaceSpares | Step::RetireSegments)
        );
        if !is_retiring {
            self.log.purge_retired_segments();
            // A snapshot or a new replica brings files that the plan does not know.
            let generations = self.intact_generations()?;
            if scrub.planned_for.as_ref() != Some(&generations) {
                scrub.plan(generations);
            }
        }

        let Some(step) = scrub.steps.pop_front() else {
            return Ok(ScrubProgress::Done);
        };
        let began = Instant::now();
        let result = self.take_step(scrub, step);
        tracing::debug!(?step, ?result, took = ?began.elapsed(), "took a step of the scrub");
        if matches!(result, Err(_) | Ok(ScrubProgress::Waiting(_))) {
            scrub.steps.push_front(step);
        }
        result
    }

    fn take_step(&mut self, scrub: &mut Scrub, step: Step) -> Result<ScrubProgress, Fault> {
        let waiting = |reason: &str| Ok(ScrubProgress::Waiting(reason.to_owned()));
        // The journals, marks and folders belong to all groups, so any handle reaches them.
        let store = self.groups.first().ok_or_else(closed)?;

        match step {
            Step::ReplaceSpares => {
                self.require_space(self.log.segment_bytes())?;
                let replaced = self.log.replace_spares();
                replaced.map_err(|error| Fault::new(CONTEXT, error))?;
            }
            Step::RetireSegments if self.log.retire_segments() => {
                return Ok(ScrubProgress::Retired);
            }
            Step::RetireSegments => return waiting("the log has no space for a new segment"),
            Step::Mark => {
                for tables in &self.groups {
                    if tables.is_staging()? {
                        return waiting("it is receiving a snapshot");
                    }
                    tables.snapshot(false)?;
                }
                scrub.mark = store.mark()?;
            }
            Step::PassMark if store.passes(scrub.mark)? => {}
            Step::PassMark => {
                return waiting("a backup, a snapshot or a comparison still reads the old rows");
            }
            Step::ReplaceJournals => {
                self.require_space(FILL_BYTES as u64)?;
                store.replace_journals()?;
            }
            Step::ListFiles => scrub.old_files = store.data_files()?,
            Step::CompactRows(group) => {
                if !self.ready_to_compact(group)?.compact_rows()? {
                    return waiting("the tables are being flushed");
                }
            }
            Step::DropDeletedKeys(group) => {
                let tables = self.ready_to_compact(group)?;
                tables.compact_payloads()?;
                scrub.old_files.extend(tables.value_files()?);
            }
            Step::RewritePayloads(group, after) => {
                self.require_space(2 * SLICE_BYTES)?;
                if let Some(last) = rewrite_slice(&self.log, self.tables(group)?, after)? {
                    scrub
                        .steps
                        .push_front(Step::RewritePayloads(group, Some(last)));
                }
            }
            Step::CompactPayloads(group) => self.ready_to_compact(group)?.compact_payloads()?,
            Step::EmptySegments => return self.empty_retired_segment(scrub),
            Step::CheckFiles => {
                scrub.old_files.retain(|file| file.exists());
                if let Some(file) = scrub.old_files.first() {
                    store.passes(scrub.mark)?;
                    let file = file.display();
                    return waiting(&format!("{file} is left; if it stays, restart the node"));
                }
                store.sync_folders()?;
                return Ok(ScrubProgress::Done);
            }
        }
        Ok(ScrubProgress::Advanced)
    }

    /// Spills what one group has in the oldest retired segment that is purged.
    fn empty_retired_segment(&self, scrub: &mut Scrub) -> Result<ScrubProgress, Fault> {
        let segments = self.log.retired_with_payloads();
        let first_of = |tables: &TableHandle| {
            let used = tables.live();
            segments.iter().copied().find(|id| used.contains_key(id))
        };
        let users = self.groups.iter();
        let users = users.filter_map(|tables| Some((first_of(tables)?, tables)));
        let Some((segment, tables)) = users.min_by_key(|(segment, _)| *segment) else {
            let file = self.log.retired_file();
            return Ok(match file.map_err(|error| Fault::new(CONTEXT, error))? {
                Some(file) => ScrubProgress::Waiting(format!(
                    "a replica, a backup or a repair still needs {}",
                    file.display()
                )),
                None => ScrubProgress::Advanced,
            });
        };

        // Small payloads take more space outside the log.
        self.require_space(2 * self.log.segment_bytes())?;
        let row_map = scrub.row_maps.entry(tables.id()).or_default();
        let moved = empty_segment(&self.log, tables, segment, self.references, row_map)?;
        self.counters.payloads.fetch_add(moved.payloads, Relaxed);
        self.counters.bytes.fetch_add(moved.bytes, Relaxed);

        scrub.steps.push_front(Step::EmptySegments);
        Ok(ScrubProgress::Advanced)
    }

    /// Returns the generation of each group's tables, unless one has known damage. A compaction
    /// must not meet that, and its repair needs the old files.
    fn intact_generations(&self) -> Result<BTreeMap<GroupId, u64>, Fault> {
        let mut generations = BTreeMap::new();
        for tables in &self.groups {
            let damage = tables.row_damage().or_else(|| tables.payload_damage());
            if let Some(damage) = damage.or_else(|| tables.journal_damage()) {
                let reason = format!("group {} must be repaired first: {damage}", tables.id());
                return Err(Fault::new(CONTEXT, reason));
            }
            generations.insert(tables.id(), tables.generation().ok_or_else(closed)?);
        }
        Ok(generations)
    }

    fn tables(&self, group: GroupId) -> Result<&TableHandle, Fault> {
        let mut groups = self.groups.iter();
        groups
            .find(|tables| tables.id() == group)
            .ok_or_else(closed)
    }

    /// Returns a group's tables, if the disk has space for a compaction of them.
    fn ready_to_compact(&self, group: GroupId) -> Result<&TableHandle, Fault> {
        let tables = self.tables(group)?;
        self.require_space(tables.compaction_bytes()?)?;
        Ok(tables)
    }

    /// Fails if writing `bytes` would make the disk short, at which point topics drop events early.
    fn require_space(&self, bytes: u64) -> Result<(), Fault> {
        let lacking_bytes = || Ok::<_, Fault>(self.log.shortfall_after(bytes)?.to_target);
        if lacking_bytes()? == 0 {
            return Ok(());
        }

        // The files that the scrub has replaced so far may be what fills the disk.
        for tables in &self.groups {
            tables.compact(DELETED_BYTES_MAX_IF_SHORT)?;
        }
        match lacking_bytes()?.div_ceil(1 << 20) {
            0 => Ok(()),
            mebibytes => {
                let reason = format!("the disk needs {mebibytes} MiB more free space");
                Err(Fault::new(CONTEXT, reason))
            }
        }
    }
}

fn closed() -> Fault {
    Fault::new(CONTEXT, "the tables are closed")
}
