//! [`Cache`]: compiled components on disk, so that each is compiled once per node.
//!
//! A `digest` here is any of the names that [`crate::compile::key::ComponentKey`] derives.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use parking_lot::Mutex;
use wasmtime::Engine;
use wasmtime::component::Component;

use crate::compile::artifact::{Seal, TAG_BYTES};
use crate::limits::Limits;

/// The file with the secret of the tags.
pub(super) const SECRET: &str = "secret";

/// Extension of files that are being written.
const PART: &str = "part";

/// Extension of files with compiled components.
pub(super) const COMPILED: &str = "cwasm";

/// The folder of compiled components, bounded in bytes.
pub(crate) struct Cache {
    folder: PathBuf,
    seal: Seal,
    /// Digest of the engine's version and settings: the end of each file's name.
    engine: String,
    artifact_bytes_max: u64,
    bytes_max: u64,
    /// Digests of components that are bound: their files are evicted last.
    bound: Mutex<BTreeSet<String>>,
    parts: AtomicU64,
    /// Names of the files that an earlier process left.
    inherited: BTreeSet<String>,
}

/// The result of looking up a digest in the folder.
pub(crate) enum CacheLookup {
    /// The component, as it was compiled.
    Component(Component),
    /// The component exceeds the limits of the engine; the text says why.
    Refused(String),
    /// There is no file.
    Nothing,
    /// The file could not be trusted, and was deleted.
    Damaged,
}

/// A file with a compiled component.
struct Entry {
    path: PathBuf,
    bytes: u64,
    made: SystemTime,
    bound: bool,
}

impl Cache {
    /// Opens or creates the folder. Deletes the files of interrupted compilations and of other
    /// engines.
    ///
    /// # Errors
    /// When the folder cannot be made or read.
    pub(crate) fn open(folder: &Path, engine: &Engine, limits: &Limits) -> io::Result<Self> {
        make_private(folder)?;
        let mut hasher = DefaultHasher::new();
        engine.precompile_compatibility_hash().hash(&mut hasher);
        let mut cache = Self {
            folder: folder.to_owned(),
            seal: Seal::new(secret(&folder.join(SECRET))?),
            engine: format!("{:016x}", hasher.finish()),
            artifact_bytes_max: limits.artifact_bytes_max,
            bytes_max: limits.cache_bytes_max,
            bound: Mutex::default(),
            parts: AtomicU64::new(0),
            inherited: BTreeSet::new(),
        };
        cache.inherited = cache.inherit()?;
        Ok(cache)
    }

    /// Whether there is a file for the component with this digest. Only [`Cache::load`] verifies
    /// it.
    pub(crate) fn has(&self, digest: &str) -> bool {
        self.path(digest).exists()
    }

    /// Whether some account has private code for the component with this digest.
    pub(crate) fn has_private(&self, digest: &str) -> bool {
        let common = self.name(digest);
        let prefix = format!("{}-", file_stem(digest));
        let mut entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        entries.any(|entry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            name.starts_with(&prefix) && name != common
        })
    }

    /// Returns the path and the secret of the file `name`, for a process that seals it itself.
    pub(crate) fn delegate(&self, name: &str) -> (PathBuf, [u8; blake3::KEY_LEN]) {
        (self.folder.join(name), self.seal.delegate(name))
    }

    /// Loads the component with this digest. Reading and checking the file blocks for milliseconds.
    pub(crate) fn load(&self, engine: &Engine, digest: &str) -> CacheLookup {
        let path = self.path(digest);
        let file = match read(&path, self.artifact_bytes_max + TAG_BYTES as u64) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return CacheLookup::Nothing,
            Err(error) => {
                tracing::warn!(path = %path.display(), %error,
                    "failed to read a compiled component");
                return self.damaged(&path);
            }
        };
        match self.seal.load(engine, &self.name(digest), &file) {
            Some(Ok(component)) => CacheLookup::Component(component),
            Some(Err(error)) => CacheLookup::Refused(format!("exceeds the limits: {error:#}")),
            None => self.damaged(&path),
        }
    }

    fn damaged(&self, path: &Path) -> CacheLookup {
        tracing::warn!(path = %path.display(), "a compiled component is corrupt; recompiling it");
        delete(path);
        CacheLookup::Damaged
    }

    /// A new temporary path for the compiler's output.
    pub(crate) fn part(&self) -> PathBuf {
        let number = self.parts.fetch_add(1, Ordering::Relaxed);
        self.folder.join(format!("{number}.{PART}"))
    }

    /// Seals the compiler's output, and stores it as the component with this digest.
    ///
    /// # Errors
    /// When the file cannot be read, written or made durable; it is deleted then.
    pub(crate) fn take(&self, part: &Path, digest: &str) -> io::Result<()> {
        self.seal(part, digest).inspect_err(|_| delete(part))?;
        self.evict_excess()
    }

    fn seal(&self, part: &Path, digest: &str) -> io::Result<()> {
        let artifact = read(part, self.artifact_bytes_max)?;
        let mut file = OpenOptions::new().write(true).open(part)?;
        file.seek(io::SeekFrom::End(0))?;
        file.write_all(&self.seal.tag(&self.name(digest), &artifact))?;
        file.sync_all()?;
        fs::rename(part, self.path(digest))
    }

    /// Deletes the compiled form of a component.
    pub(crate) fn remove(&self, digest: &str) {
        delete(&self.path(digest));
    }

    /// Deletes the files of an earlier process that belong to none of these components. Files of
    /// this process stay: they may belong to an upload that is not stored yet.
    pub(crate) fn retain(&self, digests: &BTreeSet<String>) {
        let names: BTreeSet<String> = digests.iter().map(|digest| self.name(digest)).collect();
        for name in self.inherited.difference(&names) {
            delete(&self.folder.join(name));
        }
    }

    /// Sets the components whose files are evicted last.
    pub(crate) fn bind(&self, digests: &BTreeSet<String>) {
        self.bound.lock().clone_from(digests);
    }

    /// Deletes files until the rest fit: unbound ones first, and of those the oldest.
    fn evict_excess(&self) -> io::Result<()> {
        let mut entries = self.entries()?;
        let mut bytes: u64 = entries.iter().map(|entry| entry.bytes).sum();
        entries.sort_by_key(|entry| (entry.bound, entry.made));
        for entry in entries {
            if bytes <= self.bytes_max {
                break;
            }
            delete(&entry.path);
            bytes -= entry.bytes;
        }
        Ok(())
    }

    fn entries(&self) -> io::Result<Vec<Entry>> {
        let bound: BTreeSet<String> = self
            .bound
            .lock()
            .iter()
            .map(|digest| self.name(digest))
            .collect();
        let mut entries = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.ends_with(COMPILED) {
                let metadata = entry.metadata()?;
                entries.push(Entry {
                    path: entry.path(),
                    bytes: metadata.len(),
                    made: metadata.modified()?,
                    bound: bound.contains(&name),
                });
            }
        }
        Ok(entries)
    }

    /// Returns the names of the components that this engine compiled, and deletes all other files
    /// except the secret.
    fn inherit(&self) -> io::Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.ends_with(&self.ending()) {
                names.insert(name);
            } else if name != SECRET {
                delete(&entry.path());
            }
        }
        Ok(names)
    }

    fn path(&self, digest: &str) -> PathBuf {
        self.folder.join(self.name(digest))
    }

    /// The name of the file, which also identifies the engine.
    pub(crate) fn name(&self, digest: &str) -> String {
        format!("{}{}", file_stem(digest), self.ending())
    }

    fn ending(&self) -> String {
        format!("-{}.{COMPILED}", self.engine)
    }
}

fn file_stem(digest: &str) -> String {
    digest.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-")
}

/// Makes `folder` private to this user. A folder of another user is not trusted, and is deleted
/// with its contents.
fn make_private(folder: &Path) -> io::Result<()> {
    match fs::symlink_metadata(folder) {
        Ok(found) if found.is_dir() && found.uid() == rustix::process::geteuid().as_raw() => {
            return fs::set_permissions(folder, fs::Permissions::from_mode(0o700));
        }
        Ok(found) if found.is_dir() => fs::remove_dir_all(folder)?,
        Ok(_) => fs::remove_file(folder)?,
        Err(_) => {}
    }
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
}

/// Reads the secret in `path`, or creates it. A new secret only causes recompilation.
pub(super) fn secret(path: &Path) -> io::Result<[u8; blake3::KEY_LEN]> {
    let known = read(path, blake3::KEY_LEN as u64).ok();
    if let Some(secret) = known.and_then(|bytes| bytes.try_into().ok()) {
        return Ok(secret);
    }
    let mut secret = [0; blake3::KEY_LEN];
    File::open("/dev/urandom")?.read_exact(&mut secret)?;
    delete(path);
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?
        .write_all(&secret)?;
    Ok(secret)
}

/// Reads a file. Fails if it belongs to another user or is larger than `bytes_max`.
pub(super) fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let nofollow = rustix::fs::OFlags::NOFOLLOW.bits().cast_signed();
    let mut file = OpenOptions::new()
        .read(true)
        .custom_flags(nofollow)
        .open(path)?;
    let found = file.metadata()?;
    let ours = found.is_file() && found.uid() == rustix::process::geteuid().as_raw();
    if !ours || found.len() > bytes_max {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut bytes = Vec::with_capacity(usize::try_from(found.len()).unwrap_or(0));
    (&mut file).take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub(super) fn delete(path: &Path) {
    match fs::remove_file(path) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(path = %path.display(), %error, "failed to delete a file"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_deleted_plugins_keeps_the_files_of_a_running_upload() {
        let folder = tempfile::tempdir().expect("a folder");
        let open = || Cache::open(folder.path(), &Engine::default(), &Limits::default());
        let keep = |cache: &Cache, digest: &str| {
            let part = cache.part();
            fs::write(&part, digest).expect("written");
            cache.take(&part, digest).expect("sealed");
        };
        let before = open().expect("a cache");
        keep(&before, "sha256:deleted");
        keep(&before, "sha256:stored");
        let cache = open().expect("the same folder");
        keep(&cache, "sha256:uploaded");
        let part = cache.part();
        fs::write(&part, "half").expect("written");
        cache.retain(&BTreeSet::from(["sha256:stored".to_owned()]));
        let there = ["deleted", "stored", "uploaded"].map(|it| cache.has(&format!("sha256:{it}")));
        assert_eq!((there, part.exists()), ([false, true, true], true));
    }
}
