//! Plugin state: the key-value data of subscriptions with stateful plugins.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::id::Revision;
use crate::time::Timestamp;

/// A value in a plugin's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// The value.
    pub bytes: Bytes,
    /// The value is absent for events that are accepted at this time or later.
    pub expires_at: Option<Timestamp>,
}

impl Value {
    /// Whether the value is visible to an event accepted at `at`.
    #[must_use]
    pub fn is_live_at(&self, at: Timestamp) -> bool {
        self.expires_at.is_none_or(|expires_at| at < expires_at)
    }
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The key.
    pub key: String,
    /// The new value; `None` deletes the key.
    pub value: Option<Value>,
}

/// The changes that a plugin makes for one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Writes {
    /// Changes of its state.
    pub values: Vec<Write>,
    /// Changes of its timers, in the form of [`super::timer::Timer::into_write`].
    pub timers: Vec<Write>,
}

impl Writes {
    /// The changes of both kinds.
    pub fn iter(&self) -> impl Iterator<Item = &Write> {
        self.values.iter().chain(&self.timers)
    }

    /// Appends later changes.
    pub fn extend(&mut self, later: Self) {
        self.values.extend(later.values);
        self.timers.extend(later.timers);
    }
}

/// A key with its value.
pub type Entry = (String, Value);

/// The size of a subscription's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The id under which the group stores it; 0 if there is no state.
    #[serde(rename = "space")]
    pub state_id: u32,
    /// The number of keys.
    pub keys: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
}

/// The state that the next plugin builds from the current one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// The revision of the catalog that began it.
    pub revision: Revision,
    /// When the next event was accepted. Times to live count from then.
    pub at: Timestamp,
    /// The size of the new state so far.
    pub size: Size,
    /// The last key of the present state that was handed over.
    pub upto: Option<String>,
    /// Whether all keys were handed over.
    pub is_done: bool,
}

/// The place of a request in an import, whose items become visible together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PluginStateImport)]
pub struct ImportPart {
    /// Any number that identifies the import. A new import replaces an unfinished one.
    #[schema(minimum = 0)]
    pub id: u64,
    /// The number of this part, from 0. Repeating a part changes nothing.
    #[schema(minimum = 0)]
    pub part: u32,
    /// Whether this part completes the import.
    #[serde(default)]
    #[schema(required = false)]
    pub last: bool,
}

/// A selection of keys in a state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateSelection {
    /// The values of these keys.
    Keys(Vec<String>),
    /// The keys with a prefix, in order.
    Prefix {
        /// The prefix; an empty one matches all keys.
        prefix: String,
        /// Only keys after this one.
        after: Option<String>,
        /// The maximum number of keys. Fewer are returned if their values are large.
        limit: u32,
    },
}

/// Why a write is refused. The order is part of the contract with plugins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateWriteError {
    /// The key is empty or too long.
    BadKey,
    /// The value is too large, or the event changes too much.
    TooLarge,
    /// The limit of keys or bytes is reached.
    Full,
}
