//! Custom headers of a push. Their values are credentials: they are stored encrypted, never shown,
//! and sent only to the server for which they were given.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::credential::Credential;
use crate::limit;
use crate::problem::{self, Problem};

const POINTER: &str = "/push/headers";

/// Headers that the broker sets, or that control the connection.
const RESERVED: [&str; 13] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "host",
    "http2-settings",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "user-agent",
];

const RESERVED_PREFIXES: [&str; 6] = [
    "ce-",
    "millrace-",
    "proxy-",
    "webhook-",
    "x-amz-sns-",
    "x-cmq-",
];

/// Header values by name. Names keep their case, but are compared case-insensitively.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Headers(BTreeMap<String, Credential>);

impl Headers {
    /// Whether there is no header.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a value is in its stored form, which only the broker may create.
    #[must_use]
    pub fn has_stored_value(&self) -> bool {
        self.0
            .values()
            .any(|value| matches!(value, Credential::Stored(_)))
    }

    /// Adds a header, replacing any with that name.
    pub fn set(&mut self, name: &str, value: String) {
        self.remove(name);
        self.0.insert(name.to_owned(), Credential::Plain(value));
    }

    /// The names, in order.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Removes a header.
    pub fn remove(&mut self, name: &str) {
        self.0
            .retain(|existing, _| !existing.eq_ignore_ascii_case(name));
    }

    /// Validates names and values. No problem quotes a value.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let count = self.0.len();
        let count_max = limit::PUSH_HEADERS_MAX;
        if count > count_max {
            let detail = format!("must have at most {count_max} headers, got {count}");
            return vec![Problem::new(POINTER, "out_of_range", detail)];
        }

        let mut seen_names = BTreeSet::new();
        self.0
            .iter()
            .filter_map(|(name, value)| header_problem(name, value, &mut seen_names))
            .collect()
    }

    /// Turns the values that a client gave into their stored form, for `server`. Invalid headers
    /// stay as they are, so that their problems can be reported.
    pub(crate) fn seal(&mut self, server: &str, encrypt: impl Fn(&[u8]) -> Option<Vec<u8>>) {
        if !self.problems().is_empty() {
            return;
        }
        for value in self.0.values_mut() {
            value.seal(server, &encrypt);
        }
    }

    /// The names with their values; `None` if one cannot be decrypted or is for another server.
    pub(crate) fn open(
        &self,
        server: &str,
        decrypt: impl Fn(&[u8]) -> Option<Vec<u8>>,
    ) -> Option<Vec<(&str, Vec<u8>)>> {
        let mut opened = Vec::new();
        for (name, value) in &self.0 {
            opened.push((name.as_str(), value.open(server, &decrypt)?));
        }
        Some(opened)
    }

    pub(crate) fn hide(&mut self) {
        for value in self.0.values_mut() {
            *value = Credential::Hidden;
        }
    }

    /// The headers of a request on top of the stored ones: absent headers and hidden values stay as
    /// they were.
    pub(crate) fn merged(given: Option<&Self>, before: Option<&Self>) -> Self {
        let Some(given) = given else {
            return before.cloned().unwrap_or_default();
        };

        let mut merged = given.clone();
        for (name, value) in &mut merged.0 {
            let mut stored = before.into_iter().flat_map(|before| &before.0);
            if *value == Credential::Hidden
                && let Some((_, stored_value)) =
                    stored.find(|(stored_name, _)| stored_name.eq_ignore_ascii_case(name))
            {
                value.clone_from(stored_value);
            }
        }
        merged
    }

    /// The problems of headers that have no value for `server`.
    pub(crate) fn missing_values(&self, server: &str) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (name, value) in &self.0 {
            if value.is_for(server) {
                continue;
            }

            let detail = match value {
                Credential::Stored(_) => {
                    "the stored value is for another scheme, host, port or `ca`, or for another \
                     `reply` or its URL: provide the value again, or remove the header"
                }
                _ => "no value is stored for this header: provide one, or remove the header",
            };
            problems.push(problem_at(name, detail.to_owned()));
        }
        problems
    }

    /// The headers that have a value for `server`, if there are any.
    pub(crate) fn only_for(mut self, server: &str) -> Option<Self> {
        self.0.retain(|_, value| value.is_for(server));
        (!self.is_empty()).then_some(self)
    }
}

/// The first problem of one header. `seen_names` collects the valid names so far, in lowercase.
fn header_problem(
    name: &str,
    value: &Credential,
    seen_names: &mut BTreeSet<String>,
) -> Option<Problem> {
    if !is_name(name) {
        // Not quoted: it may be a whole header line, with its value.
        let detail = format!(
            "a header name must be 1 to {} letters, digits, `-`, `_` or `.`",
            limit::PUSH_HEADER_NAME_BYTES_MAX
        );
        return Some(Problem::new(POINTER, "invalid_value", detail));
    }

    let detail = if is_reserved(name) {
        "this header is reserved for the broker: use another name".to_owned()
    } else if !seen_names.insert(name.to_ascii_lowercase()) {
        "duplicate header: names are case-insensitive".to_owned()
    } else if matches!(value, Credential::Plain(text) if !is_value(text)) {
        format!(
            "must be 1 to {} printable ASCII characters on one line, without a space at \
             either end",
            limit::PUSH_HEADER_VALUE_BYTES_MAX
        )
    } else {
        return None;
    };
    Some(problem_at(name, detail))
}

fn problem_at(name: &str, detail: String) -> Problem {
    Problem::new(problem::child(POINTER, name), "invalid_value", detail)
}

fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=limit::PUSH_HEADER_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

fn is_reserved(name: &str) -> bool {
    // CGI and its successors map `webhook_id` and `webhook-id` to the same variable.
    let name = name.to_ascii_lowercase().replace(['_', '.'], "-");
    RESERVED.contains(&name.as_str())
        || RESERVED_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
}

fn is_value(text: &str) -> bool {
    (1..=limit::PUSH_HEADER_VALUE_BYTES_MAX).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte == b' ' || byte.is_ascii_graphic())
        && text.trim() == text
}

impl<'de> Deserialize<'de> for Headers {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_map(HeadersVisitor)
    }
}

struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Headers;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Headers, A::Error> {
        let mut headers = BTreeMap::new();
        while let Some((name, value)) = map.next_entry::<String, Credential>()? {
            match headers.entry(name) {
                Entry::Vacant(free) => free.insert(value),
                Entry::Occupied(_) => return Err(Error::custom("duplicate header")),
            };
        }
        Ok(Headers(headers))
    }
}

impl PartialSchema for Headers {
    fn schema() -> RefOr<Schema> {
        let value = ObjectBuilder::new()
            .schema_type(SchemaType::from_iter([Type::String, Type::Null]))
            .min_length(Some(1))
            .max_length(Some(limit::PUSH_HEADER_VALUE_BYTES_MAX));
        ObjectBuilder::new()
            .schema_type(Type::Object)
            .max_properties(Some(limit::PUSH_HEADERS_MAX))
            .additional_properties(Some(value))
            .into()
    }
}

impl ToSchema for Headers {}
