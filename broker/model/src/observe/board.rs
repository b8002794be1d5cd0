//! A registry of the current stats of queues, topics and other resources.
//!
//! The thread that applies batches writes the stats through a [`BoardWriter`]. It takes no lock
//! once a resource has stats, so readers never delay an event. A read during a write may mix the
//! stats of two batches.

mod block;

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::base::digest;
use crate::base::id::{GroupId, QueueId, SubscriptionId, TopicId};
use crate::observe::metric::{Figures, Object};
use crate::with_figures;

pub use block::{Block, BlockVersion};

/// A resource that has stats.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum StatsKey {
    /// A queue, with [`crate::observe::metric::QueueFigures`].
    Queue(QueueId),
    /// A topic, with [`crate::observe::metric::TopicFigures`].
    Topic(TopicId),
    /// A subscription, with [`crate::observe::metric::SubscriptionFigures`].
    Subscription(SubscriptionId),
    /// A version of a plugin, with [`crate::observe::metric::PluginFigures`]: [`StatsKey::plugin`].
    Plugin(u64),
    /// A group, with [`crate::observe::metric::GroupFigures`].
    Group(GroupId),
    /// A node, with [`crate::observe::metric::NodeFigures`].
    Node(u64),
    /// The sum of all queues, including deleted ones. Not on any board.
    Queues,
    /// The sum of all topics, likewise.
    Topics,
    /// A link, with [`crate::observe::metric::LinkFigures`]: [`crate::catalog::Link::id`].
    Link(u64),
    /// A user, with [`crate::observe::metric::UserFigures`]: [`StatsKey::user`].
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
        with_figures!(self.object(), F => <F as Figures>::COUNT)
    }
}

fn short_digest(name: &str) -> u64 {
    let digest = digest::of(name.as_bytes()).0;
    let (first, _) = digest.split_first_chunk().expect("32 bytes");
    u64::from_le_bytes(*first)
}

/// The stats of one resource, as [`Figures::write`] lays them out. Allocated on the first non-zero
/// value, since there may be a million unused queues.
type Cells = Arc<[AtomicU64]>;

/// The number of resources copied under one lock.
const SOME: usize = 1_024;

/// The stats of a group's resources, as its replica on this node has them.
#[derive(Debug, Default)]
pub struct Board {
    cells: Mutex<BTreeMap<StatsKey, Option<Cells>>>,
    changes: Mutex<Changes>,
}

/// A change counter for each block that has a queue.
type Changes = BTreeMap<Block, Arc<AtomicU64>>;

impl Board {
    /// The stats of a resource, if this group has it.
    #[must_use]
    pub fn get(&self, resource: StatsKey) -> Option<Vec<u64>> {
        let cells = self.lock().get(&resource).cloned()?;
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
        self.changes()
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
        let some: Vec<_> = (self.lock().range(range))
            .take(SOME)
            .map(|(thing, cells)| (*thing, cells.clone()))
            .collect();
        let mut values = Vec::new();
        for (thing, cells) in &some {
            let Some(cells) = cells else {
                look(*thing, &ZEROS[..thing.count()]);
                continue;
            };
            values.clear();
            values.extend(read(cells));
            look(*thing, &values);
        }
        some.last().map(|(last, _)| *last)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<StatsKey, Option<Cells>>> {
        // The map is consistent between any two statements, so a panic elsewhere leaves it usable.
        self.cells.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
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

/// The only writer of a [`Board`].
#[derive(Debug)]
pub struct BoardWriter {
    board: Arc<Board>,
    /// The cells that are in use.
    known: BTreeMap<StatsKey, Cells>,
    changes: Changes,
}

impl BoardWriter {
    /// The writer of an empty board.
    #[must_use]
    pub fn new(board: Arc<Board>) -> Self {
        Self {
            board,
            known: BTreeMap::new(),
            changes: Changes::new(),
        }
    }

    /// Writes the stats of a resource; `None` removes it.
    pub fn write<F: Figures>(&mut self, thing: StatsKey, figures: Option<&F>) {
        let Some(figures) = figures else {
            return self.remove(thing);
        };
        let mut values = [0; VALUES_MAX];
        let values = &mut values[..F::COUNT];
        figures.write(values);
        self.write_values(thing, values);
    }

    /// Removes a resource from the board.
    pub fn remove(&mut self, thing: StatsKey) {
        self.known.remove(&thing);
        if self.board.lock().remove(&thing).is_some()
            && let Some(block) = Block::of(thing)
        {
            self.count_change(thing);
            if self.board.lock().range(block.queues()).next().is_none() {
                self.changes.remove(&block);
                self.board.changes().remove(&block);
            }
        }
    }

    fn count_change(&mut self, resource: StatsKey) {
        if let Some(block) = Block::of(resource) {
            let shared = || Arc::clone(self.board.changes().entry(block).or_default());
            self.changes
                .entry(block)
                .or_insert_with(shared)
                .fetch_add(1, Ordering::Release);
        }
    }

    /// Writes the [`StatsKey::count`] values of a resource, as [`Board::get`] returns them.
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
        let before = self.board.lock().insert(resource, cells.clone());
        if cells.is_some() || !matches!(before, Some(None)) {
            self.count_change(resource);
        }
        self.known.extend(cells.map(|cells| (resource, cells)));
    }

    /// Clears the board, before it is rewritten.
    pub fn clear(&mut self) {
        self.known.clear();
        self.board.lock().clear();
        self.changes.clear();
        self.board.changes().clear();
    }
}

/// The maximum number of values of one resource.
const VALUES_MAX: usize = 40;

const _: () = assert!(<crate::observe::metric::QueueFigures as Figures>::COUNT <= VALUES_MAX);
const _: () = assert!(<crate::observe::metric::TopicFigures as Figures>::COUNT <= VALUES_MAX);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::metric::{QueueFigures, QueueState};

    #[test]
    fn stats_are_visible_until_their_resource_is_deleted() {
        let board = Arc::new(Board::default());
        let mut writer = BoardWriter::new(Arc::clone(&board));
        let thing = StatsKey::Queue(QueueId(7));
        assert_eq!(board.get(thing), None);
        for ready in [0, 3, 0, 5] {
            let state = QueueState {
                ready,
                ..QueueState::default()
            };
            let figures = QueueFigures {
                state,
                ..QueueFigures::default()
            };
            writer.write(thing, Some(&figures));
            let seen = board.get(thing).expect("just written");
            assert_eq!(QueueFigures::read(&seen), Some(figures));
        }
        let mut seen = Vec::new();
        board.each(|thing, values| seen.push((thing, values[0])));
        assert_eq!(seen, [(thing, 5)]);
        writer.write::<QueueFigures>(thing, None);
        assert_eq!(board.get(thing), None);
    }
}
