//! The request for an erasure, and the results of its steps.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::name::Name;
use crate::filter::FilterConfig;
use crate::problem::Problem;
use crate::time::Timestamp;

/// The maximum number of retained events that one erasure selects. Its position lists them.
pub const EVENTS_MAX: usize = 100_000;

/// The maximum number of items in each list of a request.
const ITEMS_MAX: usize = 1_000;

/// The maximum number of texts to look for, each of which costs a pass over every event.
const MENTIONS_MAX: usize = 32;

/// The maximum length of a mention or a reference.
const TEXT_BYTES_MAX: usize = 256;

/// Selects events to erase. It names a person, so nothing stores, logs or quotes it.
#[derive(Clone, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ErasureRequest {
    /// The events and messages that match this filter, as in a subscription.
    pub filter: Option<FilterConfig>,
    /// Instead of a filter: these sequences of the one topic or queue that is named.
    #[schema(max_items = 1_000)]
    #[serde(deserialize_with = "crate::whole::list")]
    pub sequences: Option<Vec<u64>>,
    /// Only those that entered their topic or queue at this time or later.
    #[serde(with = "crate::time::text::optional")]
    #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
    pub from_time: Option<Timestamp>,
    /// Only those that entered before this time.
    #[serde(with = "crate::time::text::optional")]
    #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
    pub to_time: Option<Timestamp>,
    /// Select only in these topics. Messages that were made from their events are erased in all
    /// queues. Default: all, unless `queues` is given.
    #[schema(value_type = Vec<String>, max_items = 1_000)]
    pub topics: BTreeSet<Name>,
    /// Select only in these queues. Default: all, unless `topics` is given.
    #[schema(value_type = Vec<String>, max_items = 1_000)]
    pub queues: BTreeSet<Name>,
    /// Texts to look for in all that stays. What has one is listed, and not deleted.
    #[schema(max_items = 32)]
    pub mentions: Vec<String>,
    /// A text for the audit log, such as the number of a ticket.
    #[schema(max_length = 256)]
    pub reference: Option<String>,
    /// Only count.
    pub dry_run: bool,
    /// Consent to erasing more than a tenth of a topic's retained events.
    pub allow_broad: bool,
    /// The `next` of the previous response. Keep the other fields as they were.
    pub after: Option<String>,
}

impl ErasureRequest {
    /// Validates all but the filter and the position.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut require = |holds: bool, pointer: &str, detail: &str| {
            if !holds {
                problems.push(Problem::new(pointer, "invalid_value", detail));
            }
        };

        if let Some(sequences) = &self.sequences {
            let has_times = self.from_time.is_some() || self.to_time.is_some();
            let has_one_place = self.topics.len() + self.queues.len() == 1;
            let has_size = (1..=ITEMS_MAX).contains(&sequences.len());
            require(has_size, "/sequences", "must have 1 to 1000 items");
            require(
                has_one_place,
                "/sequences",
                "needs exactly one topic or queue",
            );
            require(
                self.filter.is_none() && !has_times,
                "/sequences",
                "cannot be combined with a filter or a time",
            );
        } else {
            let detail = "the selection is empty: give a filter with a condition, or sequences";
            require(
                self.filter.as_ref().is_some_and(has_condition),
                "/filter",
                detail,
            );
        }

        require(
            self.topics.len() <= ITEMS_MAX,
            "/topics",
            "must have at most 1000 items",
        );
        require(
            self.queues.len() <= ITEMS_MAX,
            "/queues",
            "must have at most 1000 items",
        );

        let is_text = |text: &String| !text.trim().is_empty() && text.len() <= TEXT_BYTES_MAX;
        require(
            self.mentions.len() <= MENTIONS_MAX && self.mentions.iter().all(is_text),
            "/mentions",
            "must have at most 32 texts of 1 to 256 bytes",
        );
        require(
            self.reference.iter().all(is_text),
            "/reference",
            "must have 1 to 256 bytes",
        );
        problems
    }

    /// Whether it names no topic and no queue, and so selects in all.
    #[must_use]
    pub fn is_account_wide(&self) -> bool {
        self.topics.is_empty() && self.queues.is_empty()
    }
}

/// Whether a filter has any value to compare events with.
fn has_condition(filter: &FilterConfig) -> bool {
    fn has_value(value: &serde_json::Value) -> bool {
        match value {
            serde_json::Value::Object(members) => members.values().any(has_value),
            serde_json::Value::Array(items) => items.iter().any(has_value),
            _ => true,
        }
    }

    let fields = serde_json::to_value(filter).unwrap_or_default();
    let mut conditions = ["match", "tags", "keys"]
        .into_iter()
        .map(|name| &fields[name]);
    conditions.any(|condition| !condition.is_null() && has_value(condition))
}

/// The results of one request. Add those of all requests.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct ErasureStep {
    /// What it has erased, or would erase.
    pub erased: Vec<ErasedCounts>,
    /// What stays. The erasure is complete only if no response lists anything. Items can repeat.
    pub left: Vec<Leftover>,
    /// The topics of which it selects more than a tenth.
    pub broad_topics: Vec<String>,
    /// The links that were given selected events. Erase these at the other end too.
    pub links: BTreeSet<String>,
    /// Topics that do not retain the source events of all messages. Edited copies may be missed.
    pub unretained_topics: BTreeSet<String>,
    /// The ids of selected events that a stateful plugin may have kept. This erasure looks for them
    /// in states and outputs. A later one needs them among its `mentions`.
    pub held_ids: BTreeSet<String>,
    /// The number of events, messages and keys that it has examined.
    pub scanned: u64,
    /// Pass it as `after` to continue. Absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub next: Option<String>,
}

/// A kind of place that can hold personal data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlaceKind {
    /// The retained events of a topic.
    Topic,
    /// The parked events of a subscription.
    Parked,
    /// The messages of a queue, and those that it keeps for a rewind.
    Queue,
    /// The state of a subscription's plugin.
    State,
    /// The timers of a subscription's plugin.
    Timer,
    /// A version of a lookup.
    Lookup,
    /// The event that a schedule publishes.
    Schedule,
}

/// The events or messages that an erasure deletes from one place.
#[derive(Debug, Serialize, ToSchema)]
pub struct ErasedCounts {
    /// The kind of the place.
    pub kind: PlaceKind,
    /// Its name; `TOPIC/SUBSCRIPTION` for a parked list.
    pub name: String,
    /// Those that match the selection.
    pub matching: u64,
    /// Those that do not, but were made from a selected or an erased event.
    pub derived: u64,
    /// How many of both no consumer has acknowledged.
    pub unprocessed: u64,
}

/// Something that an erasure leaves, or could not check.
#[derive(Debug, Serialize, ToSchema)]
pub struct Leftover {
    /// The kind of its place.
    pub kind: PlaceKind,
    /// The name of its place, as in `orders/daily` or `tiers@3`; `null` if you may not see it.
    pub name: Option<String>,
    /// Why it stays.
    pub reason: LeftReason,
    /// The sequence of an event or message.
    pub sequence: Option<u64>,
    /// The key of a value or a timer.
    pub key: Option<String>,
}

/// Why an erasure leaves something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LeftReason {
    /// It mentions a text but is not selected, so it may hold other people's data too.
    Mention,
    /// The event is not selected, but is the source of selected messages, and could be again.
    Source,
    /// The filter exceeded its work limit on it.
    Undecided,
    /// The message was made from a selected event, but you may not erase it.
    Forbidden,
    /// You may not search the place.
    NotSearched,
    /// The message was made from a selected event, and belongs to another account.
    OtherAccount,
    /// The message waits in the buffer of a link.
    LinkBuffer,
    /// The message belongs to an open transaction.
    Transaction,
    /// The place has messages that do not name their event, and got edited copies of a selected
    /// one before format 7. For a state: the plugin's outputs name no event, so only `mentions`
    /// with a text of the data find them.
    Untraced,
    /// A stateful plugin may have kept more selected events than one erasure can follow by id.
    TooManyHeld,
    /// Messages were redriven, rewound or published by a push during each search.
    Unsettled,
    /// The queue's push may have been publishing an erased message. A repeat finds that event.
    Pushing,
}
