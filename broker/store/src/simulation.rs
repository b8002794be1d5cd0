//! The environment of simulated nodes: one disk per node, seeded randomness, and the time of day.
//!
//! The path `/sim/N` is the disk of node N, which tracks synced and unsynced data separately. After
//! [`crash`], it holds the synced data and a seeded part of the rest. The disk is then *dead*:
//! every operation fails until [`revive`], so that a node cannot change it while being torn down.
//!
//! One thread runs all nodes, so the global lock is never contended.

pub(crate) mod disk;
mod image;
pub(crate) mod kv;
mod pages;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};

use image::Image;

/// The effect of a crash on bytes that were written and not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The process was killed, and the operating system still writes all data.
    Nothing,
    /// The power failed before any of the data reached the disk.
    Everything,
    /// The power failed after a random subset of the sectors reached the disk.
    Torn,
}

/// The position of an entry in the log of a group.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LogPosition {
    group: u32,
    index: u64,
}

/// Identifies the content of a log entry.
#[derive(Clone, Copy, PartialEq, Eq)]
struct AppliedEntry {
    term: u64,
    checksum: u32,
}

/// Identifies an entry of a queue.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct QueueEntry {
    queue: u32,
    sequence: u64,
}

/// The global state of a simulation.
pub(crate) struct World {
    random: u64,
    /// Milliseconds since the start of the simulation, set by the harness.
    now_ms: u64,
    disks: BTreeMap<u64, Disk>,
    /// The node that each tokio runtime simulates.
    nodes: Vec<(tokio::runtime::Id, u64)>,
    /// The first entry that any node applied at each position.
    applied: BTreeMap<LogPosition, AppliedEntry>,
    violations: Vec<String>,
    /// The entries whose lease the broker released without counting it as a receive.
    returned: BTreeSet<QueueEntry>,
}

/// The disk of one node.
#[derive(Default)]
pub(crate) struct Disk {
    /// The number of crashes so far. A crash invalidates all open handles.
    pub(crate) epoch: u64,
    dead: bool,
    /// A scheduled crash: the number of changes that still succeed, and the kind of loss.
    scheduled_crash: Option<(u64, Loss)>,
    /// The offset of the node's clock.
    skew_ms: i64,
    /// The maximum extra latency of a log sync.
    slow_ms: u64,
    /// Whether the log is to flip a bit of an old entry.
    pub(crate) rots: bool,
    /// The capacity, if it is limited.
    bytes_max: Option<u64>,
    pub(crate) image: Image,
    pub(crate) databases: BTreeMap<PathBuf, kv::StoredDatabase>,
    /// The number of changes so far, for the trace.
    changes: u64,
}

static WORLD: Mutex<World> = Mutex::new(World {
    random: 0,
    now_ms: 0,
    disks: BTreeMap::new(),
    nodes: Vec::new(),
    applied: BTreeMap::new(),
    violations: Vec::new(),
    returned: BTreeSet::new(),
});

pub(crate) fn world() -> MutexGuard<'static, World> {
    WORLD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the root directory of a node's disk.
pub fn root(node: u64) -> PathBuf {
    PathBuf::from(format!("/sim/{node}"))
}

/// Returns the node whose disk contains `path`.
pub(crate) fn node_of(path: &Path) -> u64 {
    let mut parts = path.strip_prefix("/sim").into_iter().flatten();
    let node = parts.next().and_then(|node| node.to_str()?.parse().ok());
    node.expect("a simulated node keeps its data below /sim/N")
}

/// Starts a simulation with empty disks, and derives all randomness from `seed`.
pub fn begin(seed: u64) {
    *world() = World {
        random: seed,
        now_ms: 0,
        disks: BTreeMap::new(),
        nodes: Vec::new(),
        applied: BTreeMap::new(),
        violations: Vec::new(),
        returned: BTreeSet::new(),
    };
}

/// Registers the caller's runtime as the one that runs `node`.
pub fn run_as(node: u64) {
    let current = tokio::runtime::Handle::current().id();
    let mut world = world();
    world.nodes.retain(|(_, other)| *other != node);
    world.nodes.push((current, node));
}

/// Returns the node that the caller's runtime runs.
pub fn current_node() -> Option<u64> {
    let current = tokio::runtime::Handle::try_current().ok()?.id();
    let world = world();
    let found = world.nodes.iter().find(|(runtime, _)| *runtime == current);
    found.map(|(_, node)| *node)
}

/// Records that the current node applied an entry. It is a violation if another node applied a
/// different entry at the same index.
pub fn note_applied(group: u32, index: u64, term: u64, checksum: u32) {
    let node = current_node().unwrap_or_default();
    let mut world = world();
    let position = LogPosition { group, index };
    let entry = AppliedEntry { term, checksum };
    let first = *world.applied.entry(position).or_insert(entry);
    if first != entry {
        let violation = format!(
            "node {node} applies {term}/{checksum:08x} at entry {index} of group {group}, where \
             another applied {}/{:08x}",
            first.term, first.checksum
        );
        world.violations.push(violation);
    }
}

/// Notes that the broker returned a lease of an entry without counting the receive.
pub fn note_returned(queue: u32, sequence: u64) {
    world().returned.insert(QueueEntry { queue, sequence });
}

/// Returns whether [`note_returned`] was called for an entry.
pub fn was_returned(queue: u32, sequence: u64) -> bool {
    world().returned.contains(&QueueEntry { queue, sequence })
}

/// Removes and returns the recorded violations.
pub fn take_violations() -> Vec<String> {
    std::mem::take(&mut world().violations)
}

/// Returns the simulation's next random number.
pub fn random() -> u64 {
    world().random()
}

/// Sets the time since the start of the simulation.
pub fn set_now(ms: u64) {
    world().now_ms = ms;
}

/// Returns the wall-clock time of `node`, in milliseconds since 1970.
pub fn time_of_day_ms(node: u64) -> u64 {
    /// 2026-01-01.
    const BEGIN_MS: u64 = 1_767_225_600_000;
    let mut world = world();
    let skew = world.disk(node).skew_ms;
    (BEGIN_MS + world.now_ms).saturating_add_signed(skew)
}

/// Sets the offset of the clock of `node`.
pub fn set_skew(node: u64, ms: i64) {
    world().disk(node).skew_ms = ms;
}

/// Lets each sync of the log of `node` take up to `ms` longer.
pub fn set_slow(node: u64, ms: u64) {
    world().disk(node).slow_ms = ms;
}

/// Flips a bit in an old log entry of `node`, as soon as it has one.
pub fn rot(node: u64) {
    world().disk(node).rots = true;
}

/// Limits the free space on the disk of `node` to `free_bytes`. `None` removes the limit.
pub fn limit_free_space(node: u64, free_bytes: Option<u64>) {
    let mut world = world();
    let disk = world.disk(node);
    let bytes = disk.image.bytes();
    disk.bytes_max = free_bytes.map(|free| bytes + free);
}

/// Returns a random duration for the next sync at `path`, in milliseconds.
pub(crate) fn sync_ms(path: &Path) -> u64 {
    const SYNC_MS_MAX: u64 = 3;
    let mut world = world();
    let slow = world.disk(node_of(path)).slow_ms;
    world.random() % (SYNC_MS_MAX + slow + 1)
}

/// Crashes `node` between two operations, with the given loss of unsynced data. Does nothing if it
/// is already dead.
pub fn crash(node: u64, loss: Loss) {
    world().crash(node, loss);
}

/// Schedules a crash of `node` during the disk change that follows the next `changes` changes.
pub fn crash_after(node: u64, changes: u64, loss: Loss) {
    world().disk(node).scheduled_crash = Some((changes, loss));
}

/// Returns whether the disk of `node` is dead. If so, the harness must stop the node before
/// calling [`revive`].
pub fn is_dead(node: u64) -> bool {
    world().disk(node).dead
}

/// Makes the disk usable again. Handles from before the crash stay invalid.
pub fn revive(node: u64) {
    let mut world = world();
    let disk = world.disk(node);
    (disk.dead, disk.scheduled_crash) = (false, None);
}

/// Returns the number of changes to the disk of `node`, for the trace.
pub fn changes(node: u64) -> u64 {
    world().disk(node).changes
}

impl Disk {
    /// Returns the free bytes, which are 1 TiB unless the capacity is limited.
    fn free_bytes(&self) -> u64 {
        let free = |max: u64| max.saturating_sub(self.image.bytes());
        self.bytes_max.map_or(1 << 40, free)
    }
}

impl World {
    /// SplitMix64.
    pub(crate) fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn disk(&mut self, node: u64) -> &mut Disk {
        self.disks.entry(node).or_default()
    }

    /// Returns the disk of `node` for a handle that was opened in `epoch`.
    ///
    /// # Errors
    /// The disk is dead, or was revived since the handle was opened.
    pub(crate) fn disk_for_handle(&mut self, node: u64, epoch: u64) -> io::Result<&mut Disk> {
        let disk = self.disk(node);
        if disk.dead || disk.epoch != epoch {
            return Err(powered_off());
        }
        Ok(disk)
    }

    /// Returns the disk that contains `path`.
    ///
    /// # Errors
    /// The disk is dead.
    pub(crate) fn disk_for_path(&mut self, path: &Path) -> io::Result<&mut Disk> {
        let disk = self.disk(node_of(path));
        if disk.dead {
            return Err(powered_off());
        }
        Ok(disk)
    }

    /// Counts a change to the disk, and triggers the scheduled crash if it is due.
    ///
    /// # Errors
    /// This change triggered the crash, so the disk is now dead.
    pub(crate) fn count_change_or_crash(&mut self, node: u64) -> io::Result<()> {
        let disk = self.disk(node);
        disk.changes += 1;
        match &mut disk.scheduled_crash {
            Some((0, loss)) => {
                let loss = *loss;
                self.crash(node, loss);
                Err(powered_off())
            }
            Some((left, _)) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn crash(&mut self, node: u64, loss: Loss) {
        let mut disk = std::mem::take(self.disk(node));
        if !disk.dead {
            disk.dead = true;
            disk.epoch += 1;
            disk.image.crash(loss, &mut || self.random());
            for database in disk.databases.values_mut() {
                database.crash(loss, &mut || self.random());
            }
        }
        self.disks.insert(node, disk);
    }
}

/// Returns the error of every operation on a dead disk.
pub(crate) fn powered_off() -> io::Error {
    io::Error::other("the machine is off")
}

/// Enables a deliberate bug that the simulation must detect: a replica that returns to a node
/// elects itself before it is fenced off from its earlier membership.
pub static IGNORES_FENCES: AtomicBool = AtomicBool::new(false);

/// Enables a deliberate bug: a full disk refuses the remaining data of a move between groups.
pub static STALLS_MOVES: AtomicBool = AtomicBool::new(false);

/// Enables a deliberate bug: nodes delete a retiring group before it is empty.
pub static DELETES_GROUPS_EARLY: AtomicBool = AtomicBool::new(false);
