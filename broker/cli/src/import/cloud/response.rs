//! Decodes the responses and errors of SQS, SNS and TDMQ. The vendors omit empty strings, lists and
//! maps, or send null, so [`text`], [`items`] and [`fields`] treat any other type as empty.

use hyper::StatusCode;
use roxmltree::{Document, Node};
use serde_json::{Value, json};

use crate::output::one_line;

/// Deeper XML elements are ignored. SNS's responses have five levels.
const DEPTH_MAX: usize = 8;

/// The most characters of an error's code or message that are shown.
const SHOWN_MAX: usize = 500;

/// An error response.
#[derive(Debug, thiserror::Error)]
#[error("{code}: {message}")]
pub(super) struct Fault {
    status: StatusCode,
    code: String,
    pub(super) message: String,
}

impl Fault {
    /// Extracts the error from a response, if there is one. TDMQ sends errors with status 200.
    pub(super) fn from_response(status: StatusCode, document: &Value) -> Option<Self> {
        let mut pointers = ["/Response/Error", "/ErrorResponse/Error"].into_iter();
        let error = match pointers.find_map(|pointer| document.pointer(pointer)) {
            // TDMQ and SNS nest the error. The error of SQS is the whole body.
            Some(nested_error) if nested_error.is_object() => nested_error,
            _ if status.is_success() => return None,
            _ => document,
        };

        let field = |names: [&str; 2]| names.iter().find_map(|name| error[name].as_str());
        // SQS prefixes its codes with a namespace, as in `com.amazonaws.sqs#QueueDoesNotExist`.
        let code = field(["Code", "__type"]).and_then(|code| code.rsplit('#').next());
        let message = field(["Message", "message"]).or(status.canonical_reason());
        Some(Self {
            status,
            code: code.map_or_else(|| format!("HTTP {}", status.as_u16()), str::to_owned),
            message: message.unwrap_or_default().to_owned(),
        })
    }

    /// Shortens the error to one line without control characters, and masks `secret`.
    pub(super) fn printable(mut self, secret: Option<&str>) -> Self {
        if let Some(secret) = secret {
            self.message = self.message.replace(secret, "****");
        }
        for part in [&mut self.code, &mut self.message] {
            *part = one_line(&part.chars().take(SHOWN_MAX).collect::<String>());
        }
        self
    }

    /// Whether the request was throttled, or met a server error.
    pub(super) fn is_transient(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..=504)
            || self.code_contains(&["Throttl", "RequestLimitExceeded", "TryLater"])
            || self.code_contains(&["InternalError", "ServiceUnavailable"])
    }

    pub(super) fn is_missing(&self) -> bool {
        self.code == "NotFound"
            || self.code_contains(&["QueueDoesNotExist", "NonExistentQueue", "ResourceNotFound"])
    }

    /// Whether valid credentials lack a permission.
    pub(super) fn is_denied(&self) -> bool {
        self.code_contains(&[
            "AccessDenied",
            "AuthorizationError",
            "UnauthorizedOperation",
        ])
    }

    fn code_contains(&self, parts: &[&str]) -> bool {
        parts.iter().any(|part| self.code.contains(part))
    }
}

/// Parses a JSON or XML body. Returns null if it is neither.
pub(super) fn parse(body: &[u8]) -> Value {
    let xml = || {
        let document = Document::parse(str::from_utf8(body).ok()?.trim_start()).ok()?;
        Some(from_xml(document.root(), DEPTH_MAX))
    };
    let json = serde_json::from_slice(body).ok();
    json.or_else(xml).unwrap_or_default()
}

/// Converts XML of the query protocol, in which `member` elements form a list and `entry` elements
/// a map.
fn from_xml(node: Node<'_, '_>, levels_left: usize) -> Value {
    let first_child = match node.first_element_child() {
        Some(child) if levels_left > 0 => child,
        _ => return json!(node.text().unwrap_or_default()),
    };
    let children = node.children().filter(Node::is_element);
    let children =
        children.map(|child| (child.tag_name().name(), from_xml(child, levels_left - 1)));
    match first_child.tag_name().name() {
        "member" => children.map(|(_, item)| item).collect(),
        "entry" => children
            .map(|(_, entry)| (text(&entry["key"]).to_owned(), entry["value"].clone()))
            .collect(),
        _ => children.collect(),
    }
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn fields(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let fields = value.as_object().into_iter().flatten();
    fields.map(|(name, value)| (name.as_str(), value))
}
