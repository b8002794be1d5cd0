//! Looks for traces of deleted data in a data directory: planted markers, and old files.
//!
//! The tables compress some of their files, so the absence of a marker alone proves nothing.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use regex::bytes::Regex;

/// The files of the log and the tables that hold no events or rows, and so may stay.
const PERMANENT: [&str; 5] = [
    "log/lock",
    "log/watermark",
    "tables/lock",
    "tables/version",
    "tables/keyspaces/0",
];

/// File systems take their times from a clock that lags by up to a tick of the kernel.
const CLOCK_LAG: Duration = Duration::from_millis(20);

/// Returns a new random text, which [`markers_in`] can find.
pub(crate) fn marker() -> String {
    let random = std::iter::repeat_with(fastrand::alphanumeric).take(12);
    format!("mark-{}", String::from_iter(random))
}

/// Returns each marker in any file of the directory `data`, with that file.
pub(crate) fn markers_in(data: &Path) -> BTreeSet<(String, PathBuf)> {
    let pattern = Regex::new("mark-[0-9A-Za-z]{12}").unwrap();
    let mut markers = BTreeSet::new();
    for file in files(data) {
        // A running broker may have deleted the file since.
        let bytes = fs::read(&file).unwrap_or_default();
        for found in pattern.find_iter(&bytes) {
            let marker = String::from_utf8_lossy(found.as_bytes()).into_owned();
            markers.insert((marker, file.clone()));
        }
    }
    markers
}

/// Returns the files of the log and the tables that were created before `time`. A renamed or
/// overwritten file keeps its age.
pub(crate) fn files_older_than(data: &Path, time: SystemTime) -> Vec<PathBuf> {
    let is_old = |file: &PathBuf| {
        let Ok(metadata) = fs::metadata(file) else {
            return false;
        };
        metadata.created().expect("the file system records it") + CLOCK_LAG < time
    };
    let is_permanent = |file: &PathBuf| {
        let mut names = PERMANENT.iter();
        names.any(|name| file.starts_with(data.join(name)))
    };

    let mut old_files = [files(&data.join("log")), files(&data.join("tables"))].concat();
    old_files.retain(|file| !is_permanent(file) && is_old(file));
    old_files
}

/// Asserts that each of `markers` is in some file, so that its later absence means something.
#[track_caller]
pub(crate) fn assert_stored(data: &Path, markers: &[String]) {
    let stored = BTreeSet::from_iter(markers_in(data).into_iter().map(|(marker, _)| marker));
    let missing = Vec::from_iter(markers.iter().filter(|marker| !stored.contains(*marker)));
    assert!(
        missing.is_empty(),
        "never stored: {missing:?} of {markers:?}"
    );
}

/// Asserts that no file has one of `markers`, and that the log and the tables have no file from
/// before `ordered_at`, which is a time just before a scrub was ordered.
#[track_caller]
pub(crate) fn assert_scrubbed(data: &Path, markers: &[String], ordered_at: SystemTime) {
    let mut traces = markers_in(data);
    traces.retain(|(marker, _)| markers.contains(marker));
    assert!(traces.is_empty(), "left of {markers:?}: {traces:?}");

    let old_files = files_older_than(data, ordered_at);
    assert!(old_files.is_empty(), "older than the scrub: {old_files:?}");
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            paths.extend(files(&path));
        } else {
            paths.push(path);
        }
    }
    paths
}
