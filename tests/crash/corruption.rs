//! Ways to damage a file.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// The kinds of file that a node stores, by the names that [`wound`] takes.
pub(crate) const PLACES: [&str; 7] = [
    "identity",
    "watermark",
    "log",
    "rows",
    "payloads",
    "journal",
    "manifest",
];

/// All kinds of corruption.
pub(crate) const WOUNDS: [Corruption; 3] =
    [Corruption::Flipped, Corruption::Zeroed, Corruption::Torn];

/// A way to damage a file in its middle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Corruption {
    /// One bit is flipped.
    Flipped,
    /// 4 KiB are zeroed, or less if the data ends earlier.
    Zeroed,
    /// The file is truncated.
    Torn,
}

/// Damages a file of the kind `place` in a data directory, and returns its path. Returns `None` if
/// there is no such file with data.
pub(crate) fn wound(data: &Path, place: &str, how: Corruption) -> Option<PathBuf> {
    let (folder, is_meant): (&str, fn(&str) -> bool) = match place {
        "identity" => ("", |name| name == "identity"),
        "watermark" => ("log", |name| name == "watermark"),
        "log" => ("log", |name| name.ends_with(".seg")),
        "rows" => ("tables/keyspaces", |path| path.contains("/tables/")),
        "payloads" => ("tables/keyspaces", |path| path.contains("/blobs/")),
        "journal" => ("tables", |name| name.ends_with(".jnl")),
        "manifest" => ("tables/keyspaces", |path| path.ends_with("/current")),
        _ => panic!("no place {place}"),
    };
    let folder = data.join(folder);
    let files = files(&folder).into_iter().filter(|path| {
        let name = path.strip_prefix(&folder).expect("within it");
        is_meant(&name.to_string_lossy())
    });

    // Choose the fullest file, so that the damage hits real data.
    let (bytes, path) = files
        .map(|path| (fs::read(&path).expect("readable"), path))
        .max_by_key(|(bytes, _)| used(bytes))?;
    let used = used(&bytes);
    let middle = used / 2;
    // Skip zeros, which may be padding that is never read.
    let at = (middle..used).find(|at| bytes[*at] != 0)?;

    let file = OpenOptions::new()
        .write(true)
        .open(&path)
        .expect("writable");
    match how {
        Corruption::Flipped => file
            .write_all_at(&[bytes[at] ^ 0x10], at as u64)
            .expect("written"),
        Corruption::Zeroed => {
            let end = used.min(at + 4096);
            file.write_all_at(&vec![0; end - at], at as u64)
                .expect("written");
        }
        Corruption::Torn => file.set_len(at as u64).expect("cut"),
    }
    Some(path)
}

/// The length up to the last nonzero byte, since files are preallocated.
fn used(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1)
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.push(path);
        }
    }
    found
}
