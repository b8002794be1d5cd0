//! Chooses the stamp of a new entry, which makes its message id unique.

use millrace_model::messaging::totals::Entrance;
use millrace_model::{Feature, Stamp, Timestamp};

use super::{Arrival, Queue};

impl Queue {
    /// Returns the stamp of an entry appended at `at`. An entry from another queue keeps its own.
    pub(super) fn stamp(&self, at: Timestamp, arrival: &Arrival) -> Stamp {
        // The id of a sent message is derived from the send command, so no stamp may be added.
        let is_sent = matches!(arrival.entrance, Entrance::Sent { .. });
        match arrival.marks.stamp {
            Stamp::None if is_sent || !self.rules.format.has(Feature::UniqueIds) => Stamp::None,
            Stamp::None if arrival.letter.is_some() => Stamp::OldLetter(at),
            Stamp::None | Stamp::OldLetter(_) => Stamp::Appended(at),
            // Forget the earlier receives: the count restarts for a dead letter or a redelivery.
            Stamp::Received(value, _) if !is_sent => Stamp::Random(value),
            stamp => stamp,
        }
    }
}
