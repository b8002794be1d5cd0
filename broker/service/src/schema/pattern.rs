//! The cost of the regular expressions of a schema, estimated without compiling them.

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, ValidationError, Validator};
use jsonschema_regex::Search;
use regex_syntax::hir::{Class, Hir, HirKind};
use regex_syntax::utf8::Utf8Sequences;
use serde_json::{Value, json};

/// Largest compiled pattern, in bytes: the default of the regex crate is ten times as much.
const COMPILED_BYTES_MAX: usize = 1024 * 1024;

/// Most steps back of one pattern on one string, in a pattern with look-around or back-references.
/// Past them the data breaks the schema: a worst case takes about a millisecond.
pub(super) const BACKTRACKS_MAX: usize = 10_000;

/// A match that backtracks more often than this is charged as if it reached [`BACKTRACKS_MAX`].
const PROBE_BACKTRACKS_MAX: usize = 256;

/// Memory of an automaton without states, and of each byte range in its states.
const BASE_BYTES: usize = 8 * 1024;
const RANGE_BYTES: usize = 96;

/// How much of a pattern an error quotes, in characters.
const QUOTED_CHARS_MAX: usize = 24;

const LOOK_AROUNDS: [&str; 4] = ["(?=", "(?!", "(?<=", "(?<!"];

/// Builds a validator whose patterns backtrack at most so often.
pub(super) fn validator(
    schema: &Value,
    backtracks: usize,
) -> Result<Validator, ValidationError<'static>> {
    let patterns = PatternOptions::fancy_regex()
        .backtrack_limit(backtracks)
        .size_limit(COMPILED_BYTES_MAX);
    let options = jsonschema::options().offline();
    options.with_pattern_options(patterns).build(schema)
}

/// The error itself, or the one that it wraps for the name of a member.
pub(super) fn cause<'e, 'v>(error: &'e ValidationError<'v>) -> &'e ValidationError<'v> {
    match error.kind() {
        ValidationErrorKind::PropertyNames { error } => error,
        _ => error,
    }
}

/// Names the construct that keeps a pattern from compiling, if `error` is about a pattern.
pub(super) fn explain(error: &ValidationError<'_>) -> Option<String> {
    let error = cause(error);
    let is_pattern =
        matches!(error.kind(), ValidationErrorKind::Format { format } if format == "regex");
    if !is_pattern {
        return None;
    }

    // Parse the pattern again, to find the position of the error.
    let source = error.instance().as_str()?;
    let regex = match jsonschema_regex::to_rust_regex(source) {
        Ok(translated) => without_backtracking(&translated),
        Err(()) => source.to_owned(),
    };
    let (span, reason) = match regex_syntax::parse(&regex) {
        Err(regex_syntax::Error::Parse(error)) => (*error.span(), error.kind().to_string()),
        Err(regex_syntax::Error::Translate(error)) => (*error.span(), error.kind().to_string()),
        _ => {
            return Some(format!(
                "a pattern is not ECMA-262, has a look-behind of variable length or a \
                 back-reference without a group, or compiles to more than {COMPILED_BYTES_MAX} bytes"
            ));
        }
    };

    // The span of a bad code point leaves out the `\u` in front of it.
    let before = &regex[..span.start.offset];
    let start = before.strip_suffix(r"\u").unwrap_or(before).len();
    let construct: String = regex[start..].chars().take(QUOTED_CHARS_MAX).collect();
    Some(format!(
        "a pattern cannot be compiled at `{construct}`: {reason}"
    ))
}

/// The cost of one pattern.
#[derive(Debug, Default)]
pub(super) struct Pattern {
    /// Memory of the compiled pattern, in bytes.
    pub(super) memory: usize,
    /// Characters and classes with all repetitions written out. At worst, each is tried on each
    /// byte of a text.
    positions: usize,
    backtracks: bool,
    /// The same pattern with a low limit of backtracking, which finds the expensive texts.
    probe: Option<Validator>,
}

impl Pattern {
    /// Estimates the cost. A malformed pattern has none: compiling the schema reports it.
    pub(super) fn estimate(source: &str) -> Self {
        let Ok(translated) = jsonschema_regex::to_rust_regex(source) else {
            return Self::default();
        };

        let search = jsonschema_regex::search_form(source, &translated);
        let regex = match &search {
            // The validator only counts characters.
            Some(Search::RepeatedClass(_)) => ".",
            Some(Search::Collapsed(regex)) => regex.as_str(),
            None => &translated,
        };

        if let Ok(hir) = regex_syntax::parse(regex) {
            let PatternSize { positions, ranges } = size(&hir);
            return Self {
                memory: ranges
                    .saturating_mul(RANGE_BYTES)
                    .saturating_add(BASE_BYTES),
                positions,
                ..Self::default()
            };
        }

        // The engine compiles the parts between look-arounds and back-references one by one.
        let parts = 1 + regex.matches(['(', '\\']).count();
        let PatternSize { positions, ranges } =
            match regex_syntax::parse(&without_backtracking(regex)) {
                Ok(hir) => size(&hir),
                Err(_) => PatternSize::new(regex.len(), parts * COMPILED_BYTES_MAX / RANGE_BYTES),
            };
        let memory = ranges.saturating_mul(RANGE_BYTES);
        Self {
            // The probe is a second copy.
            memory: memory.saturating_add(parts * BASE_BYTES).saturating_mul(2),
            positions,
            backtracks: true,
            probe: None,
        }
    }

    /// Prepares [`Pattern::looks`], once the schema is known to compile.
    pub(super) fn prepare(&mut self, source: &str) {
        if self.backtracks {
            self.probe = validator(&json!({ "pattern": source }), PROBE_BACKTRACKS_MAX).ok();
        }
    }

    /// The bytes of a plain schema that take as long for each byte of data. `None` if no such
    /// bound is useful.
    pub(super) fn weight(&self) -> Option<usize> {
        (!self.backtracks).then(|| self.positions.saturating_mul(8))
    }

    /// The looks that matching `text` counts as.
    pub(super) fn looks(&self, text: &str) -> usize {
        let bytes = text.len();
        let linear = 1 + bytes.saturating_mul(2 + self.positions.min(bytes)) / 32;
        let Some(probe) = &self.probe else {
            return linear;
        };

        let is_cut_off = probe.validate(&Value::from(text)).is_err_and(|error| {
            matches!(
                error.kind(),
                ValidationErrorKind::BacktrackLimitExceeded { .. }
            )
        });
        let backtracks = if is_cut_off {
            BACKTRACKS_MAX
        } else {
            PROBE_BACKTRACKS_MAX.min(bytes.saturating_mul(bytes))
        };
        // After each step back, the rest of the text may be read again.
        linear.saturating_add(backtracks / 4 + backtracks.saturating_mul(bytes) / 1_024)
    }
}

/// The pattern with plain groups for look-arounds, and literals for back-references.
fn without_backtracking(regex: &str) -> String {
    let mut plain = String::with_capacity(regex.len());
    let mut rest = regex;
    while let Some(first) = rest.chars().next() {
        if let Some(after) = LOOK_AROUNDS
            .iter()
            .find_map(|opening| rest.strip_prefix(opening))
        {
            plain.push_str("(?:");
            rest = after;
            continue;
        }

        let mut characters = rest[first.len_utf8()..].chars();
        let escaped = if first == '\\' {
            characters.next()
        } else {
            None
        };
        match escaped {
            Some('1'..='9' | 'k') => plain.push('x'),
            _ => plain.extend([first].into_iter().chain(escaped)),
        }
        rest = characters.as_str();
    }
    plain
}

/// The positions of a pattern, and the byte ranges of its automaton.
#[derive(Clone, Copy)]
struct PatternSize {
    positions: usize,
    ranges: usize,
}

impl PatternSize {
    fn new(positions: usize, ranges: usize) -> Self {
        Self { positions, ranges }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            positions: self.positions.saturating_add(other.positions),
            ranges: self.ranges.saturating_add(other.ranges),
        }
    }
}

fn size(hir: &Hir) -> PatternSize {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => PatternSize::new(0, 1),
        HirKind::Literal(literal) => PatternSize::new(1, literal.0.len()),
        HirKind::Class(Class::Bytes(class)) => PatternSize::new(1, class.ranges().len()),
        HirKind::Class(Class::Unicode(class)) => {
            let ranges = class.ranges().iter();
            let sequences = ranges.flat_map(|range| Utf8Sequences::new(range.start(), range.end()));

            // In a large class, such as all letters, most sequences share their states.
            let ranges: usize = sequences.map(|sequence| sequence.len()).sum();
            PatternSize::new(1, ranges.min(32 + ranges / 4))
        }
        HirKind::Capture(capture) => size(&capture.sub),
        HirKind::Repetition(repetition) => {
            let times = repetition.max.unwrap_or(repetition.min).max(1) as usize;
            let PatternSize { positions, ranges } = size(&repetition.sub);
            PatternSize::new(
                positions.saturating_mul(times),
                ranges.saturating_mul(times),
            )
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => parts
            .iter()
            .map(size)
            .fold(PatternSize::new(0, 0), PatternSize::plus),
    }
}
