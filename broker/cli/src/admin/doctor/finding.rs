//! One thing that was found.

use std::fmt;

use serde::Serialize;

use crate::output::wrapped;

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    /// Events are refused, or may be lost: act now.
    Bad,
    /// It will be bad: act today.
    Warn,
    /// Good to know.
    Info,
}

impl Severity {
    /// Reads the severity of a broker's finding.
    pub(super) fn named(name: &str) -> Self {
        match name {
            "bad" => Self::Bad,
            "warn" => Self::Warn,
            _ => Self::Info,
        }
    }
}

/// One thing that was found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    /// In snake_case; it never changes its meaning.
    pub(super) code: String,
    pub(super) severity: Severity,
    /// What is wrong, in a sentence.
    pub(super) text: String,
    /// What to do.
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

    /// The queues cannot be checked, because of this error.
    pub(super) fn queues_unseen(error: &anyhow::Error) -> Self {
        let reason = format!("{error:#}");
        let reason = reason.lines().next().unwrap_or_default();
        let text = format!("cannot check the queues: {reason}");
        Self::new(Severity::Bad, "queues_unseen", text, "")
    }

    /// Whether something is to be done.
    pub(super) fn asks(&self) -> bool {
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
