//! Numbers as `match` filters compare them.

use std::borrow::Cow;
use std::cmp::Ordering;

/// Exponents are clamped to this magnitude, so that sums cannot overflow.
const EXPONENT_MAX: i64 = i64::MAX / 4;

/// A number as it is written in a policy, in data, or in the text of an attribute. It is compared
/// digit by digit, so that it may have any size and any number of decimals: it is never converted
/// to a double.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Number<'a> {
    is_negative: bool,
    /// The power of ten of the first digit; 0 for the number zero.
    order: i64,
    /// The digits, without leading and trailing zeros. The number zero has no digits.
    digits: Cow<'a, [u8]>,
}

impl<'a> Number<'a> {
    /// Parses a number in JSON syntax.
    pub(super) fn read(text: &'a str) -> Option<Self> {
        let (is_negative, text) = match text.strip_prefix('-') {
            Some(text) => (true, text),
            None => (false, text),
        };
        let (mantissa, exponent) = split_exponent(text)?;
        let (whole, fraction) = match mantissa.split_once('.') {
            Some((_, "")) => return None,
            Some(parts) => parts,
            None => (mantissa, ""),
        };
        let is_whole = !whole.is_empty() && (whole == "0" || !whole.starts_with('0'));
        if !is_whole || !are_digits(whole) || !are_digits(fraction) {
            return None;
        }
        Some(Self::new(is_negative, (whole, fraction), exponent))
    }

    /// Parses a number as SQS and SNS accept it in an attribute: also `07`, `+7`, `7.` and `.5`,
    /// and with surrounding white space.
    pub(super) fn read_loosely(text: &'a str) -> Option<Self> {
        let text = text.trim();
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let (mantissa, exponent) = split_exponent(unsigned)?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if (whole.is_empty() && fraction.is_empty()) || !are_digits(whole) || !are_digits(fraction)
        {
            return None;
        }
        let whole = match whole.trim_start_matches('0') {
            "" => "0",
            whole => whole,
        };
        Some(Self::new(
            text.starts_with('-'),
            (whole, fraction),
            exponent,
        ))
    }

    fn new(is_negative: bool, (whole, fraction): (&'a str, &'a str), exponent: i64) -> Self {
        let fraction = fraction.trim_end_matches('0');
        let digits: Cow<'a, [u8]> = match (whole, fraction) {
            ("0", fraction) => Cow::Borrowed(fraction.trim_start_matches('0').as_bytes()),
            (whole, "") => Cow::Borrowed(whole.trim_end_matches('0').as_bytes()),
            (whole, fraction) => Cow::Owned([whole, fraction].concat().into_bytes()),
        };
        if digits.is_empty() {
            return Self {
                is_negative: false,
                order: 0,
                digits,
            };
        }
        let place = match whole {
            "0" => i64::try_from(digits.len()).unwrap_or(0) - length(fraction) - 1,
            whole => length(whole) - 1,
        };
        Self {
            is_negative,
            order: place + exponent,
            digits,
        }
    }

    /// Copies the digits if they are borrowed.
    pub(super) fn into_owned(self) -> Number<'static> {
        Number {
            digits: Cow::Owned(self.digits.into_owned()),
            ..self
        }
    }

    fn sign(&self) -> i8 {
        match (self.digits.is_empty(), self.is_negative) {
            (true, _) => 0,
            (false, false) => 1,
            (false, true) => -1,
        }
    }
}

/// The length of a text. It always fits, since no text is longer than a request.
fn length(text: &str) -> i64 {
    i64::try_from(text.len()).unwrap_or(EXPONENT_MAX)
}

fn are_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The text before the exponent, and the exponent: 0 if there is none.
fn split_exponent(text: &str) -> Option<(&str, i64)> {
    match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => Some((mantissa, read_exponent(exponent)?)),
        None => Some((text, 0)),
    }
}

fn read_exponent(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !are_digits(digits) {
        return None;
    }
    let exponent = digits.parse().unwrap_or(EXPONENT_MAX).min(EXPONENT_MAX);
    Some(if text.starts_with('-') {
        -exponent
    } else {
        exponent
    })
}

impl Ord for Number<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.sign().cmp(&other.sign()).then_with(|| {
            let order = self.order.cmp(&other.order);
            let size = order.then_with(|| self.digits.cmp(&other.digits));
            if self.is_negative {
                size.reverse()
            } else {
                size
            }
        })
    }
}

impl PartialOrd for Number<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;

    use super::*;

    fn number(text: &str) -> Number<'_> {
        Number::read(text).unwrap()
    }

    #[test]
    fn numbers_are_ordered_digit_by_digit_whatever_their_size() {
        let ascending = [
            "-1e400",
            "-18446744073709551616",
            "-18446744073709551615",
            "-12.5",
            "-12",
            "-0.1",
            "0",
            "1e-400",
            "0.1",
            "0.1000000000000000055",
            "1",
            "1.5",
            "12",
            "120",
            "18446744073709551615",
            "18446744073709551616",
            "18446744073709551617",
            "1e400",
            "1.5e400",
            "1e99999999999999999999",
        ];
        for (at, one) in ascending.iter().enumerate() {
            for (behind, other) in ascending.iter().enumerate() {
                let order = number(one).cmp(&number(other));
                assert_eq!(order, at.cmp(&behind), "{one} and {other}");
            }
        }
    }

    #[test]
    fn one_number_may_be_written_in_many_ways() {
        for same in [
            &["0", "-0", "0.0", "0e9", "-0.00e-3"][..],
            &["100", "1e2", "1E+2", "100.0", "0.1e3", "1000e-1"],
            &["-0.0025", "-25e-4", "-2.50e-3"],
            &["12.5", "12.50", "125e-1", "0.125e2"],
        ] {
            for text in same {
                assert_eq!(number(text), number(same[0]), "{text}");
            }
        }
    }

    #[test]
    fn a_number_must_have_json_syntax() {
        for text in [
            "", "-", "+1", ".5", "1.", "01", "-01", "1e", "1e+", "1e1.5", "0x10", "nan", "inf",
            " 1", "1 ", "1_0", "--1", "1.5.5", "１",
        ] {
            assert_eq!(Number::read(text), None, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn whole_numbers_and_doubles_are_ordered_as_they_are(one: i128, two: i128, low: f64, high: f64) {
            let (first, second) = (one.to_string(), two.to_string());
            prop_assert_eq!(number(&first).cmp(&number(&second)), one.cmp(&two));
            prop_assume!(low.is_finite() && high.is_finite());
            let (first, second) = (format!("{low:e}"), format!("{high:e}"));
            prop_assert_eq!(Some(number(&first).cmp(&number(&second))), low.partial_cmp(&high));
            let plain = format!("{low}");
            prop_assert_eq!(number(&plain), number(&first));
        }
    }
}
