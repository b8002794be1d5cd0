//! Batches the events of one destination, retries them, and keeps the order of each key.

use std::collections::{HashMap, HashSet, VecDeque};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::error::{Error, ErrorKind, Problem, Result};
use crate::http::{Answer, not_a_broker};
use crate::linger::{LINGER, Linger};
use crate::retry::{Retries, backoff};
use crate::room::Room;
use crate::transport::{Call, Feature, Transport};

const BATCH_EVENTS: usize = 1000;
const BATCH_BYTES: usize = 512 << 10;

/// The broker has stored the event.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Accepted {
    /// The event's `id`.
    pub id: String,
    /// The event's number in its topic or queue.
    pub sequence: u64,
    /// The number of messages that a topic made of it. `None` for a queue.
    pub deliveries: Option<u64>,
    /// Whether deduplication recognized it. The numbers are then those of the original.
    #[serde(default)]
    pub duplicate: bool,
}

type Finish = Box<dyn FnOnce(Result<Accepted>) + Send + Sync>;
type Outcomes = Vec<(Buffered, Result<Accepted>)>;

pub(crate) struct Buffered {
    body: Vec<u8>,
    key: Option<String>,
    finish: Finish,
    since: Instant,
    entered: Instant,
    first_refused: Option<Instant>,
    not_before: Instant,
    refusals: u32,
}

impl Buffered {
    pub(crate) fn new(body: Vec<u8>, key: Option<String>, finish: Finish) -> Self {
        let now = Instant::now();
        Self {
            body,
            key,
            finish,
            since: now,
            entered: now,
            first_refused: None,
            not_before: now,
            refusals: 0,
        }
    }
}

/// Has one request in flight at a time, and puts all that waits into the next.
pub(crate) struct Batcher {
    transport: Arc<Transport>,
    room: Arc<Room>,
    /// Cancelled when the time limit of a close has run out.
    abandoned: CancellationToken,
    destination: String,
    path: String,
    inbox: UnboundedReceiver<Buffered>,
    waiting: VecDeque<Buffered>,
    last_accepted: Instant,
    /// The batches since the last progress.
    stalls: u32,
    was_refused: bool,
}

impl Batcher {
    pub(crate) fn new(
        transport: Arc<Transport>,
        room: Arc<Room>,
        abandoned: CancellationToken,
        destination: &str,
        first: Buffered,
        inbox: UnboundedReceiver<Buffered>,
    ) -> Self {
        Self {
            transport,
            room,
            abandoned,
            destination: destination.to_owned(),
            path: format!("{destination}/messages"),
            inbox,
            last_accepted: first.since,
            stalls: 0,
            waiting: [first].into(),
            was_refused: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.inbox.is_empty()
    }

    /// Sends one batch, or rests until there may be one.
    pub(crate) async fn step(&mut self, linger: &mut Linger) {
        if self.abandoned.is_cancelled() {
            let outcomes = self.abandon(Vec::new(), false);
            return self.conclude(outcomes);
        }
        self.collect();
        let now = Instant::now();
        let batch = self.take(now);
        if batch.is_empty() {
            let resting = self.waiting.iter().map(|it| it.not_before);
            let due = resting.filter(|it| *it > now).min().unwrap_or(now);
            let arrival = self.abandoned.run_until_cancelled(self.inbox.recv());
            let arrived = timeout_at(due, arrival).await;
            self.waiting.extend(arrived.ok().flatten().flatten());
        } else {
            let outcomes = self.deliver(batch).await;
            let accepted = outcomes.iter().filter(|it| it.1.is_ok()).count();
            // Counted before their callers can add more.
            let expected = self.waiting.len() + self.inbox.len() + accepted;
            self.conclude(outcomes);
            if accepted > 1 && linger.is_due() {
                linger.record(timeout(LINGER, self.gather(expected)).await.is_ok());
            }
        }
    }

    /// Waits until so many events are waiting, or enough for a full batch.
    async fn gather(&mut self, count: usize) {
        let waiting = self.waiting.iter().take(BATCH_EVENTS);
        let mut size: usize = waiting.map(|it| it.body.len()).sum();
        while self.waiting.len() < count.min(BATCH_EVENTS)
            && size < BATCH_BYTES
            && let Some(event) = self.inbox.recv().await
        {
            size += event.body.len();
            self.waiting.push_back(event);
        }
    }

    /// Fails a batch and all that waits, since the client has closed.
    fn abandon(&mut self, batch: Vec<Buffered>, in_doubt: bool) -> Outcomes {
        let detail = "the time limit of close ran out before the event had a result";
        let closed = Error::new(ErrorKind::Closed, detail);
        let error = closed.clone().unknown_if(in_doubt);
        let failed = batch.into_iter().map(|it| (it, Err(error.clone())));
        let waiting = self.remove_waiting(|_, _| Some(closed.clone()));
        failed.chain(waiting).collect()
    }

    fn collect(&mut self) {
        while let Ok(event) = self.inbox.try_recv() {
            self.waiting.push_back(event);
        }
    }

    /// When an event's timeout began. Waiting behind accepted events uses up no time.
    fn start(&self, event: &Buffered) -> Instant {
        match event.refusals {
            0 => event.since.max(self.last_accepted),
            _ => event.since,
        }
    }

    fn deadline(&self, event: &Buffered) -> Instant {
        self.start(event) + self.transport.timeout
    }

    fn take(&mut self, now: Instant) -> Vec<Buffered> {
        // An ordered batch stops at its first refusal: a full queue would take a request per key.
        let one_per_key = self.was_refused || !self.transport.supports(Feature::Ordered);
        let (mut batch, mut passed, mut size) = (Vec::new(), Vec::new(), 1);
        let mut blocked = HashSet::new();
        while batch.len() < BATCH_EVENTS
            && let Some(event) = self.waiting.pop_front()
        {
            let must_wait = event.not_before > now || blocked.contains(&event.key);
            if event.key.is_some() && (must_wait || one_per_key) {
                blocked.insert(event.key.clone());
            }
            if must_wait {
                passed.push(event);
                continue;
            }
            size += event.body.len() + 1;
            if size > BATCH_BYTES && !batch.is_empty() {
                passed.push(event);
                break;
            }
            batch.push(event);
        }
        self.put_back(passed);
        batch
    }

    fn put_back(&mut self, events: Vec<Buffered>) {
        for event in events.into_iter().rev() {
            self.waiting.push_front(event);
        }
    }

    /// Sends a batch. Returns the final outcomes, and puts the other events back.
    async fn deliver(&mut self, batch: Vec<Buffered>) -> Outcomes {
        let mut parts: Vec<&[u8]> = batch.iter().flat_map(|it| [b",", &it.body[..]]).collect();
        parts[0] = b"[";
        parts.push(b"]");
        let body = parts.concat();
        let call = Call::new(Method::POST, self.path.clone()).with_new_key();
        let mut call = call.with_body("application/cloudevents-batch+json", body);
        let (mut keys, mut seen) = (
            batch.iter().filter_map(|it| it.key.as_ref()),
            HashSet::new(),
        );
        let mut is_ordered = keys.any(|key| !seen.insert(key));
        if is_ordered {
            call.path += "?ordered=true";
        }
        let deadline = batch.iter().map(|it| self.deadline(it)).max();
        let mut retries = Retries::until(deadline.unwrap_or_else(Instant::now), true);
        let abandoned = self.abandoned.clone();
        loop {
            call.has_left.store(false, Relaxed);
            let read = |answer| results(answer, batch.len(), retries.in_doubt);
            let attempt = self.transport.attempt(&call, read);
            let Some(attempted) = abandoned.run_until_cancelled(attempt).await else {
                return self.abandon(batch, retries.in_doubt || call.has_left.load(Relaxed));
            };
            let error = match attempted {
                Ok(results) => return self.judge(batch, results, retries.in_doubt),
                Err(error) => error,
            };
            if is_ordered && self.transport.drop_if_unsupported(Feature::Ordered, &error) {
                if !retries.in_doubt {
                    self.put_back(batch);
                    return Vec::new();
                }
                // Only the same bytes and key can reveal what the earlier attempt did.
                (call.path, is_ordered) = (self.path.clone(), false);
                continue;
            }
            let Some(paused) = abandoned.run_until_cancelled(retries.after(&error)).await else {
                return self.abandon(batch, retries.in_doubt || error.in_doubt);
            };
            if let Err(last) = paused {
                let failed = batch.into_iter().map(|it| (it, Err(last.clone())));
                // Events that have waited for an absent broker for their whole time fail too.
                let now = Instant::now();
                let expired = self.remove_waiting(|this, it| {
                    (error.is_transient && this.deadline(it) <= now).then(|| error.clone())
                });
                return failed.chain(expired).collect();
            }
        }
    }

    fn judge(
        &mut self,
        mut batch: Vec<Buffered>,
        results: Vec<Result<Accepted>>,
        in_doubt: bool,
    ) -> Outcomes {
        let now = Instant::now();
        let accepted = batch
            .iter()
            .enumerate()
            .filter(|(at, _)| results[*at].is_ok());
        let accepted: HashMap<_, _> = accepted.map(|(at, it)| (it.key.clone(), at)).collect();
        if !accepted.is_empty() {
            self.last_accepted = now;
        }
        self.stalls = self.stalls.saturating_add(1);
        // Other events may go to other queues or partitions: only a refused one shows new room.
        let pairs = batch.iter().zip(&results);
        let progress = pairs.filter(|(it, result)| result.is_ok() && it.refusals > 0);
        if let Some(entered) = progress.map(|(it, _)| it.entered).min() {
            self.stalls = 0;
            // An event that entered after the first refusal does not count, so every wait ends.
            for event in batch.iter_mut().chain(&mut self.waiting) {
                if event.first_refused.is_some_and(|it| entered <= it) {
                    event.since = now;
                }
            }
        }
        let refusals = batch.iter().map(|it| it.refusals).max().unwrap_or(0);
        // One pause for all, so that they share their next request.
        let pause = backoff(1 + refusals.min(self.stalls));
        let (mut outcomes, mut again) = (Vec::new(), Vec::new());
        self.was_refused = false;
        for (at, (mut event, result)) in batch.into_iter().zip(results).enumerate() {
            // Without `ordered`, a later event may have been accepted. This one cannot follow it.
            let is_overtaken = event.key.is_some() && accepted.get(&event.key) > Some(&at);
            let error = match result {
                Err(error) if !is_overtaken => error,
                result => {
                    outcomes.push((event, result));
                    continue;
                }
            };
            let due = now + pause.max(error.pause());
            if error.code() == "not_attempted" || (error.code() == "plans_too_large" && at > 0) {
                again.push(event);
            } else if error.is_transient && due < self.deadline(&event) {
                (event.since, event.not_before) = (self.start(&event), due);
                event.first_refused.get_or_insert(now);
                event.refusals += 1;
                // If no event was accepted, the attempt as a whole is already in the log.
                if !mem::replace(&mut self.was_refused, true) && !accepted.is_empty() {
                    self.transport
                        .warn_of("retrying events", &self.path, &error);
                }
                again.push(event);
            } else {
                outcomes.push((
                    event,
                    Err(error.unknown_if(in_doubt && accepted.is_empty())),
                ));
            }
        }
        self.put_back(again);
        outcomes
    }

    fn remove_waiting(&mut self, failure: impl Fn(&Self, &Buffered) -> Option<Error>) -> Outcomes {
        self.collect();
        let mut removed = Vec::new();
        for event in mem::take(&mut self.waiting) {
            match failure(self, &event) {
                Some(error) => removed.push((event, Err(error))),
                None => self.waiting.push_back(event),
            }
        }
        removed
    }

    /// Reports the outcomes, and fails the events that wait behind a failed one.
    fn conclude(&mut self, outcomes: Outcomes) {
        let failed = outcomes
            .iter()
            .filter_map(|(it, result)| Some((&it.key, result.as_ref().err()?)));
        let failed: HashMap<_, _> = failed.collect();
        let mut followers = Vec::new();
        if let Some(error) = failed.values().next() {
            self.transport.warn_of("events failed", &self.path, error);
            let failure = |key: &Option<String>| {
                let cause = failed.get(key).filter(|_| key.is_some())?;
                let detail = format!("an earlier event with this key failed with {cause}");
                Some(Error::new(ErrorKind::EarlierEventFailed, detail))
            };
            // In this order, so that no event escapes by entering the buffer in between.
            self.room.turn_away(&self.destination, failure);
            followers = self.remove_waiting(|_, it| failure(&it.key));
        }
        for (event, result) in outcomes.into_iter().chain(followers) {
            (event.finish)(result);
        }
    }
}

/// The result of each event. Fails if the request as a whole has failed.
fn results(answer: Answer, count: usize, in_doubt: bool) -> Result<Vec<Result<Accepted>>> {
    #[derive(Deserialize)]
    struct Document<T> {
        messages: Vec<T>,
    }
    // Usually all events are accepted, which needs no tree of values.
    if let Ok(Document::<Accepted> { messages }) = answer.response.json()
        && messages.len() == count
    {
        return Ok(messages.into_iter().map(Ok).collect());
    }
    let Ok(Document::<Value> { messages }) = answer.response.json() else {
        return Err(answer.error.unwrap_or_else(not_a_broker));
    };
    let read = |item: Value| match item.get("error") {
        Some(problem) => Problem::deserialize(problem).map(|it| Err(answer.response.error(it))),
        None => Accepted::deserialize(item).map(Ok),
    };
    let results: Option<Vec<_>> = messages.into_iter().map(|it| read(it).ok()).collect();
    let Some(results) = results.filter(|it| it.len() == count) else {
        return Err(Error {
            in_doubt: true,
            ..not_a_broker()
        });
    };
    // The broker forgets a key under which it accepted nothing. An earlier attempt may still
    // arrive, and under a new key the events would then be stored twice.
    let must_keep_key = in_doubt && answer.error.is_some();
    let errors = results.iter().filter_map(|it| it.as_ref().err());
    let mut errors = errors.filter(|it| it.code() != "not_attempted");
    match errors.find(|it| it.in_doubt || (must_keep_key && it.is_transient)) {
        Some(error) => Err(error.clone()),
        None => Ok(results),
    }
}
