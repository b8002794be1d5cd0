//! Checks the data directories of stopped nodes, and opens copies of them.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::{Fault, FormatVersion, GroupId};
use millrace_store::log::{Log, LogDamage, LogOptions};
use millrace_store::tables::{TableOptions, TableStore};

use crate::backup::folder::BackupError;
use crate::membership::identity::{self, Identity};
use crate::node;
use crate::options::ClusterOptions;

/// A data directory that is only read, and may be on a read-only file system.
pub(super) struct Original {
    pub(super) dir: PathBuf,
    identity: Identity,
    /// Keeps a broker from starting during the copy.
    _lock: Option<File>,
}

/// The open copy of a data directory.
pub(super) struct Source {
    pub(super) identity: Identity,
    pub(super) tables: TableStore,
    pub(super) log: Arc<Log>,
    /// Set if the directory is read leniently.
    pub(super) lenient: Option<Lenient>,
}

pub(super) struct Lenient {
    pub(super) damage: LogDamage,
    /// Empty tables, into which a complete log can be replayed.
    pub(super) spare: TableStore,
}

/// A placeholder of the same length for an unreadable event.
pub(super) fn lost_event(len: u32) -> Bytes {
    let event = r#"{"specversion":"1.0","id":"0","source":"/","type":"lost"}"#;
    let mut bytes = Vec::from(event);
    bytes.resize(len as usize, b' ');
    bytes.into()
}

/// Checks that the directories belong to stopped nodes of one cluster, and that `to` is elsewhere.
pub(super) fn lock_all(dirs: &[PathBuf], to: &Path) -> Result<Vec<Original>, BackupError> {
    let to = std::path::absolute(to).map_err(BackupError::at(to))?;
    // `to` may not exist yet, so links are resolved in its nearest ancestor that does.
    let parent = to
        .ancestors()
        .find_map(|ancestor| ancestor.canonicalize().ok())
        .unwrap_or_default();

    let mut originals = Vec::<Original>::new();
    for dir in dirs {
        let refuse = |why: &str| BackupError::Source(format!("{} {why}", dir.display()));
        let identity = identity::stored(dir, FormatVersion::MAX)
            .map_err(|error| BackupError::Source(error.to_string()))?;
        let identity = identity
            .filter(|identity| identity.cluster.is_some())
            .ok_or_else(|| refuse("is not the data directory of a node that has served"))?;

        if let Some(other) = originals
            .iter()
            .find(|original| original.identity.cluster != identity.cluster)
        {
            return Err(refuse(&format!(
                "and {} belong to different clusters",
                other.dir.display()
            )));
        }
        if dir.canonicalize().is_ok_and(|dir| parent.starts_with(dir)) {
            return Err(refuse("would contain the backup: choose another --to"));
        }

        let lock = File::open(dir.join("log").join(Log::LOCK_FILE)).ok();
        if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
            return Err(refuse("is in use: stop its broker first"));
        }
        originals.push(Original {
            dir: dir.clone(),
            identity,
            _lock: lock,
        });
    }
    Ok(originals)
}

impl Original {
    /// Copies the directory to `work` and opens it. Damage is returned as the inner error, so that
    /// the caller can skip this directory.
    pub(super) fn open_copy(
        self,
        work: &Path,
        is_lenient: bool,
    ) -> Result<Result<Source, Fault>, BackupError> {
        for part in ["log", "tables"]
            .into_iter()
            .filter(|part| self.dir.join(part).exists())
        {
            copy_tree(&self.dir.join(part), &work.join(part)).map_err(|error| {
                Fault::new(
                    &format!("copy {} to {}", self.dir.display(), work.display()),
                    error,
                )
            })?;
        }

        if is_lenient {
            return Ok(Ok(self.open_leniently(work)?));
        }
        match node::open(&ClusterOptions::new(work, self.identity.node), true) {
            Ok((log, tables)) => Ok(Ok(Source {
                identity: self.identity,
                tables,
                log,
                lenient: None,
            })),
            Err(fault) if fault.is_damage() => Ok(Err(fault)),
            Err(fault) => {
                // The tables report some damage as an ordinary error.
                Err(BackupError::Source(format!(
                    "open the copy of {}: {fault}; if the directory is damaged, add --salvage",
                    self.dir.display()
                )))
            }
        }
    }
}

impl Original {
    fn open_leniently(self, work: &Path) -> Result<Source, Fault> {
        let options = LogOptions {
            substitute: Some(lost_event),
            ..LogOptions::default()
        };
        let opened = Log::salvage(&work.join("log"), options);
        let (log, mut damage) =
            opened.map_err(|error| Fault::new("open the copy of the log", error))?;
        let log = Arc::new(log);

        let options = || TableOptions {
            counts_references: false,
            ..TableOptions::new(Arc::clone(&log) as _)
        };
        // Tables that cannot be opened are replaced by empty ones, and rebuilt from the log.
        let tables = TableStore::open(work.join("tables"), options()).or_else(|fault| {
            damage.places.push(fault.to_string());
            TableStore::create(work.join("empty"), options())
        })?;
        let spare = TableStore::create(work.join("spare"), options())?;
        Ok(Source {
            identity: self.identity,
            tables,
            log,
            lenient: Some(Lenient { damage, spare }),
        })
    }
}

impl Source {
    pub(super) fn damage(&self) -> &[String] {
        self.lenient
            .as_ref()
            .map_or(&[], |lenient| &lenient.damage.places)
    }

    /// The term and index of the last entry of a group; `None` without a replica.
    pub(super) fn last(&self, group: GroupId) -> Option<(u64, u64)> {
        let dropped = self.identity.dropped.get(&group);
        let is_held = dropped.is_none_or(|replica| replica.has_returned);
        let last = self.log.group(group).last()?;
        is_held.then_some((last.term, last.index))
    }
}

/// Unlike `fs::copy`, this makes the copies of read-only files writable.
fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return io::copy(&mut File::open(from)?, &mut File::create_new(to)?).map(drop);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        if name != "lost+found" {
            copy_tree(&from.join(&name), &to.join(&name))?;
        }
    }
    Ok(())
}
