//! Runs spilling and compaction for all groups of a node. *Spilling* moves the payloads that rows
//! still refer to out of mostly dead log segments and into the tables, so that the log can recycle
//! those segments.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use millrace_model::{Fault, GroupId};

use crate::clock::Instant;
use crate::log::{Log, SegmentId};
use crate::spill::choose::{Candidate, Estimates, PAYLOAD_OVERHEAD_BYTES, choose};
use crate::spill::round::{GoodCopies, Repair, Round, repair};
use crate::spill::{ReferencesOf, SNAPSHOT_AGE_MAX, SpillOptions};
use crate::tables::counts::SegmentRefs;
use crate::tables::{SpilledTotals, TableHandle};

/// Moves payloads out of sparse segments, one round at a time.
pub struct Spiller {
    pub(super) log: Arc<Log>,
    pub(super) groups: Vec<TableHandle>,
    pub(super) references: ReferencesOf,
    options: SpillOptions,
    estimates: Estimates,
    pub(super) counters: Arc<SpillCounters>,
    /// The time of each group's last compaction.
    compacted_at: BTreeMap<GroupId, Instant>,
    /// When the last measurement began, and how long it took.
    last_measurement: Option<(Instant, Duration)>,
}

/// Measurements read every row, so their interval is at least this multiple of their duration.
const MEASUREMENT_REST_FACTOR: u32 = 100;

/// The segments of one measurement, and the payloads that it samples in a full one.
const MEASURED_SEGMENTS_MAX: usize = 512;
const SEGMENT_SAMPLES: u64 = 1_024;

/// The minimum time between two compactions of a group while a snapshot keeps their old files.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(60);

/// The deleted bytes that a group's spilled payloads may keep: usually, and if space is short.
const DELETED_BYTES_MAX: u64 = 32 << 20;
pub(super) const DELETED_BYTES_MAX_IF_SHORT: u64 = 8 << 20;

/// Counts what has been spilled since the node started.
#[derive(Debug, Default)]
pub struct SpillCounters {
    /// Segments emptied.
    pub segments: AtomicU64,
    /// Payloads copied out of the log.
    pub payloads: AtomicU64,
    /// The total size of those payloads.
    pub bytes: AtomicU64,
}

impl Spiller {
    /// Creates a spiller for `groups`, whose entries are in `log`. `references` finds the payloads
    /// that a row refers to.
    pub fn new(
        log: Arc<Log>,
        groups: Vec<TableHandle>,
        references: ReferencesOf,
        options: SpillOptions,
    ) -> Self {
        Self {
            log,
            groups,
            references,
            options,
            estimates: Estimates::default(),
            counters: Arc::default(),
            compacted_at: BTreeMap::new(),
            last_measurement: None,
        }
    }

    /// Returns the counters, which the spiller keeps updating.
    pub fn moved(&self) -> Arc<SpillCounters> {
        Arc::clone(&self.counters)
    }

    /// Adds a group whose tables were opened later.
    pub fn add(&mut self, group: TableHandle) {
        self.groups.push(group);
    }

    /// Stops moving the payloads of a group.
    pub fn remove(&mut self, group: GroupId) {
        self.groups.retain(|tables| tables.id() != group);
    }

    /// Runs one round: empties the segments that [`SpillOptions`] selects, and returns their
    /// number.
    ///
    /// This is nearly free if there are none. Otherwise it reads every row and blocks for seconds,
    /// so the caller must pause between rounds.
    ///
    /// # Errors
    /// A payload or row is damaged or missing, the reference counts are inconsistent, or the tables
    /// are closed. The failed move changes nothing.
    pub fn round(&mut self) -> Result<usize, Fault> {
        self.log.expire_pins(SNAPSHOT_AGE_MAX);
        let candidates = self.candidates();
        self.estimates.update(&candidates);
        let spilled_totals = self.groups.iter().map(TableHandle::spilled_totals);
        let spilled_bytes = spilled_totals.map(|totals| totals.bytes).sum();

        let options = self.current_options()?;
        self.measure(
            self.estimates
                .doubtful(&candidates, spilled_bytes, &options),
        )?;
        let chosen_segments = choose(&candidates, &self.estimates, spilled_bytes, &options);
        if chosen_segments.is_empty() {
            return Ok(0);
        }

        let mut emptied_ids = BTreeSet::new();
        for group in self.groups.clone() {
            let segment_refs = group.live();
            let is_used = |candidate: &&Candidate| segment_refs.contains_key(&candidate.id);
            let segments: Vec<_> = chosen_segments.iter().filter(is_used).copied().collect();
            if !segments.is_empty() && group.row_damage().is_none() {
                emptied_ids.extend(self.empty_segments(&group, &segments)?);
            }
        }

        self.counters
            .segments
            .fetch_add(emptied_ids.len() as u64, Relaxed);
        Ok(emptied_ids.len())
    }

    /// Moves a group's payloads out of the files in which damage was found. Blocks.
    ///
    /// # Errors
    /// As [`Spiller::round`], or the disk lacks the space.
    pub fn repair(&mut self, group: &TableHandle, copies: &GoodCopies) -> Result<Repair, Fault> {
        repair(&self.log, group, self.references, copies)
    }

    /// Frees the space of deleted payloads and rows in the tables of all groups. Blocks.
    ///
    /// # Errors
    /// As [`TableHandle::compact`]. The other groups are compacted nevertheless.
    pub fn compact(&mut self) -> Result<(), Fault> {
        let is_short = self.log.is_short_of_space();
        let mut result = Ok(());
        for group in self.groups.clone() {
            result = result.and(self.compact_group(&group, is_short));
        }
        result
    }

    fn compact_group(&mut self, group: &TableHandle, is_short: bool) -> Result<(), Fault> {
        // While a snapshot keeps the old files, each compaction only adds new ones.
        let has_freed_files = group.delete_replaced_files()?;
        let compacted_at = self.compacted_at.get(&group.id());
        if !has_freed_files && compacted_at.is_some_and(|at| at.elapsed() < COMPACTION_INTERVAL) {
            return Ok(());
        }

        let slack_bytes = if is_short {
            DELETED_BYTES_MAX_IF_SHORT
        } else {
            // A compaction rewrites all keys, so it should free more than they take.
            DELETED_BYTES_MAX + PAYLOAD_OVERHEAD_BYTES * group.spilled_totals().payloads
        };
        if group.compact(slack_bytes)? {
            self.compacted_at.insert(group.id(), Instant::now());
        }
        Ok(())
    }

    /// While space is short, every segment is emptied that frees enough for its copy.
    fn current_options(&self) -> Result<SpillOptions, Fault> {
        if !self.log.is_short_of_space() {
            return Ok(self.options);
        }

        // A round fails unless the disk has space for twice its copies and a flush.
        let log_bytes = self.log.space().free_bytes;
        let usable_bytes = self.log.disk()?.free.saturating_sub(log_bytes);
        Ok(SpillOptions {
            dead_percent: 0,
            slack_bytes: 0,
            round_bytes_max: self.options.round_bytes_max.min(usable_bytes / 4),
            ..self.options
        })
    }

    /// Corrects the estimates of these segments, unless the last measurement was too recent.
    fn measure(&mut self, mut segments: Vec<Candidate>) -> Result<(), Fault> {
        segments.truncate(MEASURED_SEGMENTS_MAX);
        let Some(size) = segments.iter().map(|segment| segment.size).max() else {
            return Ok(());
        };
        if let Some((began, took)) = self.last_measurement
            && began.elapsed() < took * MEASUREMENT_REST_FACTOR
        {
            return Ok(());
        }

        let began = Instant::now();
        let mut live_bytes = BTreeMap::new();
        for group in &self.groups {
            let used = group.live();
            let ids = segments.iter().map(|segment| segment.id);
            let ids = BTreeSet::from_iter(ids.filter(|id| used.contains_key(id)));
            if !ids.is_empty() && group.row_damage().is_none() {
                let round = Round::begin(group, self.log.group(group.id()), ids)?;
                round.sample(
                    self.references,
                    size.div_ceil(SEGMENT_SAMPLES),
                    &mut live_bytes,
                )?;
            }
        }
        self.last_measurement = Some((began, began.elapsed()));

        for segment in &segments {
            let bytes = live_bytes.get(&segment.id).copied().unwrap_or(0);
            self.estimates.record_measurement(segment, bytes);
        }
        Ok(())
    }

    /// Moves one group's payloads out of those `segments` that still qualify once their live bytes
    /// are measured. Returns the emptied segments.
    fn empty_segments(
        &mut self,
        group: &TableHandle,
        segments: &[Candidate],
    ) -> Result<Vec<SegmentId>, Fault> {
        let ids = segments.iter().map(|candidate| candidate.id).collect();
        let mut round = Round::begin(group, self.log.group(group.id()), ids)?;
        let payloads_max = self.options.round_payloads_max;
        let Some(measured_bytes) = round.collect(self.references, payloads_max)? else {
            // Too many payloads: try the first segment alone. A segment that has too many by itself
            // counts as full.
            drop(round);
            return match segments {
                [segment] => {
                    self.estimates.record_measurement(segment, segment.size);
                    Ok(Vec::new())
                }
                [first, ..] => self.empty_segments(group, &[*first]),
                [] => Ok(Vec::new()),
            };
        };

        // The first choice used estimates, and has considered the waiting time and the node's total
        // disk use. Now judge each segment alone, by its measured live bytes.
        let options = SpillOptions {
            slack_bytes: 0,
            rest: Duration::ZERO,
            ..self.options
        };
        let mut confirmed_ids = Vec::new();
        for candidate in segments {
            let live_bytes = measured_bytes.get(&candidate.id).copied().unwrap_or(0);
            self.estimates.record_measurement(candidate, live_bytes);
            let spilled_bytes = 0;
            if !choose(&[*candidate], &self.estimates, spilled_bytes, &options).is_empty() {
                confirmed_ids.push(candidate.id);
            }
        }
        if confirmed_ids.is_empty() {
            return Ok(confirmed_ids);
        }

        let log_segments = self
            .log
            .segments()
            .iter()
            .map(|segment| segment.id)
            .collect();
        let SpilledTotals { payloads, bytes } = round.move_out(&confirmed_ids, &log_segments)?;
        self.counters.payloads.fetch_add(payloads, Relaxed);
        self.counters.bytes.fetch_add(bytes, Relaxed);
        tracing::info!(
            group = %group.id(), segments = confirmed_ids.len(), payloads, bytes,
            "moved payloads out of sparse segments"
        );
        Ok(confirmed_ids)
    }

    /// Returns the segments that only payloads keep alive, with the references of all groups.
    fn candidates(&self) -> Vec<Candidate> {
        let segments = self.log.retained_for_payloads();
        if segments.is_empty() {
            return Vec::new();
        }
        let mut totals: BTreeMap<SegmentId, SegmentRefs> = BTreeMap::new();
        for (id, refs) in self.groups.iter().flat_map(TableHandle::live) {
            let total = totals.entry(id).or_default();
            total.bytes += refs.bytes;
            total.references += refs.references;
        }
        let to_candidate = |(id, size)| {
            let total = totals.get(&id)?;
            Some(Candidate {
                id,
                size,
                referenced_bytes: total.bytes,
                references: total.references,
            })
        };
        segments.into_iter().filter_map(to_candidate).collect()
    }
}

impl fmt::Debug for Spiller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spiller")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}
