//! Groups the resources that move together, and finds what pins them.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::catalog::Movable;
use millrace_model::{Catalog, Name, limit};

use super::Inventory;
use crate::placement::controller::spread::{Bundle, Pin, STALLING_BYTES_MAX};

impl Inventory {
    /// The bundles that contain `resources`, each once. A bundle is pinned as resting if one of its
    /// members `rests`, and nothing else pins it.
    pub(super) fn bundles(
        &self,
        catalog: &Catalog,
        resources: impl Iterator<Item = Movable>,
        rests: impl Fn(&Movable) -> bool,
    ) -> Vec<Bundle> {
        let owners = self.owners_of_quiet_queues(catalog);
        let is_idle =
            |topic: &Name, queue: &Name| owners.get(queue).is_some_and(|owner| owner != topic);

        let mut seen = BTreeSet::new();
        let mut bundles = Vec::new();
        for resource in resources {
            if seen.contains(&resource) {
                continue;
            }
            let Ok((group, _)) = resource.place(catalog) else {
                continue;
            };

            let members = Vec::from_iter(catalog.connected(resource, is_idle));
            let mut bundle = Bundle {
                group,
                hub: hub(catalog, &members),
                members,
                ..Bundle::default()
            };
            self.add_up_samples(&mut bundle);
            bundle.pin = self.lasting_pin(catalog, &bundle);
            if bundle.pin.is_none() && bundle.members.iter().any(&rests) {
                bundle.pin = Some(Pin::Resting);
            }

            seen.extend(bundle.members.iter().cloned());
            bundles.push(bundle);
        }
        bundles
    }

    /// Adds the sizes and loads of a bundle's members to its totals.
    fn add_up_samples(&self, bundle: &mut Bundle) {
        for sample in bundle
            .members
            .iter()
            .filter_map(|member| self.samples.get(member))
        {
            bundle.bytes += sample.size.bytes;
            bundle.bytes_per_second += sample.bytes_per_second;
            if !sample.is_fed {
                bundle.sources += sample.bytes_per_second;
                bundle.busiest_source = bundle.busiest_source.max(sample.bytes_per_second);
            }
        }
    }

    /// The reason why a bundle cannot move, apart from a cooldown.
    fn lasting_pin(&self, catalog: &Catalog, bundle: &Bundle) -> Option<Pin> {
        if let Some(hub) = &bundle.hub
            && catalog.family(hub.clone()).len() > limit::MOVE_QUEUES_MAX
        {
            return Some(Pin::Family(hub.clone()));
        }
        bundle
            .members
            .iter()
            .find_map(|member| self.member_pin(catalog, member))
    }

    /// The reason why a resource cannot move, apart from a cooldown.
    fn member_pin(&self, catalog: &Catalog, member: &Movable) -> Option<Pin> {
        let sample = self.samples.get(member).copied().unwrap_or_default();
        if !catalog.colocation_constraints(member).is_empty() {
            Some(Pin::Tied(member.clone()))
        } else if sample.is_raising {
            Some(Pin::Raise(member.clone()))
        } else if sample.is_redriving {
            Some(Pin::Redrive(member.clone()))
        } else if sample.size.stalling_bytes > STALLING_BYTES_MAX {
            Some(Pin::Stalls(member.clone()))
        } else {
            None
        }
    }

    /// Maps each queue with several topics and less than half of their load to the busiest topic.
    /// The queue stays with that topic, and does not bind the others into one bundle.
    fn owners_of_quiet_queues(&self, catalog: &Catalog) -> BTreeMap<Name, Name> {
        let load = |resource: &Movable| {
            self.samples
                .get(resource)
                .map_or(0, |sample| sample.bytes_per_second)
        };
        let owners = catalog.queues.keys().filter_map(|name| {
            let queue = Movable::Queue(name.clone());
            let topics = BTreeSet::from_iter(catalog.feeders(&queue));
            let owner = topics.iter().max_by_key(|topic| load(topic))?;
            let is_quiet = topics.len() > 1 && load(&queue) * 2 < topics.iter().map(load).sum();
            is_quiet.then(|| (name.clone(), owner.name().clone()))
        });
        owners.collect()
    }
}

/// The member that the most topics and queues lead to, if more than one does.
fn hub(catalog: &Catalog, members: &[Movable]) -> Option<Movable> {
    let (count, member) = members
        .iter()
        .map(|member| (inflows(catalog, member), member))
        .max()?;
    (count > 1).then(|| member.clone())
}

/// The number of topics and queues that lead to a resource.
fn inflows(catalog: &Catalog, resource: &Movable) -> usize {
    let sources = match resource {
        Movable::Queue(name) => catalog.uses.sources_of(name).count(),
        _ => 0,
    };
    catalog.feeders(resource).len() + sources
}
