//! Writes values as compact JSON.

use std::fmt::{self, Write};

use super::number::Number;
use super::scan::{self, LEVELS_MAX, Layout};
use super::text::Text;
use super::tree::{Error, Value};

/// Bytes of a value that an error message shows.
const EXCERPT_BYTES: usize = 60;

/// Room for most outputs, in bytes. It saves the buffer from growing.
const DATA_BYTES_USUAL: usize = 2048;

/// The limit that a value exceeds.
pub(crate) enum Overflow {
    Bytes,
    Levels,
}

struct Writer {
    out: String,
    bytes_max: usize,
    levels_max: usize,
    /// Whether unchanged arrays and objects are copied from their JSON, with its escapes.
    copies: bool,
}

impl Writer {
    fn value(&mut self, value: &Value, level: usize) -> Result<(), Overflow> {
        match value {
            Value::Null => self.out.push_str("null"),
            Value::Bool(flag) => self.out.push_str(if *flag { "true" } else { "false" }),
            Value::Number(Number::Integer(integer)) => {
                self.out.push_str(itoa::Buffer::new().format(*integer));
            }
            Value::Number(Number::Literal(text)) => self.out.push_str(text.as_str()),
            Value::Number(number) => _ = write!(self.out, "{number}"),
            Value::String(text) => self.string(text),
            Value::Array(array) => match array.json().filter(|_| self.copies) {
                Some(json) => self.copy(json, array.layout(), level)?,
                None => {
                    let elements = array.items().iter().map(|element| (None, element));
                    self.items(['[', ']'], elements, level + 1)?;
                }
            },
            Value::Object(object) => match object.json().filter(|_| self.copies) {
                Some(json) => self.copy(json, object.layout(), level)?,
                None => {
                    let members = object.items().iter().map(|(key, value)| (Some(key), value));
                    self.items(['{', '}'], members, level + 1)?;
                }
            },
        }
        match self.out.len() > self.bytes_max {
            true => Err(Overflow::Bytes),
            false => Ok(()),
        }
    }

    fn items<'a>(
        &mut self,
        [open, close]: [char; 2],
        items: impl Iterator<Item = (Option<&'a Text>, &'a Value)>,
        level: usize,
    ) -> Result<(), Overflow> {
        if level > self.levels_max {
            return Err(Overflow::Levels);
        }
        self.out.push(open);
        for (index, (key, value)) in items.enumerate() {
            if index > 0 {
                self.out.push(',');
            }
            if let Some(key) = key {
                self.string(key);
                self.out.push(':');
            }
            self.value(value, level)?;
        }
        self.out.push(close);
        Ok(())
    }

    /// Copies valid JSON without the whitespace between its tokens.
    #[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
    fn copy(&mut self, json: &Text, layout: Layout, mut level: usize) -> Result<(), Overflow> {
        if layout.compact_levels > 0 {
            if level + usize::from(layout.compact_levels) > self.levels_max {
                return Err(Overflow::Levels);
            }
            self.out.push_str(json.as_str());
            return Ok(());
        }

        let (json, bytes) = (json.as_str(), json.as_bytes());
        let (mut copied, mut at) = (0, 0);
        while let Some(byte) = bytes.get(at) {
            at += 1;
            match byte {
                b'"' => at = scan::string(bytes, at - 1).map_or(at, |(end, _)| end),
                b'[' | b'{' if level == self.levels_max => return Err(Overflow::Levels),
                b'[' | b'{' => level += 1,
                b']' | b'}' => level -= 1,
                ..=b' ' => {
                    self.out.push_str(&json[copied..at - 1]);
                    at = scan::space(bytes, at);
                    copied = at;
                }
                _ => {}
            }
        }
        self.out.push_str(&json[copied..]);
        Ok(())
    }

    #[cfg_attr(target_arch = "wasm32", target_feature(enable = "simd128"))]
    fn string(&mut self, text: &Text) {
        let padded = text.padded_bytes();
        let text = text.as_str();
        let mut copied = 0;
        self.out.push('"');
        while let Some(at) = scan::special(padded, copied)
            && at < text.len()
        {
            if at > copied {
                self.out.push_str(&text[copied..at]);
            }
            match padded[at] {
                b'"' => self.out.push_str("\\\""),
                b'\\' => self.out.push_str("\\\\"),
                b'\n' => self.out.push_str("\\n"),
                b'\r' => self.out.push_str("\\r"),
                b'\t' => self.out.push_str("\\t"),
                0x08 => self.out.push_str("\\b"),
                0x0c => self.out.push_str("\\f"),
                control => _ = write!(self.out, "\\u{control:04x}"),
            }
            copied = at + 1;
        }
        self.out.push_str(&text[copied..]);
        self.out.push('"');
    }
}

impl Value {
    /// The value as an event's data.
    pub(crate) fn to_data(&self, bytes_max: usize) -> Result<String, Overflow> {
        let mut writer = Writer {
            out: String::with_capacity(DATA_BYTES_USUAL),
            bytes_max,
            levels_max: LEVELS_MAX,
            copies: true,
        };
        writer.value(self, 0)?;

        // An event can have thousands of outputs.
        writer.out.shrink_to_fit();
        Ok(writer.out)
    }

    /// The result of jq's `tojson`, cut off with `...` if it is longer than `bytes_max`.
    pub(crate) fn to_json(&self, bytes_max: usize) -> String {
        let mut writer = Writer {
            out: String::new(),
            bytes_max,
            levels_max: bytes_max,
            copies: false,
        };
        if writer.value(self, 0).is_err() {
            let end = writer.out.floor_char_boundary(bytes_max);
            writer.out.replace_range(end.., "...");
        }
        match writer.out.contains('\x7f') {
            true => writer.out.replace('\x7f', "\\u007f"),
            false => writer.out,
        }
    }

    /// The error for a value of the wrong type.
    pub(crate) fn unexpected(&self, expected: &str) -> Error {
        Error::str(format!("expected {expected}, found {self}"))
    }
}

/// The type and an excerpt, for error messages.
impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            _ => write!(
                out,
                "{} ({})",
                self.type_name(),
                self.to_json(EXCERPT_BYTES)
            ),
        }
    }
}
