//! Divides a failed batch into parts, until its bad messages are alone.

use std::collections::HashSet;
use std::mem;

use super::job::Job;

/// So many failed calls in a row suggest an outage, in which further calls would fail too.
pub(super) const FAILURES_MAX: u32 = 30;

/// The parts of a batch that the handler has yet to get again.
#[derive(Default)]
pub(super) struct Narrowing {
    /// A stack of parts. Each part is a list of indexes into the batch.
    parts: Vec<Vec<usize>>,
    failures_in_a_row: u32,
    is_divided: bool,
}

impl Narrowing {
    /// Whether one more failure ends the narrowing.
    pub(super) fn is_last_chance(&self) -> bool {
        self.failures_in_a_row >= FAILURES_MAX
    }

    pub(super) fn record_failure(&mut self) {
        self.failures_in_a_row += 1;
    }

    pub(super) fn record_success(&mut self) {
        self.failures_in_a_row = 0;
    }

    /// Gives the unsettled messages of the latest call one more call together.
    pub(super) fn repeat(&mut self, jobs: &[Job]) {
        self.parts.push(unsettled_of_call(jobs));
    }

    /// Gives each half of those messages a call. Tells whether that is the first division.
    pub(super) fn halve(&mut self, jobs: &[Job]) -> bool {
        let mut first_half = unsettled_of_call(jobs);
        let second_half = first_half.split_off(first_half.len().div_ceil(2));
        self.parts.extend([second_half, first_half]);
        !mem::replace(&mut self.is_divided, true)
    }

    /// Returns the positions of the next call's messages, if any has no verdict yet.
    pub(super) fn next_part(&mut self, jobs: &[Job], is_ordered: bool) -> Option<Vec<usize>> {
        if self.is_last_chance() {
            return farthest(jobs, is_ordered).map(|position| vec![position]);
        }

        loop {
            let mut part = self.parts.pop()?;
            part.retain(|position| jobs[*position].is_held());
            if !part.is_empty() {
                return Some(part);
            }
        }
    }
}

fn unsettled_of_call(jobs: &[Job]) -> Vec<usize> {
    let is_unsettled = |position: &usize| jobs[*position].is_in_call && jobs[*position].is_held();
    (0..jobs.len()).filter(is_unsettled).collect()
}

/// The last message that overtakes none of its key. It tells an outage from a bad stretch.
fn farthest(jobs: &[Job], is_ordered: bool) -> Option<usize> {
    let mut keys = HashSet::new();
    let mut farthest = None;

    for (position, job) in jobs.iter().enumerate() {
        if job.is_held() && (!is_ordered || keys.insert(&job.key)) {
            farthest = Some(position);
        }
    }
    farthest
}
