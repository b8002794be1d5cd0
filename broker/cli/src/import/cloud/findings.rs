//! Collects what an import has left out, and the user's next steps.

use std::collections::BTreeSet;
use std::fmt::Display;

use anyhow::{Result, ensure};

use super::response::Fault;
use crate::output::{count, eprint_line, one_line};

#[derive(Default)]
pub(super) struct Findings {
    /// Resources and settings without an equivalent.
    omitted: BTreeSet<String>,
    /// Omissions that the user can resolve. They fail the command.
    failed: BTreeSet<String>,
    advice: BTreeSet<String>,
}

impl Findings {
    pub(super) fn omit(&mut self, resource: &str, why: impl Display) {
        self.omitted.insert(format!("{resource}: {why}"));
    }

    pub(super) fn fail(&mut self, resource: &str, why: impl Display) {
        self.failed.insert(format!("{resource}: {why}"));
    }

    pub(super) fn advise(&mut self, advice: impl Into<String>) {
        self.advice.insert(advice.into());
    }

    /// Records a queue that was not selected. It gets no link, because its consumers may stay at
    /// the source.
    pub(super) fn add_referenced(&mut self, queue: &str) {
        let why = "no link: it is in the file only because a selected resource refers to it";
        self.omit(&format!("queue {queue}"), why);
    }

    /// Records a missing or forbidden resource of the source, and returns `None` for it. Passes on
    /// errors that affect all resources, such as expired credentials.
    pub(super) fn check_read<T>(&mut self, resource: &str, result: Result<T>) -> Result<Option<T>> {
        match fault(&result) {
            Some(fault) if fault.is_missing() => self.omit(resource, "it no longer exists"),
            Some(fault) if fault.is_denied() => self.fail(resource, fault),
            _ => return result.map(Some),
        }
        Ok(None)
    }

    /// Records a change that the temporary broker has rejected, and returns `None` for it. Passes
    /// on failures of that broker itself.
    pub(super) fn check_write<T>(
        &mut self,
        resource: &str,
        result: Result<T>,
    ) -> Result<Option<T>> {
        match fault(&result) {
            Some(fault) if !fault.is_transient() => self.omit(resource, &fault.message),
            _ => return result.map(Some),
        }
        Ok(None)
    }

    /// Prints the findings on standard error, and fails if the file is incomplete.
    pub(super) fn print(&self) -> Result<()> {
        for (title, lines) in [
            ("not imported:", &self.omitted),
            ("failed:", &self.failed),
            ("next:", &self.advice),
        ] {
            if !lines.is_empty() {
                eprint_line(title);
            }
            for line in lines {
                eprint_line(&format!("  {}", one_line(line)));
            }
        }
        ensure!(
            self.failed.is_empty(),
            "the file is incomplete ({}); fix the cause and run the command again",
            count(self.failed.len() as u64, "failure")
        );
        Ok(())
    }
}

fn fault<T>(result: &Result<T>) -> Option<&Fault> {
    result.as_ref().err()?.downcast_ref()
}
