//! Runs a command once for an idempotency key.
//!
//! The record of such a command is a list of numbers: those that the service supplies as `context`,
//! then a summary of the outcome. The service rebuilds its response from them.

use millrace_model::log::command::IdempotentCommand;
use millrace_model::log::outcome::Accepted;
use millrace_model::{Command, Fault, KeyScope, Outcome, PayloadRef, Stamp, Tables};

use super::{Deduplications, EventResult};
use crate::Machine;

impl Machine<dyn Tables> {
    /// Runs the command, or returns the record of its first run. A refusal is not recorded.
    pub(crate) fn run_idempotent(
        &mut self,
        keyed: IdempotentCommand,
        payloads: &[PayloadRef],
        body: &[u8],
    ) -> Result<Outcome, Fault> {
        let scope = keyed.scope;
        let request_key = keyed.once;
        let mut record = keyed.context;
        if let KeyScope::Queue(id) = scope
            && self.queues.get(id).is_none()
        {
            return Ok(self.refuse_queue(id));
        }

        let now = self.state.time;
        if let Some(earlier) = Deduplications::lookup(&self.tables, now, scope, &request_key.key)? {
            return Ok(earlier.map_or_else(Outcome::Refused, Outcome::Accepted));
        }

        let outcome = match keyed.command {
            None => Outcome::Accepted(to_results(&record)),
            Some(command) => {
                let rewinds_from = match &*command {
                    Command::Rewind(rewind) => Some(rewind.from),
                    _ => None,
                };
                let outcome = self.run(*command, payloads, body)?;

                // A rewind that a full queue stopped before any progress must run again on retry.
                if let Outcome::Rewound(step) = &outcome
                    && step.next.map(|(from, _)| from) == rewinds_from
                {
                    return Ok(outcome);
                }
                let Some(summary) = IdempotentCommand::summary(&outcome) else {
                    return Ok(outcome);
                };
                record.extend(summary);
                outcome
            }
        };

        let tables = &mut self.tables;
        let results = to_results(&record);
        self.deduplications
            .record(tables, &self.state, scope, &request_key, &results)?;
        Ok(outcome)
    }
}

/// Encodes numbers as the sequences of accepted events, the only form that a record can store.
pub(crate) fn to_results(record: &[u64]) -> Vec<EventResult> {
    let result = |&sequence: &u64| Accepted {
        sequence,
        deliveries: 0,
        is_duplicate: false,
        stamp: Stamp::None,
    };
    record.iter().map(result).map(Ok).collect()
}
