//! The formats, such as `@csv` and `@base64`.

use base64::Engine;
use base64::alphabet;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, STANDARD};
use jaq_core::ValT;

use super::native::{Function, nullary};
use crate::value::{Value, ValueResult};

/// Characters with their replacements. jq writes NUL as `\0` in all of these formats.
type Escapes = &'static [(char, &'static str)];

const CSV: Escapes = &[('"', "\"\"")];
const TSV: Escapes = &[('\\', r"\\"), ('\t', r"\t"), ('\n', r"\n"), ('\r', r"\r")];
const SHELL: Escapes = &[('\'', r"'\''")];
const HTML: Escapes = &[
    ('&', "&amp;"),
    ('<', "&lt;"),
    ('>', "&gt;"),
    ('\'', "&apos;"),
    ('"', "&quot;"),
];

pub(super) const DECODER: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    NO_PAD.with_decode_allow_trailing_bits(true),
);

pub(super) const FUNCTIONS: &[Function] = &[
    ("@csv", 0, |call| {
        nullary(call, |it| row(it.elements()?, ",", "\"", CSV, ""))
    }),
    ("@tsv", 0, |call| {
        nullary(call, |it| row(it.elements()?, "\t", "", TSV, ""))
    }),
    ("@sh", 0, |call| {
        nullary(call, |it| {
            let words = it.elements().unwrap_or(std::slice::from_ref(&it));
            row(words, " ", "'", SHELL, "null")
        })
    }),
    ("@html", 0, |call| {
        nullary(call, |it| row(&[it.into_string()], "", "", HTML, ""))
    }),
    // jaq defines @uri, @urid, @base64 and @base64d with these.
    ("encode_uri", 0, |call| nullary(call, encode_uri)),
    ("decode_uri", 0, |call| nullary(call, decode_uri)),
    ("encode_base64", 0, |call| nullary(call, encode_base64)),
    ("decode_base64", 0, |call| nullary(call, decode_base64)),
];

fn row(cells: &[Value], separator: &str, quote: &str, escapes: Escapes, null: &str) -> ValueResult {
    let mut row = String::new();
    for (index, cell) in cells.iter().enumerate() {
        row.push_str(if index == 0 { "" } else { separator });
        match cell {
            Value::String(text) => {
                row.push_str(quote);
                for character in text.as_str().chars() {
                    match escapes.iter().find(|it| it.0 == character) {
                        Some((_, escaped)) => row.push_str(escaped),
                        None if character == '\0' => row.push_str(r"\0"),
                        None => row.push(character),
                    }
                }
                row.push_str(quote);
            }
            Value::Array(_) | Value::Object(_) => {
                return Err(cell.unexpected("a string, number, boolean or null"));
            }
            _ => match cell.to_json(usize::MAX).as_str() {
                "null" => row.push_str(null),
                json => row.push_str(json),
            },
        }
    }
    Ok(row.into())
}

fn encode_uri(text: Value) -> ValueResult {
    Ok(urlencoding::encode(text.text()?).into_owned().into())
}

fn decode_uri(value: Value) -> ValueResult {
    let text = value.text()?;
    let is_escape = |after: &str| after.bytes().take_while(u8::is_ascii_hexdigit).count() >= 2;
    let is_valid = text.split('%').skip(1).all(is_escape);
    let decoded = urlencoding::decode(text).ok().filter(|_| is_valid);
    Ok(decoded
        .ok_or_else(|| value.unexpected("a URI component"))?
        .into_owned()
        .into())
}

fn encode_base64(text: Value) -> ValueResult {
    Ok(STANDARD.encode(text.text()?).into())
}

/// As in jq, whatever follows the padding is ignored.
fn decode_base64(text: Value) -> ValueResult {
    let decoded = DECODER.decode(text.text()?.split('=').next().unwrap_or_default());
    let decoded = decoded.map_err(|_| text.unexpected("Base64"))?;
    Ok(String::from_utf8_lossy(&decoded).into_owned().into())
}
