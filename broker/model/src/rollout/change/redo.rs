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
    /// The first event. Default: where the side began that is no longer in force.
    pub from: Option<Start>,
    /// Whether to only count what would change.
    pub dry_run: bool,
    /// Whether to also correct events whose wrong message no longer waits. Consumers may then
    /// process an event a second time.
    pub include_consumed: bool,
    /// `next` of the previous step. Send the other fields again with it.
    pub after: Option<String>,
}

/// The results of one step. Those of a whole redo are the sums over its steps.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct ChangeRedoStep {
    /// Where the next step begins; absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The events that all steps will read. It is 0 after the first step.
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
}

impl ChangeRedoStep {
    /// Takes back what was counted after `earlier`, apart from the corrections.
    pub fn forget_unchanged_since(&mut self, mut earlier: Self) {
        for row in &mut self.queues {
            row.consumed = earlier.queue(&row.queue).consumed;
        }
        self.events = earlier.events;
        self.consumed = earlier.consumed;
        self.failed = earlier.failed;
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
