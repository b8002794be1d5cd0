//! The end of a transaction: its events are accepted, all or none, and it leaves its queue.

use millrace_model::log::command::{Conclude, Concluded};
use millrace_model::log::outcome::Accepted;
use millrace_model::messaging::intake::Intake;
use millrace_model::{
    Fault, Feature, KeyScope, Outcome, PayloadRef, QueueId, Refusal, Stamp, Tables,
};

use super::payloads::{place, take_payloads};
use super::plan::Parted;
use super::publish::{PlannedEvent, is_new};
use crate::Machine;
use crate::deduplication::Deduplications;

impl Machine<dyn Tables> {
    /// Ends a transaction. A repeated request for the same end gets the same answer.
    pub(crate) fn conclude(
        &mut self,
        conclude: &Conclude,
        places: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let (id, sequence) = (conclude.queue, conclude.sequence);
        if self.queues.get(id).is_none() {
            return Ok(self.refuse_queue(id));
        }
        let (at, scope) = (self.state.at, KeyScope::Queue(id));
        let ended = Deduplications::recall(&self.tables, at, scope, &conclude.once.key)?;
        if let Some(ended) = ended {
            let closed = Outcome::Refused(Refusal::TransactionClosed(sequence));
            return Ok(ended.map_or(closed, Outcome::Accepted));
        }
        if let Some(refusal) = self.cannot_accept(conclude) {
            return Ok(Outcome::Refused(refusal));
        }
        if let Err(refusal) = self.take_transaction(id, sequence)? {
            return Ok(Outcome::Refused(refusal));
        }
        let (mut accepted, mut rest) = (Vec::with_capacity(conclude.events.len()), places);
        for concluded in &conclude.events {
            let own = take_payloads(&mut rest, concluded.event.payloads)?;
            let result = self.accept_concluded(conclude, concluded, own)?;
            if let Some(topic) = concluded.topic.filter(|_| is_new(&result)) {
                let bytes = u64::from(place(own, 0)?.len);
                self.topics.note_publish(topic, (1, bytes), false);
            }
            accepted.push(result);
        }
        if accepted.is_empty() {
            // A request is remembered only if it has a result, so add one.
            accepted.push(Ok(Accepted {
                sequence,
                deliveries: 0,
                is_duplicate: false,
                stamp: Stamp::None,
            }));
        }
        self.deduplications.remember(
            &mut self.tables,
            &self.state,
            scope,
            &conclude.once,
            &accepted,
        )?;
        Ok(Outcome::Accepted(accepted))
    }

    /// Why not all of the events can be accepted now: the transaction stays then.
    fn cannot_accept(&self, conclude: &Conclude) -> Option<Refusal> {
        let events = || conclude.events.iter().map(|concluded| &concluded.event);
        let deliveries: Vec<_> = events().flat_map(|it| &it.deliveries).copied().collect();
        let parked: Vec<_> = events().flat_map(|it| &it.parked).cloned().collect();
        let revisions = conclude.since..=conclude.revision;
        if conclude.events.is_empty() {
            return None;
        }
        let stale = self.stale(revisions, deliveries.iter(), &conclude.elsewhere);
        let all = Parted::new(
            (&deliveries, &parked),
            (Intake::New, None),
            &conclude.elsewhere,
            None,
        );
        stale.or_else(|| self.fits(&all).err())
    }

    /// Takes the transaction out of its queue, even if it is leased.
    fn take_transaction(
        &mut self,
        id: QueueId,
        sequence: u64,
    ) -> Result<Result<(), Refusal>, Fault> {
        let queue = self.queues.touch(id).expect("it was found");
        let missing = || Err(Refusal::TransactionNotFound(sequence));
        // Sending is the only right needed, so this must not delete an ordinary queue's messages.
        if self.format.has(Feature::CheckedTransactions) && queue.rules().transactions.is_none() {
            return Ok(missing());
        }
        let taken = queue.cancel(&mut self.tables, sequence, true)?;
        Ok(taken.and_then(|was_there| if was_there { Ok(()) } else { missing() }))
    }

    fn accept_concluded(
        &mut self,
        conclude: &Conclude,
        Concluded { topic, event }: &Concluded,
        places: &[PayloadRef],
    ) -> Result<Result<Accepted, Refusal>, Fault> {
        let planned = PlannedEvent {
            topic: *topic,
            event,
            revision: conclude.revision,
            elsewhere: &conclude.elsewhere,
        };
        let plan = self.parted(*topic, event, &conclude.elsewhere);
        let mut to = event.deliveries.iter().map(|delivery| delivery.queue);
        let here = to.find(|queue| self.queues.get(*queue).is_some());
        let scope = topic.map(KeyScope::Topic).or(here.map(KeyScope::Queue));
        match scope {
            Some(scope) => self.once(scope, &event.options, |machine| {
                machine.accept_plan(planned, &plan, places)
            }),
            None => self.accept_plan(planned, &plan, places),
        }
    }
}
