//! Builds request paths and queries, and percent-encodes their parts.

use std::fmt::Write as _;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything but RFC 3986's unreserved characters.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// A path with its query.
#[derive(Debug, Clone)]
pub struct Endpoint(String);

impl Endpoint {
    /// Builds a path from segments. A slash in a name is encoded, so the name cannot select another
    /// route.
    pub fn of<const N: usize>(segments: [&str; N]) -> Self {
        let mut path = String::new();
        for segment in segments {
            let _ = write!(path, "/{}", utf8_percent_encode(segment, ENCODED));
        }
        Self(path)
    }

    /// Appends a segment.
    pub fn then(mut self, segment: &str) -> Self {
        debug_assert!(!self.0.contains('?'), "segments come before the query");
        let _ = write!(self.0, "/{}", utf8_percent_encode(segment, ENCODED));
        self
    }

    /// Appends a query parameter, unless `value` is `None`.
    pub fn query(mut self, name: &str, value: Option<impl ToString>) -> Self {
        if let Some(value) = value {
            let sign = if self.0.contains('?') { '&' } else { '?' };
            let _ = write!(
                self.0,
                "{sign}{name}={}",
                utf8_percent_encode(&value.to_string(), ENCODED)
            );
        }
        self
    }

    /// Returns the path and query for the request line.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_and_parameters_are_encoded() {
        let endpoint = Endpoint::of(["v1", "topics", "a/b?c"])
            .then("messages")
            .query("after", Some("x&y"))
            .query("limit", Some(5));
        assert_eq!(
            endpoint.as_str(),
            "/v1/topics/a%2Fb%3Fc/messages?after=x%26y&limit=5"
        );
        assert_eq!(
            Endpoint::of(["v1"]).query("prefix", None::<&str>).as_str(),
            "/v1"
        );
    }
}
