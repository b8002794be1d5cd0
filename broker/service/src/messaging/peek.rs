//! Looks at the entries of a queue without leasing them.

use millrace_model::query::{Peeked, States};
use millrace_model::{Answer, GroupId, PayloadRef, Query};

use crate::auth::access::{Action, Resource};
use crate::limits::memory::{Listed, answer_bytes, cut};
use crate::{Messaging, Principal, ServiceError};

/// Which entries are wanted.
#[derive(Clone, Copy, Debug)]
pub struct PeekRequest {
    /// Only entries in these states.
    pub states: States,
    /// Only entries with a larger sequence.
    pub after: Option<u64>,
    /// Most entries.
    pub limit: u32,
}

impl Messaging<'_> {
    /// Shows entries of a queue, in order of their sequence.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `queue_moving`, `overloaded`, or what keeps the queue's
    /// group from answering.
    pub async fn peek(
        self,
        principal: Principal,
        queue: &str,
        request: PeekRequest,
    ) -> Result<Listed<Peeked>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Queue(queue))
            .await?;
        let (group, mut entries) = self.entries(queue, request).await?;
        let is_full = entries.len() >= request.limit as usize;
        let is_cut = cut(&mut entries, |entry| entry.payload);
        let next = entries.last().filter(|_| is_full || is_cut);
        let next = next.map(|entry| entry.sequence);
        let places: Vec<PayloadRef> = entries.iter().map(|entry| entry.payload).collect();
        let bytes = answer_bytes(places.iter().copied());
        let charge = self.context.responses().take(bytes).await?;
        let events = self.context.log().payloads(group, places).await?;
        Ok(Listed {
            items: entries.into_iter().zip(events).collect(),
            next,
            bytes,
            charge,
        })
    }

    /// Entries of a queue without their events, and the group that has them.
    pub(crate) async fn entries(
        self,
        queue: &str,
        request: PeekRequest,
    ) -> Result<(GroupId, Vec<Peeked>), ServiceError> {
        let found = self.context.locate(queue, |_, queue| async move {
            let question = Query::Peek {
                queue: queue.id,
                states: request.states,
                after: request.after,
                limit: request.limit,
            };
            let entries = self
                .context
                .query(queue.group, question, |answer| match answer {
                    Answer::Peeked(entries) => Some(entries),
                    _ => None,
                });
            let entries = entries.await?;
            Ok(entries.map(|entries| (queue.group, entries)))
        });
        found.await
    }
}
