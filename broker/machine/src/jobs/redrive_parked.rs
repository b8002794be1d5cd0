//! Redrives parked events with new plans, which deliver them, drop them or park them again.
//!
//! A plan *fits* if all of its queues, parked lists and outboxes have capacity for it. A *delivery
//! record* lists what a subscription did with an event, and is stored with the retained event.

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::log::command::{Park, RedriveParked, Replanned};
use millrace_model::log::outcome::ParkedRedriven;
use millrace_model::log::query::DeliveryRecordQuery;
use millrace_model::messaging::decision::EventOutputs;
use millrace_model::{
    Fault, Feature, Origin, Outcome, PayloadRef, Refusal, SubscriptionId, Tables,
};

use crate::Machine;
use crate::messaging::parked::ParkedRow;
use crate::messaging::payloads::{payload_at, take_payloads};
use crate::messaging::plan::{Plan, PlanSequences, SplitPlan};
use crate::plugin_state::values::EXPIRE_NOTHING;
use crate::storage::keys;

impl Machine<dyn Tables> {
    /// Executes new plans for the parked events of one subscription. Skips events that are no
    /// longer parked. An event whose plan does not fit stays parked.
    pub(crate) fn redrive_parked(
        &mut self,
        redrive: &RedriveParked,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let deliveries = redrive.events.iter().flat_map(|event| &event.deliveries);
        let revisions = redrive.since..=redrive.revision;
        if let Some(refusal) = self.refusal_if_stale(revisions, deliveries, &redrive.elsewhere) {
            return Ok(Outcome::Refused(refusal));
        }

        // Only a stateful plugin's redrive names a step of the cursor. Its plans are stale if the
        // state has changed since that step, or is being migrated.
        let mut stateful_cursor = match (redrive.step, self.cursors.get(redrive.subscription)) {
            (None, _) => None,
            (Some(step), Some(cursor)) if cursor.step == step && cursor.migration.is_none() => {
                Some(cursor.clone())
            }
            _ => return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision))),
        };

        let mut outcome = ParkedRedriven::default();
        let mut remaining_payloads = payloads;
        for event in &redrive.events {
            let event_payloads = take_payloads(&mut remaining_payloads, event.payloads)?;
            let parked = self.parked_event(redrive.subscription, event.sequence)?;
            let Some(parked) = parked else { continue };
            if self.redrive_one(redrive, event, &parked, event_payloads)? {
                outcome.redriven += 1;
                if let Some(cursor) = &mut stateful_cursor {
                    self.write_state(&mut cursor.state, &event.writes, EXPIRE_NOTHING)?;
                    self.write_timers(redrive.subscription, event.timer_writes())?;
                }
            } else {
                outcome.parked += 1;
                if stateful_cursor.is_some() {
                    // The plans of the next events assume that this event has changed the state.
                    break;
                }
            }
        }

        self.parked.advance(&self.tables, redrive.subscription)?;
        if let Some(cursor) = stateful_cursor {
            self.set_cursor(redrive.subscription, cursor)?;
        }
        Ok(Outcome::ParkedRedriven(outcome))
    }

    /// Redrives one event, and returns whether it left the list.
    fn redrive_one(
        &mut self,
        redrive: &RedriveParked,
        event: &Replanned,
        parked: &ParkedRow,
        own_payloads: &[PayloadRef],
    ) -> Result<bool, Fault> {
        let payloads = [&[parked.payload], own_payloads].concat();
        let plan = Plan::new(event, redrive.revision, &redrive.elsewhere);
        let id = redrive.subscription;
        let Ok(sequences) = self.replan_parked(id, event.sequence, parked, plan, &payloads)? else {
            return Ok(false);
        };
        self.record_decisions(redrive, event, parked.retained, sequences)?;
        let is_parked_again = event.parked.iter().any(|park| park.subscription == id);
        Ok(!is_parked_again)
    }

    /// Executes a new plan of a parked event, if it fits. The event leaves the list, or keeps its
    /// sequence there if the subscription parks it again.
    pub(crate) fn replan_parked(
        &mut self,
        subscription: SubscriptionId,
        sequence: u64,
        parked: &ParkedRow,
        plan: Plan<'_>,
        payloads: &[PayloadRef],
    ) -> Result<Result<PlanSequences, Refusal>, Fault> {
        // Executing the subscription's own park would append the event to the list a second time.
        // So that park is taken out of the plan, and overwrites the event's row instead.
        let is_own_park = |park: &Park| park.subscription == subscription;
        let own_park_index = plan.parked.iter().position(is_own_park);
        let mut other_parks = plan.parked.to_vec();
        let own_park = own_park_index.map(|index| (index, other_parks.remove(index)));
        let remaining_plan = Plan {
            parked: &other_parks,
            ..plan
        };

        let intake = self.intake_for_repair(payloads);
        let mut split = SplitPlan::new(remaining_plan, intake, None, parked.retained);
        split.retained_elsewhere = parked.retained_elsewhere;
        let result = self.execute_if_fits(remaining_plan, &split, payloads)?;
        let Ok(mut sequences) = result else {
            return Ok(result);
        };

        if let Some((index, park)) = own_park {
            sequences.insert_kept_park(&plan.parked[..index], plan.elsewhere, sequence);
            let payload = payload_at(payloads, park.payload)?;
            self.tables.retain(payload, 1);
            let mut new_row = ParkedRow::new(&park, payload, parked.parked_at, parked.retained);
            new_row.retained_elsewhere = parked.retained_elsewhere;
            let key = keys::parked(subscription, sequence);
            self.tables.put(&key, row::encode(&new_row));
        } else {
            self.parked.unpark(&mut self.tables, subscription, sequence);
        }
        self.tables.release(parked.payload, 1);
        Ok(Ok(sequences))
    }

    /// Reads a subscription's delivery records, by the event's sequence. Format 1 has none.
    pub(crate) fn delivery_records(
        &mut self,
        selection: &DeliveryRecordQuery,
    ) -> Result<BTreeMap<u64, EventOutputs>, Fault> {
        if !self.format.has(Feature::DeliveryRecord) {
            return Ok(BTreeMap::new());
        }
        self.topics.write_pending(&mut self.tables);
        let page = self.topics.subscription_outputs(&self.tables, selection)?;
        let records = page.events.into_iter();
        Ok(records
            .map(|(event, outputs)| (event.sequence, outputs))
            .collect())
    }

    /// Adds the new decisions to the event's record, if its topic retains it in this group.
    fn record_decisions(
        &mut self,
        redrive: &RedriveParked,
        event: &Replanned,
        retained: Option<Origin>,
        sequences: PlanSequences,
    ) -> Result<(), Fault> {
        let Some(Origin { topic, sequence }) = retained else {
            return Ok(());
        };
        if event.decisions.is_empty() {
            return Ok(());
        }
        let plan = Plan::new(event, redrive.revision, &redrive.elsewhere);
        let mut decisions = sequences.into_decisions(&event.decisions, plan, self.state.revision);
        let selection = DeliveryRecordQuery {
            topic,
            subscription: redrive.subscription,
            from: sequence,
            limit: 1,
        };
        if let Some(earlier) = self.delivery_records(&selection)?.get(&sequence) {
            decisions.continue_record(earlier);
        }
        let decided = vec![(sequence, decisions)];
        self.topics
            .add_decisions(&mut self.tables, topic, self.state.time, decided)
    }
}
