//! Leases messages, with optional long polling.

mod acking;
mod limited;
pub(super) mod named;
mod partitioned;
mod passing;
mod pushed;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;
use millrace_model::QueueId;
use millrace_model::catalog::Queue;
use millrace_model::log::command::{Receive, Settle, SettleVerb};
use millrace_model::ports::LeasedEvent;
use millrace_model::{Feature, GroupId, QueueKind, Refusal, limit};
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::base::{lookup, spans};
use crate::context::commit::GroupResult;
use crate::context::locate::Binding;
use crate::limits::memory::shares::{Holder, Share};
use crate::limits::memory::{MemoryReservation, response_bytes};
use crate::{Attempt, Context, Messaging, Principal, ServiceError};

/// The parameters of a receive.
#[derive(Clone, Copy, Debug)]
pub struct ReceiveRequest {
    /// The maximum number of messages.
    pub max: u32,
    /// The maximum number of messages with the same key. Only FIFO queues support it.
    pub max_per_key: Option<u32>,
    /// How long to wait for the first message, in seconds. Defaults to the queue's setting.
    pub wait_seconds: Option<u32>,
    /// The length of the leases, in seconds. Defaults to the queue's setting.
    pub visibility_seconds: Option<u32>,
    /// Whether to pass over the messages that were received before. Such a receive does not wait.
    pub untried: bool,
}

/// Leased messages with their events.
#[derive(Debug, Default)]
pub struct Received {
    /// Empty if no message arrived in time.
    pub messages: Vec<LeasedEvent>,
    /// The estimated size of the response, in bytes.
    pub bytes: usize,
    /// The memory reserved for the response; `None` without messages.
    pub charge: Option<MemoryReservation>,
}

/// The messages that a receive leased. If this is dropped before they are handed out, because the
/// client went away, they are returned to the queue.
struct Leased {
    context: Context,
    group: GroupId,
    holder: Holder,
    queue: QueueId,
    messages: Vec<LeasedEvent>,
}

impl Drop for Leased {
    fn drop(&mut self) {
        // Without a runtime the node has stopped, and the leases end by themselves.
        if !self.messages.is_empty()
            && let Ok(runtime) = Handle::try_current()
        {
            let messages = std::mem::take(&mut self.messages);
            let Self { group, queue, .. } = *self;
            let context = self.context.clone();
            runtime.spawn(async move { return_leases(&context, group, queue, &messages).await });
        }
    }
}

impl<'a> Messaging<'a> {
    /// Leases messages of a queue, and waits for the first if none is ready. The wait ends early if
    /// the node stops, or if the future that `left` returns signals that the client has
    /// disconnected.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `out_of_range`, `queue_moving`, or an availability error.
    /// Nothing stays leased then. A receive whose queue is deleted gets `queue_not_found`, even if
    /// a new queue has the name by then.
    pub fn receive<L: Future<Output = ()>>(
        self,
        principal: &Principal,
        queue: &str,
        request: ReceiveRequest,
        left: impl Fn() -> L,
    ) -> impl Future<Output = Result<Received, ServiceError>> {
        self.receive_bound(Binding::First, principal, queue, request, left)
    }

    /// Like `receive`, with `binding` selecting the queue if it is recreated meanwhile.
    pub(crate) fn receive_bound<L: Future<Output = ()>>(
        self,
        binding: Binding,
        principal: &Principal,
        queue: &str,
        request: ReceiveRequest,
        left: impl Fn() -> L,
    ) -> impl Future<Output = Result<Received, ServiceError>> {
        let nonce = self.context.nonce();
        self.receive_with(nonce, binding, principal, queue, request, left)
    }

    /// Like `receive`, for a named attempt. If an earlier request with this name leased messages
    /// that are not settled yet, those messages are returned again. With a wait of 0, any such
    /// request that is still waiting on this node stops leasing first.
    ///
    /// # Errors
    /// As [`Self::receive`].
    pub async fn receive_again<L: Future<Output = ()>>(
        self,
        attempt: Attempt,
        principal: &Principal,
        queue: &str,
        request: ReceiveRequest,
        left: impl Fn() -> L,
    ) -> Result<Received, ServiceError> {
        self.auth()
            .authorize(*principal, Action::Receive, Resource::Queue(queue))
            .await?;
        self.check_receive(queue, request).await?;

        let nonce = self.context.recovery().mark(attempt.0);
        let key = (self.context.account().full(queue).into_owned(), nonce);
        if request.wait_seconds == Some(0) {
            self.state.named_polls.end(&key).await;
        }
        let poll = self.state.named_polls.begin(key);

        let leased = self.context.locate(queue, |_, queue| async move {
            let receive = request.command(&queue, nonce);
            let messages = self.renew_earlier_leases(&queue, receive).await?;
            Ok(messages.map(|messages| self.leased(&queue, messages)))
        });
        let leased = leased.await?;
        if !leased.messages.is_empty() {
            return Box::pin(self.load_messages(leased, None)).await;
        }

        let begun = Instant::now();
        let left_or_ended = || async {
            tokio::select! {
                () = left() => {}
                () = poll.ended() => {}
            }
        };
        let binding = Binding::First;
        let received = self.receive_with(nonce, binding, principal, queue, request, left_or_ended);
        let received = received.await?;

        if poll.finish() && received.messages.is_empty() {
            Box::pin(self.wait_out(queue, request, begun, left())).await;
        }
        Ok(received)
    }

    /// Keeps a long poll open until it times out, the client disconnects or the node stops.
    async fn wait_out(
        self,
        queue: &str,
        request: ReceiveRequest,
        begun: Instant,
        left: impl Future<Output = ()>,
    ) {
        let queue = self.context.known_queue(queue);
        let wait = queue.map_or(Duration::ZERO, |queue| request.wait(&queue));
        tokio::select! {
            () = tokio::time::sleep_until(begun + wait) => {}
            () = left => {}
            () = self.context.stopped() => {}
        }
    }

    /// Ends a receive as soon as its caller loses the right to receive. The future of a principal
    /// that cannot lose it is not boxed.
    fn receive_with<L: Future<Output = ()>>(
        self,
        nonce: u64,
        binding: Binding,
        principal: &Principal,
        queue: &str,
        request: ReceiveRequest,
        left: impl Fn() -> L,
    ) -> impl Future<Output = Result<Received, ServiceError>> {
        let received = self.receive_unguarded(nonce, binding, principal, queue, request, left);
        if principal.who.is_revocable() {
            Either::Right(Box::pin(async move {
                tokio::select! {
                    // Check the right first, so that a message arriving at the same time is not
                    // handed out.
                    biased;
                    () = self.auth().withdrawn(*principal, queue) => Ok(Received::default()),
                    received = received => received,
                }
            }))
        } else {
            Either::Left(received)
        }
    }

    /// Checks the request, leases messages in the queue's current group, and loads their events.
    async fn receive_unguarded<L: Future<Output = ()>>(
        self,
        nonce: u64,
        binding: Binding,
        principal: &Principal,
        queue: &str,
        request: ReceiveRequest,
        left: impl Fn() -> L,
    ) -> Result<Received, ServiceError> {
        self.auth()
            .authorize(*principal, Action::Receive, Resource::Queue(queue))
            .await?;
        self.check_receive(queue, request).await?;
        self.context.responses().check()?;

        if request.untried {
            return Box::pin(self.receive_untried(nonce, binding, queue, request)).await;
        }

        let begun = Instant::now();
        let leased = self.context.locate_as(queue, binding, |catalog, queue| {
            // A long poll must not keep an old catalog alive.
            drop(catalog);
            let receive = request.command(&queue, nonce);
            let wait = request.wait(&queue).saturating_sub(begun.elapsed());
            self.lease(queue, receive, wait, &left)
        });
        let leased = leased.await?;
        if leased.messages.is_empty() {
            return Ok(Received::default());
        }

        // Boxed, to keep the future of a waiting long poll small.
        Box::pin(self.load_messages(leased, None)).await
    }

    async fn check_receive(self, queue: &str, request: ReceiveRequest) -> Result<(), ServiceError> {
        request.check()?;
        if request.untried {
            self.check_untried(request)?;
        }

        match request.max_per_key {
            // Boxed, to keep the future of a long poll small.
            Some(max) => Box::pin(self.check_max_per_key(queue, "/max_per_key", max)).await,
            None => Ok(()),
        }
    }

    pub(super) async fn check_max_per_key(
        self,
        queue: &str,
        pointer: &str,
        max: u32,
    ) -> Result<(), ServiceError> {
        ServiceError::check_range(pointer, max.into(), 1, limit::RECEIVE_MESSAGES_MAX.into())?;

        // Consult a fresh catalog before refusing: the queue may have been created anew.
        let is_fifo = |queue: &Queue| queue.settings.config.kind == QueueKind::Fifo;
        let is_known_as_fifo = self
            .context
            .known_queue(queue)
            .is_some_and(|queue| is_fifo(&queue));
        if !is_known_as_fifo && !is_fifo(lookup::queue(&*self.context.fresh().await?, queue)?) {
            let detail = format!("`max_per_key` requires a FIFO queue, and {queue} is not one");
            return Err(ServiceError::problem(
                pointer,
                "conflicting_settings",
                detail,
            ));
        }

        check_feature(
            &self.context.full_catalog(),
            Feature::FlowControl,
            "`max_per_key`",
        )
    }

    /// Leases messages, and waits up to `wait` for the first, unless the node stops or the client
    /// disconnects. Returns `StalePlan` if the queue has changed so that the caller must retry.
    ///
    /// Not an `async fn`, whose future would hold the command for the whole long poll.
    fn lease<L: Future<Output = ()> + 'a>(
        self,
        queue: Arc<Queue>,
        receive: Receive,
        wait: Duration,
        left: &'a impl Fn() -> L,
    ) -> impl Future<Output = GroupResult<Leased>> + 'a {
        let is_limited = queue.settings.config.max_received_per_second.is_some();
        let messages = if is_limited {
            Box::pin(self.receive_rate_limited(Arc::clone(&queue), receive, wait))
        } else {
            self.receive_from(&queue, receive, wait)
        };

        let waits = !wait.is_zero();
        async move {
            let messages = tokio::select! {
                messages = messages => messages?,
                () = self.context.stopped(), if waits => Ok(Vec::new()),
                () = left(), if waits => Ok(Vec::new()),
            };

            if messages.as_ref().is_ok_and(Vec::is_empty) {
                // New partitions may have messages.
                if self.was_raised(&queue) {
                    return Ok(Err(Refusal::StalePlan(queue.settings.version)));
                }
                Box::pin(self.note_use(&queue)).await;
            } else if waits
                && let Ok(messages) = &messages
                && self.must_follow_new_limit(&queue)
            {
                // These leases ignored the new rate limit, which a retry follows.
                Box::pin(self.give_back(self.leased(&queue, messages.clone()))).await;
                return Ok(Err(Refusal::StalePlan(queue.settings.version)));
            }
            Ok(messages.map(|messages| self.leased(&queue, messages)))
        }
    }

    /// Wraps messages, which come from one partition, so that they are returned if dropped.
    fn leased(self, queue: &Queue, messages: Vec<LeasedEvent>) -> Leased {
        let sequence = messages
            .first()
            .map_or(0, |first| first.lease.receipt.sequence);
        Leased {
            context: self.context.clone(),
            group: queue.partition_with(sequence).group,
            holder: Holder::of(queue, self.context.account()),
            queue: queue.id,
            messages,
        }
    }

    /// Reserves memory for the messages and reads their events. If that fails, the messages are
    /// returned to the queue before the error is reported.
    /// `share` is the queue's part of that memory, if the caller has taken it already.
    async fn load_messages(
        self,
        mut leased: Leased,
        share: Option<Share>,
    ) -> Result<Received, ServiceError> {
        match self.fill(&mut leased, share).await {
            Ok((reservation, bytes)) => {
                let mut messages = std::mem::take(&mut leased.messages);
                // Clients see one queue, and the sequence identifies the partition.
                for message in &mut messages {
                    message.lease.receipt.queue = leased.queue;
                }

                self.state.metrics.received.inc_by(messages.len() as u64);
                spans::link(&messages);
                Ok(Received {
                    messages,
                    bytes,
                    charge: Some(reservation),
                })
            }
            Err(error) => {
                self.give_back(leased).await;
                Err(error)
            }
        }
    }

    /// Reserves memory for the response, and reads the events that the leases came without. Returns
    /// the reservation and its size in bytes.
    async fn fill(
        self,
        leased: &mut Leased,
        share: Option<Share>,
    ) -> Result<(MemoryReservation, usize), ServiceError> {
        let messages = &mut leased.messages;
        let bytes = response_bytes(messages.iter().map(|message| message.lease.payload));
        let budget = self.context.responses();
        let reservation = match share {
            Some(share) => budget.take_shared(share, bytes).await?,
            None => budget.take(leased.holder, bytes).await?,
        };

        if messages.iter().any(|message| message.event.is_empty()) {
            self.context.log().fill(leased.group, messages).await?;
        }
        Ok((reservation, bytes))
    }

    /// Returns messages that cannot be handed out, and waits until that is done. If the future is
    /// dropped, `leased` returns them itself.
    async fn give_back(self, mut leased: Leased) {
        return_leases(self.context, leased.group, leased.queue, &leased.messages).await;
        leased.messages.clear();
    }

    /// Records an empty receive as a use of the queue, if the queue has `idle_seconds`.
    async fn note_use(self, queue: &Queue) {
        if queue.settings.config.idle_seconds.is_none() {
            return;
        }

        let empty_receive = Receive {
            queue: queue.id,
            max: 0,
            visibility_ms: None,
            nonce: 0,
            max_per_key: None,
        };
        if let Err(error) = self.context.commit_bare(queue.group, empty_receive).await {
            let queue = &queue.name;
            let code = error.code();
            tracing::debug!(%queue, code, "cannot mark the queue as in use");
        }
    }
}

impl ReceiveRequest {
    fn check(&self) -> Result<(), ServiceError> {
        let messages_max = limit::RECEIVE_MESSAGES_MAX.into();
        ServiceError::check_range("/max", self.max.into(), 1, messages_max)?;

        let wait_seconds = self.wait_seconds.unwrap_or(0).into();
        let wait_seconds_max = limit::WAIT_SECONDS_MAX.into();
        ServiceError::check_range("/wait_seconds", wait_seconds, 0, wait_seconds_max)?;

        check_visibility(self.visibility_seconds.unwrap_or(0))
    }

    fn command(&self, queue: &Queue, nonce: u64) -> Receive {
        let visibility = self.visibility_seconds;
        Receive {
            queue: queue.id,
            max: self.max,
            visibility_ms: visibility.map(|seconds| u64::from(seconds) * 1_000),
            nonce,
            max_per_key: self.max_per_key,
        }
    }

    fn wait(&self, queue: &Queue) -> Duration {
        let default = queue.settings.config.wait_seconds;
        Duration::from_secs(self.wait_seconds.unwrap_or(default).into())
    }
}

/// Refuses leases that are too long.
pub(crate) fn check_visibility(seconds: u32) -> Result<(), ServiceError> {
    let max = limit::VISIBILITY_SECONDS_MAX;
    ServiceError::check_range("/visibility_seconds", seconds.into(), 0, max.into())
}

/// Releases leases that no client has seen. If that fails, they expire by themselves.
async fn return_leases(
    context: &Context,
    group: GroupId,
    queue: QueueId,
    messages: &[LeasedEvent],
) {
    let receipts = messages.iter().map(|message| message.lease.receipt);
    let queue = messages
        .first()
        .map_or(queue, |first| first.lease.receipt.queue);
    let settle = Settle::all(queue, receipts, SettleVerb::unseen(context.format()));
    if let Err(error) = context.commit_bare(group, settle).await {
        tracing::debug!(code = error.code(), "cannot release leases");
    }
}
