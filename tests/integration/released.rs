//! The guarantees of each release in `tests/release`: its data opens without loss, and no part of
//! its interface disappears or changes type.
//!
//! This folder also tests that deprecated names keep their meaning.

mod commands;
pub(crate) mod deprecated;
mod fixture;
mod interface;
mod record;
mod stored;
mod token_server;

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

/// The folder of a release's second fixture, which has what format 2 added.
const BALANCED: &str = "balanced";
/// The folder of its third fixture, which has what format 3 added.
const ON_HOLD: &str = "on-hold";
/// The folder of its fourth fixture, which has what format 5 added.
const PROJECTS: &str = "projects";
/// The folder of its fifth fixture, which has what format 6 added.
const CHANGES: &str = "changes";

/// The folder of each fixture of each release.
fn fixtures() -> Vec<PathBuf> {
    let names = [BALANCED, ON_HOLD, PROJECTS, CHANGES, ""];
    let all = |release: PathBuf| names.map(|name| release.join(name));
    let folders = releases().into_iter().flat_map(all);
    folders.filter(|it| it.is_dir()).collect()
}

#[test]
fn the_version_of_the_binary_is_above_every_release() {
    let numbers = |version: &str| -> Vec<u32> {
        let parts = version.split(['.', '-']).take(3);
        parts.map(|it| it.parse().unwrap()).collect()
    };
    for release in releases() {
        let released = release.file_name().unwrap().to_string_lossy();
        assert!(
            numbers(env!("CARGO_PKG_VERSION")) > numbers(&released),
            "raise the version in Cargo.toml above {released}"
        );
    }
}

#[track_caller]
fn read(folder: &Path, name: &str) -> String {
    let path = folder.join(name);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The machine copies these alarms into its rows, so any change makes replicas diverge.
#[test]
fn the_built_in_alarms_of_formats_2_to_5_are_unchanged() {
    for format in [2, 3, 5].map(millrace_model::FormatVersion) {
        let all = millrace_model::observe::alarm::shipped(format);
        let digest = millrace_model::base::digest::of(&serde_json::to_vec(&all).unwrap());
        let expected = "c7a8306a3d6ce00932cc8ec8221eb2132fb0180851c4df434eb43fc70558aa2a";
        assert_eq!(digest.to_string(), expected, "format {format}");
    }
}

#[test]
fn the_built_in_alarms_of_format_6_are_unchanged() {
    let all = millrace_model::observe::alarm::shipped(millrace_model::FormatVersion(6));
    let digest = millrace_model::base::digest::of(&serde_json::to_vec(&all).unwrap());
    let expected = "3f1da19653a1c22a2c7d24e9b5284d3af485e09b94955d9175da0c317583c6c1";
    assert_eq!(digest.to_string(), expected);
}
