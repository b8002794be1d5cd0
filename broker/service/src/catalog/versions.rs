//! Lists the versions of a subscription or admission, and releases those that no timer needs.

mod unnumbered;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::messaging::state::StateSelection;
use millrace_model::messaging::timer::{self, Timer, TimerSelection};
use millrace_model::rollout::deployment::Deployment;
use millrace_model::rollout::version::Versions;
use millrace_model::{Event, GroupId, Name, Proposal, SubscriptionId, limit};
use tokio::time::Instant;

use crate::base::lookup;
use crate::catalog::CatalogState;
use crate::catalog::deployable::Deployable;
use crate::context::part::OwnedPart;
use crate::limits::memory::{cut, response_bytes};
use crate::{CatalogApi, Leadership, PluginTarget, Principal, ServiceError, Supervisor, Task};
pub use unnumbered::UnnumberedTimers;

/// The maximum number of pages of timers that a request reads.
const LISTED_PAGES_MAX: usize = 100;

/// The shortest interval between two searches for a subscription's timers.
const RELEASE_INTERVAL: Duration = Duration::from_secs(2);

/// The interval is at least this many times as long as the search.
const PAUSE_RATIO: u32 = 50;

/// The versions of a subscription or admission.
#[derive(Debug)]
pub struct VersionList {
    /// The kept versions, and their roles.
    pub versions: Versions,
    /// The deployments, oldest first.
    pub history: Vec<Deployment>,
    /// The timers, by version.
    pub timers: PendingTimers,
}

/// The pending and parked timers of a subscription.
#[derive(Debug, Default)]
pub struct PendingTimers {
    /// The number of pending timers.
    pub pending: u64,
    /// The number of parked timers. They are counted only while several versions have timers.
    pub parked: u64,
    /// The number of timers by the version in which they will fire, or for which they wait.
    pub by_version: BTreeMap<u64, u64>,
    /// The number of timers that will fire in a version which handles no new events.
    pub behind: u64,
    /// The number of timers that were set behind another filter or other earlier stages than the
    /// newest version has.
    pub other_input: u64,
    /// The timers from before format 5.
    pub unnumbered: UnnumberedTimers,
    /// Whether there were too many to count them all by version.
    pub is_partial: bool,
}

/// The number of timers for each list of versions that have set them.
#[derive(Default)]
struct Tally {
    by_setters: BTreeMap<Vec<u64>, u64>,
    /// The same, for only the timers that name no version themselves.
    unnumbered: BTreeMap<Vec<u64>, u64>,
}

impl Tally {
    fn add(&mut self, versions: &Versions, event: &Event) {
        let setters = versions.setters(event);
        if timer::versions(event).is_empty() {
            *self.unnumbered.entry(setters.clone()).or_default() += 1;
        }
        *self.by_setters.entry(setters).or_default() += 1;
    }
}

/// Returns the version in which a timer with these setters would fire now.
fn finisher(versions: &Versions, setters: &[u64]) -> Option<u64> {
    let set_it = versions.deciding().filter(|it| setters.contains(it)).last();
    let drawn = set_it.or(versions.deciding().next())?;
    let found = versions.finishers(drawn, setters).next();
    found.or(setters.last().copied())
}

/// Returns the former versions that no timer of `tally` needs.
fn unneeded(versions: &Versions, tally: &Tally) -> Vec<u64> {
    let finishers = tally
        .by_setters
        .keys()
        .filter_map(|it| finisher(versions, it));
    let needed = BTreeSet::from_iter(tally.by_setters.keys().flatten().copied().chain(finishers));
    let former = versions.former_timed();
    former.filter(|it| !needed.contains(it)).collect()
}

impl PendingTimers {
    fn of(subscription: &Subscription, tally: &Tally, pending: u64) -> Self {
        let versions = &subscription.versions;
        let mut all = Self {
            unnumbered: UnnumberedTimers::of(subscription, tally),
            pending,
            ..Self::default()
        };
        let newest = versions.deciding().last().unwrap_or(versions.in_force);
        for (setters, count) in &tally.by_setters {
            if let Some(number) = finisher(versions, setters) {
                *all.by_version.entry(number).or_default() += count;
                all.behind += count * u64::from(versions.deciding().all(|it| it != number));
            }
            all.other_input += count * u64::from(versions.has_other_input(newest, setters));
        }
        all
    }
}

impl CatalogApi<'_> {
    /// Lists the versions of a subscription or admission.
    ///
    /// # Errors
    /// As [`Self::subscription`], and `upgrade_first`.
    pub async fn versions(
        self,
        principal: Principal,
        target: PluginTarget<'_>,
    ) -> Result<VersionList, ServiceError> {
        self.deployable(principal, target).await?;
        let catalog = self.context.fresh_for_topic(target.topic).await?;
        let found = Deployable::find(&catalog, target)?;
        let versions = found.versions(&catalog)?.into_owned();
        let mut timers = PendingTimers::default();
        if let Some(subscription) = found
            .subscription
            .as_deref()
            .filter(|_| !versions.timed.is_empty())
        {
            let route = lookup::topic(&catalog, target.topic)?;
            timers = self.pending_timers(route, subscription).await?;
        }
        Ok(VersionList {
            versions,
            history: found.history().into_owned(),
            timers,
        })
    }

    async fn pending_timers(
        self,
        route: &TopicRoute,
        subscription: &Subscription,
    ) -> Result<PendingTimers, ServiceError> {
        let versions = &subscription.versions;
        let none = TimerSelection::ByKey(StateSelection::Keys(Vec::new()));
        let pending = self
            .messaging()
            .timers_of(route.topic.group, subscription.id, none)
            .await?
            .size
            .keys;
        if versions.timed.len() == 1 {
            let mut tally = Tally::default();
            // This is the usual state, so only one page is searched for timers without a number.
            if pending > 0 && unnumbered::possible_origins(subscription, &versions.timed).len() > 1
            {
                self.tally_pending(route, subscription, None, &mut tally)
                    .await?;
            }
            tally.by_setters = BTreeMap::from([(versions.timed.clone(), pending)]);
            return Ok(PendingTimers::of(subscription, &tally, pending));
        }
        let (mut tally, mut after) = (Tally::default(), None);
        for _ in 0..LISTED_PAGES_MAX {
            after = self
                .tally_pending(route, subscription, after, &mut tally)
                .await?;
            if after.is_none() {
                break;
            }
        }
        let (counted, mut sequence) = (tally.by_setters.values().sum::<u64>(), None);
        let other_input = PendingTimers::of(subscription, &tally, pending).other_input;
        for _ in 0..LISTED_PAGES_MAX / 10 {
            sequence = self
                .tally_parked(route, subscription, sequence, &mut tally)
                .await?;
            if sequence.is_none() {
                break;
            }
        }
        Ok(PendingTimers {
            parked: tally.by_setters.values().sum::<u64>() - counted,
            other_input,
            is_partial: after.is_some() || sequence.is_some(),
            ..PendingTimers::of(subscription, &tally, pending)
        })
    }

    /// Counts a page of pending timers, and returns its last key.
    async fn tally_pending(
        self,
        route: &TopicRoute,
        subscription: &Subscription,
        after: Option<String>,
        tally: &mut Tally,
    ) -> Result<Option<String>, ServiceError> {
        let wanted = TimerSelection::ByKey(StateSelection::Prefix {
            prefix: String::new(),
            after,
            limit: limit::PAGE_ITEMS_MAX,
        });
        let page = self
            .messaging()
            .timers_of(route.topic.group, subscription.id, wanted);
        let entries = page.await?.entries;
        let last = entries.last().map(|(key, _)| key.clone());
        for entry in entries {
            let event = Timer::from_entry(entry).event(&route.topic.name, &subscription.name);
            tally.add(&subscription.versions, &event);
            tokio::task::coop::consume_budget().await;
        }
        Ok(last)
    }

    /// Counts the timers in a page of the parked list, and returns its last sequence.
    async fn tally_parked(
        self,
        route: &TopicRoute,
        subscription: &Subscription,
        after: Option<u64>,
        tally: &mut Tally,
    ) -> Result<Option<u64>, ServiceError> {
        let (group, max) = (route.topic.group, limit::PAGE_ITEMS_MAX);
        let mut page = self
            .messaging()
            .parked_page(group, subscription.id, after, max)
            .await?;
        cut(&mut page, |it| it.payload);
        let places = Vec::from_iter(page.iter().map(|it| it.payload));
        let _charge = self
            .context
            .charge(response_bytes(places.iter().copied()))
            .await?;
        for text in self.context.log().payloads(group, places).await? {
            let is_timer =
                |it: &Event| timer::is_event_of(it, &route.topic.name, &subscription.name);
            if let Some(event) = Event::from_stored(text).ok().filter(is_timer) {
                tally.add(&subscription.versions, &event);
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(page.last().map(|it| it.sequence))
    }

    /// Releases the former versions of a subscription that no pending or parked timer needs.
    pub(super) async fn release_versions(
        self,
        topic: &str,
        name: &str,
    ) -> Result<(), ServiceError> {
        // Wait for the topic's group to adopt the catalog. From then on, a former version sets
        // timers only when one of its own fires.
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, subscription) = lookup::subscription(&catalog, topic, name)?;
        let mut tally = Tally::default();
        let is_open = |tally: &Tally| !unneeded(&subscription.versions, tally).is_empty();
        // A timer can pass its setters on to a key that was read already, so all are read twice.
        for _ in 0..2 {
            let (mut key, mut sequence) = (None, None);
            while is_open(&tally) {
                key = self
                    .tally_pending(route, subscription, key, &mut tally)
                    .await?;
                if key.is_none() {
                    break;
                }
            }
            while is_open(&tally) {
                sequence = self
                    .tally_parked(route, subscription, sequence, &mut tally)
                    .await?;
                if sequence.is_none() {
                    break;
                }
            }
        }
        if !is_open(&tally) {
            return Ok(());
        }
        let command = CatalogCommand::ReleaseVersions {
            topic: route.topic.name.clone(),
            name: subscription.name.clone(),
            numbers: unneeded(&subscription.versions, &tally),
            expect: Expect::Version(subscription.settings.version),
        };
        let proposal = Proposal::bare(command.into());
        let released = self
            .context
            .commit_any(GroupId::CATALOG, proposal, |_| Some(()));
        Ok(released.await??)
    }

    /// Releases versions while this node leads the catalog.
    pub fn run_version_release(self, supervisor: &Supervisor) {
        supervisor.spawn_while("versions", Leadership::leads_catalog, self.owned(), run);
    }
}

async fn run(api: OwnedPart<CatalogState>, task: Task) {
    let (api, mut open, mut seen) = (api.part(), BTreeMap::new(), None);
    let mut pauses = BTreeMap::<SubscriptionId, Instant>::new();
    while task.pause(RELEASE_INTERVAL).await {
        let leadership = api.context.leadership();
        if leadership.has_changed(&mut seen) {
            open = with_former_versions(&leadership.catalog);
        }
        pauses.retain(|_, until| *until > Instant::now());
        for (id, (topic, name)) in &open {
            if pauses.contains_key(id) {
                continue;
            }
            let began = Instant::now();
            match api.release_versions(topic.as_str(), name.as_str()).await {
                Ok(()) => drop(pauses.insert(*id, began + began.elapsed() * PAUSE_RATIO)),
                Err(error) => tracing::debug!(%topic, %name, %error, "cannot release versions"),
            }
        }
    }
}

fn with_former_versions(catalog: &Catalog) -> BTreeMap<SubscriptionId, (Name, Name)> {
    let all = catalog.topics.iter().flat_map(|(topic, route)| {
        let own = route.subscriptions.values();
        // The other side of an open change can still set timers.
        let own = own.filter(|one| one.open_change().is_none());
        let own = own.filter(|it| it.versions.former_timed().next().is_some());
        own.map(|it| (it.id, (topic.clone(), it.name.clone())))
    });
    all.collect()
}
