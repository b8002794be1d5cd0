//! Processes with another time of day, through libfaketime.
//!
//! Do not use its program `faketime`: it fails if a killed process with the same id has left the
//! library's semaphore behind. The library itself tolerates that.

use std::path::PathBuf;

/// The library to preload.
///
/// # Panics
/// When it is not installed.
#[must_use]
pub fn library() -> PathBuf {
    let name = "faketime/libfaketimeMT.so.1";
    let folders = std::fs::read_dir("/usr/lib").expect("a folder");
    let mut found = folders.flatten().map(|folder| folder.path().join(name));
    let found = found.find(|path| path.is_file());
    found.expect("libfaketime is installed (Debian: faketime)")
}

/// The environment of a process with this clock: `-SECONDS` for an offset, or `@2016-01-01
/// 00:00:00` for a start time in UTC. The monotonic clock stays real.
#[must_use]
pub fn environment(clock: &str) -> Vec<(String, String)> {
    let variables = [
        ("LD_PRELOAD", library().display().to_string()),
        ("FAKETIME", clock.to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ("TZ", "UTC".to_owned()),
    ];
    let named = |(name, value): (&str, String)| (name.to_owned(), value);
    variables.into_iter().map(named).collect()
}

/// The variables that give a program the wall clock that `file` describes at each reading.
pub fn environment_from(file: &std::path::Path) -> Vec<(String, String)> {
    let variables = [
        ("LD_PRELOAD", library().display().to_string()),
        ("FAKETIME_TIMESTAMP_FILE", file.display().to_string()),
        ("FAKETIME_NO_CACHE", "1".to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ("DONT_FAKE_MONOTONIC", "1".to_owned()),
    ];
    let variables = variables.into_iter();
    variables
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}
