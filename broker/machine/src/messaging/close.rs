//! Closes a queue before a conditional deletion, so that the condition stays true.

use millrace_model::log::command::Close;
use millrace_model::{Outcome, QueueId, Refusal, Tables, WhichQueue};

use crate::Machine;

impl Machine<dyn Tables> {
    pub(crate) fn close(&mut self, close: Close) -> Outcome {
        let Some(queue) = self.queues.edit(close.queue) else {
            return self.refuse_queue(close.queue);
        };
        if queue.is_closed() {
            return refuse_closed(close.queue);
        }
        Outcome::Closed(queue.close(self.state.time, close.condition))
    }
}

/// A closed queue counts as missing. The caller retries until the catalog has deleted it.
pub(crate) fn refuse_closed(queue: QueueId) -> Outcome {
    Outcome::Refused(Refusal::QueueNotFound(WhichQueue::Id(queue)))
}
