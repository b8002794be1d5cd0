//! Tests the rows of sequences, which are stored in pages.

use super::*;

fn key(sequence: u64) -> Vec<u8> {
    [&[b'e', 0, 0, 0, 7][..], &sequence.to_be_bytes()].concat()
}

fn fill(tables: &mut GroupTables, sequences: std::ops::Range<u64>) {
    for sequence in sequences {
        tables.insert(&key(sequence), sequence.to_be_bytes().to_vec());
    }
}

/// Returns the numbers of unpaged rows and of pages in fjall.
fn stored(tables: &GroupTables) -> (usize, usize) {
    let count = |first| tables.keyspace().prefix([first]).count();
    (count(b'e'), count(b'e' | 0x80))
}

#[test]
fn a_page_is_deleted_with_its_last_row() {
    let (_dir, _store, mut tables) = new_tables();
    fill(&mut tables, 10..200);
    commit_and_flush(&mut tables, 1);
    assert_eq!(stored(&tables), (0, 4));
    // Remove a whole page, and one row each of two others.
    (64..129).for_each(|sequence| tables.remove(&key(sequence)));
    tables.remove(&key(10));
    commit_and_flush(&mut tables, 2);
    assert_eq!((stored(&tables), all(&tables).len()), ((0, 3), 124));
    (11..200).for_each(|sequence| tables.remove(&key(sequence)));
    commit_and_flush(&mut tables, 3);
    assert_eq!(stored(&tables), (0, 0));
}

#[test]
#[should_panic(expected = "is not a valid row key")]
fn a_sequence_key_of_the_wrong_length_panics() {
    let (_dir, _store, mut tables) = new_tables();
    tables.put(b"e", vec![1]);
}

#[test]
fn a_row_that_was_read_once_is_not_stale_after_a_change() {
    let (_dir, _store, mut tables) = new_tables();
    for number in 1..=3 {
        tables.put(b"a", vec![number]);
        commit_and_flush(&mut tables, number.into());
        assert_eq!(tables.get(b"a").unwrap().unwrap(), [number]);
    }
    tables.remove(b"a");
    assert_eq!(tables.get(b"a").unwrap(), None);
    commit_and_flush(&mut tables, 4);
    assert_eq!(tables.get(b"a").unwrap(), None);
}
