//! Decodes gzip and MessagePack.

use std::io::Read;

use flate2::bufread::MultiGzDecoder;
use jaq_core::ValT;
use rmpv::Value as Packed;

use super::bytes::{byte_array, on_bytes, short_float};
use super::native::Function;
use crate::data::DATA_BYTES_MAX;
use crate::value::{Error, LEVELS_MAX, Map, Value, ValueResult};

/// Most text that `gunzip` unpacks, in bytes. That fits well into the time and memory of a call.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// The highest ratio by which deflate can compress.
const DEFLATE_RATIO_MAX: u64 = 1032;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

pub(super) const FUNCTIONS: &[Function] = &[
    ("gunzip", 0, |call| on_bytes(call, gunzip_text)),
    ("gunzip_bytes", 0, |call| {
        // An array takes 16 bytes for each element, so its limit is lower.
        on_bytes(call, |gzip| Ok(byte_array(&gunzip(gzip, DATA_BYTES_MAX)?)))
    }),
    ("frommsgpack", 0, |call| on_bytes(call, decode_msgpack)),
];

fn gunzip_text(gzip: &[u8]) -> ValueResult {
    let text = String::from_utf8(gunzip(gzip, TEXT_BYTES_MAX)?);
    text.map(Value::from)
        .map_err(|_| Error::str("the unpacked data is not UTF-8: use gunzip_bytes"))
}

fn gunzip(gzip: &[u8], bytes_max: usize) -> ValueResult<Vec<u8>> {
    if !gzip.starts_with(&GZIP_MAGIC) {
        return Err(Error::str("the data is not gzip"));
    }

    // A bomb that states its size costs nothing, even if a whole batch consists of them.
    let limit = bytes_max as u64;
    if let Some(size) = declared_size(gzip)
        && size > limit
    {
        return Err(Error::str(format!(
            "the gzip data declares {size} unpacked bytes, but the limit is {limit}"
        )));
    }

    let mut unpacked = Vec::new();
    MultiGzDecoder::new(gzip)
        .take(limit + 1)
        .read_to_end(&mut unpacked)
        .map_err(|error| Error::str(format!("the gzip data is damaged or truncated: {error}")))?;
    if unpacked.len() > bytes_max {
        return Err(Error::str(format!(
            "the gzip data unpacks to more than {limit} bytes"
        )));
    }
    Ok(unpacked)
}

/// The size in the trailer, unless it is impossible, as it often is when the trailer is cut off.
fn declared_size(gzip: &[u8]) -> Option<u64> {
    let size = u64::from(u32::from_le_bytes(*gzip.last_chunk()?));
    (size <= gzip.len() as u64 * DEFLATE_RATIO_MAX).then_some(size)
}

fn decode_msgpack(mut bytes: &[u8]) -> ValueResult {
    // rmpv counts two steps for each level, and three for a string.
    let packed = rmpv::decode::read_value_with_max_depth(&mut bytes, 2 * LEVELS_MAX + 3)
        .map_err(|error| Error::str(format!("the data is not MessagePack: {error}")))?;
    if !bytes.is_empty() {
        return Err(Error::str("more bytes follow the MessagePack value"));
    }
    to_json(packed)
}

fn to_json(packed: Packed) -> ValueResult {
    Ok(match packed {
        Packed::Nil => Value::Null,
        Packed::Boolean(flag) => flag.into(),
        Packed::Integer(integer) => {
            let signed = integer.as_i64().map(i128::from);
            let unsigned = integer.as_u64().map(i128::from);
            signed.or(unsigned).map_or(Value::Null, Value::from)
        }
        Packed::F32(float) => short_float(float),
        Packed::F64(float) => float.into(),
        Packed::String(text) => text
            .into_str()
            .ok_or_else(|| Error::str("a MessagePack string is not UTF-8"))?
            .into(),
        Packed::Binary(bytes) => byte_array(&bytes),
        Packed::Array(elements) => elements.into_iter().map(to_json).collect::<ValueResult>()?,
        Packed::Map(members) => to_object(members)?,
        Packed::Ext(kind, bytes) => Value::object([
            ("type", isize::from(kind).into()),
            ("data", byte_array(&bytes)),
        ]),
    })
}

/// Keys that are numbers become their text.
fn to_object(members: Vec<(Packed, Packed)>) -> ValueResult {
    let mut object = Map::default();
    for (key, value) in members {
        let key = match to_json(key)? {
            Value::String(text) => text,
            number @ Value::Number(_) => number.into_string().text()?.into(),
            other => return Err(other.unexpected("a string or number as a MessagePack key")),
        };
        object.insert(key, to_json(value)?);
    }
    Ok(object.into())
}
