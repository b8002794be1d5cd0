//! Finds the version that handled an event, and its destinations.

use millrace_model::catalog::{Catalog, Subscription};
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Decision, Name, QueueId, TopicId};

use super::VisitedTopic;

/// The version that a decision names, because it does not follow from the share of the event.
/// `then` is the subscription at that time.
pub(super) fn named<'c>(
    catalog: &'c Catalog,
    stop: &VisitedTopic,
    then: &Subscription,
    made: &Decision,
) -> Option<&'c Routing> {
    let route = catalog.topics.get(stop.name.as_ref()?)?;
    let now = route.subscriptions.get(&then.name)?;
    let version = now.versions.get(made.version()?);
    version.filter(|_| now.id == then.id).map(|it| &it.routing)
}

/// The topic `id` that a subscription leads to.
pub(super) fn onward(catalog: &Catalog, subscription: &Subscription, id: TopicId) -> VisitedTopic {
    let to = subscription.settings.config.all_destinations();
    let mut names = to.filter_map(|to| match to {
        DestinationRef::Topic(name) => Some(name),
        DestinationRef::Queue(_) => None,
    });
    let is_it = |name: &&Name| {
        catalog
            .topics
            .get(*name)
            .is_some_and(|it| it.topic.id == id)
    };
    let name = names.find(is_it).cloned();
    VisitedTopic { id, name }
}

/// The name of the queue `id` that a subscription leads to. One that was deleted since is known if
/// the subscription had no other.
pub(super) fn queue(catalog: &Catalog, subscription: &Subscription, id: QueueId) -> Option<Name> {
    let to = subscription.settings.config.all_destinations();
    let names = to.filter_map(|to| match to {
        DestinationRef::Queue(name) => Some(name),
        DestinationRef::Topic(_) => None,
    });
    let names: Vec<&Name> = names.collect();
    let is_it = |name: &&&Name| catalog.queues.get(**name).is_some_and(|it| it.id == id);
    match (names.iter().find(is_it), &names[..]) {
        (Some(name), _) | (None, [name]) => Some((*name).clone()),
        _ => None,
    }
}
