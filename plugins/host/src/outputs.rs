//! Checks the outputs of a plugin, and makes events of them.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Subscription};
use millrace_model::limit::{DURATION_SECONDS_MAX, EVENT_DELIVERIES_MAX, EVENT_FORMS_BYTES_MAX};
use millrace_model::{Event, Name, Notification, Timestamp, decision};

use crate::contract::Output;
use crate::draft::Due;
use crate::edit;
use crate::failure::Failure;
use crate::instance::Decision;
use crate::targets::{Target, Targets};

/// An output that is known to be good.
pub(crate) struct Prepared<'r> {
    pub(crate) targets: Vec<&'r Target>,
    pub(crate) changed: Option<(Event, Bytes)>,
    pub(crate) delay_ms: Option<u64>,
    /// Set if the plugin changed or removed `deliverat`.
    pub(crate) due: Option<Due>,
    /// The fingerprint of the output that the topic keeps ([`decision::Edited::form`]).
    pub(crate) form: u64,
}

impl<'r> Prepared<'r> {
    /// Prepares the output at `place`, from 1 on. `id` is its own id if the event has several
    /// outputs. If the first output leaves the event unchanged, it *is* the event, and keeps the
    /// event's id.
    pub(crate) fn new(
        targets: &'r Targets,
        event: &Event,
        output: Output,
        (place, id): (usize, Option<String>),
    ) -> Result<Self, Failure> {
        let targets = targets.chosen(&output.to)?;
        let delay_ms = output.delay_ms;
        check_delay(delay_ms)?;
        let changed = if place == 1 && edit::is_untouched(&output) {
            None
        } else {
            let event = edit::edited(event, output, id)?;
            let stored = edit::stored(&event)?;
            Some((event, stored))
        };
        let due = changed.as_ref().map(|(changed, _)| changed.deliver_at());
        Ok(Self {
            due: due.filter(|due| *due != event.deliver_at()).map(Due),
            targets,
            changed,
            delay_ms,
            form: 0,
        })
    }

    /// Sets `form` from the plugin's output. This comes before `notified`, because a notification
    /// has a timestamp and would differ each time.
    pub(crate) fn formed(self) -> Self {
        let changed = self.changed.as_ref();
        let form = changed.map_or(0, |(_, stored)| decision::Edited::form(stored));
        Self { form, ..self }
    }

    /// Wraps the output in the subscription's notification, if it has one.
    pub(crate) fn notified(
        mut self,
        notification: Option<&Notification>,
        event: &Event,
        accepted_at: Timestamp,
    ) -> Result<Self, Failure> {
        let own = self.changed.as_ref().map_or(event, |(event, _)| event);
        if let Some(formed) = notification.and_then(|it| it.form(own, accepted_at)) {
            let stored = edit::stored(&formed)?;
            self.changed = Some((formed, stored));
        }
        Ok(self)
    }

    /// Bytes of the changed form; 0 for the event as it came.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.changed.as_ref().map_or(0, |(_, stored)| stored.len())
    }
}

/// Refuses a delay that no queue can have.
pub(crate) fn check_delay(delay_ms: Option<u64>) -> Result<(), Failure> {
    if delay_ms.is_some_and(|ms| ms > DURATION_SECONDS_MAX * 1000) {
        let detail = "the plugin delayed an event by more than 100 years";
        return Err(Failure::contract(detail));
    }
    Ok(())
}

/// Finds out whether a subscription could carry out a decision, without planning it. The guard
/// needs this for both versions, and only one of them is planned.
pub(crate) struct OutputCheck {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) topic: Name,
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) targets: Targets,
    pub(crate) accepted_at: Timestamp,
}

impl OutputCheck {
    /// Whether the event would be delivered or dropped as decided, and not fail.
    pub(crate) fn passes(&self, event: &Event, decision: &Decision) -> bool {
        match decision {
            Decision::Keep(true) => self.all_pass(event, &[Output::same(Vec::new())]),
            Decision::To(names) if !names.is_empty() => {
                self.all_pass(event, &[Output::same(names.clone())])
            }
            Decision::Outputs(outputs) | Decision::Handled(outputs, _) => {
                self.all_pass(event, outputs)
            }
            Decision::Keep(false) | Decision::To(_) | Decision::Refuse(_) | Decision::NoRoom => {
                true
            }
        }
    }

    fn all_pass(&self, event: &Event, outputs: &[Output]) -> bool {
        let names = (&self.topic, &self.subscription.name);
        let notification = self.subscription.settings.config.notification.as_deref();
        let (mut bytes, mut deliveries) = (0, 0);
        (1..).zip(outputs).all(|(place, output)| {
            let id = (outputs.len() > 1).then(|| edit::piece_id(event, names, place));
            let prepared = Prepared::new(&self.targets, event, output.clone(), (place, id));
            let prepared =
                prepared.and_then(|it| it.notified(notification, event, self.accepted_at));
            prepared.is_ok_and(|prepared| {
                bytes += prepared.stored_bytes();
                deliveries += prepared.targets.len();
                let due = prepared.due.map_or_else(|| event.deliver_at(), |due| due.0);
                let until_due = due.map(|due| due.since(self.accepted_at));
                let delay_ms = prepared.delay_ms.or(until_due);
                let is_late = delay_ms.is_some_and(|ms| self.is_late(&prepared.targets, ms));
                bytes <= EVENT_FORMS_BYTES_MAX && deliveries <= EVENT_DELIVERIES_MAX && !is_late
            })
        })
    }

    /// Whether one of the queues would drop a message before this delay is over.
    fn is_late(&self, targets: &[&Target], delay_ms: u64) -> bool {
        let mut queues = targets.iter().filter_map(|target| match target {
            Target::Queue { id, .. } => self.catalog.queue(*id),
            _ => None,
        });
        queues.any(|queue| queue.drops_before(delay_ms))
    }
}
