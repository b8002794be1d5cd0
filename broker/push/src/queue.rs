//! Pushes the messages of one queue: leases them, posts them, settles them.

mod carried;
mod credentials;
mod delivery;
mod feed;
mod relay;
mod reply;
mod token;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Uri};
use millrace_model::Feature;
use millrace_model::catalog::Queue;
use millrace_model::config::push::{Push, PushFormat};
use millrace_model::observe::push_status::ResumePush;
use millrace_model::ports::LeasedEvent;
use millrace_service::{
    Feed, MemoryBudget, Pace, ReceiveRequest, Received, Service, ServiceError, Task,
};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;

use crate::form::{BATCH_MAX, parcels};
use crate::handshake;
use crate::health::{AskedPause, Attempt, FailureCause, Health};
use crate::metrics::Metrics;
use crate::post::PushClient;
use crate::rotation::{Pick, Rotation};
use crate::settler::{self, Done, SETTLE_MAX};
use crate::throttle::Throttle;
use credentials::Credentials;
use token::Tokens;

/// How long a receive waits for a message.
const WAIT_SECONDS: u32 = 30;

/// How many seconds a lease outlasts the timeout of its requests, to leave time for settling.
const SETTLE_SECONDS: u32 = 15;

const _: () = assert!(SETTLE_MAX.as_secs() < SETTLE_SECONDS as u64);

/// How long to wait after something was refused: a receive without a majority, or a handshake.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Pause before the node looks again for keys that a queue needs and the node does not know.
const KEYS_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// How often untried messages are looked for while only retries are paused.
const UNTRIED_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How many messages ahead the probe of an endpoint that is down can look.
const LOOK_AHEAD: u32 = 100;

/// The state that the tasks of all queues share.
pub(crate) struct Shared {
    pub(crate) service: Service,
    pub(crate) client: PushClient,
    /// For requests whose responses are published.
    pub(crate) reply_client: PushClient,
    /// Apart from the memory for messages, which a response would otherwise wait for.
    pub(crate) reply_memory: MemoryBudget,
    /// The name by which the broker introduces itself to endpoints.
    pub(crate) origin: HeaderValue,
    pub(crate) metrics: Arc<Metrics>,
}

/// A queue that is pushed.
pub(crate) struct PushQueue {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    push: Push,
    url: Uri,
    client: PushClient,
    /// Set if the push publishes to a topic.
    feed: Option<Feed>,
    /// Set when the task ends, so that no response keeps waiting for its topic.
    is_ending: AtomicBool,
    /// The signing keys and custom headers, set before the first push.
    keys: OnceLock<Credentials>,
    /// Set if the push uses OAuth.
    tokens: Option<Arc<Tokens>>,
    /// The origin that the endpoint has agreed to in the handshake.
    agreed_origin: OnceLock<HeaderValue>,
    health: Health,
    throttle: Throttle,
    accepted: carried::Collector,
    rotation: Mutex<Rotation>,
    /// Shared by new messages and the single requests that follow a refused batch.
    pace: tokio::sync::Mutex<Pace>,
}

impl PushQueue {
    /// The queue with its endpoint; `None` when it has none.
    pub(crate) fn new(shared: &Arc<Shared>, queue: Arc<Queue>, asked: AskedPause) -> Option<Self> {
        let push = *queue.settings.config.push.clone()?;
        let client = match push.reply {
            Some(_) => &shared.reply_client,
            None => &shared.client,
        };
        Some(Self {
            shared: Arc::clone(shared),
            url: match push.topic {
                Some(_) => Uri::default(),
                None => push.url.parse().ok()?,
            },
            client: match &push.ca {
                Some(ca) => client.trusting(ca).ok()?,
                None => client.clone(),
            },
            feed: Feed::of(&queue),
            is_ending: AtomicBool::new(false),
            keys: OnceLock::new(),
            tokens: match &push.oauth {
                Some(oauth) => {
                    Some(Tokens::new(oauth, &shared.client, push.timeout_seconds)?.into())
                }
                None => None,
            },
            agreed_origin: OnceLock::new(),
            rotation: Mutex::new(Rotation::new(queue.settings.config.kind)),
            pace: tokio::sync::Mutex::new(Pace::new(None)),
            throttle: Throttle::new(push.max_in_flight),
            push,
            queue,
            health: Health::new(asked),
            accepted: carried::Collector::default(),
        })
    }

    /// Pushes until the task or the node stops or `push` changes; then waits for open requests.
    pub(crate) async fn run(self, task: &Task) {
        let in_flight_max = self.push.max_in_flight;
        let pushed = Arc::new(self);
        let status = &pushed.shared.metrics.status;
        let registered = Arc::downgrade(&pushed) as Weak<dyn ResumePush>;
        status.register(pushed.queue.id, Weak::clone(&registered));

        // Each open request holds a permit, and sends its results to the settler.
        let permits = Arc::new(Semaphore::new(in_flight_max as usize));
        let (done, to_settle) = mpsc::channel(in_flight_max.max(LOOK_AHEAD) as usize);
        let service = pushed.shared.service.clone();
        let settler = settler::run(service, pushed.queue.name.to_string(), to_settle);
        let settler = tokio::spawn(settler);

        tokio::select! {
            biased;
            () = task.stopped() => {}
            () = pushed.shared.service.context().stopped() => {}
            () = pushed.push_until_changed(&permits, &done) => {}
        }

        pushed.is_ending.store(true, Ordering::Relaxed);

        // A request releases its permit once it has handed its messages to the settler.
        let _ = permits.acquire_many(in_flight_max).await;
        drop(done);
        let _ = settler.await;

        status.unregister(pushed.queue.id, &registered);
        if pushed.health.is_endpoint_down() {
            pushed.shared.metrics.note_away(pushed.queue.id, false);
        }
    }

    /// Waits for the keys and the handshake, and then receives and posts until `push` changes.
    async fn push_until_changed(
        self: &Arc<Self>,
        permits: &Arc<Semaphore>,
        done: &mpsc::Sender<Done>,
    ) {
        if self.push.topic.is_some() {
            return Box::pin(self.relay_until_changed(permits, done)).await;
        }

        self.find_keys().await;
        let pace = self.agree().await;
        *self.pace.lock().await = pace;

        while let Some((received, permits)) = self.next(permits, done).await {
            // At format 1 a request that misses the start of a pause is better than an attempt
            // that is counted without one.
            let must_post = !self.shared.service.messaging().has_uncounted_return();
            if self.may_post() || (must_post && self.is_current()) {
                let count = u32::try_from(received.messages.len()).unwrap_or(u32::MAX);
                self.post_all(received, permits, done);
                self.pace.lock().await.spend(count);
            } else {
                self.return_all(received.messages, permits, done);
            }
        }
    }

    /// Waits until the node can decrypt the queue's secrets. Nothing is pushed without them.
    async fn find_keys(&self) {
        let mut is_logged = false;
        loop {
            if let Some(keys) =
                Credentials::open(&self.push, &self.shared.service.auth().sealing_keys())
            {
                self.keys.get_or_init(|| keys);
                return;
            }

            self.record_obstacle(
                Instant::now(),
                "the node lacks the shared secret that encrypted the queue's secrets: add it to \
                 --shared-secrets, or set them again",
            );
            if !is_logged {
                is_logged = true;
                let queue = &self.queue.name;
                tracing::warn!(%queue, "cannot push: the node lacks the shared secret that \
                    encrypted the queue's secrets; add it to --shared-secrets, or set \
                    them again");
            }
            tokio::time::sleep(KEYS_AGAIN_AFTER).await;
        }
    }

    /// Waits until the endpoint agrees to the handshake, if one is configured. Returns the allowed
    /// rate.
    async fn agree(&self) -> Pace {
        let configured_rate = self.push.max_per_second.map(f64::from);
        while self.push.handshake.is_some() {
            self.health.rested(true).await;
            let Some(custom) = self.credential_headers().await else {
                continue;
            };

            let origin = &self.shared.origin;
            let began = Instant::now();
            let response =
                handshake::ask(&self.client, &self.url, origin, &custom, self.timeout()).await;
            match response.inspect_err(|reason| self.record_obstacle(began, reason)) {
                Ok(agreed) => {
                    self.agreed_origin.get_or_init(|| agreed.origin);
                    let lowest_rate = configured_rate
                        .into_iter()
                        .chain(agreed.rate)
                        .reduce(f64::min);
                    return Pace::new(lowest_rate);
                }
                Err(reason) => self.failed(
                    FailureCause::Endpoint,
                    Attempt::Only,
                    &reason,
                    Some(TRY_AGAIN_AFTER),
                ),
            }
        }
        Pace::new(configured_rate)
    }

    /// The custom headers and the token. If there is no token, that counts as a failure of the
    /// endpoint.
    async fn credential_headers(&self) -> Option<HeaderMap> {
        let keys = self.keys.get()?;
        let began = Instant::now();
        let mut headers = keys.headers.clone();
        let Some(tokens) = &self.tokens else {
            return Some(headers);
        };

        match Box::pin(tokens.header(keys.client_secret.as_deref())).await {
            Ok(token) => {
                headers.insert(AUTHORIZATION, token);
                Some(headers)
            }
            Err(reason) => {
                self.record_obstacle(began, &reason);
                self.failed(
                    FailureCause::Endpoint,
                    Attempt::Only,
                    &reason,
                    Some(TRY_AGAIN_AFTER),
                );
                None
            }
        }
    }

    /// The origin that deliveries name: all but those that imitate SNS or CMQ.
    fn origin(&self) -> Option<&HeaderValue> {
        let is_cloud_event = matches!(
            self.push.format,
            PushFormat::Binary | PushFormat::Structured | PushFormat::Batch
        );
        let default_origin = is_cloud_event.then_some(&self.shared.origin);
        self.agreed_origin.get().or(default_origin)
    }

    /// Whether the queue still has this `push`. The task is stopped only some time after a change.
    fn is_current(&self) -> bool {
        let context = self.shared.service.context();
        context
            .known_queue(self.queue.name.as_str())
            .is_some_and(|queue| {
                queue.id == self.queue.id
                    && queue.settings.config.push.as_deref() == Some(&self.push)
            })
    }

    /// Whether a request may be sent now.
    fn may_post(&self) -> bool {
        !self.health.is_paused() && self.is_current()
    }

    /// Receives the next messages. Returns them with one permit for each request; `None` when
    /// `push` has changed.
    async fn next(
        self: &Arc<Self>,
        permits: &Arc<Semaphore>,
        done: &mpsc::Sender<Done>,
    ) -> Option<(Received, OwnedSemaphorePermit)> {
        // Should the return fail, the skipped messages lose an attempt: never their only one.
        let mut may_look_ahead = !self.is_last(1);
        loop {
            let can_skip = self.shared.service.messaging().has_uncounted_return();
            self.health.rested(!can_skip).await;
            // Nothing is leased while there is no token.
            if self.tokens.is_some()
                && self.is_current()
                && self.credential_headers().await.is_none()
            {
                continue;
            }

            let allowed = self.wait_for_rate().await;

            // The acks that arrive while waiting for permits go out with the next receive.
            let mut carried = self.accepted.open(done);
            // A probe waits for all open requests, and acks must not wait that long.
            if self.health.is_endpoint_down() {
                carried.close();
            }
            let (mut permits, message_limit) = self.acquire_permits(permits, allowed).await;
            carried.close();
            if !self.is_current() {
                return None;
            }

            // While the endpoint fails, prefer untried messages: the failures may be due to a few
            // bad ones.
            let retry_pause = self.health.retry_pause();
            let looks_ahead = may_look_ahead && can_skip && self.health.should_look_ahead();
            let message_limit = if looks_ahead {
                LOOK_AHEAD
            } else {
                message_limit
            };
            let pick = self
                .rotation
                .lock()
                .pick(looks_ahead || !retry_pause.is_zero());
            let pick = if can_skip { pick } else { Pick::Next };

            let result = tokio::select! {
                // First: nothing is leased during a pause.
                biased;
                // A push has failed: the queue pauses. What was being leased is returned.
                () = self.health.pauses() => continue,
                result = self.receive(message_limit, pick, carried) => result,
            };
            let mut received = match result {
                Ok(received) => received,
                Err(denied) => {
                    let queue = &self.queue.name;
                    tracing::debug!(%queue, code = denied.code(), "cannot receive for push");
                    tokio::time::sleep(TRY_AGAIN_AFTER).await;
                    continue;
                }
            };

            let receipts = Vec::from_iter(
                received
                    .messages
                    .iter()
                    .map(|message| message.lease.receipt),
            );
            self.rotation.lock().received(pick, &receipts);

            if looks_ahead && receipts.len() > 1 {
                self.keep_only_probe(&mut received.messages, &mut permits, done);
            }
            if !receipts.is_empty() {
                return Some((received, permits));
            }

            if looks_ahead {
                may_look_ahead = false;
            }
            if !retry_pause.is_zero() {
                tokio::time::sleep(retry_pause.min(UNTRIED_POLL_INTERVAL)).await;
            }
        }
    }

    /// Waits until the rate limit allows a message, and returns how many it allows.
    async fn wait_for_rate(&self) -> u32 {
        let pace = self.pace.lock().await;
        pace.ready().await;
        pace.allowance()
    }

    /// After looking ahead, keeps one message to probe the endpoint with: the last untried one, or
    /// else the first. The others go back to the queue.
    fn keep_only_probe(
        self: &Arc<Self>,
        messages: &mut Vec<LeasedEvent>,
        permits: &mut OwnedSemaphorePermit,
        done: &mpsc::Sender<Done>,
    ) {
        let is_untried = |message: &LeasedEvent| message.lease.receipt.receive_count == 1;
        let index = messages.iter().rposition(is_untried).unwrap_or(0);
        let probe = messages.remove(index);
        let skipped = std::mem::replace(messages, vec![probe]);

        let no_permits = permits
            .split(0)
            .expect("no permits can always be split off");
        self.return_all(skipped, no_permits, done);
    }

    /// Takes permits for the next requests. Returns them with the number of messages to receive,
    /// which is at most `allowed`.
    async fn acquire_permits(
        &self,
        permits: &Arc<Semaphore>,
        allowed: u32,
    ) -> (OwnedSemaphorePermit, u32) {
        let take = |count| {
            let taken = Arc::clone(permits).acquire_many_owned(count);
            async { taken.await.expect("the semaphore is never closed") }
        };

        if self.health.is_endpoint_down() {
            // One message at a time: wait until all running requests have ended.
            let mut all_permits = take(self.push.max_in_flight).await;
            let permit = all_permits.split(1).expect("there is one place at least");
            return (permit, 1);
        }

        // The permits beyond the throttle's limit are taken too, so that one within it is free.
        let (mut taken, _beyond_limit) = loop {
            let limit = self.throttle.limit();
            let mut beyond_limit = take(self.push.max_in_flight - limit + 1).await;
            if self.throttle.limit() >= limit {
                let permit = beyond_limit.split(1).expect("one more was taken");
                break (permit, beyond_limit);
            }
        };

        if self.push.format == PushFormat::Batch {
            return (taken, allowed.min(BATCH_MAX));
        }

        // Take as many further permits as are free, one for each message. Before format 3, a
        // receive could bring several messages of a key.
        let more = if self.is_fifo() && self.max_per_key().is_none() {
            0
        } else {
            permits.available_permits()
        };
        let more = more.min(allowed as usize - 1);
        if let Ok(more) =
            Arc::clone(permits).try_acquire_many_owned(u32::try_from(more).unwrap_or(0))
        {
            taken.merge(more);
        }
        let count = u32::try_from(taken.num_permits()).unwrap_or(1);
        (taken, count)
    }

    /// Separate requests run concurrently, so a receive must bring only one message of a key.
    fn max_per_key(&self) -> Option<u32> {
        let is_needed = self.is_fifo() && self.push.format != PushFormat::Batch;
        let format = self.shared.service.context().format();
        (is_needed && format.has(Feature::FlowControl)).then_some(1)
    }

    /// Leases up to `max` messages. If possible, the same command acks the `carried` ones.
    async fn receive(
        &self,
        max: u32,
        pick: Pick,
        mut carried: carried::Carried<'_>,
    ) -> Result<Received, ServiceError> {
        // A batch that is refused is posted once more, event by event.
        let posts = if self.push.format == PushFormat::Batch {
            2
        } else {
            1
        };
        // With OAuth, a post can need a token, and after a 401 another token and another request.
        let seconds = match self.tokens {
            Some(_) => 2 * (self.push.timeout_seconds + token::SECONDS_MAX),
            None => self.push.timeout_seconds,
        };

        let request = ReceiveRequest {
            max,
            wait_seconds: Some(WAIT_SECONDS),
            visibility_seconds: Some(posts * seconds + SETTLE_SECONDS),
            max_per_key: self.max_per_key(),
            untried: false,
        };

        let service = &self.shared.service;
        if !carried.receipts.is_empty()
            && pick.after().is_none()
            && let Some(received) = service
                .messaging()
                .succeed_and_receive(&self.queue, &carried.receipts, request)
                .await
        {
            carried.receipts.clear();
            if !received.messages.is_empty() {
                return Ok(received);
            }
        }

        drop(carried);
        let received = service
            .messaging()
            .receive_to_push(&self.queue, request, pick.after());
        received.await
    }

    fn post_all(
        self: &Arc<Self>,
        received: Received,
        mut permits: OwnedSemaphorePermit,
        done: &mpsc::Sender<Done>,
    ) {
        let charge = Arc::new(received.charge);
        let queue = self.queue.name.as_str();
        let account = self.queue.name.account().unwrap_or_default();
        let service = &self.shared.service;
        let is_stamped =
            |text: &str, stamp: &str| service.auth().is_stamped(&account.full(text), stamp);

        for request in parcels(received.messages, &self.push, queue, &is_stamped) {
            let permit = permits.split(1);
            let pushed = Arc::clone(self);
            let charge = Arc::clone(&charge);
            let done = done.clone();
            tokio::spawn(async move {
                pushed.post(request, &done).await;
                drop((permit, charge));
            });
        }
    }

    /// Returns messages to their queue unposted, and then releases `permits`.
    fn return_all(
        self: &Arc<Self>,
        messages: Vec<LeasedEvent>,
        permits: OwnedSemaphorePermit,
        done: &mpsc::Sender<Done>,
    ) {
        let pushed = Arc::clone(self);
        let done = done.clone();
        tokio::spawn(async move {
            for message in messages {
                pushed.settle(message.lease.receipt, None, &done).await;
            }
            drop(permits);
        });
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.push.timeout_seconds.into())
    }

    /// Counts a failed request, and reports it if the endpoint is down from now on.
    fn failed(
        &self,
        cause: FailureCause,
        attempt: Attempt,
        reason: &str,
        retry_after: Option<Duration>,
    ) {
        if self.health.failed(cause, attempt, retry_after) {
            self.shared.metrics.note_away(self.queue.id, true);
            let queue = &self.queue.name;
            tracing::warn!(%queue, reason, "pushes keep failing; retrying with backoff");
        }
    }
}

impl ResumePush for PushQueue {
    fn resume(&self) {
        if let Some(tokens) = &self.tokens {
            tokens.end_backoff();
        }
        self.health.resume();
    }
}
