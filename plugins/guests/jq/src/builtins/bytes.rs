//! Functions on bytes, which an expression holds as an array of numbers from 0 to 255.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jaq_core::native::bome;
use jaq_std::ValT;

use super::formats::DECODER;
use super::native::{Call, Function, Outputs, nullary};
use crate::context::Context;
use crate::value::{Error, Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("data_bytes", 0, |call| {
        bome(Ok(byte_array(call.0.data().read_bytes())))
    }),
    ("tobytes", 0, |call| {
        on_bytes(call, |bytes| Ok(byte_array(bytes)))
    }),
    ("frombytes", 0, |call| on_bytes(call, decode_utf8)),
    ("tobase64", 0, |call| {
        on_bytes(call, |bytes| Ok(STANDARD.encode(bytes).into()))
    }),
    ("frombase64", 0, |call| nullary(call, decode_base64)),
    ("tohex", 0, |call| {
        on_bytes(call, |bytes| Ok(hex::encode(bytes).into()))
    }),
    ("fromhex", 0, |call| nullary(call, decode_hex)),
    ("unpack", 2, |mut call| {
        let offset = call.0.pop_var();
        let type_name = call.0.pop_var();
        bome(unpack(&call.1, &type_name, &offset, call.0.data()))
    }),
];

/// Runs a function of the input's bytes.
#[inline(never)]
pub(super) fn on_bytes(call: Call<'_>, run: fn(&[u8]) -> ValueResult) -> Outputs<'_> {
    bome(bytes_of(&call.1, call.0.data()).and_then(|bytes| run(&bytes)))
}

/// The bytes of an array of bytes, or of a string in UTF-8. The string that stands for binary data
/// gives the data's exact bytes.
pub(super) fn bytes_of<'a>(
    value: &'a Value,
    context: &'a Context<'_>,
) -> ValueResult<Cow<'a, [u8]>> {
    let text = match value {
        Value::String(text) => text,
        Value::Array(array) => return array.items().iter().map(byte).collect(),
        _ => return Err(value.unexpected("a string or an array of bytes")),
    };

    match context.binary_input {
        Some(input) if input == text => Ok(context.read_bytes().into()),
        // A slice counts characters, and has lost the bytes that they replace.
        Some(input) if input.shares_owner(text) => Err(Error::str(
            "the data is binary: slice its bytes instead, as in `data_bytes[2:]`",
        )),
        _ => Ok(text.as_bytes().into()),
    }
}

pub(super) fn byte_array(bytes: &[u8]) -> Value {
    bytes.iter().map(|byte| isize::from(*byte).into()).collect()
}

/// The value of a whole number, also if it is written like `1.0`.
fn whole_number<T: TryFrom<isize>>(value: &Value) -> Option<T> {
    let whole = value
        .as_isize()
        .or_else(|| Value::from(value.as_f64()?).as_isize())?;
    whole.try_into().ok()
}

fn byte(value: &Value) -> ValueResult<u8> {
    whole_number(value).ok_or_else(|| value.unexpected("a byte from 0 to 255"))
}

fn decode_utf8(bytes: &[u8]) -> ValueResult {
    str::from_utf8(bytes).map(Value::from).map_err(|error| {
        let offset = error.valid_up_to();
        Error::str(format!("the bytes are not UTF-8, at offset {offset}"))
    })
}

/// Accepts the standard and the URL-safe alphabet, with or without padding and line breaks.
fn decode_base64(value: Value) -> ValueResult {
    let symbols: Vec<u8> = value
        .text()?
        .trim_end_matches(['=', '\r', '\n'])
        .bytes()
        .filter_map(|symbol| match symbol {
            b'\r' | b'\n' => None,
            b'-' => Some(b'+'),
            b'_' => Some(b'/'),
            _ => Some(symbol),
        })
        .collect();

    let bytes = DECODER.decode(symbols);
    Ok(byte_array(&bytes.map_err(|_| value.unexpected("Base64"))?))
}

fn decode_hex(value: Value) -> ValueResult {
    let bytes = hex::decode(value.text()?);
    let bytes = bytes.map_err(|_| value.unexpected("pairs of hexadecimal digits"))?;
    Ok(byte_array(&bytes))
}

/// Reads the number at an offset.
fn unpack(input: &Value, type_name: &Value, offset: &Value, context: &Context<'_>) -> ValueResult {
    let layout = Layout::parse(type_name.text()?)
        .ok_or_else(|| type_name.unexpected(r#"a type such as "u8", "i16be" or "f32le""#))?;
    let start: usize = whole_number(offset).ok_or_else(|| offset.unexpected("an offset"))?;
    let range = start..start + layout.size;

    // Converting only the field keeps a loop over a long array linear.
    let field = match input {
        Value::Array(array) => {
            let elements = array.items().get(range);
            elements
                .map(|elements| elements.iter().map(byte).collect())
                .transpose()?
        }
        _ => bytes_of(input, context)?.get(range).map(<[u8]>::to_vec),
    };

    let Some(field) = field else {
        let name = type_name.text()?;
        return Err(Error::str(format!(
            "the bytes end before the {name} at offset {start} does"
        )));
    };
    Ok(layout.read(field))
}

/// How a number is stored.
struct Layout {
    kind: Kind,
    /// In bytes, from 1 to 8.
    size: usize,
    is_little_endian: bool,
}

enum Kind {
    Unsigned,
    Signed,
    Float,
}

impl Layout {
    fn parse(name: &str) -> Option<Self> {
        let (number, order) = match name {
            "u8" | "i8" => (name, "be"),
            _ => name.split_at_checked(3)?,
        };
        let (letter, bits) = number.split_at_checked(1)?;

        let kind = match (letter, bits) {
            ("u", _) => Kind::Unsigned,
            ("i", _) => Kind::Signed,
            ("f", "32" | "64") => Kind::Float,
            _ => return None,
        };
        let size = match bits {
            "8" => 1,
            "16" => 2,
            "24" => 3,
            "32" => 4,
            "64" => 8,
            _ => return None,
        };
        let is_little_endian = match order {
            "be" => false,
            "le" => true,
            _ => return None,
        };
        Some(Self {
            kind,
            size,
            is_little_endian,
        })
    }

    fn read(&self, mut field: Vec<u8>) -> Value {
        if self.is_little_endian {
            field.reverse();
        }
        let bits = field
            .iter()
            .fold(0, |bits, byte| bits << 8 | u64::from(*byte));

        match self.kind {
            Kind::Unsigned => i128::from(bits).into(),
            Kind::Signed => {
                // Shifting the sign to the top and back extends it.
                let unused_bits = 64 - 8 * self.size;
                i128::from((bits << unused_bits).cast_signed() >> unused_bits).into()
            }
            Kind::Float if self.size == 4 => short_float(f32::from_bits(bits as u32)),
            Kind::Float => f64::from_bits(bits).into(),
        }
    }
}

/// Keeps the shortest digits of an `f32`. A cast would turn 21.3 into 21.299999237060547.
pub(super) fn short_float(float: f32) -> Value {
    float.to_string().parse().unwrap_or(f64::NAN).into()
}
