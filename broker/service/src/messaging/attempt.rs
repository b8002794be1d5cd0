//! Named receive attempts: a retry after a lost response gets the same leased messages.

use millrace_model::catalog::Queue;
use millrace_model::log::command::{Receive, Settle, SettleVerb};
use millrace_model::log::outcome::Lease;
use millrace_model::ports::LeasedEvent;
use millrace_model::{Query, limit};

use crate::context::commit::GroupResult;
use crate::messaging::event::key_of;
use crate::{Messaging, ServiceError};

/// A client's name for a receive, with which it can repeat the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt(pub(crate) u64);

impl Attempt {
    /// Derives the attempt's nonce from its name.
    ///
    /// # Errors
    /// `out_of_range` if the name is empty, or longer than [`limit::ATTEMPT_BYTES_MAX`] bytes.
    pub fn new(name: &str) -> Result<Self, ServiceError> {
        let max = limit::ATTEMPT_BYTES_MAX as u64;
        ServiceError::check_range("/attempt", name.len() as u64, 1, max)?;
        let key = key_of("attempt", name.as_bytes()).key;
        let nonce = u64::from_be_bytes(std::array::from_fn(|index| key[index]));
        Ok(Self(nonce | Receive::AGAIN))
    }
}

impl Messaging<'_> {
    /// Returns the messages that an earlier request of the same attempt leased and that are still
    /// unsettled, and restarts their leases.
    pub(crate) async fn renew_earlier_leases(
        self,
        queue: &Queue,
        receive: Receive,
    ) -> GroupResult<Vec<LeasedEvent>> {
        let mut renewed = Ok(Ok(Vec::new()));
        for index in 0..queue.partition_count() {
            renewed = match self
                .renew_in_partition(queue.partition(index), receive)
                .await
            {
                // The leases of an unavailable partition expire, and the others keep serving.
                Err(_) if queue.is_partitioned() => continue,
                leased => leased,
            };
            if !matches!(&renewed, Ok(Ok(messages)) if messages.is_empty()) {
                break;
            }
        }
        renewed
    }

    async fn renew_in_partition(
        self,
        queue: &Queue,
        receive: Receive,
    ) -> GroupResult<Vec<LeasedEvent>> {
        let leases = match self.leases_of(queue, receive.nonce).await? {
            Ok(leases) if !leases.is_empty() => leases,
            outcome => return Ok(outcome.map(|_| Vec::new())),
        };

        let default_ms = u64::from(queue.settings.config.visibility_seconds) * 1_000;
        let visibility_ms = receive.visibility_ms.unwrap_or(default_ms);
        let receipts = leases.iter().map(|lease| lease.receipt);
        let extend = Settle::all(queue.id, receipts, SettleVerb::Extend { visibility_ms });
        if let Err(refusal) = self.context.commit_bare(queue.group, extend).await? {
            return Ok(Err(refusal));
        }

        let leases = self.leases_of(queue, receive.nonce).await?;
        Ok(leases.map(to_unread_messages))
    }

    async fn leases_of(self, queue: &Queue, nonce: u64) -> GroupResult<Vec<Lease>> {
        let query = Query::LeasesOf {
            queue: queue.id,
            nonce,
        };
        self.context.read(queue.group, query).await
    }
}

/// Wraps leases in messages whose events have not been read yet.
pub(crate) fn to_unread_messages(leases: Vec<Lease>) -> Vec<LeasedEvent> {
    let message = |lease| LeasedEvent {
        lease,
        event: bytes::Bytes::new(),
    };
    leases.into_iter().map(message).collect()
}
