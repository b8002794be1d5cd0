//! Measures the load of topics and queues for the controller.

mod bundles;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::{Movable, Queue, TopicRoute};
use millrace_model::log::command::CatalogCommand;
use millrace_model::log::query::Footprint;
use millrace_model::observe::board::{StatsKey, StatsRegistry};
use millrace_model::observe::metric::{QueueStats, Stats, TopicStats};
use millrace_model::{Catalog, Feature, GroupId, QueueKind, Revision, limit};
use tokio::time::Instant;

use super::spread::{BUSY, Bundle, Growable, Resources, STORED_PER_LOAD};
use super::state::State;
use crate::node::Node;
use crate::platform;

pub(super) type Footprints = BTreeMap<Movable, Footprint>;

/// The pause after a scan, for each resource of the catalog.
const SCAN_REST: Duration = Duration::from_micros(50);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// The time constant of the average load, in seconds.
const LOAD_SECONDS: f64 = 60.0;
/// The fixed cost of an event in addition to its size, in bytes.
const EVENT_BYTES: u64 = 512;
/// Cooldown before a resource may move again for balance.
const QUIET: Duration = Duration::from_secs(600);
/// Cooldown for a resource after its step was refused.
const REFUSED: Duration = Duration::from_secs(30);
/// How long a measured size replaces a smaller estimate.
const MEASURED: Duration = Duration::from_secs(60);

/// The sizes and loads of the topics and queues, and the controller's recent steps on them.
#[derive(Default)]
pub(super) struct Inventory {
    /// The result of the last scan.
    resources: Resources,
    /// The revision and the time of the last scan.
    scanned: Option<(Revision, Instant)>,
    samples: BTreeMap<Movable, Sample>,
    /// When each resource last had a step, within [`QUIET`].
    moved: BTreeMap<Movable, Instant>,
    /// When and why a step was last refused for each resource, within [`REFUSED`].
    refused: BTreeMap<Movable, (Instant, String)>,
    /// Sizes that the statistics underestimate, as they lack parked events, state and keys.
    measured: BTreeMap<Movable, (Instant, Footprint)>,
    /// The highest group number at the last call, which reveals a new group.
    last_group: u32,
}

/// The measurements of one topic or queue partition at a scan.
#[derive(Clone, Copy, Default)]
struct Sample {
    size: Footprint,
    /// The cost of all events so far.
    total: u64,
    /// The moving average of the growth of `total`.
    bytes_per_second: u64,
    /// The number of messages redriven so far. If it grows between scans, a redrive is running.
    redriven: u64,
    is_redriving: bool,
    /// Whether the queue is gaining partitions.
    is_raising: bool,
    /// Whether its events come from topics, which more partitions would not relieve.
    is_fed: bool,
}

/// The inputs of a scan: the catalog, and the stats of each group by its number.
struct Scan {
    catalog: Arc<Catalog>,
    registries: Vec<Arc<StatsRegistry>>,
}

impl Inventory {
    /// The resources at the current revision, from a new scan if one is due. They are empty if the
    /// catalog has changed and a scan would come too early.
    pub(super) async fn resources(&mut self, node: &Node, state: &State) -> &Resources {
        let catalog = node.catalog();

        // A new group needs its share of the resources that have just moved, too.
        if self.last_group != state.last_group {
            self.last_group = state.last_group;
            self.moved.clear();
        }

        let is_current = self
            .scanned
            .is_some_and(|(revision, _)| revision == catalog.revision);
        if !is_current {
            self.resources = Resources::default();
        }

        // Scan after a change of the catalog, and periodically while the result can change without
        // one. A large catalog is scanned less often.
        let gap = self.scanned.map_or(Duration::MAX, |(_, at)| at.elapsed());
        let needs_loads = may_be_busy(state) || state.retiring.is_some();
        let is_sample_due = (needs_loads || self.has_transient_state()) && gap >= SAMPLE_INTERVAL;
        let min_gap = SCAN_REST * (catalog.queues.len() + catalog.topics.len()) as u32;
        if gap >= min_gap && (!is_current || is_sample_due) {
            self.scanned = Some((catalog.revision, Instant::now()));
            self.forget_expired();

            // The inventory moves to a blocking thread and back. After a panic it starts afresh.
            let scan = Scan::new(node, catalog);
            let inventory = std::mem::take(self);
            *self = platform::blocking(move || inventory.scan(&scan, needs_loads.then_some(gap)))
                .await
                .unwrap_or_default();
        }

        let refusals: BTreeSet<_> = self
            .refused
            .values()
            .map(|(_, reason)| reason.clone())
            .collect();
        self.resources.refusals = Vec::from_iter(refusals);
        &self.resources
    }

    /// Whether it holds anything that a scan may change or clear, although the catalog is the same.
    fn has_transient_state(&self) -> bool {
        !self.resources.leaving.is_empty()
            || !self.samples.is_empty()
            || !self.refused.is_empty()
            || !self.resources.strays.is_empty()
    }

    fn forget_expired(&mut self) {
        self.moved.retain(|_, at| at.elapsed() < QUIET);
        self.refused.retain(|_, (at, _)| at.elapsed() < REFUSED);
        self.measured.retain(|_, (at, _)| at.elapsed() < MEASURED);
    }

    /// Records the measured sizes that clearly exceed their estimates. Returns whether any is new,
    /// in which case the result of the last scan is discarded.
    pub(super) fn note_sizes(&mut self, footprints: Footprints) -> bool {
        let mut has_changed = false;
        for (resource, footprint) in footprints {
            let estimate = self
                .samples
                .get(&resource)
                .map_or(0, |sample| sample.size.bytes);
            if footprint.bytes > estimate + BUSY && !self.measured.contains_key(&resource) {
                self.measured.insert(resource, (Instant::now(), footprint));
                has_changed = true;
            }
        }

        if has_changed {
            self.resources = Resources::default();
        }
        has_changed
    }

    /// A sample from the resource's stats, with its measured size if that is larger.
    fn sample(&self, scan: &Scan, resource: &Movable) -> Option<Sample> {
        let mut sample = scan.sample(resource)?;
        if let Some((_, measured)) = self.measured.get(resource)
            && measured.bytes > sample.size.bytes
        {
            sample.size = *measured;
        }
        Some(sample)
    }

    /// Records the resources of a step as moved, or as refused with the reason.
    pub(super) fn note(&mut self, command: CatalogCommand, refusal: Option<&str>) {
        let resources = match command {
            CatalogCommand::Move { resources, .. } => resources,
            CatalogCommand::RaisePartitions { name, .. } => vec![Movable::Queue(name)],
            _ => Vec::new(),
        };

        for resource in resources {
            if let Some(reason) = refusal {
                self.refused
                    .insert(resource, (Instant::now(), reason.to_owned()));
            } else {
                self.moved.insert(resource, Instant::now());
            }
        }
        self.resources = Resources::default();
    }

    /// Recomputes the resources. `gap` is the time since the last scan, or `None` if no load needs
    /// to be measured: then the samples are dropped, and only strays are looked for.
    fn scan(mut self, scan: &Scan, gap: Option<Duration>) -> Self {
        let catalog = &scan.catalog;
        let placement = &catalog.placement;
        let previous_samples = std::mem::take(&mut self.samples);
        self.resources = Resources::default();

        let uses_several_groups = placement.groups().nth(1).is_some();
        if uses_several_groups {
            self.resources.strays = self.strays(scan);
        }

        let Some(gap) = gap else {
            return self;
        };
        self.take_samples(scan, &previous_samples, gap);

        // No further step is planned while a resource moves.
        if !placement.topic_moves().is_empty() || placement.queue_moves().next().is_some() {
            return self;
        }

        // Only a second sample shows a running redrive, which must keep its queue in place.
        let is_first_sample = previous_samples.is_empty() && !self.samples.is_empty();
        if !is_first_sample {
            self.resources.leaving = self.leaving(scan);
        }

        let sampled = self.samples.keys().cloned();
        self.resources.bundles =
            self.bundles(catalog, sampled, |resource| self.is_resting(resource));
        let queues = catalog.queues.values();
        self.resources.growable = queues.filter_map(|queue| self.growable(queue)).collect();
        self
    }

    /// Samples every resource that has had events, and updates its average load from its `previous`
    /// sample, which was taken `gap` ago.
    fn take_samples(&mut self, scan: &Scan, previous: &BTreeMap<Movable, Sample>, gap: Duration) {
        let seconds = gap.as_secs_f64().max(0.001);
        let weight = 1.0 - (-seconds / LOAD_SECONDS).exp();

        for resource in scan.all() {
            // A moving resource briefly has no stats, and keeps its earlier sample.
            let earlier = previous.get(&resource).copied();
            let current = self
                .sample(scan, &resource)
                .filter(|sample| sample.total > 0);
            let Some(mut sample) = current.or(earlier) else {
                continue;
            };

            let earlier = earlier.unwrap_or(sample);
            let rate = sample.total.saturating_sub(earlier.total) as f64 / seconds;
            sample.bytes_per_second =
                (earlier.bytes_per_second as f64 * (1.0 - weight) + rate * weight) as u64;
            sample.is_redriving = sample.redriven != earlier.redriven;
            self.samples.insert(resource, sample);
        }
    }

    /// For each set of tied resources that spans groups, the members that should move next.
    fn strays(&self, scan: &Scan) -> Vec<Bundle> {
        let catalog = &scan.catalog;
        let mut seen = BTreeSet::new();
        let mut strays = Vec::new();
        for queue in catalog.queues.keys().cloned().map(Movable::Queue) {
            if seen.contains(&queue) || catalog.colocation_constraints(&queue).is_empty() {
                continue;
            }

            let tied = catalog.colocation_set(queue);
            strays.extend(self.strays_among(scan, &tied));
            seen.extend(tied);
        }
        strays
    }

    /// As many of the `tied` resources outside their home group as one step can move there. `None`
    /// if there are none that may move, or if one of the set is moving already.
    fn strays_among(&self, scan: &Scan, tied: &BTreeSet<Movable>) -> Option<Bundle> {
        let mut places = Vec::new();
        for member in tied {
            match member.place(&scan.catalog) {
                Ok((group, None)) => places.push((member, group)),
                Ok((_, Some(_))) => return None,
                Err(_) => {}
            }
        }

        let home = self.home_group(scan, &places);
        let members: Vec<_> = places
            .iter()
            .filter(|&&(member, group)| group != home && !self.refused.contains_key(member))
            .take(limit::MOVE_QUEUES_MAX)
            .map(|&(member, _)| member.clone())
            .collect();
        if members.is_empty() {
            return None;
        }

        Some(Bundle {
            bytes: members
                .iter()
                .map(|member| self.bytes_of(scan, member))
                .sum(),
            members,
            group: home,
            ..Bundle::default()
        })
    }

    /// The group in which tied resources should gather: of their present groups the one that would
    /// cost the most to leave, but an open one before a closed one.
    fn home_group(&self, scan: &Scan, places: &[(&Movable, GroupId)]) -> GroupId {
        let catalog = &scan.catalog;
        let mut costs = BTreeMap::<GroupId, u64>::new();
        for &(member, group) in places {
            let cost = if is_stuck(catalog, member) {
                // This outweighs any size, and the sum still cannot overflow.
                u64::MAX / places.len() as u64
            } else {
                // Without much data, the number of moves decides.
                BUSY + self.bytes_of(scan, member)
            };
            *costs.entry(group).or_default() += cost;
        }

        let best = costs
            .into_iter()
            .min_by_key(|(group, cost)| (catalog.layout.is_closed(*group), Reverse(*cost)));
        best.map(|(group, _)| group).unwrap_or_default()
    }

    fn bytes_of(&self, scan: &Scan, resource: &Movable) -> u64 {
        self.sample(scan, resource)
            .map_or(0, |sample| sample.size.bytes)
    }

    /// The contents of the retiring group. Only a refusal delays their move, not a recent one.
    fn leaving(&self, scan: &Scan) -> Vec<Bundle> {
        let catalog = &scan.catalog;
        let Some(retiring) = catalog.layout.retiring else {
            return Vec::new();
        };

        let contents = scan.all().filter(|resource| {
            resource
                .place(catalog)
                .is_ok_and(|(group, _)| group == retiring)
        });
        self.bundles(catalog, contents, |resource| {
            self.refused.contains_key(resource)
        })
    }

    /// The queue as a candidate for more partitions. It is none without a maximum in its settings,
    /// during a raise or a cooldown, or if topics feed all of its partitions.
    fn growable(&self, queue: &Queue) -> Option<Growable> {
        let name = &queue.name;
        let most = queue.settings.config.max_partitions?;
        if queue.partitioning.raised_from.is_some()
            || self.is_resting(&Movable::Queue(name.clone()))
        {
            return None;
        }

        let partitions = queue.partition_count();
        let samples = (0..partitions)
            .filter_map(|index| self.samples.get(&Movable::partition(name.clone(), index)));
        let bytes_per_second = samples
            .filter(|sample| !sample.is_fed)
            .map(|sample| sample.bytes_per_second)
            .max()?;
        Some(Growable {
            name: name.clone(),
            group: queue.group,
            partitions,
            most,
            bytes_per_second,
        })
    }

    /// Whether a resource is in its cooldown after a step or a refusal.
    fn is_resting(&self, resource: &Movable) -> bool {
        self.moved.contains_key(resource) || self.refused.contains_key(resource)
    }
}

/// Whether there are several data groups, whose total load may reach [`BUSY`]. It is a cheap and
/// generous estimate: a group's traffic lacks the fixed cost of each event.
fn may_be_busy(state: &State) -> bool {
    let loads = state
        .data_groups()
        .map(|(_, group)| group.bytes_per_second * 16 + group.bytes / STORED_PER_LOAD);
    state.data_groups().nth(1).is_some() && loads.sum::<u64>() >= BUSY
}

/// Whether a resource is a FIFO queue that is gaining partitions. It cannot move then, so tied
/// resources move to its group.
pub(super) fn is_stuck(catalog: &Catalog, resource: &Movable) -> bool {
    let Movable::Queue(name) = resource else {
        return false;
    };
    catalog.queues.get(name).is_some_and(|queue| {
        queue.partitioning.raised_from.is_some() && queue.settings.config.kind == QueueKind::Fifo
    })
}

/// Estimates the size of a resource from its stats, for when its group cannot be queried.
pub(super) fn estimate(node: &Node, catalog: &Arc<Catalog>, resource: &Movable) -> Footprint {
    let sample = Scan::new(node, Arc::clone(catalog)).sample(resource);
    sample.unwrap_or_default().size
}

impl Scan {
    fn new(node: &Node, catalog: Arc<Catalog>) -> Self {
        let registries = node
            .possible_routes()
            .iter()
            .map(|route| route.stats())
            .collect();
        Self {
            catalog,
            registries,
        }
    }

    /// All queue partitions and topics.
    fn all(&self) -> impl Iterator<Item = Movable> {
        let partitions = self
            .catalog
            .queues
            .values()
            .flat_map(|queue| queue.partitions());
        partitions
            .map(|queue| Movable::partition(queue.name.clone(), queue.partitioning.index))
            .chain(self.catalog.topics.keys().cloned().map(Movable::Topic))
    }

    fn stats<F: Stats>(&self, group: GroupId, resource: StatsKey) -> Option<F> {
        F::read(&self.registries.get(group.0 as usize)?.get(resource)?)
    }

    fn sample(&self, resource: &Movable) -> Option<Sample> {
        match resource {
            Movable::Topic(name) => self.topic(self.catalog.topics.get(name)?),
            Movable::Queue(name) => self.queue(self.catalog.queues.get(name)?),
            Movable::Partition(name, index) => {
                self.queue(self.catalog.queues.get(name)?.partition(*index))
            }
        }
    }

    fn topic(&self, route: &TopicRoute) -> Option<Sample> {
        let TopicStats { state, totals, .. } =
            self.stats(route.topic.group, StatsKey::Topic(route.topic.id))?;

        // Asynchronous subscriptions wait while the retained events are copied.
        let would_stall = route.asynchronous_subscriptions().next().is_some();
        Some(Sample {
            size: Footprint {
                bytes: state.retained_bytes,
                stalling_bytes: if would_stall { state.retained_bytes } else { 0 },
            },
            total: totals.bytes + state.published * EVENT_BYTES,
            ..Sample::default()
        })
    }

    fn queue(&self, queue: &Queue) -> Option<Sample> {
        let QueueStats { state, totals, .. } =
            self.stats(queue.group, StatsKey::Queue(queue.id))?;

        let would_stall = queue.settings.config.kind.has_lanes()
            || (state.delayed > 0 && !self.catalog.has(Feature::TwoPassMoves));

        // The stats only count the rewindable messages, so assume that they are of average size.
        let history = state.rewindable * (totals.in_bytes / totals.entered().max(1));
        Some(Sample {
            size: Footprint {
                bytes: state.bytes + history,
                stalling_bytes: if would_stall { state.bytes } else { 0 },
            },
            total: totals.in_bytes + totals.entered() * EVENT_BYTES,
            bytes_per_second: 0,
            redriven: totals.redriven + totals.moved_on,
            is_redriving: false,
            is_raising: queue.partitioning.raised_from.is_some(),
            is_fed: totals.delivered > totals.sent,
        })
    }
}
