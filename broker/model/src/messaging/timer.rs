//! Timers of stateful plugins.
//!
//! A timer fires after all events that were accepted before its due time, and before all others.
//! Timers fire in the order of due time and key. They are stored like a second state, in which
//! `expires_at` is the due time.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::digest::{Digest, Digester};
use crate::base::name::Name;
use crate::event::message::{IGNORED_ID, SEQUENCE, SQS_ID, TEXTS};
use crate::event::{Attribute, Data, Event, is_attribute_char};
use crate::messaging::state::{Entry, Size, StateSelection, Value, Write};
use crate::time::Timestamp;
use crate::{Account, depth, limit};

/// The `type` of the event with which a timer fires.
pub const EVENT_TYPE: &str = "millrace.timer";

/// The interface that a plugin with timers imports, without its patch version.
pub const IMPORT: &str = "millrace:plugin/timers@0.1.";

/// The attribute in which a stored or parked timer lists the versions that have set it. Its outputs
/// do not have it.
pub const VERSIONS: &str = "millraceversions";

/// A timer is overdue when it has not fired this long after its due time.
pub const OVERDUE_MS: u64 = 1_000;

/// Overdue timers are counted up to this number.
pub const OVERDUE_COUNT_MAX: usize = 10_000;

/// Extensions that identify or schedule one message, so that a timer must not inherit them.
const NOT_INHERITED: [&str; 8] = [
    "deduplicationid",
    "deliverat",
    "expirytime",
    IGNORED_ID,
    SEQUENCE,
    SQS_ID,
    TEXTS,
    VERSIONS,
];

/// The extension attributes of a timer's event.
pub type Attributes = BTreeMap<String, Attribute>;

/// A pending timer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timer {
    /// Its due time and key.
    pub id: TimerId,
    /// The attributes as JSON, a line feed, and the data.
    body: Bytes,
}

/// The position of a timer in the order of firing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TimerId {
    /// When it fires.
    pub due: Timestamp,
    /// The plugin's name for it.
    pub key: String,
}

/// A selection of a subscription's timers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimerSelection {
    /// Timers in the order of their keys.
    ByKey(StateSelection),
    /// Timers in the order of firing.
    Due {
        /// The latest due time.
        until: Timestamp,
        /// The maximum number of timers. Fewer are returned if they are large.
        limit: u32,
    },
    /// The next timer, and the number of those that are overdue at this time.
    Summary(Timestamp),
}

/// The selected timers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerPage {
    /// The size of all timers of the subscription.
    pub size: Size,
    /// The timers, in the form of [`Timer::from_entry`].
    pub entries: Vec<Entry>,
    /// For [`TimerSelection::Due`]: whether more timers may be due.
    pub is_cut: bool,
    /// For [`TimerSelection::Summary`]: the overdue timers, up to [`OVERDUE_COUNT_MAX`].
    pub overdue: u64,
}

impl TimerPage {
    /// The due time of the first timer.
    #[must_use]
    pub fn first_due(&self) -> Option<Timestamp> {
        self.entries.first()?.1.expires_at
    }
}

/// Whether `key` can name a timer. It becomes the `subject` of an event.
#[must_use]
pub fn is_key(key: &str) -> bool {
    (1..=limit::STATE_KEY_BYTES_MAX).contains(&key.len()) && key.chars().all(is_attribute_char)
}

/// The attributes of the timers that a plugin sets while it handles `event`.
#[must_use]
pub fn inherited(event: &Event) -> Attributes {
    let extensions = event.extensions.iter();
    let inherited = extensions.filter(|(name, _)| !NOT_INHERITED.contains(&name.as_str()));
    inherited.cloned().collect()
}

/// The numbers in the attribute [`VERSIONS`] of a timer's event.
#[must_use]
pub fn versions(event: &Event) -> Vec<u64> {
    let listed = event.attribute(VERSIONS).unwrap_or_default();
    listed
        .split(',')
        .filter_map(|number| number.parse().ok())
        .collect()
}

/// A timer's event without [`VERSIONS`], if it has that attribute.
#[must_use]
pub fn unnumbered(event: &Event) -> Option<Event> {
    event.extension(VERSIONS)?;
    let mut copy = event.clone();
    copy.extensions.retain(|(name, _)| name != VERSIONS);
    copy.text = None;
    Some(copy)
}

/// Whether `event` has the type and source of this subscription's timers.
#[must_use]
pub fn is_event_of(event: &Event, topic: &Name, subscription: &Name) -> bool {
    event.kind == EVENT_TYPE && event.source == source(topic, subscription)
}

fn source(topic: &Name, subscription: &Name) -> String {
    let (_, topic) = Account::split(topic.as_str());
    format!("/topics/{topic}/subscriptions/{subscription}")
}

impl Timer {
    /// A timer whose event has these extension attributes and this data.
    #[must_use]
    pub fn new(id: TimerId, attributes: &Attributes, data: &[u8]) -> Self {
        let mut body = serde_json::to_vec(attributes).expect("the names are strings");
        body.push(b'\n');
        body.extend_from_slice(data);
        let body = body.into();
        Self { id, body }
    }

    /// Reads a stored timer.
    #[must_use]
    pub fn from_entry((key, value): Entry) -> Self {
        let due = value.expires_at.unwrap_or_default();
        Self {
            id: TimerId { due, key },
            body: value.bytes,
        }
    }

    /// The change that stores the timer.
    #[must_use]
    pub fn into_write(self) -> Write {
        let value = Value {
            bytes: self.body,
            expires_at: Some(self.id.due),
        };
        Write {
            key: self.id.key,
            value: Some(value),
        }
    }

    /// The timer with these numbers in [`VERSIONS`], or without that attribute if there are none.
    #[must_use]
    pub fn set_by(self, versions: &[u64]) -> Self {
        let (mut attributes, data) = self.parts();
        let listed = Vec::from_iter(versions.iter().map(u64::to_string)).join(",");
        match versions {
            [] => attributes.remove(VERSIONS),
            _ => attributes.insert(VERSIONS.to_owned(), Attribute::Text(listed)),
        };
        Self::new(self.id, &attributes, &data)
    }

    /// Its attributes and its data.
    #[must_use]
    pub fn parts(&self) -> (Attributes, Bytes) {
        let end = self.body.iter().position(|byte| *byte == b'\n');
        let attributes = serde_json::from_slice(&self.body[..end.unwrap_or(0)]);
        let data = self.body.slice(end.map_or(0, |end| end + 1)..);
        (attributes.unwrap_or_default(), data)
    }

    /// The event with which it fires. Its id is the same in every attempt, and in a backtest.
    #[must_use]
    pub fn event(&self, topic: &Name, subscription: &Name) -> Event {
        let TimerId { due, key } = &self.id;
        let (source, (attributes, data)) = (source(topic, subscription), self.parts());
        let mut digester = Digester::default();
        digester.row(source.as_bytes(), key.as_bytes());
        digester.row(&due.0.to_be_bytes(), b"");
        let Digest(digest) = digester.finish();
        let id = u128::from_be_bytes(std::array::from_fn(|at| digest[at]));
        Event {
            id: format!("{id:032x}"),
            source,
            kind: EVENT_TYPE.to_owned(),
            subject: Some(key.clone()),
            time: Some(due.to_string()),
            extensions: attributes.into_iter().collect(),
            data: typed(data),
            ..Event::default()
        }
    }
}

fn typed(data: Bytes) -> Data {
    let parses = |text| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    if data.is_empty() {
        Data::None
    } else if !depth::is_deeper(&data, limit::DATA_LEVELS_MAX)
        && str::from_utf8(&data).is_ok_and(parses)
    {
        Data::Json(data)
    } else {
        Data::Binary(data)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn fired(key: &str, due: u64, subscription: &str, data: &[u8]) -> Event {
        let cause = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "t",
            "partitionkey": "a", "priority": 3, "deduplicationid": "x",
            "expirytime": "2026-01-01T00:00:00Z"});
        let cause = Event::from_json(cause.to_string().into()).expect("an event");
        let (key, due) = (key.to_owned(), Timestamp(due));
        let timer = Timer::new(TimerId { due, key }, &inherited(&cause), data);
        let Write { key, value } = timer.into_write();
        let stored = Timer::from_entry((key, value.expect("it is set")));
        let [topic, name] = ["t", subscription].map(|it| Name::new(it).expect("a name"));
        let event = stored.event(&topic, &name);
        assert!(is_event_of(&event, &topic, &name));
        Event::from_json(event.stored()).expect("a valid event")
    }

    #[test]
    fn an_event_inherits_extensions_except_those_of_a_single_message() {
        let event = fired("k", 1_500, "s", b"[1,\n2]");
        let expected = json!({"specversion": "1.0", "id": event.id, "type": "millrace.timer",
            "source": "/topics/t/subscriptions/s", "subject": "k", "partitionkey": "a",
            "priority": 3, "time": "1970-01-01T00:00:01.500Z", "data": [1, 2]});
        let stored: serde_json::Value = serde_json::from_slice(&event.stored()).expect("JSON");
        assert_eq!(stored, expected);
        assert_eq!(fired("k", 1, "s", b"\xff\n").data.bytes(), &b"\xff\n"[..]);
    }

    #[test]
    fn an_id_depends_on_subscription_key_and_due_time() {
        let id = |key, due, subscription| fired(key, due, subscription, b"").id;
        assert_eq!(id("k", 1, "s"), fired("k", 1, "s", b"1").id);
        for other in [id("j", 1, "s"), id("k", 2, "s"), id("k", 1, "r")] {
            assert_ne!(id("k", 1, "s"), other);
        }
    }
}
