//! The binary form of a [`RedoTask`]: its fields of format 2, followed by the consumed events if
//! its mode counts them.

use std::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::RedoTask;

/// The fields of format 2.
struct Fields<T>(T);

impl Serialize for Fields<&RedoTask> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        RedoTask::serialize(self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for Fields<RedoTask> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        RedoTask::deserialize(deserializer).map(Self)
    }
}

impl Serialize for RedoTask {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.mode.counts_consumed() {
            (Fields(self), self.found.consumed).serialize(serializer)
        } else {
            (Fields(self),).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for RedoTask {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(2, Parts)
    }
}

struct Parts;

impl<'de> Visitor<'de> for Parts {
    type Value = RedoTask;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a redo")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<RedoTask, A::Error> {
        let missing = |at| Error::invalid_length(at, &Self);
        let Fields::<RedoTask>(mut task) = parts.next_element()?.ok_or_else(|| missing(0))?;
        if task.mode.counts_consumed() {
            task.found.consumed = parts.next_element()?.ok_or_else(|| missing(1))?;
        }
        Ok(task)
    }
}
