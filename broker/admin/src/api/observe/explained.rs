//! An explained event, as answers show it.

use millrace_gateway::DeadLetterView;
use millrace_model::Name;
use millrace_model::messaging::timeline::NamedExit;
use millrace_service::{DeliveryState, DeliveryStatus, SubscriptionDecision};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::observe::plugin_log::LineView;

/// What one subscription decided about an event.
#[derive(Serialize, ToSchema)]
pub(crate) struct DecisionView<'a> {
    /// The topic, if it differs from the one published to.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    /// The subscription; absent if it was changed or deleted too long ago.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    /// The number of its version that decided, as in its list of versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// `delivered`, `filtered`, `dropped` or `parked`; `held` if a plugin with timers has kept it,
    /// `waiting` if a subscription that runs from events has not reached it yet, and `skipped` if a
    /// replay moved its cursor past it.
    outcome: &'static str,
    /// The plugin version that ran, as `name@version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    plugin: Option<&'a str>,
    /// Eight hex digits that identify its configuration, as in the deployment history.
    #[serde(skip_serializing_if = "Option::is_none")]
    config_digest: Option<&'a str>,
    /// The lookups that its stages pinned, as `name@version`.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(required = false)]
    lookups: &'a [String],
    /// WebAssembly instructions that the plugin used for the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    fuel: Option<u64>,
    /// Total bytes of the edited events that the plugin produced.
    #[serde(skip_serializing_if = "Option::is_none")]
    edited_bytes: Option<u32>,
    /// A human-readable reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    /// Where the event was delivered.
    to: Vec<PlaceView<'a>>,
    /// The plugin's log lines for the event, if the nodes still have them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    log: Vec<LineView<'a>>,
}

/// A destination of an event: a queue, a topic, or the subscription's parked list.
#[derive(Serialize, ToSchema)]
pub(crate) struct PlaceView<'a> {
    /// The queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<&'a str>,
    /// The topic, whose subscriptions are also listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    /// The sequence of the message in the queue, or of the event in the parked list.
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    /// `ready`, `delayed`, `leased`, `parked`, `gone`, or `carried` to another data group.
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<&'static str>,
    /// Where a message that is `gone` or `carried` is now, if it was found.
    #[serde(skip_serializing_if = "Option::is_none")]
    found: Option<FoundView<'a>>,
    /// Set if a queue that could have it was too long or unavailable, you may not peek at it, or it
    /// is no longer the dead-letter queue.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    search_incomplete: bool,
    /// How the message left this queue and those to which it moved, oldest first.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(required = false)]
    exits: &'a [NamedExit],
}

/// A message in a dead-letter queue, after a redrive, or in another data group.
#[derive(Serialize, ToSchema)]
pub(crate) struct FoundView<'a> {
    queue: &'a str,
    sequence: u64,
    /// `ready`, `delayed` or `leased`.
    state: &'static str,
    /// Why it is a dead letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letter: Option<DeadLetterView<'a>>,
}

impl<'a> From<&'a SubscriptionDecision> for DecisionView<'a> {
    fn from(told: &'a SubscriptionDecision) -> Self {
        Self {
            topic: told.topic.as_ref().map(Name::as_str),
            name: told.name.as_ref().map(Name::as_str),
            version: told.version,
            outcome: told.outcome.as_str(),
            plugin: told.plugin.as_deref(),
            config_digest: told.config_digest.as_deref(),
            lookups: &told.lookups,
            fuel: Some(told.fuel).filter(|fuel| *fuel > 0),
            edited_bytes: Some(told.edited_bytes).filter(|bytes| *bytes > 0),
            reason: told.reason.as_deref(),
            to: told.to.iter().map(PlaceView::from).collect(),
            log: told.log.iter().map(LineView::from).collect(),
        }
    }
}

impl<'a> From<&'a DeliveryStatus> for PlaceView<'a> {
    fn from(place: &'a DeliveryStatus) -> Self {
        Self {
            queue: place.queue.as_ref().map(Name::as_str),
            topic: place.topic.as_ref().map(Name::as_str),
            sequence: place.sequence,
            state: place.state.map(DeliveryState::as_str),
            found: place.found.as_ref().map(|(queue, entry)| FoundView {
                queue: queue.as_str(),
                sequence: entry.sequence,
                state: DeliveryState::from(entry.state).as_str(),
                dead_letter: entry.dead_letter.as_deref().map(DeadLetterView::from),
            }),
            search_incomplete: place.is_search_incomplete,
            exits: &place.exits,
        }
    }
}
