//! Tells by filters alone which events of a topic cannot reach a change.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use millrace_model::catalog::Subscription;
use millrace_model::filter::{Budget, Filter, Index, PropertyPaths};
use millrace_model::{Catalog, Event, Name, limit};

use super::sides::{Sides, onward_topics};

/// The union of some filters. `None` stands for one that takes every event.
pub(in crate::rollout) struct Reach {
    filters: Vec<Option<Filter>>,
    places: PropertyPaths,
    index: Index,
}

impl Reach {
    /// The first filters on the paths from `entry` to the members, on both sides.
    pub(in crate::rollout) fn of_members(sides: &Sides, entry: &Name) -> Self {
        if sides
            .members
            .values()
            .any(|name| name.topic == *entry && name.subscription.is_none())
        {
            return Self::new(vec![None]);
        }

        let mut filters = Vec::new();
        for catalog in &sides.catalogs {
            let mut pending = vec![entry];
            let mut visited = BTreeSet::new();
            while let Some(topic) = pending.pop() {
                let Some(route) = catalog.topics.get(topic) else {
                    continue;
                };
                if !visited.insert(topic) {
                    continue;
                }

                for subscription in route.subscriptions.values() {
                    let config = &subscription.settings.config;
                    let is_member = sides.members.contains_key(&subscription.id);
                    let mut onward =
                        onward_topics(subscription).filter(|topic| sides.entries.contains(*topic));

                    if !is_member && config.filter.is_none() && config.stages().is_empty() {
                        pending.extend(onward);
                    } else if is_member || onward.next().is_some() {
                        filters.push(compile(catalog, subscription));
                    }
                }
            }
        }
        Self::new(filters)
    }

    /// The filters of these subscriptions.
    pub(in crate::rollout) fn of_all<'s>(
        catalog: &Catalog,
        subscriptions: impl Iterator<Item = &'s Subscription>,
    ) -> Self {
        let filters = subscriptions.map(|subscription| compile(catalog, subscription));
        Self::new(filters.collect())
    }

    fn new(filters: Vec<Option<Filter>>) -> Self {
        Self {
            places: PropertyPaths::of(filters.iter().flatten()),
            index: Index::new(filters.iter().map(Option::as_ref)),
            filters,
        }
    }

    /// Returns whether a filter takes the event, or that is too expensive to find out.
    pub(in crate::rollout) fn may_take(&self, event: &Event) -> bool {
        let mut budget = Budget::new(limit::EVENT_FILTER_STEPS_MAX);
        let read = OnceCell::new();
        let values = || read.get_or_init(|| self.places.read(event));

        let Ok(candidates) = self.index.candidates(event, values, &mut budget) else {
            return true;
        };
        candidates.iter().any(|index| {
            let filter = self.filters[*index].as_ref();
            filter.is_none_or(|filter| {
                filter
                    .matches_with(event, values, &mut budget)
                    .unwrap_or(true)
            })
        })
    }
}

fn compile(catalog: &Catalog, subscription: &Subscription) -> Option<Filter> {
    let config = subscription.settings.config.filter.as_ref()?;
    let absence = config
        .absence
        .unwrap_or(subscription.absence(catalog.version));
    Some(Filter::compile(config).ok()?.with_absence(absence))
}
