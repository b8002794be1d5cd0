//! Events that a topic keeps.

use bytes::Bytes;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::page::{self, Page};
use millrace_gateway::http::query::{LIMIT, Param, Query, invalid};
use millrace_gateway::http::{json, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_model::base::unknown::Unknowns;
use millrace_model::log::query::RetainedEventRef;
use millrace_model::messaging::timeline::Timeline;
use millrace_model::rollout::change::Side;
use millrace_service::{EventSelection, Explanation};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api::observe::explained::DecisionView;
use crate::api::observe::history::time;
use crate::api::param;
use crate::api::reply::Reply;

/// The parameters of the list, `limit` and `after` apart: at most one of them says where it begins.
const BEGINNINGS: [Param; 3] = [
    param::sequence(
        "from_sequence",
        "Only events with this sequence and larger ones.",
    ),
    param::text(
        "from_time",
        "Only events accepted at this time (RFC 3339) or later.",
    ),
    param::text("id", "Only events with this `id`, newest first."),
];

/// The parameters of the list.
pub(crate) const LIST: &[Param] = &{
    let [sequence, time, id] = BEGINNINGS;
    let after = param::sequence(
        "after",
        "Only events after this one in the list; use `next` from the previous page.",
    );
    [sequence, time, id, LIMIT, after]
};

/// An event retained by a topic.
#[derive(Serialize, ToSchema)]
pub(crate) struct EventView<'a> {
    /// Its sequence in the topic.
    sequence: u64,
    /// When the topic accepted it.
    #[schema(format = DateTime)]
    accepted_at: String,
    /// The event.
    #[schema(value_type = millrace_gateway::http::shape::CloudEvent)]
    event: &'a RawValue,
    /// What each subscription decided; only with `?explain=true`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    subscriptions: Vec<DecisionView<'a>>,
    /// With `explain`: what became of the event in each queue that it was delivered to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    timelines: Vec<Timeline>,
    /// With `explain`: the change that was on trial when the event was published, or else the last
    /// one before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<RoutedBy>,
    /// With `explain`: what the decisions leave out.
    #[serde(skip_serializing_if = "Unknowns::is_empty")]
    #[schema(required = false)]
    unknown: Unknowns,
}

/// The change that routed an event.
#[derive(Serialize, ToSchema)]
pub(crate) struct RoutedBy {
    /// The number of the change.
    number: u64,
    /// The side that the event took.
    side: Side,
    /// Set if a redo has given the event that side later.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    redone: bool,
}

/// The parameters of one event.
pub(crate) const SHOW: &[Param] = &[param::flag(
    "explain",
    "Include each subscription's decision and the event's current location.",
)];

/// Lists events that a topic keeps: oldest first, or those with an id, newest first.
pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let topic = call.param("topic");
    let wanted = wanted(&query)?;

    let messaging = call.service().messaging();
    let listed = messaging.topic_events(call.principal, topic, wanted, query.limit());
    let listed = listed.await?;

    let items = listed.items.iter().map(show_one);
    let items = items.collect::<Result<Vec<_>, _>>()?;
    let next = listed.next.map(|sequence| sequence.to_string());
    let text = json::text(&Page { items, next }, listed.bytes);
    Ok(json::charged(listed.charge, text))
}

/// Shows one event that a topic keeps.
pub(crate) async fn show(call: Call) -> Reply {
    let explain = call.query()?.flag("explain");
    let topic = call.param("topic");
    let sequence = call.sequence()?;
    let service = call.service();
    let principal = call.principal;

    let explanation = if explain {
        let observe = service.observe();
        observe.explain(principal, topic, sequence).await?
    } else {
        let messaging = service.messaging();
        Explanation {
            event: messaging.topic_event(principal, topic, sequence).await?,
            subscriptions: Vec::new(),
            timelines: Vec::new(),
            change: None,
            is_redone: false,
            unknown: Unknowns::default(),
        }
    };

    let item = explanation.event.items.first();
    let item = item.ok_or_else(|| Failure::internal("an event was found and is not there"))?;
    let view = EventView {
        subscriptions: explanation
            .subscriptions
            .iter()
            .map(DecisionView::from)
            .collect(),
        timelines: explanation.timelines,
        change: explanation.change.map(|(number, side)| RoutedBy {
            number,
            side,
            redone: explanation.is_redone,
        }),
        unknown: explanation.unknown,
        ..show_one(item)?
    };
    let text = json::text(&view, explanation.event.bytes);
    Ok(json::charged(explanation.event.charge, text))
}

/// Which events are wanted.
fn wanted(query: &Query) -> Result<EventSelection<'_>, Failure> {
    let given = BEGINNINGS.iter().map(|param| param.name);
    let mut given = given.filter(|name| query.get(name).is_some());
    if let (Some(first), Some(second)) = (given.next(), given.next()) {
        let detail = format!("cannot be combined with {first}: both set the start of the list");
        return Err(invalid(second, &detail));
    }

    let after = query.number::<u64>("after");
    if let Some(id) = query.get("id") {
        let before = after.unwrap_or(u64::MAX);
        return Ok(EventSelection::WithId { id, before });
    }
    let first = query.number("from_sequence").unwrap_or(0);
    let from = first.max(after.map_or(0, |sequence| sequence + 1));
    Ok(match time(query, "from_time")? {
        Some(at) => EventSelection::Since { at, from },
        None => EventSelection::From(from),
    })
}

pub(super) fn show_one(
    (kept, event): &(RetainedEventRef, Bytes),
) -> Result<EventView<'_>, Failure> {
    Ok(EventView {
        sequence: kept.sequence,
        accepted_at: rfc3339::text(kept.accepted_at),
        event: page::stored(event)?,
        subscriptions: Vec::new(),
        timelines: Vec::new(),
        change: None,
        unknown: Unknowns::default(),
    })
}
