//! The findings that `doctor` prints.

use std::fmt;

use serde::Serialize;

use crate::output::wrapped;

/// The urgency of a finding. The most urgent sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    /// Events are refused or may be lost, so action is needed now.
    Bad,
    /// The problem will become serious, so action is needed today.
    Warn,
    /// No action is needed.
    Info,
}

impl Severity {
    /// Reads the severity of a broker's finding.
    pub(super) fn from_name(name: &str) -> Self {
        match name {
            "bad" => Self::Bad,
            "warn" => Self::Warn,
            _ => Self::Info,
        }
    }
}

/// A problem or a notice, with its remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    /// A stable code in snake_case.
    pub(super) code: String,
    pub(super) severity: Severity,
    /// The problem, in one sentence.
    pub(super) text: String,
    /// The remedy; empty if there is none.
    pub(super) fix: String,
}

impl Finding {
    pub(super) fn new(
        severity: Severity,
        code: &str,
        text: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self {
            code: code.to_owned(),
            severity,
            text: text.into(),
            fix: fix.into(),
        }
    }

    pub(super) fn without_fix(severity: Severity, code: &str, text: impl Into<String>) -> Self {
        Self::new(severity, code, text, "")
    }

    /// Creates the finding for an error that prevented checking the queues.
    pub(super) fn queues_unchecked(error: &anyhow::Error) -> Self {
        let reason = format!("{error:#}");
        let reason = reason.lines().next().unwrap_or_default();
        let text = format!("cannot check the queues: {reason}");
        Self::without_fix(Severity::Bad, "queues_unseen", text)
    }

    pub(super) fn needs_action(&self) -> bool {
        self.severity != Severity::Info
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = match self.severity {
            Severity::Bad => "bad ",
            Severity::Warn => "warn",
            Severity::Info => "info",
        };
        let text = wrapped(&self.text, "      ");
        write!(f, "{mark}  {}", text.trim_start())?;
        match self.fix.as_str() {
            "" => Ok(()),
            fix => write!(f, "\n{}", wrapped(fix, "      ")),
        }
    }
}
