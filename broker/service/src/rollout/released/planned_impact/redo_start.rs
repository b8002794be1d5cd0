//! Finds the events that a redo may correct once a subscription's version is replaced.
//!
//! A redo runs one subscription and skips its filter. It is only right for events that met today's
//! filter, admission and sibling subscriptions.

use millrace_model::catalog::{FormerSubscription, Subscription, TopicRoute};
use millrace_model::jobs::cursor::Start;
use millrace_model::log::query::EventsWanted;
use millrace_model::rollout::deployment::Deployment;
use millrace_model::{Catalog, Revision, SubscriptionConfig};

use crate::base::lookup;
use crate::{PluginTarget, Rollout};

impl Rollout<'_> {
    /// Returns the first retained event since the target's version started, and since the rest of
    /// its topic's routing last changed. Returns `None` if there is none, or if that is unknown.
    pub(super) async fn redo_start(self, target: PluginTarget<'_>) -> Option<Start> {
        let catalog = self.context.fresh().await.ok()?;
        let (route, subscription) =
            lookup::subscription(&catalog, target.topic, target.subscription?).ok()?;

        // A cursor changes versions at a position that is not recorded. During a move, a page has
        // the events of only one group.
        if subscription.is_asynchronous() || route.topic.moving.is_some() {
            return None;
        }

        let wanted = EventsWanted::Following(unchanged_since(&catalog, route, subscription)?);
        let page = self.messaging().retained_page(&route.topic, wanted, 1);
        let page = page.await.ok()?;
        let first_event = page.events.first()?;

        // A topic that already drops events will soon drop its oldest. A time stays valid then.
        let mut start = Start::default();
        if first_event.sequence == page.first && page.first > 1 {
            start.time = Some(first_event.accepted_at);
        } else {
            start.sequence = Some(first_event.sequence);
        }
        Some(start)
    }
}

/// Returns the latest revision that started the subscription's version, or changed the topic's
/// admission or other subscriptions.
fn unchanged_since(
    catalog: &Catalog,
    route: &TopicRoute,
    subscription: &Subscription,
) -> Option<Revision> {
    let archive = catalog
        .archived_subscriptions
        .values()
        .map(|former| &**former);
    let (own_past, siblings_past): (Vec<_>, Vec<_>) = archive
        .filter(|former| former.topic == route.topic.id)
        .partition(|former| former.subscription.id == subscription.id);

    let mut revisions = vec![settings_since(subscription, &own_past)];
    revisions.extend(stages_since(subscription));
    revisions.extend(route.topic.history().last().map(|last| last.revision));
    revisions.extend(siblings_past.iter().map(|former| former.until));
    for sibling in route.subscriptions.values() {
        if sibling.id != subscription.id {
            revisions.push(sibling.settings.version);
        }
    }
    let latest = revisions.into_iter().max()?;

    // The archive drops its oldest entries, so it may have forgotten a later deletion.
    let oldest_entry = catalog.archived_subscriptions.get_min();
    let has_gap = oldest_entry.is_some_and(|(number, former)| *number > 1 && former.until > latest);
    if has_gap && route.since > latest {
        return None;
    }
    Some(latest)
}

/// Returns since when the subscription has its filter and destinations. A pause or a label does
/// not start a new version. `past` has its archived states, oldest first.
fn settings_since(subscription: &Subscription, past: &[&FormerSubscription]) -> Revision {
    let current = &subscription.settings;
    let newest_first = past.iter().rev().map(|old| &old.subscription.settings);
    let alike = newest_first.take_while(|old| routes_alike(&old.config, &current.config));
    alike.last().unwrap_or(current).version
}

/// Returns whether `old` selected the same events as `current`, and used or tried its destinations.
fn routes_alike(old: &SubscriptionConfig, current: &SubscriptionConfig) -> bool {
    let trial = old.canary.as_ref();
    let selects_alike = old.filter == current.filter
        && old.unmatched == current.unmatched
        && old.run == current.run
        && trial.is_none_or(|trial| trial.filter.is_none());
    let tried_destinations = trial.and_then(|trial| trial.to.as_ref());

    selects_alike && (old.to == current.to || tried_destinations == Some(&current.to))
}

/// Returns since when the subscription's plugins handle events, their trial included. Returns
/// `None` if it has never had any.
fn stages_since(subscription: &Subscription) -> Option<Revision> {
    let stages = subscription.settings.config.stages();
    let runs_stages =
        |entry: &&Deployment| *entry.pipeline == *stages || entry.deployed() == stages;

    let newest_first = subscription.deployments.iter().rev();
    let first = newest_first.take_while(runs_stages).last()?;
    if stages.is_empty() && first.follows_no_plugin {
        return None;
    }
    Some(first.revision)
}
