//! A registry of the current stats of queues, topics and other resources.
//!
//! The thread that applies batches writes the stats through a [`StatsWriter`]. It takes no lock
//! once a resource has stats, so readers never delay an event. A read during a write may mix the
//! stats of two batches.

mod block;

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::base::digest;
use crate::base::id::{GroupId, QueueId, SubscriptionId, TopicId};
use crate::observe::metric::{Object, Stats};
use crate::with_stats;

pub use block::{Block, BlockVersion};

/// A resource that has stats.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum StatsKey {
    /// A queue, with [`crate::observe::metric::QueueStats`].
    Queue(QueueId),
    /// A topic, with [`crate::observe::metric::TopicStats`].
    Topic(TopicId),
    /// A subscription, with [`crate::observe::metric::SubscriptionStats`].
    Subscription(SubscriptionId),
    /// A version of a plugin, with [`crate::observe::metric::PluginStats`]: [`StatsKey::plugin`].
    Plugin(u64),
    /// A group, with [`crate::observe::metric::GroupStats`].
    Group(GroupId),
    /// A node, with [`crate::observe::metric::NodeStats`].
    Node(u64),
    /// The sum of all queues, including deleted ones. Not in any registry.
    Queues,
    /// The sum of all topics, likewise.
    Topics,
    /// A link, with [`crate::observe::metric::LinkStats`]: [`crate::catalog::Link::id`].
    Link(u64),
    /// A user, with [`crate::observe::metric::UserStats`]: [`StatsKey::user`].
    User(u64),
}

impl StatsKey {
    /// The key of the plugin version `NAME@VERSION`: a digest of that name.
    #[must_use]
    pub fn plugin(name: &str) -> Self {
        Self::Plugin(short_digest(name))
    }

    /// The key of a user: a digest of its full name.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self::User(short_digest(name))
    }

    /// The kind of resource.
    #[must_use]
    pub fn object(self) -> Object {
        match self {
            Self::Queue(_) | Self::Queues => Object::Queue,
            Self::Topic(_) | Self::Topics => Object::Topic,
            Self::Subscription(_) => Object::Subscription,
            Self::Plugin(_) => Object::Plugin,
            Self::Group(_) => Object::Group,
            Self::Node(_) => Object::Node,
            Self::Link(_) => Object::Link,
            Self::User(_) => Object::User,
        }
    }

    /// The number of values in its stats.
    #[must_use]
    pub fn count(self) -> usize {
        with_stats!(self.object(), S => <S as Stats>::COUNT)
    }
}

fn short_digest(name: &str) -> u64 {
    let digest = digest::of(name.as_bytes()).0;
    let (first, _) = digest.split_first_chunk().expect("32 bytes");
    u64::from_le_bytes(*first)
}

/// The stats of one resource, as [`Stats::write`] lays them out. Allocated on the first non-zero
/// value, since there may be a million unused queues.
type Cells = Arc<[AtomicU64]>;

/// The number of resources copied under one lock.
const SOME: usize = 1_024;

/// The stats of a group's resources, as its replica on this node has them.
#[derive(Debug, Default)]
pub struct StatsRegistry {
    cells: Mutex<BTreeMap<StatsKey, Option<Cells>>>,
    changes: Mutex<Changes>,
}

/// A change counter for each block that has a queue.
type Changes = BTreeMap<Block, Arc<AtomicU64>>;

impl StatsRegistry {
    /// The stats of a resource, if this group has it.
    #[must_use]
    pub fn get(&self, resource: StatsKey) -> Option<Vec<u64>> {
        let cells = self.cells.lock().get(&resource).cloned()?;
        Some(cells.map_or_else(|| vec![0; resource.count()], |cells| read(&cells).collect()))
    }

    /// Visits the stats of every resource, in order.
    pub fn each(&self, look: impl FnMut(StatsKey, &[u64])) {
        self.each_in(.., look);
    }

    /// Visits the resources of a range, in order.
    pub fn each_in(
        &self,
        range: impl RangeBounds<StatsKey>,
        mut look: impl FnMut(StatsKey, &[u64]),
    ) {
        let mut rest = (range.start_bound().cloned(), range.end_bound().cloned());
        while let Some(last) = self.page_in(rest, &mut look) {
            rest.0 = Bound::Excluded(last);
        }
    }

    /// The blocks that have queues.
    #[must_use]
    pub fn blocks(&self) -> Vec<(Block, BlockVersion)> {
        self.changes
            .lock()
            .iter()
            .map(|(block, changes)| (*block, BlockVersion::of(changes)))
            .collect()
    }

    /// Visits the next resources after `after`, and returns the last one; `None` at the end.
    pub fn page(
        &self,
        after: Option<StatsKey>,
        look: impl FnMut(StatsKey, &[u64]),
    ) -> Option<StatsKey> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.page_in((from, Bound::Unbounded), look)
    }

    fn page_in(
        &self,
        range: impl RangeBounds<StatsKey>,
        mut look: impl FnMut(StatsKey, &[u64]),
    ) -> Option<StatsKey> {
        // Copied, because the visitor may be slow and new queues must not wait for the lock.
        let some: Vec<_> = (self.cells.lock().range(range))
            .take(SOME)
            .map(|(resource, cells)| (*resource, cells.clone()))
            .collect();
        let mut values = Vec::new();
        for (resource, cells) in &some {
            let Some(cells) = cells else {
                look(*resource, &ZEROS[..resource.count()]);
                continue;
            };
            values.clear();
            values.extend(read(cells));
            look(*resource, &values);
        }
        some.last().map(|(last, _)| *last)
    }
}

fn read(cells: &Cells) -> impl Iterator<Item = u64> {
    cells.iter().map(|cell| cell.load(Ordering::Relaxed))
}

static ZEROS: [u64; VALUES_MAX] = [0; VALUES_MAX];

/// Whether all values of a resource are zero.
#[must_use]
pub fn is_blank(values: &[u64]) -> bool {
    ZEROS.starts_with(values)
}

/// The only writer of a [`StatsRegistry`].
#[derive(Debug)]
pub struct StatsWriter {
    registry: Arc<StatsRegistry>,
    /// The cells that are in use.
    known: BTreeMap<StatsKey, Cells>,
    changes: Changes,
}

impl StatsWriter {
    /// The writer of an empty registry.
    #[must_use]
    pub fn new(registry: Arc<StatsRegistry>) -> Self {
        Self {
            registry,
            known: BTreeMap::new(),
            changes: Changes::new(),
        }
    }

    /// Writes the stats of a resource; `None` removes it.
    pub fn write<S: Stats>(&mut self, resource: StatsKey, stats: Option<&S>) {
        let Some(stats) = stats else {
            return self.remove(resource);
        };
        let mut values = [0; VALUES_MAX];
        let values = &mut values[..S::COUNT];
        stats.write(values);
        self.write_values(resource, values);
    }

    /// Removes a resource from the registry.
    pub fn remove(&mut self, resource: StatsKey) {
        self.known.remove(&resource);
        if self.registry.cells.lock().remove(&resource).is_some()
            && let Some(block) = Block::of(resource)
        {
            self.count_change(resource);
            if self
                .registry
                .cells
                .lock()
                .range(block.queues())
                .next()
                .is_none()
            {
                self.changes.remove(&block);
                self.registry.changes.lock().remove(&block);
            }
        }
    }

    fn count_change(&mut self, resource: StatsKey) {
        if let Some(block) = Block::of(resource) {
            let shared = || Arc::clone(self.registry.changes.lock().entry(block).or_default());
            self.changes
                .entry(block)
                .or_insert_with(shared)
                .fetch_add(1, Ordering::Release);
        }
    }

    /// Writes the [`StatsKey::count`] values of a resource, as [`StatsRegistry::get`] returns them.
    pub fn write_values(&mut self, resource: StatsKey, values: &[u64]) {
        if let Some(cells) = self.known.get(&resource) {
            if read(cells).eq(values.iter().copied()) {
                return;
            }
            for (cell, value) in cells.iter().zip(values) {
                cell.store(*value, Ordering::Relaxed);
            }
            return self.count_change(resource);
        }

        let cells: Option<Cells> = (!is_blank(values))
            .then(|| values.iter().map(|value| AtomicU64::new(*value)).collect());
        let before = self.registry.cells.lock().insert(resource, cells.clone());
        if cells.is_some() || !matches!(before, Some(None)) {
            self.count_change(resource);
        }
        self.known.extend(cells.map(|cells| (resource, cells)));
    }

    /// Clears the registry, before it is rewritten.
    pub fn clear(&mut self) {
        self.known.clear();
        self.registry.cells.lock().clear();
        self.changes.clear();
        self.registry.changes.lock().clear();
    }
}

/// The maximum number of values of one resource.
const VALUES_MAX: usize = 40;

const _: () = assert!(<crate::observe::metric::QueueStats as Stats>::COUNT <= VALUES_MAX);
const _: () = assert!(<crate::observe::metric::TopicStats as Stats>::COUNT <= VALUES_MAX);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::metric::{QueueState, QueueStats};

    #[test]
    fn stats_are_visible_until_their_resource_is_deleted() {
        let registry = Arc::new(StatsRegistry::default());
        let mut writer = StatsWriter::new(Arc::clone(&registry));
        let resource = StatsKey::Queue(QueueId(7));
        assert_eq!(registry.get(resource), None);
        for ready in [0, 3, 0, 5] {
            let state = QueueState {
                ready,
                ..QueueState::default()
            };
            let stats = QueueStats {
                state,
                ..QueueStats::default()
            };
            writer.write(resource, Some(&stats));
            let seen = registry.get(resource).expect("just written");
            assert_eq!(QueueStats::read(&seen), Some(stats));
        }
        let mut seen = Vec::new();
        registry.each(|resource, values| seen.push((resource, values[0])));
        assert_eq!(seen, [(resource, 5)]);
        writer.write::<QueueStats>(resource, None);
        assert_eq!(registry.get(resource), None);
    }
}
