//! The id of a resend, and where its next step begins. The client keeps both.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use millrace_model::messaging::output;
use millrace_model::{Timestamp, TopicId};

use crate::ServiceError;

/// The bits of an id that tell runs of the same millisecond apart.
const RANDOM_BITS: u32 = 8;

/// The last bits of an id, which check the others and the selection.
const CHECK_BITS: u32 = 12;

/// Identifies a run, and holds the time at which it began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RunId(pub(super) u64);

impl RunId {
    /// `selection` is the fingerprint of what the run selects.
    pub(super) fn new(began_at: Timestamp, random: u64, selection: u64) -> Self {
        let stem = (began_at.0 << RANDOM_BITS) | (random % (1 << RANDOM_BITS));
        Self::with_check(stem, selection)
    }

    fn with_check(stem: u64, selection: u64) -> Self {
        let checked = [stem.to_le_bytes(), selection.to_le_bytes()];
        let check = output::byte_hash(checked.as_flattened()) % (1 << CHECK_BITS);
        Self((stem << CHECK_BITS) | check)
    }

    /// Reads the id of a run to resume. Under a mistyped one, everything would be sent again.
    pub(super) fn resumed(text: &str, selection: u64) -> Result<Self, ServiceError> {
        let id = Self::parse(text, "/resume")?;
        if id == Self::with_check(id.0 >> CHECK_BITS, selection) {
            return Ok(id);
        }
        let detail = "the id to resume is not that of a resend of this selection: check it, and \
                      repeat the selection unchanged";
        Err(ServiceError::problem("/resume", "invalid_value", detail))
    }

    /// Returns the inverse of `to_string`. `pointer` names the field of the request.
    fn parse(text: &str, pointer: &str) -> Result<Self, ServiceError> {
        let is_hex = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        match u64::from_str_radix(text, 16) {
            Ok(id) if is_hex => Ok(Self(id)),
            _ => Err(ServiceError::problem(
                pointer,
                "invalid_value",
                "must be the id of a resend: 16 hexadecimal digits",
            )),
        }
    }

    /// Returns the end of every period that the run selects. So a resumed run takes no more events,
    /// and none takes the acks of its own messages.
    pub(super) fn horizon(self) -> Timestamp {
        Timestamp(self.0 >> (RANDOM_BITS + CHECK_BITS)).plus_ms(1)
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Written as `RUN-TOPIC.FROM.UNTIL-…`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) run: RunId,
    /// The events that are left to read. No range is empty.
    pub(super) unread: BTreeMap<TopicId, Range<u64>>,
}

impl Position {
    pub(super) fn parse(text: &str) -> Result<Self, ServiceError> {
        Self::read(text).ok_or_else(|| {
            let detail = "must be the `next` of the previous step";
            ServiceError::problem("/after", "invalid_value", detail)
        })
    }

    fn read(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let run = RunId::parse(parts.next()?, "/after").ok()?;

        let mut unread = BTreeMap::new();
        for part in parts {
            let [topic, from, until] = Vec::from_iter(part.split('.')).try_into().ok()?;
            let events: Range<u64> = from.parse().ok()?..until.parse().ok()?;
            if events.is_empty() {
                return None;
            }
            unread.insert(TopicId(topic.parse().ok()?), events);
        }
        Some(Self { run, unread })
    }

    /// Counts the events that are left to read.
    pub(super) fn remaining(&self) -> u64 {
        let counts = self.unread.values().map(|events| events.end - events.start);
        counts.fold(0, u64::saturating_add)
    }

    /// Returns the `next` of a step that has ended here.
    pub(super) fn next(&self) -> Option<String> {
        if self.unread.is_empty() {
            return None;
        }
        let mut text = self.run.to_string();
        for (topic, events) in &self.unread {
            text += &format!("-{}.{}.{}", topic.0, events.start, events.end);
        }
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_as_it_was_written() {
        let position = Position {
            run: RunId::new(Timestamp(1_800_000_000_000), u64::MAX, 7),
            unread: [(TopicId(3), 5..9), (TopicId(4), 1..2)].into(),
        };

        let text = position.next().expect("events are left");

        assert_eq!(Position::read(&text).as_ref(), Some(&position));
        assert_eq!(position.remaining(), 5);
        assert_eq!(position.run.horizon(), Timestamp(1_800_000_000_001));
        for wrong in ["", "12", &format!("{text}-5.2.2"), &format!("{text}-5.2")] {
            assert_eq!(Position::read(wrong), None, "{wrong}");
        }
    }
}
