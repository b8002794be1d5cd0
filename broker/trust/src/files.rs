//! Reloads files when they change.

use std::path::Path;
use std::time::{Duration, SystemTime};

/// How often the files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Calls `reload` whenever one of the files has changed, and again until it succeeds: a remedy such
/// as `chmod` leaves the modification time as it is. `report` gets each result, except for the
/// repeated failures of unchanged files. Never returns.
pub async fn follow<T>(
    files: &[&Path],
    reload: impl Fn() -> Result<T, String>,
    report: impl Fn(Result<T, String>),
) {
    let changed_at = || -> Vec<Option<SystemTime>> {
        let changed = files
            .iter()
            .map(|file| file.metadata().ok()?.modified().ok());
        changed.collect()
    };
    let mut seen = changed_at();
    let mut last_error = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = changed_at();
        let has_changed = current != seen;
        if !has_changed && last_error.is_none() {
            continue;
        }

        let result = reload();
        let error = result.as_ref().err().cloned();
        if has_changed || error != last_error {
            report(result);
        }
        seen = current;
        last_error = error;
    }
}
