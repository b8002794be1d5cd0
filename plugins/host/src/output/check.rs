//! Validates the outputs of a plugin, and turns them into events.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Queue, Subscription};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::limit::{DURATION_SECONDS_MAX, EVENT_DELIVERIES_MAX, EVENT_EDITS_BYTES_MAX};
use millrace_model::messaging::output::{self, Destination, UNTOUCHED};
use millrace_model::router::{PlanRequest, PlanScope};
use millrace_model::{Event, Name, Notification, SubscriptionConfig, Timestamp};

use crate::output::draft::Due;
use crate::output::edit;
use crate::output::targets::{BothTargets, Target, Targets};
use crate::piece_id::{SubscriptionPath, piece_id};
use crate::runtime::contract::Output;
use crate::runtime::failure::Failure;
use crate::runtime::instance::Decision;

/// The code of a delay that outlasts the retention of a queue.
pub(crate) const TOO_LATE: &str = "out_of_range";

/// A validated output.
pub(crate) struct Prepared<'r> {
    pub(crate) targets: Vec<&'r Target>,
    pub(crate) changed: Option<(Event, Bytes)>,
    pub(crate) delay_ms: Option<u64>,
    /// Set if the plugin changed or removed `deliverat`.
    pub(crate) due: Option<Due>,
    /// The number in its id; 0 if it has the id of the event.
    pub(crate) piece: u32,
    /// As [`output::Output::content`] and [`output::Output::byte_hash`], once they are computed.
    pub(crate) content: u64,
    pub(crate) byte_hash: u64,
}

/// The hashes of an output that are needed.
#[derive(Clone, Copy)]
pub(crate) struct Hashes {
    pub(crate) content: bool,
    pub(crate) bytes: bool,
}

/// The position of an output among those of its event.
pub(crate) struct Position {
    /// One-based.
    pub(crate) place: usize,
    /// The output's own id, if the event has several outputs.
    pub(crate) id: Option<String>,
}

impl<'r> Prepared<'r> {
    /// Prepares an output. If the first output leaves the event unchanged, it *is* the event, and
    /// keeps the event's id.
    pub(crate) fn new(
        targets: &'r Targets,
        event: &Event,
        output: Output,
        position: Position,
    ) -> Result<Self, Failure> {
        let targets = targets.chosen(&output.to)?;
        let delay_ms = output.delay_ms;
        let place = u32::try_from(position.place).unwrap_or(u32::MAX);
        let has_own_id = position.id.is_some();
        let changed = changed(event, output, position)?;

        let due = changed.as_ref().map(|(changed, _)| changed.deliver_at());
        Ok(Self {
            piece: if has_own_id && changed.is_some() {
                place
            } else {
                0
            },
            due: due.filter(|due| *due != event.deliver_at()).map(Due),
            targets,
            changed,
            delay_ms,
            content: UNTOUCHED,
            byte_hash: UNTOUCHED,
        })
    }

    /// Hashes the plugin's output. This comes before `notified`, because the envelope is not part
    /// of the output.
    pub(crate) fn hashed(mut self, wanted: Hashes) -> Self {
        if let Some((event, stored)) = &self.changed {
            if wanted.content {
                self.content = output::content(event);
            }
            if wanted.bytes {
                self.byte_hash = output::byte_hash(stored);
            }
        }
        self
    }

    /// The output at each of its destinations.
    fn outputs(&self) -> impl Iterator<Item = output::Output> {
        let destinations = self.targets.iter().filter_map(|target| match target {
            Target::Queue { id, .. } => Some(Destination::Queue(*id)),
            Target::Topic(id, _) => Some(Destination::Topic(*id)),
            Target::Closed(_) | Target::Gone(_) | Target::Missing(_) => None,
        });
        destinations.map(|to| output::Output {
            to,
            content: self.content,
            delay_ms: self.delay_ms,
            byte_hash: self.byte_hash,
        })
    }

    /// Wraps the output in the subscription's notification, if it has one.
    pub(crate) fn notified(
        mut self,
        notification: Option<&Notification>,
        event: &Event,
        accepted_at: Timestamp,
    ) -> Result<Self, Failure> {
        let output = self.changed.as_ref().map_or(event, |(event, _)| event);
        if let Some(notification) = notification
            && let Some(wrapped) = notification.form(output, accepted_at)
        {
            let stored = edit::stored(&wrapped)?;
            self.changed = Some((wrapped, stored));
        }
        Ok(self)
    }

    /// Bytes of the changed form; 0 for an unchanged event.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.changed.as_ref().map_or(0, |(_, stored)| stored.len())
    }
}

/// Makes the checks of an output that do not depend on a subscription. Returns the changed event
/// and its stored form, or `None` if the output is the original event (see [`Prepared::new`]).
pub(crate) fn changed(
    event: &Event,
    output: Output,
    Position { place, id }: Position,
) -> Result<Option<(Event, Bytes)>, Failure> {
    check_delay(output.delay_ms)?;
    if place == 1 && edit::is_untouched(&output) {
        return Ok(None);
    }
    let event = edit::edited(event, output, id)?;
    let stored = edit::stored(&event)?;
    Ok(Some((event, stored)))
}

/// Fails if a queue would drop a message before the delay or the time that a plugin has set. For a
/// stored event the time is checked later, since it counts from the moment of sending.
pub(crate) fn check_due(
    targets: &[&Target],
    delay_ms: Option<u64>,
    due: Option<Due>,
    request: &PlanRequest,
) -> Result<(), Failure> {
    let until_due = match due {
        Some(Due(Some(due))) if matches!(request.scope, PlanScope::Topic) => {
            Some(due.since(request.accepted_at))
        }
        _ => None,
    };
    let Some(wait_ms) = delay_ms.or(until_due) else {
        return Ok(());
    };
    let Some(queue) = queue_that_drops(targets, &request.catalog, wait_ms) else {
        return Ok(());
    };

    let detail = format!(
        "the plugin's delay outlasts the retention of queue {}: shorten it, or raise the queue's \
         `retention_seconds`",
        queue.name
    );
    Err(Failure::new(TOO_LATE, detail))
}

/// A queue that would drop a message before this delay is over. Behind a topic, only queues that
/// get every event count.
fn queue_that_drops<'c>(
    targets: &[&Target],
    catalog: &'c Catalog,
    delay_ms: u64,
) -> Option<&'c Queue> {
    let mut queues = Vec::new();
    let mut topics = Vec::new();
    for target in targets {
        match target {
            Target::Queue { id, .. } => queues.extend(catalog.queue(*id)),
            Target::Topic(_, name) => topics.extend(catalog.topics.get(name)),
            Target::Closed(_) | Target::Gone(_) | Target::Missing(_) => {}
        }
    }

    // Follow the topics, each once, to the queues behind them.
    let mut visited = BTreeSet::new();
    while let Some(route) = topics.pop() {
        let destinations = route
            .subscriptions
            .values()
            .filter(|subscription| !subscription.is_dormant())
            .map(|subscription| &subscription.settings.config)
            .filter(|config| forwards_every_event(config))
            .flat_map(SubscriptionConfig::all_destinations);
        for destination in destinations {
            match destination {
                DestinationRef::Queue(name) => queues.extend(catalog.queues.get(name)),
                DestinationRef::Topic(name) if visited.insert(name) => {
                    topics.extend(catalog.topics.get(name));
                }
                DestinationRef::Topic(_) => {}
            }
        }
    }

    queues
        .into_iter()
        .map(|queue| &**queue)
        .find(|queue| queue.drops_before(delay_ms))
}

/// Whether a subscription delivers each event of its topic as it is.
fn forwards_every_event(config: &SubscriptionConfig) -> bool {
    let has_plugin = config.all_plugins().next().is_some();
    config.filter.is_none()
        && !(has_plugin || config.unmatched || config.paused || config.is_pending())
}

/// Refuses a delay that no queue can have.
pub(crate) fn check_delay(delay_ms: Option<u64>) -> Result<(), Failure> {
    if delay_ms.is_some_and(|ms| ms > DURATION_SECONDS_MAX * 1000) {
        let detail = "the plugin delayed an event by more than 100 years";
        return Err(Failure::contract(detail));
    }
    Ok(())
}

/// Computes what a subscription would send for a decision, without planning it. Guards need this
/// for both versions.
pub(crate) struct OutputCheck {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) topic: Name,
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) targets: BothTargets,
    pub(crate) accepted_at: Timestamp,
}

impl OutputCheck {
    /// The outputs of a decision; `None` if it cannot be carried out.
    pub(crate) fn outputs(
        &self,
        event: &Event,
        decision: &Decision,
        is_canary: bool,
    ) -> Option<Vec<output::Output>> {
        let to = self.targets.of_version(is_canary);
        match decision {
            Decision::Keep(true) => self.checked(to, event, &[Output::same(Vec::new())]),
            Decision::To(names) if !names.is_empty() => {
                self.checked(to, event, &[Output::same(names.clone())])
            }
            Decision::Outputs(outputs) | Decision::Handled(outputs, _) => {
                self.checked(to, event, outputs)
            }
            Decision::Keep(false)
            | Decision::To(_)
            | Decision::Refuse(_)
            | Decision::OverBudget => Some(Vec::new()),
        }
    }

    /// Makes the checks that the planner would make. `None` if an output fails one.
    fn checked(
        &self,
        to: &Targets,
        event: &Event,
        outputs: &[Output],
    ) -> Option<Vec<output::Output>> {
        let hashes = Hashes {
            content: true,
            bytes: true,
        };
        let path = SubscriptionPath::of(&self.topic, &self.subscription.name);
        let notification = self.subscription.settings.config.notification.as_deref();

        let mut stored_bytes = 0;
        let mut deliveries = Vec::new();
        for (place, output) in (1..).zip(outputs) {
            let id = (outputs.len() > 1).then(|| piece_id(event, path, place));
            let prepared = Prepared::new(to, event, output.clone(), Position { place, id }).ok()?;
            let prepared = prepared
                .hashed(hashes)
                .notified(notification, event, self.accepted_at)
                .ok()?;

            stored_bytes += prepared.stored_bytes();
            deliveries.extend(prepared.outputs());
            if stored_bytes > EVENT_EDITS_BYTES_MAX
                || deliveries.len() > EVENT_DELIVERIES_MAX
                || self.is_too_late(event, &prepared)
            {
                return None;
            }
        }
        Some(deliveries)
    }

    /// Whether a queue would drop an output before it is due.
    fn is_too_late(&self, event: &Event, output: &Prepared<'_>) -> bool {
        let due = output.due.map_or_else(|| event.deliver_at(), |due| due.0);
        let until_due = due.map(|due| due.since(self.accepted_at));
        let wait_ms = output.delay_ms.or(until_due);
        wait_ms.is_some_and(|ms| queue_that_drops(&output.targets, &self.catalog, ms).is_some())
    }
}
