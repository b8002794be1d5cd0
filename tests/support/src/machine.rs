//! [`HostLoadMonitor`] measures how much time a test lost to other load on its host.
//!
//! A deadline assumes an idle machine, so tests extend it by the lost time. A background thread
//! takes a sample about every 200 ms, and estimates the loss in that interval in two ways:
//!
//! - Foreign CPU time: the time used by processes outside the test's process tree, plus the time
//!   that the hypervisor gave to other guests, divided by the number of cores.
//! - Pauses: the time by which the thread overslept because the whole machine was suspended.
//!
//! The larger estimate counts. The CPU time of the test and its brokers never counts, nor does
//! their idle time, so a slow or stuck broker still misses its deadline.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// One sleep of the monitor thread.
const SLEEP: Duration = Duration::from_millis(10);
/// The number of sleeps between two samples. A sample of all processes takes a millisecond.
const SLEEPS_A_LOOK: u32 = 20;
/// A sleep that overruns by this much means that the machine was paused: Linux never delays a
/// waking thread so long for CPU-bound processes.
const STOOD_STILL_FROM: Duration = Duration::from_millis(100);
/// A tick of `/proc`: `USER_HZ`, the same on every Linux that Rust runs on.
const TICK: Duration = Duration::from_millis(10);

/// Monitors the host's load until it is dropped.
#[derive(Debug)]
pub struct HostLoadMonitor {
    lost: Arc<Mutex<Vec<Lost>>>,
    is_over: Arc<AtomicBool>,
    watch: Option<JoinHandle<()>>,
}

/// The time lost in the interval between two samples.
#[derive(Clone, Copy, Debug)]
struct Lost {
    from: Instant,
    to: Instant,
    lost: Duration,
}

/// A sample of cumulative CPU time, in ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Used {
    /// Used by this process and its descendants.
    own: u64,
    /// Used by all other processes, and by other guests of the hypervisor.
    foreign: u64,
}

/// The relevant fields of a process's `/proc/ID/stat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Process {
    parent: u32,
    /// Its CPU time, including that of the exited children that it has waited for.
    ticks: u64,
}

impl HostLoadMonitor {
    /// Starts the monitor thread.
    #[must_use]
    pub fn watch() -> Self {
        let lost = Arc::default();
        let is_over = Arc::new(AtomicBool::new(false));
        let watch = {
            let (lost, is_over) = (Arc::clone(&lost), Arc::clone(&is_over));
            std::thread::spawn(move || watch(&lost, &is_over))
        };
        Self {
            lost,
            is_over,
            watch: Some(watch),
        }
    }

    /// The time lost between `from` and `to`, to the precision of a sample. Blocks for 400 ms.
    #[must_use]
    pub fn lost(&self, from: Instant, to: Instant) -> Duration {
        // Wait for the sample that covers `to`.
        std::thread::sleep(2 * SLEEP * SLEEPS_A_LOOK);
        let lost = self.lost.lock();
        lost.iter().map(|lost| lost.within(from, to)).sum()
    }
}

impl Drop for HostLoadMonitor {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        if let Some(watch) = self.watch.take() {
            let _ = watch.join();
        }
    }
}

impl Lost {
    /// The part of this loss that falls between `from` and `to`, assuming that it is spread evenly
    /// over its interval. It never exceeds the overlap of the two intervals.
    fn within(&self, from: Instant, to: Instant) -> Duration {
        let shared = self
            .to
            .min(to)
            .saturating_duration_since(self.from.max(from));
        let whole = self.to.saturating_duration_since(self.from);
        if whole.is_zero() {
            return Duration::ZERO;
        }

        let share = shared.as_secs_f64() / whole.as_secs_f64();
        self.lost.mul_f64(share).min(shared)
    }
}

/// The monitor thread: appends one interval to `lost` for each sample, until `is_over` is set.
fn watch(lost: &Mutex<Vec<Lost>>, is_over: &AtomicBool) {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let (mut from, mut used) = (Instant::now(), used());
    while !is_over.load(Ordering::Relaxed) {
        // Wait for the next sample in short sleeps, each of which can reveal a pause.
        let mut stood_still = Duration::ZERO;
        for _ in 0..SLEEPS_A_LOOK {
            let began = Instant::now();
            std::thread::sleep(SLEEP);
            stood_still += overslept(began.elapsed());
        }

        // A pause can also appear as steal time, so take the larger estimate and not the sum.
        let (to, now) = (Instant::now(), self::used());
        let taken = taken(used, now, cores).max(stood_still);

        let mut lost = lost.lock();
        lost.push(Lost {
            from,
            to,
            lost: taken,
        });
        (from, used) = (to, now);
    }
}

/// The overrun of a sleep if it is long enough to indicate a pause, and zero otherwise.
fn overslept(slept: Duration) -> Duration {
    let late = slept.saturating_sub(SLEEP);
    if late < STOOD_STILL_FROM {
        return Duration::ZERO;
    }
    late
}

/// The foreign CPU time between two samples, divided by the number of cores.
fn taken(before: Used, now: Used, cores: usize) -> Duration {
    // The total decreases when a process exits and no parent inherits its CPU time.
    let ticks = now.foreign.saturating_sub(before.foreign);
    TICK * u32::try_from(ticks).unwrap_or(u32::MAX) / u32::try_from(cores).unwrap_or(1)
}

/// Takes a sample from `/proc`. Skips processes that exit while it is being read.
fn used() -> Used {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes = processes.filter_map(|folder| {
        let id: u32 = folder.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read_to_string(folder.path().join("stat")).ok()?;
        Some((id, process(&stat)?))
    });
    sum(std::process::id(), &processes.collect(), stolen(&stat))
}

/// Splits the CPU time into that of `root`'s process tree, and the rest including `stolen`.
fn sum(root: u32, processes: &BTreeMap<u32, Process>, stolen: u64) -> Used {
    let mut used = Used {
        own: 0,
        foreign: stolen,
    };
    for (id, process) in processes {
        if is_below(root, *id, processes) {
            used.own += process.ticks;
        } else {
            used.foreign += process.ticks;
        }
    }
    used
}

/// Whether process `id` is `root` or one of its descendants.
fn is_below(root: u32, id: u32, processes: &BTreeMap<u32, Process>) -> bool {
    let parent = |id: &u32| processes.get(id).map(|process| process.parent);
    // A chain of parents ends at process 0. The limit guards against a cycle, which can appear if
    // processes change while `/proc` is being read.
    std::iter::successors(Some(id), parent)
        .take(processes.len())
        .any(|id| id == root)
}

/// Parses `/proc/ID/stat`. Returns `None` for a kernel thread, which may be working for the test.
fn process(stat: &str) -> Option<Process> {
    /// The index of the parent's id among the fields after the process name.
    const PARENT: usize = 1;
    /// The indexes of `utime`, `stime`, `cutime` and `cstime`.
    const TICKS: std::ops::RangeInclusive<usize> = 11..=14;
    /// The id of `kthreadd`, the parent of all kernel threads.
    const KERNEL: u32 = 2;

    // The line is `ID (NAME) FIELDS`. The name may contain anything, so split at the last `)`.
    let id: u32 = stat.split(' ').next()?.parse().ok()?;
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let parent = fields.get(PARENT)?.parse().ok()?;
    if id == KERNEL || parent == KERNEL {
        return None;
    }

    let ticks = fields.get(TICKS)?.iter().map(|ticks| ticks.parse::<u64>());
    Some(Process {
        parent,
        ticks: ticks.sum::<Result<u64, _>>().ok()?,
    })
}

/// The steal time in `/proc/stat`: the ticks that the hypervisor gave to other guests.
fn stolen(stat: &str) -> u64 {
    let all = stat.lines().next().unwrap_or_default();
    let steal = all.split_whitespace().nth(8);
    steal.and_then(|ticks| ticks.parse().ok()).unwrap_or(0)
}

/// Exposes the calculations to the crash tests, since this crate has no tests of its own.
pub mod parts {
    use super::{BTreeMap, Duration, Process, Used};

    /// The foreign CPU time per core between two samples. Each sample is the text of `/proc/stat`
    /// and of every process's `/proc/ID/stat`.
    #[must_use]
    pub fn taken(
        root: u32,
        before: (&str, &[&str]),
        now: (&str, &[&str]),
        cores: usize,
    ) -> Duration {
        super::taken(used(root, before), used(root, now), cores)
    }

    fn used(root: u32, (all, processes): (&str, &[&str])) -> Used {
        let processes = processes.iter().filter_map(|stat| {
            let id = stat.split(' ').next()?.parse().ok()?;
            Some((id, super::process(stat)?))
        });
        let processes: BTreeMap<u32, Process> = processes.collect();
        super::sum(root, &processes, super::stolen(all))
    }

    /// The part of a sleep that counts as a pause of the machine.
    #[must_use]
    pub fn overslept(slept: Duration) -> Duration {
        super::overslept(slept)
    }
}
