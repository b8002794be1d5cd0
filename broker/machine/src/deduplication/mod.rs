//! Deduplication windows: a request with a key that was seen gets the outcome of the first one.

pub(crate) mod keyed;
mod purged_ids;

use millrace_model::base::row;
use millrace_model::log::command::{EventDeduplication, StoredResult};
use millrace_model::log::outcome::Accepted;
use millrace_model::tables::Row;
use millrace_model::{
    Declined, DeduplicationKey, Fault, KeyScope, Refusal, Tables, Timestamp, limit,
};
use serde::{Deserialize, Serialize};

use crate::group::State;
use crate::storage::keys;
use crate::storage::scan::{after, damaged, each_tagged};

/// The start of the year 10000.
pub(crate) const NEVER: Timestamp = Timestamp(253_402_300_800_000);

/// A remembered request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Remembered {
    /// Digest of the request: another one under the same key is refused.
    request: u64,
    /// When the window ends.
    expires: Timestamp,
    /// What was answered, for each event of the request.
    #[serde(with = "millrace_model::base::row::list")]
    outcome: Vec<EventResult>,
}

/// The result of one event of a request.
pub(crate) type EventResult = Result<Accepted, Refusal>;

/// Remembered requests. They are rows; what is here tells a tick when to look at them.
///
/// Invariants:
/// - Every remembered request has exactly one row of its expiry, and no other such rows exist.
/// - No request is forgotten before its window ends; `next` is no later than the first end.
#[derive(Debug, Default)]
pub(crate) struct Deduplications {
    next: Option<Timestamp>,
}

/// Records of the machine that are stored among the keys of a queue, to expire and move with them.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Marker {
    /// The mark of a link's stream, the progress in its buffer, or its count of stored events.
    Link = 0,
    /// Which entries of a block of sequences a purge has dropped.
    Purged = 1,
    /// The lease whose end made an entry a dead letter.
    LastLease = 2,
    /// The number of link streams and import origins.
    Streams = 3,
}

impl Marker {
    /// The key of a record. It sorts before the digests of clients, so a move hands it over first.
    pub(crate) fn key(self, number: u64) -> [u8; 16] {
        ((u128::from(self as u8) << 64) | u128::from(number)).to_be_bytes()
    }
}

/// Bytes of a scope with a key: kind, number, key.
const SCOPED: usize = 1 + 4 + 16;

/// The key of what is remembered.
fn remembered_at(scope: KeyScope, key: &[u8; 16]) -> [u8; 1 + SCOPED] {
    let (kind, id) = match scope {
        KeyScope::Topic(id) => (0, id.0),
        KeyScope::Queue(id) => (1, id.0),
    };
    let mut bytes = [keys::REMEMBERED; 1 + SCOPED];
    bytes[1] = kind;
    bytes[2..6].copy_from_slice(&id.to_be_bytes());
    bytes[6..].copy_from_slice(key);
    bytes
}

/// One result for each event of a request: merges the results of the command's events with the
/// events that were declined before it was proposed.
pub(crate) fn whole(accepted: Vec<EventResult>, declined: &[(u32, Declined)]) -> Vec<EventResult> {
    if declined.is_empty() {
        return accepted;
    }
    let all = accepted.len() + declined.len();
    let (mut accepted, mut declined) = (accepted.into_iter(), declined.iter().peekable());
    let result = |at| match declined.next_if(|(place, _)| *place as usize == at) {
        Some((_, why)) => Some(Err(Refusal::Declined(Box::new(why.clone())))),
        None => accepted.next(),
    };
    (0..all).filter_map(result).collect()
}

/// The key of the expiry of what is remembered under `key`.
fn expiry(expires: Timestamp, key: &[u8; 1 + SCOPED]) -> [u8; 9 + SCOPED] {
    let mut bytes = [keys::EXPIRY; 9 + SCOPED];
    bytes[1..9].copy_from_slice(&expires.0.to_be_bytes());
    bytes[9..].copy_from_slice(&key[1..]);
    bytes
}

/// The time of an expiry, and the key of what is remembered.
fn split_expiry(key: &[u8]) -> Option<(Timestamp, [u8; 1 + SCOPED])> {
    let expires = Timestamp(u64::from_be_bytes(*key.get(1..9)?.first_chunk()?));
    let mut remembered = [keys::REMEMBERED; 1 + SCOPED];
    let scoped: &[u8; SCOPED] = key.get(9..)?.try_into().ok()?;
    remembered[1..].copy_from_slice(scoped);
    Some((expires, remembered))
}

impl Deduplications {
    pub(crate) fn open(tables: &dyn Tables, state: &State) -> Result<Self, Fault> {
        let mut windows = Self::default();
        windows.find_next(tables, state)?;
        Ok(windows)
    }

    /// When a window may end.
    pub(crate) fn due(&self) -> Option<Timestamp> {
        self.next
    }

    /// The result of an earlier request with this key, if its window has not ended.
    pub(crate) fn recall(
        tables: &dyn Tables,
        at: Timestamp,
        scope: KeyScope,
        asked: &DeduplicationKey,
    ) -> Result<Option<Result<Vec<EventResult>, Refusal>>, Fault> {
        let remembered = read(tables, &remembered_at(scope, &asked.key))?;
        let remembered = remembered.filter(|remembered| at < remembered.expires);
        Ok(remembered.map(|remembered| {
            let is_same = remembered.request == asked.request;
            is_same
                .then_some(remembered.outcome)
                .ok_or(Refusal::KeyReused)
        }))
    }

    /// The row under a key, even if its window has ended.
    pub(crate) fn stored(
        tables: &dyn Tables,
        scope: KeyScope,
        key: [u8; 16],
    ) -> Result<Option<StoredResult>, Fault> {
        let remembered = read(tables, &remembered_at(scope, &key))?;
        Ok(remembered.map(|remembered| StoredResult {
            key,
            request: remembered.request,
            expires: remembered.expires,
            outcome: remembered.outcome,
        }))
    }

    /// Whether a scope has no rows.
    pub(crate) fn is_empty(tables: &dyn Tables, scope: KeyScope) -> Result<bool, Fault> {
        let from = remembered_at(scope, &[0; 16]);
        let until = after(&remembered_at(scope, &[u8::MAX; 16]));
        Ok(tables.scan(&from, &until, 1)?.is_empty())
    }

    /// Removes a row that [`Deduplications::stored`] returned.
    pub(crate) fn forget(
        &mut self,
        tables: &mut dyn Tables,
        state: &State,
        scope: KeyScope,
        kept: &StoredResult,
    ) -> Result<(), Fault> {
        let key = remembered_at(scope, &kept.key);
        tables.remove(&key);
        tables.remove(&expiry(kept.expires, &key));
        self.find_next(tables, state)
    }

    /// Remembers a request, unless nothing of it was accepted: then a retry must be tried anew.
    pub(crate) fn remember(
        &mut self,
        tables: &mut dyn Tables,
        state: &State,
        scope: KeyScope,
        asked: &EventDeduplication,
        outcome: &[EventResult],
    ) -> Result<(), Fault> {
        if asked.window_ms == 0 || outcome.iter().all(Result::is_err) {
            return Ok(());
        }
        let key = remembered_at(scope, &asked.key.key);
        if let Some(before) = read(tables, &key)? {
            assert!(
                before.expires <= state.at,
                "a window that holds is recalled, not replaced"
            );
            tables.remove(&expiry(before.expires, &key));
            self.find_next(tables, state)?;
        }
        let expires = state.at.plus_ms(asked.window_ms);
        let remembered = Remembered {
            request: asked.key.request,
            expires,
            outcome: outcome.to_vec(),
        };
        tables.put(&key, row::encode(&remembered));
        tables.insert(&expiry(expires, &key), Vec::new());
        self.next = Some(self.next.map_or(expires, |next| next.min(expires)));
        Ok(())
    }

    /// Remembered requests of a scope behind a key, and whether they are the last; bounded.
    pub(crate) fn portion(
        tables: &dyn Tables,
        scope: KeyScope,
        after: Option<[u8; 16]>,
    ) -> Result<(Vec<StoredResult>, bool), Fault> {
        let bound = |key: [u8; 16]| [&remembered_at(scope, &key)[..], &[0]].concat();
        let from = after.map_or_else(|| bound([0; 16])[..1 + SCOPED].to_vec(), bound);
        let rows = tables.scan(&from, &bound([u8::MAX; 16]), limit::CARRY_ROWS_MAX)?;
        let mut bytes = 0;
        let mut kept = Vec::with_capacity(rows.len());
        for (key, value) in &rows {
            bytes += value.len();
            if bytes > limit::CARRY_BYTES_MAX && !kept.is_empty() {
                return Ok((kept, false));
            }
            let remembered: Remembered = row::decode("an idempotency record", value)?;
            let key = key.last_chunk();
            kept.push(StoredResult {
                key: *key.ok_or_else(|| damaged("an idempotency record"))?,
                request: remembered.request,
                expires: remembered.expires,
                outcome: remembered.outcome,
            });
        }
        Ok((kept, rows.len() < limit::CARRY_ROWS_MAX))
    }

    /// About how many bytes the records of a scope take. Their keys are digests, so the first few
    /// show how dense all of them are.
    pub(crate) fn estimate_bytes(tables: &dyn Tables, scope: KeyScope) -> Result<u64, Fault> {
        const SAMPLE_ROWS: usize = 256;
        let size = |rows: &[Row]| -> u128 {
            // Each record has a second row, for its expiry.
            let sizes = rows.iter().map(|(key, value)| 2 * key.len() + value.len());
            sizes.sum::<usize>() as u128
        };
        // The middle of the range has none of the markers, whose keys are no digests.
        let (start, end) = ([0x80; 16], remembered_at(scope, &[0xf0; 16]));
        let rows = tables.scan(&remembered_at(scope, &start), &end, SAMPLE_ROWS)?;
        let reached = rows.get(SAMPLE_ROWS - 1).map_or(&end[..], |(key, _)| key);
        let reached = reached
            .last_chunk()
            .ok_or_else(|| damaged("an idempotency record"))?;
        let covered = (u128::from_be_bytes(*reached) - u128::from_be_bytes(start)) >> 64;
        Ok(u64::try_from((size(&rows) << 64) / covered.max(1)).unwrap_or(u64::MAX))
    }

    /// Remembers a request that another group accepted, unless its window has ended or this group
    /// knows a later one.
    pub(crate) fn keep(
        &mut self,
        tables: &mut dyn Tables,
        state: &State,
        scope: KeyScope,
        kept: &StoredResult,
    ) -> Result<(), Fault> {
        let key = remembered_at(scope, &kept.key);
        let before = read(tables, &key)?.map(|before| before.expires);
        if kept.expires <= state.at || before.is_some_and(|before| before >= kept.expires) {
            return Ok(());
        }
        if let Some(before) = before {
            tables.remove(&expiry(before, &key));
        }
        let remembered = Remembered {
            request: kept.request,
            expires: kept.expires,
            outcome: kept.outcome.clone(),
        };
        tables.put(&key, row::encode(&remembered));
        tables.insert(&expiry(kept.expires, &key), Vec::new());
        self.find_next(tables, state)
    }

    /// Writes a record that never expires. Its expiry grows with the revision, so that a move
    /// replaces the row of an earlier stay, and other writes leave the index of expiries alone.
    pub(crate) fn overwrite(
        &mut self,
        tables: &mut dyn Tables,
        state: &State,
        (scope, key): (KeyScope, [u8; 16]),
        outcome: Vec<EventResult>,
    ) -> Result<(), Fault> {
        let (place, request, expires) = (
            remembered_at(scope, &key),
            0,
            NEVER.plus_ms(state.revision.0),
        );
        match read(tables, &place)?.filter(|it| it.expires >= expires) {
            Some(before) => {
                tables.put(&place, row::encode(&Remembered { outcome, ..before }));
                Ok(())
            }
            None => self.keep(
                tables,
                state,
                scope,
                &StoredResult {
                    key,
                    request,
                    expires,
                    outcome,
                },
            ),
        }
    }

    /// Forgets requests whose windows have ended, at most `budget` of them.
    pub(crate) fn expire(
        &mut self,
        tables: &mut dyn Tables,
        state: &mut State,
        budget: usize,
    ) -> Result<usize, Fault> {
        if self.next.is_none_or(|next| state.at < next) || budget == 0 {
            return Ok(0);
        }
        let (from, until) = (first_expiry(state), keys::all(keys::EXPIRY).1);
        let mut work = 0;
        for (key, _) in tables.scan(&from, &until, budget)? {
            let (expires, remembered) = split_expiry(&key).ok_or_else(|| damaged("an expiry"))?;
            if state.at < expires {
                break;
            }
            tables.remove(&key);
            tables.remove(&remembered);
            state.deduplication_from = expires;
            work += 1;
        }
        self.find_next(tables, state)?;
        Ok(work)
    }

    fn find_next(&mut self, tables: &dyn Tables, state: &State) -> Result<(), Fault> {
        let (from, until) = (first_expiry(state), keys::all(keys::EXPIRY).1);
        let first = tables.scan(&from, &until, 1)?;
        self.next = match first.first() {
            Some((key, _)) => {
                let (expires, _) = split_expiry(key).ok_or_else(|| damaged("an expiry"))?;
                Some(expires)
            }
            None => None,
        };
        Ok(())
    }

    /// What does not hold of the rows.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        state: &State,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let mut remembered = 0_u64;
        let mut found = |text: String| violations.push(text);
        each_tagged(tables, keys::REMEMBERED, |key, value| {
            remembered += 1;
            let window: Remembered = row::decode("an idempotency record", value)?;
            let key = key
                .try_into()
                .map_err(|_| damaged("an idempotency record"))?;
            if tables.get(&expiry(window.expires, key))?.is_none() {
                found(format!("idempotency record {key:?} has no expiry"));
            }
            if self.next.is_none_or(|next| window.expires < next) {
                found(format!(
                    "a window ends before {:?}, the first end",
                    self.next
                ));
            }
            if window.expires < state.deduplication_from {
                found(format!(
                    "a window ends before the cursor {}",
                    state.deduplication_from
                ));
            }
            Ok(())
        })?;
        let mut expiries = 0_u64;
        each_tagged(tables, keys::EXPIRY, |_, _| {
            expiries += 1;
            Ok(())
        })?;
        if expiries != remembered {
            violations.push(format!(
                "{remembered} idempotency records, {expiries} expiries"
            ));
        }
        Ok(())
    }
}

fn first_expiry(state: &State) -> Vec<u8> {
    [
        &[keys::EXPIRY][..],
        &state.deduplication_from.0.to_be_bytes(),
    ]
    .concat()
}

fn read(tables: &dyn Tables, key: &[u8]) -> Result<Option<Remembered>, Fault> {
    let value = tables.get(key)?;
    value
        .map(|value| row::decode("an idempotency record", &value))
        .transpose()
}
