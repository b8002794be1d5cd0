//! The order of a table's keys, which decides what a search for a range finds.

use std::cmp::Ordering;

/// How the keys of a table are sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyOrder {
    /// By their bytes.
    Bytes,
    /// By their values, because all are decimal numbers. Otherwise 9 would follow 10.
    Numbers,
}

impl KeyOrder {
    /// Chooses the order for these keys.
    pub(super) fn of<'k>(mut keys: impl Iterator<Item = &'k [u8]>) -> Self {
        if keys.all(|key| Self::Numbers.admits(key)) {
            Self::Numbers
        } else {
            Self::Bytes
        }
    }

    /// Whether `key` has a place in this order.
    pub(super) fn admits(self, key: &[u8]) -> bool {
        if self == Self::Bytes {
            return true;
        }
        let magnitude = key.strip_prefix(b"-").unwrap_or(key);
        magnitude
            .splitn(2, |byte| *byte == b'.')
            .all(|digits| !digits.is_empty() && digits.iter().all(u8::is_ascii_digit))
    }

    /// Compares admitted keys. `7` and `007` are equal as numbers.
    pub(super) fn compare_values(self, left: &[u8], right: &[u8]) -> Ordering {
        match self {
            Self::Bytes => left.cmp(right),
            Self::Numbers => Number::of(left).compare(&Number::of(right)),
        }
    }

    /// Compares admitted keys so that only the same bytes are equal.
    pub(super) fn compare(self, left: &[u8], right: &[u8]) -> Ordering {
        self.compare_values(left, right)
            .then_with(|| left.cmp(right))
    }
}

/// A decimal number of any length, without the zeros that do not affect its value.
struct Number<'k> {
    is_negative: bool,
    whole: &'k [u8],
    fraction: &'k [u8],
}

impl<'k> Number<'k> {
    fn of(key: &'k [u8]) -> Self {
        let magnitude = key.strip_prefix(b"-").unwrap_or(key);
        let mut parts = magnitude.splitn(2, |byte| *byte == b'.');

        let mut whole = parts.next().unwrap_or_default();
        while let [b'0', rest @ ..] = whole {
            whole = rest;
        }
        let mut fraction = parts.next().unwrap_or_default();
        while let [rest @ .., b'0'] = fraction {
            fraction = rest;
        }

        let is_zero = whole.is_empty() && fraction.is_empty();
        Self {
            is_negative: key.starts_with(b"-") && !is_zero,
            whole,
            fraction,
        }
    }

    fn magnitude(&self) -> (usize, &[u8], &[u8]) {
        (self.whole.len(), self.whole, self.fraction)
    }

    fn compare(&self, other: &Self) -> Ordering {
        match (self.is_negative, other.is_negative) {
            (false, false) => self.magnitude().cmp(&other.magnitude()),
            (true, true) => other.magnitude().cmp(&self.magnitude()),
            (true, false) => Ordering::Less,
            (false, true) => Ordering::Greater,
        }
    }
}
