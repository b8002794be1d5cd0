//! Redrives parked events with new plans, which deliver them, drop them or park them again.

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::log::command::{Park, RedriveParked, Replanned};
use millrace_model::log::outcome::ParkedRedriven;
use millrace_model::log::query::MadeWanted;
use millrace_model::messaging::decision::EventOutputs;
use millrace_model::{
    Fault, Feature, Outcome, PayloadRef, Refusal, SubscriptionId, Tables, Timestamp,
};

use crate::Machine;
use crate::messaging::parked::{EventRef, ParkedRow};
use crate::messaging::payloads::{payload_at, take_payloads};
use crate::messaging::plan::{Plan, PlanSequences};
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
        let cursor = self.cursors.get(redrive.subscription);
        let cursor = cursor.filter(|it| it.migration.is_none());
        let mut cursor = cursor.filter(|it| redrive.step == Some(it.step)).cloned();
        if cursor.is_none() && redrive.step.is_some() {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }
        let mut outcome = ParkedRedriven::default();
        let mut rest = payloads;
        for event in &redrive.events {
            let own_payloads = take_payloads(&mut rest, event.payloads)?;
            let parked = self
                .parked
                .event(&self.tables, redrive.subscription, event.sequence)?;
            let Some(parked) = parked else { continue };
            if !self.redrive_one(redrive, event, &parked, own_payloads)? {
                outcome.parked += 1;
                if cursor.is_some() {
                    // The plugin is stateful, and the plans of the next events depend on this one.
                    break;
                }
                continue;
            }
            outcome.redriven += 1;
            if let Some(cursor) = &mut cursor {
                self.write_state(&mut cursor.state, &event.writes, Timestamp(0))?;
                self.write_timers(redrive.subscription, event.timer_writes())?;
            }
        }
        self.parked.advance(&self.tables, redrive.subscription)?;
        if let Some(cursor) = cursor {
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
        let Ok(placed) = self.replan_parked(
            redrive.subscription,
            event.sequence,
            parked,
            plan,
            &payloads,
        )?
        else {
            return Ok(false);
        };
        self.record_decisions(redrive, event, parked.retained, placed)?;
        let mut parks = event.parked.iter();
        Ok(parks.all(|park| park.subscription != redrive.subscription))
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
        let is_own_list = |park: &Park| park.subscription == subscription;
        let stays_at = plan.parked.iter().position(is_own_list);
        let mut parks = plan.parked.to_vec();
        let stays = stays_at.map(|at| parks.remove(at));
        let rest = Plan {
            parked: &parks,
            ..plan
        };
        let intake = self.repair_intake(payloads);
        let mut placed = match self.execute_if_fits(rest, payloads, parked.retained, intake)? {
            Ok(placed) => placed,
            Err(refusal) => return Ok(Err(refusal)),
        };
        if let Some((at, park)) = stays_at.zip(stays) {
            placed.insert_kept_park(&plan.parked[..at], plan.elsewhere, sequence);
            let payload = payload_at(payloads, park.payload)?;
            self.tables.retain(payload, 1);
            let again = ParkedRow::new(&park, payload, parked.parked_at, parked.retained);
            let key = keys::parked(subscription, sequence);
            self.tables.put(&key, row::encode(&again));
        } else {
            self.parked.unpark(&mut self.tables, subscription, sequence);
        }
        self.tables.release(parked.payload, 1);
        Ok(Ok(placed))
    }

    /// Reads the delivery records that new decisions extend, by sequence. Format 1 has none.
    pub(crate) fn delivery_records(
        &mut self,
        wanted: &MadeWanted,
    ) -> Result<BTreeMap<u64, EventOutputs>, Fault> {
        if !self.format.has(Feature::DeliveryRecord) {
            return Ok(BTreeMap::new());
        }
        self.topics.write_pending(&mut self.tables);
        let found = self.topics.made(&self.tables, wanted)?.events.into_iter();
        Ok(found.map(|(event, made)| (event.sequence, made)).collect())
    }

    /// Adds the new decisions to the event's record, if its topic retains it in this group.
    fn record_decisions(
        &mut self,
        redrive: &RedriveParked,
        event: &Replanned,
        retained: Option<EventRef>,
        placed: PlanSequences,
    ) -> Result<(), Fault> {
        let Some(EventRef { topic, sequence }) = retained.filter(|_| !event.decisions.is_empty())
        else {
            return Ok(());
        };
        let plan = Plan::new(event, redrive.revision, &redrive.elsewhere);
        let mut decisions = placed.into_decisions(&event.decisions, plan, self.state.revision);
        let wanted = MadeWanted {
            topic,
            subscription: redrive.subscription,
            from: sequence,
            limit: 1,
        };
        if let Some(earlier) = self.delivery_records(&wanted)?.get(&sequence) {
            decisions.continue_record(earlier);
        }
        let decided = vec![(sequence, decisions)];
        self.topics
            .add_decisions(&mut self.tables, topic, self.state.at, decided)
    }
}
