//! Measures the load of topics and queues for the controller.

mod bundles;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::{Movable, Queue, TopicRoute};
use millrace_model::log::command::CatalogCommand;
use millrace_model::log::query::Footprint;
use millrace_model::observe::board::{Board, StatsKey};
use millrace_model::observe::metric::{Figures, QueueFigures, TopicFigures};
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

#[derive(Default)]
pub(super) struct Inventory {
    resources: Resources,
    /// The revision and the time of the last scan.
    scanned: Option<(Revision, Instant)>,
    samples: BTreeMap<Movable, Sample>,
    moved: BTreeMap<Movable, Instant>,
    refused: BTreeMap<Movable, (Instant, String)>,
    /// Sizes that the statistics underestimate, as they lack parked events, state and keys.
    measured: BTreeMap<Movable, (Instant, Footprint)>,
    last_group: u32,
}

#[derive(Clone, Copy, Default)]
struct Sample {
    size: Footprint,
    /// The cost of all events so far.
    total: u64,
    bytes_per_second: u64,
    redriven: u64,
    is_redriving: bool,
    is_raising: bool,
    /// Whether its events come from topics, which more partitions would not relieve.
    is_fed: bool,
}

struct Scan {
    catalog: Arc<Catalog>,
    boards: Vec<Arc<Board>>,
}

impl Inventory {
    /// The resources at the current revision; none if a scan would come too early.
    pub(super) async fn resources(&mut self, node: &Node, state: &State) -> &Resources {
        let catalog = node.catalog();
        // A new group needs its share of the resources that have just moved, too.
        if std::mem::replace(&mut self.last_group, state.last_group) != state.last_group {
            self.moved.clear();
        }
        let is_current = self.scanned.is_some_and(|(it, _)| it == catalog.revision);
        let gap = self.scanned.map_or(Duration::MAX, |(_, at)| at.elapsed());
        let is_loaded = state.data_groups().nth(1).is_some()
            && state
                .data_groups()
                .map(|(_, it)| it.bytes_per_second * 16 + it.bytes / STORED_PER_LOAD)
                .sum::<u64>()
                >= BUSY;
        let is_measured = is_loaded || state.retiring.is_some();
        let may_change = is_measured
            || !self.resources.leaving.is_empty()
            || !self.samples.is_empty()
            || !self.refused.is_empty()
            || !self.resources.strays.is_empty();
        if !is_current {
            self.resources = Resources::default();
        }
        let rest = SCAN_REST * (catalog.queues.len() + catalog.topics.len()) as u32;
        if gap >= rest && (!is_current || (may_change && gap >= SAMPLE_INTERVAL)) {
            self.scanned = Some((catalog.revision, Instant::now()));
            self.moved.retain(|_, at| at.elapsed() < QUIET);
            self.refused.retain(|_, (at, _)| at.elapsed() < REFUSED);
            self.measured.retain(|_, (at, _)| at.elapsed() < MEASURED);
            let (scan, own) = (Scan::new(node, catalog), std::mem::take(self));
            *self = platform::blocking(move || own.scan(&scan, is_measured.then_some(gap)))
                .await
                .unwrap_or_default();
        }
        let refusals: BTreeSet<_> = self.refused.values().map(|(_, it)| it.clone()).collect();
        self.resources.refusals = Vec::from_iter(refusals);
        &self.resources
    }

    /// Records measured sizes. Returns whether they change the policy's input.
    pub(super) fn note_sizes(&mut self, footprints: Footprints) -> bool {
        let mut is_news = false;
        for (resource, footprint) in footprints {
            let known = self.samples.get(&resource).map_or(0, |it| it.size.bytes);
            if footprint.bytes > known + BUSY && !self.measured.contains_key(&resource) {
                self.measured.insert(resource, (Instant::now(), footprint));
                is_news = true;
            }
        }
        if is_news {
            self.resources = Resources::default();
        }
        is_news
    }

    fn sample(&self, scan: &Scan, resource: &Movable) -> Option<Sample> {
        let mut sample = scan.sample(resource)?;
        let measured = self.measured.get(resource).map(|(_, it)| *it);
        sample.size = measured
            .filter(|it| it.bytes > sample.size.bytes)
            .unwrap_or(sample.size);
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
            match refusal {
                Some(it) => drop(
                    self.refused
                        .insert(resource, (Instant::now(), it.to_owned())),
                ),
                None => drop(self.moved.insert(resource, Instant::now())),
            }
        }
        self.resources = Resources::default();
    }

    /// `gap` is the time since the last scan, or `None` if no load needs to be measured.
    fn scan(mut self, scan: &Scan, gap: Option<Duration>) -> Self {
        let (before, placement) = (std::mem::take(&mut self.samples), &scan.catalog.placement);
        self.resources = Resources::default();
        if placement.groups().nth(1).is_some() {
            self.resources.strays = self.strays(scan);
        }
        let is_still =
            placement.topic_moves().is_empty() && placement.queue_moves().next().is_none();
        let Some(seconds) = gap.map(|it| it.as_secs_f64().max(0.001)) else {
            return self;
        };
        let weight = 1.0 - (-seconds / LOAD_SECONDS).exp();
        for resource in scan.all() {
            let earlier = before.get(&resource).copied();
            // A moving resource briefly has no stats.
            let Some(mut sample) = self
                .sample(scan, &resource)
                .filter(|it| it.total > 0)
                .or(earlier)
            else {
                continue;
            };
            let earlier = earlier.unwrap_or(sample);
            let rate = sample.total.saturating_sub(earlier.total) as f64 / seconds;
            sample.bytes_per_second =
                (earlier.bytes_per_second as f64 * (1.0 - weight) + rate * weight) as u64;
            sample.is_redriving = sample.redriven != earlier.redriven;
            self.samples.insert(resource, sample);
        }
        if is_still {
            // Only a second sample shows a running redrive.
            if !before.is_empty() || self.samples.is_empty() {
                self.resources.leaving = self.leaving(scan);
            }
            self.resources.bundles =
                self.bundles(&scan.catalog, self.samples.keys().cloned(), |it| {
                    self.is_resting(it)
                });
            self.resources.growable = scan
                .catalog
                .queues
                .values()
                .filter_map(|it| self.growable(it))
                .collect();
        }
        self
    }

    /// For each tied set that spans groups, some members outside the group with most of its bytes.
    fn strays(&self, scan: &Scan) -> Vec<Bundle> {
        let (catalog, mut seen, mut strays) = (&scan.catalog, BTreeSet::new(), Vec::new());
        let bytes = |it: &Movable| self.sample(scan, it).map_or(0, |it| it.size.bytes);
        for queue in catalog.queues.keys().cloned().map(Movable::Queue) {
            if seen.contains(&queue) || catalog.ties(&queue).is_empty() {
                continue;
            }
            let tied = catalog.tied(queue);
            let places: Vec<_> = tied
                .iter()
                .filter_map(|it| Some((it, it.place(catalog).ok()?)))
                .collect();
            let mut sizes = BTreeMap::<GroupId, u64>::new();
            // Without much data, the number of moves decides.
            for (member, (group, _)) in &places {
                *sizes.entry(*group).or_default() += if is_stuck(catalog, member) {
                    u64::MAX / places.len() as u64
                } else {
                    BUSY + bytes(member)
                };
            }
            let group = sizes
                .into_iter()
                .min_by_key(|(group, size)| (catalog.layout.is_closed(*group), Reverse(*size)))
                .unwrap_or_default()
                .0;
            let apart = places
                .iter()
                .filter(|(it, (own, _))| *own != group && !self.refused.contains_key(it));
            let members: Vec<_> = apart
                .take(limit::MOVE_QUEUES_MAX)
                .map(|(it, _)| Movable::clone(it))
                .collect();
            if !members.is_empty() && places.iter().all(|(_, (_, moving))| moving.is_none()) {
                strays.push(Bundle {
                    bytes: members.iter().map(bytes).sum(),
                    members,
                    group,
                    ..Bundle::default()
                });
            }
            seen.extend(tied);
        }
        strays
    }

    fn leaving(&self, scan: &Scan) -> Vec<Bundle> {
        let catalog = &scan.catalog;
        let Some(retiring) = catalog.layout.retiring else {
            return Vec::new();
        };
        let held = scan
            .all()
            .filter(|it| it.place(catalog).is_ok_and(|(group, _)| group == retiring));
        self.bundles(catalog, held, |it| self.refused.contains_key(it))
    }

    fn growable(&self, queue: &Queue) -> Option<Growable> {
        let (name, partitions, most) = (
            &queue.name,
            queue.partition_count(),
            queue.settings.config.max_partitions?,
        );
        if queue.partitioning.raised_from.is_some()
            || self.is_resting(&Movable::Queue(name.clone()))
        {
            return None;
        }
        let samples = (0..partitions)
            .filter_map(|it| self.samples.get(&Movable::partition(name.clone(), it)));
        let bytes_per_second = samples
            .filter(|it| !it.is_fed)
            .map(|it| it.bytes_per_second)
            .max()?;
        Some(Growable {
            name: name.clone(),
            group: queue.group,
            partitions,
            most,
            bytes_per_second,
        })
    }

    fn is_resting(&self, resource: &Movable) -> bool {
        self.moved.contains_key(resource) || self.refused.contains_key(resource)
    }
}

/// A FIFO queue cannot move while it gains partitions, so tied resources move to its group.
pub(super) fn is_stuck(catalog: &Catalog, resource: &Movable) -> bool {
    let queue = catalog
        .queues
        .get(resource.name())
        .filter(|_| matches!(resource, Movable::Queue(_)));
    queue.is_some_and(|it| {
        it.partitioning.raised_from.is_some() && it.settings.config.kind == QueueKind::Fifo
    })
}

/// Estimates the size of a resource from its stats, for when its group cannot be queried.
pub(super) fn estimate(node: &Node, catalog: &Arc<Catalog>, resource: &Movable) -> Footprint {
    let sample = Scan::new(node, Arc::clone(catalog)).sample(resource);
    sample.unwrap_or_default().size
}

impl Scan {
    fn new(node: &Node, catalog: Arc<Catalog>) -> Self {
        let boards = node.possible_routes().iter().map(|it| it.board()).collect();
        Self { catalog, boards }
    }

    fn all(&self) -> impl Iterator<Item = Movable> {
        let queues = self.catalog.queues.values().flat_map(|it| it.partitions());
        queues
            .map(|it| Movable::partition(it.name.clone(), it.partitioning.index))
            .chain(self.catalog.topics.keys().cloned().map(Movable::Topic))
    }

    fn figures<F: Figures>(&self, group: GroupId, thing: StatsKey) -> Option<F> {
        F::read(&self.boards.get(group.0 as usize)?.get(thing)?)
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
        let TopicFigures { state, totals, .. } =
            self.figures(route.topic.group, StatsKey::Topic(route.topic.id))?;
        Some(Sample {
            size: Footprint {
                bytes: state.retained_bytes,
                stalling_bytes: route.followers().next().map_or(0, |_| state.retained_bytes),
            },
            total: totals.bytes + state.published * EVENT_BYTES,
            ..Sample::default()
        })
    }

    fn queue(&self, queue: &Queue) -> Option<Sample> {
        let QueueFigures { state, totals, .. } =
            self.figures(queue.group, StatsKey::Queue(queue.id))?;
        let would_stall = queue.settings.config.kind.has_lanes()
            || (state.delayed > 0 && !self.catalog.has(Feature::TwoPassMoves));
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
