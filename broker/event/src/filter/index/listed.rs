//! [`FiltersByKey`]: an inverted index from properties of events to the filters that need them.

use std::hash::{DefaultHasher, Hash, Hasher};

/// Numbers of filters, listed under *marks*: hashes of what an event must have to match the filter,
/// such as a tag, or a text at a path of its data. A hash collision only adds a candidate.
#[derive(Debug, Default)]
pub(super) struct FiltersByKey {
    /// Filters without a mark: each of them is tried on every event. Ascending.
    always: Vec<usize>,
    /// Pairs of a mark and a filter that is listed under the mark, ascending.
    marked: Vec<(u64, usize)>,
}

impl FiltersByKey {
    /// Lists a filter for all events.
    pub(super) fn add_always(&mut self, filter: usize) {
        self.always.push(filter);
    }

    /// Lists a filter under `marks`. Every event that it matches must have one of them.
    pub(super) fn add(&mut self, filter: usize, marks: impl IntoIterator<Item = u64>) {
        let marked = marks.into_iter().map(|mark| (mark, filter));
        self.marked.extend(marked);
    }

    /// Sorts the lists, once every filter is added.
    pub(super) fn sort(&mut self) {
        self.always.sort_unstable();
        self.marked.sort_unstable();
        self.marked.dedup();
        self.marked.shrink_to_fit();
    }

    /// Whether all filters are listed for all events.
    pub(super) fn has_no_marks(&self) -> bool {
        self.marked.is_empty()
    }

    /// The filters listed for all events, in order.
    pub(super) fn always(&self) -> &[usize] {
        &self.always
    }

    /// Returns the filters that may match an event with these marks, possibly with duplicates.
    pub(super) fn find(&self, mut marks: Vec<u64>) -> Vec<usize> {
        // Data may repeat a value many times.
        marks.sort_unstable();
        marks.dedup();

        let mut candidates = self.always.clone();
        for mark in marks {
            let from = self
                .marked
                .partition_point(|(listed_mark, _)| *listed_mark < mark);
            let marked = self.marked[from..].iter();
            let marked = marked.take_while(|(listed_mark, _)| *listed_mark == mark);
            candidates.extend(marked.map(|(_, filter)| *filter));
        }
        candidates
    }
}

/// Hashes a value to its mark, which is the same in every process.
pub(super) fn mark(resource: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    resource.hash(&mut hasher);
    hasher.finish()
}
