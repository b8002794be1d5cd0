//! The buffer of an outbound link, which its sender reads without leases.

use std::time::Duration;

use bytes::Bytes;
use millrace_model::catalog::Queue;
use millrace_model::config::link::StoredLinkState;
use millrace_model::log::command::{Confirm, ConfirmWithTally, TypedCommand as _};
use millrace_model::log::query::PeekedEntry;
use millrace_model::{Command, Feature, KeyScope, Proposal, Query, limit};

use crate::base::error::ServiceError;
use crate::messaging::Messaging;

impl Messaging<'_> {
    /// Reads the stored progress of the link that owns `buffer`.
    ///
    /// # Errors
    /// `queue_not_found`, `queue_moving`, or an availability error.
    pub async fn link_progress(self, buffer: &Queue) -> Result<StoredLinkState, ServiceError> {
        let read = self.context.locate(buffer.name.as_str(), |_, queue| {
            self.link_record(queue.group, KeyScope::Queue(buffer.id), 0)
        });
        Ok(read.await?.into())
    }

    /// Reads up to `limit` entries after the sequence `after`, as many as fit into one batch.
    ///
    /// # Errors
    /// As [`Self::link_progress`].
    pub async fn read_buffer(
        self,
        buffer: &Queue,
        after: u64,
        limit: u32,
    ) -> Result<Vec<(PeekedEntry, Bytes)>, ServiceError> {
        let query = Query::LinkBuffer {
            queue: buffer.id,
            after,
            limit,
        };
        let mut entries: Vec<PeekedEntry> = self.context.read(buffer.group, query).await??;

        // The first entry is kept even if it exceeds the size of a batch.
        let mut bytes = 0;
        let fitting = entries.iter().take_while(|entry| {
            bytes += entry.payload.len as usize;
            bytes <= limit::LINK_BATCH_BYTES
        });
        entries.truncate(fitting.count().max(1));

        let payloads = entries.iter().map(|entry| entry.payload).collect();
        let events = self.context.log().payloads(buffer.group, payloads).await?;
        Ok(entries.into_iter().zip(events).collect())
    }

    /// Waits up to `wait` until the buffer has an entry that is not delayed.
    ///
    /// # Errors
    /// As [`Self::link_progress`].
    pub async fn await_buffer(self, buffer: &Queue, wait: Duration) -> Result<bool, ServiceError> {
        Ok(self
            .context
            .log()
            .ready(buffer.group, buffer.id, wait)
            .await??)
    }

    /// Deletes the entries up to the sequence `upto`, and stores `record` as the next step.
    ///
    /// # Errors
    /// As [`Self::link_progress`]; `precondition_failed` if another task has stored a step.
    pub async fn confirm_buffer(
        self,
        buffer: &Queue,
        upto: u64,
        record: &mut StoredLinkState,
    ) -> Result<(), ServiceError> {
        record.progress.step += 1;
        let StoredLinkState { progress, tally } = *record;
        let confirm = Confirm {
            queue: buffer.id,
            upto,
            progress,
        };

        let command = if self.context.format().has(Feature::AccountableLinks) {
            Command::ConfirmWithTally(Box::new(ConfirmWithTally { confirm, tally }))
        } else {
            confirm.into()
        };
        self.context
            .commit_any(buffer.group, Proposal::bare(command), Confirm::from_outcome)
            .await??;
        Ok(())
    }
}
