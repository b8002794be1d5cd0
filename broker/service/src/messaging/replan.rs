//! Makes new plans for stored events: parked ones, and those that a cursor or redo processes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, TopicRoute};
use millrace_model::config::link::Path;
use millrace_model::log::command::{Park, Replanned, TimerChanges};
use millrace_model::messaging::memory::PluginStateAccess;
use millrace_model::messaging::timer;
use millrace_model::router::{Plan, PlanRequest, PlanScope, PlanSide, Rejection};
use millrace_model::{Event, Router, SubscriptionId, Timestamp, limit};
use tokio::time::Instant;

use crate::base::lookup::ResolvedSubscription;
use crate::messaging::publish::late_delivery_error;
use crate::{Messaging, ServiceError};

/// The maximum number of events between two checks of time and fuel: one full plugin call.
pub(crate) const SLICE_EVENTS: usize = 64;

/// The time after which a request plans no further events.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(20);

/// Events that are planned together.
#[derive(Clone)]
pub(crate) struct Slice {
    pub(crate) events: Arc<[Event]>,
    pub(crate) accepted_at: Timestamp,
    /// As [`PlanRequest::are_timers`].
    pub(crate) are_timers: bool,
    pub(crate) side: PlanSide,
}

impl Slice {
    pub(crate) fn from_events(events: &Arc<[Event]>, accepted_at: Option<Timestamp>) -> Self {
        Self {
            events: Arc::clone(events),
            accepted_at: accepted_at.unwrap_or_default(),
            are_timers: false,
            side: PlanSide::default(),
        }
    }
}

impl Messaging<'_> {
    /// Plans as many of `events` as one request may. Ends early if the time is up, the plans are
    /// large enough, a stateful plugin fails, or an error follows the first plans.
    ///
    /// # Errors
    /// Planning failed for the first events.
    pub(crate) async fn replan_first(
        self,
        resolved: ResolvedSubscription<'_>,
        events: Vec<Event>,
        accepted_at: Timestamp,
        memory: Option<Arc<dyn PluginStateAccess>>,
    ) -> Result<Vec<Plan>, ServiceError> {
        let until = Instant::now() + REQUEST_TIME_MAX;
        let ResolvedSubscription {
            route,
            subscription: stored,
            ..
        } = resolved;

        // Parked events take the current side, unless their subscription exists only on the other.
        let side = PlanSide {
            other_side_of: if stored.is_dormant() {
                stored.open_change()
            } else {
                None
            },
            is_traced: false,
        };
        let on_side = stored.on_side(side.other_side_of);
        let subscription = on_side.as_ref().unwrap_or(stored);

        // A slice has either timers or other events.
        let is_timer = |event: &Event| {
            subscription.is_asynchronous()
                && timer::is_event_of(event, &route.topic.name, &subscription.name)
        };
        let runs = events.chunk_by(|event, next| is_timer(event) == is_timer(next));
        let slices: Vec<_> = runs.flat_map(|run| run.chunks(SLICE_EVENTS)).collect();

        let mut planned = Vec::new();
        let mut bytes = 0;
        for events in slices {
            let slice = Slice {
                events: events.into(),
                accepted_at,
                are_timers: is_timer(&events[0]),
                side,
            };
            let scope = PlanScope::Redrive(Arc::clone(subscription));
            let plans = self.replan(resolved.catalog, route, scope, slice, memory.clone());
            let plans = match plans.await {
                Err(_) if !planned.is_empty() => break,
                plans => plans?,
            };

            bytes += plans.iter().map(command_bytes).sum::<usize>();
            let must_stop = memory.is_some() && plans.iter().any(has_failed);
            planned.extend(plans);
            if must_stop || bytes >= limit::REQUEST_BYTES_MAX || Instant::now() >= until {
                break;
            }
        }
        Ok(planned)
    }

    /// Returns one new plan for each stored event.
    ///
    /// # Errors
    /// A planning error.
    pub(crate) async fn replan(
        self,
        catalog: &Arc<Catalog>,
        route: &Arc<TopicRoute>,
        scope: PlanScope,
        slice: Slice,
        memory: Option<Arc<dyn PluginStateAccess>>,
    ) -> Result<Vec<Plan>, ServiceError> {
        self.replan_with(self.context.router(), catalog, route, scope, slice, memory)
            .await
    }

    /// As [`Self::replan`], with another router than that of real traffic.
    pub(crate) async fn replan_with(
        self,
        router: &dyn Router,
        catalog: &Arc<Catalog>,
        route: &Arc<TopicRoute>,
        scope: PlanScope,
        slice: Slice,
        memory: Option<Arc<dyn PluginStateAccess>>,
    ) -> Result<Vec<Plan>, ServiceError> {
        let events = slice.events;
        if events.is_empty() {
            return Ok(Vec::new());
        }

        // The events of a link's subscription are needed again after planning.
        let is_link = matches!(
            &scope,
            PlanScope::Follow(subscription)
                | PlanScope::Repeat(subscription)
                | PlanScope::Redrive(subscription)
                if subscription.owner.is_some()
        );
        let link_inputs = is_link.then(|| Arc::clone(&events));

        let request = PlanRequest {
            catalog: Arc::clone(catalog),
            route: Arc::clone(route),
            scope,
            events,
            accepted_at: slice.accepted_at,
            explain: false,
            is_repeat: false,
            are_timers: slice.are_timers,
            side: slice.side,
            memory,
        };

        let mut plans = self.plan_with(router, request).await?;
        for (plan, input) in plans
            .iter_mut()
            .zip(link_inputs.as_deref().unwrap_or_default())
        {
            keep_path(plan, input);
            // An expiry time applies only in the queues behind the link's target.
            for delivery in &mut plan.deliveries {
                delivery.marks = delivery.marks.without_expiry();
            }
        }
        Ok(plans)
    }
}

/// Copies the input's path to the outputs of a link's plugins, so that they are not sent back.
fn keep_path(plan: &mut Plan, input: &Event) {
    for body in &mut plan.bodies {
        let path = Path::of(input);
        if !path.is_empty()
            && let Ok(mut output) = Event::from_json(body.clone())
        {
            path.write(&mut output);
            *body = output.stored();
        }
    }
}

/// Estimates the bytes that a plan adds to a command.
fn command_bytes(plan: &Plan) -> usize {
    let rows = plan.deliveries.len() + plan.parked.len() + plan.decisions.len();
    let rows = rows + plan.writes.iter().count();
    let values = plan.writes.iter().filter_map(|write| write.value.as_ref());
    let payloads = values.map(|value| &value.bytes).chain(&plan.bodies);
    rows * limit::ROW_BYTES + payloads.map(Bytes::len).sum::<usize>()
}

/// The result of parsing stored events.
pub(crate) struct ParsedEvents {
    /// The sequence of each of `events`.
    pub(crate) sequences: Vec<u64>,
    pub(crate) events: Vec<Event>,
    /// Plans that park the events which could not be parsed.
    pub(crate) unreadable: Vec<Replanned>,
}

/// Parses stored events. An unreadable event is parked, so that it does not block the others.
pub(crate) fn parse_events(
    stored: impl Iterator<Item = (u64, Bytes)>,
    subscription: SubscriptionId,
) -> ParsedEvents {
    let mut sequences = Vec::new();
    let mut events = Vec::new();
    let mut unreadable = Vec::new();
    for (sequence, text) in stored {
        match Event::from_json(text) {
            Ok(event) => {
                sequences.push(sequence);
                events.push(event);
            }
            Err(problems) => {
                let first = problems.first();
                let detail = first.map_or("", |problem| problem.detail.as_str());
                tracing::error!(%subscription, sequence, detail, "a stored event cannot be read");
                let detail = format!("the stored event cannot be read: {detail}");
                unreadable.push(parked_plan(
                    sequence,
                    subscription,
                    "unreadable_event",
                    detail,
                ));
            }
        }
    }

    ParsedEvents {
        sequences,
        events,
        unreadable,
    }
}

/// Delays the deliveries of an event until `due`, if that is in the future. If a queue would drop
/// the event before then, the subscription parks it, since there is no publisher to get an error.
pub(crate) fn delay_until(
    catalog: &Catalog,
    subscription: SubscriptionId,
    plan: &mut Plan,
    due: Option<Timestamp>,
    now: Timestamp,
) {
    let delay_ms = due.map(|due| due.since(now)).filter(|delay| *delay > 0);
    for delivery in &mut plan.deliveries {
        delivery.delay_ms = delivery.delay_ms.or(delay_ms);
    }

    if plan.rejection.is_none()
        && let Some(error) = late_delivery_error(catalog, plan, None)
    {
        let code = error.code().to_owned();
        *plan = Plan {
            parked: vec![Park::new(subscription, 0, code, error.to_string(), None)],
            since: plan.since,
            has_failed: true,
            ..Plan::default()
        };
    }
}

/// Returns whether the plan failed, so that the plugin's state changes for the event are discarded.
pub(crate) fn has_failed(plan: &Plan) -> bool {
    plan.has_failed || plan.rejection.is_some()
}

/// Converts a plan for a command, and returns it with the bodies that plugins changed. Returns
/// `None` if the plan did not fit into the request. A rejected event is parked, since there is no
/// publisher to get an error.
pub(crate) fn to_replanned(
    sequence: u64,
    plan: Plan,
    subscription: SubscriptionId,
) -> Option<(Replanned, Vec<Bytes>)> {
    match plan.rejection {
        None => {}
        Some(Rejection::PlansTooLarge) => return None,
        Some(rejection) => {
            let event = parked_plan(
                sequence,
                subscription,
                rejection.code(),
                rejection.to_string(),
            );
            return Some((event, Vec::new()));
        }
    }

    let event = Replanned {
        sequence,
        payloads: u32::try_from(plan.bodies.len()).expect("bounded by the deliveries"),
        deliveries: plan.deliveries,
        parked: plan.parked,
        decisions: plan.decisions,
        writes: plan.writes.values,
        timers: (!plan.writes.timers.is_empty()).then(|| {
            Box::new(TimerChanges {
                fired: None,
                writes: plan.writes.timers,
            })
        }),
    };
    Some((event, plan.bodies))
}

/// Builds a plan that parks an event, or gives an already parked one a new reason.
pub(crate) fn parked_plan(
    sequence: u64,
    subscription: SubscriptionId,
    code: &str,
    detail: String,
) -> Replanned {
    let park = Park::new(subscription, 0, code.to_owned(), detail, None);
    Replanned {
        sequence,
        payloads: 0,
        deliveries: Vec::new(),
        parked: vec![park],
        decisions: Vec::new(),
        writes: Vec::new(),
        timers: None,
    }
}
