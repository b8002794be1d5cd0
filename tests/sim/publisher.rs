//! Publishes to the topic and sends to queues, with and without a key, until the load ends.

use bytes::Bytes;
use millrace_model::log::outcome::Accepted;
use millrace_model::{DeduplicationKey, Event, Refusal, ReplicatedLog as _, Unavailable};
use millrace_service::{Incoming, Options, Permit, Refused, ServiceError};
use millrace_store::simulation;
use millrace_tests::History;

use crate::client::{CLIENT, Client, below, name, pause, percent};
use crate::planted_faults::Plant;
use crate::resources::{FOUR, HOOK, ONE, PAST, QUEUES, THREE, TOPIC, TWO};
use crate::scene::{Phase, Published};
use crate::transactor::BOTH;

/// The maximum size of an ordinary event, in bytes.
const EVENT_BYTES_MAX: u64 = 6_000;

/// The maximum size of a large event, in bytes. A few unacked ones split a move into several parts.
const LARGE_BYTES_MAX: u64 = 120_000;

/// The maximum number of attempts for one event.
const ATTEMPTS_MAX: u32 = 8;

/// How many partition keys there are.
pub(crate) const KEYS: u64 = 6;

impl Client {
    pub(crate) async fn publish_all(self) {
        let mut number = 0;
        while matches!(self.phase(), Phase::Setup | Phase::Load) {
            pause(60).await;
            if self.phase() != Phase::Load || self.catalog().is_none() {
                continue;
            }
            let id = self.unfinished().unwrap_or_else(|| {
                number += 1;
                self.begin(number)
            });
            self.attempt(&id).await;
        }
    }

    /// Claims an event with an idempotency key, from any client, for a retry. Usually it is
    /// unacknowledged, but sometimes an acknowledged one is repeated.
    fn unfinished(&self) -> Option<String> {
        let leaving = self.leaving();
        let mut published = self.scene.published.borrow_mut();
        let is_doubted = percent(if leaving.is_empty() { 5 } else { 40 });
        let first = if is_doubted {
            below(1 + published.len() as u64)
        } else {
            0
        };
        let mut open = published.iter_mut().skip(usize::try_from(first).unwrap());
        let (id, event) = open.find(|(_, event)| {
            let open = event.has_key && !event.busy && event.attempts < ATTEMPTS_MAX;
            let leaves = leaving.is_empty() || leaving.contains(&event.queues[0]);
            open && event.acknowledged == is_doubted && (leaves || !is_doubted)
        })?;
        event.busy = true;
        Some(id.clone())
    }

    /// The queues that this node sees leaving their group. Their keys are handed over last.
    fn leaving(&self) -> Vec<&'static str> {
        let catalog = self.cluster.catalog();
        let leaves = |queue: &&str| {
            let moving = catalog.queues[&name(queue)].moving;
            moving.is_some_and(|moving| moving.handover_started)
        };
        let topics = [(TOPIC, ONE), (PAST, PAST)]
            .into_iter()
            .filter(|(topic, _)| catalog.topics[*topic].topic.arriving_from().is_some());
        QUEUES
            .into_iter()
            .filter(leaves)
            .chain(topics.map(|(_, queue)| queue))
            .collect()
    }

    fn begin(&self, number: u64) -> String {
        let id = format!("{}-{number}-{:08x}", self.node, below(1 << 32));
        let queues = self.choose();
        let is_past = queues == [PAST];
        let len = 20
            + match below(100) {
                _ if is_past => below(200),
                0..3 => below(LARGE_BYTES_MAX),
                3..20 => below(EVENT_BYTES_MAX),
                _ => below(200),
            };
        let stored = text(&id, &filler(len));
        if is_past {
            let bytes = self.scene.past_bytes.get() + stored.len() as u64;
            self.scene.past_bytes.set(bytes);
        }

        let is_transaction = queues == [FOUR] && percent(40);
        let queues = if is_transaction { BOTH.into() } else { queues };
        let changes = queues.contains(&TWO) && percent(30);
        let changed = changes.then(|| text(&id, &filler(len)));
        let event = Published {
            stored,
            changed,
            parks: percent(10),
            delay_ms: (!is_transaction && !is_past && percent(10)).then(|| below(2_000)),
            via_topic: queues == [THREE] && percent(60),
            queues,
            began_at: self.scene.history.tick(),
            acknowledged_at: None,
            has_key: is_transaction || percent(50),
            busy: true,
            acknowledged: false,
            unknown: false,
            attempts: 0,
            sequence: None,
            is_transaction,
            transaction: None,
        };
        self.scene.published.borrow_mut().insert(id.clone(), event);
        id
    }

    /// Chooses the destinations of a new event.
    fn choose(&self) -> Vec<&'static str> {
        match below(16) {
            0..4 => vec![ONE, TWO],
            4..6 => vec![ONE],
            6..8 => vec![TWO],
            8..10 => vec![THREE],
            10..12 => vec![FOUR],
            12 => vec![HOOK],
            _ if self.scene.has_room_in_past() => vec![PAST],
            _ => vec![TWO],
        }
    }

    async fn attempt(&self, id: &str) {
        // The outcome is unknown until the response arrives, and this node may crash before that.
        let before = self.with(id, |event| {
            event.attempts += 1;
            std::mem::replace(&mut event.unknown, true)
        });
        let _open = Open { client: self, id };
        self.plant(id).await;

        let is_transaction = self.with(id, |event| event.is_transaction);
        let asked = match is_transaction {
            true => self.transact(id).await.map(|()| None),
            false => self.ask(id).await.map(Some),
        };
        let asked = self.check_retry(id, asked);
        let (acknowledged, unknown) = match asked {
            Ok(accepted) => {
                accepted.into_iter().for_each(|it| self.compare(id, it));
                (true, true)
            }
            Err(denied) => (false, self.understand(id, &denied).unwrap_or(before)),
        };
        self.end(id, acknowledged, unknown);
    }

    /// No limit refuses the retry of a publish or send that was acknowledged.
    fn check_retry<T>(&self, id: &str, asked: Result<T, ServiceError>) -> Result<T, ServiceError> {
        if !self.with(id, |it| it.acknowledged && !it.is_transaction) {
            return asked;
        }
        let asked = match self.scene.is_planted(Plant::Retry) {
            true => Err(Unavailable::StorageFull.into()),
            false => asked,
        };
        if let Err(
            denied @ (ServiceError::Refused(Refusal::QueueFull(_))
            | ServiceError::Unavailable(Unavailable::StorageFull)),
        ) = &asked
        {
            let what = format!("{id} is refused after it was accepted: {denied}");
            self.scene.report_wrong(what);
        }
        asked
    }

    /// Publishes the event, or sends it to its queue.
    async fn ask(&self, id: &str) -> Result<Accepted, ServiceError> {
        let (event, to, delay_ms, is_once) = {
            let published = self.scene.published.borrow();
            let event = &published[id];
            let to = (event.topic(), event.queues[0]);
            (self.event(event), to, event.delay_ms, event.has_key)
        };
        let options = Options {
            deduplication: is_once.then(|| key(id)),
            delay_ms,
            ..Options::default()
        };
        let (Some(topic), _) = to else {
            return self.send(to.1, event, options).await;
        };
        let topic = self
            .service
            .messaging()
            .topic_for_events(CLIENT, topic)
            .await?;
        let (events, mut permit) = (vec![incoming(event)], Permit::default());
        let published =
            self.service
                .messaging()
                .publish(&topic, events, options, false, &mut permit);
        only(&published.await?)
    }

    async fn send(
        &self,
        queue: &str,
        event: Bytes,
        options: Options,
    ) -> Result<Accepted, ServiceError> {
        let queue = self
            .service
            .messaging()
            .queue_for_events(CLIENT, queue)
            .await?;
        let sent = self
            .service
            .messaging()
            .send(&queue, vec![incoming(event)], options);
        only(&sent.await?)
    }

    /// The event as it is published.
    fn event(&self, event: &Published) -> Bytes {
        if event.attempts == 1 && self.scene.is_planted(Plant::Byte) {
            return flipped(&event.stored);
        }
        event.stored.clone()
    }

    /// Returns `Some(true)` if the failed attempt may have taken effect, and `None` if it certainly
    /// did not. Reports unexpected errors.
    pub(crate) fn understand(&self, id: &str, denied: &ServiceError) -> Option<bool> {
        let is_expected = match denied {
            ServiceError::Refused(
                Refusal::StalePlan(_)
                | Refusal::TopicMoving
                | Refusal::QueueFull(_)
                | Refusal::TransactionClosed(_)
                | Refusal::TransactionNotFound(_),
            )
            | ServiceError::Rejected(_)
            | ServiceError::Unavailable(
                Unavailable::NoQuorum
                | Unavailable::NotReady(_)
                | Unavailable::Overloaded
                | Unavailable::StorageFull,
            ) => true,
            ServiceError::Refused(Refusal::EarlyRejection(declined)) => {
                declined.code == "rejected_by_plugin"
            }
            ServiceError::Refused(Refusal::QueueMoving(_)) => self.scene.may_move(),
            ServiceError::Unavailable(_) => return Some(true),
            _ => false,
        };
        if !is_expected {
            self.scene
                .report_wrong(format!("{id} is refused: {denied:?}"));
        }
        None
    }

    /// Checks that every attempt with one idempotency key returns the same sequence.
    fn compare(&self, id: &str, accepted: Accepted) {
        let mut number = accepted.sequence;
        let before = self.with(id, |event| event.sequence.replace(number));
        let Some(first) = before else {
            return;
        };
        if self.scene.is_planted(Plant::Answer) {
            number += 1;
        }
        if first != number {
            self.scene.report_wrong(format!(
                "{id} is answered with another number: {number}, and {first} before"
            ));
        }
    }

    /// Sends an invented or duplicate event, if that fault is planted.
    async fn plant(&self, id: &str) {
        let (queue, stored) = {
            let published = self.scene.published.borrow();
            let event = &published[id];
            if !event.is_sent() {
                return;
            }
            (event.queues[0], event.stored.clone())
        };
        let event = if self.scene.is_planted(Plant::Ghost) {
            text("ghost", "x")
        } else if self.scene.is_planted(Plant::Batch) {
            stored
        } else {
            return;
        };
        self.send_planted(queue, event).await;
    }

    /// Sends the event of a planted violation, and retries until it is accepted.
    pub(crate) async fn send_planted(&self, queue: &str, event: Bytes) {
        let send = || self.send(queue, event.clone(), Options::default());
        while send().await.is_err() {
            pause(100).await;
        }
    }

    pub(crate) fn end(&self, id: &str, acknowledged: bool, unknown: bool) {
        self.scene.log(format!(
            "node {}: {id}: {}",
            self.node,
            if acknowledged { "acknowledged" } else { "not" }
        ));
        let now = acknowledged.then(|| self.scene.history.tick());
        self.with(id, |event| {
            event.busy = false;
            event.acknowledged_at = event.acknowledged_at.or(now);
            event.acknowledged |= acknowledged;
            event.unknown = unknown;
        });
    }

    pub(crate) fn with<R>(&self, id: &str, change: impl FnOnce(&mut Published) -> R) -> R {
        change(self.scene.published.borrow_mut().get_mut(id).unwrap())
    }
}

/// Releases the event for other clients, even if the node crashes during the attempt.
struct Open<'a> {
    client: &'a Client,
    id: &'a str,
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        self.client.with(self.id, |event| event.busy = false);
    }
}

impl Published {
    /// The topic that it is published to, if it is not sent to a queue.
    fn topic(&self) -> Option<&'static str> {
        match self.queues[0] {
            ONE | TWO => Some(TOPIC),
            THREE if self.via_topic => Some(TOPIC),
            PAST => Some(PAST),
            _ => None,
        }
    }

    /// Whether it is sent directly to a queue.
    pub(crate) fn is_sent(&self) -> bool {
        self.topic().is_none()
    }
}

/// The result of a request's only event.
fn only(published: &millrace_service::Published) -> Result<Accepted, ServiceError> {
    let (_, event) = published.events().next().expect("one event");
    event.result.clone()
}

pub(crate) fn incoming(event: Bytes) -> Result<Incoming, Refused> {
    let event = Event::from_json(event).map_err(ServiceError::Problems)?;
    Ok(Incoming::new(event))
}

/// An event as JSON, with the id first and the data last.
pub(crate) fn text(id: &str, letters: &str) -> Bytes {
    let key = key_of(id);
    let attributes = format!(
        r#""specversion":"1.0","source":"/simulation","type":"event","partitionkey":"{key}""#
    );
    Bytes::from(format!(
        r#"{{"id":"{id}",{attributes},"data":"{letters}"}}"#
    ))
}

/// The partition key of an event: one of a few.
pub(crate) fn key_of(id: &str) -> u64 {
    History::digest(id.as_bytes()) % KEYS
}

/// A copy of the event with the last letter of its data changed.
pub(crate) fn flipped(event: &Bytes) -> Bytes {
    let mut event = event.to_vec();
    let last_letter = event.len() - r#"x"}"#.len();
    event[last_letter] ^= 1;
    Bytes::from(event)
}

fn key(id: &str) -> DeduplicationKey {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&History::digest(id.as_bytes()).to_le_bytes());
    DeduplicationKey { key, request: 1 }
}

/// `len` random letters.
pub(crate) fn filler(len: u64) -> String {
    let mut state = simulation::random();
    let mut letter = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        char::from(b'a' + u8::try_from((state >> 33) % 26).unwrap())
    };
    (0..len).map(|_| letter()).collect()
}
