//! Samples the stats of all resources, saves their history, and serves current and past stats.
//!
//! A *registry* is a table in memory in which current stats are published. It keeps queues in
//! *blocks* of consecutive ids, so that unchanged blocks can be skipped.

mod scan;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use millrace_model::QueueId;
use millrace_model::Watch;
use millrace_model::catalog::SharedMap;
use millrace_model::observe::board::is_blank;
use millrace_model::observe::board::{StatsKey, StatsRegistry};
use millrace_model::watch;
use parking_lot::Mutex;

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
    /// Returns each group's registry, with the stats of its queues and topics.
    registries: Box<dyn Fn() -> Vec<Arc<StatsRegistry>> + Send + Sync>,
    /// The stats that nodes report to each other: those of other resources, and the stats of queues
    /// and topics that groups do not track.
    reports: Arc<StatsRegistry>,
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
    /// `registries` returns the current registry of each group, and `reports` is the registry of
    /// node reports.
    #[must_use]
    pub fn open(
        dir: &Path,
        bytes_max: usize,
        registries: impl Fn() -> Vec<Arc<StatsRegistry>> + Send + Sync + 'static,
        reports: Arc<StatsRegistry>,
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
            registries: Box::new(registries),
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
        let _guard = self.saving.lock();
        if let Err(error) = file::save(&self.path, |read| read(&self.history.lock())) {
            tracing::warn!(path = %self.path.display(), %error, "the history cannot be saved");
        }
    }

    /// Returns the history's memory use in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.history.lock().bytes as u64
    }

    /// Takes a sample for the time `at`, in seconds since 1970.
    fn sample(&self, at: u64) {
        let mut history = self.history.lock();
        let previous_at = history.last();
        if !history.begin(at) {
            return;
        }

        let mut sampled = self.sampled.lock();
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

    /// Returns a resource's stats from its group's registry. A queue's partitions are included.
    fn group_stats(&self, key: StatsKey) -> Option<Vec<u64>> {
        let registries = (self.registries)();
        let find = |key| registries.iter().find_map(|registry| registry.get(key));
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
        let mut cache = self.sums.lock();
        if let Some(cached) = &*cache
            && cached.computed_at.elapsed() < SUMS_TTL
        {
            return cached.sums;
        }
        let mut sums = self.history.lock().absent;
        let mut blocks = cache.take().map(|cached| cached.blocks).unwrap_or_default();
        let skipped_blocks = self.scan(&mut blocks, |key, stats| sums.add(key, stats));
        for (_, block_sums) in skipped_blocks {
            sums = sums.combine(block_sums);
        }
        *cache = Some(CachedSums {
            computed_at: Instant::now(),
            sums,
            blocks,
        });
        sums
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
        Some(self.history.lock().by_resource.get(&key)?.now.to_vec())
    }

    fn past(&self, key: StatsKey, range: watch::Range) -> watch::TimeSeries {
        let now = seconds(SystemTime::now());
        self.history.lock().view(key, range, now)
    }

    fn was_unused(&self, key: StatsKey, at: u64) -> bool {
        self.history.lock().was_unused(key, at)
    }

    fn glance(&self, key: StatsKey, range: watch::Range) -> watch::TimeSeries {
        self.history
            .lock()
            .glance(key, range, seconds(SystemTime::now()))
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
    use millrace_model::observe::board::StatsWriter;
    use millrace_model::observe::metric::{
        ArrivalStats, QueueState, QueueStats, ReceiverStats, Stats as _, TopicState, TopicStats,
    };

    use super::*;

    fn new_registry() -> (Arc<StatsRegistry>, StatsWriter) {
        let registry = Arc::new(StatsRegistry::default());
        (Arc::clone(&registry), StatsWriter::new(registry))
    }

    fn sample_once(registries: Vec<Arc<StatsRegistry>>, reports: Arc<StatsRegistry>) -> Watcher {
        let folder = tempfile::tempdir().expect("a folder");
        let watcher = Watcher::open(folder.path(), 1 << 20, move || registries.clone(), reports);
        watcher.sample(1_800_000_000);
        watcher
    }

    #[test]
    fn queue_stats_include_the_receivers_that_nodes_report() {
        let ((registry, mut group), (reports, mut nodes)) = (new_registry(), new_registry());
        let (queue, gone) = (StatsKey::Queue(QueueId(1)), StatsKey::Queue(QueueId(2)));
        let state = QueueState {
            ready: 3,
            ..QueueState::default()
        };
        let receivers = ReceiverStats {
            waiting: 5,
            ..ReceiverStats::default()
        };
        let from_group = QueueStats {
            state,
            ..QueueStats::default()
        };
        let from_nodes = QueueStats {
            receivers,
            ..QueueStats::default()
        };
        group.write(queue, Some(&from_group));
        nodes.write(queue, Some(&from_nodes));
        nodes.write(gone, Some(&from_nodes));
        let watcher = sample_once(vec![registry], reports);
        let whole = QueueStats {
            receivers,
            ..from_group
        };
        for stats in [watcher.now(queue), watcher.last(queue)] {
            let stats = stats.and_then(|stats| QueueStats::read(&stats));
            assert_eq!(stats, Some(whole));
        }
        assert_eq!((watcher.now(gone), watcher.last(gone)), (None, None));
    }

    #[test]
    fn topic_stats_include_node_reports_even_without_events() {
        let ((registry, mut group), (reports, mut nodes)) = (new_registry(), new_registry());
        let state = TopicState {
            published: 3,
            ..TopicState::default()
        };
        let arrivals = ArrivalStats {
            refused: 5,
            ..ArrivalStats::default()
        };
        let from_nodes = TopicStats {
            arrivals,
            ..TopicStats::default()
        };
        let whole = TopicStats {
            state,
            ..from_nodes
        };
        let from_group = TopicStats {
            state,
            ..TopicStats::default()
        };
        let (used, empty) = (StatsKey::Topic(TopicId(1)), StatsKey::Topic(TopicId(2)));
        group.write(used, Some(&from_group));
        nodes.write(used, Some(&from_nodes));
        nodes.write(empty, Some(&from_nodes));
        let watcher = sample_once(vec![registry], reports);
        for (topic, expected) in [(used, whole), (empty, from_nodes)] {
            for stats in [watcher.now(topic), watcher.last(topic)] {
                let stats = stats.and_then(|stats| TopicStats::read(&stats));
                assert_eq!(stats, Some(expected));
            }
        }
        let all = watcher.now(StatsKey::Topics);
        let all = all.and_then(|stats| TopicStats::read(&stats));
        assert_eq!(all, Some(whole.combine(from_nodes)));
    }

    #[test]
    fn a_queue_that_moves_counts_once_among_all_queues() {
        let state = QueueState {
            ready: 3,
            ..QueueState::default()
        };
        let stats = QueueStats {
            state,
            ..QueueStats::default()
        };
        let registries = vec![
            Arc::new(StatsRegistry::default()),
            Arc::new(StatsRegistry::default()),
        ];
        for registry in &registries {
            StatsWriter::new(Arc::clone(registry)).write(StatsKey::Queue(QueueId(1)), Some(&stats));
        }
        let watcher = sample_once(registries, Arc::default());
        for all in [
            watcher.now(StatsKey::Queues),
            watcher.last(StatsKey::Queues),
        ] {
            let all = all.and_then(|all| QueueStats::read(&all));
            assert_eq!(all.map(|all| all.state.ready), Some(3));
        }
    }

    #[test]
    fn concurrent_saves_leave_an_intact_file() {
        const BYTES: usize = 16 << 20;
        let folder = tempfile::tempdir().expect("a folder");
        let (registry, mut writer) = new_registry();
        for id in 0..2_000 {
            let stats = QueueStats::default();
            writer.write(StatsKey::Queue(QueueId(id)), Some(&stats));
        }
        let registries = move || vec![Arc::clone(&registry)];
        let watcher = Watcher::open(folder.path(), BYTES, registries, Arc::default());
        watcher.sample(1_800_000_000);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..10).for_each(|_| watcher.save()));
            }
        });
        let history = file::load(&folder.path().join(FILE), BYTES).expect("whole");
        assert_eq!(history.by_resource, watcher.history.lock().by_resource);
    }
}
