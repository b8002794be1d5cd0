//! Shows the progress of a command that makes several requests, and handles Ctrl-C.

use anyhow::{Result, anyhow};
use indicatif::ProgressBar;

use crate::{failure, output};

/// Counts the items that a command has processed, and shows the count at a terminal.
pub(crate) struct Steps(ProgressBar);

impl Steps {
    /// Creates a counter. `total` is `None` if it is not known in advance.
    pub(crate) fn new(verb: &'static str, total: Option<u64>) -> Self {
        Self(output::progress(total.unwrap_or(0), "items", verb))
    }

    pub(crate) fn advance(&self, count: u64) {
        self.0.inc(count);
        if self.0.length() < Some(self.done()) {
            self.0.set_length(self.done());
        }
    }

    /// Writes to standard output, which may be the terminal that shows the count.
    pub(crate) fn print(&self, bytes: &[u8]) -> Result<()> {
        self.0.suspend(|| output::write(bytes))
    }

    pub(crate) fn done(&self) -> u64 {
        self.0.position()
    }

    /// Runs `work` until it ends or the user presses Ctrl-C. If it stops halfway, prints the note
    /// that `resume_advice` returns for the count so far.
    pub(crate) async fn run<T>(
        &self,
        work: impl Future<Output = Result<T>>,
        resume_advice: impl FnOnce(u64) -> String,
    ) -> Result<T> {
        let result = tokio::select! {
            result = work => result,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        };
        self.0.finish_and_clear();
        let has_begun = |error: &anyhow::Error| {
            failure::is_transient(error) || self.done() > 0 && !failure::is_closed_pipe(error)
        };
        if result.as_ref().is_err_and(has_begun) {
            failure::note(&resume_advice(self.done()));
        }
        result
    }
}
