//! The guarantees of each release in `tests/release`: its data opens whole, and nothing of its
//! interface disappears or changes type.

mod fixture;
mod interface;
mod record;
mod stored;

use std::fs;
use std::path::{Path, PathBuf};

use millrace_tests::repository;

/// The folder of each release, such as `tests/release/0.1.0`.
fn releases() -> Vec<PathBuf> {
    let entries = fs::read_dir(repository().join("tests/release")).unwrap();
    let is_version = |name: &str| name.starts_with(|first: char| first.is_ascii_digit());
    let folders: Vec<_> = entries
        .map(Result::unwrap)
        .filter(|entry| is_version(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path())
        .collect();
    assert!(!folders.is_empty(), "no release is recorded");
    folders
}

#[track_caller]
fn read(folder: &Path, name: &str) -> String {
    let path = folder.join(name);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
