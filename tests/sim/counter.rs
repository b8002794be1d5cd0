//! A stand-in for a stateful plugin that counts its subscription's events, in total and per key.
//! An output has the running count in its id, and the event's id as its data. With odd seeds, the
//! plugin also sets a timer for each event and counts the timers that fire.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::Subscription;
use millrace_model::log::command::Park;
use millrace_model::messaging::decision::Verdict;
use millrace_model::messaging::memory::{PluginStateAccess, StateConflict};
use millrace_model::messaging::state::{Value, Write, Writes};
use millrace_model::messaging::timer::{Attributes, Timer, TimerId};
use millrace_model::router::{PlanError, Rejection};
use millrace_model::{Event, Feature, Plan, PlanRequest, Timestamp};

use crate::client::percent;
use crate::publisher::{key_of, text};
use crate::resources::COUNTED;
use crate::scene::{Phase, scene};
use crate::service::{decision, delivery};

/// The state key of the total count.
pub(crate) const ALL: &str = "all";

/// The time to live of the state entry that each event leaves.
const RECENT_MS: u64 = 2_000;

/// How many timers were set, how many fired, and how many events or timers came out of order.
pub(crate) const TIMERS: [&str; 3] = ["due/set", "due/fired", "due/misplaced"];

/// The position in time of the last event or timer, outside replays.
const CLOCK: &str = "due/clock";

/// How long after its event a timer is due.
const TIMER_MS: u64 = 700;

/// The state key of the count for this event's partition key.
pub(crate) fn key(id: &str) -> String {
    format!("key/{}", key_of(id))
}

/// The id under which an event was published, without the suffix that a replay adds.
pub(crate) fn published_id(id: &str) -> &str {
    id.split_once('#').map_or(id, |(id, _)| id)
}

/// Plans a subscription's events in order and stops at the first failure, as the host does for
/// stateful plugins.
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
        let timed = keep_time(memory, event, &request).await;
        timed.map_err(|StateConflict| PlanError::Overloaded)?;
        if request.are_timers {
            let writes = memory.end(true);
            plans.push(Plan {
                writes,
                ..Plan::default()
            });
            continue;
        }

        let counted = count(memory, event, request.accepted_at).await;
        let number = counted.map_err(|StateConflict| PlanError::Overloaded)?;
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

/// Sets the timer of an event or counts one that fires, and checks their order: a timer comes after
/// the events before its time, and before all others. Only committed steps leave their findings.
async fn keep_time(
    memory: &dyn PluginStateAccess,
    event: &Event,
    request: &PlanRequest,
) -> Result<(), StateConflict> {
    let (at, is_timer) = (request.accepted_at, request.are_timers);
    let is_replayed = !is_timer && published_id(&event.id) != event.id;
    if is_replayed || !scene().has_timers.get() || !request.catalog.has(Feature::Timers) {
        return Ok(());
    }

    // Timers are even and events odd, so a timer comes first within a millisecond.
    let (position, last) = (
        2 * at.0 + u64::from(!is_timer),
        number(memory, CLOCK).await?,
    );
    // The times of two events may go back when their topic moves.
    let is_misplaced = position < last && (is_timer || last.is_multiple_of(2));
    put(memory, CLOCK.to_owned(), position.to_string(), None).await?;

    let [set, fired, misplaced] = TIMERS;
    let counters = [if is_timer { fired } else { set }].into_iter();
    for key in counters.chain(is_misplaced.then_some(misplaced)) {
        let count = number(memory, key).await? + 1;
        put(memory, key.to_owned(), count.to_string(), None).await?;
    }

    if !is_timer {
        let (due, key) = (at.plus_ms(TIMER_MS), event.id.clone());
        let timer = Timer::new(TimerId { due, key }, &Attributes::new(), &[]);
        let written = memory.write_timer(timer.into_write()).await?;
        written.expect("there is room for a few timers");
    }
    Ok(())
}

async fn number(memory: &dyn PluginStateAccess, key: &str) -> Result<u64, StateConflict> {
    let value = memory.get(vec![key.to_owned()]).await?.pop().flatten();
    let text = value.map(|value| String::from_utf8_lossy(&value.bytes).into_owned());
    Ok(text.map_or(0, |text| text.parse().expect("a number")))
}

/// Whether the plugin fails on an event, after it has changed the state.
fn fails() -> bool {
    scene().phase.get() == Phase::Load && percent(2)
}

/// Counts an event, and returns the new total.
async fn count(
    memory: &dyn PluginStateAccess,
    event: &Event,
    at: Timestamp,
) -> Result<u64, StateConflict> {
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
    memory: &dyn PluginStateAccess,
    key: String,
    value: String,
    expires_at: Option<Timestamp>,
) -> Result<(), StateConflict> {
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

/// The plan for the event that brought the total to `number`.
fn counted_as(
    number: u64,
    event: &Event,
    writes: Writes,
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

/// The plugin's output for the event that brought the total to `number`.
pub(crate) fn output(subscription: &str, number: u64, event: &str) -> Bytes {
    text(&format!("{subscription}/{number}"), event)
}
