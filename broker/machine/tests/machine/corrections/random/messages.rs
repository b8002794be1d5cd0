//! What each message of the queue must be. A message is known by its text, since a correction can
//! change its sequence.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::log::query::{EntryState, PeekedEntry};
use millrace_model::{Lane, Origin, Timestamp};

use super::steps::Shape;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    Required,
    /// It may have been purged or replaced.
    Optional,
    Gone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// In the order of the events, or of the sends if it has no origin.
    Arrival,
    /// Also before the messages that were sent since its event.
    Restored,
    /// It was leased while its key was put in order, or has missed the place of a wrong message.
    Any,
}

#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) origin: Option<Origin>,
    lane: Lane,
    accepted_at: Timestamp,
    due: Timestamp,
    expires_at: Option<Timestamp>,
    /// Counts the messages in the order of their creation.
    number: usize,
    presence: Presence,
    place: Place,
    was_received: bool,
    is_leased: bool,
    /// Whether something may keep its replacement from finding it.
    is_contested: bool,
    /// The message whose place it takes, until it is seen in the queue.
    replaces: Option<String>,
}

impl Message {
    /// The delay counts from `accepted_at`, and the time to live from `now`.
    pub(super) fn new(
        shape: Shape,
        origin: Option<Origin>,
        accepted_at: Timestamp,
        now: Timestamp,
    ) -> Self {
        Self {
            origin,
            lane: Lane(shape.key),
            accepted_at,
            due: accepted_at.plus_ms(shape.delay_ms),
            expires_at: shape.ttl_ms.map(|ms| now.plus_ms(ms)),
            number: 0,
            presence: Presence::Required,
            place: Place::Arrival,
            was_received: false,
            is_leased: false,
            is_contested: false,
            replaces: None,
        }
    }

    fn may_precede(&self, next: &Self) -> bool {
        if self.lane != next.lane || self.place == Place::Any || next.place == Place::Any {
            return true;
        }
        match (self.origin, next.origin) {
            (Some(origin), Some(next_origin)) => origin <= next_origin,
            (None, None) => self.number < next.number,
            (None, Some(_)) => next.place != Place::Restored || self.accepted_at < next.accepted_at,
            (Some(_), None) => true,
        }
    }
}

/// A planned message of an event.
pub(super) struct Correction {
    pub(super) text: String,
    pub(super) message: Message,
    /// The text of the message whose place it takes.
    pub(super) replaces: Option<String>,
    /// Whether an earlier order may move that message first.
    pub(super) may_miss: bool,
}

#[derive(Default)]
pub(super) struct Messages(BTreeMap<String, Message>);

impl Messages {
    fn get(&mut self, text: &str) -> &mut Message {
        self.0.get_mut(text).unwrap()
    }

    pub(super) fn lane(&self, text: &str) -> Lane {
        self.0[text].lane
    }

    pub(super) fn add(&mut self, text: &str, message: Message) {
        let number = self.0.len();
        self.0
            .insert(text.to_owned(), Message { number, ..message });
    }

    /// Adds a committed correction. In the topic's group, it has taken its place already.
    pub(super) fn add_correction(&mut self, correction: Correction, is_local: bool) {
        let mut message = correction.message;
        match &correction.replaces {
            None => message.place = Place::Restored,
            Some(text) => {
                let wrong = self.get(text);
                let may_have_left =
                    wrong.presence != Presence::Required || wrong.expires_at.is_some();
                wrong.is_contested =
                    !is_local && (may_have_left || wrong.is_leased || correction.may_miss);
                if wrong.presence == Presence::Required {
                    wrong.presence = Presence::Optional;
                }
            }
        }

        message.replaces = correction.replaces;
        self.add(&correction.text, message);
        if is_local {
            self.note_arrival(&correction.text);
        }
    }

    /// A replacement that has arrived must have removed the wrong message.
    fn note_arrival(&mut self, text: &str) {
        let Some(wrong_text) = self.get(text).replaces.take() else {
            return;
        };

        let wrong = self.get(&wrong_text);
        let mut place = Place::Any;
        if !wrong.is_contested {
            wrong.presence = Presence::Gone;
            place = wrong.place;
        }
        self.get(text).place = place;
    }

    pub(super) fn note_lease(&mut self, text: &str, now: Timestamp) {
        self.note_arrival(text);
        let message = self.get(text);
        assert_ne!(message.presence, Presence::Gone, "{text} is back");
        assert!(message.due <= now, "{text} is early: {message:?}");

        message.was_received = true;
        message.is_leased = true;
        message.is_contested = true;
    }

    pub(super) fn note_ack(&mut self, text: &str) {
        self.get(text).presence = Presence::Gone;
    }

    /// Notes the purge of all messages, or of the sequence at which one was seen. A replacement in
    /// the same batch may have taken that sequence.
    pub(super) fn note_purge(&mut self, text: Option<&str>) {
        let origin = text.and_then(|text| self.0[text].origin);
        for (own_text, message) in &mut self.0 {
            let is_hit = text.is_none_or(|text| text == own_text)
                || (origin.is_some() && message.origin == origin);
            if is_hit && message.presence != Presence::Gone {
                message.presence = Presence::Optional;
                message.is_contested = true;
            }
        }
    }

    /// Must be called before an order is applied, since leased messages stay where they are.
    pub(super) fn exempt_leased(&mut self) {
        for message in self.0.values_mut().filter(|message| message.is_leased) {
            message.place = Place::Any;
        }
    }

    /// Checks the origin, the key and the due time of each entry, and that none is back or doubled.
    pub(super) fn check_entries(&mut self, entries: &[(String, PeekedEntry)], now: Timestamp) {
        for (text, _) in entries {
            self.note_arrival(text);
        }

        let mut seen = BTreeSet::new();
        for (text, entry) in entries {
            let message = self.get(text);
            message.is_leased = entry.state == EntryState::Leased;
            assert!(seen.insert(text), "{text} is there twice");
            assert_ne!(message.presence, Presence::Gone, "{text} is back");
            assert_eq!(entry.origin, message.origin, "{text}");
            assert_eq!(entry.lane, message.origin.and(Some(message.lane)), "{text}");

            // A delay that has passed can stay until the next tick.
            let is_delayed = message.due > now || entry.state == EntryState::Delayed;
            if is_delayed && !message.was_received {
                assert_eq!(entry.hidden_until(), Some(message.due), "{text}");
            }
        }
    }

    /// Checks that no message is lost.
    pub(super) fn check_complete(&self, texts: &[String], now: Timestamp) {
        for (text, message) in &self.0 {
            let has_expired = message.expires_at.is_some_and(|expiry| expiry <= now);
            let is_required = message.presence == Presence::Required && !has_expired;
            assert!(
                !is_required || texts.contains(text),
                "{text} is lost: {message:?}"
            );
        }
    }

    pub(super) fn check_order(&self, texts: &[String]) {
        let messages = Vec::from_iter(texts.iter().map(|text| &self.0[text]));
        for (index, message) in messages.iter().enumerate() {
            for next in &messages[index + 1..] {
                assert!(
                    message.may_precede(next),
                    "{message:?} precedes {next:?} in {texts:?}"
                );
            }
        }
    }
}
