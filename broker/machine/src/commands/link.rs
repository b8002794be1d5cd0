//! Accepts the events of a link exactly once, and trims the buffer at its source.
//!
//! The records of both ends are deduplication rows, so they move with their topic or queue.

use millrace_model::command::{Confirm, Transfer, Transferred};
use millrace_model::link::{Mark, Progress};
use millrace_model::query::States;
use millrace_model::{
    Answer, Fault, KeyScope, Outcome, PayloadRef, Query, QueueId, Refusal, Tables,
};

use super::keyed::results;
use crate::deduplication::{Deduplications, Marker};
use crate::machine::Machine;

impl Machine<dyn Tables> {
    pub(crate) fn transfer(
        &mut self,
        transfer: &Transfer,
        places: &[PayloadRef],
    ) -> Result<Outcome, Fault> {
        let (scope, mut mark) = (transfer.events.scope(), Mark::default());
        if let Some(head) = &transfer.head {
            if let Some(refusal) = self.unsettled(scope) {
                return Ok(Outcome::Refused(refusal));
            }
            mark = self.link_record(scope, head.stream)?.into();
            if mark.position != head.after {
                return Ok(Outcome::Refused(Refusal::LinkMoved));
            }
        }
        let outcome = match &transfer.events {
            Transferred::Publish(publish) => self.publish(publish, places, true)?,
            Transferred::Send(send) => self.send(send, places, true)?,
        };
        if let (Some(head), Outcome::Accepted(results)) = (&transfer.head, &outcome) {
            for (sequence, _) in head.sequences.iter().zip(results.iter().flatten()) {
                mark = Mark {
                    position: *sequence,
                    count: mark.count + 1,
                    time: mark.time.max(head.time),
                };
            }
            if mark.position != head.after {
                self.write_link_record(scope, head.stream, &mark.values())?;
            }
        }
        Ok(outcome)
    }

    pub(crate) fn confirm(&mut self, confirm: &Confirm) -> Result<Outcome, Fault> {
        let scope = KeyScope::Queue(confirm.queue);
        if let Some(refusal) = self.unsettled(scope) {
            return Ok(Outcome::Refused(refusal));
        }
        if Progress::from(self.link_record(scope, 0)?).step + 1 != confirm.progress.step {
            return Ok(Outcome::Refused(Refusal::LinkMoved));
        }
        self.write_link_record(scope, 0, &confirm.progress.values())?;
        let queue = self
            .queues
            .touch(confirm.queue)
            .expect("the queue was found");
        queue
            .delete_upto(&mut self.tables, confirm.upto)
            .map(Outcome::Purged)
    }

    pub(crate) fn query_link_record(&self, scope: KeyScope, stream: u64) -> Result<Answer, Fault> {
        if let Some(refusal) = self.unsettled(scope) {
            return Ok(Answer::Refused(refusal));
        }
        let stored = Deduplications::stored(&self.tables, scope, Marker::Link.key(stream))?;
        Ok(Answer::Remembered(stored.map(|it| it.outcome)))
    }

    pub(crate) fn query_link_buffer(
        &self,
        queue: QueueId,
        after: u64,
        limit: u32,
    ) -> Result<Answer, Fault> {
        match self.unsettled(KeyScope::Queue(queue)) {
            Some(refusal) => Ok(Answer::Refused(refusal)),
            None => self.query(&Query::Peek {
                queue,
                states: States::ALL,
                after: Some(after),
                limit,
            }),
        }
    }

    /// The refusal if the group may lack rows of the topic or queue.
    fn unsettled(&self, scope: KeyScope) -> Option<Refusal> {
        match scope {
            KeyScope::Topic(id) => self.topic_moves.phase(id).map(|_| Refusal::TopicMoving),
            KeyScope::Queue(id) => match self.queues.get(id) {
                Some(queue) => queue.coming().map(|_| Refusal::QueueMoving(id.into())),
                None => Some(self.no_queue(id)),
            },
        }
    }

    fn link_record<const N: usize>(&self, scope: KeyScope, stream: u64) -> Result<[u64; N], Fault> {
        let stored = Deduplications::stored(&self.tables, scope, Marker::Link.key(stream))?;
        let mut numbers = stored.into_iter().flat_map(|it| it.outcome).flatten();
        Ok(std::array::from_fn(|_| {
            numbers.next().map_or(0, |it| it.sequence)
        }))
    }

    fn write_link_record(
        &mut self,
        scope: KeyScope,
        stream: u64,
        numbers: &[u64],
    ) -> Result<(), Fault> {
        self.deduplications.overwrite(
            &mut self.tables,
            &self.state,
            (scope, Marker::Link.key(stream)),
            results(numbers),
        )
    }
}
