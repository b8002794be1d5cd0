//! Tests the steps of a move, with changes, failures and crashes between them.

use super::*;
use crate::log::SegmentId;
use crate::spill::round::Round;

fn retained_segments(node: &Node) -> BTreeSet<SegmentId> {
    let retained = node.log.retained_for_payloads();
    retained.iter().map(|(id, _)| *id).collect()
}

fn all_segments(node: &Node) -> BTreeSet<SegmentId> {
    node.log.segments().iter().map(|it| it.id).collect()
}

fn await_recycling(node: &mut Node) {
    eventually("segments are recycled", || {
        node.tables.flush().unwrap();
        node.segments() <= 3
    });
}

/// Creates ten sparse segments: two of every three entries keep one payload, and the third none.
fn sparse(dir: &Path) -> Node {
    let mut node = Node::open(dir);
    node.fill(120);
    node.thin(|location| location.offset == 3 * PAYLOAD_BYTES && location.index % 3 > 0);
    node
}

#[test]
fn sparse_segments_are_recycled_and_their_payloads_stay_readable() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = sparse(dir.path());
    let before = node.segments();
    assert!(before > 8, "{before} segments");
    let mut spiller = node.spiller();
    while spiller.round().unwrap() > 0 {}
    node.check();
    await_recycling(&mut node);
    node.check();
    // Restart, so that the newest entries are read from disk instead of the cache.
    drop((node, spiller));
    let mut node = Node::open(dir.path());
    node.check();
    let outside = node.tables.handle().spilled_totals();
    assert!(outside.payloads > 50, "{outside:?}");
    for location in node.live() {
        node.drop_one(location, 0);
    }
    node.commit();
    node.settle();
    node.check();
    assert_eq!(node.tables.handle().spilled_totals().payloads, 0);
}

#[test]
fn references_that_change_during_a_move_are_counted() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = sparse(dir.path());
    let kept: Vec<_> = node.live().into_iter().take(4).collect();
    let ids = retained_segments(&node);
    let present = all_segments(&node);
    let handle = node.tables.handle();
    let mut round = Round::begin(&handle, node.log.group(GROUP), ids.clone()).unwrap();
    // Change references before the scan, after it, and in a batch that is open during the switch.
    node.drop_one(kept[0], 0);
    node.commit();
    round.collect(references, 1_000).unwrap().unwrap();
    node.add(kept[1], 1);
    node.commit();
    node.drop_one(kept[2], 0);
    let chosen: Vec<_> = ids.into_iter().collect();
    round.move_out(&chosen, &present).unwrap();
    drop(round);
    node.drop_one(kept[3], 0);
    node.commit();
    node.check();
    node.drop_one(kept[1], 0);
    node.commit();
    node.check();
    node.drop_one(kept[1], 1);
    node.commit();
    node.settle();
    node.check();
    drop(node);
    Node::open(dir.path()).check();
}

#[test]
fn a_crash_after_each_step_leaves_all_or_nothing() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = sparse(dir.path());
    let live = node.live();
    let ids = retained_segments(&node);
    let present = all_segments(&node);
    let chosen: Vec<_> = ids.iter().copied().collect();
    let check = |step: &str, moved: bool| {
        let crashed = copy(dir.path());
        let mut node = Node::open(crashed.path());
        assert_eq!(node.live(), live, "after {step}");
        node.check();
        let outside = node.tables.handle().spilled_totals();
        assert_eq!(outside.payloads > 0, moved, "after {step}: {outside:?}");
        while node.spiller().round().unwrap() > 0 {}
        node.check();
        await_recycling(&mut node);
        node.check();
    };
    let handle = node.tables.handle();
    let mut round = Round::begin(&handle, node.log.group(GROUP), ids.clone()).unwrap();
    check("the note", false);
    round.collect(references, 1_000).unwrap().unwrap();
    round.copy().unwrap();
    check("the copy", false);
    round.switch(&chosen, &present).unwrap();
    node.tables.flush().unwrap();
    check("the switch", true);
    drop(round);
    node.check();
    eventually("segments are recycled", || node.segments() <= 3);
    check("the end", true);
}

#[test]
fn a_move_that_fails_leaves_nothing_and_the_next_one_succeeds() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = sparse(dir.path());
    let ids = retained_segments(&node);
    let present = all_segments(&node);
    let chosen: Vec<_> = ids.iter().copied().collect();
    let handle = node.tables.handle();
    let mut round = Round::begin(&handle, node.log.group(GROUP), ids.clone()).unwrap();
    assert!(
        Round::begin(&handle, node.log.group(GROUP), ids).is_err(),
        "one at a time"
    );
    round.collect(references, 1_000).unwrap().unwrap();
    // Make more changes than the move tracks.
    let location = node.live().into_iter().next().unwrap();
    for _ in 0..40_000 {
        node.tables.retain(location, 1);
        node.tables.commit(node.tables.applied());
        node.tables.release(location, 1);
        node.tables.commit(node.tables.applied());
    }
    assert!(round.move_out(&chosen, &present).is_err());
    drop(round);
    assert_eq!(handle.spilled_totals().payloads, 0);
    let snapshot = node.tables.handle().snapshot(false).unwrap();
    assert_eq!(snapshot.stored().count(), 0, "nothing is left");
    drop(snapshot);
    node.check();
    while node.spiller().round().unwrap() > 0 {}
    node.check();
    drop(node);
    Node::open(dir.path()).check();
}

#[test]
fn a_move_interrupted_by_shutdown_leaves_no_orphans() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = sparse(dir.path());
    let ids = retained_segments(&node);
    let chosen = Vec::from_iter(ids.iter().copied());
    let mut round = Round::begin(&node.tables.handle(), node.log.group(GROUP), ids).unwrap();
    round.collect(references, 1_000).unwrap().unwrap();
    round.copy().unwrap();
    node.thin(|_| false);
    let log = Arc::clone(&node.log);
    let stopping = std::thread::spawn(move || drop(node));
    eventually("the tables are closed", || round.copy().is_err());
    assert!(round.move_out(&chosen, &BTreeSet::new()).is_err());
    drop(round);
    stopping.join().unwrap();
    eventually("segments are recycled", || log.segments().len() <= 3);
    drop(log);
    Node::open(dir.path()).check();
}

#[test]
fn corrupt_spilled_payloads_are_a_fault_and_never_served() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = sparse(dir.path());
    while node.spiller().round().unwrap() > 0 {}
    await_recycling(&mut node);
    let live: Vec<_> = node.live().into_iter().collect();
    drop(node);
    // Flip a bit in the middle of every value file of the payloads keyspace.
    let mut flipped = 0;
    for folder in std::fs::read_dir(dir.path().join("tables/keyspaces")).unwrap() {
        let Ok(blobs) = std::fs::read_dir(folder.unwrap().path().join("blobs")) else {
            continue;
        };
        for file in blobs {
            let path = file.unwrap().path();
            let mut content = std::fs::read(&path).unwrap();
            let middle = content.len() / 2;
            content[middle] ^= 4;
            std::fs::write(&path, content).unwrap();
            flipped += 1;
        }
    }
    assert!(flipped > 0);
    let node = Node::open(dir.path());
    let mut faults = 0;
    for location in live {
        match node.payloads.read(&[location]) {
            Ok(read) => assert_eq!(read[0], bytes(location)),
            Err(_) => faults += 1,
        }
    }
    assert!(faults > 0);
    let snapshot = node.tables.handle().snapshot(false).unwrap();
    let findings = crate::spill::audit::audit(&snapshot, &node.log, references).unwrap();
    assert!(!findings.is_empty());
}

#[test]
fn many_references_to_few_payloads_do_not_make_a_segment_look_full() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = sparse(dir.path());
    for location in node.live() {
        (1..100).for_each(|copy| node.add(location, copy));
    }
    node.commit();
    node.settle();

    let mut spiller = node.spiller();
    while spiller.round().unwrap() > 0 {}
    await_recycling(&mut node);
    node.check();
}
