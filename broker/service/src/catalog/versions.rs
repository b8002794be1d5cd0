//! Lists the versions of a subscription or admission, and releases those that no timer needs.

mod unnumbered;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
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
use crate::catalog::deployable::DeploymentTarget;
use crate::context::part::OwnedPart;
use crate::limits::memory::{response_bytes, truncate_to_response_limit};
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

/// Counts timers by their *origins*: the list of versions that have set a timer.
#[derive(Default)]
struct Tally {
    by_origins: BTreeMap<Vec<u64>, u64>,
    /// The same, for only the timers that name no version themselves.
    unnumbered: BTreeMap<Vec<u64>, u64>,
}

impl Tally {
    fn add(&mut self, versions: &Versions, event: &Event) {
        let origins = versions.origin_versions(event);
        if timer::versions(event).is_empty() {
            *self.unnumbered.entry(origins.clone()).or_default() += 1;
        }
        *self.by_origins.entry(origins).or_default() += 1;
    }

    fn total(&self) -> u64 {
        self.by_origins.values().sum()
    }
}

/// Returns the version in which a timer with these origins would fire now.
fn firing_version(versions: &Versions, origins: &[u64]) -> Option<u64> {
    // Prefer an active version that set the timer. During a canary, the trial comes last and wins.
    let active_origin = versions
        .active_versions()
        .filter(|version| origins.contains(version))
        .last();
    let preferred = active_origin.or(versions.active_versions().next())?;

    // If no version can fire the timer, it waits for the last one that set it.
    let best = versions.versions_able_to_fire(preferred, origins).next();
    best.or(origins.last().copied())
}

/// Returns the former versions that neither have set a timer of `tally`, nor will fire one.
fn unneeded(versions: &Versions, tally: &Tally) -> Vec<u64> {
    let mut needed = BTreeSet::new();
    for origins in tally.by_origins.keys() {
        needed.extend(origins.iter().copied());
        needed.extend(firing_version(versions, origins));
    }

    versions
        .former_timed()
        .filter(|version| !needed.contains(version))
        .collect()
}

impl PendingTimers {
    fn of(subscription: &Subscription, tally: &Tally, pending: u64) -> Self {
        let versions = &subscription.versions;
        let newest = versions
            .active_versions()
            .last()
            .unwrap_or(versions.baseline);
        let mut timers = Self {
            unnumbered: UnnumberedTimers::of(subscription, tally),
            pending,
            ..Self::default()
        };

        for (origins, count) in &tally.by_origins {
            if let Some(firing) = firing_version(versions, origins) {
                *timers.by_version.entry(firing).or_default() += count;
                if versions.active_versions().all(|active| active != firing) {
                    timers.behind += count;
                }
            }
            if versions.has_other_input(newest, origins) {
                timers.other_input += count;
            }
        }
        timers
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

        let attempt = |catalog: Arc<Catalog>| async move {
            let deployable = DeploymentTarget::find(&catalog, target)?;
            let versions = deployable.versions(&catalog)?.into_owned();

            let mut timers = PendingTimers::default();
            if !versions.with_timers.is_empty()
                && let Some(subscription) = &deployable.subscription
            {
                let route = lookup::topic(&catalog, target.topic)?;
                timers = self.pending_timers(route, subscription).await?;
            }
            Ok(VersionList {
                versions,
                history: deployable.history().into_owned(),
                timers,
            })
        };
        self.context.with_topic(target.topic, attempt).await
    }

    /// Counts the timers of a subscription by version, as far as a limited number of pages allows.
    async fn pending_timers(
        self,
        route: &TopicRoute,
        subscription: &Subscription,
    ) -> Result<PendingTimers, ServiceError> {
        let versions = &subscription.versions;
        let no_keys = TimerSelection::ByKey(StateSelection::Keys(Vec::new()));
        let empty_page = self
            .messaging()
            .timers_of(route.topic.group, subscription.id, no_keys)
            .await?;
        let pending = empty_page.size.keys;
        let mut tally = Tally::default();

        // Usually only one version has timers, and owns them all. Then only one page is searched
        // for timers without a number.
        if versions.with_timers.len() == 1 {
            if pending > 0
                && unnumbered::possible_origins(subscription, &versions.with_timers).len() > 1
            {
                self.tally_pending(route, subscription, None, &mut tally)
                    .await?;
            }
            tally.by_origins = BTreeMap::from([(versions.with_timers.clone(), pending)]);
            return Ok(PendingTimers::of(subscription, &tally, pending));
        }

        let mut last_key = None;
        for _ in 0..LISTED_PAGES_MAX {
            last_key = self
                .tally_pending(route, subscription, last_key, &mut tally)
                .await?;
            if last_key.is_none() {
                break;
            }
        }
        // These two numbers must not include the parked timers.
        let counted_pending = tally.total();
        let other_input = PendingTimers::of(subscription, &tally, pending).other_input;

        let mut last_sequence = None;
        for _ in 0..LISTED_PAGES_MAX / 10 {
            last_sequence = self
                .tally_parked(route, subscription, last_sequence, &mut tally)
                .await?;
            if last_sequence.is_none() {
                break;
            }
        }

        Ok(PendingTimers {
            parked: tally.total() - counted_pending,
            other_input,
            is_partial: last_key.is_some() || last_sequence.is_some(),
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
        let group = route.topic.group;
        let mut page = self
            .messaging()
            .parked_page(group, subscription.id, after, limit::PAGE_ITEMS_MAX)
            .await?;
        truncate_to_response_limit(&mut page, |parked| parked.payload);

        let payloads = Vec::from_iter(page.iter().map(|parked| parked.payload));
        let bytes = response_bytes(payloads.iter().copied());
        let _reservation = self.context.charge(bytes).await?;

        for text in self.context.log().payloads(group, payloads).await? {
            if let Ok(event) = Event::from_stored(text)
                && timer::is_event_of(&event, &route.topic.name, &subscription.name)
            {
                tally.add(&subscription.versions, &event);
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(page.last().map(|parked| parked.sequence))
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

        // The search stops as soon as every former version is known to be needed.
        let mut tally = Tally::default();
        let has_unneeded = |tally: &Tally| !unneeded(&subscription.versions, tally).is_empty();

        // A timer can pass its origins on to a key that was read already, so all are read twice.
        for _ in 0..2 {
            let mut key = None;
            while has_unneeded(&tally) {
                key = self
                    .tally_pending(route, subscription, key, &mut tally)
                    .await?;
                if key.is_none() {
                    break;
                }
            }

            let mut sequence = None;
            while has_unneeded(&tally) {
                sequence = self
                    .tally_parked(route, subscription, sequence, &mut tally)
                    .await?;
                if sequence.is_none() {
                    break;
                }
            }
        }
        if !has_unneeded(&tally) {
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

/// Periodically tries to release the former versions of each subscription that has some.
async fn run(api: OwnedPart<CatalogState>, task: Task) {
    let api = api.part();
    let mut candidates = BTreeMap::new();
    let mut last_seen = None;
    let mut paused_until = BTreeMap::<SubscriptionId, Instant>::new();

    while task.pause(RELEASE_INTERVAL).await {
        let leadership = api.context.leadership();
        if leadership.has_changed(&mut last_seen) {
            candidates = with_former_versions(&leadership.catalog);
        }
        paused_until.retain(|_, until| *until > Instant::now());

        for (id, (topic, name)) in &candidates {
            if paused_until.contains_key(id) {
                continue;
            }
            let began = Instant::now();
            match api.release_versions(topic.as_str(), name.as_str()).await {
                Ok(()) => {
                    paused_until.insert(*id, began + began.elapsed() * PAUSE_RATIO);
                }
                Err(error) => tracing::debug!(%topic, %name, %error, "cannot release versions"),
            }
        }
    }
}

/// Returns the topic and name of each subscription whose former versions may still have timers.
fn with_former_versions(catalog: &Catalog) -> BTreeMap<SubscriptionId, (Name, Name)> {
    let mut names = BTreeMap::new();
    for (topic, route) in &catalog.topics {
        for subscription in route.subscriptions.values() {
            // The other side of an open change can still set timers.
            if subscription.open_change().is_none()
                && subscription.versions.former_timed().next().is_some()
            {
                names.insert(subscription.id, (topic.clone(), subscription.name.clone()));
            }
        }
    }
    names
}
