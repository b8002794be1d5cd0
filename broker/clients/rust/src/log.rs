//! Warnings, whose repeats are throttled and counted.

use std::collections::HashMap;
use std::fmt::Display;
use std::hash::{BuildHasher, Hash};
use std::mem;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::sync::lock;

const INTERVAL: Duration = Duration::from_secs(10);
const CAUSES_MAX: usize = 1000;
const SUMMARY_BYTES: usize = 300;

struct Repeats {
    quiet_until: Instant,
    skipped: u64,
    summary: String,
}

/// Knows each cause by its hash, so that long texts take no memory.
#[derive(Default)]
pub(crate) struct Log(Mutex<HashMap<u64, Repeats>>);

impl Log {
    /// Logs at most one line in ten seconds for each path and cause, and counts the others.
    pub(crate) fn warn(&self, path: &str, cause: impl Hash, text: impl Display) {
        if lock(&self.0).len() >= CAUSES_MAX {
            self.flush();
        }
        let (now, mut causes) = (Instant::now(), lock(&self.0));
        let hash = causes.hasher().hash_one((path, cause));
        if let Some(it) = causes.get_mut(&hash).filter(|it| now < it.quiet_until) {
            it.skipped += 1;
            return;
        }
        let line = format!("{path}: {text}");
        let repeats = Repeats {
            quiet_until: now + INTERVAL,
            skipped: 0,
            summary: line[..line.floor_char_boundary(SUMMARY_BYTES)].to_owned(),
        };
        let skipped = causes.insert(hash, repeats).map_or(0, |it| it.skipped);
        drop(causes);
        tracing::warn!(target: "millrace_client", path, skipped, "{text}");
    }

    /// Logs the counts that no line has shown yet, and forgets all causes.
    pub(crate) fn flush(&self) {
        let causes = mem::take(&mut *lock(&self.0));
        for it in causes.values().filter(|it| it.skipped > 0) {
            let (skipped, summary) = (it.skipped, &it.summary);
            tracing::warn!(target: "millrace_client", skipped, "repeated: {summary}");
        }
    }
}
