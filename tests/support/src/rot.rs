//! Damages stored events and rows, also those of a running broker.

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

/// Flips a bit in the sequence number of the first batch in the tables' journal, which fjall's
/// checksum leaves out. The repair of a running node writes all its rows to sorted files.
///
/// # Panics
/// If the data directory does not have its first journal any more.
#[must_use]
pub fn flip_journal_bit(data: &Path) -> PathBuf {
    let journal = data.join("tables/0.jnl");
    flip_at(&journal, 7);
    journal
}

/// Flips bits all over the rows of the largest sorted file of the tables, and returns that file.
///
/// # Panics
/// If the data directory has no such file.
#[must_use]
pub fn flip_bits_in_rows(data: &Path) -> PathBuf {
    let keyspaces = fs::read_dir(data.join("tables/keyspaces")).expect("the tables");
    let (len, path) = keyspaces
        .flatten()
        // fjall's own keyspace lists the others.
        .filter(|keyspace| keyspace.file_name() != "0")
        .filter_map(|keyspace| fs::read_dir(keyspace.path().join("tables")).ok())
        .flatten()
        .flatten()
        .filter_map(|file| Some((file.metadata().ok()?.len(), file.path())))
        .max()
        .expect("a sorted file");

    // The start of the file has the group's position, and its end has the indexes.
    (2..16).for_each(|part| flip_at(&path, len * part / 20));
    path
}

fn flip_at(path: &Path, offset: u64) {
    let opened = OpenOptions::new().read(true).write(true).open(path);
    let file = opened.expect("the file");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).expect("readable");
    file.write_all_at(&[byte[0] ^ 1], offset).expect("writable");
}
