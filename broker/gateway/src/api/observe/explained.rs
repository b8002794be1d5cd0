//! An explained event, as answers show it.

use millrace_model::Name;
use millrace_service::{DeliveryState, DeliveryStatus, SubscriptionDecision};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::observe::plugin_log::LineView;

/// What one subscription decided about an event.
#[derive(Serialize, ToSchema)]
pub(crate) struct DecisionView<'a> {
    /// The topic, where it is not the one published to.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    topic: Option<&'a str>,
    /// The subscription; absent when it was changed or deleted so long ago that it is forgotten.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    name: Option<&'a str>,
    /// `delivered`, `filtered`, `dropped` or `parked`; `waiting` when a subscription that runs from
    /// events has not come to it.
    outcome: &'static str,
    /// The plugin version that ran, as `name@version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    plugin: Option<&'a str>,
    /// WebAssembly instructions that the plugin used for the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    fuel: Option<u64>,
    /// Bytes of the changed forms that the plugin made of the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    edited_bytes: Option<u32>,
    /// Why, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<&'a str>,
    /// Where it brought the event.
    to: Vec<PlaceView<'a>>,
    /// What the plugin wrote while it ran for the event, as far as the nodes still have it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    log: Vec<LineView<'a>>,
}

/// Where a subscription brought an event: a queue, a topic, or its own parked list.
#[derive(Serialize, ToSchema)]
pub(crate) struct PlaceView<'a> {
    /// The queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    queue: Option<&'a str>,
    /// The topic, whose subscriptions are told of, too.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    topic: Option<&'a str>,
    /// The number of the message in the queue, or of the event in the parked list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sequence: Option<u64>,
    /// `ready`, `delayed`, `leased`, `parked`, `gone`, or `carried` to another data group.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    state: Option<&'static str>,
}

impl<'a> From<&'a SubscriptionDecision> for DecisionView<'a> {
    fn from(told: &'a SubscriptionDecision) -> Self {
        Self {
            topic: told.topic.as_ref().map(Name::as_str),
            name: told.name.as_ref().map(Name::as_str),
            outcome: told.outcome.as_str(),
            plugin: told.plugin.as_deref(),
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
        }
    }
}
