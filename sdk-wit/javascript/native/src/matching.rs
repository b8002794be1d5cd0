//! Tells apart numbers that have the same double and name but different digits, such as the
//! consecutive 64-bit ids of an order's items.
//!
//! The values around a number, such as its item's SKU, are its clues. They follow it when the
//! plugin filters or sorts the items. Without clues, its path and then its position decide.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use crate::document::{Document, Number};

/// A number in a document.
#[derive(Clone)]
pub(crate) struct Occurrence {
    pub(crate) document: Rc<Document>,
    pub(crate) position: usize,
}

impl Occurrence {
    pub(crate) fn number(&self) -> &Number {
        &self.document.numbers[self.position]
    }

    pub(crate) fn digits(&self) -> &[u8] {
        self.document.digits(self.number())
    }

    fn shares_document(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.document, &other.document)
    }

    fn path_hash(&self) -> u64 {
        self.document.path_hash(self.number().container)
    }
}

/// The numbers that were read, one of which each copy stems from.
#[derive(Default)]
pub(crate) struct Originals {
    numbers: Vec<Occurrence>,
    /// The runs of `numbers` that share an object or array. Empty if all have the same digits.
    groups: Vec<Range<usize>>,
    /// For each group, the first one with the same digits, which stands for it in all matches.
    representatives: Vec<usize>,
    by_clue: Owners,
    by_path: Owners,
    /// The most levels around a group from which clues were taken.
    height: usize,
}

/// The group that each hash belongs to, or `None` if it belongs to several.
#[derive(Default)]
struct Owners(BTreeMap<u64, Option<usize>>);

impl Owners {
    fn add(&mut self, hash: u64, group: usize) {
        let owner = self.0.entry(hash).or_insert(Some(group));
        if *owner != Some(group) {
            *owner = None;
        }
    }

    fn get(&self, hash: u64) -> Option<usize> {
        *self.0.get(&hash)?
    }
}

impl Originals {
    pub(crate) fn new(mut numbers: Vec<Occurrence>) -> Self {
        if have_same_digits(&numbers) {
            return Self {
                numbers,
                ..Self::default()
            };
        }

        // Numbers with several names arrive by name, and not in the order of their text.
        for run in numbers.chunk_by_mut(Occurrence::shares_document) {
            run.sort_unstable_by_key(|number| number.position);
        }

        let mut originals = Self {
            groups: groups_of(&numbers),
            ..Self::default()
        };
        let mut by_digits = BTreeMap::new();
        for (index, group) in originals.groups.iter().enumerate() {
            let digits: Vec<_> = numbers[group.clone()]
                .iter()
                .map(Occurrence::digits)
                .collect();
            let representative = *by_digits.entry(digits).or_insert(index);
            originals.representatives.push(representative);

            let (clues, height) = clues_of(&numbers, group, usize::MAX);
            for clue in clues {
                originals.by_clue.add(clue, representative);
            }
            originals
                .by_path
                .add(numbers[group.start].path_hash(), representative);
            originals.height = originals.height.max(height);
        }
        Self {
            numbers,
            ..originals
        }
    }

    /// Returns the original of each copy, or `None` where nothing tells which it is.
    pub(crate) fn match_copies(&self, copies: &[Occurrence]) -> Vec<Option<Occurrence>> {
        if self.groups.is_empty() {
            return vec![self.numbers.first().cloned(); copies.len()];
        }

        let groups = groups_of(copies);
        let by_clues = groups.iter().map(|group| self.identify(copies, group));
        let by_path = groups
            .iter()
            .map(|group| self.by_path.get(copies[group.start].path_hash()));

        let matches: Vec<_> = if copies.len() != self.numbers.len() {
            by_clues
                .zip(by_path)
                .map(|(by_clues, by_path)| by_clues.or(by_path))
                .collect()
        } else if let Some(reordered) = self.reordering(by_clues.collect()) {
            reordered
        } else if groups.len() == self.groups.len() && by_path.clone().all(|group| group.is_some())
        {
            by_path.collect()
        } else {
            return self.numbers.iter().cloned().map(Some).collect();
        };

        let mut originals = Vec::with_capacity(copies.len());
        for (group, matched) in groups.iter().zip(matches) {
            let numbers =
                matched.map_or(&[][..], |index| &self.numbers[self.groups[index].clone()]);
            if numbers.len() == group.len() {
                originals.extend(numbers.iter().cloned().map(Some));
            } else if have_same_digits(numbers) {
                originals.resize(group.end, numbers.first().cloned());
            } else {
                originals.resize(group.end, None);
            }
        }
        originals
    }

    /// The original group with which a group of copies shares the most clues.
    fn identify(&self, copies: &[Occurrence], group: &Range<usize>) -> Option<usize> {
        let (clues, _) = clues_of(copies, group, self.height);
        let mut votes: Vec<_> = clues
            .into_iter()
            .filter_map(|clue| self.by_clue.get(clue))
            .collect();
        votes.sort_unstable();

        let tallies = votes.chunk_by(PartialEq::eq);
        let most = tallies.clone().map(<[usize]>::len).max()?;
        let mut winners = tallies.filter(|tally| tally.len() == most);
        let winner = winners.next()?[0];
        winners.next().is_none().then_some(winner)
    }

    /// Completes the identified groups to a new order of all groups. Returns `None` if the clues
    /// do not add up, as when an edit has made one item look like another.
    fn reordering(&self, identified: Vec<Option<usize>>) -> Option<Vec<Option<usize>>> {
        if identified.len() != self.groups.len() || identified.iter().all(Option::is_none) {
            return None;
        }

        let mut unmatched = vec![0_usize; self.groups.len()];
        for &representative in &self.representatives {
            unmatched[representative] += 1;
        }
        for &group in identified.iter().flatten() {
            unmatched[group] = unmatched[group].checked_sub(1)?;
        }
        if self
            .by_clue
            .0
            .values()
            .flatten()
            .any(|&group| unmatched[group] > 0)
        {
            return None;
        }

        // The groups without clues keep their order.
        let representatives = self.representatives.iter().copied();
        let mut remaining = representatives.filter(|&group| unmatched[group] > 0);
        Some(
            identified
                .into_iter()
                .map(|group| group.or_else(|| remaining.next()))
                .collect(),
        )
    }
}

fn have_same_digits(numbers: &[Occurrence]) -> bool {
    numbers
        .iter()
        .all(|number| number.digits() == numbers[0].digits())
}

fn groups_of(numbers: &[Occurrence]) -> Vec<Range<usize>> {
    let runs = numbers.chunk_by(|left, right| {
        left.shares_document(right) && left.number().container == right.number().container
    });

    let mut end = 0;
    runs.map(|run| {
        end += run.len();
        end - run.len()..end
    })
    .collect()
}

/// The clues of a group, from as much of its surroundings as holds no other group.
fn clues_of(numbers: &[Occurrence], group: &Range<usize>, height_max: usize) -> (Vec<u64>, usize) {
    let first = &numbers[group.start];
    let is_neighbour = |other: &&Occurrence| other.shares_document(first);
    let previous = numbers[..group.start].last().filter(is_neighbour);
    let next = numbers.get(group.end).filter(is_neighbour);

    let start = previous.map_or(0, |previous| previous.number().span.end);
    let end = next.map_or(usize::MAX, |next| next.number().span.start);
    first
        .document
        .clues(first.number().container, start..end, height_max)
}
