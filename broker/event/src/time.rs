//! Timestamps with millisecond precision.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Milliseconds since the Unix epoch, UTC. Time enters the machine only as such a value inside a
/// batch. Serialises as a number; [`fmt::Display`] gives RFC 3339 with milliseconds.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// The latest timestamp, which is after every due time.
    pub const MAX: Self = Self(u64::MAX);

    /// Reads RFC 3339. A time before 1970 reads as the start of 1970, and a time in the last 26
    /// hours of the year 9999 as the last time before these hours.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        let time: jiff::Timestamp = text.parse().ok().or_else(|| end_of_9999(text))?;
        Some(Self(u64::try_from(time.as_millisecond()).unwrap_or(0)))
    }

    /// This time plus `ms` milliseconds, saturating.
    #[must_use]
    pub const fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds from `earlier` to this time; 0 when `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// The last time that jiff has, for a well-formed time of the year 9999. Many programs write
/// 9999-12-31T23:59:59Z for "never", which is past the range of jiff.
fn end_of_9999(text: &str) -> Option<jiff::Timestamp> {
    // The year before has the same days, and is in the range.
    let earlier = format!("9998{}", text.strip_prefix("9999")?);
    let is_time = earlier.parse::<jiff::Timestamp>().is_ok();
    is_time.then_some(jiff::Timestamp::MAX)
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = i64::try_from(self.0).unwrap_or(i64::MAX);
        let time = jiff::Timestamp::from_millisecond(ms).unwrap_or(jiff::Timestamp::MAX);
        write!(f, "{time:.3}")
    }
}

/// Times as RFC 3339, in configurations: for `with` of serde.
pub mod text {
    use serde::de::{Error, Unexpected};
    use serde::{Deserialize, Deserializer, Serializer};

    use super::Timestamp;

    /// Writes the time as RFC 3339.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(time: &Timestamp, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(time)
    }

    /// Reads an RFC 3339 time.
    ///
    /// # Errors
    /// The value is not such a time.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Timestamp, D::Error> {
        let text = String::deserialize(from)?;
        let wanted = "a time such as 2026-12-31T23:00:00Z";
        let wrong = || D::Error::invalid_value(Unexpected::Str(&text), &wanted);
        Timestamp::read(&text).ok_or_else(wrong)
    }

    /// The same for an optional time.
    pub mod optional {
        use super::{Deserializer, Serializer, Timestamp};

        /// As [`super::serialize()`].
        pub fn serialize<S: Serializer>(
            time: &Option<Timestamp>,
            to: S,
        ) -> Result<S::Ok, S::Error> {
            super::serialize(&time.unwrap_or_default(), to)
        }

        /// As [`super::deserialize()`].
        pub fn deserialize<'de, D: Deserializer<'de>>(
            from: D,
        ) -> Result<Option<Timestamp>, D::Error> {
            super::deserialize(from).map(Some)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_rfc_3339_with_milliseconds() {
        assert_eq!(Timestamp(0).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(
            Timestamp(1_763_000_000_123).to_string(),
            "2025-11-13T02:13:20.123Z"
        );
        assert!(Timestamp::MAX.to_string().starts_with("9999-"));
    }

    #[test]
    fn reads_the_last_day_of_the_year_9999() {
        let never = Timestamp::read("9999-12-31T23:59:59.9999999Z").expect("RFC 3339");
        assert!(Some(never) > Timestamp::read("9999-12-30T00:00:00Z"));
        assert_eq!(Timestamp::read(&never.to_string()), Some(never));
        assert_eq!(Timestamp::read("9999-12-32T00:00:00Z"), None);
        assert_eq!(Timestamp::read("9999-12-31T23:59:59"), None);
    }

    #[test]
    fn reads_rfc_3339_in_any_zone() {
        let read = |text: &str| Timestamp::read(text).map(|time| time.0);
        assert_eq!(read("2025-11-13T02:13:20.123Z"), Some(1_763_000_000_123));
        assert_eq!(
            read("2025-11-13T03:13:20.1234+01:00"),
            Some(1_763_000_000_123)
        );
        assert_eq!(read("1969-12-31T23:59:59Z"), Some(0));
        assert_eq!(read("tomorrow"), None);
    }
}
