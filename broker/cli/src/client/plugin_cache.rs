//! Finds the folder in which temporary brokers keep compiled plugins for later runs.

use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::failure;

/// The internal environment variable that passes the cache folder to a temporary broker.
pub const VARIABLE: &str = "MILLRACE_COMPILED_PLUGINS";

/// Returns the folder in the user's cache directory, or notes why it cannot be used.
pub(super) fn folder() -> Option<PathBuf> {
    let named = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = named.filter(|path| path.is_absolute());
    let cache = cache.or_else(|| Some(std::env::home_dir()?.join(".cache")))?;
    let folder = cache.join("millrace/compiled");

    // Without a writable home, as in many containers, there is nothing to report.
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(&folder).ok()?;

    if let Err(why) = check_private(&folder) {
        failure::note(&format!("compiled plugins are not cached: {why}"));
        return None;
    }
    Some(folder)
}

/// Fails if another user can write to the folder or replace it, and so plant native code there.
fn check_private(folder: &Path) -> Result<()> {
    const GROUP_WRITES: u32 = 0o020;
    const OTHERS_WRITE: u32 = 0o002;
    const STICKY: u32 = 0o1000;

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
