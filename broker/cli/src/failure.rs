//! What can go wrong in a command, and how the user is told: a sentence, a code, and what to do.

use std::process::ExitCode;

use serde::Deserialize;

use crate::output;

/// A command that was called wrongly: exit code 2.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Usage(String);

impl Usage {
    /// The sentence says what is wrong and, where it is not plain, what would be right.
    pub fn new(sentence: impl Into<String>) -> Self {
        Self(sentence.into())
    }
}

/// A command that ran to its end, with a result that counts as a failure: it has its own exit code.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{sentence}")]
pub struct Judged {
    code: u8,
    sentence: String,
}

impl Judged {
    /// The command's help names the code.
    pub fn new(code: u8, sentence: String) -> Self {
        Self { code, sentence }
    }
}

/// The broker said no: a problem document (RFC 9457) as the contract describes it. Exit code 1.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Problem {
    /// HTTP status.
    pub status: u16,
    /// Stable code in snake_case.
    pub code: String,
    /// What is wrong, for people.
    pub detail: String,
    /// Which part of the request, when it is one part.
    pub pointer: Option<String>,
    /// Each single cause, when there are several.
    pub errors: Vec<Cause>,
    /// Advice for the user that depends on the command, and not only on the error code.
    #[serde(skip)]
    pub advice: Option<&'static str>,
}

/// One of several causes of a problem.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Cause {
    /// What is wrong, for people.
    pub detail: String,
    /// Which part of the request.
    pub pointer: Option<String>,
}

impl Problem {
    /// A problem that a command found by itself, without a broker.
    pub fn found(code: &str, detail: impl Into<String>) -> Self {
        Self {
            code: code.to_owned(),
            detail: detail.into(),
            ..Self::default()
        }
    }

    /// Reads a problem from an answer's body. Any other body, such as a proxy's error page, is
    /// quoted instead.
    pub fn read(status: u16, body: &[u8]) -> Self {
        let mut problem: Self = serde_json::from_slice(body).unwrap_or_default();
        problem.status = status;
        if problem.detail.is_empty() {
            let quoted: String = String::from_utf8_lossy(body)
                .chars()
                .take(QUOTED_CHARS_MAX)
                .collect();
            problem.detail = if quoted.is_empty() {
                "the server gave no reason".to_owned()
            } else {
                quoted
            };
        }
        problem
    }
}

/// How much of a foreign answer is worth showing.
const QUOTED_CHARS_MAX: usize = 300;

impl std::error::Error for Problem {}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Details quote users' text, whose lines must not pass for messages of their own.
        let indented = |text: &str| text.replace('\n', "\n  ");
        write!(f, "{}", indented(&self.detail))?;
        match (self.code.as_str(), self.status) {
            ("", status) => write!(f, " (status {status})")?,
            // No answer of a broker: the command itself found it.
            (code, 0) => write!(f, " ({code})")?,
            (code, status) => write!(f, " ({code}, status {status})")?,
        }
        if let Some(pointer) = &self.pointer {
            write!(f, "\n  at {}", output::one_line(pointer))?;
        }
        for cause in self.errors.iter().filter(|it| it.detail != self.detail) {
            let pointer = output::one_line(cause.pointer.as_deref().unwrap_or(""));
            write!(f, "\n  {pointer}: {}", indented(&cause.detail))?;
        }
        match self.advice {
            Some(advice) => write!(f, "\n  {advice}"),
            None => Ok(()),
        }
    }
}

/// Adds `advice` to the error if it is a problem with this `code`.
pub(crate) fn advised(error: anyhow::Error, code: &str, advice: &'static str) -> anyhow::Error {
    match error.downcast::<Problem>() {
        Ok(mut problem) => {
            problem.advice = Some(advice).filter(|_| problem.code == code);
            problem.into()
        }
        Err(other) => other,
    }
}

/// Prints the error on standard error, and returns the exit code: 2 for wrong usage, the code of a
/// `Judged`, else 1. `fix` gives the advice for an error code of the broker.
pub fn report(error: &anyhow::Error, fix: fn(&str) -> Option<&'static str>) -> ExitCode {
    if is_closed_pipe(error) {
        return ExitCode::SUCCESS;
    }
    // Resource commands parse their arguments only when they run.
    if let Some(usage) = error.downcast_ref::<clap::Error>() {
        output::tell(usage.to_string().trim_end());
        return ExitCode::from(2);
    }
    output::tell(&format!("millrace: {error:#}"));
    let problem = error.downcast_ref::<Problem>();
    let problem = problem.filter(|problem| problem.advice.is_none());
    if let Some(fix) = problem.and_then(|problem| fix(&problem.code)) {
        let advice = advice(fix);
        if !advice.is_empty() {
            output::tell(&output::wrapped(&advice, "  "));
        }
    }
    let verdict = error.downcast_ref::<Judged>().map(|judged| judged.code);
    ExitCode::from(verdict.unwrap_or(if error.is::<Usage>() { 2 } else { 1 }))
}

/// The advice for an error code, without the clauses that refer to fields of the JSON answer: the
/// command has already printed those fields.
fn advice(fix: &str) -> String {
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

/// Tells the user something beside the result, on standard error.
pub fn note(sentence: &str) {
    output::tell(&format!("note: {}", sentence.replace('\n', "\n  ")));
}

/// Prints a warning about the effect of a command that has succeeded.
pub(crate) fn warn(sentence: &str) {
    output::tell(&format!("warning: {sentence}"));
}

/// Whether the broker is too old for a field of the request.
pub(crate) fn is_unknown(error: &anyhow::Error, pointer: &str) -> bool {
    let problem = error.downcast_ref::<Problem>();
    problem.is_some_and(|it| it.code == "unknown_field" && it.pointer.as_deref() == Some(pointer))
}

/// Whether the broker refused a request with this code.
pub(crate) fn is(error: &anyhow::Error, code: &str) -> bool {
    self::code(error) == code
}

/// The error code of a refused request; empty for other errors.
pub(crate) fn code(error: &anyhow::Error) -> &str {
    let problem = error.downcast_ref::<Problem>();
    problem.map_or("", |problem| &problem.code)
}

/// Whether the same request may succeed in a moment: the broker is away, or has too much to do.
pub(crate) fn may_pass(error: &anyhow::Error) -> bool {
    match error.downcast_ref::<Problem>() {
        Some(problem) => matches!(problem.status, 429 | 503 | 504),
        None => !error.is::<Usage>() && !error.is::<Judged>() && !is_closed_pipe(error),
    }
}

/// Whether the reader of our output went away, as in `millrace … | head`. That is no failure.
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
    fn an_advice_names_no_field_that_the_command_has_shown() {
        for (fix, said) in [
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
            assert_eq!(advice(fix), said);
        }
    }

    #[test]
    fn a_foreign_answer_is_quoted() {
        let text = Problem::read(502, b"<html>Bad gateway</html>").to_string();
        assert_eq!(text, "<html>Bad gateway</html> (status 502)");
    }
}
