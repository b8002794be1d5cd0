//! The types of columns, and the conversion of cells and keys to them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde_json::value::RawValue;

/// The most zeros that an exponent may add to a number.
const EXPONENT_MAX: u32 = 64;

/// A spreadsheet keeps this many digits of a long id, and writes the rest as an exponent.
const SPREADSHEET_DIGITS: usize = 15;

/// The type of each typed column, by its name.
pub(crate) type ColumnTypes = BTreeMap<String, ColumnType>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnType {
    Text,
    Number,
    Boolean,
    /// A key that is a range of addresses.
    Cidr,
}

impl FromStr for ColumnType {
    type Err = &'static str;

    fn from_str(word: &str) -> Result<Self, Self::Err> {
        match word {
            "text" => Ok(Self::Text),
            "number" => Ok(Self::Number),
            "boolean" => Ok(Self::Boolean),
            "cidr" => Ok(Self::Cidr),
            _ => Err("the types are text, number, boolean and, for the key, cidr"),
        }
    }
}

impl ColumnType {
    /// Appends a cell of CSV as JSON. Empty cells and PostgreSQL's `\N` are `null`.
    ///
    /// # Errors
    /// What the cell should be.
    pub(super) fn push_cell(self, json: &mut String, cell: &str) -> Result<(), &'static str> {
        if cell.is_empty() || cell == r"\N" {
            json.push_str("null");
            return Ok(());
        }

        match self {
            Self::Text | Self::Cidr => push_json_string(json, cell),
            Self::Number => json.push_str(&plain_decimal(cell.trim())?),
            Self::Boolean => {
                let value = boolean(cell.trim()).ok_or("true, false, t, f, yes, no, 1 or 0")?;
                json.push_str(if value { "true" } else { "false" });
            }
        }
        Ok(())
    }

    /// Converts a JSON value as if it were a cell.
    ///
    /// # Errors
    /// As [`Self::push_cell`].
    pub(super) fn convert(self, value: &RawValue) -> Result<String, &'static str> {
        let mut json = String::new();
        match value.get().as_bytes() {
            [b'n', ..] => json.push_str("null"),
            [b'[' | b'{', ..] => return Err("a single value"),
            [b'"', ..] => {
                let cell: String = serde_json::from_str(value.get()).map_err(|_| "valid text")?;
                self.push_cell(&mut json, &cell)?;
            }
            _ => self.push_cell(&mut json, value.get())?,
        }
        Ok(json)
    }
}

pub(super) fn boolean(cell: &str) -> Option<bool> {
    let is_among = |words: [&str; 4]| words.iter().any(|word| cell.eq_ignore_ascii_case(word));
    if is_among(["true", "t", "yes", "1"]) {
        return Some(true);
    }
    is_among(["false", "f", "no", "0"]).then_some(false)
}

/// Writes a number as a search for it does: without an exponent, and without needless zeros.
///
/// # Errors
/// What the text should be.
pub(super) fn plain_decimal(text: &str) -> Result<String, &'static str> {
    const EXPECTED: &str = "a number such as 2000 or -2.5, without separators or units";

    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent: i32 = exponent.parse().map_err(|_| EXPECTED)?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits = [whole, fraction].concat();
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number || exponent.unsigned_abs() > EXPONENT_MAX {
        return Err(EXPECTED);
    }

    // Pad the digits, so that the point is among them.
    let shift = exponent.unsigned_abs() as usize;
    let mut point = whole.len();
    if exponent < 0 {
        digits.insert_str(0, &"0".repeat(shift));
    } else if shift > 0 {
        point += shift;
        if point > digits.len() && digits.trim_matches('0').len() >= SPREADSHEET_DIGITS {
            return Err("exported with all its digits: a spreadsheet has rounded it");
        }
        digits.push_str(&"0".repeat(shift));
    }

    let whole = digits[..point].trim_start_matches('0');
    let fraction = digits[point..].trim_end_matches('0');
    let is_negative = text.starts_with('-') && !(whole.is_empty() && fraction.is_empty());
    let sign = if is_negative { "-" } else { "" };
    let whole = if whole.is_empty() { "0" } else { whole };
    let point = if fraction.is_empty() { "" } else { "." };
    Ok([sign, whole, point, fraction].concat())
}

/// Returns a warning for a numeric key such as `2.000`, whose dot may separate thousands.
pub(super) fn grouping_warning(key: &str) -> Option<String> {
    let (whole, fraction) = key.split_once('.')?;
    let is_grouped =
        (1..=3).contains(&whole.len()) && !whole.starts_with('0') && fraction.len() == 3;
    let number = plain_decimal(key).ok()?;
    (is_grouped && fraction.ends_with('0')).then(|| {
        format!(
            "the key {key:?} is read as {number}: if the dot separates thousands, write \
             {whole}{fraction}, or `lookup_floor` finds the wrong row"
        )
    })
}

/// Whether the broker compares a key by its value, if all keys of its table are such.
pub(super) fn is_decimal(key: &str) -> bool {
    let magnitude = key.strip_prefix('-').unwrap_or(key);
    let mut parts = magnitude.splitn(2, '.');
    parts.all(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Reads a range, and writes it in one form.
///
/// # Errors
/// What the text should be.
pub(super) fn address_range(text: &str) -> Result<String, &'static str> {
    let address = || text.parse::<IpAddr>().map(IpNet::from);
    let range = text.parse::<IpNet>().or_else(|_| address());
    let range = range.map_err(|_| "a range such as 10.1.0.0/16, or one address")?;
    if range.addr() != range.network() {
        return Err("a range that begins with its first address, such as 10.1.0.0/16");
    }
    Ok(range.to_string())
}

/// Appends `text` as a JSON string.
pub(super) fn push_json_string(json: &mut String, text: &str) {
    // This crate is not optimized, so a plain loop is many times faster than an iterator or serde.
    let mut rest = text.as_bytes();
    while let [byte, tail @ ..] = rest {
        if matches!(*byte, 0..0x20 | b'"' | b'\\') {
            json.push_str(&serde_json::to_string(text).expect("every string is JSON"));
            return;
        }
        rest = tail;
    }

    json.push('"');
    json.push_str(text);
    json.push('"');
}
