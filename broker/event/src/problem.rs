//! Validation errors in documents that clients send.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::limit::QUOTED_BYTES_MAX;

/// Marks where text was left out.
const ELLIPSIS: &str = "…";

/// A validation error: one item of `errors[]` in `application/problem+json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// JSON Pointer (RFC 6901) into the document; empty for the whole document.
    pub pointer: String,
    /// Stable code in snake_case.
    pub code: String,
    /// Human-readable description of the error and how to fix it.
    pub detail: String,
}

impl Problem {
    /// A problem at `pointer`. Long texts are shortened with [`excerpt`].
    pub fn new(pointer: impl Into<String>, code: &str, detail: impl Into<String>) -> Self {
        Self {
            pointer: excerpt(pointer.into()),
            code: code.to_owned(),
            detail: excerpt(detail.into()),
        }
    }
}

/// A problem for each `(pointer, value, least, most)` whose value is outside its range.
pub fn out_of_range<'a>(
    checks: impl IntoIterator<Item = (&'a str, u64, u64, u64)>,
) -> impl Iterator<Item = Problem> {
    let checks = checks.into_iter();
    let wrong = checks.filter(|(_, value, least, most)| value < least || value > most);
    wrong.map(|(pointer, value, least, most)| {
        let detail = format!("must be {least} to {most}, got {value}");
        Problem::new(pointer, "out_of_range", detail)
    })
}

/// Shortens text that may quote input to [`QUOTED_BYTES_MAX`]. The middle is left out, since the
/// cause of an error often follows the quote.
pub fn excerpt(text: impl AsRef<str> + Into<String>) -> String {
    let whole = text.as_ref();
    if whole.len() <= QUOTED_BYTES_MAX {
        return text.into();
    }
    let kept = (QUOTED_BYTES_MAX - ELLIPSIS.len()) / 2;
    let head = &whole[..whole.floor_char_boundary(kept)];
    let tail = &whole[whole.ceil_char_boundary(whole.len() - kept)..];
    [head, ELLIPSIS, tail].concat()
}

/// The JSON Pointer of a member or an item below `pointer`, for an error. It is shortened with
/// [`excerpt`], so a long name is not copied for each of its children.
#[must_use]
pub fn child(pointer: &str, segment: &str) -> String {
    let segment = &segment[..segment.floor_char_boundary(2 * QUOTED_BYTES_MAX)];
    let mut child = String::with_capacity(pointer.len() + segment.len() + 1);
    child.push_str(pointer);
    child.push('/');
    for character in segment.chars() {
        match character {
            '~' => child.push_str("~0"),
            '/' => child.push_str("~1"),
            other => child.push(other),
        }
    }
    excerpt(child)
}

/// Problems of a part of a document, as problems of the document: the part stands at `pointer`.
#[must_use]
pub fn below(pointer: &str, mut problems: Vec<Problem>) -> Vec<Problem> {
    for problem in &mut problems {
        problem.pointer.insert_str(0, pointer);
    }
    problems
}
