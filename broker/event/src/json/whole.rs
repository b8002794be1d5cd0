//! Integers in the configurations and bodies that clients send: `30`, `30.0` and `3e1` are the
//! same number, as with `type: integer` in JSON Schema.

use std::fmt;
use std::marker::PhantomData;

use serde::Deserialize;
use serde::de::{Deserializer, Error, Unexpected, Visitor};

/// 2^53: up to here a double holds every integer exactly.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// Deserializes an integer that fits a `T`, for `deserialize_with`.
///
/// # Errors
/// When the value is not a number, has a fraction, or does not fit.
pub fn number<'de, D: Deserializer<'de>, T: TryFrom<u64>>(reader: D) -> Result<T, D::Error> {
    reader.deserialize_u64(Whole(PhantomData))
}

/// As [`number`], but also accepts null.
///
/// # Errors
/// Those of [`number`].
pub fn optional<'de, D: Deserializer<'de>, T: TryFrom<u64>>(
    reader: D,
) -> Result<Option<T>, D::Error> {
    reader.deserialize_option(Optional(PhantomData))
}

/// Deserializes a list of integers, or null.
///
/// # Errors
/// Those of [`number`].
pub fn list<'de, D: Deserializer<'de>, T: TryFrom<u64>>(
    reader: D,
) -> Result<Option<Vec<T>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(bound = "T: TryFrom<u64>")]
    struct Item<T>(#[serde(deserialize_with = "number")] T);
    let items = Option::<Vec<Item<T>>>::deserialize(reader)?;
    Ok(items.map(|items| items.into_iter().map(|Item(number)| number).collect()))
}

struct Whole<T>(PhantomData<T>);

impl<T: TryFrom<u64>> Visitor<'_> for Whole<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bits = 8 * size_of::<T>();
        write!(f, "a non-negative {bits}-bit integer")
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<T, E> {
        T::try_from(value).map_err(|_| E::invalid_value(Unexpected::Unsigned(value), &self))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<T, E> {
        match u64::try_from(value) {
            Ok(value) => self.visit_u64(value),
            Err(_) => Err(E::invalid_value(Unexpected::Signed(value), &self)),
        }
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<T, E> {
        if value.fract() != 0.0 || !(0.0..=EXACT_MAX).contains(&value) {
            return Err(E::invalid_value(Unexpected::Float(value), &self));
        }
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a whole number between 0 and 2^53"
        )]
        self.visit_u64(value as u64)
    }
}

struct Optional<T>(PhantomData<T>);

impl<'de, T: TryFrom<u64>> Visitor<'de> for Optional<T> {
    type Value = Option<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Whole::<T>(PhantomData).expecting(f)?;
        f.write_str(", or null")
    }

    fn visit_none<E>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_unit<E>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, reader: D) -> Result<Option<T>, D::Error> {
        number(reader).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Option<u32> {
        number(&mut serde_json::Deserializer::from_str(text)).ok()
    }

    #[test]
    fn a_whole_number_may_be_written_in_any_way() {
        for (text, want) in [
            ("30", Some(30)),
            ("30.0", Some(30)),
            ("3e1", Some(30)),
            ("-0", Some(0)),
            ("4294967295.0", Some(u32::MAX)),
            ("4294967296", None),
            ("1e10", None),
            ("0.5", None),
            ("-1", None),
            ("-1.0", None),
            ("\"1\"", None),
            ("null", None),
        ] {
            assert_eq!(read(text), want, "{text}");
        }
        let mut null = serde_json::Deserializer::from_str("null");
        assert_eq!(optional::<_, u32>(&mut null).ok(), Some(None));
        let mut some = serde_json::Deserializer::from_str("[1, 2.0]");
        assert_eq!(list::<_, u64>(&mut some).ok(), Some(Some(vec![1, 2])));
        let mut two = serde_json::Deserializer::from_str("2.0");
        assert_eq!(optional::<_, u64>(&mut two).ok(), Some(Some(2)));
    }
}
