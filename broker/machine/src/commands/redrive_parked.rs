//! Parked events get a new plan: they are delivered, dropped, or parked again.

use millrace_model::command::{Park, RedriveParked, Replanned};
use millrace_model::outcome::ParkedRedriven;
use millrace_model::{Fault, Outcome, PayloadRef, Refusal, Tables, Timestamp, TopicId, row};

use super::across::Placed;
use super::payloads::{place, take_payloads};
use crate::keys;
use crate::machine::Machine;
use crate::parked::Parked;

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
        let own_list = |park: &Park| park.subscription == redrive.subscription;
        let stays_at = event.parked.iter().position(own_list);
        let mut parks = event.parked.clone();
        let stays = stays_at.map(|at| parks.remove(at));
        let both = (&event.deliveries[..], &parks[..]);
        let force = (redrive.revision, &redrive.elsewhere);
        let Ok(mut placed) = self.replan(both, force, &places, parked.of)? else {
            return Ok(false);
        };
        if let Some(at) = stays_at {
            placed.stays(&event.parked[..at], &redrive.elsewhere, event.sequence);
        }
        self.note(redrive, event, (parked.of, placed))?;
        let key = keys::parked(redrive.subscription, event.sequence);
        if let Some(park) = &stays {
            let payload = place(&places, park.payload)?;
            self.tables.retain(payload, 1);
            let again = Parked::new(park, payload, parked.parked_at, parked.of);
            self.tables.put(&key, row::encode(&again));
        } else {
            self.parked
                .take_out(&mut self.tables, redrive.subscription, event.sequence);
        }
        self.tables.release(parked.payload, 1);
        Ok(stays.is_none())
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
        let decisions = placed.decisions(&event.decisions, both, force);
        let (topic, sequence) = of;
        let decided = vec![(sequence, decisions)];
        let place = (topic, self.state.at);
        self.topics.redrive(&mut self.tables, place, decided)
    }
}
