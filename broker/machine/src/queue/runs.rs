//! A run-length encoded set of sequences.

use std::collections::BTreeMap;

/// A set of sequences, in which a million consecutive ones take as much memory as one.
///
/// Invariants: runs are neither empty nor adjacent, and `len` is the sum of their lengths.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Runs {
    /// The end of each run, by its first sequence.
    runs: BTreeMap<u64, u64>,
    len: u64,
}

impl Runs {
    /// Adds a sequence, which must be new.
    pub(crate) fn insert(&mut self, sequence: u64) {
        assert!(!self.contains(sequence), "{sequence} is added once");
        let end = self.runs.remove(&(sequence + 1)).unwrap_or(sequence + 1);
        match self.runs.range_mut(..sequence).next_back() {
            Some((_, previous_end)) if *previous_end == sequence => *previous_end = end,
            _ => {
                self.runs.insert(sequence, end);
            }
        }
        self.len += 1;
    }

    /// Removes a sequence, and returns whether it was in the set.
    pub(crate) fn remove(&mut self, sequence: u64) -> bool {
        let Some((first, end)) = self.run(sequence) else {
            return false;
        };
        if first < sequence {
            self.runs.insert(first, sequence);
        } else {
            self.runs.remove(&first);
        }
        if sequence + 1 < end {
            self.runs.insert(sequence + 1, end);
        }
        self.len -= 1;
        true
    }

    pub(crate) fn contains(&self, sequence: u64) -> bool {
        self.run(sequence).is_some()
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn first(&self) -> Option<u64> {
        self.runs.first_key_value().map(|(first, _)| *first)
    }

    /// Returns the first sequence from `from` on that is not in the set.
    pub(crate) fn next_absent(&self, from: u64) -> u64 {
        self.run(from).map_or(from, |(_, end)| end)
    }

    pub(crate) fn iter_from(&self, from: u64) -> impl Iterator<Item = u64> {
        let current_run = self.run(from).map(|(_, end)| from..end);
        let later_runs = self.runs.range(from..).map(|(first, end)| *first..*end);
        // A run that starts at `from` is already in `current_run`.
        let later_runs = later_runs.filter(move |run| run.start > from);
        current_run.into_iter().chain(later_runs).flatten()
    }

    /// Returns the first sequence and the exclusive end of the run that contains a sequence.
    fn run(&self, sequence: u64) -> Option<(u64, u64)> {
        let (first, end) = self.runs.range(..=sequence).next_back()?;
        (sequence < *end).then_some((*first, *end))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn runs_are_a_set(steps in vec((0..30_u64, any::<bool>()), 0..200), from in 0..32_u64) {
            let mut runs = Runs::default();
            let mut set = BTreeSet::new();
            for (sequence, removes) in steps {
                if removes {
                    prop_assert_eq!(runs.remove(sequence), set.remove(&sequence));
                } else if set.insert(sequence) {
                    runs.insert(sequence);
                }
                prop_assert_eq!(runs.len(), set.len() as u64);
                prop_assert_eq!(runs.first(), set.first().copied());
                prop_assert_eq!(runs.contains(from), set.contains(&from));
                prop_assert!(runs.iter_from(from).eq(set.range(from..).copied()));
                let next_absent = (from..).find(|sequence| !set.contains(sequence));
                prop_assert_eq!(Some(runs.next_absent(from)), next_absent);
                let mut ends = runs.runs.values().zip(runs.runs.keys().skip(1));
                prop_assert!(ends.all(|(end, next)| end < next), "{:?}", runs);
            }
        }
    }
}
