//! Verifies fjall's files while the tables are open, and records the damage that it finds.
//!
//! The files are read directly, because fjall's block cache would hide damage. A sorted file has a
//! checksum of all its bytes in fjall's manifest, which covers indexes and filters too.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use millrace_model::Fault;
use xxhash_rust::xxh3::Xxh3Default;

use crate::kv::{self, PersistMode};
use crate::tables::journal::{self, Scan, Step};
use crate::tables::shared::SharedState;
use crate::tables::store::StoreInner;
use crate::tables::{TableHandle, TableStore};

/// The bytes that one step reads, unless a batch of the journal is larger.
const STEP_BYTES: usize = 2 << 20;

/// One pass over the sorted files of all groups, and over the journals. It does not keep the tables
/// open.
pub struct TableVerification {
    store: Weak<StoreInner>,
    files: Vec<SortedFile>,
    journals: Option<Scan>,
}

/// One of fjall's sorted files.
struct SortedFile {
    group: Weak<SharedState>,
    path: PathBuf,
    expected: u128,
    /// The open file, and the checksum of the part that was read.
    progress: Option<Box<(BufReader<File>, Xxh3Default)>>,
}

impl TableStore {
    /// Begins a pass over the current files. Blocks.
    ///
    /// # Errors
    /// The journals cannot be listed.
    pub fn verification(&self) -> Result<TableVerification, Fault> {
        let groups = self.inner.control.lock().groups.clone();
        let mut files = Vec::new();
        for shared in &groups {
            let listed = sorted_files(shared).into_iter();
            files.extend(listed.map(|(path, expected)| SortedFile {
                group: Arc::downgrade(shared),
                path,
                expected,
                progress: None,
            }));
        }

        Ok(TableVerification {
            store: Arc::downgrade(&self.inner),
            files,
            journals: Some(Scan::new(&self.inner.dir).map_err(failed)?),
        })
    }
}

impl TableVerification {
    /// Verifies the next part. Returns the bytes read, or `None` at the end. Blocks.
    /// [`TableHandle::row_damage`] and [`TableHandle::journal_damage`] report what it finds.
    ///
    /// # Errors
    /// A system call failed for another reason than damage. The pass must then be given up.
    pub fn step(&mut self) -> Result<Option<u32>, Fault> {
        let bytes = match self.files.pop() {
            Some(file) => Some(self.verify_file(file)?),
            None => self.verify_journals()?,
        };
        Ok(bytes.map(|bytes| u32::try_from(bytes).unwrap_or(u32::MAX)))
    }

    fn verify_file(&mut self, mut file: SortedFile) -> Result<u64, Fault> {
        let (mut reader, mut checksum) = match file.progress.take() {
            Some(progress) => *progress,
            None => match File::open(&file.path) {
                Ok(opened) => (
                    BufReader::with_capacity(64 << 10, opened),
                    Xxh3Default::new(),
                ),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    file.record_damage("is missing");
                    return Ok(0);
                }
                Err(error) => return Err(failed(error)),
            },
        };

        let bytes = match journal::hash(&mut reader, STEP_BYTES, &mut checksum) {
            Ok(bytes) => bytes,
            // An unreadable sector is damage too.
            Err(error) => {
                file.record_damage(&format!("cannot be read: {error}"));
                return Ok(0);
            }
        };
        if bytes == STEP_BYTES {
            file.progress = Some(Box::new((reader, checksum)));
            self.files.push(file);
        } else if checksum.digest128() != file.expected {
            file.record_damage("has a wrong checksum");
        }
        Ok(bytes as u64)
    }

    fn verify_journals(&mut self) -> Result<Option<u64>, Fault> {
        let (Some(store), Some(scan)) = (self.store.upgrade(), &mut self.journals) else {
            return Ok(None);
        };

        let mut suspect = None;
        loop {
            match scan.step(STEP_BYTES as u64).map_err(failed)? {
                Step::Read(bytes) => return Ok(Some(bytes)),
                Step::Done => return Ok(None),
                Step::Damaged(place) if suspect == Some(place) => {
                    *store.damaged_journal.lock() = Some(place);
                    self.journals = None;
                    return Ok(None);
                }
                Step::Damaged(place) => {
                    // Wait for the end of a batch that is being written, and read it again.
                    let written = store.db.persist(PersistMode::Buffer);
                    written.map_err(|error| Fault::new("verify the tables", error))?;
                    suspect = Some(place);
                }
            }
        }
    }
}

impl SortedFile {
    /// Does nothing if a compaction or a snapshot has replaced the file since the pass began.
    fn record_damage(&self, predicate: &str) {
        let Some(shared) = self.group.upgrade() else {
            return;
        };
        let generation = shared.lock().keyspaces.generation;
        let current_files = sorted_files(&shared);
        if current_files.iter().any(|(path, _)| *path == self.path) {
            let reason = format!("{} {predicate}", self.path.display());
            let damage = Fault::damage("the tables are damaged", reason);
            shared.lock().record_damage(generation, damage);
        }
    }
}

/// The paths and checksums of a group's sorted files.
fn sorted_files(shared: &SharedState) -> Vec<(PathBuf, u128)> {
    let keyspaces = shared.lock().keyspaces.clone();
    let mut files = kv::sorted_files(&keyspaces.rows);
    files.extend(kv::sorted_files(&keyspaces.payloads));
    files
}

fn failed(error: io::Error) -> Fault {
    Fault::new("verify the tables", error)
}

impl TableHandle {
    /// Returns the known damage in the group's rows. Only a snapshot repairs it.
    pub fn row_damage(&self) -> Option<Fault> {
        let (_store, shared) = self.upgrade().ok()?;
        let state = shared.lock();
        let failure = state.fault.clone().filter(Fault::is_damage);
        state.damage.clone().or(failure)
    }

    /// Returns whether damage has stopped the tables, which then can only install a snapshot.
    pub fn has_failed_on_damage(&self) -> bool {
        let Ok((_store, shared)) = self.upgrade() else {
            return false;
        };
        let health = shared.lock().check();
        health.is_err_and(|fault| fault.is_damage())
    }

    /// Returns a number that changes when a snapshot replaces the rows.
    pub fn generation(&self) -> Option<u64> {
        let (_store, shared) = self.upgrade().ok()?;
        Some(shared.lock().keyspaces.generation)
    }

    /// Records `fault` if it is damage that a read of the rows of `generation` has met.
    pub fn record_row_damage(&self, generation: u64, fault: Fault) -> Fault {
        if fault.is_damage()
            && let Ok((_store, shared)) = self.upgrade()
        {
            shared.lock().record_damage(generation, fault.clone());
        }
        fault
    }

    /// Returns the known damage in the journals, which all groups share.
    pub fn journal_damage(&self) -> Option<Fault> {
        let (store, _) = self.upgrade().ok()?;
        let place = (*store.damaged_journal.lock())?;
        Some(place.damage(&store.dir))
    }
}
