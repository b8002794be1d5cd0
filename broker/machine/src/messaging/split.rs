//! Accepts a part of a split body whole. It gets in while each of its destinations has any capacity
//! at all, as a single event does that is larger than the rest of `max_bytes`.

use millrace_model::log::command::{EventOptions, Publish, Send, SplitPart, Transferred};
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::{Fault, KeyScope, Outcome, PayloadRef, Refusal, Tables};

use super::publish::{BatchMode, PlannedEvent};
use crate::Machine;
use crate::deduplication::Deduplications;

impl Machine<dyn Tables> {
    pub(crate) fn accept_split_part(
        &mut self,
        part: &SplitPart,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let mode = BatchMode::Whole {
            needs_capacity: part.needs_capacity,
        };
        match &part.events {
            Transferred::Publish(publish) => self.publish(publish, payloads, mode),
            Transferred::Send(send) => self.send(send, payloads, mode),
        }
    }

    /// Returns why a destination of a new event has no capacity, if that is so.
    pub(super) fn refusal_of_whole_publish(
        &self,
        publish: &Publish,
    ) -> Result<Option<Refusal>, Fault> {
        for event in &publish.events {
            let plan = self.split_new_event(PlannedEvent::published(publish, event));
            if let Err(refusal) = self.check_any_capacity(&plan)
                && !self.is_duplicate(KeyScope::Topic(publish.topic), &event.options)?
            {
                return Ok(Some(refusal));
            }
        }
        Ok(None)
    }

    /// Refuses if the queue is full, unless all events are duplicates.
    pub(super) fn refusal_of_whole_send(&self, send: &Send) -> Result<Option<Refusal>, Fault> {
        let queue = self.queues.get(send.queue).expect("the queue is local");
        if queue.vacancy().takes(EnqueueReason::New, 1) {
            return Ok(None);
        }

        for options in &send.events {
            if !self.is_duplicate(KeyScope::Queue(send.queue), options)? {
                return Ok(Some(queue.full_refusal()));
            }
        }
        Ok(None)
    }

    fn is_duplicate(&self, scope: KeyScope, options: &EventOptions) -> Result<bool, Fault> {
        let Some(once) = &options.once else {
            return Ok(false);
        };
        let earlier = Deduplications::lookup(&self.tables, self.state.time, scope, &once.key)?;
        Ok(earlier.is_some())
    }
}
