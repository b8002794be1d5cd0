//! [`TableStore`]: opens the node's fjall database, and loads each group's keyspaces from it.
//!
//! A group has a keyspace for rows and one for payloads. Each snapshot that it receives gets a new
//! pair, called a *generation*.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::clock::Instant;
use crate::kv::{
    CompressionType, Database, Keyspace, KeyspaceCreateOptions, KvSeparationOptions, PersistMode,
};
use millrace_model::{Fault, GroupId, base::version};

use crate::disk::{self, File};
use crate::log::SegmentId;
use crate::tables::counts::SegmentRefs;
use crate::tables::disk_reserve::DiskReserve;
use crate::tables::fjall_fault::{fault, fault_at_open};
use crate::tables::flusher::{Flusher, FlusherControl};
use crate::tables::keyspaces::Keyspaces;
use crate::tables::rows::Part;
use crate::tables::spilled::SpillState;
use crate::tables::threads::{FlusherThread, with_low_priority};
use crate::tables::{GroupTables, TableMetrics, TableOptions, journal, rows};

/// The tables of a node: one fjall database and one thread that writes to it. They close when this
/// and the tables of all groups are dropped.
pub struct TableStore {
    pub(crate) inner: Arc<StoreInner>,
    is_new: bool,
}

/// The resources that the tables of all groups share.
pub(crate) struct StoreInner {
    pub(crate) db: Database,
    pub(crate) dir: PathBuf,
    pub(crate) options: TableOptions,
    pub(crate) metrics: Arc<TableMetrics>,
    pub(crate) control: Arc<FlusherControl>,
    /// The damaged batch that the verification has found, until its journal is deleted.
    pub(crate) damaged_journal: parking_lot::Mutex<Option<journal::Place>>,
    /// Held while that journal is replaced.
    pub(crate) journal_repair: parking_lot::Mutex<()>,
    flusher: Option<FlusherThread>,
}

/// The smallest journal limit that fjall accepts.
const JOURNALS_BYTES: u64 = 64 << 20;

/// fjall's worker threads: one only flushes, and two also compact. With a single worker, a
/// compaction would delay flushes, and so the flusher. With two, the flush worker busy-loops while
/// the other compacts, because fjall 3.1 makes it requeue compaction tasks until another worker
/// takes them.
const WORKERS: usize = 3;

impl TableStore {
    /// Opens the tables in `dir`, creating them when there are none. Blocks while fjall replays its
    /// journal.
    ///
    /// # Errors
    /// A system call failed, the data is damaged, or another process has the tables open.
    pub fn open(dir: impl AsRef<Path>, options: TableOptions) -> Result<Self, Fault> {
        let dir = dir.as_ref();
        options.check()?;
        disk::create_dir_all(dir).map_err(|error| Fault::new("create tables", error))?;
        let db = with_low_priority(|| open_database(dir, &options))
            .map_err(|error| Fault::new("start a thread that opens tables", error))??;
        sync_parent(dir)?;
        let is_new = db.keyspace_count() == 0;
        // The recovered rows may be only in the page cache. Sync them, because they count as
        // durable from now on.
        db.persist(PersistMode::SyncAll)
            .map_err(fault("sync tables"))?;
        let reserve = DiskReserve::open(dir, options.reserve_bytes)?;
        let inner = Arc::new(StoreInner::start(db, dir, reserve, options)?);
        Ok(Self { inner, is_new })
    }

    /// Creates empty tables in `dir`. Existing files are deleted, because an interrupted creation
    /// leaves a database that cannot be opened. The caller must hold the log's lock, and know that
    /// the tables were never written to.
    ///
    /// # Errors
    /// As [`TableStore::open`].
    pub fn create(dir: impl AsRef<Path>, options: TableOptions) -> Result<Self, Fault> {
        let dir = dir.as_ref();
        if disk::exists(dir) {
            tracing::info!(dir = %dir.display(), "removing tables that were never used");
            let failed = |error| Fault::new("clean up after an interrupted start", error);
            disk::remove_dir_all(dir).map_err(failed)?;
        }
        Self::open(dir, options)
    }

    /// Returns whether [`TableStore::open`] created new tables. If the log is not new too, data was
    /// lost.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Opens or creates the tables of `group`, and reports their synced state to the log. They have
    /// one owner, so a second call fails until they are dropped.
    ///
    /// # Errors
    /// The group is already open, a system call failed, a row is unreadable, or the group has only
    /// an incomplete snapshot.
    pub fn group(&self, group: GroupId) -> Result<GroupTables, Fault> {
        GroupTables::open(Arc::clone(&self.inner), group)
    }

    /// Returns whether the tables are using their disk reserve, as of the last flush. Requests that
    /// add payloads must then be refused (507 `storage_full`), so that receives and acks can
    /// continue. Clears when space is freed.
    pub fn is_low_on_space(&self) -> bool {
        self.inner.metrics.short.load(Relaxed) != 0
    }

    /// Returns the tables' counters and gauges.
    pub fn metrics(&self) -> Arc<TableMetrics> {
        Arc::clone(&self.inner.metrics)
    }
}

impl fmt::Debug for TableStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableStore")
            .field("options", &self.inner.options)
            .finish_non_exhaustive()
    }
}

/// Opens fjall's database, after its journals are verified.
fn open_database(dir: &Path, options: &TableOptions) -> Result<Database, Fault> {
    journal::recover(dir)?;
    Database::builder(dir)
        .cache_size(options.cache_bytes)
        .max_journaling_size(JOURNALS_BYTES)
        .journal_compression(CompressionType::None)
        .worker_threads(WORKERS)
        .open()
        .map_err(fault_at_open)
}

/// Makes the directory entry of `dir` durable.
fn sync_parent(dir: &Path) -> Result<(), Fault> {
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))
        .and_then(|parent| parent.sync_all())
        .map_err(|error| Fault::new("sync the folder of tables", error))
}

impl StoreInner {
    fn start(
        db: Database,
        dir: &Path,
        reserve: DiskReserve,
        options: TableOptions,
    ) -> Result<Self, Fault> {
        let control = Arc::new(FlusherControl::new());
        let metrics = Arc::new(TableMetrics::default());
        let flusher = Flusher {
            db: db.clone(),
            control: Arc::clone(&control),
            options: options.clone(),
            metrics: Arc::clone(&metrics),
            reserve,
            synced_at: Instant::now(),
            journals: 0,
        };
        let flusher = FlusherThread::start(flusher)?;
        Ok(Self {
            db,
            dir: dir.to_path_buf(),
            options,
            metrics,
            control,
            damaged_journal: parking_lot::Mutex::default(),
            journal_repair: parking_lot::Mutex::default(),
            flusher: Some(flusher),
        })
    }

    /// Loads the newest complete generation of `group`. Other generations are leftovers of
    /// snapshots, and are deleted.
    pub(crate) fn load(&self, group: GroupId) -> Result<LoadedTables, Fault> {
        let mut generations = Vec::new();
        for generation in self.generations(Part::Rows, group) {
            let keyspace = self.keyspace(Part::Rows, group, generation)?;
            check_format(&keyspace)?;
            let applied = read_applied(&keyspace)?;
            generations.push((generation, keyspace, applied));
        }

        // Only a complete generation has an applied index.
        generations.sort_by_key(|(generation, _, applied)| (applied.is_some(), *generation));
        let Some((generation, rows, applied)) = generations.pop() else {
            return self.create(group);
        };
        let Some(applied) = applied else {
            // A crash during the creation of the tables leaves only an empty generation 0.
            let is_only_first_generation = generation == 0 && generations.is_empty();
            if is_only_first_generation && rows.is_empty().map_err(fault("open rows"))? {
                return self.create(group);
            }
            let reason = format!("the tables are damaged: group {group} has no complete copy");
            return Err(Fault::damage("open tables", reason));
        };

        let leftovers = generations.len();
        for (_, keyspace, _) in generations {
            self.delete(keyspace)?;
        }
        self.delete_other_payloads(group, generation)?;
        if leftovers > 0 {
            tracing::info!(
                %group, leftovers,
                "removed data left by an incomplete or earlier snapshot"
            );
        }

        let payloads = self.keyspace(Part::Payloads, group, generation)?;
        let counts = read_counts(&rows)?;
        let spilled = read_spilled(&rows)?;
        Ok(LoadedTables {
            keyspaces: Keyspaces {
                generation,
                rows,
                payloads,
            },
            applied,
            counts,
            spilled,
            leftovers,
        })
    }

    fn delete_other_payloads(&self, group: GroupId, current: u64) -> Result<(), Fault> {
        let generations = self.generations(Part::Payloads, group);
        for generation in generations.into_iter().filter(|other| *other != current) {
            self.delete(self.keyspace(Part::Payloads, group, generation)?)?;
        }
        Ok(())
    }

    pub(crate) fn generations(&self, part: Part, group: GroupId) -> Vec<u64> {
        let names = self.db.list_keyspace_names();
        let generation = |name: &str| rows::generation_of(part, group, name);
        names.iter().filter_map(|name| generation(name)).collect()
    }

    /// Creates both keyspaces of a generation. The caller writes the format row when the generation
    /// is complete.
    ///
    /// # Errors
    /// The keyspaces already contain data, or a system call failed.
    pub(crate) fn create_keyspaces(
        &self,
        group: GroupId,
        generation: u64,
    ) -> Result<Keyspaces, Fault> {
        let rows = self.keyspace(Part::Rows, group, generation)?;
        let payloads = self.keyspace(Part::Payloads, group, generation)?;
        for keyspace in [&rows, &payloads] {
            if !keyspace.is_empty().map_err(fault("create a keyspace"))? {
                let reason = format!("group {group}: generation {generation} is not empty");
                return Err(Fault::new("create a keyspace", reason));
            }
        }
        Ok(Keyspaces {
            generation,
            rows,
            payloads,
        })
    }

    /// Opens or creates one keyspace of a generation.
    pub(crate) fn keyspace(
        &self,
        part: Part,
        group: GroupId,
        generation: u64,
    ) -> Result<Keyspace, Fault> {
        let memtable = self.options.memtable_bytes;
        let options = || {
            let options = KeyspaceCreateOptions::default().max_memtable_size(memtable);
            match part {
                Part::Rows => options,
                Part::Payloads => options.with_kv_separation(Some(separation())),
            }
        };
        let name = rows::keyspace_name(part, group, generation);
        self.db
            .keyspace(&name, options)
            .map_err(fault("open a keyspace"))
    }

    /// Deletes a keyspace. Its files are removed when its last handle is dropped.
    pub(crate) fn delete(&self, keyspace: Keyspace) -> Result<(), Fault> {
        self.db
            .delete_keyspace(keyspace)
            .map_err(fault("delete a keyspace"))
    }

    /// Deletes both keyspaces of a generation.
    pub(crate) fn delete_keyspaces(&self, keyspaces: Keyspaces) -> Result<(), Fault> {
        let rows_result = self.delete(keyspaces.rows);
        self.delete(keyspaces.payloads).and(rows_result)
    }

    /// Durably writes the format and the applied index, which mark a generation as complete.
    pub(crate) fn mark_complete(
        &self,
        keyspaces: &Keyspaces,
        applied: u64,
    ) -> crate::kv::Result<()> {
        let mut batch = self.db.batch().durability(Some(PersistMode::SyncAll));
        let format = rows::number(rows::FORMAT_MAX);
        batch.insert(&keyspaces.rows, rows::FORMAT, format);
        batch.insert(&keyspaces.rows, rows::APPLIED, rows::number(applied));
        journal::stamp(&self.db, &mut batch, &keyspaces.rows);
        batch.commit()
    }

    fn create(&self, group: GroupId) -> Result<LoadedTables, Fault> {
        tracing::info!(%group, "new tables");
        let keyspaces = self.create_keyspaces(group, 0)?;
        self.mark_complete(&keyspaces, 0)
            .map_err(fault("create rows"))?;
        Ok(LoadedTables {
            keyspaces,
            applied: 0,
            counts: BTreeMap::new(),
            spilled: SpillState::default(),
            leftovers: 0,
        })
    }
}

/// Returns the options for the payloads keyspace. Payloads are written once, read rarely and
/// deleted one by one. So values are stored in separate files, and compactions move only keys until
/// a third of such a file is dead.
fn separation() -> KvSeparationOptions {
    KvSeparationOptions::default()
        .compression(CompressionType::None)
        .separation_threshold(SEPARATED_BYTES_MIN)
        .file_target_size(BLOB_FILE_BYTES)
        .staleness_threshold(crate::kv::STALE_SHARE)
        .age_cutoff(1.0)
}

/// Smaller values stay beside their keys.
const SEPARATED_BYTES_MIN: u32 = 128;

/// Small enough that one file is rewritten in well under a second.
const BLOB_FILE_BYTES: u64 = 16 << 20;

/// The tables of a group, as loaded from disk.
pub(crate) struct LoadedTables {
    pub(crate) keyspaces: Keyspaces,
    pub(crate) applied: u64,
    pub(crate) counts: BTreeMap<SegmentId, SegmentRefs>,
    pub(crate) spilled: SpillState,
    /// Other generations that were found and removed.
    pub(crate) leftovers: usize,
}

/// Refuses a keyspace of a newer format, before anything else is read or removed. An incomplete
/// keyspace has no format row yet.
fn check_format(keyspace: &Keyspace) -> Result<(), Fault> {
    let row = keyspace.get(rows::FORMAT);
    let Some(row) = row.map_err(fault("read the format of tables"))? else {
        return Ok(());
    };
    let refused = |reason: String| Err(Fault::new("open tables", reason));
    match rows::read_number(&row) {
        Some(format) if format <= rows::FORMAT_MAX => Ok(()),
        Some(format) => refused(version::newer("a keyspace", format, rows::FORMAT_MAX)),
        None => refused("the tables are damaged: their format is not 8 bytes long".to_owned()),
    }
}

fn read_applied(keyspace: &Keyspace) -> Result<Option<u64>, Fault> {
    let row = keyspace.get(rows::APPLIED);
    let Some(value) = row.map_err(fault("read a position"))? else {
        return Ok(None);
    };
    let damaged = || Fault::new("read a position", "it is damaged: not 8 bytes long");
    rows::read_number(&value).ok_or_else(damaged).map(Some)
}

fn read_counts(keyspace: &Keyspace) -> Result<BTreeMap<SegmentId, SegmentRefs>, Fault> {
    keyspace.prefix(rows::COUNTS).map(read_count).collect()
}

/// Decodes the row with a segment's reference count.
pub(crate) fn read_count(guard: crate::kv::Guard) -> Result<(SegmentId, SegmentRefs), Fault> {
    let (key, value) = guard.into_inner().map_err(fault("read reference counts"))?;
    let segment = key.get(rows::COUNTS.len()..).and_then(rows::read_number);
    let (Some(segment), Some(count)) = (segment, SegmentRefs::decode(&value)) else {
        let reason = "a row is damaged: its length is wrong";
        return Err(Fault::new("read reference counts", reason));
    };
    Ok((SegmentId(segment), count))
}

fn read_spilled(keyspace: &Keyspace) -> Result<SpillState, Fault> {
    let row = keyspace.get(rows::SPILLED);
    let row = row.map_err(fault("read the state of payloads outside the log"))?;
    row.map_or(Ok(SpillState::default()), |row| SpillState::decode(&row))
}

impl Drop for StoreInner {
    fn drop(&mut self) {
        self.control.stop();
        // A flusher that hangs in fjall must not keep the process from ending.
        if let Some(flusher) = self.flusher.take()
            && !self.control.has_failed()
        {
            flusher.join();
        }
    }
}
