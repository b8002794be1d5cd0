//! Checks that the reference counts of payloads match the references in the rows. A payload is
//! counted for its log segment, or on its own once it is *spilled* (moved into the tables).

use std::collections::BTreeMap;
use std::iter::Peekable;

use millrace_model::{Fault, PayloadRef};

use crate::log::{Log, SegmentId};
use crate::spill::{ReferencesOf, window};
use crate::tables::{SpilledTotals, TableSnapshot};

/// The number of payloads that one pass over the rows checks.
const WINDOW: usize = 1 << 20;

/// The most findings that are described. Further ones are only counted.
const FINDINGS_MAX: usize = 32;

/// Returns a description of each violation of these rules:
/// - Every payload that a row refers to is either in the log or spilled.
/// - A spilled payload has the right reference count and a valid checksum.
/// - No unreferenced payload is spilled.
/// - Each segment's count matches the references to it.
///
/// Reads every row and every spilled payload.
///
/// # Errors
/// A [`Fault`] when rows cannot be read.
pub fn audit(
    snapshot: &TableSnapshot,
    log: &Log,
    references: ReferencesOf,
) -> Result<Vec<String>, Fault> {
    let mut audit = Audit::new(snapshot, log)?;
    let mut after = None;
    loop {
        let reference_counts = window(snapshot, references, after, WINDOW, |_| true)?;
        after = reference_counts.keys().next_back().copied();
        for (location, count) in &reference_counts {
            audit.check_payload(*location, *count)?;
        }
        if reference_counts.len() < WINDOW {
            break;
        }
    }
    audit.finish()
}

/// Spilled payloads with their stored reference counts, in order.
type StoredCounts<'a> = Box<dyn Iterator<Item = Result<(PayloadRef, u64), Fault>> + 'a>;

struct Audit<'a> {
    snapshot: &'a TableSnapshot,
    group: crate::log::GroupLog,
    spilled: crate::tables::spilled::SpillState,
    /// The stored counts that have not been matched with a row yet.
    stored_counts: Peekable<StoredCounts<'a>>,
    /// The references found for each segment.
    segment_references: BTreeMap<SegmentId, u64>,
    /// The totals of the spilled payloads that rows refer to.
    spilled_totals: SpilledTotals,
    findings: Vec<String>,
    /// The number of findings beyond [`FINDINGS_MAX`].
    omitted: u64,
}

impl<'a> Audit<'a> {
    fn new(snapshot: &'a TableSnapshot, log: &Log) -> Result<Self, Fault> {
        let stored_counts: StoredCounts<'a> = Box::new(snapshot.counted());
        Ok(Self {
            snapshot,
            group: log.group(snapshot.group()),
            spilled: snapshot.spilled()?,
            stored_counts: stored_counts.peekable(),
            segment_references: BTreeMap::new(),
            spilled_totals: SpilledTotals::default(),
            findings: Vec::new(),
            omitted: 0,
        })
    }

    fn report(&mut self, finding: String) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(finding);
        } else {
            self.omitted += 1;
        }
    }

    /// Checks a payload to which the rows have `count` references.
    fn check_payload(&mut self, location: PayloadRef, count: u64) -> Result<(), Fault> {
        let segment = self.group.segment_of(location.index);
        if !self.spilled.is_spilled(location.index, segment)
            && let Some(segment) = segment
        {
            *self.segment_references.entry(segment).or_default() += count;
            return Ok(());
        }
        self.check_spilled(location, count)
    }

    fn check_spilled(&mut self, location: PayloadRef, count: u64) -> Result<(), Fault> {
        let stored_count = self.take_count(location)?;
        self.spilled_totals.payloads += 1;
        self.spilled_totals.bytes += u64::from(location.len);
        let PayloadRef { index, offset, .. } = location;
        if stored_count != Some(count) {
            let stored_count = stored_count.unwrap_or(0);
            self.report(format!(
                "the payload at {offset} of entry {index} has {count} references, but its count \
                 outside the log is {stored_count}"
            ));
        }
        match self.snapshot.payload(location) {
            Ok(Some(_)) => {}
            Ok(None) => self.report(format!(
                "the payload at {offset} of entry {index} is lost: it is neither in the log nor \
                 outside"
            )),
            Err(fault) => self.report(fault.to_string()),
        }
        Ok(())
    }

    /// Returns the stored count of `location`. Counts that sort before it belong to no row, and are
    /// reported as orphans.
    fn take_count(&mut self, location: PayloadRef) -> Result<Option<u64>, Fault> {
        while let Some((orphan, _)) =
            next_count_if(&mut self.stored_counts, |counted| counted < location)?
        {
            self.report_orphan(orphan);
        }
        let row = next_count_if(&mut self.stored_counts, |counted| counted == location)?;
        Ok(row.map(|(_, count)| count))
    }

    fn report_orphan(&mut self, location: PayloadRef) {
        let PayloadRef { index, offset, .. } = location;
        // Orphans are expected while a spill is in progress.
        if !self.spilled.copying {
            self.report(format!(
                "the payload at {offset} of entry {index} is stored outside the log, but no row \
                 refers to it"
            ));
        }
    }

    fn finish(mut self) -> Result<Vec<String>, Fault> {
        while let Some(row) = self.stored_counts.next() {
            let (orphan, _) = row?;
            self.report_orphan(orphan);
        }
        self.check_stored()?;

        for (segment, live) in self.snapshot.live()? {
            let row_references = self.segment_references.remove(&segment).unwrap_or(0);
            if row_references != live.references {
                self.report(format!(
                    "rows have {row_references} references to segment {}, but its count is {}",
                    segment.0, live.references
                ));
            }
        }
        for (segment, row_references) in std::mem::take(&mut self.segment_references) {
            self.report(format!(
                "rows have {row_references} references to segment {}, but it has no count",
                segment.0
            ));
        }

        let SpilledTotals { payloads, bytes } = self.spilled_totals;
        let spilled = &self.spilled;
        if payloads != spilled.payloads || bytes != spilled.bytes {
            let finding = format!(
                "{payloads} payloads of {bytes} bytes are outside the log; expected {} of {}",
                spilled.payloads, spilled.bytes
            );
            self.report(finding);
        }

        if self.omitted > 0 {
            self.findings.push(format!("and {} more", self.omitted));
        }
        Ok(self.findings)
    }

    /// Reports stored payloads that have no count.
    fn check_stored(&mut self) -> Result<(), Fault> {
        let mut counts = self.snapshot.counted().peekable();
        for payload in self.snapshot.stored() {
            let payload = payload?;
            while next_count_if(&mut counts, |counted| counted < payload)?.is_some() {}
            if next_count_if(&mut counts, |counted| counted == payload)?.is_none() {
                self.report_orphan(payload);
            }
        }
        Ok(())
    }
}

/// Takes the next count if its payload satisfies `accept`. A read error is always returned.
fn next_count_if(
    counts: &mut Peekable<impl Iterator<Item = Result<(PayloadRef, u64), Fault>>>,
    accept: impl Fn(PayloadRef) -> bool,
) -> Result<Option<(PayloadRef, u64)>, Fault> {
    let next = counts.next_if(|row| match row {
        Ok((payload, _)) => accept(*payload),
        Err(_) => true,
    });
    next.transpose()
}
