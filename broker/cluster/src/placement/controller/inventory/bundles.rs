//! Groups the resources that move together, and finds what pins them.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::Movable;
use millrace_model::{Catalog, Name, limit};

use super::Inventory;
use crate::placement::controller::spread::{Bundle, Pin, STALLING_BYTES_MAX};

impl Inventory {
    pub(super) fn bundles(
        &self,
        catalog: &Catalog,
        resources: impl Iterator<Item = Movable>,
        rests: impl Fn(&Movable) -> bool,
    ) -> Vec<Bundle> {
        let owners = self.owners_of_quiet_queues(catalog);
        let is_idle = |topic: &Name, queue: &Name| owners.get(queue).is_some_and(|it| it != topic);
        let (mut seen, mut bundles) = (BTreeSet::new(), Vec::new());
        for resource in resources {
            let place = resource.place(catalog).ok();
            let Some((group, _)) = place.filter(|_| !seen.contains(&resource)) else {
                continue;
            };
            let mut bundle = Bundle {
                group,
                members: Vec::from_iter(catalog.connected(resource, is_idle)),
                ..Bundle::default()
            };
            for sample in bundle.members.iter().filter_map(|it| self.samples.get(it)) {
                let source = if sample.is_fed {
                    0
                } else {
                    sample.bytes_per_second
                };
                bundle.bytes += sample.size.bytes;
                bundle.bytes_per_second += sample.bytes_per_second;
                bundle.sources += source;
                bundle.busiest_source = bundle.busiest_source.max(source);
            }
            let members = || bundle.members.iter();
            let hub = members().map(|it| (inflows(catalog, it), it)).max();
            let hub = hub
                .filter(|(count, _)| *count > 1)
                .map(|(_, it)| it.clone());
            let is_large =
                |it: &&Movable| catalog.family((*it).clone()).len() > limit::MOVE_QUEUES_MAX;
            let pin = hub.as_ref().filter(is_large).cloned().map(Pin::Family);
            let pin = pin.or_else(|| members().find_map(|it| self.pin(catalog, it)));
            bundle.pin = pin.or_else(|| members().any(&rests).then_some(Pin::Resting));
            bundle.hub = hub;
            seen.extend(bundle.members.iter().cloned());
            bundles.push(bundle);
        }
        bundles
    }

    fn pin(&self, catalog: &Catalog, member: &Movable) -> Option<Pin> {
        let sample = self.samples.get(member).copied().unwrap_or_default();
        let pin = match () {
            () if !catalog.ties(member).is_empty() => Pin::Tied,
            () if sample.is_raising => Pin::Raise,
            () if sample.is_redriving => Pin::Redrive,
            () if sample.size.stalling_bytes > STALLING_BYTES_MAX => Pin::Stalls,
            () => return None,
        };
        Some(pin(member.clone()))
    }

    /// Maps each queue with several topics and less than half of their load to the busiest topic.
    /// The queue stays with that topic, and does not bind the others into one bundle.
    fn owners_of_quiet_queues(&self, catalog: &Catalog) -> BTreeMap<Name, Name> {
        let load = |it: &Movable| self.samples.get(it).map_or(0, |it| it.bytes_per_second);
        let owners = catalog.queues.keys().filter_map(|name| {
            let queue = Movable::Queue(name.clone());
            let topics = BTreeSet::from_iter(catalog.feeders(&queue));
            let owner = topics.iter().max_by_key(|it| load(it))?;
            let is_quiet = topics.len() > 1 && load(&queue) * 2 < topics.iter().map(load).sum();
            is_quiet.then(|| (name.clone(), owner.name().clone()))
        });
        owners.collect()
    }
}

/// The number of topics and queues that lead to a resource.
fn inflows(catalog: &Catalog, resource: &Movable) -> usize {
    let sources = match resource {
        Movable::Queue(name) => catalog.uses.sources_of(name).count(),
        _ => 0,
    };
    catalog.feeders(resource).len() + sources
}
