//! [`RouteIndex`]: a filter index that follows single changes of a topic's subscriptions.
//!
//! Routes share the index of an earlier one, and keep a small index of what was added since.

use std::borrow::Cow;
use std::sync::Arc;

use millrace_model::Event;
use millrace_model::filter::{Budget, Exhausted, Index, Values};

use crate::plan::ready::CompiledSubscription;

/// After this many edits, all filters are indexed again.
pub(super) const EDITS_MAX: usize = 128;

/// Stands for the position of a subscription that was removed.
const REMOVED: u32 = u32::MAX;

/// A change at one position in the list of subscriptions.
#[derive(Clone, Copy)]
pub(super) enum Edit {
    Insert(usize),
    Remove(usize),
}

pub(crate) struct RouteIndex {
    base: Arc<Index>,
    base_len: usize,
    patch: Option<Box<Patch>>,
}

struct Patch {
    added: Index,
    /// The current position of each filter of the base, and then of each of `added`.
    positions: Vec<u32>,
    edits: usize,
}

impl RouteIndex {
    pub(super) fn new(subscriptions: &[Arc<CompiledSubscription>]) -> Self {
        let filters = subscriptions.iter().map(|ready| ready.only_filter());
        Self {
            base: Arc::new(Index::new(filters)),
            base_len: subscriptions.len(),
            patch: None,
        }
    }

    /// Applies `edits`, which resulted in `subscriptions`. Returns `None` if a rebuild is due.
    pub(super) fn edited(
        &self,
        edits: &[Edit],
        subscriptions: &[Arc<CompiledSubscription>],
    ) -> Option<Self> {
        let edit_count = edits.len() + self.patch.as_ref().map_or(0, |patch| patch.edits);
        if edit_count > EDITS_MAX {
            return None;
        }

        let mut positions = match &self.patch {
            Some(patch) => patch.positions.clone(),
            None => (0..narrow(self.base_len)).collect(),
        };
        for edit in edits {
            edit.apply(&mut positions);
        }

        let mut added_positions = positions.split_off(self.base_len);
        added_positions.retain(|position| *position != REMOVED);
        let filter_at = |position: &u32| subscriptions[*position as usize].only_filter();
        let added = Index::new(added_positions.iter().map(filter_at));
        positions.append(&mut added_positions);

        Some(Self {
            base: Arc::clone(&self.base),
            base_len: self.base_len,
            patch: Some(Box::new(Patch {
                added,
                positions,
                edits: edit_count,
            })),
        })
    }

    /// As [`Index::candidates`], but in any order.
    pub(super) fn candidates<'v, 'e: 'v>(
        &self,
        event: &Event,
        values: impl Fn() -> &'v Values<'e>,
        budget: &mut Budget,
    ) -> Result<Cow<'_, [usize]>, Exhausted> {
        let of_base = self.base.candidates(event, &values, budget)?;
        let Some(patch) = &self.patch else {
            return Ok(of_base);
        };

        let of_patch = patch.added.candidates(event, &values, budget)?;
        let added = of_patch.iter().map(|number| self.base_len + number);
        let positions = of_base
            .iter()
            .copied()
            .chain(added)
            .map(|number| patch.positions[number]);
        let present = positions.filter(|position| *position != REMOVED);
        Ok(present.map(|position| position as usize).collect())
    }
}

impl Edit {
    fn apply(self, positions: &mut Vec<u32>) {
        let (Self::Insert(at) | Self::Remove(at)) = self;
        let at = narrow(at);
        let affected = positions
            .iter_mut()
            .filter(|position| (at..REMOVED).contains(*position));

        if matches!(self, Self::Insert(_)) {
            affected.for_each(|position| *position += 1);
            positions.push(at);
        } else {
            for position in affected {
                *position = if *position == at {
                    REMOVED
                } else {
                    *position - 1
                };
            }
        }
    }
}

fn narrow(position: usize) -> u32 {
    u32::try_from(position).expect("the subscriptions of a topic are limited")
}
