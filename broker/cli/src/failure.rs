//! The errors of commands, how they are printed, and their exit codes.

use std::borrow::Cow;
use std::process::ExitCode;

use serde::Deserialize;

use crate::output;

/// An error in the arguments of a command. Its exit code is 2.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Usage(String);

impl Usage {
    /// Creates the error. `sentence` states the mistake and, unless it is obvious, the remedy.
    pub fn new(sentence: impl Into<String>) -> Self {
        Self(sentence.into())
    }
}

/// The negative result of a command that ran to its end, such as a rolled-back deployment.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{sentence}")]
pub struct Verdict {
    code: u8,
    sentence: String,
}

impl Verdict {
    /// Creates a verdict with the exit code `code`, which the command's help must document.
    pub fn new(code: u8, sentence: String) -> Self {
        Self { code, sentence }
    }
}

/// An error response of the broker: a problem document (RFC 9457). Its exit code is 1.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// HTTP status.
    pub status: u16,
    /// Stable code in snake_case.
    pub code: String,
    /// Tells errors of one code apart. Brokers before release 0.5.0 omit it.
    pub condition: Option<String>,
    /// A human-readable description.
    pub detail: String,
    /// The JSON Pointer of the invalid part of the request, if there is exactly one.
    pub pointer: Option<String>,
    /// The individual causes, if there are several.
    pub errors: Vec<Cause>,
    /// Advice for the user that depends on the command, and not only on the error code.
    #[serde(skip)]
    pub advice: Option<Cow<'static, str>>,
}

/// One of several causes of a problem.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Cause {
    /// A human-readable description.
    pub detail: String,
    /// The JSON Pointer of the invalid part of the request.
    pub pointer: Option<String>,
}

impl Problem {
    /// Returns whether the problem has this `condition`.
    pub(crate) fn has_condition(&self, condition: &str) -> bool {
        if let Some(stated) = &self.condition {
            return stated == condition;
        }

        // Brokers before release 0.5.0 lack the field, and their sentences can no longer change.
        let released_phrase = match (self.code.as_str(), condition) {
            ("in_use", "earlier_versions") => "its earlier versions",
            ("in_use", "has_subscriptions") => "cascade=true",
            ("plugin_unavailable", "compiling") => "still being compiled",
            _ => return false,
        };
        self.detail.contains(released_phrase)
    }

    /// Creates a problem that the command has detected itself. Its status is 0.
    pub fn local(code: &str, detail: impl Into<String>) -> Self {
        Self {
            code: code.to_owned(),
            detail: detail.into(),
            ..Self::default()
        }
    }

    /// Parses a response body. If it is no problem document, such as a proxy's error page, its
    /// start becomes the detail.
    pub fn read(status: u16, body: &[u8]) -> Self {
        let mut problem: Self = serde_json::from_slice(body).unwrap_or_default();
        problem.status = status;
        if problem.detail.is_empty() {
            let text = String::from_utf8_lossy(body);
            let quoted: String = text.chars().take(QUOTED_CHARS_MAX).collect();
            problem.detail = if quoted.is_empty() {
                "the server gave no reason".to_owned()
            } else {
                quoted
            };
        }
        problem
    }
}

/// The most characters that are quoted from a body that is no problem document.
const QUOTED_CHARS_MAX: usize = 300;

impl std::error::Error for Problem {}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Details quote users' text, whose lines must not pass for messages of their own.
        let indented = |text: &str| text.replace('\n', "\n  ");
        write!(f, "{}", indented(&self.detail))?;
        match (self.code.as_str(), self.status) {
            ("", status) => write!(f, " (status {status})")?,
            // Status 0 marks a problem from `Problem::local`.
            (code, 0) => write!(f, " ({code})")?,
            (code, status) => write!(f, " ({code}, status {status})")?,
        }

        if let Some(pointer) = &self.pointer {
            write!(f, "\n  at {}", output::one_line(pointer))?;
        }
        for cause in self
            .errors
            .iter()
            .filter(|cause| cause.detail != self.detail)
        {
            let pointer = output::one_line(cause.pointer.as_deref().unwrap_or(""));
            write!(f, "\n  {pointer}: {}", indented(&cause.detail))?;
        }
        match &self.advice {
            Some(advice) => write!(f, "\n  {advice}"),
            None => Ok(()),
        }
    }
}

/// Adds `advice` to the error if it is a problem with this `code`.
pub(crate) fn with_advice(
    error: anyhow::Error,
    code: &str,
    advice: impl Into<Cow<'static, str>>,
) -> anyhow::Error {
    match error.downcast::<Problem>() {
        Ok(mut problem) => {
            problem.advice = (problem.code == code).then(|| advice.into());
            problem.into()
        }
        Err(other) => other,
    }
}

/// Prints the error on standard error, and returns the exit code: 2 for [`Usage`], the code of a
/// [`Verdict`], and otherwise 1. `fix` looks up the advice for an error code of the broker.
pub fn report(error: &anyhow::Error, fix: fn(&str) -> Option<&'static str>) -> ExitCode {
    if is_closed_pipe(error) {
        return ExitCode::SUCCESS;
    }
    // Resource commands parse their arguments only when they run.
    if let Some(usage) = error.downcast_ref::<clap::Error>() {
        output::eprint_line(usage.to_string().trim_end());
        return ExitCode::from(2);
    }
    output::eprint_line(&format!("millrace: {error:#}"));
    if let Some(problem) = error.downcast_ref::<Problem>()
        && problem.advice.is_none()
        && let Some(fix) = fix(&problem.code)
    {
        let advice = without_field_references(fix);
        if !advice.is_empty() {
            output::eprint_line(&output::wrapped(&advice, "  "));
        }
    }
    match error.downcast_ref::<Verdict>() {
        Some(verdict) => ExitCode::from(verdict.code),
        None if error.is::<Usage>() => ExitCode::from(2),
        None => ExitCode::FAILURE,
    }
}

/// Removes the clauses from `fix` that refer to fields of the JSON response, because the command
/// has already printed those fields.
fn without_field_references(fix: &str) -> String {
    let names_field = |sentence: &str| {
        let fields = ["`pointer` ", "`detail` ", "`errors` "];
        fields.iter().any(|field| sentence.starts_with(field))
    };
    let mut advice = String::new();
    for sentence in fix.split_inclusive(". ") {
        if !names_field(sentence) {
            advice.push_str(sentence);
        } else if let Some((_, rest)) = sentence.split_once([';', ':']) {
            let mut letters = rest.trim_start().chars();
            advice.extend(letters.next().map(|first| first.to_ascii_uppercase()));
            advice.push_str(letters.as_str());
        }
    }
    advice
}

/// Prints a note on standard error.
pub fn note(sentence: &str) {
    output::eprint_line(&format!("note: {}", sentence.replace('\n', "\n  ")));
}

/// Prints a warning about the effect of a command that has succeeded.
pub(crate) fn warn(sentence: &str) {
    output::eprint_line(&format!("warning: {sentence}"));
}

/// Returns whether the broker is too old for a field of the request.
pub(crate) fn is_unknown_field(error: &anyhow::Error, pointer: &str) -> bool {
    let problem = error.downcast_ref::<Problem>();
    problem.is_some_and(|problem| {
        problem.code == "unknown_field" && problem.pointer.as_deref() == Some(pointer)
    })
}

/// Returns whether the broker refused a request with this error code.
pub(crate) fn has_code(error: &anyhow::Error, code: &str) -> bool {
    self::code(error) == code
}

/// Returns the error code of a refused request; empty for other errors.
pub(crate) fn code(error: &anyhow::Error) -> &str {
    let problem = error.downcast_ref::<Problem>();
    problem.map_or("", |problem| &problem.code)
}

/// Returns whether a retry may succeed, because the broker is unavailable or overloaded.
pub(crate) fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref::<Problem>() {
        Some(problem) => matches!(problem.status, 429 | 503 | 504),
        None => !error.is::<Usage>() && !error.is::<Verdict>() && !is_closed_pipe(error),
    }
}

/// Returns whether the reader of standard output has exited, as in `millrace … | head`.
pub(crate) fn is_closed_pipe(error: &anyhow::Error) -> bool {
    let io = error.downcast_ref::<std::io::Error>();
    io.is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_shows_detail_code_and_pointers() {
        let body = br#"{"type":"about:blank","title":"x","status":422,"detail":"Data breaks the schema.",
            "code":"schema_violation","errors":[{"pointer":"/data/a","detail":"is not a number"}]}"#;
        let text = Problem::read(422, body).to_string();
        for part in [
            "Data breaks the schema.",
            "schema_violation, status 422",
            "/data/a: is not a number",
        ] {
            assert!(text.contains(part), "{part} is missing in {text}");
        }
    }

    #[test]
    fn advice_omits_fields_that_were_already_printed() {
        for (fix, expected) in [
            ("`pointer` names the field, and `detail` the range.", ""),
            (
                "`detail` says where it ends. In a shell, quote it.",
                "In a shell, quote it.",
            ),
            (
                "`detail` says what is against it; `millrace cluster status` shows the members.",
                "`millrace cluster status` shows the members.",
            ),
            (
                "Nothing was stored. `detail` has the reason; mend the event.",
                "Nothing was stored. Mend the event.",
            ),
            ("Start a broker: `serve`.", "Start a broker: `serve`."),
        ] {
            assert_eq!(without_field_references(fix), expected);
        }
    }

    #[test]
    fn a_body_that_is_no_problem_document_is_quoted() {
        let text = Problem::read(502, b"<html>Bad gateway</html>").to_string();
        assert_eq!(text, "<html>Bad gateway</html> (status 502)");
    }
}
