//! Reads the entries of a queue without leasing them.

use millrace_model::log::query::{PeekedEntry, States};
use millrace_model::{GroupId, PayloadRef, Query, messaging::partition};

use crate::auth::access::{Action, Resource};
use crate::limits::memory::{ReservedPage, response_bytes, truncate_to_response_limit};
use crate::{Messaging, Principal, ServiceError};

/// Selects a page of a queue's entries.
#[derive(Clone, Copy, Debug)]
pub struct PeekRequest {
    /// Only entries in these states.
    pub states: States,
    /// Only entries with a larger sequence.
    pub after: Option<u64>,
    /// The maximum number of entries.
    pub limit: u32,
}

impl PeekRequest {
    /// Selects the first entry from `sequence` on, in any state.
    pub(crate) fn at(sequence: u64) -> Self {
        Self {
            states: States::ALL,
            after: sequence.checked_sub(1),
            limit: 1,
        }
    }
}

impl Messaging<'_> {
    /// Lists entries of a queue, in order of their sequence.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `queue_moving`, `overloaded`, or an availability error.
    pub async fn peek(
        self,
        principal: Principal,
        queue: &str,
        request: PeekRequest,
    ) -> Result<ReservedPage<PeekedEntry>, ServiceError> {
        self.auth()
            .authorize(principal, Action::Peek, Resource::Queue(queue))
            .await?;
        let first = request.after.map_or(0, |after| after.saturating_add(1));
        self.context.learn_partition(queue, first).await?;
        let partition_count = self.context.queue(queue).await?.partition_count();

        // Fill the page from one partition after the other.
        let mut entries = Vec::new();
        let mut groups = Vec::new();
        for index in partition::of_sequence(first)..partition_count {
            let limit = request.limit - entries.len() as u32;
            let (group, page) = self
                .entries(queue, index, PeekRequest { limit, ..request })
                .await?;
            groups.push((index, group));
            entries.extend(
                page.into_iter()
                    .filter(|entry| is_in_partition(entry, index)),
            );
            if entries.len() >= request.limit as usize {
                break;
            }
        }

        let is_full = entries.len() >= request.limit as usize;
        let is_truncated = truncate_to_response_limit(&mut entries, |entry| entry.payload);
        let next = if is_full || is_truncated {
            entries.last().map(|entry| entry.sequence)
        } else {
            None
        };

        // Reserve memory for the response, and read the events from each partition's group.
        let bytes = response_bytes(entries.iter().map(|entry| entry.payload));
        let charge = self.context.charge(bytes).await?;
        let mut events = Vec::new();
        for (index, group) in groups {
            let payloads = entries
                .iter()
                .filter(|entry| is_in_partition(entry, index))
                .map(|entry| entry.payload)
                .collect();
            events.extend(self.context.log().payloads(group, payloads).await?);
        }

        Ok(ReservedPage {
            items: entries.into_iter().zip(events).collect(),
            next,
            bytes,
            charge,
        })
    }

    /// Reserves memory for a page of `items`, and then reads the event of each.
    pub(super) async fn listed<T>(
        self,
        group: GroupId,
        items: Vec<T>,
        payload_of: fn(&T) -> PayloadRef,
        next: Option<u64>,
    ) -> Result<ReservedPage<T>, ServiceError> {
        let payloads: Vec<_> = items.iter().map(payload_of).collect();
        let bytes = response_bytes(payloads.iter().copied());
        let charge = self.context.charge(bytes).await?;
        let events = self.context.log().payloads(group, payloads).await?;
        Ok(ReservedPage {
            items: items.into_iter().zip(events).collect(),
            next,
            bytes,
            charge,
        })
    }

    /// Reads the entry with this sequence, without its event.
    pub(crate) async fn entry(
        self,
        queue: &str,
        sequence: u64,
    ) -> Result<Option<PeekedEntry>, ServiceError> {
        let (_, mut entries) = self
            .entries(
                queue,
                partition::of_sequence(sequence),
                PeekRequest::at(sequence),
            )
            .await?;
        Ok(entries.pop().filter(|entry| entry.sequence == sequence))
    }

    /// Reads entries of one partition without their events, and returns them with their group.
    pub(crate) async fn entries(
        self,
        queue: &str,
        index: u32,
        request: PeekRequest,
    ) -> Result<(GroupId, Vec<PeekedEntry>), ServiceError> {
        let read = self.context.locate(queue, |_, queue| async move {
            let queue = queue.partition(index);
            let query = Query::Peek {
                queue: queue.id,
                states: request.states,
                after: request.after,
                limit: request.limit,
            };
            let entries = self.context.read(queue.group, query).await?;
            Ok(entries.map(|entries| (queue.group, entries)))
        });
        read.await
    }
}

fn is_in_partition(entry: &PeekedEntry, index: u32) -> bool {
    partition::of_sequence(entry.sequence) == index
}
