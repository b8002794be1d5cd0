//! Finds the queues and subscriptions of a plan that are in other groups than the event.

use millrace_model::log::command::{Delivery, Park, RemoteTargets};
use millrace_model::{Catalog, GroupId};

/// Returns the destinations outside group `home`, given the deliveries and parks of each event.
pub(crate) fn elsewhere<'a>(
    catalog: &Catalog,
    home: GroupId,
    plans: impl Iterator<Item = (&'a Vec<Delivery>, &'a Vec<Park>)>,
) -> RemoteTargets {
    let placement = &catalog.placement;
    let mut remote = RemoteTargets::default();
    if placement.groups().all(|group| group == home) {
        return remote;
    }

    for (deliveries, parked) in plans {
        let queues = deliveries.iter().map(Delivery::target);
        let queues = queues.map(|queue| (queue, placement.queue(queue)));
        let queues = queues.filter(|(_, group)| *group != home);
        remote.queues.extend(queues);

        let lists = parked.iter().map(|park| park.subscription);
        let lists = lists.map(|list| (list, placement.subscription(list)));
        let lists = lists.filter(|(_, group)| *group != home);
        remote.subscriptions.extend(lists);
    }

    remote.queues.sort_unstable();
    remote.queues.dedup();
    remote.subscriptions.sort_unstable();
    remote.subscriptions.dedup();
    remote
}
