//! Shows the progress of a command that makes several requests, and handles Ctrl-C.

use anyhow::{Result, anyhow};
use indicatif::ProgressBar;

use crate::{failure, output};

/// Counts the items that a command has processed, and shows the count at a terminal.
pub(crate) struct StepCounter(ProgressBar);

impl StepCounter {
    /// Creates a counter. `total` is `None` if it is not known in advance.
    pub(crate) fn new(verb: &'static str, total: Option<u64>) -> Self {
        Self(output::progress(total.unwrap_or(0), "items", verb))
    }

    pub(crate) fn advance(&self, count: u64) {
        self.0.inc(count);
        if self.0.length().is_none_or(|total| total < self.count()) {
            self.0.set_length(self.count());
        }
    }

    /// Writes to standard output, which may be the terminal that shows the count.
    pub(crate) fn print(&self, bytes: &[u8]) -> Result<()> {
        self.0.suspend(|| output::write(bytes))
    }

    pub(crate) fn count(&self) -> u64 {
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
        if let Err(error) = &result {
            // After a transient error, the last request may have had an effect. A closed pipe, as
            // with `| head`, is deliberate and needs no advice.
            let stopped_halfway = self.count() > 0 && !failure::is_closed_pipe(error);
            if failure::is_transient(error) || stopped_halfway {
                failure::note(&resume_advice(self.count()));
            }
        }
        result
    }
}
