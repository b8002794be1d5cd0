//! Checks the data directories of stopped nodes, and opens copies of them.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use millrace_model::{Fault, FormatVersion, GroupId};
use millrace_store::log::Log;
use millrace_store::tables::TableStore;

use crate::backup::folder::BackupError;
use crate::identity::{self, Identity};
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
}

/// Checks that the directories belong to stopped nodes of one cluster, and that `to` is elsewhere.
pub(super) fn lock_all(dirs: &[PathBuf], to: &Path) -> Result<Vec<Original>, BackupError> {
    let to = std::path::absolute(to).map_err(BackupError::at(to))?;
    let parent = to
        .ancestors()
        .find_map(|it| it.canonicalize().ok())
        .unwrap_or_default();
    let mut all = Vec::<Original>::new();
    for dir in dirs {
        let refuse = |why: &str| BackupError::Source(format!("{} {why}", dir.display()));
        let identity = identity::stored(dir, FormatVersion::MAX)
            .map_err(|it| BackupError::Source(it.to_string()))?;
        let identity = identity
            .filter(|it| it.cluster.is_some())
            .ok_or_else(|| refuse("is not the data directory of a node that has served"))?;
        if let Some(other) = all
            .iter()
            .find(|it| it.identity.cluster != identity.cluster)
        {
            return Err(refuse(&format!(
                "and {} belong to different clusters",
                other.dir.display()
            )));
        }
        if dir.canonicalize().is_ok_and(|it| parent.starts_with(it)) {
            return Err(refuse("would contain the backup: choose another --to"));
        }
        let lock = File::open(dir.join("log").join(Log::LOCK_FILE)).ok();
        if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
            return Err(refuse("is in use: stop its broker first"));
        }
        all.push(Original {
            dir: dir.clone(),
            identity,
            _lock: lock,
        });
    }
    Ok(all)
}

impl Original {
    /// Copies the directory to `work` and opens it. Damage is returned as the inner error, so that
    /// the caller can skip this directory.
    pub(super) fn open_copy(self, work: &Path) -> Result<Result<Source, Fault>, BackupError> {
        for part in ["log", "tables"]
            .into_iter()
            .filter(|it| self.dir.join(it).exists())
        {
            copy_tree(&self.dir.join(part), &work.join(part)).map_err(|error| {
                Fault::new(
                    &format!("copy {} to {}", self.dir.display(), work.display()),
                    error,
                )
            })?;
        }
        match node::open(&ClusterOptions::new(work, self.identity.node), true) {
            Ok((log, tables)) => Ok(Ok(Source {
                identity: self.identity,
                tables,
                log,
            })),
            Err(fault) if fault.is_damage() => Ok(Err(fault)),
            Err(fault) => {
                Err(Fault::new(&format!("open the copy of {}", self.dir.display()), fault).into())
            }
        }
    }
}

impl Source {
    /// The term and index of the last entry of a group; `None` without a replica.
    pub(super) fn last(&self, group: GroupId) -> Option<(u64, u64)> {
        let is_held = self
            .identity
            .dropped
            .get(&group)
            .is_none_or(|it| it.has_returned);
        self.log
            .group(group)
            .last()
            .filter(|_| is_held)
            .map(|it| (it.term, it.index))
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
