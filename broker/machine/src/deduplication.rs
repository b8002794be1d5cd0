//! Idempotency records: a request with a known key gets the outcome of the first one.
//!
//! The same rows hold the deduplication ids of single events, and the machine's own [`Marker`]s.
//! A key is unique within its *scope*, which is a topic or a queue.
//!
//! [`Deduplications`] lists the invariants. Uses only `storage` and `group`.

pub(crate) mod keyed;
mod purged_ids;

use millrace_model::base::row;
use millrace_model::log::command::{EventDeduplication, StoredResult};
use millrace_model::log::outcome::Accepted;
use millrace_model::tables::Row;
use millrace_model::{
    DeduplicationKey, EarlyRejection, Fault, KeyScope, Refusal, Tables, Timestamp, limit,
};
use serde::{Deserialize, Serialize};

use crate::group::GroupState;
use crate::storage::keys;
use crate::storage::scan::{after, damaged, each_tagged};

/// The start of the year 10000.
pub(crate) const NEVER: Timestamp = Timestamp(253_402_300_800_000);

/// The row of an idempotency record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RecordRow {
    /// The request's digest. A different request with the same key is refused.
    request: u64,
    expires: Timestamp,
    /// The result of each event of the request.
    #[serde(with = "millrace_model::base::row::list")]
    outcome: Vec<EventResult>,
}

impl RecordRow {
    fn decode(value: &[u8]) -> Result<Self, Fault> {
        row::decode("an idempotency record", value)
    }

    /// Writes the record and its row in the expiry index.
    fn write(&self, tables: &mut dyn Tables, key: &RecordKey) {
        tables.put(key, row::encode(self));
        tables.insert(&expiry_key(self.expires, key), Vec::new());
    }

    fn into_stored(self, key: [u8; 16]) -> StoredResult {
        StoredResult {
            key,
            request: self.request,
            expires: self.expires,
            outcome: self.outcome,
        }
    }
}

/// Consecutive records of one scope.
pub(crate) struct RecordPage {
    pub(crate) records: Vec<StoredResult>,
    pub(crate) is_last: bool,
}

/// The result of one event of a request.
pub(crate) type EventResult = Result<Accepted, Refusal>;

/// The idempotency records of a group. Only the next expiry is held in memory.
///
/// Invariants:
/// - Each record has exactly one row in the expiry index, which has no other rows.
/// - No record expires early, and none expires before `next`.
#[derive(Debug, Default)]
pub(crate) struct Deduplications {
    next: Option<Timestamp>,
}

/// Internal records that are stored as idempotency records, so that they expire and move with their
/// queue or topic.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Marker {
    /// A link's position in its stream or in its buffer, or its count of stored events.
    Link = 0,
    /// A bitmap of the purged entries in a block of sequences.
    Purged = 1,
    /// The lease whose end made an entry a dead letter.
    LastLease = 2,
    /// The number of link streams and import origins.
    Streams = 3,
}

impl Marker {
    /// Builds a marker's key. It sorts before the digests of clients, so a move copies it first.
    pub(crate) fn key(self, number: u64) -> [u8; 16] {
        ((u128::from(self as u8) << 64) | u128::from(number)).to_be_bytes()
    }
}

/// The length of a scoped key: the scope's kind and id, and the key.
const SCOPED_KEY_BYTES: usize = 1 + 4 + 16;

/// The row key of a record: a tag, then the scoped key.
type RecordKey = [u8; 1 + SCOPED_KEY_BYTES];

fn record_key(scope: KeyScope, key: &[u8; 16]) -> RecordKey {
    let (kind, id) = match scope {
        KeyScope::Topic(id) => (0, id.0),
        KeyScope::Queue(id) => (1, id.0),
    };
    let mut bytes = [keys::IDEMPOTENCY; 1 + SCOPED_KEY_BYTES];
    bytes[1] = kind;
    bytes[2..6].copy_from_slice(&id.to_be_bytes());
    bytes[6..].copy_from_slice(key);
    bytes
}

/// Merges the results of a command's events with the events that the service declined before
/// proposing it, in the order of the request.
pub(crate) fn merge_declined(
    accepted: Vec<EventResult>,
    declined: &[(u32, EarlyRejection)],
) -> Vec<EventResult> {
    if declined.is_empty() {
        return accepted;
    }

    let event_count = accepted.len() + declined.len();
    let mut accepted = accepted.into_iter();
    let mut declined = declined.iter().peekable();
    let result_at = |position| match declined.next_if(|(index, _)| *index as usize == position) {
        Some((_, reason)) => Some(Err(Refusal::EarlyRejection(Box::new(reason.clone())))),
        None => accepted.next(),
    };
    (0..event_count).filter_map(result_at).collect()
}

/// Builds the expiry index key of a record: a tag, eight bytes of time, and the scoped key.
fn expiry_key(expires: Timestamp, key: &RecordKey) -> [u8; 9 + SCOPED_KEY_BYTES] {
    let mut bytes = [keys::EXPIRY; 9 + SCOPED_KEY_BYTES];
    bytes[1..9].copy_from_slice(&expires.0.to_be_bytes());
    bytes[9..].copy_from_slice(&key[1..]);
    bytes
}

/// Splits an expiry index key into its time and the record's key.
fn split_expiry(key: &[u8]) -> Option<(Timestamp, RecordKey)> {
    let expires = Timestamp(u64::from_be_bytes(*key.get(1..9)?.first_chunk()?));
    let mut record = [keys::IDEMPOTENCY; 1 + SCOPED_KEY_BYTES];
    let scoped: &[u8; SCOPED_KEY_BYTES] = key.get(9..)?.try_into().ok()?;
    record[1..].copy_from_slice(scoped);
    Some((expires, record))
}

impl Deduplications {
    pub(crate) fn open(tables: &dyn Tables, state: &GroupState) -> Result<Self, Fault> {
        let mut deduplications = Self::default();
        deduplications.find_next(tables, state)?;
        Ok(deduplications)
    }

    /// Returns the earliest time at which a record may expire.
    pub(crate) fn due(&self) -> Option<Timestamp> {
        self.next
    }

    /// Returns the result of an earlier request with this key, unless it has expired. The result
    /// is a refusal if that request was a different one.
    pub(crate) fn lookup(
        tables: &dyn Tables,
        at: Timestamp,
        scope: KeyScope,
        request_key: &DeduplicationKey,
    ) -> Result<Option<Result<Vec<EventResult>, Refusal>>, Fault> {
        let record = read(tables, &record_key(scope, &request_key.key))?;
        let record = record.filter(|record| at < record.expires);
        Ok(record.map(|record| {
            let is_same = record.request == request_key.request;
            is_same.then_some(record.outcome).ok_or(Refusal::KeyReused)
        }))
    }

    /// Reads the record under a key, even if it has expired.
    pub(crate) fn stored(
        tables: &dyn Tables,
        scope: KeyScope,
        key: [u8; 16],
    ) -> Result<Option<StoredResult>, Fault> {
        let record = read(tables, &record_key(scope, &key))?;
        Ok(record.map(|record| record.into_stored(key)))
    }

    /// Whether a scope has no rows.
    pub(crate) fn is_empty(tables: &dyn Tables, scope: KeyScope) -> Result<bool, Fault> {
        let from = record_key(scope, &[0; 16]);
        let until = after(&record_key(scope, &[u8::MAX; 16]));
        Ok(tables.scan(&from, &until, 1)?.is_empty())
    }

    /// Removes a record that [`Deduplications::stored`] returned.
    pub(crate) fn remove(
        &mut self,
        tables: &mut dyn Tables,
        state: &GroupState,
        scope: KeyScope,
        stored: &StoredResult,
    ) -> Result<(), Fault> {
        let key = record_key(scope, &stored.key);
        tables.remove(&key);
        tables.remove(&expiry_key(stored.expires, &key));
        self.find_next(tables, state)
    }

    /// Records a request. A request whose events were all refused is not recorded, so that a retry
    /// runs again.
    pub(crate) fn record(
        &mut self,
        tables: &mut dyn Tables,
        state: &GroupState,
        scope: KeyScope,
        request_key: &EventDeduplication,
        outcome: &[EventResult],
    ) -> Result<(), Fault> {
        if request_key.window_ms == 0 || outcome.iter().all(Result::is_err) {
            return Ok(());
        }

        let key = record_key(scope, &request_key.key.key);
        if let Some(before) = read(tables, &key)? {
            assert!(
                before.expires <= state.time,
                "only an expired record is replaced"
            );
            tables.remove(&expiry_key(before.expires, &key));
            self.find_next(tables, state)?;
        }

        let expires = state.time.plus_ms(request_key.window_ms);
        let record = RecordRow {
            request: request_key.key.request,
            expires,
            outcome: outcome.to_vec(),
        };
        record.write(tables, &key);
        self.next = Some(self.next.map_or(expires, |next| next.min(expires)));
        Ok(())
    }

    /// Reads a bounded page of a scope's records after a key.
    pub(crate) fn page(
        tables: &dyn Tables,
        scope: KeyScope,
        after_key: Option<[u8; 16]>,
    ) -> Result<RecordPage, Fault> {
        let from = match after_key {
            Some(key) => after(&record_key(scope, &key)),
            None => record_key(scope, &[0; 16]).to_vec(),
        };
        let until = after(&record_key(scope, &[u8::MAX; 16]));
        let rows = tables.scan(&from, &until, limit::CARRY_ROWS_MAX)?;
        let mut is_last = rows.len() < limit::CARRY_ROWS_MAX;
        let mut bytes = 0;
        let mut records = Vec::with_capacity(rows.len());
        for (key, value) in &rows {
            bytes += value.len();
            if bytes > limit::CARRY_BYTES_MAX && !records.is_empty() {
                is_last = false;
                break;
            }
            records.push(RecordRow::decode(value)?.into_stored(unscoped_key(key)?));
        }
        Ok(RecordPage { records, is_last })
    }

    /// Estimates the bytes of a scope's records. Their keys are digests, so the first few show how
    /// dense all of them are.
    pub(crate) fn estimate_bytes(tables: &dyn Tables, scope: KeyScope) -> Result<u64, Fault> {
        const SAMPLE_ROWS: usize = 256;

        // Sample the middle of the range, to avoid the markers, whose keys are not digests.
        let start = [0x80; 16];
        let end = record_key(scope, &[0xf0; 16]);
        let rows = tables.scan(&record_key(scope, &start), &end, SAMPLE_ROWS)?;

        // Each record has a second row, for its expiry.
        let row_bytes = rows.iter().map(|(key, value)| 2 * key.len() + value.len());
        let sample_bytes = row_bytes.sum::<usize>() as u128;

        let sample_end = unscoped_key(rows.get(SAMPLE_ROWS - 1).map_or(&end[..], |(key, _)| key))?;
        // The sample's share of all possible keys, in units of 2^-64.
        let share = (u128::from_be_bytes(sample_end) - u128::from_be_bytes(start)) >> 64;
        Ok(u64::try_from((sample_bytes << 64) / share.max(1)).unwrap_or(u64::MAX))
    }

    /// Stores a record, unless it has expired or the existing one expires no earlier.
    pub(crate) fn upsert(
        &mut self,
        tables: &mut dyn Tables,
        state: &GroupState,
        scope: KeyScope,
        stored: &StoredResult,
    ) -> Result<(), Fault> {
        let key = record_key(scope, &stored.key);
        let old_expiry = read(tables, &key)?.map(|record| record.expires);
        if stored.expires <= state.time || old_expiry.is_some_and(|old| old >= stored.expires) {
            return Ok(());
        }
        if let Some(old_expiry) = old_expiry {
            tables.remove(&expiry_key(old_expiry, &key));
        }
        let record = RecordRow {
            request: stored.request,
            expires: stored.expires,
            outcome: stored.outcome.clone(),
        };
        record.write(tables, &key);
        self.find_next(tables, state)
    }

    /// Writes a record that never expires. Its nominal expiry grows with the catalog revision, so
    /// that after a move it replaces a copy from the resource's earlier time in the target group.
    /// Further writes at the same revision do not touch the expiry index.
    pub(crate) fn overwrite(
        &mut self,
        tables: &mut dyn Tables,
        state: &GroupState,
        scope: KeyScope,
        key: [u8; 16],
        outcome: Vec<EventResult>,
    ) -> Result<(), Fault> {
        let row_key = record_key(scope, &key);
        let expires = NEVER.plus_ms(state.revision.0);
        if let Some(before) = read(tables, &row_key)?
            && before.expires >= expires
        {
            tables.put(&row_key, row::encode(&RecordRow { outcome, ..before }));
            return Ok(());
        }
        let stored = StoredResult {
            key,
            request: 0,
            expires,
            outcome,
        };
        self.upsert(tables, state, scope, &stored)
    }

    /// Removes at most `budget` expired records, and returns how many.
    pub(crate) fn expire(
        &mut self,
        tables: &mut dyn Tables,
        state: &mut GroupState,
        budget: usize,
    ) -> Result<usize, Fault> {
        if self.next.is_none_or(|next| state.time < next) || budget == 0 {
            return Ok(0);
        }
        let mut work = 0;
        for (key, _) in scan_expiries(tables, state, budget)? {
            let (expires, record) = split_expiry(&key).ok_or_else(|| damaged("an expiry"))?;
            if state.time < expires {
                break;
            }
            tables.remove(&key);
            tables.remove(&record);
            state.deduplication_from = expires;
            work += 1;
        }
        self.find_next(tables, state)?;
        Ok(work)
    }

    fn find_next(&mut self, tables: &dyn Tables, state: &GroupState) -> Result<(), Fault> {
        self.next = match scan_expiries(tables, state, 1)?.first() {
            Some((key, _)) => {
                let (expires, _) = split_expiry(key).ok_or_else(|| damaged("an expiry"))?;
                Some(expires)
            }
            None => None,
        };
        Ok(())
    }

    /// Checks the records against the expiry index.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        state: &GroupState,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let mut records = 0_u64;
        each_tagged(tables, keys::IDEMPOTENCY, |key, value| {
            records += 1;
            let expires = RecordRow::decode(value)?.expires;
            let key = key
                .try_into()
                .map_err(|_| damaged("an idempotency record"))?;

            let mut report = |text| violations.push(format!("idempotency record {key:?} {text}"));
            if tables.get(&expiry_key(expires, key))?.is_none() {
                report("has no expiry");
            }
            if self.next.is_none_or(|next| expires < next) {
                report("expires before the next scheduled expiry");
            }
            if expires < state.deduplication_from {
                report("expires before the time at which scans of the index start");
            }
            Ok(())
        })?;

        let mut expiries = 0_u64;
        each_tagged(tables, keys::EXPIRY, |_, _| {
            expiries += 1;
            Ok(())
        })?;
        if expiries != records {
            violations.push(format!(
                "{records} idempotency records, {expiries} expiries"
            ));
        }
        Ok(())
    }
}

/// Reads the first rows of the expiry index, skipping the range that earlier ticks have deleted.
fn scan_expiries(tables: &dyn Tables, state: &GroupState, max: usize) -> Result<Vec<Row>, Fault> {
    let time = state.deduplication_from.0.to_be_bytes();
    let from = [&[keys::EXPIRY][..], &time].concat();
    tables.scan(&from, &keys::after_tag(keys::EXPIRY), max)
}

/// Returns the key of a record without its tag and scope.
fn unscoped_key(row_key: &[u8]) -> Result<[u8; 16], Fault> {
    let key = row_key.last_chunk().copied();
    key.ok_or_else(|| damaged("an idempotency record"))
}

fn read(tables: &dyn Tables, key: &[u8]) -> Result<Option<RecordRow>, Fault> {
    let value = tables.get(key)?;
    value.map(|value| RecordRow::decode(&value)).transpose()
}
