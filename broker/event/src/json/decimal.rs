//! [`Decimal`]: a number with up to three decimal places, for percentages and ratios.

use std::fmt;

use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A number from 0 to about four million, in thousandths. Further decimal places are rounded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Decimal(u32);

impl Decimal {
    /// Converts an integer.
    #[must_use]
    pub const fn whole(number: u16) -> Self {
        Self(number as u32 * 1_000)
    }

    /// The number in thousandths.
    #[must_use]
    pub const fn thousandths(self) -> u32 {
        self.0
    }

    /// Whether `part` is more than this percentage of `whole`.
    #[must_use]
    pub fn is_passed_by(self, part: u64, whole: u64) -> bool {
        u128::from(part) * 100_000 > u128::from(whole) * u128::from(self.0)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", f64::from(self.0) / 1_000.0)
    }
}

impl Serialize for Decimal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 % 1_000 {
            0 => serializer.serialize_u32(self.0 / 1_000),
            _ => serializer.serialize_f64(f64::from(self.0) / 1_000.0),
        }
    }
}

impl<'de> Deserialize<'de> for Decimal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = f64::deserialize(deserializer)?;
        let thousandths = (number * 1_000.0).round();
        if (0.0..=f64::from(u32::MAX)).contains(&thousandths) {
            return Ok(Self(thousandths as u32));
        }
        let expected = &"a number from 0 to 4000000";
        Err(D::Error::invalid_value(Unexpected::Float(number), expected))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_they_were_read() {
        for (text, thousandths) in [("1", 1_000), ("0.5", 500), ("1.25", 1_250), ("0", 0)] {
            let number: Decimal = serde_json::from_str(text).expect("a number");
            assert_eq!(number.thousandths(), thousandths);
            assert_eq!(serde_json::to_string(&number).expect("JSON"), text);
            assert_eq!(number.to_string(), text);
        }
        for wrong in ["-1", "1e10", "\"1\"", "null"] {
            assert!(serde_json::from_str::<Decimal>(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_percentage_is_passed_by_more_than_itself() {
        let half: Decimal = serde_json::from_str("0.5").expect("a number");
        assert!(!half.is_passed_by(5, 1_000));
        assert!(half.is_passed_by(6, 1_000));
        assert!(!Decimal::whole(100).is_passed_by(7, 7));
    }
}
