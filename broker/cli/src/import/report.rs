//! The result of an import: what was created and copied, and what was not.

use std::fmt::Write as _;

use anyhow::Result;
use serde::Serialize;

use super::item::{self, Gap};
use crate::failure::Problem;
use crate::output::{Output, count, one_line};

#[derive(Default, Serialize)]
pub(super) struct Report {
    pub(super) created: Vec<String>,
    copied: Vec<Copied>,
    /// Data that an import never copies.
    not_copied: Vec<Line>,
    /// Failures that the user can resolve, and events that remain in the source.
    pub(super) failed: Vec<Line>,
}

/// The items that this run copied of one list.
#[derive(Default, Serialize)]
pub(super) struct Copied {
    pub(super) resource: String,
    pub(super) copied: u64,
    /// How many of them were leased in the source.
    pub(super) leased: u64,
}

#[derive(Serialize)]
pub(super) struct Line {
    resource: String,
    detail: String,
}

impl Report {
    pub(super) fn omit(&mut self, resource: String, detail: impl Into<String>) {
        let detail = detail.into();
        self.not_copied.push(Line { resource, detail });
    }

    pub(super) fn add_failure(&mut self, resource: String, detail: String) {
        self.failed.push(Line { resource, detail });
    }

    /// Records a broker's refusal that concerns only one resource.
    ///
    /// # Errors
    /// `error` itself if it concerns all resources, as a lost connection does.
    pub(super) fn fail(&mut self, resource: String, error: anyhow::Error) -> Result<()> {
        let problem = error.downcast_ref::<Problem>();
        if problem.is_none_or(|problem| problem.status >= 500 || problem.status == 401) {
            return Err(error.context(resource));
        }
        self.add_failure(resource, format!("{error:#}").replace("\n  ", "; "));
        Ok(())
    }

    pub(super) fn add_gaps(&mut self, prefix: &str, gaps: &[Gap]) {
        for gap in gaps {
            let resource = item::resource(gap.kind, prefix, &gap.name);
            if gap.is_failure {
                self.add_failure(resource, gap.detail.clone());
            } else {
                self.omit(resource, &gap.detail);
            }
        }
    }

    pub(super) fn add_copied(&mut self, copied: Copied) {
        if copied.leased > 0 {
            let leases = count(copied.leased, "lease");
            let detail = format!("{leases}: the messages are ready in the target");
            self.omit(copied.resource.clone(), detail);
        }
        self.copied.push(copied);
    }

    pub(super) fn print(mut self, out: Output) -> Result<()> {
        let events: u64 = self.copied.iter().map(|list| list.copied).sum();
        if events > 0 {
            let detail = "sequence numbers, receive counts and retention periods restart";
            self.omit("all messages".to_owned(), detail);
        }

        let created = count(self.created.len() as u64, "resource");
        let mut text = format!("created {created}, copied {}", count(events, "event"));
        for (title, lines) in [("not copied", &self.not_copied), ("failed", &self.failed)] {
            if !lines.is_empty() {
                write!(text, "\n{title}:")?;
            }
            for Line { resource, detail } in lines {
                write!(text, "\n  {}", one_line(&format!("{resource}: {detail}")))?;
            }
        }
        out.done(&text, &serde_json::to_value(&self)?)
    }
}
