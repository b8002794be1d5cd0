//! Derives a route from the one before, at a cost that follows the number of changes.

use std::sync::Arc;

use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::router::PlanError;

use super::ReadyRoute;
use crate::call::shared::Shared;
use crate::plan::ready::CompiledSubscription;
use crate::plan::route_index::{EDITS_MAX, Edit};

impl ReadyRoute {
    /// Prepares `route` if it differs from this one only in a few ordinary subscriptions.
    pub(super) fn edited(
        &self,
        shared: &Arc<Shared>,
        route: &Arc<TopicRoute>,
        catalog: &Catalog,
    ) -> Result<Option<Self>, PlanError> {
        let has_same_setting = self.other_side.is_none()
            && self.format == catalog.version
            && self.route.topic == route.topic
            && self.route.destinations.is(&route.destinations);
        let changes = Vec::from_iter(self.route.changed_subscriptions(route).take(EDITS_MAX));
        let mut changed = changes.iter().flatten().flatten();
        if !has_same_setting || changes.len() == EDITS_MAX || !changed.all(|one| is_ordinary(one)) {
            return Ok(None);
        }

        let mut subscriptions = Vec::with_capacity(self.subscriptions.len() + changes.len());
        subscriptions.extend_from_slice(&self.subscriptions);
        let mut places = self.places.clone();
        let mut plugin_users = self.plugin_users;
        let mut edits = Vec::new();
        for [old, new] in changes {
            if let Some(old) = old.and_then(|one| one.on_side(None)) {
                let at = position_of(&subscriptions, &old);
                plugin_users -= usize::from(subscriptions.remove(at).runs_plugin());
                edits.push(Edit::Remove(at));
            }
            if let Some(new) = new.and_then(|one| one.on_side(None)) {
                let before = self.find(&new);
                let mut ready =
                    CompiledSubscription::new(shared, self.topic(), None, &new, catalog, before)?;
                ready.tally = shared.scores.tallies.synchronous(new.id, &self.seen);
                places = places.and(ready.filters());
                plugin_users += usize::from(ready.runs_plugin());

                let at = position_of(&subscriptions, &new);
                subscriptions.insert(at, Arc::new(ready));
                edits.push(Edit::Insert(at));
            }
        }

        let edited = match self.index.edited(&edits, &subscriptions) {
            Some(index) => Self {
                subscriptions,
                places,
                index,
                plugin_users,
                ..Self::of(route, catalog, Vec::new())
            },
            None => Self::of(route, catalog, subscriptions),
        };
        Ok(Some(Self {
            asynchronous: self.asynchronous.clone(),
            admission: self.admission.clone(),
            seen: Arc::clone(&self.seen),
            arrivals: Arc::clone(&self.arrivals),
            ..edited
        }))
    }
}

fn is_ordinary(subscription: &Subscription) -> bool {
    !subscription.is_asynchronous() && subscription.open_change().is_none()
}

/// Where a subscription is, or belongs.
fn position_of(subscriptions: &[Arc<CompiledSubscription>], subscription: &Subscription) -> usize {
    subscriptions.partition_point(|ready| ready.subscription.name < subscription.name)
}
