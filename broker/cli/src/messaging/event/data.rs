//! Decides whether the data of an event is JSON, text or bytes.
//!
//! JSON and text are sent as UTF-8 without a byte order mark. All else is sent byte for byte.

use anyhow::{Result, bail};
use millrace_trust::text::{self, BOM};
use serde::de::IgnoredAny;

const JSON: &str = "application/json";
const CLOUD_EVENT: &str = "application/cloudevents+json";
const TEXT: &str = "text/plain; charset=utf-8";
const BYTES: &str = "application/octet-stream";

/// The data of an event as it was read.
pub(super) struct Data {
    /// The name of its file or of standard input; `None` for an argument.
    pub(super) source: Option<String>,
    pub(super) bytes: Vec<u8>,
}

impl Data {
    pub(super) fn line(text: &str) -> Self {
        Self {
            source: None,
            bytes: text.into(),
        }
    }

    /// Returns the body for a content type that the user gave. Only JSON is decoded.
    pub(super) fn into_body(self, content_type: &str) -> Vec<u8> {
        let content_type = content_type.to_ascii_lowercase();
        let (media_type, parameters) = content_type.split_once(';').unwrap_or((&content_type, ""));
        let media_type = media_type.trim_end();
        let is_json = media_type.ends_with("/json") || media_type.ends_with("+json");
        let is_utf8 = !parameters.contains("charset") || parameters.contains("utf-8");
        if is_json
            && is_utf8
            && let Ok(json) = self.json()
        {
            return json.into_bytes();
        }
        self.bytes
    }

    /// Detects the content type, and returns it with the body.
    ///
    /// # Errors
    /// When a file or standard input looks like JSON but is invalid. Filters would silently miss
    /// it.
    pub(super) fn guess(self) -> Result<(&'static str, Vec<u8>)> {
        let error = match self.json() {
            Ok(json) if self.has_suffix(".cloudevent.json") => {
                return Ok((CLOUD_EVENT, json.into()));
            }
            Ok(json) => return Ok((JSON, json.into())),
            Err(error) => error,
        };
        if self.source.is_some() && (self.has_suffix(".json") || self.begins_like_json()) {
            bail!(
                "{error}\nTo send it unchanged, set --content-type; to send several CloudEvents, \
                 use --batch-file"
            );
        }
        Ok(match self.text() {
            Some(text) => (TEXT, text.into()),
            None if std::str::from_utf8(&self.bytes).is_ok() => (TEXT, self.bytes),
            None => (BYTES, self.bytes),
        })
    }

    fn name(&self) -> &str {
        self.source.as_deref().unwrap_or("the data")
    }

    fn has_suffix(&self, suffix: &str) -> bool {
        self.name().to_ascii_lowercase().ends_with(suffix)
    }

    fn json(&self) -> Result<String, String> {
        let name = self.name();
        let json = text::decode(&name, &self.bytes)?;
        match serde_json::from_str::<IgnoredAny>(&json) {
            Ok(_) => Ok(json),
            Err(error) => Err(format!(
                "{name} is not JSON: {}",
                crate::input::json_error::explain(&json, &error)
            )),
        }
    }

    /// Returns whether this is text that opens a JSON object, alone or in an array. Binary data,
    /// RTF (`{\rtf`) and templates (`{{`, `{%`) may begin with a brace, too.
    pub(super) fn begins_like_json(&self) -> bool {
        let decoded = text::decode(&"", &self.bytes);
        let is_decoded = decoded.is_ok();
        let text = decoded.unwrap_or_else(|_| String::from_utf8_lossy(&self.bytes).into_owned());
        let text = text.trim_start_matches(BOM).trim_start();
        let object = text.strip_prefix('[').unwrap_or(text).trim_start();
        let opens_object = object.strip_prefix('{').is_some_and(|members| {
            let has_quoted_name = members.trim_start().starts_with('"');
            let is_rtf_or_template = members.starts_with(['\\', '{', '%']);
            has_quoted_name || (is_decoded && text.starts_with('{') && !is_rtf_or_template)
        });
        (opens_object && is_printable(text)) || (!is_decoded && is_wide_object(&self.bytes))
    }

    /// Decodes text that starts with a byte order mark. Binary data can start with the same bytes,
    /// and almost any bytes are valid UTF-16, so the result must also look like text.
    fn text(&self) -> Option<String> {
        if let Ok(text) = std::str::from_utf8(&self.bytes) {
            let text = text.strip_prefix(BOM)?;
            return is_printable(text).then(|| text.to_owned());
        }
        let text = text::decode(&"", &self.bytes).ok()?;
        let ascii = text.chars().filter(char::is_ascii).count();
        let is_mostly_ascii = 2 * ascii > text.chars().count();
        let is_text = is_mostly_ascii || text.ends_with('\n') || self.has_suffix(".txt");
        (is_text && is_printable(&text)).then_some(text)
    }
}

/// Returns whether the bytes are a JSON object in an encoding that the reader refuses: UTF-32, or
/// UTF-16 without a byte order mark. Their ASCII is readable without the zeros.
fn is_wide_object(bytes: &[u8]) -> bool {
    let mut ascii = bytes.to_vec();
    ascii.retain(|byte| *byte != 0 && byte.is_ascii());
    let is_object =
        ascii.starts_with(b"{\"") || ascii.starts_with(b"{\r\n") || ascii.starts_with(b"{\n");
    let is_wide = bytes.iter().take(4).any(|byte| *byte == 0);
    is_object && is_wide && serde_json::from_slice::<IgnoredAny>(&ascii).is_ok()
}

fn is_printable(text: &str) -> bool {
    text.chars()
        .all(|character| !character.is_control() || character.is_ascii_whitespace())
}
