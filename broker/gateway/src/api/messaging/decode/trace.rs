//! Copies the W3C Trace Context headers of a request to its events, as the attributes of the
//! CloudEvents distributed tracing extension.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName};
use millrace_model::event::Attribute;
use millrace_model::{Event, limit};
use serde::de::IgnoredAny;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// The length of a version 00 `traceparent`, in bytes. Later versions may append fields.
const PARENT_BYTES: usize = 55;

/// Maximum number of members in a `tracestate`.
const STATE_MEMBERS_MAX: usize = 32;

/// Maximum length of the key, and of the value, of a `tracestate` member, in bytes.
const STATE_PART_BYTES_MAX: usize = 256;

/// The valid `traceparent` and `tracestate` of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Trace {
    parent: String,
    state: Option<String>,
}

impl Trace {
    /// Parses the trace headers. Returns `None`, even if there is a `tracestate`, when
    /// `traceparent` is missing, repeated or malformed.
    pub(super) fn read(headers: &HeaderMap) -> Option<Self> {
        let mut parents = headers.get_all(TRACEPARENT).iter();
        let (Some(parent), None) = (parents.next(), parents.next()) else {
            return None;
        };
        let parent = parent.to_str().ok().filter(|text| is_traceparent(text))?;
        Some(Self {
            parent: parent.to_owned(),
            state: state(headers),
        })
    }

    /// Adds the trace to an event, unless the event has a `traceparent` or too many extensions.
    pub(super) fn add_to(&self, event: &mut Event) {
        let has_extension = |name: &HeaderName| event.extension(name.as_str()).is_some();
        let attributes = self.attributes().filter(|(name, _)| !has_extension(name));
        let attributes: Vec<_> = attributes.collect();
        let fits = event.extensions.len() + attributes.len() <= limit::EXTENSIONS_MAX;
        if has_extension(&TRACEPARENT) || !fits {
            return;
        }

        let may_collide = |text: &[u8]| {
            let mut names = attributes.iter().map(|(name, _)| name.as_str());
            names.any(|name| may_have_member(text, name))
        };
        // If the original JSON cannot be extended, it is dropped and serialized again later.
        if let Some(text) = event.text.take()
            && !may_collide(&text)
        {
            // The text is a non-empty object, so members can be inserted before its closing brace.
            let mut spliced = text.strip_suffix(b"}").unwrap_or(&text).to_vec();
            for (name, value) in &attributes {
                let value = serde_json::Value::from(value.as_str());
                spliced.extend_from_slice(format!(",\"{name}\":{value}").as_bytes());
            }
            spliced.push(b'}');
            event.text = Some(spliced.into());
        }

        let extensions = attributes
            .into_iter()
            .map(|(name, value)| (name.as_str().to_owned(), Attribute::Text(value.clone())));
        event.extensions.extend(extensions);
    }

    fn attributes(&self) -> impl Iterator<Item = (HeaderName, &String)> {
        let state = self.state.as_ref().map(|state| (TRACESTATE, state));
        [(TRACEPARENT, &self.parent)].into_iter().chain(state)
    }
}

/// Whether `text` is a valid `traceparent` of version 00, or of a later version with the same
/// leading fields.
fn is_traceparent(text: &str) -> bool {
    let bytes = text.as_bytes();
    let Some((fields, suffix)) = bytes.split_at_checked(PARENT_BYTES) else {
        return false;
    };

    let mut parts = fields.split(|byte| *byte == b'-');
    let mut hex = |length| {
        let part = parts.next().unwrap_or_default();
        let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        (part.len() == length && part.iter().all(is_digit)).then_some(part)
    };
    let (Some(version), Some(trace), Some(parent), Some(_)) = (hex(2), hex(32), hex(16), hex(2))
    else {
        return false;
    };

    let is_nonzero = |id: &[u8]| id.iter().any(|digit| *digit != b'0');
    let has_ids = is_nonzero(trace) && is_nonzero(parent);
    let is_valid_version = match suffix {
        [] => version != b"ff",
        [first, ..] => *first == b'-' && version != b"00" && version != b"ff",
    };
    has_ids && is_valid_version && bytes.len() <= limit::ATTRIBUTE_BYTES_MAX
}

/// Joins all `tracestate` headers in order. Returns `None` if any member is malformed, or a limit
/// is exceeded.
fn state(headers: &HeaderMap) -> Option<String> {
    let values = headers
        .get_all(TRACESTATE)
        .iter()
        .map(|value| value.to_str());
    let list = values.collect::<Result<Vec<_>, _>>().ok()?.join(",");
    let members = list
        .split(',')
        .map(|member| member.trim_matches([' ', '\t']));
    let members: Vec<_> = members.filter(|member| !member.is_empty()).collect();

    let is_valid =
        members.len() <= STATE_MEMBERS_MAX && members.iter().all(|member| is_member(member));
    let state = members.join(",");
    let fits = (1..=limit::ATTRIBUTE_BYTES_MAX).contains(&state.len());
    (is_valid && fits).then_some(state)
}

/// Whether `text` is a valid `key=value` member of a `tracestate`.
fn is_member(text: &str) -> bool {
    let Some((key, value)) = text.split_once('=') else {
        return false;
    };
    let is_key =
        |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-' | b'*' | b'/' | b'@');
    let is_value = |byte: u8| matches!(byte, b' '..=b'~') && byte != b'=';
    let has_valid_start =
        key.starts_with(|first: char| first.is_ascii_lowercase() || first.is_ascii_digit());
    let fits = key.len() <= STATE_PART_BYTES_MAX && value.len() <= STATE_PART_BYTES_MAX;
    has_valid_start && fits && key.bytes().all(is_key) && value.bytes().all(is_value)
}

/// Whether the JSON text may have a member of that name, even a null one. If so, the caller must
/// serialize the event again instead of appending the member.
fn may_have_member(text: &[u8], name: &str) -> bool {
    let is_written = text.windows(name.len()).any(|part| part == name.as_bytes());
    // The name may also be spelled with escapes. Few events have any, so parsing is rare.
    is_written || (text.contains(&b'\\') && has_member(text, name))
}

fn has_member(text: &[u8], name: &str) -> bool {
    let members = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(text);
    members.is_ok_and(|members| members.contains_key(name))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    fn read(pairs: &[(HeaderName, &str)]) -> Option<Trace> {
        let value = |text: &str| HeaderValue::from_bytes(text.as_bytes()).expect("a header");
        let mut headers = HeaderMap::new();
        for (name, text) in pairs {
            headers.append(name, value(text));
        }
        Trace::read(&headers)
    }

    #[test]
    fn only_valid_traceparents_are_kept() {
        let zeros = "0".repeat(32);
        for (parent, is_kept) in [
            (format!("00-{TRACE}-00f067aa0ba902b7-01"), true),
            (format!("00-{zeros}-00f067aa0ba902b7-01"), false),
            (format!("00-{TRACE}-0000000000000000-01"), false),
            (format!("00-{TRACE}-00f067aa0ba902b7-01-more"), false),
            (format!("01-{TRACE}-00f067aa0ba902b7-01"), true),
            (
                format!("cc-{TRACE}-00f067aa0ba902b7-01-what-the-future-brings"),
                true,
            ),
            (format!("cc-{TRACE}-00f067aa0ba902b7-01.more"), false),
            (format!("ff-{TRACE}-00f067aa0ba902b7-01"), false),
            (
                format!("00-{}-00f067aa0ba902b7-01", TRACE.to_uppercase()),
                false,
            ),
            (format!("00-{TRACE}-00f067aa0ba902b7-1"), false),
            (format!("00-{TRACE}-00f067aa0ba902b7"), false),
            (String::new(), false),
        ] {
            let trace = read(&[(TRACEPARENT, &parent)]);
            let kept = trace.map(|trace| trace.parent);
            assert_eq!(kept, is_kept.then(|| parent.clone()), "{parent}");
        }
        let parent = format!("00-{TRACE}-00f067aa0ba902b7-01");
        let twice = [(TRACEPARENT, &*parent), (TRACEPARENT, &*parent)];
        assert_eq!(read(&twice), None);
    }

    #[test]
    fn states_are_joined_or_dropped() {
        let parent = format!("00-{TRACE}-00f067aa0ba902b7-01");
        let many = vec!["a=1"; 33].join(",");
        let cases: [(&[&str], Option<&str>); 8] = [
            (&[], None),
            (
                &["rojo=00f067aa0ba902b7,congo=t61rcWkgMzE"],
                Some("rojo=00f067aa0ba902b7,congo=t61rcWkgMzE"),
            ),
            (&["a=1 , ,b=2", "c@d=3;\"x\\"], Some("a=1,b=2,c@d=3;\"x\\")),
            (&["a"], None),
            (&["A=1"], None),
            (&["a=1=2"], None),
            (&[&many], None),
            (&[""], None),
        ];
        for (states, expected) in cases {
            let states = states.iter().map(|state| (TRACESTATE, *state));
            let pairs: Vec<_> = [(TRACEPARENT, &*parent)]
                .into_iter()
                .chain(states)
                .collect();
            let trace = read(&pairs).expect("a trace");
            assert_eq!(trace.state.as_deref(), expected, "{pairs:?}");
        }
        assert_eq!(
            read(&[(TRACESTATE, "a=1")]),
            None,
            "a state alone means nothing"
        );
    }
}
