//! Runs a command once for an idempotency key.

use millrace_model::log::command::Keyed;
use millrace_model::log::outcome::Accepted;
use millrace_model::{Command, Fault, KeyScope, Outcome, PayloadRef, Stamp, Tables};

use super::{Deduplications, EventResult};
use crate::Machine;

impl Machine<dyn Tables> {
    /// Runs the command, or returns the record of its first run. A refusal is not recorded.
    pub(crate) fn keyed(
        &mut self,
        keyed: Keyed,
        payloads: &[PayloadRef],
        body: &[u8],
    ) -> Result<Outcome, Fault> {
        let (scope, once, mut record) = (keyed.scope, keyed.once, keyed.context);
        if let KeyScope::Queue(id) = scope
            && self.queues.get(id).is_none()
        {
            return Ok(self.refuse_queue(id));
        }
        if let Some(first) = Deduplications::lookup(&self.tables, self.state.at, scope, &once.key)?
        {
            return Ok(first.map_or_else(Outcome::Refused, Outcome::Accepted));
        }
        let outcome = match keyed.command {
            None => Outcome::Accepted(to_results(&record)),
            Some(command) => {
                let rewinds_from = match &*command {
                    Command::Rewind(rewind) => Some(rewind.from),
                    _ => None,
                };
                let outcome = self.run(*command, payloads, body)?;
                // A rewind that a full queue has stopped must go on when it is repeated.
                let is_stopped = matches!(&outcome, Outcome::Rewound(step)
                    if step.next.map(|(from, _)| from) == rewinds_from);
                let Some(summary) = Keyed::summary(&outcome).filter(|_| !is_stopped) else {
                    return Ok(outcome);
                };
                record.extend(summary);
                outcome
            }
        };
        let record = to_results(&record);
        self.deduplications
            .record(&mut self.tables, &self.state, scope, &once, &record)?;
        Ok(outcome)
    }
}

pub(crate) fn to_results(record: &[u64]) -> Vec<EventResult> {
    let result = |&sequence: &u64| Accepted {
        sequence,
        deliveries: 0,
        is_duplicate: false,
        stamp: Stamp::None,
    };
    record.iter().map(result).map(Ok).collect()
}
