//! The state of subscriptions whose plugins remember: values by key.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::id::Revision;
use crate::time::Timestamp;

/// A value that a plugin remembers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// The value.
    pub bytes: Bytes,
    /// The value is absent for events that are accepted at this time or later.
    pub expires_at: Option<Timestamp>,
}

impl Value {
    /// Whether an event that was accepted at a time finds the value.
    #[must_use]
    pub fn is_there(&self, at: Timestamp) -> bool {
        self.expires_at.is_none_or(|expires_at| at < expires_at)
    }
}

/// What a change leaves under a key: a value, or nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// The key.
    pub key: String,
    /// The value from now on.
    pub value: Option<Value>,
}

/// A key with its value.
pub type Entry = (String, Value);

/// How much a subscription remembers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The number under which the group keeps it; 0 when there is nothing.
    pub space: u32,
    /// How many keys.
    pub keys: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
}

/// The state that the next plugin makes of the present one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    /// The revision of the catalog that began it.
    pub revision: Revision,
    /// When the next event was accepted. Values that are kept for a time are kept from then on.
    pub at: Timestamp,
    /// How much the new state has so far.
    pub size: Size,
    /// The last key of the present state that was handed over.
    pub upto: Option<String>,
    /// Whether all keys were handed over.
    pub is_done: bool,
}

/// Which part of a state is wanted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateSelection {
    /// The values of these keys.
    Keys(Vec<String>),
    /// Keys that begin so, in order.
    Prefix {
        /// The beginning; all keys have the empty one.
        prefix: String,
        /// Only keys behind this one.
        after: Option<String>,
        /// Most keys. There are fewer when their values are large.
        limit: u32,
    },
}

/// Why a change is not taken. The order is part of the contract with plugins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The key is empty or too long.
    BadKey,
    /// The value is too large, or the event changes too much.
    TooLarge,
    /// There are as many keys, or bytes, as there may be.
    Full,
}
