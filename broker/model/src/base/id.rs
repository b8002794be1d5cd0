//! Numeric ids inside the broker. They are never reused.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::base::digest;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl From<$inner> for $name {
            fn from(number: $inner) -> Self {
                Self(number)
            }
        }

        impl From<$name> for $inner {
            fn from(id: $name) -> Self {
                id.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// One Raft group. Group 0 holds the catalog; data groups hold queues and events.
    GroupId(u32)
}
number! {
    /// A topic; a topic that is deleted and created again has another id.
    TopicId(u32)
}
number! {
    /// A queue; a queue that is deleted and created again has another id.
    QueueId(u32)
}
number! {
    /// A subscription; one that is deleted and created again has another id.
    SubscriptionId(u32)
}
number! {
    /// A key of a user: the catalog revision that created it.
    KeyId(u64)
}
number! {
    /// Counts the changes of the catalog. A plan records the revision that it is based on.
    Revision(u64)
}

number! {
    /// The entries of a queue that belong together: those with one `partitionkey`, or with one
    /// priority. Two keys with the same digest share a lane, which only makes them wait for each
    /// other.
    Lane(u64)
}

impl Lane {
    /// The lane of a partition key: the first bytes of its BLAKE3 digest.
    #[must_use]
    pub fn of(key: &str) -> Self {
        let digest = digest::of(key.as_bytes()).0;
        Self(u64::from_be_bytes(std::array::from_fn(|at| digest[at])))
    }
}

impl GroupId {
    /// The group that holds the catalog: topics, subscriptions, queues' definitions and placement,
    /// plugins.
    pub const CATALOG: Self = Self(0);
    /// The first data group.
    pub const DATA: Self = Self(1);
}

/// The location of a stored event: `offset` bytes into the body of the group's log entry `index`.
/// It is the same on every node, since the bodies are. Where the entry is on disk differs by node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PayloadRef {
    /// Index of the log entry.
    pub index: u64,
    /// Bytes from the start of the entry's body.
    pub offset: u32,
    /// Length in bytes.
    pub len: u32,
}

/// The scope in which an `Idempotency-Key` is unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyScope {
    /// Events published to a topic.
    Topic(TopicId),
    /// Events sent to a queue.
    Queue(QueueId),
}

/// The digests of an `Idempotency-Key` and of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DeduplicationKey {
    /// First half of the BLAKE3 digest of the key.
    pub key: [u8; 16],
    /// First bytes of the BLAKE3 digest of the request: the same key with another request is
    /// refused.
    pub request: u64,
}
