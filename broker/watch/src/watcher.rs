//! Takes the samples, saves them, and answers who asks.

mod scan;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use millrace_model::QueueId;
use millrace_model::Watch;
use millrace_model::catalog::SharedMap;
use millrace_model::observe::board::is_blank;
use millrace_model::observe::board::{Board, StatsKey};
use millrace_model::watch;

use crate::file;
use crate::past::Past;
use crate::ring::TIERS;
use crate::sums::{Sums, list};
use scan::BlockSums;

/// Name of the file in the data directory.
const FILE: &str = "history";

/// How often the past is saved. So much is lost when the node is killed.
const SAVE_EVERY: Duration = Duration::from_secs(300);

/// How long the sums over all queues and topics are cached.
const SUMS_MAX: Duration = Duration::from_secs(1);

/// The later partitions of each partitioned queue.
type Partitions = SharedMap<QueueId, Vec<QueueId>>;

/// What this node remembers of its queues and topics. Every node that has a replica remembers the
/// same, so a new leader knows the past.
pub struct Watcher {
    /// What the groups know of their queues and topics.
    boards: Box<dyn Fn() -> Vec<Arc<Board>> + Send + Sync>,
    /// What nodes tell each other: of other things, and what groups do not know of queues and
    /// topics.
    told: Arc<Board>,
    partitions: Box<dyn Fn() -> Partitions + Send + Sync>,
    past: Mutex<Past>,
    /// The blocks of queues at the last sample.
    sampled: Mutex<BlockSums>,
    sums: Mutex<Option<(Instant, Sums, BlockSums)>>,
    /// Held while the file is written, because the save at shutdown may overlap a periodic one.
    saving: Mutex<()>,
    path: PathBuf,
    is_on: bool,
}

impl Watcher {
    /// Reads the past from the data directory `dir`. A file that is damaged is dropped, with a
    /// warning: the past is worth less than the present. With `bytes_max` 0 nothing is remembered.
    ///
    /// `boards` returns the current board of each group; node reports are on the board `told`.
    #[must_use]
    pub fn open(
        dir: &Path,
        bytes_max: usize,
        boards: impl Fn() -> Vec<Arc<Board>> + Send + Sync + 'static,
        told: Arc<Board>,
    ) -> Self {
        let path = dir.join(FILE);
        let past = match bytes_max {
            0 => Past::new(0),
            _ => file::load(&path, bytes_max).unwrap_or_else(|error| {
                tracing::warn!(path = %path.display(), %error, "discarding unreadable history");
                Past::new(bytes_max)
            }),
        };
        Self {
            boards: Box::new(boards),
            partitions: Box::new(Partitions::new),
            told,
            past: Mutex::new(past),
            sampled: Mutex::default(),
            sums: Mutex::new(None),
            saving: Mutex::new(()),
            path,
            is_on: bytes_max > 0,
        }
    }

    /// Reports the figures of these partitions as part of their queues.
    #[must_use]
    pub fn summing(self, partitions: impl Fn() -> Partitions + Send + Sync + 'static) -> Self {
        Self {
            partitions: Box::new(partitions),
            ..self
        }
    }

    /// Takes a sample every ten seconds, and saves all every five minutes, for ever. Ends at once
    /// if nothing is remembered.
    pub async fn run(self: Arc<Self>) {
        if !self.is_on {
            return;
        }
        let mut saved = Instant::now();
        loop {
            tokio::time::sleep(until_next(SystemTime::now())).await;
            let is_due = saved.elapsed() >= SAVE_EVERY;
            if is_due {
                saved = Instant::now();
            }
            let watcher = Arc::clone(&self);
            let work = tokio::task::spawn_blocking(move || {
                watcher.sample(seconds(SystemTime::now()));
                if is_due {
                    watcher.save();
                }
            });
            if let Err(panic) = work.await {
                tracing::error!(%panic, "cannot record a history sample");
            }
        }
    }

    /// Saves the past. Called by itself now and then, and when the node stops.
    pub fn save(&self) {
        if !self.is_on {
            return;
        }
        let _turn = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = file::save(&self.path, |look| look(&self.lock())) {
            tracing::warn!(path = %self.path.display(), %error, "the history cannot be saved");
        }
    }

    /// How much memory the past takes, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.lock().bytes as u64
    }

    /// Takes a sample at a time, in seconds since 1970.
    fn sample(&self, at: u64) {
        let mut past = self.lock();
        let before = past.last();
        if !past.begin(at) {
            return;
        }
        let mut sampled = self.sampled.lock().unwrap_or_else(PoisonError::into_inner);
        // A backward clock jump rewinds all histories, so no block can be skipped.
        if at < before {
            sampled.clear();
        }
        let mut untracked = None;
        let skipped = self.scan(&mut sampled, |thing, figures| {
            if !is_blank(figures) {
                return past.sample(at, thing, figures);
            }
            if !untracked
                .as_ref()
                .is_some_and(|it: &std::ops::Range<StatsKey>| it.contains(&thing))
            {
                past.sample(at, thing, figures);
                untracked = past.untracked_from(thing);
            }
        });
        for (block, sums) in skipped {
            past.repeat((before, at), block, sums);
        }
        past.end(at);
    }

    /// What a group knows of a thing.
    fn known(&self, thing: StatsKey) -> Option<Vec<u64>> {
        let boards = (self.boards)();
        let find = |thing| boards.iter().find_map(|it| it.get(thing));
        let own = find(thing)?;
        if let StatsKey::Queue(id) = thing
            && let Some(others) = (self.partitions)().get(&id)
        {
            let mut sums = Sums::default();
            for figures in others
                .iter()
                .filter_map(|it| find(StatsKey::Queue(*it)))
                .chain([own])
            {
                sums.add(thing, &figures);
            }
            return Some(list(&sums.queues));
        }
        Some(own)
    }

    /// All queues and all topics together. One count serves all who ask within a second.
    fn sums(&self) -> Sums {
        let mut known = self.sums.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, sums, _)) = &*known
            && at.elapsed() < SUMS_MAX
        {
            return *sums;
        }
        let mut sums = self.lock().away;
        let mut blocks = known.take().map(|(.., it)| it).unwrap_or_default();
        let skipped = self.scan(&mut blocks, |thing, figures| sums.add(thing, figures));
        let sums = skipped.into_iter().fold(sums, |all, (_, it)| all.with(it));
        *known = Some((Instant::now(), sums, blocks));
        sums
    }

    fn lock(&self) -> MutexGuard<'_, Past> {
        self.past.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watch for Watcher {
    fn now(&self, thing: StatsKey) -> Option<Vec<u64>> {
        match thing {
            StatsKey::Queues => Some(list(&self.sums().queues)),
            StatsKey::Topics => Some(list(&self.sums().topics)),
            _ => match (self.known(thing), self.told.get(thing)) {
                (Some(own), Some(told)) => Some(together(&own, &told)),
                // Somebody may still ask for messages of a queue that is gone.
                (None, _) if matches!(thing, StatsKey::Queue(_)) => None,
                (own, told) => own.or(told),
            },
        }
    }

    fn last(&self, thing: StatsKey) -> Option<Vec<u64>> {
        Some(self.lock().rings.get(&thing)?.now.to_vec())
    }

    fn past(&self, thing: StatsKey, range: watch::Range) -> watch::TimeSeries {
        let now = seconds(SystemTime::now());
        self.lock().look(thing, range, now)
    }

    fn was_unused(&self, thing: StatsKey, at: u64) -> bool {
        self.lock().was_unused(thing, at)
    }

    fn glance(&self, thing: StatsKey, range: watch::Range) -> watch::TimeSeries {
        self.lock().glance(thing, range, seconds(SystemTime::now()))
    }
}

/// Two lists of figures as one: each has zeros where the other one knows something.
fn together(own: &[u64], others: &[u64]) -> Vec<u64> {
    let pairs = own.iter().zip(others);
    pairs.map(|(own, other)| own + other).collect()
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}

/// The time until the clock shows the next multiple of the finest step: all nodes take their
/// samples together.
fn until_next(now: SystemTime) -> Duration {
    let step = Duration::from_secs(TIERS[0].step).as_millis();
    let ms = now
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis());
    Duration::from_millis(u64::try_from(step - ms % step).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use millrace_model::TopicId;
    use millrace_model::observe::board::BoardWriter;
    use millrace_model::observe::metric::{
        ArrivalFigures, Figures as _, QueueFigures, QueueState, ReceiverFigures, TopicFigures,
        TopicState,
    };

    use super::*;

    #[test]
    fn a_queue_is_told_with_those_who_receive_from_it() {
        let boards = [Arc::new(Board::default()), Arc::new(Board::default())];
        let [mut group, mut nodes] = boards.each_ref().map(|it| BoardWriter::new(Arc::clone(it)));
        let [board, told] = boards;
        let (queue, gone) = (StatsKey::Queue(QueueId(1)), StatsKey::Queue(QueueId(2)));
        let state = QueueState {
            ready: 3,
            ..QueueState::default()
        };
        let receivers = ReceiverFigures {
            waiting: 5,
            ..ReceiverFigures::default()
        };
        let of_group = QueueFigures {
            state,
            ..QueueFigures::default()
        };
        let of_nodes = QueueFigures {
            receivers,
            ..QueueFigures::default()
        };
        group.write(queue, Some(&of_group));
        nodes.write(queue, Some(&of_nodes));
        nodes.write(gone, Some(&of_nodes));
        let folder = tempfile::tempdir().expect("a folder");
        let watcher = Watcher::open(
            folder.path(),
            1 << 20,
            move || vec![Arc::clone(&board)],
            told,
        );
        watcher.sample(1_800_000_000);
        let whole = QueueFigures {
            receivers,
            ..of_group
        };
        for figures in [watcher.now(queue), watcher.last(queue)] {
            let figures = figures.and_then(|figures| QueueFigures::read(&figures));
            assert_eq!(figures, Some(whole));
        }
        assert_eq!((watcher.now(gone), watcher.last(gone)), (None, None));
    }

    #[test]
    fn a_topic_is_told_with_what_nodes_saw_even_if_it_has_taken_nothing() {
        let boards = [Arc::new(Board::default()), Arc::new(Board::default())];
        let [mut group, mut nodes] = boards.each_ref().map(|it| BoardWriter::new(Arc::clone(it)));
        let [board, told] = boards;
        let state = TopicState {
            published: 3,
            ..TopicState::default()
        };
        let arrivals = ArrivalFigures {
            refused: 5,
            ..ArrivalFigures::default()
        };
        let of_nodes = TopicFigures {
            arrivals,
            ..TopicFigures::default()
        };
        let whole = TopicFigures { state, ..of_nodes };
        let of_group = TopicFigures {
            state,
            ..TopicFigures::default()
        };
        let (used, empty) = (StatsKey::Topic(TopicId(1)), StatsKey::Topic(TopicId(2)));
        group.write(used, Some(&of_group));
        nodes.write(used, Some(&of_nodes));
        nodes.write(empty, Some(&of_nodes));
        let folder = tempfile::tempdir().expect("a folder");
        let watcher = Watcher::open(
            folder.path(),
            1 << 20,
            move || vec![Arc::clone(&board)],
            told,
        );
        watcher.sample(1_800_000_000);
        for (topic, expected) in [(used, whole), (empty, of_nodes)] {
            for figures in [watcher.now(topic), watcher.last(topic)] {
                let figures = figures.and_then(|figures| TopicFigures::read(&figures));
                assert_eq!(figures, Some(expected));
            }
        }
        let all = watcher.now(StatsKey::Topics);
        let all = all.and_then(|figures| TopicFigures::read(&figures));
        assert_eq!(all, Some(whole.with(of_nodes)));
    }

    #[test]
    fn a_queue_that_moves_counts_once_among_all_queues() {
        let state = QueueState {
            ready: 3,
            ..QueueState::default()
        };
        let figures = QueueFigures {
            state,
            ..QueueFigures::default()
        };
        let boards = vec![Arc::new(Board::default()), Arc::new(Board::default())];
        for board in &boards {
            BoardWriter::new(Arc::clone(board)).write(StatsKey::Queue(QueueId(1)), Some(&figures));
        }
        let folder = tempfile::tempdir().expect("a folder");
        let watcher = Watcher::open(
            folder.path(),
            1 << 20,
            move || boards.clone(),
            Arc::default(),
        );
        watcher.sample(1_800_000_000);
        for all in [
            watcher.now(StatsKey::Queues),
            watcher.last(StatsKey::Queues),
        ] {
            let all = all.and_then(|all| QueueFigures::read(&all));
            assert_eq!(all.map(|all| all.state.ready), Some(3));
        }
    }

    #[test]
    fn a_node_that_stops_while_it_saves_keeps_its_past() {
        const BYTES: usize = 16 << 20;
        let folder = tempfile::tempdir().expect("a folder");
        let board = Arc::new(Board::default());
        let mut writer = BoardWriter::new(Arc::clone(&board));
        for id in 0..2_000 {
            let figures = QueueFigures::default();
            writer.write(StatsKey::Queue(QueueId(id)), Some(&figures));
        }
        let watcher = Watcher::open(
            folder.path(),
            BYTES,
            move || vec![Arc::clone(&board)],
            Arc::default(),
        );
        watcher.sample(1_800_000_000);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..10).for_each(|_| watcher.save()));
            }
        });
        let past = file::load(&folder.path().join(FILE), BYTES).expect("whole");
        assert_eq!(past.rings, watcher.lock().rings);
    }
}
