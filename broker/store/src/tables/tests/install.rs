//! Tests snapshots that are staged or dropped while another one is installed.

use crate::clock::Instant;
use crate::tables::rows::{self, Part};
use crate::tables::shared::SharedState;
use crate::tables::{Staging, TableHandle};

use super::*;

type Row = (Vec<u8>, Vec<u8>);

fn row(key: &[u8]) -> Row {
    (key.to_vec(), vec![7])
}

/// Stages a complete snapshot of one row and one payload, at index `applied`.
fn staged(handle: &TableHandle, applied: u64) -> Staging {
    let mut staged = handle.stage().unwrap();
    let location = location(applied);
    staged.add_payloads(&[(location, 1, [1; 10])]).unwrap();
    staged.add_rows(vec![row(b"fresh")]).unwrap();
    staged.finish(applied).unwrap();
    staged
}

/// Opens another group before the tested one. Holding the other group's lock then blocks the
/// flusher.
fn open_two(dir: &Path) -> (TableStore, GroupTables, GroupTables) {
    let store = TableStore::open(dir.join("tables"), lazy()).unwrap();
    let other = store.group(GroupId(9)).unwrap();
    let tables = store.group(GROUP).unwrap();
    (store, other, tables)
}

/// Commits a row and hands it to the flusher.
fn freeze(tables: &mut GroupTables, shared: &SharedState, options: &TableOptions) {
    tables.put(b"a", vec![1]);
    tables.commit(5);
    let mut state = shared.lock();
    state.freeze_wanted = state.committed.seq;
    assert!(state.freeze_if_due(Instant::now(), options));
}

/// Waits until `generation` is complete, so that a restart would load it.
fn complete(store: &TableStore, generation: u64) {
    let keyspace = store.inner.keyspace(Part::Rows, GROUP, generation).unwrap();
    let is_complete = || keyspace.get(rows::APPLIED).unwrap().is_some();
    crate::spill::tests::eventually("the generation is complete", is_complete);
}

/// Asserts that the tables hold exactly the installed snapshot, before and after a restart.
fn assert_installed(dir: &Path, store: TableStore, tables: GroupTables, applied: u64) {
    let check = |tables: &GroupTables| {
        assert_eq!(tables.applied(), applied);
        assert_eq!(all(tables), [row(b"fresh")]);
        let payload = tables.handle().payload(location(applied));
        assert!(payload.unwrap().is_some());
    };
    check(&tables);
    drop((store, tables));
    let (store, tables) = open(dir, lazy());
    check(&tables);
    for part in [Part::Rows, Part::Payloads] {
        assert_eq!(store.inner.generations(part, GROUP).len(), 1);
    }
}

/// A second snapshot must not share the keyspaces of the first, or dropping it would delete them.
#[test]
fn staging_is_refused_while_an_installation_waits_for_the_flusher() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (store, other, mut tables) = open_two(dir.path());
    let handle = tables.handle();
    let (_, shared) = handle.upgrade().unwrap();
    let (_, first) = other.handle().upgrade().unwrap();
    let one = staged(&handle, 9);
    let flusher_held = first.lock();
    freeze(&mut tables, &shared, &store.inner.options);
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
    drop((shared, first, other));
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
fn concurrent_staging_does_not_damage_an_installation() {
    let (dir, store, mut tables) = new_tables();
    let handle = tables.handle();
    for applied in 1..=20 {
        // Leave an unflushed row for the snapshot to replace.
        tables.put(b"a", vec![1]);
        tables.commit(tables.applied());
        tables.request_sync();
        // Stage before the other thread starts, because it could otherwise win every time.
        let mut one = handle.stage().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| begin_and_drop(&handle));
            one.add_payloads(&[(location(applied), 1, [1; 10])])
                .unwrap();
            one.add_rows(vec![row(b"fresh")]).unwrap();
            one.finish(applied).unwrap();
            tables.install(one).unwrap();
            assert_eq!(all(&tables), [row(b"fresh")]);
        });
        assert_eq!(all(&tables), [row(b"fresh")]);
    }
    assert_installed(dir.path(), store, tables, 20);
}

/// The snapshot would replace those rows anyway.
#[test]
fn an_installation_does_not_wait_for_rows_that_await_disk_space() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (store, other, mut tables) = open_two(dir.path());
    let handle = tables.handle();
    let (_, shared) = handle.upgrade().unwrap();
    let (_, first) = other.handle().upgrade().unwrap();
    let one = staged(&handle, 9);
    let flusher_held = first.lock();
    freeze(&mut tables, &shared, &store.inner.options);
    shared.lock().await_space();
    tables.install(one).unwrap();
    drop(flusher_held);
    drop((shared, first, other));
    assert_installed(dir.path(), store, tables, 9);
}

/// Simulates an abandoned snapshot whose keyspace could not be deleted.
#[test]
fn rows_of_an_abandoned_snapshot_are_never_mixed_in() {
    let (dir, store, mut tables) = new_tables();
    let handle = tables.handle();
    let left = store.inner.keyspace(Part::Rows, GROUP, 1).unwrap();
    left.insert("left", "behind").unwrap();
    let refused = handle.stage().unwrap_err().to_string();
    assert!(refused.contains("generation 1 is not empty"), "{refused}");
    assert!(
        !left.is_empty().unwrap(),
        "a refused staging deletes nothing"
    );
    drop(left);
    drop(staged(&handle, 7));
    let one = staged(&handle, 9);
    let generations = [Part::Rows, Part::Payloads].map(|part| store.inner.generations(part, GROUP));
    assert!(
        generations[0].contains(&3),
        "{generations:?}: no generation is reused"
    );
    tables.install(one).unwrap();
    assert_installed(dir.path(), store, tables, 9);
}
