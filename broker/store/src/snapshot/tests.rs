//! Tests the transfer of snapshots between the disks of two nodes.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::{Fault, Tables as _};

use super::*;
use crate::log::LogId;
use crate::spill::tests::{GROUP, Node, location, references};
use crate::tables::Staging;

fn source(node: &Node) -> Arc<SnapshotSource> {
    let handle = node.tables.handle();
    let source = SnapshotSource::take(&handle, node.log.group(GROUP), references, true);
    Arc::new(source.unwrap())
}

fn chunks(node: &Node) -> Vec<Bytes> {
    source(node).chunks().collect::<Result<_, _>>().unwrap()
}

fn receive(node: &Node, chunks: &[Bytes]) -> Result<Staging, Fault> {
    let mut incoming = Incoming::begin(&node.tables.handle())?;
    chunks.iter().try_for_each(|chunk| incoming.push(chunk))?;
    incoming.finish()
}

fn install(node: &mut Node, chunks: &[Bytes]) {
    let staged = receive(node, chunks).unwrap();
    node.tables.install(staged).unwrap();
}

fn assert_refused(node: &Node, chunks: &[Bytes], why: &str) {
    let fault = receive(node, chunks).err().unwrap().to_string();
    assert!(fault.contains(why), "{fault}");
}

/// Creates a node with payloads in the log, spilled payloads, and a payload with two references.
fn sender(dir: &std::path::Path) -> Node {
    let mut node = Node::open(dir);
    node.fill(60);
    node.thin(|location| location.offset == 0);
    while node.spiller().round().unwrap() > 0 {}
    assert!(node.tables.handle().spilled_totals().payloads > 0);
    node.fill(40);
    node.add(location(70, 3), 1);
    node.tables.set_system("members", vec![1, 2, 3]);
    node.commit();
    node
}

#[test]
fn installing_replaces_all_rows_and_payloads() {
    let from = millrace_tests::fast_temp_dir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let mut sender = sender(from.path());
    let mut receiver = Node::open(to.path());
    // The receiver has other entries at the same indexes, some of them spilled.
    receiver.fill(30);
    receiver.thin(|location| location.offset == 500);
    while receiver.spiller().round().unwrap() > 0 {}
    let staged = receive(&receiver, &chunks(&sender)).unwrap();
    assert_eq!(staged.system("members").unwrap().unwrap(), [1, 2, 3]);
    assert_eq!(
        receiver.live().iter().next().unwrap().offset,
        500,
        "nothing is touched yet"
    );
    receiver.tables.install(staged).unwrap();
    for _ in 0..2 {
        assert_eq!(receiver.live(), sender.live());
        assert_eq!(receiver.tables.applied(), 100);
        let rows = |node: &Node| node.tables.scan(b"A", b"z", usize::MAX).unwrap();
        assert_eq!(rows(&receiver), rows(&sender));
        receiver.check();
        drop(receiver);
        // The log now ends before the tables. In a broker, the caller would purge it.
        receiver = Node::open(to.path());
    }
    sender.check();
    receiver.drop_one(location(70, 3), 0);
    receiver.commit();
    receiver.check();
    receiver.drop_one(location(70, 3), 1);
    receiver.commit();
    receiver.tables.flush().unwrap();
    receiver.check();
    assert_eq!(
        receiver.tables.handle().payload(location(70, 3)).unwrap(),
        None
    );
    // The receiver can pass the snapshot on to a third node.
    let third = millrace_tests::fast_temp_dir().unwrap();
    let mut third = Node::open(third.path());
    install(&mut third, &chunks(&receiver));
    assert_eq!(third.live(), receiver.live());
    third.check();
}

#[test]
fn the_log_continues_after_a_snapshot_and_its_older_entries_are_ignored() {
    let from = millrace_tests::fast_temp_dir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let sender = sender(from.path());
    let mut receiver = Node::open(to.path());
    // These stale entries stay on disk, because they share a segment with the first entry after the
    // snapshot.
    receiver.fill(3);
    install(&mut receiver, &chunks(&sender));
    receiver.log.group(GROUP).purge(LogId::new(1, 100)).unwrap();
    receiver.next = 101;
    receiver.fill(100);
    receiver.check();
    receiver.thin(|location| location.index > 100 && location.offset == 500);
    let before = receiver.tables.handle().spilled_totals().payloads;
    assert_eq!(
        before, 1,
        "of what came with the snapshot, only what is referred to twice"
    );
    while receiver.spiller().round().unwrap() > 0 {}
    assert!(receiver.tables.handle().spilled_totals().payloads > 50);
    receiver.check();
    drop(receiver);
    Node::open(to.path()).check();
}

#[test]
fn a_snapshot_pins_its_segments_until_it_is_dropped() {
    let from = millrace_tests::fast_temp_dir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let mut sender = sender(from.path());
    let live = sender.live();
    let source = source(&sender);
    let segments = sender.segments();
    sender.thin(|_| false);
    sender.fill(100);
    sender.thin(|_| false);
    let mut receiver = Node::open(to.path());
    let chunks: Vec<_> = source.chunks().collect::<Result<_, _>>().unwrap();
    install(&mut receiver, &chunks);
    assert_eq!(receiver.live(), live);
    receiver.check();
    drop(source);
    crate::spill::tests::eventually("segments are recycled", || {
        sender.tables.flush().unwrap();
        sender.segments() < segments
    });
}

#[test]
fn damaged_chunks_and_wrong_orders_are_refused_and_change_nothing() {
    let from = millrace_tests::fast_temp_dir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let sender = sender(from.path());
    let mut receiver = Node::open(to.path());
    receiver.fill(3);
    let live = receiver.live();
    let good = chunks(&sender);
    assert!(good.len() >= 3, "{} chunks", good.len());
    let refused = |chunks: &[Bytes], why: &str| assert_refused(&receiver, chunks, why);
    let changed = |at: usize, change: &dyn Fn(&mut Vec<u8>)| {
        let mut chunks = good.clone();
        let mut chunk = chunks[at].to_vec();
        change(&mut chunk);
        chunks[at] = chunk.into();
        chunks
    };
    let middle = good.len() / 2;
    refused(&good[..good.len() - 1], "without the last");
    refused(&good[1..], "expected chunk 0, got 1");
    refused(
        &[&good[..=middle], &good[middle..]].concat(),
        "expected chunk",
    );
    refused(
        &[&good[..middle], &good[middle + 1..]].concat(),
        "expected chunk",
    );
    refused(&[&good[..], &good[..1]].concat(), "after the last");
    refused(&changed(middle, &|chunk| chunk.truncate(1_000)), "bytes of");
    refused(&changed(middle, &|chunk| chunk.truncate(9)), "is truncated");
    refused(
        &changed(middle, &|chunk| chunk.resize(3 << 20, 0)),
        "too long",
    );
    refused(&changed(0, &|chunk| chunk[4] = 9), "newer");
    refused(&changed(0, &|chunk| chunk[0] = 0), "not a snapshot chunk");
    for at in 8..CHUNK_HEADER_BYTES {
        receive(&receiver, &changed(middle, &|chunk| chunk[at] ^= 1)).unwrap_err();
    }
    for at in (CHUNK_HEADER_BYTES..good[middle].len()).step_by(good[middle].len() / 8) {
        refused(&changed(middle, &|chunk| chunk[at] ^= 1), "checksum");
    }
    assert_eq!(receiver.live(), live);
    receiver.check();
}

#[test]
fn chunks_with_valid_checksums_and_wrong_contents_are_refused() {
    let from = millrace_tests::fast_temp_dir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let sender = sender(from.path());
    let mut receiver = Node::open(to.path());
    receiver.fill(3);
    let live = receiver.live();
    let good = chunks(&sender);
    let refused = |chunks: &[Bytes], why: &str| assert_refused(&receiver, chunks, why);
    let mut other = chunks(&sender);
    other[0] = good[0].clone();
    refused(&other, "another snapshot");
    let (header, payload) = chunk::Header::decode(&good[0]).unwrap();
    let mut group = payload.to_vec();
    group[0] ^= 7;
    let mut wrong = good.clone();
    wrong[0] = header.encode(&group);
    refused(&wrong, "it belongs to group");
    let last = good.len() - 1;
    let (header, payload) = chunk::Header::decode(&good[last]).unwrap();
    let mut digest = payload.to_vec();
    digest[20] ^= 7;
    let mut wrong = good.clone();
    wrong[last] = header.encode(&digest);
    refused(&wrong, "digests differ");
    let (header, _) = chunk::Header::decode(&good[1]).unwrap();
    let mut wrong = good.clone();
    wrong[1] = header.encode(&[2, 1, 0, 0xff, 0xff, 0xff, 0xff]);
    refused(&wrong, "too long");
    assert_eq!(receiver.live(), live);
    receiver.check();
}

#[test]
fn a_crash_during_the_transfer_leaves_the_old_state() {
    let from = millrace_tests::fast_temp_dir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let sender = sender(from.path());
    let mut receiver = Node::open(to.path());
    receiver.fill(3);
    receiver.tables.flush().unwrap();
    let live = receiver.live();
    let good = chunks(&sender);
    let mut half = Incoming::begin(&receiver.tables.handle()).unwrap();
    for chunk in &good[..good.len() - 1] {
        half.push(chunk).unwrap();
    }
    let crashed = crate::spill::tests::copy(to.path());
    drop(half);
    let mut node = Node::open(crashed.path());
    assert_eq!(node.live().len(), live.len());
    node.check();
    install(&mut node, &good);
    assert_eq!(node.live(), sender.live());
    node.check();
    install(&mut receiver, &good);
    receiver.check();
}
