//! A stand-in for a plugin that remembers: it counts the events of its subscription, and those of
//! each key. What it makes of an event is called by the number of the event, and has the id of the
//! event as its data.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::Subscription;
use millrace_model::log::command::Park;
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::memory::{Memory, Moved};
use millrace_model::messaging::state::{Value, Write};
use millrace_model::router::{PlanError, Rejection};
use millrace_model::{Event, Plan, PlanRequest, Timestamp};

use crate::client::percent;
use crate::places::COUNTED;
use crate::publisher::{key_of, text};
use crate::scene::{Phase, scene};
use crate::service::{decision, delivery};

/// Where the number of all events stands in the state.
pub(crate) const ALL: &str = "all";

/// How long the plugin remembers each event.
const RECENT_MS: u64 = 2_000;

/// Where the number of events stands that have the partition key of this one.
pub(crate) fn key(id: &str) -> String {
    format!("key/{}", key_of(id))
}

/// The id of an event as it was published: in a replay it has another one.
pub(crate) fn published_id(id: &str) -> &str {
    id.split_once('#').map_or(id, |(id, _)| id)
}

/// Plans events of a subscription one after the other, up to the first one that fails: so does the
/// host with plugins that remember.
pub(crate) async fn plan(
    request: PlanRequest,
    subscription: Arc<Subscription>,
) -> Result<Vec<Plan>, PlanError> {
    let no_state = || PlanError::Unavailable("the state did not come along".to_owned());
    let memory = request.memory.as_deref().ok_or_else(no_state)?;
    let mut plans: Vec<Plan> = Vec::new();
    for event in &*request.events {
        if plans.last().is_some_and(|last| last.has_failed) {
            break;
        }
        memory.begin(request.accepted_at);
        let counted = count(memory, event, request.accepted_at).await;
        let number = counted.map_err(|Moved| PlanError::Overloaded)?;
        let fails = fails();
        let writes = memory.end(!fails);
        plans.push(match fails {
            true => failed(&subscription),
            false => counted_as(number, event, writes, (&request, &subscription)),
        });
    }
    plans.resize_with(request.events.len(), || Plan {
        rejection: Some(Rejection::PlansTooLarge),
        ..Plan::default()
    });
    let since = request.route.since;
    plans.iter_mut().for_each(|plan| plan.since = since);
    Ok(plans)
}

/// Whether the plugin fails on an event, after it has changed the state.
fn fails() -> bool {
    scene().phase.get() == Phase::Load && percent(2)
}

/// Counts an event. The number of the event.
async fn count(memory: &dyn Memory, event: &Event, at: Timestamp) -> Result<u64, Moved> {
    let keys = vec![ALL.to_owned(), key(published_id(&event.id))];
    let mut numbers = Vec::new();
    for (key, value) in keys.iter().zip(memory.get(keys.clone()).await?) {
        let text = value.map(|value| String::from_utf8_lossy(&value.bytes).into_owned());
        let number = 1 + text.map_or(0, |text| text.parse::<u64>().expect("a number"));
        numbers.push(number);
        put(memory, key.clone(), number.to_string(), None).await?;
    }
    let recent = format!("recent/{}", event.id);
    put(memory, recent, String::new(), Some(at.plus_ms(RECENT_MS))).await?;
    Ok(numbers[0])
}

async fn put(
    memory: &dyn Memory,
    key: String,
    value: String,
    expires_at: Option<Timestamp>,
) -> Result<(), Moved> {
    let bytes = value.into();
    let value = Some(Value { bytes, expires_at });
    let written = memory.write(Write { key, value }).await?;
    written.expect("a state has room for a few small values");
    Ok(())
}

/// The plan of an event on which the plugin fails.
fn failed(subscription: &Subscription) -> Plan {
    let (code, detail) = ("paused".to_owned(), "by the simulation".to_owned());
    let plugin = Some("counter".to_owned());
    Plan {
        parked: vec![Park::new(subscription.id, 0, code, detail, plugin)],
        decisions: vec![decision(subscription, Verdict::Parked, 0)],
        has_failed: true,
        ..Plan::default()
    }
}

/// The plan of an event that has this number.
fn counted_as(
    number: u64,
    event: &Event,
    writes: Vec<Write>,
    (request, subscription): (&PlanRequest, &Subscription),
) -> Plan {
    Plan {
        deliveries: vec![delivery(request, COUNTED, 1)],
        bodies: vec![output(subscription.name.as_str(), number, &event.id)],
        decisions: vec![decision(subscription, Verdict::Delivered, 1)],
        writes,
        ..Plan::default()
    }
}

/// What comes of the event with this number.
pub(crate) fn output(subscription: &str, number: u64, event: &str) -> Bytes {
    text(&format!("{subscription}/{number}"), event)
}
