//! Checks the capacity of queues. A *vacancy* is the free capacity of a queue. The vacancies of
//! queues in other groups come with the command.

use millrace_model::log::command::WithRemoteQueues;
use millrace_model::messaging::intake::EnqueueReason;
use millrace_model::{Fault, Outcome, PayloadRef, QueueId, Refusal, Tables};

use crate::Machine;

impl Machine<dyn Tables> {
    /// Runs a command with the vacancies of remote queues that came with it.
    pub(crate) fn run_with_vacancies(
        &mut self,
        within: WithRemoteQueues,
        payloads: &[PayloadRef],
        body: &[u8],
    ) -> Result<Outcome, Fault> {
        let vacancies = within.vacancies.into_iter();
        self.vacancies = vacancies
            .map(|(id, name, capacity)| (id, (name, capacity)))
            .collect();
        let outcome = self.run(*within.command, payloads, body);
        self.vacancies.clear();
        outcome
    }

    /// Returns how an event that was accepted earlier enters a queue again: as a *repair*, which
    /// must fit without displacing a message.
    pub(crate) fn intake_for_repair(&self, payloads: &[PayloadRef]) -> EnqueueReason {
        let bytes = payloads.iter().map(|payload| payload.len).max();
        EnqueueReason::repair_at(self.format, bytes.unwrap_or(0))
    }

    /// Refuses `count` deliveries that do not fit into a queue. A remote queue is checked only if the
    /// command came with its vacancy.
    pub(crate) fn admit(
        &self,
        id: QueueId,
        intake: EnqueueReason,
        count: u64,
    ) -> Result<(), Refusal> {
        match (self.queues.get(id), self.vacancies.get(&id)) {
            (Some(queue), _) if intake == EnqueueReason::New && queue.can_overflow() => Ok(()),
            (Some(queue), _) if !queue.vacancy().takes(intake, count) => Err(queue.full_refusal()),
            (None, Some((name, capacity))) if !capacity.takes(intake, count) => {
                Err(Refusal::QueueFull(name.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Counts a message on its way to a queue in another group.
    pub(crate) fn fill_vacancy(&mut self, id: QueueId, payload: PayloadRef) {
        if let Some((_, capacity)) = self.vacancies.get_mut(&id) {
            capacity.fill(payload.len.into());
        }
    }
}
