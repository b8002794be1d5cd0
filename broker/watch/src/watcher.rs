//! Samples the stats of all resources, saves their history, and serves current and past stats.
//!
//! A *board* is a table in memory on which current stats are published. It keeps queues in *blocks*
//! of consecutive ids, so that unchanged blocks can be skipped.

mod scan;

use std::ops::Range;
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
use crate::history::History;
use crate::series::TIERS;
use crate::sums::{Sums, to_values};
use scan::BlockSums;

/// Name of the file in the data directory.
const FILE: &str = "history";

/// The interval between saves. A killed node loses at most this much history.
const SAVE_INTERVAL: Duration = Duration::from_secs(300);

/// How long the sums over all queues and topics are cached.
const SUMS_TTL: Duration = Duration::from_secs(1);

/// The later partitions of each partitioned queue.
type Partitions = SharedMap<QueueId, Vec<QueueId>>;

/// Records the metric history of this node's resources. Every replica records the same values, so a
/// new leader has the history too.
pub struct Watcher {
    /// Returns each group's board, with the stats of its queues and topics.
    boards: Box<dyn Fn() -> Vec<Arc<Board>> + Send + Sync>,
    /// The stats that nodes report to each other: those of other resources, and the stats of queues
    /// and topics that groups do not track.
    reports: Arc<Board>,
    partitions: Box<dyn Fn() -> Partitions + Send + Sync>,
    history: Mutex<History>,
    /// The blocks of queues at the last sample.
    sampled: Mutex<BlockSums>,
    sums: Mutex<Option<CachedSums>>,
    /// Held while the file is written, because the save at shutdown may overlap a periodic one.
    saving: Mutex<()>,
    path: PathBuf,
    is_enabled: bool,
}

/// The sums over all queues and topics, with the per-block sums that speed up the next scan.
struct CachedSums {
    computed_at: Instant,
    sums: Sums,
    blocks: BlockSums,
}

impl Watcher {
    /// Loads the history from the data directory `dir`. A damaged file is discarded with a warning,
    /// so that the node still starts. If `bytes_max` is 0, no history is kept.
    ///
    /// `boards` returns the current board of each group, and `reports` is the board of node
    /// reports.
    #[must_use]
    pub fn open(
        dir: &Path,
        bytes_max: usize,
        boards: impl Fn() -> Vec<Arc<Board>> + Send + Sync + 'static,
        reports: Arc<Board>,
    ) -> Self {
        let path = dir.join(FILE);
        let history = match bytes_max {
            0 => History::new(0),
            _ => file::load(&path, bytes_max).unwrap_or_else(|error| {
                tracing::warn!(path = %path.display(), %error, "discarding unreadable history");
                History::new(bytes_max)
            }),
        };
        Self {
            boards: Box::new(boards),
            partitions: Box::new(Partitions::new),
            reports,
            history: Mutex::new(history),
            sampled: Mutex::default(),
            sums: Mutex::new(None),
            saving: Mutex::new(()),
            path,
            is_enabled: bytes_max > 0,
        }
    }

    /// Adds the stats of these partitions to those of their queues.
    #[must_use]
    pub fn with_partitions(
        self,
        partitions: impl Fn() -> Partitions + Send + Sync + 'static,
    ) -> Self {
        Self {
            partitions: Box::new(partitions),
            ..self
        }
    }

    /// Takes a sample every ten seconds, and saves the history every five minutes. Returns only if
    /// the history is disabled.
    pub async fn run(self: Arc<Self>) {
        if !self.is_enabled {
            return;
        }
        let mut saved_at = Instant::now();
        loop {
            tokio::time::sleep(until_next(SystemTime::now())).await;
            let is_due = saved_at.elapsed() >= SAVE_INTERVAL;
            if is_due {
                saved_at = Instant::now();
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

    /// Saves the history. [`Self::run`] calls this periodically, and the node calls it at shutdown.
    pub fn save(&self) {
        if !self.is_enabled {
            return;
        }
        let _guard = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = file::save(&self.path, |read| read(&self.lock())) {
            tracing::warn!(path = %self.path.display(), %error, "the history cannot be saved");
        }
    }

    /// Returns the history's memory use in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.lock().bytes as u64
    }

    /// Takes a sample for the time `at`, in seconds since 1970.
    fn sample(&self, at: u64) {
        let mut history = self.lock();
        let previous_at = history.last();
        if !history.begin(at) {
            return;
        }

        let mut sampled = self.sampled.lock().unwrap_or_else(PoisonError::into_inner);
        // A backward clock jump rewinds all histories, so no block can be skipped.
        if at < previous_at {
            sampled.clear();
        }

        // Unused queues in this range have no series and would not get one, so they are skipped.
        let mut untracked_keys: Option<Range<StatsKey>> = None;
        let skipped_blocks = self.scan(&mut sampled, |key, stats| {
            if !is_blank(stats) {
                return history.sample(at, key, stats);
            }
            let is_untracked = untracked_keys
                .as_ref()
                .is_some_and(|keys| keys.contains(&key));
            if !is_untracked {
                history.sample(at, key, stats);
                untracked_keys = history.untracked_from(key);
            }
        });

        for (block, sums) in skipped_blocks {
            history.repeat(previous_at, at, block, sums);
        }
        history.end(at);
    }

    /// Returns a resource's stats from its group's board. A queue's partitions are included.
    fn group_stats(&self, key: StatsKey) -> Option<Vec<u64>> {
        let boards = (self.boards)();
        let find = |key| boards.iter().find_map(|board| board.get(key));
        let group_stats = find(key)?;
        if let StatsKey::Queue(id) = key
            && let Some(partitions) = (self.partitions)().get(&id)
        {
            let mut sums = Sums::default();
            let partition_stats = partitions
                .iter()
                .filter_map(|id| find(StatsKey::Queue(*id)));
            for stats in partition_stats.chain([group_stats]) {
                sums.add(key, &stats);
            }
            return Some(to_values(&sums.queues));
        }
        Some(group_stats)
    }

    /// Returns the sums over all queues and topics, which are cached for [`SUMS_TTL`].
    fn sums(&self) -> Sums {
        let mut cache = self.sums.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cached) = &*cache
            && cached.computed_at.elapsed() < SUMS_TTL
        {
            return cached.sums;
        }
        let mut sums = self.lock().absent;
        let mut blocks = cache.take().map(|cached| cached.blocks).unwrap_or_default();
        let skipped_blocks = self.scan(&mut blocks, |key, stats| sums.add(key, stats));
        for (_, block_sums) in skipped_blocks {
            sums = sums.with(block_sums);
        }
        *cache = Some(CachedSums {
            computed_at: Instant::now(),
            sums,
            blocks,
        });
        sums
    }

    fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watch for Watcher {
    fn now(&self, key: StatsKey) -> Option<Vec<u64>> {
        match key {
            StatsKey::Queues => Some(to_values(&self.sums().queues)),
            StatsKey::Topics => Some(to_values(&self.sums().topics)),
            _ => match (self.group_stats(key), self.reports.get(key)) {
                (Some(group_stats), Some(reported)) => Some(merge(&group_stats, &reported)),
                // Nodes may still report receivers of a deleted queue.
                (None, _) if matches!(key, StatsKey::Queue(_)) => None,
                (group_stats, reported) => group_stats.or(reported),
            },
        }
    }

    fn last(&self, key: StatsKey) -> Option<Vec<u64>> {
        Some(self.lock().by_resource.get(&key)?.now.to_vec())
    }

    fn past(&self, key: StatsKey, range: watch::Range) -> watch::TimeSeries {
        let now = seconds(SystemTime::now());
        self.lock().view(key, range, now)
    }

    fn was_unused(&self, key: StatsKey, at: u64) -> bool {
        self.lock().was_unused(key, at)
    }

    fn glance(&self, key: StatsKey, range: watch::Range) -> watch::TimeSeries {
        self.lock().glance(key, range, seconds(SystemTime::now()))
    }
}

/// Merges a group's stats with the nodes' reports. Each list has zeros where the other has values.
fn merge(group_stats: &[u64], reported_stats: &[u64]) -> Vec<u64> {
    let pairs = group_stats.iter().zip(reported_stats);
    pairs.map(|(left, right)| left + right).collect()
}

fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn seconds(time: SystemTime) -> u64 {
    since_epoch(time).as_secs()
}

/// Returns the time until the next multiple of the finest step, so that all nodes sample together.
fn until_next(now: SystemTime) -> Duration {
    let step = Duration::from_secs(TIERS[0].step).as_millis();
    let ms = since_epoch(now).as_millis();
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

    fn new_board() -> (Arc<Board>, BoardWriter) {
        let board = Arc::new(Board::default());
        (Arc::clone(&board), BoardWriter::new(board))
    }

    fn sample_once(boards: Vec<Arc<Board>>, reports: Arc<Board>) -> Watcher {
        let folder = tempfile::tempdir().expect("a folder");
        let watcher = Watcher::open(folder.path(), 1 << 20, move || boards.clone(), reports);
        watcher.sample(1_800_000_000);
        watcher
    }

    #[test]
    fn queue_stats_include_the_receivers_that_nodes_report() {
        let ((board, mut group), (reports, mut nodes)) = (new_board(), new_board());
        let (queue, gone) = (StatsKey::Queue(QueueId(1)), StatsKey::Queue(QueueId(2)));
        let state = QueueState {
            ready: 3,
            ..QueueState::default()
        };
        let receivers = ReceiverFigures {
            waiting: 5,
            ..ReceiverFigures::default()
        };
        let from_group = QueueFigures {
            state,
            ..QueueFigures::default()
        };
        let from_nodes = QueueFigures {
            receivers,
            ..QueueFigures::default()
        };
        group.write(queue, Some(&from_group));
        nodes.write(queue, Some(&from_nodes));
        nodes.write(gone, Some(&from_nodes));
        let watcher = sample_once(vec![board], reports);
        let whole = QueueFigures {
            receivers,
            ..from_group
        };
        for stats in [watcher.now(queue), watcher.last(queue)] {
            let stats = stats.and_then(|stats| QueueFigures::read(&stats));
            assert_eq!(stats, Some(whole));
        }
        assert_eq!((watcher.now(gone), watcher.last(gone)), (None, None));
    }

    #[test]
    fn topic_stats_include_node_reports_even_without_events() {
        let ((board, mut group), (reports, mut nodes)) = (new_board(), new_board());
        let state = TopicState {
            published: 3,
            ..TopicState::default()
        };
        let arrivals = ArrivalFigures {
            refused: 5,
            ..ArrivalFigures::default()
        };
        let from_nodes = TopicFigures {
            arrivals,
            ..TopicFigures::default()
        };
        let whole = TopicFigures {
            state,
            ..from_nodes
        };
        let from_group = TopicFigures {
            state,
            ..TopicFigures::default()
        };
        let (used, empty) = (StatsKey::Topic(TopicId(1)), StatsKey::Topic(TopicId(2)));
        group.write(used, Some(&from_group));
        nodes.write(used, Some(&from_nodes));
        nodes.write(empty, Some(&from_nodes));
        let watcher = sample_once(vec![board], reports);
        for (topic, expected) in [(used, whole), (empty, from_nodes)] {
            for stats in [watcher.now(topic), watcher.last(topic)] {
                let stats = stats.and_then(|stats| TopicFigures::read(&stats));
                assert_eq!(stats, Some(expected));
            }
        }
        let all = watcher.now(StatsKey::Topics);
        let all = all.and_then(|stats| TopicFigures::read(&stats));
        assert_eq!(all, Some(whole.with(from_nodes)));
    }

    #[test]
    fn a_queue_that_moves_counts_once_among_all_queues() {
        let state = QueueState {
            ready: 3,
            ..QueueState::default()
        };
        let stats = QueueFigures {
            state,
            ..QueueFigures::default()
        };
        let boards = vec![Arc::new(Board::default()), Arc::new(Board::default())];
        for board in &boards {
            BoardWriter::new(Arc::clone(board)).write(StatsKey::Queue(QueueId(1)), Some(&stats));
        }
        let watcher = sample_once(boards, Arc::default());
        for all in [
            watcher.now(StatsKey::Queues),
            watcher.last(StatsKey::Queues),
        ] {
            let all = all.and_then(|all| QueueFigures::read(&all));
            assert_eq!(all.map(|all| all.state.ready), Some(3));
        }
    }

    #[test]
    fn concurrent_saves_leave_an_intact_file() {
        const BYTES: usize = 16 << 20;
        let folder = tempfile::tempdir().expect("a folder");
        let (board, mut writer) = new_board();
        for id in 0..2_000 {
            let stats = QueueFigures::default();
            writer.write(StatsKey::Queue(QueueId(id)), Some(&stats));
        }
        let boards = move || vec![Arc::clone(&board)];
        let watcher = Watcher::open(folder.path(), BYTES, boards, Arc::default());
        watcher.sample(1_800_000_000);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..10).for_each(|_| watcher.save()));
            }
        });
        let history = file::load(&folder.path().join(FILE), BYTES).expect("whole");
        assert_eq!(history.by_resource, watcher.lock().by_resource);
    }
}
