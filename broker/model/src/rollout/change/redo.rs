//! The redo of a change, which a client advances step by step.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::unknown::Unknowns;
use crate::jobs::cursor::Start;
use crate::rollout::lookup_change::LookupChange;

/// Asks for the next step of a redo.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ChangeRedo {
    /// What the change was. Default: the mistake if it was rolled back, and the fix if it is in
    /// force. A change that was edited since needs this, or `from`.
    pub role: Option<ChangeRole>,
    /// Gives every event from here on the present version of the members, whichever it had.
    /// Default: only the events that the mistake routed.
    pub from: Option<Start>,
    /// Whether to only count what would change.
    pub dry_run: bool,
    /// Whether to also correct events whose wrong message no longer waits. Consumers may then
    /// process an event a second time. It also sends messages that would have expired.
    pub include_consumed: bool,
    /// The queues, each as `queue/NAME`, from which wrong messages may be deleted without a
    /// replacement.
    #[schema(max_items = 1000)]
    pub destroy: Vec<String>,
    /// Whether to append a correction that cannot be put before the later messages of its FIFO key.
    pub append: bool,
    /// What to do with a stored event that another admission has stored, and that the one in force
    /// would alter. Default: leave and count it.
    pub admission: Option<AdmissionChoice>,
    /// Whether to correct what the caller has rights for and count the rest, instead of a 403.
    pub partial: bool,
    /// The most events that this step corrects.
    #[serde(deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1, maximum = 4_294_967_295_u32)]
    pub limit: Option<u32>,
    /// `next` of the previous step. Send the other fields again with it.
    pub after: Option<String>,
}

/// What a change was, for its redo.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeRole {
    /// Its new side was wrong.
    Mistake,
    /// Its old side was wrong.
    Fix,
}

/// How a redo treats an event that another admission has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AdmissionChoice {
    /// Route what the admission in force makes of it. A pseudonym would be made twice.
    Rerun,
    /// Route it as it is stored. A redaction that was added since would be skipped.
    Skip,
}

/// The results of one step. Those of a whole redo are the sums over its steps.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct ChangeRedoStep {
    /// Where the next step begins; absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The events that all steps will read. After the first step it is 0, unless the redo will
    /// return to events for a full queue.
    pub total: u64,
    /// The events that this step has read.
    pub processed: u64,
    /// Those that were compared with the routing in force.
    pub events: u64,
    /// Those that were corrected, at least in some queue.
    pub changed: u64,
    /// The messages by queue.
    pub queues: Vec<RedoneQueue>,
    /// The entries that have left parked lists.
    pub unparked: u64,
    /// Events left wrong in some queue, because a message was received, has expired or was deleted.
    pub consumed: u64,
    /// Events that were corrected although a consumer has, or may have, had a wrong message.
    pub repeated: u64,
    /// Events left unchanged, because the routing in force parks or refuses them, or fails on them.
    pub failed: u64,
    /// Corrected events from before format 7 whose `Millrace-Delay-Seconds`, if they had one, is no
    /// longer known. Their messages are due as if they had none.
    pub unknown_delays: u64,
    /// Corrected events that were put into a FIFO queue. They follow the later messages of their
    /// keys that consumers have already received.
    pub inserted: u64,
    /// The events that wait for room in a queue at the end of this step. This is no sum.
    pub waiting: u64,
    /// When the first event was accepted that `from` would correct, and this step has left.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub left_since: Option<String>,
    /// Retained events from before the replaced routing, which only `from` includes.
    pub earlier: u64,
    /// Events left, at least in some queue, because their right outcome or their messages are not
    /// known.
    pub unknown: Unknowns,
    /// The lookups of which some events had another version. Only the first step has them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(required = false)]
    pub lookup_changes: BTreeSet<LookupChange>,
    /// Why the next event must wait, as for a full queue. Repeat the request after a pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

/// The effect of a step on one queue.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct RedoneQueue {
    /// The queue.
    pub queue: String,
    /// Missing messages that were sent.
    pub sent: u64,
    /// Wrong messages that were deleted.
    pub retracted: u64,
    /// Wrong messages that no longer wait.
    pub consumed: u64,
    /// Wrong messages that stay, since nothing would replace them. `destroy` deletes them.
    #[serde(skip_serializing_if = "is_zero")]
    #[schema(required = false)]
    pub unreplaced: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl ChangeRedoStep {
    /// Takes back what was counted after `earlier`, apart from the corrections.
    pub fn forget_unchanged_since(&mut self, mut earlier: Self) {
        for row in &mut self.queues {
            let before = earlier.queue(&row.queue);
            row.consumed = before.consumed;
            row.unreplaced = before.unreplaced;
        }
        self.total = earlier.total;
        self.events = earlier.events;
        self.consumed = earlier.consumed;
        self.failed = earlier.failed;
        self.earlier = earlier.earlier;
        self.unknown = earlier.unknown;
    }

    /// The counts of a queue.
    pub fn queue(&mut self, name: &str) -> &mut RedoneQueue {
        let search = self
            .queues
            .binary_search_by(|row| row.queue.as_str().cmp(name));
        let index = search.unwrap_or_else(|index| {
            self.queues.insert(
                index,
                RedoneQueue {
                    queue: name.to_owned(),
                    ..RedoneQueue::default()
                },
            );
            index
        });
        &mut self.queues[index]
    }
}
