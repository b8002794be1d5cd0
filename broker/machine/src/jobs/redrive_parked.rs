//! Parked events get a new plan: they are delivered, dropped, or parked again.

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::log::command::{Elsewhere, Park, RedriveParked, Replanned};
use millrace_model::log::outcome::ParkedRedriven;
use millrace_model::log::query::MadeWanted;
use millrace_model::messaging::decision::EventOutputs;
use millrace_model::{
    Fault, Feature, Outcome, PayloadRef, Refusal, Revision, SubscriptionId, Tables, Timestamp,
    TopicId,
};

use crate::Machine;
use crate::messaging::parked::Parked;
use crate::messaging::payloads::{place, take_payloads};
use crate::messaging::plan::Placed;
use crate::storage::keys;

impl Machine<dyn Tables> {
    /// Follows new plans for parked events of one subscription. An event that is no longer there is
    /// left out; one that does not fit stays as it is.
    pub(crate) fn redrive_parked(
        &mut self,
        redrive: &RedriveParked,
        places: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let deliveries = redrive.events.iter().flat_map(|event| &event.deliveries);
        let revisions = redrive.since..=redrive.revision;
        if let Some(refusal) = self.stale(revisions, deliveries, &redrive.elsewhere) {
            return Ok(Outcome::Refused(refusal));
        }
        let cursor = self.cursors.get(redrive.subscription);
        let cursor = cursor.filter(|it| it.migration.is_none());
        let mut cursor = cursor.filter(|it| redrive.step == Some(it.step)).cloned();
        if cursor.is_none() && redrive.step.is_some() {
            return Ok(Outcome::Refused(Refusal::StalePlan(self.state.revision)));
        }
        let mut outcome = ParkedRedriven::default();
        let mut rest = places;
        for event in &redrive.events {
            let own = take_payloads(&mut rest, event.payloads)?;
            let parked = self
                .parked
                .event(&self.tables, redrive.subscription, event.sequence)?;
            let Some(parked) = parked else { continue };
            if !self.redrive_one(redrive, event, (&parked, own))? {
                outcome.parked += 1;
                if cursor.is_some() {
                    // The plugin is stateful, and the plans of the next events depend on this one.
                    break;
                }
                continue;
            }
            outcome.redriven += 1;
            if let Some(cursor) = &mut cursor {
                self.remember(&mut cursor.state, &event.writes, Timestamp(0))?;
                self.write_timers(redrive.subscription, event.timer_writes())?;
            }
        }
        self.parked.advance(&self.tables, redrive.subscription)?;
        if let Some(cursor) = cursor {
            self.set_cursor(redrive.subscription, cursor)?;
        }
        Ok(Outcome::ParkedRedriven(outcome))
    }

    /// Whether the event left the list.
    fn redrive_one(
        &mut self,
        redrive: &RedriveParked,
        event: &Replanned,
        (parked, own): (&Parked, &[PayloadRef]),
    ) -> Result<bool, Fault> {
        let places = [&[parked.payload], own].concat();
        let list = (redrive.subscription, event.sequence, parked);
        let force = (redrive.revision, &redrive.elsewhere);
        let Ok(placed) = self.replan_parked(list, event, force, &places)? else {
            return Ok(false);
        };
        self.note(redrive, event, (parked.of, placed))?;
        let mut parks = event.parked.iter();
        Ok(parks.all(|park| park.subscription != redrive.subscription))
    }

    /// Follows a new plan of an event that is parked, if the plan fits. The event leaves the list,
    /// or keeps its place there if the subscription parks it again.
    pub(crate) fn replan_parked(
        &mut self,
        (subscription, sequence, parked): (SubscriptionId, u64, &Parked),
        event: &Replanned,
        force: (Revision, &Elsewhere),
        places: &[PayloadRef],
    ) -> Result<Result<Placed, Refusal>, Fault> {
        let own_list = |park: &Park| park.subscription == subscription;
        let stays_at = event.parked.iter().position(own_list);
        let mut parks = event.parked.clone();
        let stays = stays_at.map(|at| parks.remove(at));
        let both = (&event.deliveries[..], &parks[..]);
        let mut placed = match self.replan(both, force, places, (parked.of, self.repair(places)))? {
            Ok(placed) => placed,
            Err(refusal) => return Ok(Err(refusal)),
        };
        if let Some((at, park)) = stays_at.zip(stays) {
            placed.stays(&event.parked[..at], force.1, sequence);
            let payload = place(places, park.payload)?;
            self.tables.retain(payload, 1);
            let again = Parked::new(&park, payload, parked.parked_at, parked.of);
            let key = keys::parked(subscription, sequence);
            self.tables.put(&key, row::encode(&again));
        } else {
            self.parked
                .take_out(&mut self.tables, subscription, sequence);
        }
        self.tables.release(parked.payload, 1);
        Ok(Ok(placed))
    }

    /// The records that new decisions about these events continue, by sequence. None at format 1.
    pub(crate) fn records(
        &mut self,
        wanted: &MadeWanted,
    ) -> Result<BTreeMap<u64, EventOutputs>, Fault> {
        if !self.format.has(Feature::DeliveryRecord) {
            return Ok(BTreeMap::new());
        }
        self.topics.write_fresh(&mut self.tables);
        let found = self.topics.made(&self.tables, wanted)?.events.into_iter();
        Ok(found.map(|(event, made)| (event.sequence, made)).collect())
    }

    /// Notes the new decisions with the event, if its topic is here and keeps it.
    fn note(
        &mut self,
        redrive: &RedriveParked,
        event: &Replanned,
        (of, placed): (Option<(TopicId, u64)>, Placed),
    ) -> Result<(), Fault> {
        let Some(of) = of.filter(|_| !event.decisions.is_empty()) else {
            return Ok(());
        };
        let both = (&event.deliveries[..], &event.parked[..]);
        let force = (self.state.revision, &redrive.elsewhere);
        let mut decisions = placed.decisions(&event.decisions, both, force);
        let (topic, sequence) = of;
        let wanted = MadeWanted {
            topic,
            subscription: redrive.subscription,
            from: sequence,
            limit: 1,
        };
        if let Some(earlier) = self.records(&wanted)?.get(&sequence) {
            decisions.continue_record(earlier);
        }
        let decided = vec![(sequence, decisions)];
        let place = (topic, self.state.at);
        self.topics.redrive(&mut self.tables, place, decided)
    }
}
