//! Finds the queues and subscriptions of a plan that are in other groups than the event.

use millrace_model::command::{
    Advance, Conclude, Delivery, Elsewhere, Park, Publish, Redo, RedriveParked,
};
use millrace_model::{Catalog, GroupId};

/// The command that publishes in group `home`, with what its plans name of other groups.
pub(crate) fn publish(catalog: &Catalog, home: GroupId, mut publish: Publish) -> Publish {
    let mut found = Finder::new(catalog, home);
    for event in &publish.events {
        found.look(&event.deliveries, &event.parked);
    }
    publish.elsewhere = found.done();
    publish
}

/// The same for the command that delivers parked events.
pub(crate) fn redrive_parked(
    catalog: &Catalog,
    home: GroupId,
    mut redrive: RedriveParked,
) -> RedriveParked {
    let mut found = Finder::new(catalog, home);
    for event in &redrive.events {
        found.look(&event.deliveries, &event.parked);
    }
    redrive.elsewhere = found.done();
    redrive
}

/// The same for the command that advances a subscription's cursor.
pub(crate) fn advance(catalog: &Catalog, home: GroupId, mut advance: Advance) -> Advance {
    let mut found = Finder::new(catalog, home);
    for event in &advance.events {
        found.look(&event.deliveries, &event.parked);
    }
    advance.elsewhere = found.done();
    advance
}

/// The same for the command that advances a redo.
pub(crate) fn redo(catalog: &Catalog, home: GroupId, mut redo: Redo) -> Redo {
    let mut found = Finder::new(catalog, home);
    for event in &redo.events {
        found.look(&event.deliveries, &event.parked);
    }
    redo.elsewhere = found.done();
    redo
}

/// The same for the command that ends a transaction.
pub(crate) fn conclude(catalog: &Catalog, home: GroupId, mut conclude: Conclude) -> Conclude {
    let mut found = Finder::new(catalog, home);
    for concluded in &conclude.events {
        found.look(&concluded.event.deliveries, &concluded.event.parked);
    }
    conclude.elsewhere = found.done();
    conclude
}

/// Finds what is not in one group.
struct Finder<'a> {
    catalog: &'a Catalog,
    home: GroupId,
    /// Whether there is more than one group to look in.
    looks: bool,
    elsewhere: Elsewhere,
}

impl<'a> Finder<'a> {
    fn new(catalog: &'a Catalog, home: GroupId) -> Self {
        Self {
            catalog,
            home,
            looks: catalog.placement.groups().any(|group| group != home),
            elsewhere: Elsewhere::default(),
        }
    }

    fn look(&mut self, deliveries: &[Delivery], parked: &[Park]) {
        if !self.looks {
            return;
        }
        let (home, placement) = (self.home, &self.catalog.placement);
        let queues = deliveries.iter().map(|delivery| delivery.queue);
        let queues = queues.map(|queue| (queue, placement.queue(queue)));
        let queues = queues.filter(|(_, group)| *group != home);
        self.elsewhere.queues.extend(queues);
        let lists = parked.iter().map(|park| park.subscription);
        let lists = lists.map(|list| (list, placement.subscription(list)));
        let lists = lists.filter(|(_, group)| *group != home);
        self.elsewhere.subscriptions.extend(lists);
    }

    fn done(mut self) -> Elsewhere {
        self.elsewhere.queues.sort_unstable();
        self.elsewhere.queues.dedup();
        self.elsewhere.subscriptions.sort_unstable();
        self.elsewhere.subscriptions.dedup();
        self.elsewhere
    }
}
