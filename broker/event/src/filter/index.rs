//! [`Index`]: finds the filters of a topic that may match an event, without trying all of them.

mod clue;
mod key_tree;
mod listed;
mod policies;

use std::borrow::{Borrow, Cow};

use crate::event::{Attribute, Event};
use crate::filter::data::Values;
use crate::filter::index::key_tree::KeyTree;
use crate::filter::index::listed::{FiltersByKey, mark};
use crate::filter::index::policies::Policies;
use crate::filter::{Budget, Exhausted, Filter, Rule, Scope};

/// Fewer filters than this are tried one after the other, which takes less time than a search.
const INDEXED_MIN: usize = 16;

/// Finds the filters of a topic that may match an event.
///
/// Invariant: the candidates for an event include every filter that matches it.
#[derive(Debug, Default)]
pub struct Index {
    listed: FiltersByKey,
    keys: KeyTree,
    attributes: Policies,
    data: Policies,
    message: Policies,
}

impl Index {
    /// Indexes `filters`, which are numbered in order from 0. `None` matches every event.
    pub fn new<'f>(filters: impl IntoIterator<Item = Option<&'f Filter>>) -> Self {
        let filters: Vec<Option<&Filter>> = filters.into_iter().collect();
        let mut listed = FiltersByKey::default();
        if filters.iter().flatten().count() < INDEXED_MIN {
            for number in 0..filters.len() {
                listed.add_always(number);
            }
            return Self {
                listed,
                ..Self::default()
            };
        }

        let mut keys = KeyTree::default();
        for (number, filter) in filters.iter().enumerate() {
            match filter.map(|filter| &filter.rule) {
                None => listed.add_always(number),
                Some(Rule::Tags(tags)) => listed.add(number, tags.iter().map(tag_mark)),
                Some(Rule::Keys(patterns)) => keys.add(patterns, number),
                Some(Rule::Attributes(_) | Rule::Values(..)) => {}
            }
        }

        let attributes = Policies::list(Scope::Attributes, &filters, &mut listed);
        let data = Policies::list(Scope::Data, &filters, &mut listed);
        let message = Policies::list(Scope::Message, &filters, &mut listed);
        listed.sort();
        Self {
            listed,
            keys,
            attributes,
            data,
            message,
        }
    }

    /// Returns the numbers of the filters that may match the event, in order. `values` reads the
    /// event's values, and is called only if a filter needs them.
    ///
    /// # Errors
    /// When the budget runs out.
    ///
    /// # Panics
    /// When `values` was read for other filters.
    pub fn candidates<'e, V: Borrow<Values<'e>>>(
        &self,
        event: &Event,
        values: impl FnOnce() -> V,
        budget: &mut Budget,
    ) -> Result<Cow<'_, [usize]>, Exhausted> {
        if self.listed.has_no_marks() && self.keys.is_empty() {
            return Ok(Cow::Borrowed(self.listed.always()));
        }

        // Collect the event's index keys, and then the filters that are listed under them.
        let mut marks = Vec::new();
        if let Some(tags) = event.extension("tags").map(Attribute::text) {
            budget.spend(2 * tags.len())?;
            marks.extend(tags.split(',').map(|tag| tag_mark(tag.trim())));
        }
        self.attributes.mark_attributes(event, &mut marks, budget)?;
        if !self.data.is_empty() || !self.message.is_empty() {
            let values = values();
            let values = values.borrow();
            self.data
                .mark_values(values.all(Scope::Data), &mut marks, budget)?;
            let message_values = values.all(Scope::Message);
            self.message
                .mark_values(message_values, &mut marks, budget)?;
        }

        let mut candidates = self.listed.find(marks);
        self.keys.find(event, &mut candidates, budget)?;
        budget.spend(candidates.len())?;
        candidates.sort_unstable();
        candidates.dedup();
        Ok(Cow::Owned(candidates))
    }
}

fn tag_mark(tag: &str) -> u64 {
    mark(&("tag", tag))
}
