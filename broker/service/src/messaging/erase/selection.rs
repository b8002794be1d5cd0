//! Decides whether an erasure selects an event, or the event only mentions a text.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use data_encoding::BASE64;
use memchr::memmem::Finder;
use millrace_model::Timestamp;
use millrace_model::messaging::erasure::{ErasureRequest, LeftReason};

use crate::messaging::search::Matcher;
use crate::{Search, ServiceError};

static BINARY_DATA: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(r#""data_base64":"#));
static ID: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(r#"id":"#));

pub(super) struct Selection {
    matcher: Matcher,
    /// Set in place of a filter.
    sequences: Option<BTreeSet<u64>>,
    pub(super) times: Range<Timestamp>,
    pub(super) mentions: Mentions,
}

/// What an erasure finds in the content of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Nothing,
    Selected,
    Left(LeftReason),
}

impl Selection {
    pub(super) fn new(request: &ErasureRequest) -> Result<Self, ServiceError> {
        let times =
            request.from_time.unwrap_or_default()..request.to_time.unwrap_or(Timestamp::MAX);
        if times.is_empty() {
            let detail = "must be after `from_time`";
            return Err(ServiceError::problem("/to_time", "invalid_value", detail));
        }

        // The error of a search may quote the filter.
        let search = Search {
            filter: request.filter.clone(),
            ..Search::default()
        };
        let matcher = Matcher::new(&search).map_err(|_| {
            let detail = "the filter is invalid; a search with the same filter says why";
            ServiceError::problem("/filter", "invalid_filter", detail)
        })?;

        let mentions = Mentions::new(&request.mentions);
        let reference = request.reference.as_deref().unwrap_or_default();
        if mentions.are_in(reference.as_bytes()) {
            let detail = "the audit log keeps the reference, so it must not have a selected text";
            return Err(ServiceError::problem("/reference", "invalid_value", detail));
        }

        let sequences = request.sequences.as_ref();
        Ok(Self {
            matcher,
            sequences: sequences.map(|sequences| sequences.iter().copied().collect()),
            times,
            mentions,
        })
    }

    pub(super) fn is_by_sequence(&self) -> bool {
        self.sequences.is_some()
    }

    /// Returns the first sequence from `from` on that can be selected.
    pub(super) fn next_sequence(&self, from: u64) -> Option<u64> {
        match &self.sequences {
            Some(sequences) => sequences.range(from..).next().copied(),
            None => Some(from),
        }
    }

    pub(super) fn examine(&mut self, sequence: u64, event: &Bytes) -> Finding {
        let undecided_before = self.matcher.undecided;
        let is_selected = match &self.sequences {
            Some(sequences) => sequences.contains(&sequence),
            None => self.matcher.matches(event),
        };

        if is_selected {
            Finding::Selected
        } else if self.matcher.undecided > undecided_before {
            Finding::Left(LeftReason::Undecided)
        } else if self.mentions.are_in(event) {
            Finding::Left(LeftReason::Mention)
        } else {
            Finding::Nothing
        }
    }
}

/// The texts to look for, each as it is and as JSON writers escape it.
pub(super) struct Mentions(Vec<Finder<'static>>);

impl Mentions {
    fn new(texts: &[String]) -> Self {
        let mut forms = BTreeSet::new();
        for text in texts {
            let quoted = serde_json::Value::from(text.as_str()).to_string();
            let escaped = &quoted[1..quoted.len() - 1];
            forms.extend([
                text.clone(),
                escaped.to_owned(),
                escaped.replace('/', "\\/"),
                to_ascii(escaped),
            ]);
        }

        let finders = forms.iter().map(|form| Finder::new(form).into_owned());
        Self(finders.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a text, or the binary data of the event that it is, has any of them.
    pub(super) fn are_in(&self, text: &[u8]) -> bool {
        if self.is_empty() {
            return false;
        }

        let encoded = values_after(&BINARY_DATA, text, b"\"");
        let mut binaries = encoded.filter_map(|value| BASE64.decode(value).ok());
        self.are_in_bytes(text) || binaries.any(|data| self.are_in_bytes(&data))
    }

    fn are_in_bytes(&self, data: &[u8]) -> bool {
        self.0.iter().any(|finder| {
            let mut starts = finder.find_iter(data);
            starts.any(|start| stands_alone(data, start..start + finder.needle().len()))
        })
    }
}

/// Whether JSON has one of `ids` in a member such as `id` or `originalid`. That is how the state and
/// the outputs of a window refer to their events. The id of a piece has a suffix after `#`.
pub(super) fn refers_to(ids: &BTreeSet<String>, json: &[u8]) -> bool {
    if ids.is_empty() {
        return false;
    }
    let values = values_after(&ID, json, b"\"").chain(values_after(&ID, json, b"\"#"));
    values
        .filter_map(|value| std::str::from_utf8(value).ok())
        .any(|id| ids.contains(id))
}

/// Returns what follows each match of `prefix`, up to the first of the bytes `ends`.
fn values_after<'a>(
    prefix: &'a Finder<'static>,
    json: &'a [u8],
    ends: &'a [u8],
) -> impl Iterator<Item = &'a [u8]> {
    prefix.find_iter(json).filter_map(move |start| {
        let rest = json[start + prefix.needle().len()..].trim_ascii_start();
        let value = rest.strip_prefix(b"\"")?;
        value.split(|byte| ends.contains(byte)).next()
    })
}

/// Escapes all characters outside of ASCII, as Python's JSON does by default.
fn to_ascii(text: &str) -> String {
    let mut ascii = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(byte.into()),
            _ => write!(ascii, "\\u{unit:04x}").expect("a string takes every write"),
        }
    }
    ascii
}

/// Whether a match is no part of a longer word or number, as `customer-35` is of `customer-350`.
fn stands_alone(data: &[u8], found: Range<usize>) -> bool {
    let before = &data[..found.start];
    let after = &data[found.end..];
    let joins = |own: u8, other: Option<&u8>| {
        own.is_ascii_alphanumeric() && other.is_some_and(u8::is_ascii_alphanumeric)
    };

    let follows_escape = matches!(
        before,
        [.., b'\\', _] | [.., b'\\', b'u', _, _, _, _] | [.., b'%', _, _]
    );
    let continues_word = joins(data[found.start], before.last()) && !follows_escape;
    !continues_word && !joins(data[found.end - 1], after.first())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mentions(text: &str, data: &str) -> bool {
        Mentions::new(&[text.to_owned()]).are_in(data.as_bytes())
    }

    #[test]
    fn a_mention_for_an_erasure_is_a_whole_word() {
        assert!(mentions("customer-35", r#"{"id":"customer-35-2"}"#));
        assert!(mentions("customer-35", "customer-350 and customer-35"));
        assert!(!mentions("customer-35", r#"{"id":"customer-350"}"#));
        assert!(!mentions("ann@example.com", "joann@example.com"));
        assert!(mentions("ann@example.com", r"To:\nann@example.com"));
        assert!(mentions("ann@example.com", r"\u003cann@example.com\u003e"));
    }

    #[test]
    fn a_mention_for_an_erasure_is_found_in_binary_data() {
        let data = BASE64.encode(b"\x00 ann@example.com \xff");
        assert!(mentions(
            "ann@example.com",
            &format!(r#"{{"data_base64": "{data}"}}"#)
        ));
        assert!(!mentions(
            "bob@example.com",
            &format!(r#"{{"data_base64": "{data}"}}"#)
        ));
    }

    #[test]
    fn a_mention_for_an_erasure_is_found_in_escaped_json() {
        assert!(mentions("Zoë", r#"{"name":"Zo\u00eb"}"#));
        assert!(mentions("users/7", r#"{"path":"users\/7"}"#));
        assert!(mentions(r#"Ann "A" Lee"#, r#"{"name":"Ann \"A\" Lee"}"#));
    }
}
