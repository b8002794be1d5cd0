//! Message streams, which lease ahead of their client up to a limit of unsettled messages.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::{Query, QueueId, Receipt, limit};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::context::locate::Binding;
use crate::context::part::OwnedPart;
use crate::messaging::MessagingState;
use crate::messaging::receive::check_visibility;
use crate::{Messaging, Principal, ReceiveRequest, Received, ServiceError, SettleAction};

/// The longest time without output. Proxies and clients may close a connection that is silent for
/// longer.
const SILENT_SECONDS_MAX: u32 = 15;

/// The maximum number of messages in one receive of the stream.
const MESSAGES_AT_ONCE_MAX: u32 = 100;

/// The shortest and the longest pause between two checks whether the client has settled messages.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The parameters of a stream.
#[derive(Clone, Copy, Debug)]
pub struct StreamRequest {
    /// The maximum number of unsettled messages that the client may hold.
    pub in_flight_max: u32,
    /// As [`ReceiveRequest::max_per_key`].
    pub max_per_key: Option<u32>,
    /// The length of the leases, in seconds. Defaults to the queue's setting.
    pub visibility_seconds: Option<u32>,
    /// Whether messages are acked by the broker once they are on their way to the client.
    pub acks: bool,
}

/// The messages of a queue for one client.
pub struct MessageStream {
    messaging: OwnedPart<MessagingState>,
    principal: Principal,
    queue: String,
    /// The stream ends with this queue, even if a new one takes its name.
    id: QueueId,
    /// The length of the last leases, in seconds. Never 0.
    lease_seconds: u32,
    request: StreamRequest,
    /// The receipts that were sent to the client, and are not known to be settled.
    in_flight: Vec<Receipt>,
    /// The messages that were received before the response began.
    first: Option<Received>,
    _permit: OwnedSemaphorePermit,
}

impl Messaging<'_> {
    /// Opens a stream. An invalid request is refused here, before the response starts.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `out_of_range`, `too_many_streams`, or an availability
    /// error.
    pub async fn stream(
        self,
        principal: Principal,
        queue: &str,
        request: StreamRequest,
    ) -> Result<MessageStream, ServiceError> {
        let max = u64::from(limit::RECEIVE_MESSAGES_MAX);
        ServiceError::check_range("max_in_flight", request.in_flight_max.into(), 1, max)?;
        check_visibility(request.visibility_seconds.unwrap_or(0))?;
        self.auth()
            .authorize(principal, Action::Receive, Resource::Queue(queue))
            .await?;
        if request.acks {
            self.auth()
                .authorize(principal, Action::Ack, Resource::Queue(queue))
                .await?;
        }
        if let Some(max) = request.max_per_key {
            self.check_max_per_key(queue, "max_per_key", max).await?;
        }

        let resolved = self.context.fresh().await?;
        let resolved = Arc::clone(lookup::queue(&resolved, queue)?);
        let lease_seconds = request.visibility_seconds;
        let lease_seconds = lease_seconds.unwrap_or(resolved.settings.config.visibility_seconds);
        if lease_seconds == 0 {
            // The stream would send the same message without end.
            let detail =
                "a stream requires leases of at least one second: set `visibility_seconds`";
            return Err(ServiceError::problem(
                "visibility_seconds",
                "out_of_range",
                detail,
            ));
        }

        let permit = self.state.streams.clone().try_acquire_owned();
        let permit = permit.map_err(|_| {
            let detail = "this node has reached its limit of open streams: try another node";
            ServiceError::problem("", "too_many_streams", detail)
        })?;

        let mut stream = MessageStream {
            messaging: self.owned(),
            principal,
            queue: queue.to_owned(),
            id: resolved.id,
            lease_seconds,
            request,
            in_flight: Vec::new(),
            first: None,
            _permit: permit,
        };
        self.state.metrics.streams.inc();
        stream.first = Some(stream.receive(0, std::future::pending).await?);
        Ok(stream)
    }
}

impl Drop for MessageStream {
    fn drop(&mut self) {
        self.messaging.part().state.metrics.streams.dec();
    }
}

impl MessageStream {
    /// Returns the next messages, which may be none after a while, or `None` when the stream ends.
    /// The future that `left` returns signals that the client has disconnected.
    ///
    /// # Errors
    /// As [`crate::Messaging::receive`].
    pub async fn next<L: Future<Output = ()>>(
        &mut self,
        left: impl Fn() -> L,
    ) -> Result<Option<Received>, ServiceError> {
        if self.messaging.part().context.is_stopping() {
            return Ok(None);
        }
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }

        if self.request.acks {
            // The caller asks for more only after it has passed on the previous messages.
            self.ack().await?;
        }

        // While the client holds its maximum, poll for messages that it has settled.
        let until = Instant::now() + Duration::from_secs(SILENT_SECONDS_MAX.into());
        let mut pause = PAUSE_MIN;
        while self.capacity() == 0 {
            // A full stream does not receive, so nothing else would notice a revoked right.
            let queue = Resource::Queue(&self.queue);
            self.messaging
                .part()
                .auth()
                .authorize(self.principal, Action::Receive, queue)
                .await?;

            self.forget_settled().await?;
            if self.capacity() > 0 || Instant::now() >= until {
                break;
            }
            tokio::select! {
                () = tokio::time::sleep(pause) => pause = (pause * 2).min(PAUSE_MAX),
                () = self.messaging.part().context.stopped() => return Ok(None),
                () = left() => return Ok(None),
            }
        }

        // The time spent waiting for capacity counts as silence too.
        let seconds = until.saturating_duration_since(Instant::now()).as_secs();
        let seconds = u32::try_from(seconds).unwrap_or(SILENT_SECONDS_MAX);
        match self.capacity() {
            0 => Ok(Some(Received::default())),
            _ => Ok(Some(self.receive(seconds, left).await?)),
        }
    }

    /// Returns how many more messages the client may hold.
    fn capacity(&self) -> u32 {
        let in_flight = u32::try_from(self.in_flight.len()).unwrap_or(u32::MAX);
        self.request.in_flight_max.saturating_sub(in_flight)
    }

    async fn receive<L: Future<Output = ()>>(
        &mut self,
        wait_seconds: u32,
        left: impl Fn() -> L,
    ) -> Result<Received, ServiceError> {
        let request = ReceiveRequest {
            max: self.capacity().min(MESSAGES_AT_ONCE_MAX),
            max_per_key: self.request.max_per_key,
            wait_seconds: Some(wait_seconds),
            visibility_seconds: Some(self.next_lease_seconds()),
            untried: false,
        };
        let messaging = self.messaging.part();
        let binding = Binding::Id(self.id);
        let received =
            messaging.receive_bound(binding, &self.principal, &self.queue, request, left);
        let received = received.await?;

        let receipts = received
            .messages
            .iter()
            .map(|message| message.lease.receipt);
        self.in_flight.extend(receipts);
        Ok(received)
    }

    /// Returns the length of the next leases: the request's, or the queue's last one that was not
    /// 0. The command always includes it, because the queue's may become 0 during the wait.
    fn next_lease_seconds(&mut self) -> u32 {
        let queue = self.messaging.part().context.known_queue(&self.queue);
        let default = queue.map(|queue| queue.settings.config.visibility_seconds);
        let seconds = self.request.visibility_seconds.or(default);
        self.lease_seconds = seconds
            .filter(|seconds| *seconds > 0)
            .unwrap_or(self.lease_seconds);
        self.lease_seconds
    }

    /// Removes the receipts that the client has settled through any node, or whose leases have
    /// expired.
    async fn forget_settled(&mut self) -> Result<(), ServiceError> {
        let context = self.messaging.part().context;
        let in_flight = &self.in_flight;
        let leased = context.locate_as(&self.queue, Binding::Id(self.id), |_, queue| async move {
            let mut still_leased = Vec::new();
            for index in 0..queue.partition_count() {
                let partition = queue.partition(index);
                let receipts: Vec<_> = in_flight
                    .iter()
                    .map(|receipt| queue.partition_receipt(*receipt))
                    .filter(|receipt| receipt.queue == partition.id)
                    .collect();
                if receipts.is_empty() {
                    continue;
                }

                let query = Query::Leased {
                    queue: partition.id,
                    receipts,
                };
                let leased = match context.read::<Vec<Receipt>>(partition.group, query).await? {
                    Ok(leased) => leased,
                    Err(refusal) => return Ok(Err(refusal)),
                };

                // A client's receipts name the queue, not the partition.
                let leased = leased.into_iter().map(|receipt| Receipt {
                    queue: queue.id,
                    ..receipt
                });
                still_leased.extend(leased);
            }
            Ok(Ok(still_leased))
        });
        self.in_flight = leased.await?;
        Ok(())
    }

    async fn ack(&mut self) -> Result<(), ServiceError> {
        let receipts: Vec<_> = self.in_flight.drain(..).map(Some).collect();
        if !receipts.is_empty() {
            let settled = self.messaging.part().settle(
                self.principal,
                &self.queue,
                receipts,
                SettleAction::ACK,
            );
            settled.await?;
        }
        Ok(())
    }
}
