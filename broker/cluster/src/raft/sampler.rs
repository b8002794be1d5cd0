//! Picks the log positions at which replicas compare their rows.
//!
//! The group's time is the same on all replicas. So each one can take its rows at the first entry
//! of a new period of that time, and all arrive at the same position without a message.

use std::time::Duration;

use millrace_model::Timestamp;
use millrace_store::tables::{FrozenRows, GroupTables};

/// A replica's rows after the entry `index`.
pub(crate) struct Sample {
    pub(crate) index: u64,
    pub(crate) rows: FrozenRows,
}

/// Takes one sample, when it is asked to.
#[derive(Default)]
pub(crate) struct Sampler {
    period: Option<Duration>,
    sample: Option<Sample>,
}

impl Sampler {
    /// Returns the sample if one was taken. Otherwise asks for one at the start of the next
    /// `period`.
    pub(crate) fn poll(&mut self, period: Duration) -> Option<Sample> {
        self.period = self.sample.is_none().then_some(period);
        self.sample.take()
    }

    /// Notes that the entry `index` has moved the group's time from `before` to `after`.
    pub(super) fn note_entry(
        &mut self,
        index: u64,
        before: Timestamp,
        after: Timestamp,
        tables: &GroupTables,
    ) {
        let number = |at: Timestamp, period: Duration| at.0 / 1_000 / period.as_secs();
        let has_begun = |period: &mut Duration| number(before, *period) != number(after, *period);
        if self.period.take_if(has_begun).is_some() {
            let rows = tables.frozen_rows();
            self.sample = Some(Sample { index, rows });
        }
    }
}
