//! Snapshots that begin and end around the installation of another one.

use crate::clock::Instant;
use crate::tables::cell::Cell;
use crate::tables::rows::{self, Part};
use crate::tables::{Staging, TableHandle};

use super::*;

type Row = (Vec<u8>, Vec<u8>);

fn row(key: &[u8]) -> Row {
    (key.to_vec(), vec![7])
}

/// A complete snapshot of one row and one payload, at entry `applied`.
fn staged(handle: &TableHandle, applied: u64) -> Staging {
    let mut staged = handle.stage().unwrap();
    let place = place(applied);
    staged.add_payloads(&[(place, 1, [1; 10])]).unwrap();
    staged.add_rows(vec![row(b"fresh")]).unwrap();
    staged.finish(applied).unwrap();
    staged
}

/// Tables, with those of another group before them: as long as the lock of the other one is held
/// the flusher gets no further.
fn open_two(dir: &Path) -> (TableStore, GroupTables, GroupTables) {
    let store = TableStore::open(dir.join("tables"), lazy()).unwrap();
    let other = store.group(GroupId(9)).unwrap();
    let tables = store.group(GROUP).unwrap();
    (store, other, tables)
}

/// Commits a row and hands it to the flusher.
fn freeze(tables: &mut GroupTables, cell: &Cell, options: &TableOptions) {
    tables.put(b"a", vec![1]);
    tables.commit(5);
    let mut state = cell.lock();
    state.freeze_wanted = state.committed.seq;
    assert!(state.freeze_if_due(Instant::now(), options));
}

/// Waits until generation `generation` is one that a restart would take.
fn complete(store: &TableStore, generation: u64) {
    let keyspace = store.inner.keyspace(Part::Rows, GROUP, generation).unwrap();
    let began = std::time::Instant::now();
    while keyspace.get(rows::APPLIED).unwrap().is_none() {
        assert!(began.elapsed() < Duration::from_secs(60), "never complete");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// What was installed is there, now and after a restart, and nothing else is.
fn assert_installed(dir: &Path, store: TableStore, tables: GroupTables, applied: u64) {
    let payload = |tables: &GroupTables| tables.handle().payload(place(applied)).unwrap();
    assert_eq!(
        (tables.applied(), all(&tables)),
        (applied, vec![row(b"fresh")])
    );
    assert!(payload(&tables).is_some());
    drop((store, tables));
    let (store, tables) = open(dir, lazy());
    assert_eq!(
        (tables.applied(), all(&tables)),
        (applied, vec![row(b"fresh")])
    );
    assert!(payload(&tables).is_some());
    for part in [Part::Rows, Part::Payloads] {
        assert_eq!(store.inner.generations(part, GROUP).len(), 1);
    }
}

/// The rows of a snapshot that was installed were once those of the next one too, which deleted
/// them when it was dropped.
#[test]
fn none_begins_while_another_waits_for_the_flusher_to_be_installed() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (store, other, mut tables) = open_two(dir.path());
    let handle = tables.handle();
    let (_, cell) = handle.upgrade().unwrap();
    let (_, first) = other.handle().upgrade().unwrap();
    let one = staged(&handle, 9);
    let flusher_held = first.lock();
    freeze(&mut tables, &cell, &store.inner.options);
    assert!(handle.stage().is_err(), "before the installation");
    std::thread::scope(|scope| {
        let installed = scope.spawn(|| tables.install(one));
        complete(&store, 1);
        for _ in 0..50 {
            assert!(handle.stage().is_err(), "while the flusher writes");
            std::thread::sleep(Duration::from_millis(1));
        }
        assert!(!installed.is_finished(), "it waits for the flusher");
        drop(flusher_held);
        installed.join().unwrap().unwrap();
    });
    drop(staged(&handle, 12));
    drop((cell, first, other));
    assert_installed(dir.path(), store, tables, 9);
}

/// Starts a snapshot as soon as the tables allow it, then drops it.
fn begin_and_drop(handle: &TableHandle) {
    loop {
        if let Ok(mut other) = handle.stage() {
            return other.add_rows(vec![row(b"b")]).unwrap();
        }
    }
}

#[test]
fn those_that_begin_at_any_moment_of_an_installation_take_nothing_from_it() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (store, mut tables) = open(dir.path(), lazy());
    let handle = tables.handle();
    for applied in 1..=20 {
        // A row that is not flushed, for the snapshot to replace.
        tables.put(b"a", vec![1]);
        tables.commit(tables.applied());
        tables.request_sync();
        // Before the rival starts: nothing makes the two take turns.
        let mut one = handle.stage().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| begin_and_drop(&handle));
            one.add_payloads(&[(place(applied), 1, [1; 10])]).unwrap();
            one.add_rows(vec![row(b"fresh")]).unwrap();
            one.finish(applied).unwrap();
            tables.install(one).unwrap();
            assert_eq!(all(&tables), [row(b"fresh")]);
        });
        assert_eq!(all(&tables), [row(b"fresh")]);
    }
    assert_installed(dir.path(), store, tables, 20);
}

/// Rows that wait for room on the disk would be replaced anyway.
#[test]
fn an_installation_does_not_wait_for_rows_that_the_disk_has_no_room_for() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (store, other, mut tables) = open_two(dir.path());
    let handle = tables.handle();
    let (_, cell) = handle.upgrade().unwrap();
    let (_, first) = other.handle().upgrade().unwrap();
    let one = staged(&handle, 9);
    let flusher_held = first.lock();
    freeze(&mut tables, &cell, &store.inner.options);
    cell.lock().hold();
    tables.install(one).unwrap();
    drop(flusher_held);
    drop((cell, first, other));
    assert_installed(dir.path(), store, tables, 9);
}

/// A snapshot that was given up and could not be deleted.
#[test]
fn rows_that_another_one_left_behind_are_never_mixed_in() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (store, mut tables) = open(dir.path(), lazy());
    let handle = tables.handle();
    let left = store.inner.keyspace(Part::Rows, GROUP, 1).unwrap();
    left.insert("left", "behind").unwrap();
    let refused = handle.stage().unwrap_err().to_string();
    assert!(refused.contains("generation 1 is not empty"), "{refused}");
    assert!(!left.is_empty().unwrap(), "not deleted by who was refused");
    drop(left);
    drop(staged(&handle, 7));
    let one = staged(&handle, 9);
    let generations = [Part::Rows, Part::Payloads].map(|part| store.inner.generations(part, GROUP));
    assert!(
        generations[0].contains(&3),
        "{generations:?}: none is given twice"
    );
    tables.install(one).unwrap();
    assert_installed(dir.path(), store, tables, 9);
}
