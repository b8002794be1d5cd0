//! [`ReadyRoute`]: a topic's subscriptions, prepared for routing.

mod edited;

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use millrace_lane::Lane;
use millrace_model::base::id::{Revision, TopicId};
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::filter::PropertyPaths;
use millrace_model::observe::printout::Printouts;
use millrace_model::router::{PlanError, PlanSide};
use millrace_model::{FormatVersion, Name};
use parking_lot::Mutex;

use crate::call::shared::Shared;
use crate::observe::tally::{Arrivals, EventCount};
use crate::plan::ready::CompiledSubscription;
use crate::plan::ready_admission::ReadyAdmission;
use crate::plan::route_index::RouteIndex;

/// A topic with more subscriptions is prepared in [`LANE`], since all may have changed.
const INLINE_SUBSCRIPTIONS_MAX: usize = 16;

static LANE: LazyLock<Lane> = LazyLock::new(Lane::default);

/// The subscriptions of a topic, by name.
pub(crate) struct ReadyRoute {
    /// The route of the catalog from which this one was made.
    route: Arc<TopicRoute>,
    /// The revision of the catalog that it was made at.
    revision: Revision,
    /// The format of that catalog, on which the meaning of a filter can depend.
    format: FormatVersion,
    /// The subscriptions that run while an event is published.
    pub(crate) subscriptions: Vec<Arc<CompiledSubscription>>,
    /// The subscriptions that read the topic's retained events.
    pub(crate) asynchronous: Vec<Arc<CompiledSubscription>>,
    /// The paths in the event data that any of the filters reads.
    pub(crate) places: PropertyPaths,
    /// Finds the subscriptions whose filters may take an event.
    pub(crate) index: RouteIndex,
    /// The plugin that admits events to the topic.
    pub(crate) admission: Option<Arc<ReadyAdmission>>,
    /// How many of `subscriptions` run a plugin.
    pub(crate) plugin_users: usize,
    /// The number of published events.
    pub(crate) seen: EventCount,
    /// Counts of the refused and unmatched events.
    pub(crate) arrivals: Arc<Arrivals>,
    /// If the topic has members of an open change: its number, and the side that is not active.
    other_side: Option<(u64, Arc<Self>)>,
    /// As [`Routes::isolation`].
    isolation: Option<Arc<Printouts>>,
}

/// The routes in use: for each topic, the newest one that was requested.
#[derive(Clone, Default)]
pub(crate) struct Routes {
    by_topic: Arc<Mutex<HashMap<TopicId, Arc<ReadyRoute>>>>,
    /// The printouts, if the routes belong to a [`millrace_model::Router::isolated`].
    pub(crate) isolation: Option<Arc<Printouts>>,
}

impl Routes {
    pub(crate) fn isolated(printouts: Printouts) -> Self {
        Self {
            isolation: Some(Arc::new(printouts)),
            ..Self::default()
        }
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.isolation.is_some()
    }

    /// The route of a topic of `catalog`. It is rebuilt only when the topic or its subscriptions
    /// change. That is safe, because a destination either cannot be deleted while it is in use, or
    /// its change counts as a change of the topic. Unchanged subscriptions are reused, so that a
    /// change of one does not restart the plugins of the others.
    ///
    /// # Errors
    /// [`PlanError::Unavailable`] when a bound plugin is not in the catalog.
    pub(crate) async fn get(
        &self,
        shared: &Arc<Shared>,
        route: &Arc<TopicRoute>,
        catalog: &Arc<Catalog>,
    ) -> Result<Arc<ReadyRoute>, PlanError> {
        if route.subscriptions.len() <= INLINE_SUBSCRIPTIONS_MAX {
            return self.get_or_make(shared, route, catalog);
        }

        if let Some(cached) = self.cached(route.topic.id)
            && cached.is_for(route, catalog)
        {
            return Ok(cached);
        }

        let (account, _) = millrace_model::Account::split(route.topic.name.as_str());
        let routes = self.clone();
        let shared = Arc::clone(shared);
        let route = Arc::clone(route);
        let catalog = Arc::clone(catalog);
        let job = move || routes.get_or_make(&shared, &route, &catalog);
        // Boxed, so that only the first event after a change pays for it.
        let result = Box::pin(LANE.run(account.unwrap_or_default(), job)).await;
        result.map_err(|_| PlanError::Unavailable("the subscriptions are not ready".to_owned()))?
    }

    /// Replaces the routes with plugins that `catalog` has changed, without waiting for their next
    /// event, and drops those of deleted topics. That ends the work of their old plugins.
    pub(crate) async fn refresh(&self, shared: &Arc<Shared>, catalog: &Arc<Catalog>) {
        for route in self.outdated(catalog) {
            // The topic's next event gets the error.
            let _ = self.get(shared, &route, catalog).await;
        }
    }

    /// Returns the catalog's routes whose cached form has plugins and is out of date. Removes those
    /// of deleted topics from the cache.
    fn outdated(&self, catalog: &Catalog) -> Vec<Arc<TopicRoute>> {
        let mut changed = Vec::new();
        let mut deleted = Vec::new();
        let mut routes = self.by_topic.lock();
        routes.retain(|id, cached| {
            if cached.revision >= catalog.revision || !cached.binds_plugins() {
                return true;
            }

            let route = catalog.topics.get(cached.topic());
            let Some(route) = route.filter(|route| route.topic.id == *id) else {
                // Dropped after the lock is released.
                deleted.push(Arc::clone(cached));
                return false;
            };

            if !Arc::ptr_eq(route, &cached.route) {
                changed.push(Arc::clone(route));
            }
            true
        });
        drop(routes);
        changed
    }

    fn cached(&self, topic: TopicId) -> Option<Arc<ReadyRoute>> {
        let routes = self.by_topic.lock();
        routes.get(&topic).cloned()
    }

    fn get_or_make(
        &self,
        shared: &Arc<Shared>,
        route: &Arc<TopicRoute>,
        catalog: &Catalog,
    ) -> Result<Arc<ReadyRoute>, PlanError> {
        let cached = self.cached(route.topic.id);
        if let Some(cached) = &cached
            && cached.is_for(route, catalog)
        {
            return Ok(Arc::clone(cached));
        }

        let fresh = Arc::new(match &self.isolation {
            Some(printouts) => ReadyRoute::isolated(shared, route, catalog, printouts)?,
            None => ReadyRoute::new(shared, route, catalog, cached.as_deref())?,
        });

        // A request with an old catalog must not replace a newer route.
        if cached.is_none_or(|cached| cached.revision <= fresh.revision) {
            self.keep(route.topic.id, &fresh, catalog);
        }
        Ok(fresh)
    }

    fn keep(&self, topic: TopicId, fresh: &Arc<ReadyRoute>, catalog: &Catalog) {
        let mut routes = self.by_topic.lock();
        // Removes deleted topics once they are the majority.
        if routes.len() > 2 * catalog.topics.len() + 16 {
            let live: std::collections::BTreeSet<TopicId> = catalog
                .topics
                .values()
                .map(|route| route.topic.id)
                .collect();
            routes.retain(|topic, _| live.contains(topic));
        }

        routes.insert(topic, Arc::clone(fresh));
    }
}

impl ReadyRoute {
    fn new(
        shared: &Arc<Shared>,
        route: &Arc<TopicRoute>,
        catalog: &Catalog,
        before: Option<&Self>,
    ) -> Result<Self, PlanError> {
        // With many subscriptions, try to prepare only those that changed.
        if route.subscriptions.len() > INLINE_SUBSCRIPTIONS_MAX
            && let Some(before) = before
            && let Some(edited) = before.edited(shared, route, catalog)?
        {
            return Ok(edited);
        }

        let mut active = Self::for_side(shared, route, catalog, None, |_| before)?;

        // If the topic or a subscription is a member of an open change, prepare its other side too.
        let open_change = match &route.topic.membership {
            Some(member) if member.is_open() => Some(member.change),
            _ => route
                .subscriptions
                .values()
                .find_map(|subscription| subscription.open_change()),
        };
        if let Some(number) = open_change {
            // What is not a member runs in the same instances on both sides.
            let reusable = |is_member: bool| {
                if is_member {
                    before?.other_side.as_ref().map(|(_, other)| &**other)
                } else {
                    Some(&active)
                }
            };
            let other = Self::for_side(shared, route, catalog, Some(number), reusable)?;
            active.other_side = Some((number, Arc::new(other)));
        }
        Ok(active)
    }

    /// Prepares a route that appears in no log, metric or tally.
    fn isolated(
        shared: &Arc<Shared>,
        route: &Arc<TopicRoute>,
        catalog: &Catalog,
        printouts: &Arc<Printouts>,
    ) -> Result<Self, PlanError> {
        let mut asynchronous = Vec::new();
        let mut subscriptions = Vec::new();
        for subscription in route.subscriptions.values() {
            let ready = CompiledSubscription::new(
                shared,
                &route.topic.name,
                Some(printouts),
                subscription,
                catalog,
                None,
            )?;
            if subscription.is_asynchronous() {
                asynchronous.push(Arc::new(ready));
            } else {
                subscriptions.push(Arc::new(ready));
            }
        }

        Ok(Self {
            asynchronous,
            admission: ReadyAdmission::isolated(shared, &route.topic, catalog, printouts)?,
            isolation: Some(Arc::clone(printouts)),
            ..Self::of(route, catalog, subscriptions)
        })
    }

    /// Prepares one side. `reusable` gives the route whose unchanged parts are kept, for members of
    /// an open change and for others.
    fn for_side<'r>(
        shared: &Arc<Shared>,
        route: &Arc<TopicRoute>,
        catalog: &Catalog,
        other_side_of: Option<u64>,
        reusable: impl Fn(bool) -> Option<&'r Self>,
    ) -> Result<Self, PlanError> {
        let tallies = &shared.scores.tallies;
        let seen = tallies.topic_events(route.topic.id);

        let mut subscriptions = Vec::new();
        let mut asynchronous = Vec::new();
        for stored in route.subscriptions.values() {
            let Some(subscription) = stored.on_side(other_side_of) else {
                continue;
            };
            let before = reusable(subscription.open_change().is_some());
            let before = before.and_then(|before| before.find(&subscription));
            let topic = &route.topic.name;
            let mut ready =
                CompiledSubscription::new(shared, topic, None, &subscription, catalog, before)?;

            if subscription.is_asynchronous() {
                tallies.remove_synchronous(subscription.id);
                asynchronous.push(Arc::new(ready));
            } else {
                ready.tally = tallies.synchronous(subscription.id, &seen);
                subscriptions.push(Arc::new(ready));
            }
        }

        let topic = route.topic.on_side(other_side_of);
        let admission = reusable(topic.is_on_trial()).and_then(|before| before.admission.as_ref());
        Ok(Self {
            asynchronous,
            admission: ReadyAdmission::of(shared, &topic, catalog, admission)?,
            seen,
            arrivals: tallies.arrivals(route.topic.id),
            ..Self::of(route, catalog, subscriptions)
        })
    }

    fn of(
        route: &Arc<TopicRoute>,
        catalog: &Catalog,
        subscriptions: Vec<Arc<CompiledSubscription>>,
    ) -> Self {
        let filters = subscriptions.iter().flat_map(|ready| ready.filters());
        Self {
            route: Arc::clone(route),
            revision: catalog.revision,
            format: catalog.version,
            places: PropertyPaths::of(filters),
            index: RouteIndex::new(&subscriptions),
            admission: None,
            plugin_users: subscriptions
                .iter()
                .filter(|ready| ready.runs_plugin())
                .count(),
            seen: EventCount::default(),
            arrivals: Arc::default(),
            asynchronous: Vec::new(),
            other_side: None,
            isolation: None,
            subscriptions,
        }
    }

    fn is_for(&self, route: &Arc<TopicRoute>, catalog: &Catalog) -> bool {
        Arc::ptr_eq(&self.route, route) && self.format == catalog.version
    }

    fn binds_plugins(&self) -> bool {
        let mut subscriptions = self.subscriptions.iter().chain(&self.asynchronous);
        self.admission.is_some()
            || self.other_side.is_some()
            || subscriptions.any(|ready| ready.chain.is_some())
    }

    /// The last revision that changed the subscriptions of the topic, or its admission.
    pub(crate) fn since(&self) -> Revision {
        self.route.since
    }

    /// The route on the side that a request takes.
    pub(crate) fn on_side(self: Arc<Self>, side: PlanSide) -> Arc<Self> {
        match &self.other_side {
            Some((number, other)) if side.other_side_of == Some(*number) => Arc::clone(other),
            _ => self,
        }
    }

    pub(crate) fn topic_id(&self) -> TopicId {
        self.route.topic.id
    }

    /// The name of the topic.
    pub(crate) fn topic(&self) -> &Name {
        &self.route.topic.name
    }

    /// The route with only `subscription`, in the caller's version even if it has changed since.
    ///
    /// # Errors
    /// As [`CompiledSubscription::new`].
    pub(crate) fn with_only(
        &self,
        shared: &Arc<Shared>,
        subscription: &Arc<Subscription>,
        catalog: &Catalog,
    ) -> Result<Self, PlanError> {
        let before = self.find(subscription);
        let isolation = self.isolation.as_deref();
        let ready = CompiledSubscription::new(
            shared,
            self.topic(),
            isolation,
            subscription,
            catalog,
            before,
        )?;
        Ok(Self::of(&self.route, catalog, vec![Arc::new(ready)]))
    }

    /// As `with_only`, for a subscription that reads retained events. Its decisions are counted.
    ///
    /// # Errors
    /// As [`CompiledSubscription::new`].
    pub(crate) fn with_only_asynchronous(
        &self,
        shared: &Arc<Shared>,
        subscription: &Arc<Subscription>,
        catalog: &Catalog,
    ) -> Result<Self, PlanError> {
        let mut route = self.with_only(shared, subscription, catalog)?;
        let (seen, tally) = shared.scores.tallies.asynchronous(subscription.id);
        route.seen = seen;
        let ready = Arc::get_mut(&mut route.subscriptions[0]).expect("it was just made");
        ready.tally = tally;
        Ok(route)
    }

    /// The ready form of exactly this subscription, at exactly this version.
    fn find(&self, subscription: &Subscription) -> Option<&CompiledSubscription> {
        let candidates = if subscription.is_asynchronous() {
            &self.asynchronous
        } else {
            &self.subscriptions
        };
        let index = candidates
            .binary_search_by(|ready| ready.subscription.name.cmp(&subscription.name))
            .ok()?;

        let ready = &*candidates[index];
        let is_same = ready.subscription.id == subscription.id
            && ready.subscription.settings.version == subscription.settings.version;
        is_same.then_some(ready)
    }
}
