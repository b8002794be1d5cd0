//! Finds the version that handled an event, and its destinations.

use millrace_model::catalog::{Catalog, Subscription};
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Decision, Event, Feature, Name, QueueId, TopicId};

use super::VisitedTopic;

/// The routing of the version that a decision names. It names one if the version does not follow
/// from the event's share. `historic` is the subscription at that time.
pub(super) fn named_routing<'c>(
    catalog: &'c Catalog,
    visited: &VisitedTopic,
    historic: &Subscription,
    decision: &Decision,
) -> Option<&'c Routing> {
    let route = catalog.topics.get(visited.name.as_ref()?)?;
    let current = route.subscriptions.get(&historic.name)?;
    if current.id != historic.id {
        return None;
    }

    let version = current.versions.get(decision.version()?)?;
    Some(&version.routing)
}

/// The number of the version that made a decision, while the subscription keeps that version.
pub(super) fn version_number(
    catalog: &Catalog,
    visited: &VisitedTopic,
    historic: &Subscription,
    (decision, event): (&Decision, &Event),
) -> Option<u64> {
    if let Some(named) = decision.version() {
        return Some(named);
    }
    let route = catalog.topics.get(visited.name.as_ref()?)?;
    let current = route.subscriptions.get(&historic.name)?;
    if current.id != historic.id {
        return None;
    }

    let config = &historic.settings.config;
    if config
        .canary
        .as_ref()
        .is_some_and(|canary| canary.takes(event))
    {
        let mut deployments = current.deployments.iter();
        let trial = deployments.rfind(|step| step.revision <= historic.settings.version)?;
        return trial.version;
    }

    // The first version is not stored while it is the only one, and has no plugin.
    let routing = config.routing();
    if current.versions.is_empty() && catalog.has(Feature::Versions) {
        return (current.settings.config.routing() == routing).then_some(1);
    }
    current.versions.number_of(&routing)
}

/// Finds the name of the topic `id` among the destinations of a subscription.
pub(super) fn destination_topic(
    catalog: &Catalog,
    subscription: &Subscription,
    id: TopicId,
) -> VisitedTopic {
    let destinations = subscription.settings.config.all_destinations();
    let mut names = destinations.filter_map(|to| match to {
        DestinationRef::Topic(name) => Some(name),
        DestinationRef::Queue(_) => None,
    });

    let has_id = |name: &Name| {
        catalog
            .topics
            .get(name)
            .is_some_and(|route| route.topic.id == id)
    };
    let name = names.find(|name| has_id(name)).cloned();
    VisitedTopic { id, name }
}

/// Finds the name of the queue `id`. One of another account, or one that was deleted since, is
/// known only from the destinations of the subscription.
pub(super) fn destination_queue(
    catalog: &Catalog,
    subscription: Option<&Subscription>,
    id: QueueId,
) -> Option<Name> {
    let destinations = subscription
        .iter()
        .flat_map(|known| known.settings.config.all_destinations());
    let names = Vec::from_iter(destinations.filter_map(DestinationRef::queue));

    let has_id = |name: &Name| catalog.queues.get(name).is_some_and(|queue| queue.id == id);
    let own_name = || {
        let name = &catalog.whole_queue(id)?.name;
        name.account().is_none().then_some(name)
    };
    let only_name = names.first().copied().filter(|_| names.len() == 1);
    let name = names.iter().copied().find(|name| has_id(name));
    name.or_else(own_name).or(only_name).cloned()
}
