//! Lets time pass in a temporary broker. A file tells it how far to run ahead of the system's
//! clock, so that no broker needs a route that moves its time.

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context as _, Result};
use jiff::{SignedDuration, Timestamp};

/// The internal environment variable that names the file.
pub const VARIABLE: &str = "MILLRACE_TEST_CLOCK";

/// In the broker, returns how many milliseconds have been skipped.
#[must_use]
pub fn skipped_ms() -> u64 {
    let text = env::var_os(VARIABLE).and_then(|file| fs::read_to_string(file).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// The command's side of the clock.
pub(crate) struct TestClock {
    pub(super) file: PathBuf,
    skipped: SignedDuration,
}

impl TestClock {
    pub(crate) fn new(folder: &Path) -> Self {
        Self {
            file: folder.join("clock"),
            skipped: SignedDuration::ZERO,
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::now() + self.skipped
    }

    pub(crate) fn is_ahead(&self) -> bool {
        self.skipped.is_positive()
    }

    /// Moves the clock to `time`, unless that has passed.
    pub(crate) fn advance_to(&mut self, time: Timestamp) -> Result<()> {
        self.skipped = self.skipped.max(time.duration_since(Timestamp::now()));

        // The broker must never read half of the file.
        let draft = self.file.with_extension("new");
        fs::write(&draft, self.skipped.as_millis().to_string())
            .and_then(|()| fs::rename(&draft, &self.file))
            .context("cannot move the clock of the temporary broker")
    }
}
