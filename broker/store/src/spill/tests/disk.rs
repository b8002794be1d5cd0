//! Tests that spilling keeps disk use within its bound.

use super::*;

/// Returns the size of the live segments and of the tables' keyspaces.
fn disk_bytes(node: &Node, dir: &Path) -> u64 {
    let segments: u64 = node.log.segments().iter().map(|_| 64 << 10).sum();
    segments + folder_bytes(&dir.join("tables/keyspaces"))
}

fn folder_bytes(dir: &Path) -> u64 {
    let mut bytes = 0;
    for file in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let Ok(meta) = file.metadata() else { continue };
        bytes += if meta.is_dir() {
            folder_bytes(&file.path())
        } else {
            meta.len()
        };
    }
    bytes
}

/// The promised bound is 1.5 times the live bytes plus four segments, which are 64 KiB each here.
/// Lifetimes are mixed: most payloads are released at once, a tenth a while later, and one per
/// segment never.
#[test]
fn disk_use_follows_the_live_bytes() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = Node::open(dir.path());
    let mut spiller = node.spiller();
    let forgotten =
        |location: PayloadRef| location.index.is_multiple_of(12) && location.offset == 0;
    let slow = |location: PayloadRef| {
        (location.index + u64::from(location.offset / PAYLOAD_BYTES)).is_multiple_of(9)
    };
    for round in 0..30_u64 {
        node.fill(60);
        let newest = node.next;
        node.thin(|location| {
            let age = newest - location.index;
            forgotten(location) || age < 20 || (slow(location) && age < 400)
        });
        while spiller.round().unwrap() > 0 {}
        node.tables.flush().unwrap();
        if round > 8 {
            node.tables.handle().compact(0).unwrap();
            let live = node.live().len() as u64 * u64::from(PAYLOAD_BYTES);
            let bound = live + live / 2 + 4 * (64 << 10);
            // The log's writer recycles segments one sync later.
            eventually("disk use is within its bound", || {
                node.tables.flush().unwrap();
                disk_bytes(&node, dir.path()) <= bound
            });
        }
    }
    node.check();
    // Releasing everything frees the disk.
    node.thin(|_| false);
    node.tables.handle().compact(0).unwrap();
    eventually("the disk space is freed", || {
        node.tables.handle().compact(0).unwrap();
        disk_bytes(&node, dir.path()) < 2 << 20
    });
    node.check();
    drop((node, spiller));
    Node::open(dir.path()).check();
}

/// Returns a node whose only payloads are about 1.5 MB of spilled ones.
fn with_spilled_payloads(dir: &Path) -> Node {
    let mut node = Node::open(dir);
    node.fill(600);
    node.thin(|location| location.offset < 5 * PAYLOAD_BYTES);
    let options = SpillOptions {
        dead_percent: 0,
        slack_bytes: 0,
        segments_max: 4,
        ..SpillOptions::default()
    };
    let groups = vec![node.tables.handle()];
    let mut spiller = Spiller::new(node.log.clone(), groups, references, options);
    while spiller.round().unwrap() > 0 {}
    node.tables.flush().unwrap();
    assert!(node.tables.handle().spilled_totals().bytes > 1_400_000);
    node
}

fn table_bytes(dir: &Path) -> u64 {
    folder_bytes(&dir.join("tables/keyspaces"))
}

#[test]
fn deleting_a_fifth_of_the_spilled_payloads_shrinks_their_files() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = with_spilled_payloads(dir.path());
    let bytes_before = table_bytes(dir.path());

    node.thin(|location| location.index > 120);
    let tables = node.tables.handle();
    assert!(tables.compact(200_000).unwrap());
    eventually("the files shrink", || {
        tables.delete_replaced_files().unwrap();
        table_bytes(dir.path()) < bytes_before - 200_000
    });

    assert!(!tables.compact(200_000).unwrap(), "nothing more to free");
    node.check();
}

#[test]
fn files_that_a_snapshot_kept_are_deleted_after_it_without_further_writes() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = with_spilled_payloads(dir.path());
    let tables = node.tables.handle();
    let first = location(1, 0);
    let snapshot = tables.snapshot(false).unwrap();

    node.thin(|_| false);
    assert!(tables.compact(0).unwrap());
    assert!(!tables.delete_replaced_files().unwrap());
    assert_eq!(snapshot.payload(first).unwrap().unwrap(), bytes(first));

    drop(snapshot);
    let mut spiller = node.spiller();
    eventually("the files are deleted", || {
        spiller.compact().unwrap();
        table_bytes(dir.path()) < 300_000
    });
}
