//! Tests the tables on a real disk.

#![allow(clippy::unwrap_used, clippy::panic)]

mod behaviour;
mod damage;
mod faults;
mod install;
mod pages;
mod property;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use millrace_model::{GroupId, PayloadRef, Tables};

use crate::log::SegmentId;
use crate::refs::Segments;
use crate::tables::{GroupTables, TableOptions, TableStore};

pub(super) const GROUP: GroupId = GroupId(1);

/// A fake log with a hundred entries per segment. It records each group's last report.
#[derive(Default)]
pub(super) struct FakeLog {
    reported: Mutex<BTreeMap<GroupId, (u64, BTreeSet<SegmentId>)>>,
}

impl FakeLog {
    pub(super) fn reported(&self, group: GroupId) -> (u64, Vec<u64>) {
        let reported = self.reported.lock().unwrap();
        let (applied, live) = reported.get(&group).cloned().unwrap_or_default();
        (applied, live.iter().map(|segment| segment.0).collect())
    }
}

impl Segments for FakeLog {
    fn segment_of(&self, _: GroupId, index: u64) -> Option<SegmentId> {
        (index < 1_000_000).then_some(SegmentId(index / 100))
    }

    fn flushed(&self, group: GroupId, applied: u64, live: &BTreeSet<SegmentId>) {
        self.reported
            .lock()
            .unwrap()
            .insert(group, (applied, live.clone()));
    }
}

/// Returns options under which the tables flush only on request.
pub(super) fn lazy() -> TableOptions {
    let hour = Duration::from_secs(3_600);
    TableOptions {
        flush_age: hour,
        sync_age: hour,
        sync_pause: Duration::ZERO,
        reserve_bytes: 0,
        ..TableOptions::new(Arc::new(FakeLog::default()))
    }
}

pub(super) fn open(dir: &Path, options: TableOptions) -> (TableStore, GroupTables) {
    let store = TableStore::open(dir.join("tables"), options).unwrap();
    let group = store.group(GROUP).unwrap();
    (store, group)
}

/// Opens [`lazy`] tables in a new directory.
pub(super) fn new_tables() -> (tempfile::TempDir, TableStore, GroupTables) {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (store, tables) = open(dir.path(), lazy());
    (dir, store, tables)
}

pub(super) fn commit_and_flush(tables: &mut GroupTables, index: u64) {
    tables.commit(index);
    tables.flush().unwrap();
}

pub(super) fn location(index: u64) -> PayloadRef {
    PayloadRef {
        index,
        offset: 0,
        len: 10,
    }
}

/// Returns all rows of the state machine.
pub(super) fn all(tables: &GroupTables) -> Vec<(Vec<u8>, Vec<u8>)> {
    tables.scan(&[], &[0xff; 8], usize::MAX).unwrap()
}
