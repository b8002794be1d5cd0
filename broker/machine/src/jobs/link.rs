//! Accepts the events of a link exactly once, and trims the buffer at its source.
//!
//! Both ends store their progress in *link records*: lists of numbers, kept as idempotency records
//! so that they move with their topic or queue. A *stream* is one ordered series of events from a
//! source, and its *mark* is the position up to which the target has accepted it.

use millrace_model::config::link::{Mark, Progress};
use millrace_model::log::command::{Confirm, Pull, PullKind, Transfer, Transferred};
use millrace_model::log::query::States;
use millrace_model::messaging::totals::Entrance;
use millrace_model::{
    Fault, Feature, KeyScope, Outcome, PayloadRef, Query, QueryResponse, QueueId, Refusal, Tables,
    limit,
};

use crate::Machine;
use crate::deduplication::keyed::to_results;
use crate::deduplication::{Deduplications, Marker};
use crate::messaging::publish::{BatchMode, is_new};
use crate::queue::Arrival;

impl Machine<dyn Tables> {
    /// Accepts events that a link pushed. If they belong to a stream, they must follow its mark.
    pub(crate) fn transfer(
        &mut self,
        transfer: &Transfer,
        payloads: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let scope = transfer.events.scope();

        let mut mark = Mark::default();
        if let Some(head) = &transfer.head {
            if let Some(refusal) = self.refusal_if_moving(scope) {
                return Ok(Outcome::Refused(refusal));
            }
            mark = Mark::from(self.link_record(scope, Marker::Link.key(head.stream))?);
            if mark.position != head.after {
                return Ok(Outcome::Refused(Refusal::LinkMoved));
            }
            if mark.count == 0
                && let Some(refusal) = self.refusal_at_stream_limit(scope)?
            {
                return Ok(Outcome::Refused(refusal));
            }
        }

        let outcome = match &transfer.events {
            Transferred::Publish(publish) => self.publish(publish, payloads, BatchMode::InOrder)?,
            Transferred::Send(send) => self.send(send, payloads, BatchMode::InOrder)?,
        };

        // Move the mark past the accepted events, which are the first ones.
        if let (Some(head), Outcome::Accepted(results)) = (&transfer.head, &outcome) {
            let is_new_stream = mark.count == 0;
            for (sequence, _) in head.sequences.iter().zip(results.iter().flatten()) {
                mark = Mark {
                    position: *sequence,
                    count: mark.count + 1,
                    time: mark.time.max(head.time),
                };
            }
            if mark.position != head.after {
                self.write_link_record(scope, Marker::Link.key(head.stream), &mark.values())?;
                if is_new_stream {
                    self.count_stream(scope)?;
                }
            }
        }
        Ok(outcome)
    }

    /// Accepts events that a link pulled from a remote queue, and counts the new ones.
    pub(crate) fn pull(&mut self, pull: &Pull, payloads: &[PayloadRef]) -> Result<Outcome, Fault> {
        let outcome = match &pull.events {
            Transferred::Publish(publish) => self.publish(publish, payloads, BatchMode::InOrder)?,
            Transferred::Send(send) => self.send(send, payloads, BatchMode::Pulled(pull))?,
        };

        let scope = pull.events.scope();
        // During a move, the stored count may still be in the other group, so it is left alone.
        if let (Some(link), Outcome::Accepted(results)) = (pull.link, &outcome)
            && results.iter().any(is_new)
            && self.refusal_if_moving(scope).is_none()
        {
            let key = Marker::Link.key(link);
            let [count] = self.link_record(scope, key)?;
            let new_events = results.iter().filter(|result| is_new(result)).count() as u64;
            self.write_link_record(scope, key, &[count.saturating_add(new_events)])?;
        }
        Ok(outcome)
    }

    /// Copies the source's metadata of event `index` into its arrival.
    pub(crate) fn mark_pulled(&self, arrival: &mut Arrival, pull: &Pull, index: usize) {
        let origin = pull.origins.get(index).cloned().unwrap_or_default();
        // The other clock may be ahead.
        arrival.accepted_at = origin.accepted_at.map(|time| time.min(self.state.time));
        arrival.letter = origin.letter;
        arrival.is_repair = pull.kind != PullKind::Dropping;
        if pull.kind == PullKind::Rejected {
            arrival.entrance = Entrance::DeadLetter;
        }
    }

    /// Refuses another stream or origin at the limit, because their rows are never deleted.
    pub(crate) fn refusal_at_stream_limit(
        &self,
        scope: KeyScope,
    ) -> Result<Option<Refusal>, Fault> {
        let [count] = self.link_record(scope, Marker::Streams.key(0))?;
        let what = "link streams and import origins of one topic or queue";
        if count < limit::LINK_STREAMS_MAX {
            return Ok(None);
        }
        Ok(Some(Refusal::LimitReached(
            what.to_owned(),
            limit::LINK_STREAMS_MAX,
        )))
    }

    /// Counts a new link stream or import origin towards the limit.
    pub(crate) fn count_stream(&mut self, scope: KeyScope) -> Result<(), Fault> {
        if !self.format.has(Feature::AccountableLinks) {
            return Ok(());
        }
        let key = Marker::Streams.key(0);
        let [count] = self.link_record(scope, key)?;
        self.write_link_record(scope, key, &[count + 1])
    }

    /// Deletes the entries of a link's buffer that the target has accepted, and stores the link's
    /// progress and counters (`tally`). Refuses any step but the next one.
    pub(crate) fn confirm(&mut self, confirm: &Confirm, tally: &[u64]) -> Result<Outcome, Fault> {
        let scope = KeyScope::Queue(confirm.queue);
        if let Some(refusal) = self.refusal_if_moving(scope) {
            return Ok(Outcome::Refused(refusal));
        }

        let key = Marker::Link.key(0);
        if Progress::from(self.link_record(scope, key)?).step + 1 != confirm.progress.step {
            return Ok(Outcome::Refused(Refusal::LinkMoved));
        }

        let numbers = [&confirm.progress.values()[..], tally].concat();
        self.write_link_record(scope, key, &numbers)?;

        let buffer = self.queues.edit(confirm.queue);
        let buffer = buffer.expect("the queue is local");
        let deleted = buffer.delete_upto(&mut self.tables, confirm.upto)?;
        Ok(Outcome::Purged(deleted))
    }

    pub(crate) fn query_link_record(
        &self,
        scope: KeyScope,
        stream: u64,
    ) -> Result<QueryResponse, Fault> {
        if let Some(refusal) = self.refusal_if_moving(scope) {
            return Ok(QueryResponse::Refused(refusal));
        }
        let record = Deduplications::stored(&self.tables, scope, Marker::Link.key(stream))?;
        Ok(QueryResponse::IdempotentResult(
            record.map(|record| record.outcome),
        ))
    }

    pub(crate) fn query_link_buffer(
        &self,
        queue: QueueId,
        after: u64,
        limit: u32,
    ) -> Result<QueryResponse, Fault> {
        match self.refusal_if_moving(KeyScope::Queue(queue)) {
            Some(refusal) => Ok(QueryResponse::Refused(refusal)),
            None => self.query(&Query::Peek {
                queue,
                states: States::ALL,
                after: Some(after),
                limit,
            }),
        }
    }

    /// Returns a refusal if some rows of the topic or queue may be in another group.
    fn refusal_if_moving(&self, scope: KeyScope) -> Option<Refusal> {
        match scope {
            KeyScope::Topic(id) => self.topic_moves.phase(id).map(|_| Refusal::TopicMoving),
            KeyScope::Queue(id) => match self.queues.get(id) {
                Some(queue) => queue.incoming().map(|_| Refusal::QueueMoving(id.into())),
                None => Some(self.missing_queue(id)),
            },
        }
    }

    /// Reads the first `N` numbers of a link record. Missing numbers are 0.
    fn link_record<const N: usize>(
        &self,
        scope: KeyScope,
        key: [u8; 16],
    ) -> Result<[u64; N], Fault> {
        let record = Deduplications::stored(&self.tables, scope, key)?;
        let mut numbers = record
            .into_iter()
            .flat_map(|record| record.outcome)
            .flatten();
        Ok(std::array::from_fn(|_| {
            numbers.next().map_or(0, |accepted| accepted.sequence)
        }))
    }

    fn write_link_record(
        &mut self,
        scope: KeyScope,
        key: [u8; 16],
        numbers: &[u64],
    ) -> Result<(), Fault> {
        let results = to_results(numbers);
        self.deduplications
            .overwrite(&mut self.tables, &self.state, scope, key, results)
    }
}
