//! Redos: reprocess retained events with another plugin version, and correct their deliveries.

mod encoding;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::encoding::json_text;
use crate::base::id::{QueueId, TopicId};
use crate::config::pipeline::Pipeline;
use crate::jobs::cursor::BlockReason;
use crate::jobs::job::{JobState, long_job};
use crate::time::Timestamp;

/// The maximum number of changed events that a redo lists as examples.
const EXAMPLES_MAX: usize = 10;

/// A job that reprocesses a subscription's events in small steps.
///
/// Invariants: `from <= next <= to + 1`; it runs exactly while `ended_at` is `None`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct RedoTask {
    /// Its number: the first one of a subscription is 1.
    pub id: u64,
    /// The topic of the subscription.
    pub topic: TopicId,
    /// The plugins that decide now, under their full names.
    #[serde(with = "json_text")]
    pub pipeline: Pipeline,
    /// The mode.
    pub mode: RedoMode,
    /// The first event.
    pub from: u64,
    /// The last event.
    pub to: u64,
    /// The next event.
    pub next: u64,
    /// The results so far.
    pub found: RedoCounts,
    /// Why the next event is blocked, or why the redo failed.
    pub obstacle: Option<BlockReason>,
    /// When it began.
    pub started_at: Timestamp,
    /// When it ended, if it has.
    pub ended_at: Option<Timestamp>,
    /// Its status.
    pub state: JobState,
}

/// The mode of a redo. The first two are encoded as `false` and `true`, as in format 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedoMode {
    /// Corrects the messages.
    Correct,
    /// Only counts what it would change.
    Dry,
    /// As `Correct`, and each message that it sends has a new id.
    CorrectWithNewIds,
    /// As `Dry`, for a redo with new ids.
    DryWithNewIds,
    /// The mode of every redo from [`crate::Feature::SelectiveRedos`] on.
    Selective(RedoOptions),
}

/// The options of a redo.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedoOptions {
    /// Whether it only counts what it would change.
    pub is_dry: bool,
    /// Whether each message that it sends has a new id.
    pub has_new_ids: bool,
    /// Whether it leaves an event unchanged if one of its wrong messages was consumed.
    pub is_waiting_only: bool,
    /// The version that runs.
    pub version: RedoVersion,
}

/// The version that a redo runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedoVersion {
    /// Plugins that no kept version has with these destinations.
    #[default]
    Unknown,
    /// The plugins of this version, with the destinations that the subscription has for them.
    Matching(u64),
    /// The plugins and the destinations of this version.
    Named(u64),
}

impl RedoVersion {
    /// Its number.
    #[must_use]
    pub fn number(self) -> Option<u64> {
        match self {
            Self::Unknown => None,
            Self::Matching(number) | Self::Named(number) => Some(number),
        }
    }
}

/// The events with a wrong message that a consumer had received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RedoConsumed)]
pub struct Consumed {
    /// Events with a wrong message that a consumer had already received.
    pub events: u64,
    /// Those among them that have a correction to send, and so are processed a second time unless
    /// `waiting_only` leaves them out.
    pub repeated: u64,
}

impl RedoMode {
    /// The mode with these properties.
    #[must_use]
    pub fn new(is_dry: bool, has_new_ids: bool) -> Self {
        match (is_dry, has_new_ids) {
            (false, false) => Self::Correct,
            (true, false) => Self::Dry,
            (false, true) => Self::CorrectWithNewIds,
            (true, true) => Self::DryWithNewIds,
        }
    }

    /// Its options.
    #[must_use]
    pub fn options(self) -> RedoOptions {
        match self {
            Self::Selective(options) => options,
            _ => RedoOptions {
                is_dry: matches!(self, Self::Dry | Self::DryWithNewIds),
                has_new_ids: matches!(self, Self::CorrectWithNewIds | Self::DryWithNewIds),
                ..RedoOptions::default()
            },
        }
    }

    /// Whether nothing is changed.
    #[must_use]
    pub fn is_dry(self) -> bool {
        self.options().is_dry
    }

    /// Whether the messages get new ids ([`crate::Feature::RedoIds`]).
    #[must_use]
    pub fn has_new_ids(self) -> bool {
        self.options().has_new_ids
    }

    /// Whether the redo has [`RedoCounts::consumed`].
    #[must_use]
    pub fn counts_consumed(self) -> bool {
        matches!(self, Self::Selective(_))
    }
}

/// The results of a redo; for a dry one, the predicted results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedoCounts {
    /// Events whose outcome changed.
    pub changed: u64,
    /// Sequences of the first of them.
    pub examples: Vec<u64>,
    /// Events that have left the parked list.
    pub unparked: u64,
    /// Events that the plugin fails on: they stay as they are.
    pub failed: u64,
    /// Why it failed on the first of them.
    pub failure: Option<BlockReason>,
    /// Events left unchanged because their deliveries are not fully known: they were or would be
    /// forwarded to a topic, or have more than [`crate::limit::DECISIONS_KEPT_MAX`] deliveries.
    pub passed_over: u64,
    /// Events that the topic dropped before the redo reached them.
    pub gone: u64,
    /// Messages by queue.
    pub queues: BTreeMap<QueueId, Corrected>,
    /// The events that were consumed. It is encoded after the task, if the mode counts them.
    #[serde(skip)]
    pub consumed: Consumed,
}

/// The corrections of a redo in one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Corrected {
    /// Wrong messages that were still waiting, and were retracted.
    pub recalled: u64,
    /// Wrong messages that a consumer had already received.
    pub consumed: u64,
    /// Missing messages that were sent.
    pub sent: u64,
}

long_job!(RedoTask);

impl RedoCounts {
    /// Counts a changed event.
    pub fn change(&mut self, sequence: u64) {
        self.changed += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(sequence);
        }
    }

    /// Counts an event that the plugin fails on.
    pub fn fail(&mut self, why: BlockReason) {
        self.failed += 1;
        self.failure.get_or_insert(why);
    }

    /// Adds to the counts of a queue.
    pub fn add(&mut self, queue: QueueId, more: &Corrected) {
        let counts = self.queue(queue);
        counts.recalled += more.recalled;
        counts.consumed += more.consumed;
        counts.sent += more.sent;
    }

    /// The counts of a queue.
    pub fn queue(&mut self, queue: QueueId) -> &mut Corrected {
        self.queues.entry(queue).or_default()
    }
}
