//! The subscriptions of this group that run over the events which their topic keeps.

use millrace_model::SubscriptionId;
use millrace_model::jobs::cursor::{Cursor, Replaying};

use crate::keys;
use crate::records::{Record, Records};

/// How far each of them is.
pub(crate) type Cursors = Records<Cursor>;

impl Record for Cursor {
    type Id = SubscriptionId;
    const TAG: u8 = keys::CURSOR;
    const NAME: &str = "a subscription that runs over events";

    fn violation(&self) -> Option<&'static str> {
        if self.needs > self.next {
            return Some("it needs less than its next event");
        }
        let is_over = |it: Replaying| self.next > it.to || it.to >= it.then;
        let is_over = self.replay.is_some_and(is_over);
        is_over.then_some("its replay is over, or has no end")
    }
}
