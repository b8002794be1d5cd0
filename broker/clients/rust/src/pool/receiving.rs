//! How a worker receives: one request at a time, for its free slots.

use std::fmt::Display;
use std::mem;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::Pool;
use super::batch::Batch;
use super::job::{Job, Lease};
use super::original::Delivery;
use super::pace::Demand;
use crate::error::{Error, Result};
use crate::leases::Received;
use crate::message::{Leased, Message};
use crate::retry::backoff;
use crate::transport::Feature;
use crate::verdict::Verdict;

const MESSAGES_MAX: usize = 1000;
const POLL_SECONDS_MAX: u64 = 20;
/// Between the starts of two long polls that return nothing.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq)]
enum State {
    IdleUntil(Instant),
    /// A receive without a wait is in flight, or the count that follows an empty one.
    Fetching,
    Polling,
    /// After a stop, the last receive is repeated in order to release what it has leased.
    Recovering,
    /// That repetition has failed, and is due again then.
    RecoveringAt(Instant),
    Done,
}

pub(super) struct Receiver {
    state: State,
    /// The `attempt` of a receive. It is used up by its response, since after a release
    /// it would repeat a receipt.
    name: Uuid,
    /// Whether a receive under that name may have leased messages.
    may_hold_leases: bool,
    failures: u32,
    /// Whether the last receive found nothing, although messages are ready.
    is_held_back: bool,
    has_logged_held_back: bool,
    has_warned_of_order: bool,
    hang_up: CancellationToken,
}

/// A receive that has left.
struct Sent {
    at: Instant,
    acks: Vec<u64>,
    has_max_per_key: bool,
    is_named: bool,
    /// Whether the worker held no message.
    was_idle: bool,
    demand: Demand,
}

impl Receiver {
    pub(super) fn new() -> Self {
        Self {
            state: State::IdleUntil(Instant::now()),
            name: Uuid::new_v4(),
            may_hold_leases: false,
            failures: 0,
            is_held_back: false,
            has_logged_held_back: false,
            has_warned_of_order: false,
            hang_up: CancellationToken::new(),
        }
    }

    pub(super) fn hang_up(&self) {
        self.hang_up.cancel();
    }

    pub(super) fn returns_at_once(&self) -> bool {
        self.state == State::Fetching
    }

    pub(super) fn is_done(&self) -> bool {
        self.state == State::Done
    }
}

impl Pool {
    pub(super) fn receive_if_due(&mut self, now: Instant) {
        let state = self.receiver.state;
        match state {
            State::IdleUntil(at) if self.is_working() => {
                if self.is_paused
                    || !(self.is_due(at, now) || self.may_be_empty())
                    || self.room() == 0
                {
                    return;
                }

                let can_pass = || self.leases.transport.supports(Feature::Untried);
                let (demand, pause_ends) = self.pace.next_receive(now, can_pass);
                if !self.is_due(pause_ends, now) {
                    return;
                }
                self.pace.record_receive();

                // Acks are confirmed at once.
                let acks = self.due_acks();
                let may_wait = !self.options.until_empty && demand != Demand::Untried;
                let state = if acks.is_empty() && may_wait {
                    State::Polling
                } else {
                    State::Fetching
                };
                self.receive(state, demand, acks, now);
            }
            State::IdleUntil(_) | State::RecoveringAt(_) if !self.receiver.may_hold_leases => {
                self.receiver.state = State::Done;
            }
            State::RecoveringAt(at) if !self.is_due(at, now) => {}
            State::IdleUntil(_) | State::RecoveringAt(_) => {
                self.receive(State::Recovering, Demand::Full, Vec::new(), now);
            }
            _ => {}
        }
    }

    /// Whether a worker that ends with its queue has settled enough to look again at once.
    fn may_be_empty(&self) -> bool {
        self.options.until_empty
            && self.receiver.failures == 0
            && !self.receiver.is_held_back
            && (self.batches.is_empty() || !self.due_acks().is_empty())
    }

    /// How many more messages the latest batch takes.
    fn room_in_batch(&self) -> usize {
        self.batches.values().next_back().map_or(0, Batch::room)
    }

    /// How many more messages the worker takes.
    fn room(&self) -> usize {
        let batch_max = self.options.batch_max;
        let taken = self.taken_slots() * batch_max - self.room_in_batch();
        (self.options.concurrency * batch_max).saturating_sub(taken)
    }

    /// How many messages the next receive asks for.
    fn wanted(&self, demand: Demand, has_max_per_key: bool) -> usize {
        if demand == Demand::One || (self.is_ordered && !has_max_per_key) {
            return 1;
        }

        // A response may have several messages of a key, which must go to one batch.
        let fits_one_batch = self.is_ordered && self.options.batch_max > 1;
        match self.room_in_batch() {
            0 if fits_one_batch => self.options.batch_max,
            room if fits_one_batch => room,
            _ => self.room().clamp(1, MESSAGES_MAX),
        }
    }

    fn poll_seconds(&self, now: Instant) -> u64 {
        // A lease counts from the start of its poll, so that is short.
        let longest = (self.options.lease.as_secs() / 3).min(POLL_SECONDS_MAX);

        // A poll for the rest of a batch must not outlast its wait. It would begin the next batch
        // with a few messages, whose leases keep out the later ones of their keys.
        match self.batches.values().next_back() {
            Some(batch) if self.is_ordered && batch.room() > 0 => {
                longest.min(batch.since.saturating_duration_since(now).as_secs())
            }
            _ => longest,
        }
    }

    pub(super) fn warn_of_leases(&self, cause: impl Display) {
        let subject = "the last receive may have left messages leased";
        self.leases.warn(subject, cause);
    }

    fn receive(&mut self, state: State, demand: Demand, acks: Vec<u64>, at: Instant) {
        let ordered = self.is_ordered;
        let lease = self.options.lease.as_secs();
        let has_max_per_key = ordered && self.leases.transport.supports(Feature::MaxPerKey);
        let is_poll = state == State::Polling;
        // A name costs the acks a commit of their own, so a busy unordered worker goes without.
        let is_named = ordered || is_poll || self.receiver.may_hold_leases;
        let fields = json!({
            "max": self.wanted(demand, has_max_per_key),
            "untried": (demand == Demand::Untried).then_some(true),
            "max_per_key": has_max_per_key.then_some(self.options.batch_max),
            "attempt": is_named.then(|| self.receiver.name.to_string()),
            "ack": (!acks.is_empty()).then(|| self.receipts(&acks)),
            "wait_seconds": if is_poll { self.poll_seconds(at) } else { 0 },
            "visibility_seconds": lease,
        });
        self.mark(&acks, Lease::Settling);
        self.receiver.state = state;
        let (leases, hang_up) = (self.leases.clone(), self.receiver.hang_up.clone());
        let has_left = self.health.departure();
        let request = async move {
            let abandon = async {
                hang_up.cancelled().await;
                // Closing loses a response on its way, which is likely only for a new poll.
                sleep_until(at + POLL_INTERVAL_MIN).await;
            };
            tokio::select! {
                biased;
                result = leases.receive(fields, has_left.clone()) => result,
                () = abandon, if is_poll => Err(Error {
                    in_doubt: has_left.load(Relaxed),
                    ..Error::unanswered("the worker is stopping")
                }),
            }
        };
        let sent = Sent {
            at,
            acks,
            has_max_per_key,
            is_named,
            was_idle: self.batches.is_empty(),
            demand,
        };
        self.spawn(request, |pool, result: Result<Received>| match result {
            Ok(received) => pool.received(sent, received),
            Err(error) => pool.receive_failed(sent, error),
        });
    }

    /// Follows an empty receive, which a limit, a pause or a busy key can cause too.
    fn stop_unless_ready(&mut self, mut sent: Sent) {
        // The receive has succeeded, so a failure from here on leaves no lease in doubt.
        (sent.is_named, sent.has_max_per_key) = (false, false);
        self.receiver.may_hold_leases = false;
        self.receiver.name = Uuid::new_v4();
        let leases = self.leases.clone();
        let request = async move { leases.ready().await };
        self.spawn(request, |pool, result: Result<u64>| match result {
            Ok(ready) => pool.counted(sent.at, ready),
            Err(error) => pool.receive_failed(sent, error),
        });
    }

    fn counted(&mut self, sent_at: Instant, ready: u64) {
        let receiver = &mut self.receiver;
        receiver.state = State::IdleUntil(sent_at + POLL_INTERVAL_MIN);
        receiver.failures = 0;
        receiver.is_held_back = ready > 0;
        if ready == 0 {
            self.stop(None);
        } else if !receiver.has_logged_held_back {
            receiver.has_logged_held_back = true;
            let path = &*self.leases.path;
            tracing::info!(target: "millrace_client", path, ready, "ready messages are held back");
        }
    }

    fn received(&mut self, mut sent: Sent, received: Received) {
        if received.is_fifo {
            self.warn_if_order_is_broken();
        }

        // An empty `untried` receive skips retries, so the queue may still have messages.
        let is_untried = sent.demand == Demand::Untried;
        if is_untried && received.messages.is_empty() {
            self.pace.record_no_untried();
        }

        let is_empty = received.messages.is_empty() && !is_untried;
        let is_stopping = !self.is_working();
        if self.options.until_empty && is_empty && sent.was_idle && !is_stopping {
            return self.stop_unless_ready(sent);
        }
        let receiver = &mut self.receiver;
        let is_idle = receiver.state == State::Polling && is_empty;
        let pause = if is_idle || (is_empty && self.options.until_empty) {
            POLL_INTERVAL_MIN
        } else {
            Duration::ZERO
        };
        receiver.state = State::IdleUntil(sent.at + pause);
        receiver.failures = 0;
        receiver.is_held_back = false;
        // An interrupted poll can come back empty although the leader has leased.
        receiver.may_hold_leases = is_idle && is_stopping;
        if !receiver.may_hold_leases {
            receiver.name = Uuid::new_v4();
        }
        let mut again = Vec::new();
        for (number, failure) in self.failures(mem::take(&mut sent.acks), received.failed) {
            match failure {
                Some(it) if it.is_lost() => self.lose(number, "it ended before the ack"),
                Some(_) => again.push(number),
                None => self.mark(&[number], Lease::Over),
            }
        }
        self.repeat_acks(again);
        self.fill_batches(&sent, received.messages, received.body);
    }

    fn fill_batches(&mut self, sent: &Sent, messages: Vec<Leased>, body: Vec<u8>) {
        let now = Instant::now();
        let is_last = messages.is_empty() && self.options.until_empty;
        let is_single = sent.demand == Demand::One;
        let capacity = if is_single { 1 } else { self.options.batch_max };

        let needs_originals = capacity > 1 || self.reporter.hook.is_some();
        let delivery = needs_originals.then(|| Delivery::new(body));

        for (index, leased) in messages.into_iter().enumerate() {
            self.arrivals += 1;
            if is_single || self.room_in_batch() == 0 {
                let batch = Batch::new(self.arrivals, capacity, now + self.options.batch_wait);
                self.batches.insert(self.arrivals, batch);
            }

            let message = Message::new(leased);
            let original = delivery.as_ref().map(|delivery| delivery.original(index));
            if let Some(batch) = self.batches.values_mut().next_back() {
                batch.add(Job::new(&message, original, sent.at), message, now);
            }
        }

        if (is_last || sent.demand == Demand::Untried)
            && let Some(batch) = self.batches.values_mut().next_back()
        {
            batch.end_wait(now);
        }
    }

    fn warn_if_order_is_broken(&mut self) {
        let is_unintended = self.options.ordered.is_none() && !self.is_ordered;
        if !is_unintended || self.options.concurrency == 1 || self.receiver.has_warned_of_order {
            return;
        }

        self.receiver.has_warned_of_order = true;
        let advice = "set `ordered(true)` to keep it, or `ordered(false)` if none is needed";
        let subject = "this is a FIFO queue, and concurrent handlers break its order";
        self.leases.warn(subject, advice);
    }

    fn receive_failed(&mut self, sent: Sent, mut error: Error) {
        self.repeat_acks(sent.acks);

        let transport = &self.leases.transport;
        if sent.demand == Demand::Untried && transport.drop_if_unsupported(Feature::Untried, &error)
        {
            let why = "this broker cannot let good messages pass failing ones";
            self.leases.warn("staying slow", why);
            self.receiver.state = State::IdleUntil(sent.at);
            return;
        }

        let is_standard = sent.has_max_per_key && error.code() == "conflicting_settings";
        if is_standard && self.options.ordered.is_none() {
            // The worker follows the queue's kind, which it has now learnt.
            self.is_ordered = false;
            self.receiver.state = State::IdleUntil(sent.at);
            return;
        }

        if sent.has_max_per_key {
            if is_standard {
                error
                    .detail
                    .insert_str(0, "an ordered worker needs a FIFO queue: ");
            }
            // The request is repeated without the feature, and under the same name.
            error.is_transient |= transport.drop_if_unsupported(Feature::MaxPerKey, &error);
        }
        let receiver = &mut self.receiver;
        let is_recovering = receiver.state == State::Recovering;
        if !error.is_transient {
            receiver.state = State::Done;
            if is_recovering {
                return self.warn_of_leases(error);
            }
            return self.fail(error);
        }
        receiver.failures = receiver.failures.saturating_add(1);
        receiver.may_hold_leases |= sent.is_named && (error.in_doubt || error.status == Some(503));
        let pause = backoff(receiver.failures).max(error.pause().min(PAUSE_MAX));
        receiver.state = if is_recovering {
            State::RecoveringAt(Instant::now() + pause)
        } else {
            State::IdleUntil(Instant::now() + pause)
        };
    }

    fn repeat_acks(&mut self, numbers: Vec<u64>) {
        if !numbers.is_empty() {
            self.send(numbers, Verdict::Ack, true, |_| {});
        }
    }
}
