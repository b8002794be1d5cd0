//! Reads and checks the JSON lines in which a lookup is uploaded.
//!
//! The lines may hold secrets, so no error quotes them.

use std::borrow::Cow;
use std::ops::Range;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::order::KeyOrder;
use crate::depth;
use crate::exact::lossless;
use crate::limit;

/// Why JSON lines are not a lookup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRows {
    /// There is no row.
    #[error("the lookup has no rows")]
    Empty,
    /// The line with this number, counted from 1, is invalid.
    #[error("line {0}: {1}")]
    Line(u32, String),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<'t> {
    #[serde(borrow)]
    key: Cow<'t, str>,
    #[serde(borrow)]
    value: &'t RawValue,
}

/// Where a row is in [`SortedRows::text`]. A table can have millions, so this is small.
struct RowSpan {
    key_start: u32,
    value_start: u32,
    end: u32,
    line_number: u32,
}

impl RowSpan {
    fn key(&self) -> Range<usize> {
        self.key_start as usize..self.value_start as usize
    }

    fn value(&self) -> Range<usize> {
        self.value_start as usize..self.end as usize
    }
}

/// Valid rows with distinct keys.
pub(super) struct SortedRows {
    pub(super) order: KeyOrder,
    /// The keys and values, as they were read.
    text: Vec<u8>,
    spans: Vec<RowSpan>,
}

impl SortedRows {
    /// Reads at most [`limit::LOOKUP_BYTES_MAX`] bytes of lines.
    pub(super) fn read(lines: &[u8], is_secret: bool) -> Result<Self, InvalidRows> {
        let lines = lines.strip_prefix(b"\xef\xbb\xbf").unwrap_or(lines);
        let mut text = Vec::new();
        let mut spans = Vec::new();

        for (line, line_number) in lines.split(|byte| *byte == b'\n').zip(1..) {
            let line = line.trim_ascii();
            if line.is_empty() {
                continue;
            }
            let (key, value) =
                read_line(line, is_secret).map_err(|why| InvalidRows::Line(line_number, why))?;

            let key_start = offset(&text);
            text.extend_from_slice(key.as_bytes());
            let value_start = offset(&text);
            text.extend_from_slice(value.as_bytes());
            spans.push(RowSpan {
                key_start,
                value_start,
                end: offset(&text),
                line_number,
            });
        }
        if spans.is_empty() {
            return Err(InvalidRows::Empty);
        }

        // The sort is stable, so a repeated key follows its first line.
        let order = KeyOrder::of(spans.iter().map(|span| &text[span.key()]));
        spans.sort_by(|left, right| order.compare(&text[left.key()], &text[right.key()]));
        for pair in spans.windows(2) {
            if text[pair[0].key()] == text[pair[1].key()] {
                let why = format!("it repeats the key of line {}", pair[0].line_number);
                return Err(InvalidRows::Line(pair[1].line_number, why));
            }
        }
        Ok(Self { order, text, spans })
    }

    /// Each key with its value, in order.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        self.spans
            .iter()
            .map(|span| (&self.text[span.key()], &self.text[span.value()]))
    }
}

/// The position at which the next bytes of `buffer` will start.
pub(super) fn offset(buffer: &[u8]) -> u32 {
    u32::try_from(buffer.len()).expect("the size of a lookup is limited")
}

/// Returns the key and the value to store: compact JSON, or the text of a secret.
fn read_line(line: &[u8], is_secret: bool) -> Result<(Cow<'_, str>, String), String> {
    let Line { key, value } = match serde_json::from_slice::<Line<'_>>(line) {
        // serde would also take an array of two items.
        Ok(parsed) if line.starts_with(b"{") => parsed,
        _ => {
            let detail = r#"must be one JSON object in UTF-8: {"key": "TEXT", "value": …}"#;
            return Err(detail.to_owned());
        }
    };

    let key_max = limit::LOOKUP_KEY_BYTES_MAX;
    if !(1..=key_max).contains(&key.len()) {
        return Err(format!("a key must have 1 to {key_max} bytes"));
    }

    let value = if is_secret {
        read_secret(value)?
    } else {
        read_json(value)?
    };
    let value_max = limit::LOOKUP_VALUE_BYTES_MAX;
    if value.len() > value_max {
        return Err(format!("a value must have at most {value_max} bytes"));
    }
    Ok((key, value))
}

fn read_secret(value: &RawValue) -> Result<String, String> {
    match serde_json::from_str::<String>(value.get()) {
        Ok(secret) if !secret.is_empty() => Ok(secret),
        _ => Err("a secret must be a string that is not empty".to_owned()),
    }
}

fn read_json(value: &RawValue) -> Result<String, String> {
    let depth_max = limit::LOOKUP_VALUE_DEPTH_MAX;
    if depth::is_deeper(value.get().as_bytes(), depth_max) {
        return Err(format!("a value must have at most {depth_max} levels"));
    }
    Ok(lossless::compact(value.get()))
}
