//! Tests spilling on a real log and real tables, with a crash after each step.

#![allow(clippy::unwrap_used, clippy::panic)]

mod disk;
mod journals;
mod random;
mod scrub;
mod steps;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use millrace_model::{Fault, GroupId, PayloadRef, Tables as _};

use crate::log::{Log, LogEntry, LogOptions};
use crate::spill::{Payloads, SpillOptions, Spiller};
use crate::tables::{GroupTables, TableOptions, TableStore, rows};

pub(crate) const GROUP: GroupId = GroupId(1);

const PER_ENTRY: u32 = 10;
const PAYLOAD_BYTES: u32 = 500;

/// A test node. Each entry holds ten payloads, and one row refers to each payload.
pub(crate) struct Node {
    pub(crate) tables: GroupTables,
    pub(crate) payloads: Payloads,
    store: TableStore,
    pub(crate) log: Arc<Log>,
    pub(crate) next: u64,
}

/// Finds the payload that a test row refers to.
pub(crate) fn references(
    _: &[u8],
    value: &[u8],
    each: &mut dyn FnMut(PayloadRef),
) -> Result<(), Fault> {
    rows::read_payload_key(value).into_iter().for_each(each);
    Ok(())
}

pub(crate) fn location(index: u64, ordinal: u32) -> PayloadRef {
    PayloadRef {
        index,
        offset: ordinal * PAYLOAD_BYTES,
        len: PAYLOAD_BYTES,
    }
}

pub(crate) fn bytes(location: PayloadRef) -> Vec<u8> {
    let seed = location.index * 31 + u64::from(location.offset);
    (0..u64::from(location.len))
        .map(|at| (seed.wrapping_mul(0x9e37_79b9) >> (at % 24)) as u8 ^ at as u8)
        .collect()
}

fn key(location: PayloadRef, copy: u8) -> Vec<u8> {
    [&b"c"[..], &rows::payload_key(location), &[copy]].concat()
}

impl Node {
    pub(crate) fn open(dir: &Path) -> Self {
        let options = LogOptions {
            segment_bytes: 64 << 10,
            cache_bytes: 0,
            ..LogOptions::default()
        };
        let log = Arc::new(Log::open(dir.join("log"), options).unwrap());
        let options = TableOptions {
            reserve_bytes: 0,
            sync_pause: Duration::ZERO,
            flush_age: Duration::from_millis(5),
            sync_age: Duration::from_millis(10),
            ..TableOptions::new(log.clone())
        };
        let store = TableStore::open(dir.join("tables"), options).unwrap();
        let tables = store.group(GROUP).unwrap();
        let payloads = Payloads::new(log.group(GROUP), tables.handle());
        let next = log.group(GROUP).last().map_or(1, |last| last.index + 1);
        let mut node = Self {
            tables,
            payloads,
            store,
            log,
            next,
        };
        node.replay();
        node
    }

    /// Reapplies the entries that the tables lost in a crash.
    fn replay(&mut self) {
        for index in self.tables.applied() + 1..self.next {
            self.apply(index);
        }
        self.next = self.next.max(self.tables.applied() + 1);
    }

    fn apply(&mut self, index: u64) {
        for ordinal in 0..PER_ENTRY {
            self.add(location(index, ordinal), 0);
        }
        self.tables.commit(index);
    }

    /// Appends and applies `entries` entries, with a reference to every payload.
    pub(crate) fn fill(&mut self, entries: u64) {
        for _ in 0..entries {
            let index = self.next;
            let locations: Vec<_> = (0..PER_ENTRY)
                .map(|ordinal| location(index, ordinal))
                .collect();
            let body: Vec<u8> = locations
                .iter()
                .flat_map(|location| bytes(*location))
                .collect();
            let entry = LogEntry {
                term: 1,
                index,
                tag: 0,
                body: Bytes::from(body),
            };
            let (sender, receiver) = mpsc::channel();
            let done = Box::new(move |result| drop(sender.send(result)));
            self.log.group(GROUP).append(vec![entry], done).unwrap();
            receiver.recv().unwrap().unwrap();
            self.apply(index);
            self.next += 1;
        }
    }

    pub(crate) fn add(&mut self, location: PayloadRef, copy: u8) {
        let value = rows::payload_key(location).to_vec();
        self.tables.put(&key(location, copy), value);
        self.tables.retain(location, 1);
    }

    pub(crate) fn drop_one(&mut self, location: PayloadRef, copy: u8) {
        self.tables.remove(&key(location, copy));
        self.tables.release(location, 1);
    }

    /// Commits the batch at the current index, without a new log entry.
    pub(crate) fn commit(&mut self) {
        let index = self.tables.applied();
        self.tables.commit(index);
        self.tables.health().unwrap();
    }

    /// Releases the payloads that `keep` rejects, and makes the result durable.
    pub(crate) fn thin(&mut self, keep: impl Fn(PayloadRef) -> bool) {
        for location in self.live() {
            if !keep(location) {
                self.drop_one(location, 0);
            }
        }
        self.commit();
        self.settle();
    }

    /// Flushes the tables and purges the log, and waits until both are durable.
    pub(crate) fn settle(&mut self) {
        self.tables.flush().unwrap();
        let group = self.log.group(GROUP);
        group.purge(group.last().unwrap()).unwrap();
        let (sender, receiver) = mpsc::channel();
        let done = Box::new(move |result| drop(sender.send(result)));
        group.save_vote(Bytes::from_static(b"v"), done).unwrap();
        receiver.recv().unwrap().unwrap();
    }

    pub(crate) fn settle_if_any(&mut self) {
        if self.log.group(GROUP).last().is_some() {
            self.settle();
        }
    }

    /// Returns the payloads that rows refer to.
    pub(crate) fn live(&self) -> BTreeSet<PayloadRef> {
        let rows = self.tables.scan(b"c", b"d", usize::MAX).unwrap();
        let locations = rows.iter().map(|(_, value)| rows::read_payload_key(value));
        locations.map(Option::unwrap).collect()
    }

    pub(crate) fn spiller(&self) -> Spiller {
        let options = SpillOptions {
            slack_bytes: 128 << 10,
            rest: Duration::ZERO,
            ..SpillOptions::default()
        };
        let groups = vec![self.tables.handle()];
        Spiller::new(self.log.clone(), groups, references, options)
    }

    /// Asserts that every referenced payload reads back intact, and that the audit finds nothing.
    pub(crate) fn check(&mut self) {
        let live: Vec<_> = self.live().into_iter().collect();
        let read = self.payloads.read(&live).unwrap();
        for (location, read) in live.iter().zip(read) {
            assert_eq!(read, bytes(*location), "{location:?}");
        }
        self.tables.health().unwrap();
        let snapshot = self.tables.handle().snapshot(false).unwrap();
        assert_eq!(
            crate::spill::audit::audit(&snapshot, &self.log, references).unwrap(),
            [""; 0]
        );
    }

    pub(crate) fn segments(&self) -> usize {
        self.log.segments().len()
    }
}

/// Copies the directory as a crash would leave it.
pub(crate) fn copy(from: &Path) -> tempfile::TempDir {
    let to = millrace_tests::fast_temp_dir().unwrap();
    copy_all(from, to.path());
    to
}

fn copy_all(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for file in std::fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        let to = to.join(file.file_name());
        if file.file_type().unwrap().is_dir() {
            copy_all(&file.path(), &to);
        } else {
            // Spare segments and compacted files may disappear during the copy.
            let _ = std::fs::copy(file.path(), to);
        }
    }
}

pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let began = std::time::Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(60), "never: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
