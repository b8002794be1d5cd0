//! [`Policies`]: the places that `match` filters of one scope look at.

use std::collections::{BTreeMap, BTreeSet};

use crate::event::Event;
use crate::filter::condition::Leaf;
use crate::filter::index::clue::{IndexKey, Shape, TextForms};
use crate::filter::index::listed::{FiltersByKey, mark};
use crate::filter::policy::{Policy, Test};
use crate::filter::{Budget, Exhausted, Filter, Scope};

/// The attributes that every event may have.
const CORE_ATTRIBUTES: [&str; 8] = [
    "id",
    "source",
    "type",
    "specversion",
    "subject",
    "time",
    "datacontenttype",
    "dataschema",
];

/// The places that policies look at, each with the shapes of the texts that they ask for there.
#[derive(Debug, Default)]
pub(super) struct Policies(BTreeMap<Box<str>, BTreeSet<Shape>>);

impl Policies {
    /// Lists the policies of `scope` among `filters`. Of properties that must all hold, a policy is
    /// listed under the one that the fewest policies ask for in the same way.
    pub(super) fn list(
        scope: Scope,
        filters: &[Option<&Filter>],
        listed: &mut FiltersByKey,
    ) -> Self {
        let numbered = filters.iter().enumerate();
        let policies: Vec<(usize, &Policy)> = numbered
            .filter_map(|(number, filter)| Some((number, filter.as_ref()?.policy(scope)?)))
            .collect();
        let mut places = Self::default();
        let mut asked = BTreeMap::new();
        for (_, policy) in &policies {
            policy.each_test(&mut |test| {
                places.add(test);
                count(test, &mut asked);
            });
        }
        for (number, policy) in policies {
            let cost = |test: &Test| Some(marks(test)?.iter().map(|mark| asked[mark]).sum());
            match policy.cheapest_tests(&cost) {
                Some((_, tests)) => listed.add(number, tests.into_iter().flat_map(marks).flatten()),
                None => listed.add_always(number),
            }
        }
        places
    }

    fn add(&mut self, test: &Test) {
        let shapes = self.0.entry(test.place.clone()).or_default();
        shapes.extend(test.conditions.iter().filter_map(|condition| {
            match IndexKey::of(condition)? {
                IndexKey::Text(shape, _) => Some(shape),
                _ => None,
            }
        }));
    }

    /// Whether there is no policy.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the marks of an event's attributes.
    pub(super) fn mark_attributes(
        &self,
        event: &Event,
        marks: &mut Vec<u64>,
        budget: &mut Budget,
    ) -> Result<(), Exhausted> {
        if self.is_empty() {
            return Ok(());
        }
        let extensions = event.extensions.iter().map(|(name, _)| name.as_str());
        for name in CORE_ATTRIBUTES.into_iter().chain(extensions) {
            if let Some(shapes) = self.0.get(name)
                && let Some(text) = event.attribute(name)
            {
                mark_leaf(name, shapes, &Leaf::Attribute(&text), marks, budget)?;
            }
        }
        Ok(())
    }

    /// Adds the marks of values that were read, each with its place.
    pub(super) fn mark_values<'v, 'e: 'v>(
        &self,
        values: impl Iterator<Item = (&'v str, &'v Leaf<'e>)>,
        marks: &mut Vec<u64>,
        budget: &mut Budget,
    ) -> Result<(), Exhausted> {
        for (place, leaf) in values {
            if let Some(shapes) = self.0.get(place) {
                mark_leaf(place, shapes, leaf, marks, budget)?;
            }
        }
        Ok(())
    }
}

/// The marks of a test: an event that passes the test has at least one of them. `None` if an event
/// without a value can pass.
fn marks(test: &Test) -> Option<Vec<u64>> {
    let clues = test.conditions.iter().map(IndexKey::of);
    clues.map(|key| Some(mark(&(&*test.place, key?)))).collect()
}

/// Counts how often each mark is asked for.
fn count(test: &Test, asked: &mut BTreeMap<u64, usize>) {
    let any_value = mark(&(&*test.place, IndexKey::Value));
    for mark in marks(test).into_iter().flatten() {
        *asked.entry(mark).or_default() += 1;
        // An event that has the value asked for has a value.
        if mark != any_value {
            *asked.entry(any_value).or_default() += 1;
        }
    }
}

fn mark_leaf(
    place: &str,
    shapes: &BTreeSet<Shape>,
    leaf: &Leaf<'_>,
    marks: &mut Vec<u64>,
    budget: &mut Budget,
) -> Result<(), Exhausted> {
    // Each mark hashes the place.
    budget.spend((2 + shapes.len()) * (4 + place.len() / 16))?;

    let mut add = |key: IndexKey<'_>| marks.push(mark(&(place, key)));
    add(IndexKey::Value);
    if *leaf == Leaf::Null {
        add(IndexKey::Null);
    }
    if let Some(value) = leaf.boolean() {
        add(IndexKey::Boolean(value));
    }
    if let Some(number) = leaf.number() {
        add(IndexKey::Number(&number));
    }

    if let Some(text) = leaf.text() {
        let forms = TextForms::new(text);
        for shape in shapes {
            if let Some(piece) = forms.piece(*shape) {
                add(IndexKey::Text(*shape, piece));
            }
        }
    }
    Ok(())
}
