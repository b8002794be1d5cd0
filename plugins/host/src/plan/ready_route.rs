//! [`ReadyRoute`]: a topic's subscriptions, prepared for routing.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use millrace_lane::Lane;
use millrace_model::base::id::{Revision, TopicId};
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::filter::{Absence, Filter, Index, Places};
use millrace_model::rollout::deployment::Deployment;
use millrace_model::router::PlanError;
use millrace_model::{Event, FormatVersion, Name, Notification};

use crate::call::shared::Shared;
use crate::observe::fuel_account::FuelAccount;
use crate::observe::owner::Owner;
use crate::observe::tally::{Arrivals, EventCount, Tally};
use crate::output::targets::{BothTargets, Targets};
use crate::pipeline::chain::{Chain, Site};
use crate::pipeline::comparison::Comparison;
use crate::pipeline::versions::Versions;
use crate::plan::ready_admission::ReadyAdmission;

/// A topic with more subscriptions is prepared in [`LANE`], since all its filters are reindexed.
const INLINE_SUBSCRIPTIONS_MAX: usize = 16;

static LANE: LazyLock<Lane> = LazyLock::new(Lane::default);

/// A subscription with its filter compiled, its destinations resolved and its plugin bound.
pub(crate) struct Ready {
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) filter: Option<Arc<Filter>>,
    pub(crate) targets: BothTargets,
    /// The current version; `None` if neither it nor a canary has a plugin.
    pub(crate) chain: Option<Arc<Chain>>,
    /// The version that handles a share of the events, or none as a shadow.
    pub(crate) canary: Option<Arc<Chain>>,
    /// The plugin and its canary, side by side.
    pub(crate) comparison: Option<Arc<Comparison>>,
    /// The fuel of the versions that decide.
    pub(crate) account: Arc<FuelAccount>,
    /// Counts the decisions about published events.
    pub(crate) tally: Arc<Tally>,
}

/// The subscriptions of a topic, by name.
pub(crate) struct ReadyRoute {
    /// The route of the catalog from which this one was made.
    route: Arc<TopicRoute>,
    /// The revision of the catalog that it was made at.
    revision: Revision,
    /// The format of that catalog, on which the meaning of a filter can depend.
    format: FormatVersion,
    /// The subscriptions that run while an event is published.
    pub(crate) subscriptions: Vec<Ready>,
    /// The subscriptions that read the topic's retained events.
    pub(crate) followers: Vec<Ready>,
    /// Indexes of all subscriptions, in order.
    pub(crate) all: Vec<usize>,
    /// The paths in the event data that any of the filters reads.
    pub(crate) places: Places,
    /// Finds the subscriptions whose filters may take an event.
    pub(crate) index: Index,
    /// The plugin that admits events to the topic.
    pub(crate) admission: Option<Arc<ReadyAdmission>>,
    /// Whether any of `subscriptions` runs a plugin.
    pub(crate) has_plugins: bool,
    /// The number of published events.
    pub(crate) seen: EventCount,
    /// Counts of the refused and unmatched events.
    pub(crate) arrivals: Arc<Arrivals>,
}

/// The routes in use: for each topic, the newest one that was requested.
#[derive(Clone, Default)]
pub(crate) struct Routes(Arc<Mutex<HashMap<TopicId, Arc<ReadyRoute>>>>);

impl Routes {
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
        let known = self.known(route.topic.id);
        if let Some(known) = known.filter(|known| known.is_for(route, catalog)) {
            return Ok(known);
        }
        let (account, _) = millrace_model::Account::split(route.topic.name.as_str());
        let (own, shared) = (self.clone(), Arc::clone(shared));
        let (route, catalog) = (Arc::clone(route), Arc::clone(catalog));
        let job = move || own.get_or_make(&shared, &route, &catalog);
        // Boxed, so that only the first event after a change pays for it.
        let made = Box::pin(LANE.run(account.unwrap_or_default(), job)).await;
        made.map_err(|_| PlanError::Unavailable("the subscriptions are not ready".to_owned()))?
    }

    /// Replaces the routes with plugins that `catalog` has changed, without waiting for their next
    /// event, and drops those of deleted topics. That ends the work of their old plugins.
    pub(crate) async fn refresh(&self, shared: &Arc<Shared>, catalog: &Arc<Catalog>) {
        for route in self.outdated(catalog) {
            // The topic's next event gets the error.
            let _ = self.get(shared, &route, catalog).await;
        }
    }

    fn outdated(&self, catalog: &Catalog) -> Vec<Arc<TopicRoute>> {
        let (mut changed, mut deleted) = (Vec::new(), Vec::new());
        let mut routes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        routes.retain(|id, known| {
            if known.revision >= catalog.revision || !known.binds_plugins() {
                return true;
            }
            let route = catalog.topics.get(known.topic());
            let Some(route) = route.filter(|route| route.topic.id == *id) else {
                // Dropped after the lock is released.
                deleted.push(Arc::clone(known));
                return false;
            };
            if !Arc::ptr_eq(route, &known.route) {
                changed.push(Arc::clone(route));
            }
            true
        });
        drop(routes);
        changed
    }

    fn known(&self, topic: TopicId) -> Option<Arc<ReadyRoute>> {
        let routes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        routes.get(&topic).cloned()
    }

    fn get_or_make(
        &self,
        shared: &Arc<Shared>,
        route: &Arc<TopicRoute>,
        catalog: &Catalog,
    ) -> Result<Arc<ReadyRoute>, PlanError> {
        let known = self.known(route.topic.id);
        if let Some(known) = &known
            && known.is_for(route, catalog)
        {
            return Ok(Arc::clone(known));
        }
        let fresh = Arc::new(ReadyRoute::new(shared, route, catalog, known.as_deref())?);
        if known.is_none_or(|known| known.revision <= fresh.revision) {
            self.keep(route.topic.id, &fresh, catalog);
        }
        Ok(fresh)
    }

    fn keep(&self, topic: TopicId, fresh: &Arc<ReadyRoute>, catalog: &Catalog) {
        let mut routes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
        let tallies = &shared.scores.tallies;
        let seen = tallies.seen(route.topic.id);
        let subscriptions = route.subscriptions.values().map(|subscription| {
            let before = before.and_then(|before| before.find(subscription));
            let topic = &route.topic.name;
            let ready = Ready::new(shared, topic, Some(route), subscription, catalog, before)?;
            if subscription.is_follower() {
                tallies.forget(subscription.id);
                return Ok(ready);
            }
            let tally = tallies.of(subscription.id, &seen);
            Ok(Ready { tally, ..ready })
        });
        let all = subscriptions.collect::<Result<Vec<_>, PlanError>>()?;
        let all = all.into_iter();
        let (followers, subscriptions) = all.partition(|it| it.subscription.is_follower());
        let admission = before.and_then(|before| before.admission.as_ref());
        Ok(Self {
            followers,
            admission: ReadyAdmission::of(shared, &route.topic, catalog, admission)?,
            seen,
            arrivals: tallies.arrivals(route.topic.id),
            ..Self::of(route, catalog, subscriptions)
        })
    }

    fn of(route: &Arc<TopicRoute>, catalog: &Catalog, subscriptions: Vec<Ready>) -> Self {
        let filters = subscriptions.iter().map(|one| one.filter.as_deref());
        Self {
            route: Arc::clone(route),
            revision: catalog.revision,
            format: catalog.version,
            all: (0..subscriptions.len()).collect(),
            places: Places::of(filters.clone().flatten()),
            index: Index::new(filters),
            admission: None,
            has_plugins: subscriptions.iter().any(Ready::runs_plugin),
            seen: EventCount::default(),
            arrivals: Arc::default(),
            followers: Vec::new(),
            subscriptions,
        }
    }

    fn is_for(&self, route: &Arc<TopicRoute>, catalog: &Catalog) -> bool {
        Arc::ptr_eq(&self.route, route) && self.format == catalog.version
    }

    fn binds_plugins(&self) -> bool {
        let mut all = self.subscriptions.iter().chain(&self.followers);
        self.admission.is_some() || all.any(|ready| ready.chain.is_some())
    }

    /// The last revision that changed the subscriptions of the topic, or its admission.
    pub(crate) fn since(&self) -> Revision {
        self.route.since
    }

    /// The name of the topic.
    pub(crate) fn topic(&self) -> &Name {
        &self.route.topic.name
    }

    /// The route with only `subscription`, in the caller's version even if it has changed since.
    ///
    /// # Errors
    /// As [`Ready::new`].
    pub(crate) fn with_only(
        &self,
        shared: &Arc<Shared>,
        subscription: &Arc<Subscription>,
        catalog: &Catalog,
    ) -> Result<Self, PlanError> {
        let before = self.find(subscription);
        let (topic, route) = (self.topic(), Some(&*self.route));
        let ready = Ready::new(shared, topic, route, subscription, catalog, before)?;
        Ok(Self::of(&self.route, catalog, vec![ready]))
    }

    /// As `with_only`, for a subscription that reads retained events. Its decisions are counted.
    ///
    /// # Errors
    /// As [`Ready::new`].
    pub(crate) fn with_follower(
        &self,
        shared: &Arc<Shared>,
        subscription: &Arc<Subscription>,
        catalog: &Catalog,
    ) -> Result<Self, PlanError> {
        let mut route = self.with_only(shared, subscription, catalog)?;
        let (seen, tally) = shared.scores.tallies.follower(subscription.id);
        route.seen = seen;
        route.subscriptions[0].tally = tally;
        Ok(route)
    }

    /// The route with only a backtest's subscription. Its plugin runs in separate instances, so it
    /// neither delays the topic's events nor writes to the subscription's log.
    ///
    /// # Errors
    /// As [`Ready::new`].
    pub(crate) fn in_backtest(
        shared: &Arc<Shared>,
        route: &Arc<TopicRoute>,
        subscription: &Arc<Subscription>,
        catalog: &Catalog,
    ) -> Result<Self, PlanError> {
        let topic = &route.topic.name;
        let ready = Ready::new(shared, topic, None, subscription, catalog, None)?;
        Ok(Self::of(route, catalog, vec![ready]))
    }

    /// The ready form of exactly this subscription, at exactly this version.
    fn find(&self, subscription: &Subscription) -> Option<&Ready> {
        let all = match subscription.is_follower() {
            true => &self.followers,
            false => &self.subscriptions,
        };
        let at = all
            .binary_search_by(|ready| ready.subscription.name.cmp(&subscription.name))
            .ok()?;
        let ready = &all[at];
        let same = ready.subscription.id == subscription.id
            && ready.subscription.settings.version == subscription.settings.version;
        same.then_some(ready)
    }
}

impl Ready {
    /// Prepares a subscription. With `route`, the plugin's log and metrics name the subscription.
    /// `before` is its ready form at an older revision, if its configuration did not change.
    ///
    /// # Errors
    /// [`PlanError::Unavailable`] when its plugin is not in the catalog, or its filter is invalid.
    fn new(
        shared: &Arc<Shared>,
        topic: &Name,
        route: Option<&TopicRoute>,
        subscription: &Arc<Subscription>,
        catalog: &Catalog,
        before: Option<&Self>,
    ) -> Result<Self, PlanError> {
        let config = &subscription.settings.config;
        let targets = Targets::of(config, topic, catalog);
        let absence = subscription.absence(catalog.version);
        if let Some(before) = before {
            let filter = match &before.filter {
                Some(it) if it.absence() != absence => filter(subscription, absence)?,
                same => same.clone(),
            };
            return Ok(Self {
                subscription: Arc::clone(subscription),
                filter,
                targets,
                chain: before.chain.clone(),
                canary: before.canary.clone(),
                comparison: before.comparison.clone(),
                account: Arc::clone(&before.account),
                tally: Arc::default(),
            });
        }
        let mut account = FuelAccount::new(config.fuel_per_second);
        account.has_cursor = subscription.is_follower();
        let account = Arc::new(account);
        let bind = |stages, is_canary, account: &Arc<FuelAccount>| {
            let owner = route.map(|route| Owner {
                topic: route.topic.name.to_string(),
                subscription: subscription.name.to_string(),
                account: Arc::clone(account),
            });
            let site = Site {
                topic: topic.clone(),
                subscription: subscription.name.clone(),
                destinations: targets.of(|| is_canary).names(),
            };
            Chain::new(shared, catalog, stages, site, owner.as_ref()).map(Arc::new)
        };
        let has_plugins = config.all_plugins().next().is_some();
        let chain = has_plugins.then(|| bind(config.stages(), false, &account));
        let canary = config.canary.as_ref().map(|canary| {
            // A shadow has its own account, so that its fuel does not throttle publishes.
            let own = (canary.share_percent == 0).then(|| Arc::new(FuelAccount::new(None)));
            bind(canary.stages(), true, own.as_ref().unwrap_or(&account))
        });
        let (chain, canary) = (chain.transpose()?, canary.transpose()?);
        Ok(Self {
            subscription: Arc::clone(subscription),
            filter: filter(subscription, absence)?,
            comparison: comparison(subscription, chain.as_ref(), canary.as_ref()),
            chain,
            canary,
            account,
            targets,
            tally: Arc::default(),
        })
    }

    /// Whether the canary handles an event.
    pub(crate) fn is_for_canary(&self, event: &Event) -> bool {
        let canary = self.subscription.settings.config.canary.as_ref();
        canary.is_some_and(|canary| canary.takes(event))
    }

    /// The destinations of the version that handles an event.
    pub(crate) fn targets_for(&self, event: &Event) -> &Targets {
        self.targets.of(|| self.is_for_canary(event))
    }

    /// The plugin version that handles an event.
    pub(crate) fn chain_for(&self, event: &Event) -> Option<&Arc<Chain>> {
        match self.is_for_canary(event) {
            true => self.canary.as_ref(),
            false => self.chain.as_ref(),
        }
    }

    /// The form in which the subscription delivers events, if it has one of its own.
    pub(crate) fn notification(&self) -> Option<&Notification> {
        self.subscription.settings.config.notification.as_deref()
    }

    /// Whether the consumer has yet to confirm the subscription.
    pub(crate) fn is_pending(&self) -> bool {
        self.subscription.settings.config.is_pending()
    }

    /// Whether the subscription takes only events that no other one takes.
    pub(crate) fn is_for_unmatched(&self) -> bool {
        self.subscription.settings.config.unmatched
    }

    /// Whether a plugin decides for the subscription.
    pub(crate) fn runs_plugin(&self) -> bool {
        self.chain.is_some() && !self.subscription.settings.config.paused
    }
}

fn filter(subscription: &Subscription, absence: Absence) -> Result<Option<Arc<Filter>>, PlanError> {
    let Some(config) = &subscription.settings.config.filter else {
        return Ok(None);
    };
    // The filter was validated before it was stored.
    let bad = |_| {
        PlanError::Unavailable(format!(
            "the filter of subscription {} is invalid",
            subscription.name
        ))
    };
    Filter::compile(config)
        .map(|filter| Some(Arc::new(filter.with_absence(absence))))
        .map_err(bad)
}

/// The comparison of a subscription's plugin with its canary, for the open deployment.
fn comparison(
    subscription: &Subscription,
    chain: Option<&Arc<Chain>>,
    canary: Option<&Arc<Chain>>,
) -> Option<Arc<Comparison>> {
    let config = subscription.settings.config.canary.as_ref()?;
    let deployment = Deployment::on_trial(subscription.id, &subscription.deployments)?;
    let versions = Versions {
        present: chain?,
        new: canary?,
    };
    let comparison = Comparison::new(deployment, versions, config.is_shadow(), &config.guard);
    Some(Arc::new(comparison))
}
