//! Checks that the numbers of a document can be stored without rounding.
//!
//! Documents are stored as values whose numbers are 64-bit integers or doubles. Any other number
//! would be rounded, and a filter would then match its neighbours.

pub mod lossless;

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::json::depth;
use crate::problem::{self, Problem};

/// The significant digits that identify any double. A number with more needs a higher precision.
const DOUBLE_DIGITS: usize = 17;

/// The maximum depth at which a number's pointer is searched: all that `serde_json` parses. Members
/// that a parser skips can have any depth, and the search is recursive.
const LEVELS_MAX: usize = 128;

/// Reports the first number in the JSON text that would be rounded.
#[must_use]
pub fn problem(text: &[u8]) -> Option<Problem> {
    let text = std::str::from_utf8(text).ok()?;
    let number = numbers(text).find(|number| !survives_f64(number))?;
    if depth::is_deeper(text.as_bytes(), LEVELS_MAX) {
        return Some(changed(number, ""));
    }
    find(serde_json::from_str(text).ok()?, "")
}

/// The numbers of JSON text.
fn numbers(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        loop {
            let at = rest.find(|c: char| matches!(c, '"' | '-' | '0'..='9'))?;
            let found = &rest[at..];
            if let Some(string) = found.strip_prefix('"') {
                rest = after_string(string);
                continue;
            }
            let end = found.find(|c: char| !matches!(c, '0'..='9' | '+' | '-' | '.' | 'e' | 'E'));
            let (number, after) = found.split_at(end.unwrap_or(found.len()));
            rest = after;
            return Some(number);
        }
    })
}

/// Returns the text after a JSON string. `text` begins after the opening quote.
fn after_string(text: &str) -> &str {
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'"' => return &text[at + 1..],
            b'\\' => drop(bytes.next()),
            _ => {}
        }
    }
    ""
}

/// Finds the first number that would be rounded, and reports it with its pointer.
fn find(value: &RawValue, pointer: &str) -> Option<Problem> {
    let text = value.get();
    match text.as_bytes().first()? {
        b'{' => {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
            let mut members = members.into_iter();
            members.find_map(|(name, value)| find(value, &problem::child(pointer, &name)))
        }
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            let mut items = items.into_iter().enumerate();
            items.find_map(|(at, value)| find(value, &problem::child(pointer, &at.to_string())))
        }
        b'-' | b'0'..=b'9' if !survives_f64(text) => Some(changed(text, pointer)),
        _ => None,
    }
}

fn changed(number: &str, pointer: &str) -> Problem {
    let detail = format!(
        "must fit a 64-bit integer or a double: it would be stored as {}; send more precise \
         numbers as strings",
        number.parse::<f64>().unwrap_or(f64::NAN)
    );
    Problem::new(pointer, "invalid_value", detail)
}

/// Whether a number keeps its value when it is stored: as a 64-bit integer, or else as a double.
fn survives_f64(number: &str) -> bool {
    if !number.contains(['.', 'e', 'E']) {
        return number.parse::<i64>().is_ok() || number.parse::<u64>().is_ok();
    }
    let Ok(real) = number.parse::<f64>() else {
        return false;
    };
    let (digits, _) = decimal(number);
    // A double that was printed in full has more digits than its shortest form, and is the same
    // double.
    let is_double = digits.len() <= DOUBLE_DIGITS && real.is_finite() && real != 0.0;
    is_double || digits.is_empty() || decimal(&format!("{real:e}")) == decimal(number)
}

/// A number as its digits without zeros at either end, and the power of ten of the first; the sign
/// is left out.
fn decimal(number: &str) -> (String, i64) {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let whole = whole.trim_start_matches('-');

    let digits = [whole, fraction].concat();
    let significant = digits.trim_start_matches('0');
    let zeros = (digits.len() - significant.len()) as i64;
    let power = exponent.parse().unwrap_or(i64::MAX / 2) + whole.len() as i64 - zeros;
    (significant.trim_end_matches('0').to_owned(), power)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_at_any_depth_is_refused() {
        let text = format!("{}1e999{}", "[".repeat(100_000), "]".repeat(100_000));
        assert!(problem(text.as_bytes()).is_some());
    }

    #[test]
    fn a_number_is_kept_or_refused_with_its_place() {
        for kept in [
            "18446744073709551615",
            "-9223372036854775808",
            "0.1",
            "0.10000000000000001",
            "1.50",
            "1e30",
            "-0",
            "0.0",
            "0e99999999999999999999",
            "3.14159265358979300000",
            "5e-324",
            "1.7976931348623157E308",
        ] {
            assert_eq!(problem(kept.as_bytes()), None, "{kept}");
        }
        for changed in [
            "18446744073709551616",
            "-9223372036854775809",
            "20000000000000000000",
            "3.14159265358979323846",
            "18446744073709551616.0",
            "1e-400",
        ] {
            let text = format!(r#"{{"a":"99999999999999999999\"","b/c":[1,{{"d":{changed}}}]}}"#);
            let found = problem(text.as_bytes()).map(|problem| problem.pointer);
            assert_eq!(found.as_deref(), Some("/b~1c/1/d"), "{changed}");
        }
    }
}
