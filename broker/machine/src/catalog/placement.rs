//! Chooses the group of a new topic or queue.
//!
//! A queue that is named after a topic is placed with it: `orders-email` and `orders.audit` with
//! `orders`. Related resources then share a log entry without any configuration. Unrelated
//! resources go to the least loaded group.

use std::ops::Bound;

use millrace_model::{Catalog, GroupId, Name};

/// The characters that may separate a name from a suffix.
const SEPARATORS: [char; 3] = ['-', '.', '_'];

/// Chooses one of `among` for a new topic or queue.
pub(super) fn choose_group(catalog: &Catalog, name: &Name, among: &[GroupId]) -> Option<GroupId> {
    let family = group_of_prefix(catalog, name).or_else(|| group_of_extension(catalog, name));
    let family = family.filter(|it| !catalog.layout.is_closed(*it));
    if catalog.layout.balancing.is_some() && !among.is_empty() {
        // A new resource has no known ties yet. The controller moves it once it has load.
        let transactions = catalog
            .transaction_queues(name)
            .next()
            .map(|it| it.target());
        return transactions.or(family).or(Some(GroupId::DATA));
    }
    let least_loaded = among
        .iter()
        .copied()
        .min_by_key(|group| (catalog.placement.load(*group), *group));
    family
        .filter(|group| among.contains(group))
        .or(least_loaded)
}

/// Returns the group of the topic or queue whose name is the longest prefix of `name`.
fn group_of_prefix(catalog: &Catalog, name: &Name) -> Option<GroupId> {
    let cuts = name.as_str().rmatch_indices(SEPARATORS);
    let shorter = cuts.map(|(at, _)| &name.as_str()[..at]);
    std::iter::once(name.as_str())
        .chain(shorter)
        .find_map(|name| {
            let topic = catalog.topics.get(name).map(|route| route.topic.group);
            topic.or_else(|| catalog.queues.get(name).map(|queue| queue.group))
        })
}

/// Returns the group of the first queue or topic whose name extends `name`.
fn group_of_extension(catalog: &Catalog, name: &Name) -> Option<GroupId> {
    SEPARATORS.into_iter().find_map(|separator| {
        let prefix = format!("{name}{separator}");
        let from = (Bound::Excluded(prefix.as_str()), Bound::Unbounded);
        let queue = catalog.queues.range::<_, str>(from).next();
        let queue = queue.map(|(name, queue)| (name, queue.group));
        let topic = catalog.topics.range::<_, str>(from).next();
        let topic = topic.map(|(name, route)| (name, route.topic.group));
        let mut next = [queue, topic].into_iter().flatten();
        let extension = next.find(|(name, _)| name.as_str().starts_with(&prefix));
        extension.map(|(_, group)| group)
    })
}
