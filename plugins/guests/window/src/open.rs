//! [`Open`]: a window in the plugin's state.
//!
//! Events join the latest window of their key. A window that takes no more is *sealed*: it moves to
//! its own id, and waits there for its timer, or for the redrive of a timer that has failed.
//!
//! Its data can exceed the size of a value, so whole chunks have keys of their own. The rest stays
//! with the head, which makes a small window a single value.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_plugin::{Failure, state};
use serde::{Deserialize, Serialize};

use crate::config::Mode;

/// Small, because each event of a batch rewrites the unfinished chunk.
const CHUNK_BYTES: usize = 4096;

/// The most keys that the broker reads in one call.
const READ_KEYS_MAX: usize = 100;

#[derive(Serialize, Deserialize)]
pub(crate) struct Head {
    /// The key of its timer. Those of one key sort in the order in which they were opened.
    pub(crate) id: String,
    /// The mode that opened it, which a deployment may have changed since.
    pub(crate) mode: Mode,
    pub(crate) opened_ms: u64,
    pub(crate) due_ms: u64,
    /// The number of events.
    pub(crate) count: u64,
    /// The attributes of the output.
    pub(crate) attributes: BTreeMap<String, String>,
    pub(crate) has_data: bool,
    chunks: usize,
}

pub(crate) struct Open {
    /// Its key in the state.
    place: String,
    pub(crate) head: Head,
    rest: Vec<u8>,
}

fn damaged() -> Failure {
    let detail = "the state was not written by the plugin window: reset it";
    Failure::reject("foreign_state", detail)
}

impl Open {
    pub(crate) fn new(key: &str, mode: Mode, now_ms: u64) -> Self {
        let earlier = state::get(&format!("sealed-now/{key}")).unwrap_or_default();
        let id = match str::from_utf8(&earlier) {
            Ok("") | Err(_) => format!("{key}/{now_ms:013}"),
            Ok(count) => format!("{key}/{now_ms:013}.{count:0>6}"),
        };
        let head = Head {
            id,
            mode,
            opened_ms: now_ms,
            due_ms: now_ms,
            count: 0,
            attributes: BTreeMap::new(),
            has_data: false,
            chunks: 0,
        };
        let (place, rest) = (format!("open/{key}"), Vec::new());
        Self { place, head, rest }
    }

    /// The window that the events of a key join.
    pub(crate) fn latest(key: &str) -> Result<Option<Self>, Failure> {
        Self::load(format!("open/{key}"))
    }

    /// The window of a timer.
    pub(crate) fn with_id(id: &str) -> Result<Option<Self>, Failure> {
        let (key, _) = id.rsplit_once('/').unwrap_or_default();
        match Self::latest(key)?.filter(|open| open.head.id == id) {
            None => Self::load(format!("sealed/{id}")),
            found => Ok(found),
        }
    }

    /// Makes way for the next window of its key.
    pub(crate) fn seal(mut self, key: &str) -> Result<(), Failure> {
        state::delete(&self.place)?;
        self.place = format!("sealed/{}", self.head.id);
        // Several windows of a key can open in one millisecond, and need different ids.
        let counter = format!("sealed-now/{key}");
        let count = state::add(&counter, 1)?.to_string();
        state::put_for(&counter, count.as_bytes(), Duration::from_millis(1))?;
        self.save()
    }

    fn load(place: String) -> Result<Option<Self>, Failure> {
        let Some(value) = state::get(&place) else {
            return Ok(None);
        };
        let end = value
            .iter()
            .position(|byte| *byte == b'\n')
            .ok_or_else(damaged)?;
        let head = serde_json::from_slice(&value[..end]).map_err(|_| damaged())?;
        let rest = value[end + 1..].to_vec();
        Ok(Some(Self { place, head, rest }))
    }

    pub(crate) fn save(&self) -> Result<(), Failure> {
        let mut value = serde_json::to_vec(&self.head).map_err(|_| damaged())?;
        value.push(b'\n');
        value.extend_from_slice(&self.rest);
        Ok(state::put(&self.place, &value)?)
    }

    fn chunk_key(&self, number: usize) -> String {
        format!("data/{number}/{}", self.head.id)
    }

    pub(crate) fn data_bytes(&self) -> usize {
        self.head.chunks * CHUNK_BYTES + self.rest.len()
    }

    pub(crate) fn append(&mut self, data: &[u8]) -> Result<(), Failure> {
        let all = [&self.rest, data].concat();
        let mut chunks = all.chunks_exact(CHUNK_BYTES);
        for chunk in &mut chunks {
            state::put(&self.chunk_key(self.head.chunks), chunk)?;
            self.head.chunks += 1;
        }
        self.rest = chunks.remainder().to_vec();
        Ok(())
    }

    pub(crate) fn data(&self) -> Result<Vec<u8>, Failure> {
        let keys: Vec<_> = (0..self.head.chunks).map(|it| self.chunk_key(it)).collect();
        let mut data = Vec::with_capacity(self.data_bytes());
        for chunk in keys.chunks(READ_KEYS_MAX).flat_map(state::get_many) {
            data.extend(chunk.ok_or_else(damaged)?);
        }
        data.extend_from_slice(&self.rest);
        Ok(data)
    }

    pub(crate) fn clear_data(&mut self) -> Result<(), Failure> {
        for number in 0..std::mem::take(&mut self.head.chunks) {
            state::delete(&self.chunk_key(number))?;
        }
        self.rest.clear();
        Ok(())
    }

    pub(crate) fn delete(mut self) -> Result<(), Failure> {
        self.clear_data()?;
        Ok(state::delete(&self.place)?)
    }
}
