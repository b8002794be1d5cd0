//! Chooses the group of a new topic or queue.
//!
//! A queue that is named after a topic is placed with it: `orders-email` and `orders.audit` with
//! `orders`. Related resources then share a log entry without any configuration. Unrelated
//! resources go to the least loaded group.

use std::ops::Bound;

use millrace_model::{Catalog, GroupId, Name};

/// The characters that may separate a name from a suffix.
const SEPARATORS: [char; 3] = ['-', '.', '_'];

/// Chooses a group for a new topic or queue: one of `candidates`, unless balancing is on.
pub(super) fn choose_group(
    catalog: &Catalog,
    name: &Name,
    candidates: &[GroupId],
) -> Option<GroupId> {
    let related_group = group_of_prefix(catalog, name)
        .or_else(|| group_of_extension(catalog, name))
        .filter(|group| !catalog.layout.is_closed(*group));

    if catalog.layout.balancing.is_some() && !candidates.is_empty() {
        // Balancing moves the resource once it has load. Until then, it stays with the account's
        // transaction queue, with a related resource, or in the first data group.
        let transaction_queue = catalog.transaction_queues(name).next();
        let group = transaction_queue
            .map(|queue| queue.target())
            .or(related_group);
        return Some(group.unwrap_or(GroupId::DATA));
    }

    if related_group.is_some_and(|group| candidates.contains(&group)) {
        return related_group;
    }
    let groups = candidates.iter().copied();
    groups.min_by_key(|group| (catalog.placement.load(*group), *group))
}

/// Returns the group of the topic or queue whose name is the longest prefix of `name`.
fn group_of_prefix(catalog: &Catalog, name: &Name) -> Option<GroupId> {
    let separators = name.as_str().rmatch_indices(SEPARATORS);
    let prefixes = separators.map(|(at, _)| &name.as_str()[..at]);
    std::iter::once(name.as_str())
        .chain(prefixes)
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
        let mut successors = [queue, topic].into_iter().flatten();
        let extension = successors.find(|(name, _)| name.as_str().starts_with(&prefix));
        extension.map(|(_, group)| group)
    })
}
