//! What other groups have accepted for this one is taken in, exactly once.
//!
//! Each source numbers what it carries; the last number taken in is a row here. Whoever carries the
//! same twice, because an answer was lost or the leader changed, changes nothing the second time.

use millrace_model::GroupId;
use serde::{Deserialize, Serialize};

use crate::keys;
use crate::records::{Record, Records};

/// How far one source was taken in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inbox {
    /// The last sequence of the source's outbox that was taken in.
    pub(crate) last: u64,
    /// How many items were dropped because their queue or subscription was deleted.
    pub(crate) dropped: u64,
}

/// How far each source was taken in.
pub(crate) type Inboxes = Records<Inbox>;

impl Record for Inbox {
    type Id = GroupId;
    const TAG: u8 = keys::INBOX;
    const NAME: &str = "an inbox";

    fn violation(&self) -> Option<&'static str> {
        (self.dropped > self.last).then_some("more was dropped than taken in")
    }
}

impl Inbox {
    /// Notes what was taken in, or dropped for want of a place.
    pub(crate) fn take(&mut self, sequence: u64, has_place: bool) {
        assert_eq!(
            sequence,
            self.last + 1,
            "everything is taken in once and in order"
        );
        self.last = sequence;
        self.dropped += u64::from(!has_place);
    }
}
