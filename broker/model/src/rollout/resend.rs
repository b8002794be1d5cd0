//! A resend: retained events go to one queue again, after a consumer's mistake.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::unknown::Unknowns;
use crate::filter::FilterConfig;
use crate::rollout::change::AdmissionChoice;
use crate::time::{Timestamp, text};

/// Asks for the next step of a resend. All conditions must hold, and at least one besides `topics`
/// must be given.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ResendRequest {
    /// Only events that match this filter, as in a subscription. Needs `peek` on their topics.
    pub filter: Option<FilterConfig>,
    /// Only events that their topic accepted at this time or later.
    #[serde(with = "text::optional")]
    #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
    pub from_time: Option<Timestamp>,
    /// Only those that it accepted before this time.
    #[serde(with = "text::optional")]
    #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
    pub to_time: Option<Timestamp>,
    /// Only messages that were acknowledged at this time or later. Needs `peek` on the queue.
    #[serde(with = "text::optional")]
    #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
    pub acked_from: Option<Timestamp>,
    /// Only those that were acknowledged before this time. If it is absent or in the future,
    /// messages that were resent since `acked_from` are left.
    #[serde(with = "text::optional")]
    #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
    pub acked_to: Option<Timestamp>,
    /// Only events that were published to these topics. Default: all that lead to the queue.
    #[schema(max_items = 1000)]
    pub topics: Vec<String>,
    /// Only the event with this sequence in the one topic of `topics`.
    #[serde(deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1)]
    pub sequence: Option<u64>,
    /// Whether to only count what would be sent.
    pub dry_run: bool,
    /// Whether the messages get new ids, for consumers that drop an id that they have seen.
    pub new_ids: bool,
    /// What to do with a stored event that another admission has stored, and that the one in force
    /// would alter. Default: leave and count it.
    pub admission: Option<AdmissionChoice>,
    /// The step ends once it has sent this many messages.
    #[serde(deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1, maximum = 4_294_967_295_u32)]
    pub limit: Option<u32>,
    /// The `id` of an interrupted resend of the same selection, which then doubles nothing.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub resume: Option<String>,
    /// `next` of the previous step. Send the other fields again with it.
    pub after: Option<String>,
}

/// The results of one step, in messages. Those of a whole resend are the sums over its steps. The
/// first step only measures, so that the client has the `id` before anything is sent.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct ResendStep {
    /// Identifies the resend.
    pub id: String,
    /// Where the next step begins; absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// In the first step, the number of events that the whole resend reads.
    pub total: u64,
    /// The number of events that this step has read.
    pub processed: u64,
    /// Why it cannot go on for now. Repeat the request after a pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// The selected messages that the queue got.
    pub selected: u64,
    /// The messages that were sent.
    pub sent: u64,
    /// Sent messages that differ from the first ones, because the routing has changed.
    pub differing: u64,
    /// Sent messages that an earlier resend had sent too.
    pub resent_before: u64,
    /// Sent messages that follow later waiting ones of their FIFO key, which were too many to move.
    pub out_of_order: u64,
    /// Left, because they still wait in the queue, or a consumer has them.
    pub waiting: u64,
    /// Left, because they wait in the dead-letter queue.
    pub dead_letters: u64,
    /// Left, because this resend has sent them already, or any resend has since their ack.
    pub already_sent: u64,
    /// Left, because the routing in force does not send their events to the queue.
    pub not_routed: u64,
    /// Left, because a schema or plugin in force fails on them, or their subscription is paused.
    pub failed: u64,
    /// Acknowledged messages that were sent directly, and so have no retained event.
    pub without_event: u64,
    /// What else was left, or may be missing from the selection.
    pub unknown: Unknowns,
    /// In the first step: the topics that do not retain the whole period.
    pub gaps: Vec<RetentionGap>,
    /// In the first step: when the queue's history begins, if the period of acks begins earlier.
    #[serde(with = "text::optional", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub history_since: Option<Timestamp>,
}

/// Events of the period that a topic no longer retains.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct RetentionGap {
    /// The topic, if the caller may read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// When its oldest retained event was accepted; absent if it retains none.
    #[serde(with = "text::optional", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub retained_since: Option<Timestamp>,
    /// The most messages that are missing. It comes from the queue's history, if that covers the
    /// period, and is otherwise the number of all events that the topic has dropped.
    pub missing: u64,
}
