//! [`Number`]: exact where possible.

use std::cmp::Ordering;
use std::fmt;

use super::scan;
use super::text::Text;

/// Below this magnitude, an `f64` holds every integer.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

/// The exponent of the smallest `f64`, without its sign.
const EXPONENT_MAX: usize = 324;

/// A JSON number. Arithmetic on integers is exact within 128 bits, and otherwise uses `f64`.
#[derive(Clone)]
pub(crate) enum Number {
    Integer(i64),
    Float(f64),
    /// A decimal or a large integer as it was written, which is valid JSON. `runs` also stores text
    /// in it that is only to be written.
    Literal(Text),
}

impl Number {
    /// Converts a valid JSON number.
    pub(super) fn from_json(text: Text) -> Self {
        let json = text.as_bytes();
        let digits = json.strip_prefix(b"-").unwrap_or(json);
        if digits.len() > 18 || json == b"-0" || !digits.iter().all(u8::is_ascii_digit) {
            return Self::Literal(text);
        }
        let push = |sum, digit: &u8| sum * 10 + i64::from(digit - b'0');
        let sign = if digits.len() < json.len() { -1 } else { 1 };
        Self::Integer(sign * digits.iter().fold(0, push))
    }

    /// Parses a number, also in forms that JSON lacks, such as `007` and `.5`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if scan::number(text.as_bytes(), 0) == Some(text.len()) {
            return Some(Self::from_json(text.into()));
        }
        let integer = text.parse::<i128>().map(Self::from).ok();
        integer.or_else(|| text.parse::<f64>().map(Self::from).ok())
    }

    pub(crate) fn as_f64(&self) -> f64 {
        match self {
            Self::Integer(integer) => *integer as f64,
            Self::Float(float) => *float,
            Self::Literal(text) => text.as_str().parse().unwrap_or(f64::NAN),
        }
    }

    pub(super) fn as_i128(&self) -> Option<i128> {
        match self {
            Self::Integer(integer) => Some(i128::from(*integer)),
            Self::Float(_) => None,
            Self::Literal(text) => text.as_str().parse().ok(),
        }
    }

    /// Whether it is written without a fraction and an exponent.
    pub(crate) fn is_integer(&self) -> bool {
        match self {
            Self::Integer(_) => true,
            Self::Float(_) => false,
            Self::Literal(text) => !text.as_bytes().iter().any(|byte| b".eE".contains(byte)),
        }
    }

    /// The digits without an exponent and needless zeros, so that equal numbers have the same text.
    /// `None` for NaN, and for an exponent beyond those of `f64`.
    pub(crate) fn to_plain_decimal(&self) -> Option<String> {
        let json = self.to_string();
        if matches!(self, Self::Integer(_)) {
            return Some(json);
        }
        if self.as_f64().is_nan() {
            return None;
        }

        let unsigned = json.trim_start_matches('-');
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let exponent: isize = exponent.parse().ok()?;
        if exponent.unsigned_abs() > EXPONENT_MAX {
            return None;
        }

        // With this padding, the point stays within the digits when the exponent moves it.
        let zeros = "0".repeat(exponent.unsigned_abs());
        let digits = [&zeros, whole, fraction, &zeros].concat();
        let point = (zeros.len() + whole.len()).checked_add_signed(exponent)?;
        let whole = digits[..point].trim_start_matches('0');
        let fraction = digits[point..].trim_end_matches('0');

        let sign = if json.starts_with('-') { "-" } else { "" };
        Some(match (whole, fraction) {
            ("", "") => "0".to_owned(),
            ("", _) => format!("{sign}0.{fraction}"),
            (_, "") => format!("{sign}{whole}"),
            _ => format!("{sign}{whole}.{fraction}"),
        })
    }

    /// Applies `exact` if both are integers and it has a result, and `float` otherwise.
    pub(super) fn combine(
        &self,
        other: &Self,
        exact: fn(i128, i128) -> Option<i128>,
        float: fn(f64, f64) -> f64,
    ) -> Self {
        let integers = self.as_i128().zip(other.as_i128());
        match integers.and_then(|(left, right)| exact(left, right)) {
            Some(integer) => integer.into(),
            None => float(self.as_f64(), other.as_f64()).into(),
        }
    }

    pub(crate) fn negated(&self) -> Self {
        match self {
            Self::Integer(integer) => (-i128::from(*integer)).into(),
            Self::Float(float) => (-float).into(),
            Self::Literal(text) => Self::Literal(match text.as_str().strip_prefix('-') {
                Some(magnitude) => magnitude.into(),
                None => format!("-{self}").into(),
            }),
        }
    }

    /// A total order, in which NaN is the smallest number.
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        if let (Self::Integer(left), Self::Integer(right)) = (self, other) {
            return left.cmp(right);
        }
        let (left, right) = (self.as_f64(), other.as_f64());
        match left.partial_cmp(&right) {
            None => right.is_nan().cmp(&left.is_nan()),
            // Large integers can round to the same float.
            Some(Ordering::Equal) if left >= EXACT_MAX => self.digits().cmp(&other.digits()),
            Some(Ordering::Equal) if left <= -EXACT_MAX => other.digits().cmp(&self.digits()),
            Some(order) => order,
        }
    }

    /// A key that orders large numbers of one sign by magnitude.
    fn digits(&self) -> (usize, String) {
        let digits = match self.is_integer() {
            true => self.to_string(),
            false => format!("{:.0}", self.as_f64()),
        };
        (digits.len(), digits)
    }
}

impl From<i128> for Number {
    fn from(integer: i128) -> Self {
        i64::try_from(integer)
            .map_or_else(|_| Self::Literal(integer.to_string().into()), Self::Integer)
    }
}

impl From<f64> for Number {
    fn from(float: f64) -> Self {
        match float.abs() < EXACT_MAX && float.fract() == 0.0 {
            true => Self::Integer(float as i64),
            false => Self::Float(float),
        }
    }
}

/// Valid JSON. As in jq, NaN is `null`, and infinity is the largest float.
impl fmt::Display for Number {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer(integer) => integer.fmt(out),
            Self::Literal(text) => out.write_str(text.as_str()),
            Self::Float(float) if float.is_nan() => out.write_str("null"),
            Self::Float(float) if (1e-4..1e16).contains(&float.abs()) => float.fmt(out),
            Self::Float(float) => {
                let scientific = format!("{:e}", float.clamp(f64::MIN, f64::MAX));
                let (digits, exponent) = scientific.split_once('e').unwrap_or_default();
                let exponent: i32 = exponent.parse().unwrap_or_default();
                // jq writes up to 15 zeros after the digits.
                let count = digits.matches(|it: char| it.is_ascii_digit()).count() as i32;
                match (0..count + 15).contains(&exponent) {
                    true => float.fmt(out),
                    false => write!(out, "{digits}e{exponent:+03}"),
                }
            }
        }
    }
}
