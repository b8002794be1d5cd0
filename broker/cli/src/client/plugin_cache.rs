//! Finds the folder in which a user's brokers keep compiled plugins for later runs.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::failure;

/// The internal environment variable that passes the cache folder to a temporary broker.
pub const VARIABLE: &str = "MILLRACE_COMPILED_PLUGINS";

const STICKY: u32 = 0o1000;

/// Returns the folder for a temporary broker, or notes why it cannot be used.
pub(super) fn folder() -> Option<PathBuf> {
    let folder = create(path()?)?;
    if let Err(why) = check_private(&folder) {
        failure::note(&format!("compiled plugins are not cached: {why}"));
        return None;
    }
    Some(folder)
}

/// Returns the folder for a broker with this data directory, if the user has one.
///
/// # Errors
/// When other users can write to it.
pub fn for_broker(data: &Path) -> Result<Option<PathBuf>> {
    // A service's home is often its data directory, which must stay free of other files.
    let data = data.canonicalize()?;
    let outside = path().filter(|path| {
        let base = existing_ancestor(path);
        base.is_some_and(|base| !base.starts_with(&data))
    });

    let Some(folder) = outside.and_then(create) else {
        return Ok(None);
    };
    check_private(&folder)?;
    Ok(Some(folder))
}

fn path() -> Option<PathBuf> {
    let named = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = named.filter(|path| path.is_absolute());
    let cache = cache.or_else(|| Some(std::env::home_dir()?.join(".cache")))?;
    Some(cache.join("millrace/compiled"))
}

/// Creates the folder. Without a writable home, as in many containers, there is nothing to report.
fn create(folder: PathBuf) -> Option<PathBuf> {
    // Under `sudo`, the home can be another user's, who could not use a `.cache` of root.
    let base = fs::metadata(existing_ancestor(&folder)?).ok()?;
    let is_foreign = base.uid() != rustix::process::geteuid().as_raw();
    if is_foreign && base.mode() & STICKY == 0 && !folder.exists() {
        return None;
    }

    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(&folder).ok()?;
    Some(folder)
}

/// Returns the real path of `path`, or of its nearest parent that exists.
fn existing_ancestor(path: &Path) -> Option<PathBuf> {
    path.ancestors().find_map(|path| path.canonicalize().ok())
}

/// Fails if another user can write to the folder or replace it, and so plant native code there.
fn check_private(folder: &Path) -> Result<()> {
    const GROUP_WRITES: u32 = 0o020;
    const OTHERS_WRITE: u32 = 0o002;

    let user = rustix::process::geteuid().as_raw();
    let folder = folder.canonicalize()?;
    for path in folder.ancestors() {
        let metadata = fs::metadata(path)?;
        let mode = metadata.mode();

        // Parents often belong to a group of the user alone, or are sticky like /tmp.
        let is_safe = if path == folder {
            metadata.uid() == user && mode & (GROUP_WRITES | OTHERS_WRITE) == 0
        } else {
            mode & OTHERS_WRITE == 0 || mode & STICKY != 0
        };
        ensure!(
            is_safe,
            "other users can write to {}; change that, or set XDG_CACHE_HOME",
            path.display()
        );
    }
    Ok(())
}
