//! Tests how damage in fjall's files is found and repaired.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use super::faults::copy;
use super::*;

const OTHER: GroupId = GroupId(2);

fn flip(path: &Path, offset: u64, bit: u32) {
    let mut options = fs::OpenOptions::new();
    let file = options.read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ (1 << bit)], offset).unwrap();
}

fn verify(store: &TableStore) {
    let mut verification = store.verification().unwrap();
    while verification.step().unwrap().is_some() {}
}

/// Overwrites one row and adds another, so that a skipped or misplaced batch shows.
fn write_batch(tables: &mut GroupTables, index: u8) {
    tables.put(b"m", vec![index]);
    tables.put(&[b'm', index], vec![index; 20]);
    commit_and_flush(tables, index.into());
}

/// The end of the last batch, which is the start of the next one.
fn journal_end(path: &Path) -> u64 {
    let mut start = vec![0; 8 << 10];
    let file = fs::File::open(path).unwrap();
    let len = file.read_at(&mut start, 0).unwrap();
    start[..len].iter().rposition(|byte| *byte != 0).unwrap() as u64 + 1
}

/// Writes rows that only a sorted file has, and flips a bit in them.
fn damage_rows(tables: &mut GroupTables) -> PathBuf {
    for number in 0..2_000_u32 {
        let key = [b"m", &number.to_be_bytes()[..]].concat();
        tables.put(&key, vec![7; 100]);
    }
    commit_and_flush(tables, 1);
    tables.keyspace().rotate_memtable_and_wait().unwrap();

    let (path, _) = crate::kv::sorted_files(tables.keyspace()).pop().unwrap();
    flip(&path, fs::metadata(&path).unwrap().len() / 2, 0);
    path
}

#[test]
fn a_flipped_bit_in_the_header_of_a_batch_leaves_the_tables_at_a_commit() {
    let (dir, store, mut tables) = new_tables();
    let journal = dir.path().join("tables/0.jnl");
    let mut states = BTreeMap::from([(0, Vec::new())]);
    let mut starts = Vec::new();
    for index in 1..=4 {
        starts.push(journal_end(&journal));
        write_batch(&mut tables, index);
        states.insert(tables.applied(), all(&tables));
    }
    drop((store, tables));
    let end = journal_end(&journal);
    let mut intact = vec![0; end as usize];
    let file = fs::File::open(&journal).unwrap();
    file.read_exact_at(&mut intact, 0).unwrap();

    // The tag, the count of items, and low, middle and high bits of the sequence number.
    let bits = [(0, 1), (1, 0), (5, 0), (5, 1), (5, 3), (7, 0), (12, 7)];
    for (batch, start) in starts.into_iter().enumerate().skip(1) {
        for (byte, bit) in bits {
            let damaged = millrace_tests::fast_temp_dir().unwrap();
            copy(&dir.path().join("tables"), &damaged.path().join("tables"));
            let journal = damaged.path().join("tables/0.jnl");
            fs::write(&journal, &intact).unwrap();
            flip(&journal, start + byte, bit);

            let (_store, tables) = open(damaged.path(), lazy());
            let case = format!("batch {batch}, byte {byte}, bit {bit}");
            assert_eq!(Some(&all(&tables)), states.get(&tables.applied()), "{case}");
            assert!(tables.applied() >= batch as u64, "{case}");
        }
    }
}

#[test]
fn a_lowered_sequence_number_is_found_in_the_first_batch_of_a_journal() {
    let (dir, store, mut tables) = new_tables();
    let journal = dir.path().join("tables/0.jnl");
    write_batch(&mut tables, 1);
    tables.keyspace().rotate_memtable_and_wait().unwrap();
    let flushed_rows = all(&tables);
    let start = journal_end(&journal) as usize;
    write_batch(&mut tables, 2);
    write_batch(&mut tables, 3);
    drop((store, tables));

    // fjall would take this batch for a flushed one, and replay only the next.
    let mut unflushed = vec![0; journal_end(&journal) as usize - start];
    let file = fs::File::open(&journal).unwrap();
    file.read_exact_at(&mut unflushed, start as u64).unwrap();
    unflushed[5] = 1;
    fs::write(&journal, unflushed).unwrap();

    let (_store, tables) = open(dir.path(), lazy());
    assert_eq!((tables.applied(), all(&tables)), (1, flushed_rows));
}

#[test]
fn a_damaged_header_in_an_older_journal_is_refused() {
    let (dir, store, mut tables) = new_tables();
    let journal = dir.path().join("tables/0.jnl");
    let start = journal_end(&journal);
    write_batch(&mut tables, 1);
    drop((store, tables));
    flip(&journal, start, 0);
    fs::File::create(dir.path().join("tables/1.jnl")).unwrap();

    let fault = TableStore::open(dir.path().join("tables"), lazy()).unwrap_err();
    assert!(fault.is_damage(), "{fault}");
}

#[test]
fn a_damaged_journal_of_open_tables_is_found_and_replaced() {
    let (dir, store, mut tables) = new_tables();
    let handle = tables.handle();
    let journal = dir.path().join("tables/0.jnl");
    let start = journal_end(&journal);
    (1..=3).for_each(|index| write_batch(&mut tables, index));
    verify(&store);
    assert!(handle.journal_damage().is_none());

    flip(&journal, start + 7, 0);
    verify(&store);
    let damage = handle.journal_damage().unwrap().to_string();
    assert!(
        damage.contains(&format!("0.jnl at offset {start}")),
        "{damage}"
    );

    handle.repair_journal().unwrap();
    assert!(!journal.exists());
    write_batch(&mut tables, 4);
    verify(&store);
    assert!(handle.journal_damage().is_none() && handle.row_damage().is_none());

    let rows = all(&tables);
    drop((store, tables));
    let (_store, tables) = open(dir.path(), lazy());
    assert_eq!((tables.applied(), all(&tables)), (4, rows));
}

#[test]
fn damaged_rows_stop_only_their_group_until_it_installs_a_snapshot() {
    let (_dir, store, mut tables) = new_tables();
    let mut other = store.group(OTHER).unwrap();
    let handle = tables.handle();
    let file = damage_rows(&mut tables);

    verify(&store);
    assert!(handle.row_damage().is_some() && !handle.has_failed_on_damage());
    assert!(other.handle().row_damage().is_none());

    // A batch meets the damage halfway.
    tables.put(b"middle", vec![1]);
    tables.retain(location(2), 1);
    assert!(tables.scan(b"m", b"n", usize::MAX).is_err());
    assert!(handle.has_failed_on_damage() && handle.snapshot(false).is_err());
    write_batch(&mut other, 1);

    let fresh = (b"fresh".to_vec(), vec![7]);
    let mut staging = handle.stage().unwrap();
    staging.add_rows(vec![fresh.clone()]).unwrap();
    staging.finish(9).unwrap();
    assert!(file.exists());
    tables.install(staging).unwrap();

    commit_and_flush(&mut tables, 10);
    verify(&store);
    assert!(handle.row_damage().is_none() && tables.references().is_empty());
    assert_eq!(all(&tables), [fresh]);
}

#[test]
fn known_damage_stops_its_group_before_a_compaction_fails_all() {
    let (_dir, store, mut tables) = new_tables();
    let mut other = store.group(OTHER).unwrap();
    damage_rows(&mut tables);
    verify(&store);

    let fault = (2..10).find_map(|index| {
        tables.put(b"m", vec![1]);
        tables.commit(index);
        let fault = tables.flush().err();
        tables.keyspace().rotate_memtable_and_wait().unwrap();
        fault
    });
    assert!(fault.unwrap().is_damage());
    write_batch(&mut other, 1);
}

#[test]
fn an_empty_file_of_fjall_is_damage() {
    let (dir, store, mut tables) = new_tables();
    write_batch(&mut tables, 1);
    tables.keyspace().rotate_memtable_and_wait().unwrap();
    drop((store, tables));
    let intact = dir.path().join("tables");

    let mut refusals = 0;
    let mut unvisited = vec![intact.clone()];
    while let Some(path) = unvisited.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            unvisited.extend(entries.map(|entry| entry.unwrap().path()));
            continue;
        }
        let damaged = millrace_tests::fast_temp_dir().unwrap();
        copy(&intact, damaged.path());
        fs::write(damaged.path().join(path.strip_prefix(&intact).unwrap()), "").unwrap();

        if let Err(fault) = TableStore::open(damaged.path(), lazy()) {
            assert!(fault.is_damage(), "{}: {fault}", path.display());
            refusals += 1;
        }
    }
    assert!(refusals >= 5, "{refusals}");
}
