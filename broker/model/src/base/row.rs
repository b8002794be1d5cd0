//! Row encodings: binary (`crate::base::encoding`) for rows that are written often, and JSON for
//! configuration. Both can gain fields; the tables as a whole have a format version.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::encoding::Extensible;
pub use crate::base::encoding::list;
use crate::base::fault::Fault;

/// One row: its key and its value.
pub type Row = (Vec<u8>, Vec<u8>);

/// Enough capacity for most rows, so that encoding one allocates once.
const ROW_BYTES: usize = 64;

/// The binary form of a row. Inverse of [`decode`]. Serde attributes must not skip fields.
#[must_use]
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut row = Vec::with_capacity(ROW_BYTES);
    append(&mut row, &Extensible(value));
    row
}

/// Reads the binary form of a row that holds `what`.
///
/// # Errors
/// A [`Fault`] if [`encode`] did not produce the row: the tables are corrupt, or newer.
pub fn decode<T: DeserializeOwned>(what: &str, row: &[u8]) -> Result<T, Fault> {
    let fault =
        |reason: &dyn std::fmt::Display| Fault::new(&format!("decode the row of {what}"), reason);
    match postcard::take_from_bytes(row) {
        Ok((Extensible(value), [])) => Ok(value),
        Ok(_) => Err(fault(&"trailing bytes")),
        Err(error) => Err(fault(&error)),
    }
}

/// Appends one item to a row that consists of several. Inverse of [`take`]. Items cannot gain
/// fields.
pub fn append<T: Serialize>(row: &mut Vec<u8>, item: &T) {
    postcard::to_extend(item, row).expect("rows have a binary form, and memory takes every write");
}

/// Reads the next item of a row that holds `what`, and advances `row` past it.
///
/// # Errors
/// A [`Fault`] if [`append`] did not produce the item.
pub fn take<T: DeserializeOwned>(what: &str, row: &mut &[u8]) -> Result<T, Fault> {
    let (item, rest) = postcard::take_from_bytes(row)
        .map_err(|error| Fault::new(&format!("decode the row of {what}"), error))?;
    *row = rest;
    Ok(item)
}

/// The JSON form of a row. Inverse of [`decode_json`].
#[must_use]
pub fn encode_json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("configuration has a JSON form, and memory takes every write")
}

/// Reads the JSON form of a row that holds `what`.
///
/// # Errors
/// A [`Fault`] if [`encode_json`] did not produce the row: the tables are corrupt, or newer.
pub fn decode_json<T: DeserializeOwned>(what: &str, row: &[u8]) -> Result<T, Fault> {
    let fault =
        |reason: &dyn std::fmt::Display| Fault::new(&format!("decode the row of {what}"), reason);
    // One check of the whole text is faster than one for each string.
    let text = str::from_utf8(row).map_err(|error| fault(&error))?;
    serde_json::from_str(text).map_err(|error| fault(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_comes_back_and_damage_is_a_fault() {
        let row = encode(&(7_u64, "seven"));
        assert_eq!(
            decode("a pair", &row).ok(),
            Some((7_u64, "seven".to_owned()))
        );
        for cut in 0..row.len() {
            assert!(decode::<(u64, String)>("a pair", &row[..cut]).is_err());
        }
        let mut longer = row.clone();
        longer.push(0);
        assert!(decode::<(u64, String)>("a pair", &longer).is_err());
        let mut newer = row;
        newer[0] += 1;
        assert!(decode::<(u64, String)>("a pair", &newer).is_err());
    }
}
