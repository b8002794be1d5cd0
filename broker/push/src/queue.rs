//! Pushes the messages of one queue: leases them, posts them, settles them.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{HeaderMap, HeaderValue};
use http::{Method, Uri};
use millrace_model::catalog::Queue;
use millrace_model::ledger::Message;
use millrace_model::outcome::Lease;
use millrace_model::push::{Push, PushFormat, Secret};
use millrace_model::{Event, QueueKind, limit};
use millrace_service::{Denied, Pace, Principal, ReceiveRequest, Received, Service, Settling};
use millrace_trust::{Notary, open, webhook};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;

use crate::answer::{self, Verdict};
use crate::form::{self, BATCH_MAX, Parcel, batch, parcels};
use crate::handshake;
use crate::health::{Blame, Health};
use crate::metrics::Metrics;
use crate::post::Poster;
use crate::settler::{self, Done, SETTLE_MAX};

/// How long a receive waits for a message.
const WAIT_SECONDS: u32 = 30;

/// How many seconds a lease outlasts the timeout of its requests, to leave time for settling.
const SETTLE_SECONDS: u32 = 15;

const _: () = assert!(SETTLE_MAX.as_secs() < SETTLE_SECONDS as u64);

/// How long to wait after something was refused: a receive without a majority, or a handshake.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Pause before the node looks again for keys that a queue needs and the node does not know.
const KEYS_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// A message of a queue without `retry_seconds` rests for 1 s after its first try, and twice as
/// long each time, up to this.
const REST_SECONDS_MAX: u64 = 512;

/// The pause after an answer 410 Gone, in case the queue could not be paused.
const GONE_MAX: Duration = Duration::from_secs(60);

/// The state that the tasks of all queues share.
pub(crate) struct Shared {
    pub(crate) service: Service,
    pub(crate) poster: Poster,
    pub(crate) metrics: Arc<Metrics>,
}

/// The keys that sign the requests of a queue.
struct Keys {
    webhook: Vec<Vec<u8>>,
    notary: Option<Arc<Notary>>,
}

/// A queue that is pushed.
pub(crate) struct Pushed {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    push: Push,
    url: Uri,
    /// The signing keys, set before the first push.
    keys: OnceLock<Keys>,
    health: Health,
}

impl Pushed {
    /// The queue with its endpoint; `None` when it has none.
    pub(crate) fn new(shared: &Arc<Shared>, queue: Arc<Queue>) -> Option<Self> {
        let push = *queue.settings.config.push.clone()?;
        Some(Self {
            shared: Arc::clone(shared),
            url: push.url.parse().ok()?,
            keys: OnceLock::new(),
            push,
            queue,
            health: Health::default(),
        })
    }

    /// Pushes until `stop` is ready or `push` has changed; then waits for what is under way.
    pub(crate) async fn run(self, stop: oneshot::Receiver<()>) {
        let most = self.push.max_in_flight;
        let pushed = Arc::new(self);
        let places = Arc::new(Semaphore::new(most as usize));
        let (done, to_settle) = mpsc::channel(most as usize);
        let service = pushed.shared.service.clone();
        let settler = settler::run(service, pushed.queue.name.to_string(), to_settle);
        let settler = tokio::spawn(settler);
        let pushing = async {
            pushed.find_keys().await;
            let mut pace = pushed.agree().await;
            while let Some((received, places)) = pushed.next(&places, &mut pace).await {
                if pushed.is_in_force() {
                    pushed.post_all(received, places, &done);
                } else {
                    tokio::spawn(settler::give_back(received, places, done.clone()));
                }
            }
        };
        tokio::select! {
            biased;
            _ = stop => {}
            () = pushing => {}
        }
        // A request releases its permit once it has handed its messages to the settler.
        let _ = places.acquire_many(most).await;
        drop(done);
        let _ = settler.await;
        if pushed.health.is_away() {
            pushed.shared.metrics.note_away(pushed.queue.id, false);
        }
    }

    /// Ready when the keys that sign the requests are known. Nothing is pushed without them.
    async fn find_keys(&self) {
        let mut is_told = false;
        loop {
            if let Some(keys) = keys(&self.push, &self.shared.service.sealing_keys()) {
                self.keys.get_or_init(|| keys);
                return;
            }
            if !std::mem::replace(&mut is_told, true) {
                let queue = &self.queue.name;
                tracing::warn!(%queue, "not pushed: the node lacks the shared secret that encrypted \
                    the keys of the queue; add it to --shared-secrets, or set the keys again");
            }
            tokio::time::sleep(KEYS_AGAIN_AFTER).await;
        }
    }

    /// Waits until the endpoint agrees to the handshake, if one is configured. Returns the allowed
    /// rate.
    async fn agree(&self) -> Pace {
        let own = self.push.max_per_second.map(f64::from);
        let timeout = Duration::from_secs(self.push.timeout_seconds.into());
        while self.push.handshake.is_some() {
            self.health.rested().await;
            match handshake::ask(&self.shared.poster, &self.url, timeout).await {
                Ok(allowed) => {
                    let least = own.into_iter().chain(allowed).reduce(f64::min);
                    return Pace::new(least);
                }
                Err(reason) => self.failed(Blame::Endpoint, &reason, Some(TRY_AGAIN_AFTER)),
            }
        }
        Pace::new(own)
    }

    /// Whether the queue still has this `push`. The task is stopped only some time after a change.
    fn is_in_force(&self) -> bool {
        let known = self.shared.service.known_queue(self.queue.name.as_str());
        known.is_some_and(|it| {
            it.id == self.queue.id && it.settings.config.push.as_deref() == Some(&self.push)
        })
    }

    /// Receives the next messages. Returns them with one permit for each request; `None` when
    /// `push` has changed.
    async fn next(
        &self,
        places: &Arc<Semaphore>,
        pace: &mut Pace,
    ) -> Option<(Received, OwnedSemaphorePermit)> {
        loop {
            self.health.rested().await;
            pace.ready().await;
            let (places, most) = self.room(places, pace.room()).await;
            if !self.is_in_force() {
                return None;
            }
            let received = tokio::select! {
                // First: nothing is leased during a pause.
                biased;
                // A push has failed: the queue pauses.
                () = self.health.pauses() => continue,
                received = self.receive(most) => received,
            };
            match received {
                Ok(received) => {
                    let count = u32::try_from(received.messages.len()).unwrap_or(u32::MAX);
                    pace.spend(count);
                    if count > 0 {
                        return Some((received, places));
                    }
                }
                Err(denied) => {
                    tracing::debug!(queue = %self.queue.name, code = denied.code(), "no push");
                    tokio::time::sleep(TRY_AGAIN_AFTER).await;
                }
            }
        }
    }

    /// Takes permits for the next requests. Returns them with the number of messages to receive,
    /// which is at most `allowed`.
    async fn room(&self, places: &Arc<Semaphore>, allowed: u32) -> (OwnedSemaphorePermit, u32) {
        let take = |count| {
            let taken = Arc::clone(places).acquire_many_owned(count);
            async { taken.await.expect("the semaphore is never closed") }
        };
        if self.health.is_away() {
            // One message at a time: wait until all running requests have ended.
            let mut all = take(self.push.max_in_flight).await;
            let one = all.split(1).expect("there is one place at least");
            return (one, 1);
        }
        let mut taken = take(1).await;
        if self.push.format == PushFormat::Batch {
            return (taken, allowed.min(BATCH_MAX));
        }
        // Messages with one key go one after the other: a receive could bring several of them.
        let is_ordered = self.queue.settings.config.kind == QueueKind::Fifo;
        let more = if is_ordered {
            0
        } else {
            places.available_permits()
        };
        let more = more.min(allowed as usize - 1);
        if let Ok(more) =
            Arc::clone(places).try_acquire_many_owned(u32::try_from(more).unwrap_or(0))
        {
            taken.merge(more);
        }
        let count = u32::try_from(taken.num_permits()).unwrap_or(1);
        (taken, count)
    }

    async fn receive(&self, max: u32) -> Result<Received, Denied> {
        // A batch that is refused is posted once more, event by event.
        let posts = if self.push.format == PushFormat::Batch {
            2
        } else {
            1
        };
        let request = ReceiveRequest {
            max,
            wait_seconds: Some(WAIT_SECONDS),
            visibility_seconds: Some(posts * self.push.timeout_seconds + SETTLE_SECONDS),
        };
        let (service, name) = (&self.shared.service, self.queue.name.as_str());
        let received = service.receive(&Principal::BROKER, name, request, std::future::pending);
        received.await
    }

    fn post_all(
        self: &Arc<Self>,
        received: Received,
        mut places: OwnedSemaphorePermit,
        done: &mpsc::Sender<Done>,
    ) {
        let charge = Arc::new(received.charge);
        let queue = self.queue.name.as_str();
        for parcel in parcels(received.messages, &self.push, queue) {
            let place = places.split(1);
            let (pushed, charge, done) = (Arc::clone(self), Arc::clone(&charge), done.clone());
            tokio::spawn(async move {
                pushed.post(parcel, &done).await;
                drop((place, charge));
            });
        }
    }

    /// Posts messages, and sends them on to be settled. If the endpoint refuses a batch, one of its
    /// messages may be the reason: then each is posted alone, as long as there is time. In a FIFO
    /// queue, those behind a refused one with their key wait for the next attempt, unless the
    /// refused one becomes a dead letter.
    async fn post(&self, parcel: Parcel, done: &mpsc::Sender<Done>) {
        let until = Instant::now() + self.timeout();
        let notary = self.keys.get().and_then(|keys| keys.notary.as_ref());
        let body = match notary {
            Some(notary) => form::signed(&parcel, Arc::clone(notary)).await,
            None => parcel.body,
        };
        let verdict = self.try_once(parcel.headers, &parcel.messages, body).await;
        let is_one = parcel.messages.len() == 1;
        let refused =
            matches!(&verdict, Verdict::Refused { blame, .. } if *blame != Blame::Endpoint);
        let mut held_keys = BTreeSet::new();
        for message in parcel.messages {
            let mut own = None;
            let key = self.order_key(&message);
            let is_held = key.as_ref().is_some_and(|key| held_keys.contains(key));
            if refused && !is_one && !is_held && Instant::now() < until {
                let Parcel {
                    headers,
                    messages,
                    body,
                } = batch(vec![message.clone()]);
                own = Some(self.try_once(headers, &messages, body).await);
            }
            let settling = self.settling(&message.lease, own.as_ref().unwrap_or(&verdict));
            // The messages behind a dead letter have used up their attempts with the dead letter,
            // so this is their only chance to be posted alone.
            if own != Some(Verdict::Taken) && !matches!(settling, Settling::Reject(_)) {
                held_keys.extend(key);
            }
            let receipt = message.lease.receipt;
            // The settler outlives all senders.
            let _ = done.send(Done { receipt, settling }).await;
        }
    }

    /// The key whose messages are posted in order; none if the queue keeps no order. Events without
    /// a key have that of their subscription, which a message does not name: they share one key.
    fn order_key(&self, message: &Message) -> Option<String> {
        if self.queue.settings.config.kind != QueueKind::Fifo {
            return None;
        }
        let event = Event::from_json(message.event.clone()).ok()?;
        Some(event.partition_key().unwrap_or_default().into_owned())
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.push.timeout_seconds.into())
    }

    async fn try_once(&self, mut headers: HeaderMap, messages: &[Message], body: Bytes) -> Verdict {
        self.sign(&mut headers, messages, &body);
        let (timeout, began) = (self.timeout(), Instant::now());
        let poster = &self.shared.poster;
        let answer = poster.send(Method::POST, &self.url, headers, body, timeout);
        let verdict = match answer.await {
            Ok(answer) => answer::read(answer).await,
            Err(reason) => Verdict::Silent(reason),
        };
        self.shared.metrics.count(&verdict, began.elapsed());
        self.note(&verdict).await;
        verdict
    }

    /// Adds the headers that identify the message, and the signature if the queue has keys.
    fn sign(&self, headers: &mut HeaderMap, messages: &[Message], body: &[u8]) {
        let Some(first) = messages.first().map(|message| message.lease.receipt) else {
            return;
        };
        // A batch that is tried again has other messages.
        let id = match self.push.format {
            PushFormat::Batch => format!("batch_{}_{:x}", first.queue, first.nonce),
            _ => format!("msg_{}_{}", first.queue, first.sequence),
        };
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let now = now.unwrap_or_default().as_secs();
        let mut add = |name: &'static str, value: String| {
            let value = HeaderValue::try_from(value);
            headers.insert(name, value.expect("letters, digits and marks"));
        };
        let keys = self.keys.get().map(|keys| &keys.webhook);
        if let Some(keys) = keys.filter(|keys| !keys.is_empty()) {
            let signature = webhook::signature(keys, &id, now, body);
            add("webhook-signature", signature);
        }
        add("webhook-id", id);
        add("webhook-timestamp", now.to_string());
        add("millrace-queue", self.queue.name.to_string());
        add("millrace-attempt", first.receive_count.to_string());
    }

    /// Updates the health of the endpoint, and pauses the queue after 410 Gone.
    async fn note(&self, verdict: &Verdict) {
        let queue = &self.queue.name;
        match verdict {
            Verdict::Taken if self.health.succeeded() => {
                self.shared.metrics.note_away(self.queue.id, false);
                tracing::info!(%queue, "the endpoint takes messages again");
            }
            Verdict::Taken => {}
            Verdict::Refused {
                blame,
                reason,
                retry_after,
            } => self.failed(*blame, reason, *retry_after),
            Verdict::Silent(reason) => self.failed(Blame::Endpoint, reason, None),
            Verdict::Gone => {
                // The task of a paused queue ends a moment later: nothing may go out until then.
                self.health.failed(Blame::Endpoint, Some(GONE_MAX));
                let paused = self
                    .shared
                    .service
                    .pause_push(Principal::BROKER, &self.queue);
                match paused.await {
                    Ok(()) => tracing::warn!(%queue, "paused: the endpoint answered 410 Gone"),
                    Err(denied) => tracing::debug!(%queue, code = denied.code(), "not paused"),
                }
            }
        }
    }

    fn failed(&self, blame: Blame, reason: &str, asked: Option<Duration>) {
        if self.health.failed(blame, asked) {
            self.shared.metrics.note_away(self.queue.id, true);
            let queue = &self.queue.name;
            tracing::warn!(%queue, reason, "pushes fail again and again: one is tried now and then");
        }
    }

    /// Extends the lease of a transaction after a 2xx answer, so that the endpoint has time to
    /// commit or roll back. The last lease is extended after a failure too (except 410 Gone), since
    /// no query follows it.
    fn deciding(&self, tries: u32, verdict: &Verdict) -> Option<Settling> {
        let rules = self.queue.settings.config.transactions?;
        let is_last = tries >= rules.max_queries && *verdict != Verdict::Gone;
        let extend = Settling::Extend {
            seconds: rules.first_query_seconds.min(limit::VISIBILITY_SECONDS_MAX),
            is_late: false,
        };
        (is_last || *verdict == Verdict::Taken).then_some(extend)
    }

    /// How to settle a message. After the last try the reason is stored with the dead letter.
    fn settling(&self, lease: &Lease, verdict: &Verdict) -> Settling {
        let tries = lease.receipt.receive_count;
        if let Some(deciding) = self.deciding(tries, verdict) {
            return deciding;
        }
        let (reason, asked) = match verdict {
            // A late ack counts too, so the message is not posted again if its lease has ended.
            Verdict::Taken => return Settling::Ack { is_late: true },
            Verdict::Gone => return Settling::Nack(Some(0)),
            Verdict::Refused {
                reason,
                retry_after,
                ..
            } => (reason, *retry_after),
            Verdict::Silent(reason) => (reason, None),
        };
        let config = &self.queue.settings.config;
        let dead_letter = config.dead_letter.as_ref();
        if dead_letter.is_some_and(|it| tries >= it.max_receives) {
            return Settling::Reject(Some(reason.clone()));
        }
        let own = config.retry_seconds.get(tries as usize - 1);
        let own = own.or(config.retry_seconds.last()).copied();
        let random = self.shared.service.entropy().number();
        let rest = own.unwrap_or_else(|| rest_seconds(tries, random));
        Settling::Nack(Some(asked.map_or(rest, |asked| rest.max(asked.as_secs()))))
    }
}

/// The decrypted keys of a queue; `None` if the node lacks the secret that encrypted them.
fn keys(push: &Push, sealing: &[[u8; 32]]) -> Option<Keys> {
    let opened = |sealed: &[u8]| sealing.iter().find_map(|key| open(key, sealed));
    let secret = |secret: &Secret| {
        secret
            .key()
            .or_else(|sealed| opened(&sealed).ok_or(()))
            .ok()
    };
    let secrets = push.secrets.iter().flatten();
    let notary = match &push.signing_key {
        Some(key) => Notary::new(&opened(&key.bytes())?).map(Arc::new),
        None => None,
    };
    Some(Keys {
        webhook: secrets.map(secret).collect::<Option<_>>()?,
        notary,
    })
}

/// The backoff in seconds after `tries` tries, with 20% jitter, so that messages that failed
/// together do not come back together.
fn rest_seconds(tries: u32, random: u64) -> u64 {
    let rest = 1_u64.checked_shl(tries.saturating_sub(1));
    let rest = rest.map_or(REST_SECONDS_MAX, |rest| rest.clamp(1, REST_SECONDS_MAX));
    rest * (80 + random % 41) / 100 + u64::from(rest < 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_rest_twice_as_long_each_time() {
        let about = |tries| (rest_seconds(tries, 0), rest_seconds(tries, 40));
        assert_eq!(about(1), (1, 2));
        assert_eq!(about(5), (12, 19));
        assert_eq!(about(10), (409, 614));
        assert_eq!(about(u32::MAX), about(10));
    }
}
