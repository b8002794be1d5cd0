//! [`SharedCache`]: compiled components that outlast a data directory.
//!
//! Several brokers of one user may use the folder at once. Its files are sealed like those of a
//! node, with a secret of its own. Any failure only means that a component is compiled.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use crate::compile::artifact::{Seal, TAG_BYTES};
use crate::compile::cache::{COMPILED, SECRET, delete, read, secret};

/// The size above which the least recently used files are deleted.
const BYTES_MAX: u64 = 512 << 20;

/// How long to wait for another process that compiles the same component. It may be suspended.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(15);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct SharedCache {
    folder: PathBuf,
    seal: Seal,
    bytes_max: u64,
}

impl SharedCache {
    /// Opens or creates the folder. Fails if another user could put code into it.
    pub(crate) fn open(folder: &Path) -> io::Result<Self> {
        let mut builder = fs::DirBuilder::new();
        builder.recursive(true).mode(0o700).create(folder)?;

        let directory = File::open(folder)?;
        let metadata = directory.metadata()?;
        if metadata.uid() != rustix::process::geteuid().as_raw() || metadata.mode() & 0o022 != 0 {
            return Err(io::Error::other("other users can write to it"));
        }

        // Two first runs must agree on the secret.
        directory.lock()?;
        let secret_path = folder.join(SECRET);
        let seal = Seal::new(secret(&secret_path)?);

        // Whoever knows the secret can forge an entry.
        if fs::metadata(&secret_path)?.mode() & 0o066 != 0 {
            return Err(io::Error::other("other users can read or write its secret"));
        }
        Ok(Self {
            folder: folder.to_owned(),
            seal,
            bytes_max: BYTES_MAX,
        })
    }

    /// Waits while another process compiles the entry `name`. The returned file holds the lock.
    pub(crate) async fn lock(&self, name: &str) -> Option<File> {
        // A fixed number of lock files never needs cleaning up.
        let slot = blake3::hash(name.as_bytes()).as_bytes()[0];
        let file = create(&self.folder.join(format!("{slot}.lock"))).ok()?;

        let began = Instant::now();
        while matches!(file.try_lock(), Err(TryLockError::WouldBlock))
            && began.elapsed() < LOCK_WAIT_MAX
        {
            tokio::time::sleep(LOCK_RETRY_INTERVAL).await;
        }
        Some(file)
    }

    /// Returns the path and the secret of the file `name`, for a process that seals it itself.
    pub(crate) fn delegate(&self, name: &str) -> (PathBuf, [u8; blake3::KEY_LEN]) {
        (self.folder.join(name), self.seal.delegate(name))
    }

    /// Writes the compiler's earlier output for `name` to `output`, if it is there and intact.
    pub(crate) fn fetch(&self, name: &str, output: &Path) -> io::Result<()> {
        let path = self.folder.join(name);
        let sealed = read(&path, self.bytes_max + TAG_BYTES as u64)?;
        let artifact = self
            .seal
            .verify(name, &sealed)
            .ok_or(io::ErrorKind::InvalidData)?;

        File::open(&path)?.set_modified(SystemTime::now())?;
        create(output)?
            .write_all(artifact)
            .inspect_err(|_| delete(output))
    }

    /// Stores the compiler's `output` as `name`. An interrupted write lacks its tag, so it needs
    /// neither a temporary name nor a sync.
    pub(crate) fn store(&self, name: &str, output: &Path) -> io::Result<()> {
        let mut sealed = read(output, self.bytes_max)?;
        sealed.extend(self.seal.tag(name, &sealed));
        self.make_space(sealed.len() as u64)?;

        let path = self.folder.join(name);
        delete(&path);
        create(&path)?.write_all(&sealed)
    }

    /// Deletes the least recently used entries, until `new_bytes` more fit.
    fn make_space(&self, new_bytes: u64) -> io::Result<()> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
            if path
                .extension()
                .is_some_and(|extension| extension == COMPILED)
                && let Ok(metadata) = fs::symlink_metadata(&path)
            {
                entries.push((metadata.modified()?, metadata.len(), path));
            }
        }
        entries.sort();

        let mut total_bytes = new_bytes;
        for (_, bytes, path) in entries.into_iter().rev() {
            total_bytes += bytes;
            if total_bytes > self.bytes_max {
                delete(&path);
            }
        }
        Ok(())
    }
}

fn create(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn the_least_recently_used_entry_is_deleted_first() {
        let top = tempfile::tempdir().unwrap();
        let mut cache = SharedCache::open(&top.path().join("cache")).unwrap();
        cache.bytes_max = 2_500;
        let output = top.path().join("output");
        fs::write(&output, [7; 1_000]).unwrap();

        for name in ["a.cwasm", "b.cwasm"] {
            cache.store(name, &output).unwrap();
            let entry = File::open(cache.folder.join(name)).unwrap();
            entry.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        cache.fetch("a.cwasm", &output).unwrap();
        cache.store("c.cwasm", &output).unwrap();

        let kept = ["a.cwasm", "b.cwasm", "c.cwasm"].map(|name| cache.fetch(name, &output).is_ok());
        assert_eq!(kept, [true, false, true]);
        assert_eq!(fs::read(&output).unwrap(), [7; 1_000]);
    }

    #[test]
    fn a_folder_that_others_can_write_is_not_used() {
        let folder = tempfile::tempdir().unwrap();
        for (mode, is_used) in [(0o775, false), (0o757, false), (0o755, true)] {
            fs::set_permissions(&folder, fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(SharedCache::open(folder.path()).is_ok(), is_used);
        }

        for (mode, is_used) in [(0o666, false), (0o640, false), (0o600, true)] {
            let secret = folder.path().join(SECRET);
            fs::set_permissions(secret, fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(SharedCache::open(folder.path()).is_ok(), is_used);
        }
    }
}
