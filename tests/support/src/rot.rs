//! Damages stored events, also those of a running broker.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Flips a bit of `text` in the first file under `folder` that has it, and returns that file.
/// Unused log segments are left out.
#[must_use]
pub fn flip_bit(folder: &Path, text: &str) -> Option<PathBuf> {
    fs::read_dir(folder).ok()?.flatten().find_map(|entry| {
        let path = entry.path();
        if path.is_dir() {
            return flip_bit(&path, text);
        }
        if path
            .extension()
            .is_some_and(|extension| extension == "free")
        {
            return None;
        }

        let bytes = fs::read(&path).ok()?;
        let offset = bytes
            .windows(text.len())
            .position(|window| window == text.as_bytes())?;
        let file = OpenOptions::new().write(true).open(&path).ok()?;
        file.write_all_at(&[bytes[offset] ^ 1], offset as u64)
            .ok()?;
        Some(path)
    })
}
