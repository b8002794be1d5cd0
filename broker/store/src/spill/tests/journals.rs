//! fjall's journals after all spilled payloads are gone.

use super::*;
use crate::kv::KeyspaceCreateOptions;

/// fjall starts a new journal after 64 MB.
const JOURNAL_MEBIBYTES: usize = 64;

#[test]
fn old_journals_are_removed_after_the_last_spilled_payload_is_acked() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = Node::open(dir.path());
    // The compaction of the payloads has to come before the last flush that the first journal waits
    // for. This keyspace stands in for a slow flush: its two writes cancel, and never reach a file.
    let db = node.store.inner.db.clone();
    let slow = db.keyspace("slow", KeyspaceCreateOptions::default).unwrap();
    slow.insert("key", "value").unwrap();
    slow.remove_weak("key").unwrap();
    node.fill(120);
    node.thin(|location| location.offset == 0);
    let mut spiller = node.spiller();
    while spiller.round().unwrap() > 0 {}
    assert!(node.tables.handle().spilled_totals().payloads > 0);
    node.thin(|_| false);

    let metrics = node.store.metrics();
    let journals = || metrics.read().journals;
    let traffic = |node: &mut Node| {
        node.tables.put(b"a row", vec![7; 1 << 20]);
        node.commit();
        node.tables.flush().unwrap();
    };
    while journals() < 2 {
        traffic(&mut node);
    }
    for _ in 0..8 {
        traffic(&mut node);
    }
    node.tables.handle().compact(0).unwrap();
    db.delete_keyspace(slow).unwrap();
    // Enough for at least four journals in all, if none were removed.
    for _ in 0..3 * JOURNAL_MEBIBYTES + JOURNAL_MEBIBYTES / 2 {
        traffic(&mut node);
    }
    // If the first journal were still held, more traffic would only add journals.
    let is_released = (0..4 * JOURNAL_MEBIBYTES).any(|_| {
        traffic(&mut node);
        journals() <= 3
    });
    assert!(is_released, "{} journals", journals());
    node.check();
}
