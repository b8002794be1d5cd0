//! Posts leased messages, and reports the result of each to the queue.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use http::{Method, Response, StatusCode};
use hyper::body::Incoming;
use millrace_model::config::push::PushFormat;
use millrace_model::observe::push_status::PushAttempt;
use millrace_model::ports::LeasedEvent;
use millrace_model::{Event, QueueKind, Receipt};
use millrace_service::{Principal, SettleAction};
use millrace_trust::webhook;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::PushQueue;
use crate::answer::{self, PushResult};
use crate::form::{self, PushRequest, batch};
use crate::handshake::REQUEST_ORIGIN;
use crate::health::{Attempt, FailureCause};
use crate::id;
use crate::settler::Done;
use crate::throttle::Excuse;

/// A message of a queue without `retry_seconds` waits for 1 s after its first attempt, and twice as
/// long each time, up to this.
const REST_SECONDS_MAX: u64 = 512;

/// The pause after a response 410 Gone, in case the queue could not be paused.
const GONE_MAX: Duration = Duration::from_secs(60);

/// From this attempt on a message is posted alone instead of in a batch.
const ALONE_FROM_ATTEMPT: u32 = 3;

impl PushQueue {
    /// Posts the messages of one request. If the endpoint refuses a batch and a message may be the
    /// reason, each is posted alone.
    pub(super) async fn post(&self, request: PushRequest, done: &mpsc::Sender<Done>) {
        let until = Instant::now() + self.timeout();
        let (request, mut alone) = self.without_suspects(request);

        let mut refusal = None;
        if let Some(mut request) = request {
            let verdict = self.try_once(&request).await;
            let may_be_message = verdict
                .as_ref()
                .is_some_and(PushResult::may_be_due_to_message);
            if may_be_message && request.messages.len() > 1 {
                request.messages.append(&mut alone);
                alone = request.messages;
                refusal = verdict;
            } else {
                for message in request.messages {
                    self.settle(message.lease.receipt, verdict.as_ref(), done)
                        .await;
                }
            }
        }

        self.post_alone(alone, refusal, until, done).await;
    }

    /// Takes the messages that keep failing out of a batch, so that they cannot use up the attempts
    /// of the others, and those whose dead-letter headers differ from the first one's. In a FIFO
    /// queue all are taken out, to keep their order.
    fn without_suspects(&self, request: PushRequest) -> (Option<PushRequest>, Vec<LeasedEvent>) {
        let cause = request.messages.first().map(form::dead_letter_headers);
        let is_suspect = |message: &LeasedEvent| {
            let tries = message.lease.receipt.receive_count;
            tries >= ALONE_FROM_ATTEMPT
                || (tries > 1 && self.is_last(tries))
                || cause.as_ref() != Some(&form::dead_letter_headers(message))
        };
        let splits = request.messages.len() > 1 && request.messages.iter().any(is_suspect);
        if !splits || !self.shared.service.messaging().has_uncounted_return() {
            return (Some(request), Vec::new());
        }

        let messages = request.messages.into_iter();
        let (alone, rest): (Vec<_>, Vec<_>) =
            messages.partition(|message| self.is_fifo() || is_suspect(message));
        ((!rest.is_empty()).then(|| batch(rest)), alone)
    }

    /// Posts each message in a request of its own, until `until` or a pause. The others, and those
    /// behind a failed one with their FIFO key, are returned uncounted. At format 1 they cannot be,
    /// and fail with the `refusal` of their batch.
    async fn post_alone(
        &self,
        messages: Vec<LeasedEvent>,
        refusal: Option<PushResult>,
        until: Instant,
        done: &mpsc::Sender<Done>,
    ) {
        let is_repeat = refusal.is_some();
        let fallback = match refusal {
            Some(refusal) if !self.shared.service.messaging().has_uncounted_return() => {
                Some(refusal)
            }
            _ => None,
        };

        let mut held_keys = BTreeSet::new();
        for (index, message) in messages.into_iter().enumerate() {
            let receipt = message.lease.receipt;
            let key = self.order_key(&message);
            let is_held = key.as_ref().is_some_and(|key| held_keys.contains(key));
            // The lease is long enough for the first in any case.
            let may_go = !is_held && (index == 0 || Instant::now() < until);

            // After a refused batch, each request counts against the rate once more.
            if may_go && is_repeat && self.may_post() {
                let mut pace = self.pace.lock().await;
                pace.ready().await;
                pace.spend(1);
            }
            let mut verdict = None;
            if may_go && self.may_post() {
                verdict = self.try_once(&batch(vec![message])).await;
            }

            // At format 1 the messages behind a dead letter have used up their attempts with it,
            // so this is their only chance to be posted alone.
            let frees_key = fallback.is_some() && self.is_last(receipt.receive_count);
            if verdict != Some(PushResult::Taken) && !frees_key {
                held_keys.extend(key);
            }
            let verdict = verdict.as_ref().or(fallback.as_ref());
            self.settle(receipt, verdict, done).await;
        }
    }

    /// The key whose messages are posted in order; none if the queue keeps no order. Events without
    /// a key have that of their subscription, which a message does not name: they share one key.
    fn order_key(&self, message: &LeasedEvent) -> Option<String> {
        if !self.is_fifo() {
            return None;
        }
        let event = Event::from_json(message.event.clone()).ok()?;
        Some(event.partition_key().unwrap_or_default().into_owned())
    }

    pub(super) fn is_fifo(&self) -> bool {
        self.queue.settings.config.kind == QueueKind::Fifo
    }

    /// Whether this is probably a message's last attempt. Only the state machine knows for sure.
    pub(super) fn is_last(&self, tries: u32) -> bool {
        let rule = self.queue.settings.config.dead_letter.as_ref();
        rule.is_some_and(|rule| tries >= rule.max_receives)
    }

    /// Whether the queue asks that no message is posted twice, so that no refusal can be excused.
    fn allows_one_request(&self) -> bool {
        let transactions = self.queue.settings.config.transactions.as_ref();
        self.is_last(1) || transactions.is_some_and(|rule| rule.max_queries == 1)
    }

    async fn send(
        &self,
        request: &PushRequest,
        body: Bytes,
        mut headers: HeaderMap,
    ) -> Result<Response<Incoming>, String> {
        // The broker's own headers win.
        headers.extend(request.headers.clone());
        if let Some(first) = request.messages.first() {
            headers.extend(form::dead_letter_headers(first));
        }
        if let Some(origin) = self.origin() {
            headers.insert(REQUEST_ORIGIN, origin.clone());
        }
        self.sign(&mut headers, &request.messages, &body);

        let sent = self
            .client
            .send(Method::POST, &self.url, headers, body, self.timeout());
        sent.await
    }

    /// Makes one attempt. Returns `None` if it does not count, because there is no token or the
    /// broker has sent too much.
    async fn try_once(&self, parcel: &PushRequest) -> Option<PushResult> {
        let body = match self.keys.get().and_then(|keys| keys.notary.as_ref()) {
            Some(notary) => {
                let service = &self.shared.service;
                let version = form::signature_version(service, &self.queue.name, &self.push);
                form::signed(parcel, Arc::clone(notary), version).await
            }
            None => parcel.body.clone(),
        };
        let first = parcel.messages.first()?;
        if self.is_answered(first).await {
            return Some(PushResult::Taken);
        }
        let headers = self.credential_headers().await?;
        let has_credentials = !headers.is_empty();

        let began = Instant::now();
        let request = self.throttle.begin(first.lease.receipt.sequence);
        let response = self.send_with_fresh_token(parcel, body, headers).await?;

        let head = response.as_ref().ok();
        let status = head.map(Response::status);
        let retry_after = head.and_then(|head| answer::retry_after(head.status(), head.headers()));
        let excuse = request.end(status, retry_after);
        let attempt = self.attempt(&parcel.messages);
        let (verdict, text) = match response {
            Ok(response) if self.publishes(&response) => {
                return Box::pin(self.reply(first, response, began, attempt)).await;
            }
            Ok(response) => {
                answer::read(response, has_credentials, &self.push.reject_statuses).await
            }
            Err(reason) => (PushResult::Silent(reason.clone()), reason),
        };

        let took = began.elapsed();
        self.record_request(began, first, status, text);
        self.shared.metrics.count(&verdict, took);

        if let Some(Excuse { pause }) = excuse
            && !self.allows_one_request()
            && matches!(verdict, PushResult::Refused { .. })
            && self.shared.service.messaging().has_uncounted_return()
        {
            // The endpoint works, so this only starts the pause.
            self.health.failed(FailureCause::Message, attempt, pause);
            return None;
        }

        self.rotation.lock().posted(
            attempt == Attempt::Retry,
            verdict == PushResult::Taken,
            took,
        );
        self.update_health(&verdict, attempt).await;
        Some(verdict)
    }

    /// Sends a request, and once more if its token is refused and there is a new one. Returns
    /// `None` if no token is left.
    async fn send_with_fresh_token(
        &self,
        request: &PushRequest,
        body: Bytes,
        headers: HeaderMap,
    ) -> Option<Result<Response<Incoming>, String>> {
        let token = headers.get(AUTHORIZATION).cloned();
        let response = self.send(request, body.clone(), headers).await;
        let (Some(tokens), Some(token)) = (&self.tokens, token) else {
            return Some(response);
        };
        if !refuses_token(&response) || !tokens.discard(&token) {
            return Some(response);
        }

        let headers = self.credential_headers().await?;
        let response = self.send(request, body, headers).await;
        if refuses_token(&response) {
            tokens.note_futile_renewal();
        }
        Some(response)
    }

    pub(super) fn record_request(
        &self,
        began: Instant,
        first: &LeasedEvent,
        status: Option<StatusCode>,
        text: String,
    ) {
        let receipt = first.lease.receipt;
        let event = Event::from_stored(first.event.clone()).ok();
        let attempt = PushAttempt {
            message: Some((receipt.sequence, receipt.receive_count)),
            event_id: event.map(|event| answer::shortened(event.id)),
            status: status.map(|status| status.as_u16()),
            text,
            ..PushAttempt::default()
        };
        self.record(began, attempt);
    }

    /// Adds an attempt that ends now to the queue's history.
    pub(super) fn record(&self, began: Instant, mut attempt: PushAttempt) {
        attempt.at = self.shared.service.context().clock().now();
        attempt.micros = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.shared.metrics.status.record(self.queue.id, attempt);
    }

    /// Records a failure that keeps all messages from being posted.
    pub(super) fn record_obstacle(&self, began: Instant, reason: &str) {
        self.record(
            began,
            PushAttempt {
                text: answer::shortened(reason.to_owned()),
                ..PushAttempt::default()
            },
        );
    }

    fn attempt(&self, messages: &[LeasedEvent]) -> Attempt {
        if messages
            .iter()
            .all(|message| message.lease.receipt.receive_count > 1)
        {
            Attempt::Retry
        } else if self.is_last(1) {
            Attempt::Only
        } else {
            Attempt::First
        }
    }

    /// Adds the headers that identify the message, and the signature if the queue has keys.
    fn sign(&self, headers: &mut HeaderMap, messages: &[LeasedEvent], body: &[u8]) {
        let Some(first) = messages.first() else {
            return;
        };
        let id = match self.push.format {
            PushFormat::Batch => id::of_batch(messages),
            _ => id::of_message(first),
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
        add(
            "millrace-attempt",
            first.lease.receipt.receive_count.to_string(),
        );
    }

    /// Updates the health of the endpoint, and pauses the queue after 410 Gone.
    pub(super) async fn update_health(&self, verdict: &PushResult, attempt: Attempt) {
        let queue = &self.queue.name;
        match verdict {
            PushResult::Taken if self.health.succeeded() => {
                self.shared.metrics.note_away(self.queue.id, false);
                tracing::info!(%queue, "the endpoint accepts messages again");
            }
            PushResult::Taken | PushResult::Rejected(_) => {}
            PushResult::Refused {
                blame,
                reason,
                retry_after,
            } => {
                // What follows the status is the endpoint's own text, which can quote an event.
                let status = reason.split(": ").next().unwrap_or_default();
                self.failed(*blame, attempt, status, *retry_after);
            }
            PushResult::Silent(reason) => {
                self.failed(FailureCause::Endpoint, attempt, reason, None);
            }
            PushResult::Gone => {
                // The task of a paused queue ends a moment later: nothing may go out until then.
                self.health
                    .failed(FailureCause::Endpoint, attempt, Some(GONE_MAX));
                let service = &self.shared.service;
                match service
                    .catalog()
                    .pause_push(Principal::BROKER, &self.queue)
                    .await
                {
                    Ok(()) => tracing::warn!(%queue, "paused: the endpoint answered 410 Gone"),
                    Err(denied) => tracing::debug!(%queue, code = denied.code(), "cannot pause"),
                }
            }
        }
    }

    /// Hands a message to the settler. Without a verdict its attempt does not count.
    pub(super) async fn settle(
        &self,
        receipt: Receipt,
        verdict: Option<&PushResult>,
        done: &mpsc::Sender<Done>,
    ) {
        match verdict {
            None => self.rotation.lock().returned(receipt),
            // A batch can keep its request slot for further posts.
            Some(PushResult::Taken)
                if self.push.format != PushFormat::Batch && self.accepted.offer(receipt) =>
            {
                return;
            }
            Some(_) => {}
        }

        // The settler outlives all senders.
        let settling = self.settling(receipt, verdict);
        let _ = done.send(Done { receipt, settling }).await;
    }

    /// Decides what a verdict means for a message.
    fn settling(&self, receipt: Receipt, verdict: Option<&PushResult>) -> SettleAction {
        let fail = |reason: &String, retry_after: Option<Duration>| {
            let requested_seconds = retry_after.map_or(0, |pause| pause.as_secs());
            SettleAction::Fail {
                rest_seconds: self
                    .rest_seconds(receipt.receive_count)
                    .max(requested_seconds),
                reason: reason.clone(),
            }
        };

        match verdict {
            None => SettleAction::Return,
            Some(PushResult::Taken) => SettleAction::Succeed,
            Some(PushResult::Rejected(reason)) => SettleAction::Reject(Some(reason.clone())),
            Some(PushResult::Gone) => SettleAction::nack(Some(0)),
            Some(PushResult::Silent(reason)) => fail(reason, None),
            Some(PushResult::Refused {
                reason,
                retry_after,
                ..
            }) => fail(reason, *retry_after),
        }
    }

    /// How long a message rests after `tries` failed attempts.
    fn rest_seconds(&self, tries: u32) -> u64 {
        let rests = &self.queue.settings.config.retry_seconds;
        let configured = rests.get(tries as usize - 1).or(rests.last()).copied();
        configured.unwrap_or_else(|| {
            backoff_seconds(tries, self.shared.service.context().entropy().number())
        })
    }
}

/// Some APIs respond to a stale token with 403.
fn refuses_token(response: &Result<Response<Incoming>, String>) -> bool {
    let status = response.as_ref().map(Response::status);
    matches!(status, Ok(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN))
}

/// The backoff in seconds after `tries` tries, with 20% jitter, so that messages that failed
/// together do not come back together.
fn backoff_seconds(tries: u32, random: u64) -> u64 {
    let rest = 1_u64.checked_shl(tries.saturating_sub(1));
    let rest = rest.map_or(REST_SECONDS_MAX, |rest| rest.clamp(1, REST_SECONDS_MAX));
    let jittered = rest * (80 + random % 41) / 100;
    // Rounding down could otherwise remove a short backoff altogether.
    if rest < 3 { jittered + 1 } else { jittered }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_rest_twice_as_long_each_time() {
        let about = |tries| (backoff_seconds(tries, 0), backoff_seconds(tries, 40));
        assert_eq!(about(1), (1, 2));
        assert_eq!(about(5), (12, 19));
        assert_eq!(about(10), (409, 614));
        assert_eq!(about(u32::MAX), about(10));
    }
}
