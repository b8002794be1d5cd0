//! Temporary folders in memory, for tests that a slow disk would disturb: a leader resigns if a
//! sync takes a second, and the store's random tests sync thousands of times.

use std::io;
use std::path::PathBuf;
use std::sync::LazyLock;

use tempfile::TempDir;

const MEMORY: &str = "/dev/shm";

/// Containers often have only 64 MiB there.
const FREE_BYTES_MIN: u64 = 4 << 30;

/// A new folder in memory if there is enough of it, and otherwise on disk.
///
/// # Errors
/// When the folder cannot be created.
pub fn fast_temp_dir() -> io::Result<TempDir> {
    static PARENT: LazyLock<PathBuf> = LazyLock::new(|| match rustix::fs::statvfs(MEMORY) {
        Ok(it) if it.f_bavail * it.f_frsize >= FREE_BYTES_MIN && is_writable() => MEMORY.into(),
        _ => std::env::temp_dir(),
    });
    TempDir::new_in(&*PARENT)
}

fn is_writable() -> bool {
    TempDir::new_in(MEMORY).is_ok()
}
