//! Corrects whole events for the redo of a change. The service finds the differences, and the
//! machine checks that they still hold.

use std::collections::BTreeSet;

use millrace_model::log::command::{CorrectEvents, EventCorrection, Withhold};
use millrace_model::log::outcome::CorrectionResult;
use millrace_model::{Decisions, Fault, Outcome, PayloadRef, Refusal, Tables};

use super::correction::{MessageState, needing_capacity};
use crate::Machine;
use crate::messaging::payloads::take_payloads;
use crate::messaging::plan::{Plan, SplitPlan};

impl Machine<dyn Tables> {
    pub(crate) fn withhold(&mut self, command: Withhold) -> Outcome {
        let until = (command.ms > 0).then(|| self.state.time.plus_ms(command.ms));
        let Some(queue) = self.queues.touch(command.queue) else {
            return self.refuse_queue(command.queue);
        };
        queue.withhold(until);
        Outcome::Closed(until)
    }

    pub(crate) fn correct_events(
        &mut self,
        command: &CorrectEvents,
        mut payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let deliveries = command.events.iter().flat_map(|event| &event.deliveries);
        let revisions = command.since..=command.revision;
        if let Some(refusal) = self.refusal_if_stale(revisions, deliveries, &command.elsewhere) {
            return Ok(Outcome::Refused(refusal));
        }
        self.topics.write_pending(&mut self.tables);

        let mut results = Vec::new();
        let mut records = Vec::new();
        for event in &command.events {
            let own_payloads = take_payloads(&mut payloads, event.payloads)?;
            match self.correct_event(command, event, own_payloads)? {
                Ok(record) => {
                    records.push((event.sequence, record));
                    results.push(CorrectionResult::Done);
                }
                Err(result) => results.push(result),
            }
            if let Some(CorrectionResult::Blocked(_)) = results.last() {
                break;
            }
        }

        self.topics
            .replace_records(&mut self.tables, command.topic, self.state.time, records)?;
        Ok(Outcome::Corrected(results))
    }

    /// Corrects one event and returns its new record, or changes nothing.
    fn correct_event(
        &mut self,
        command: &CorrectEvents,
        event: &EventCorrection,
        own_payloads: &[PayloadRef],
    ) -> Result<Result<Decisions, CorrectionResult>, Fault> {
        let stale = CorrectionResult::Blocked(Refusal::StalePlan(self.state.revision));
        let mut stored = self
            .topics
            .records(&self.tables, command.topic, event.sequence, 1)?;
        let Some(stored) = stored.pop_if(|stored| {
            stored.event.sequence == event.sequence && stored.decisions == event.expected
        }) else {
            return Ok(Err(stale));
        };

        let retracted = BTreeSet::from_iter(event.retracted.iter().copied());
        for &(queue, sequence) in &retracted {
            match self.state_at(queue, sequence)? {
                Ok(MessageState::Waiting(..)) => {}
                Ok(MessageState::Leased | MessageState::Gone) => {
                    return Ok(Err(CorrectionResult::Consumed));
                }
                Ok(_) => return Ok(Err(stale)),
                Err(refusal) => return Ok(Err(CorrectionResult::Blocked(refusal))),
            }
        }

        let payloads = [&[stored.event.payload], own_payloads].concat();
        let intake = self.intake_for_repair(&payloads);
        let plan = Plan {
            deliveries: &event.deliveries,
            parked: &[],
            revision: command.revision,
            elsewhere: &command.elsewhere,
        };
        let added = needing_capacity(
            event.deliveries.clone(),
            retracted.iter().chain(&event.replaced).copied(),
        );
        let growth = Plan {
            deliveries: &added,
            ..plan
        };
        if let Err(refusal) = self.check_fits(&SplitPlan::new(growth, intake, None, None)) {
            return Ok(Err(CorrectionResult::Blocked(refusal)));
        }

        self.retract_waiting(retracted.into_iter())?;
        for &(list, sequence) in &event.unparked {
            if let Some(parked) = self.parked_event(list, sequence)? {
                self.parked.unpark(&mut self.tables, list, sequence);
                self.tables.release(parked.payload, 1);
                self.parked.advance(&self.tables, list)?;
            }
        }

        let split = SplitPlan::new(plan, intake, None, None);
        let sent = self.retain_and_execute(plan, &split, &payloads)?;
        let mut record = event.record.clone();
        for (index, entry) in event.entries.iter().zip(sent.entries(plan)) {
            if let Some(recorded) = record.entries.get_mut(*index) {
                *recorded = entry;
            }
        }
        Ok(Ok(record))
    }
}
