//! Tests scrubs, with a crash after each step.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::SystemTime;

use super::*;
use crate::spill::round::Round;
use crate::spill::{Scrub, ScrubProgress};
use crate::tables::orphans;

/// Runs a scrub, and calls `after_step` whenever it has advanced.
fn scrub_with(
    node: &mut Node,
    mut spiller: Spiller,
    mut after_step: impl FnMut(&mut Node, &Scrub),
) {
    let mut scrub = Scrub::new(Arc::clone(&node.log));
    let mut progress = ScrubProgress::Advanced;
    while progress != ScrubProgress::Done {
        eventually(&format!("{scrub:?}"), || {
            progress = spiller.scrub(&mut scrub).unwrap();
            !matches!(progress, ScrubProgress::Waiting(_))
        });
        after_step(node, &scrub);
        if progress == ScrubProgress::Retired {
            node.settle();
        }
    }
}

fn scrub(node: &mut Node) {
    scrub_with(node, node.spiller(), |_, _| {});
}

/// Returns each file below `dir`, with its size and the time of its last change.
fn listing(dir: &Path) -> BTreeSet<(PathBuf, u64, SystemTime)> {
    let mut files = BTreeSet::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => files.extend(listing(&entry.path())),
            Ok(metadata) => {
                files.insert((entry.path(), metadata.len(), metadata.modified().unwrap()));
            }
            Err(_) => {}
        }
    }
    files
}

/// As [`copy`], at a moment when no background thread changes a file. A crash is one moment too.
fn crash(dir: &Path) -> tempfile::TempDir {
    let mut crashed = None;
    eventually("a quiet moment", || {
        let before = listing(dir);
        crashed = std::panic::catch_unwind(|| copy(dir)).ok();
        crashed.is_some() && listing(dir) == before
    });
    crashed.unwrap()
}

/// Reads a file without its preallocated end, which is most of a journal.
fn read_written(path: &Path) -> Vec<u8> {
    const ZEROS: [u8; 4_096] = [0; 4_096];
    let mut content = std::fs::read(path).unwrap_or_default();
    while content.ends_with(&ZEROS) {
        content.truncate(content.len() - ZEROS.len());
    }
    content
}

/// Returns those of `payloads` whose bytes are in some file.
fn on_disk(dir: &Path, payloads: &[PayloadRef]) -> Vec<PayloadRef> {
    let files = Vec::from_iter(listing(dir).iter().map(|(path, _, _)| read_written(path)));
    let is_stored = |payload: &&PayloadRef| {
        let needle = bytes(**payload);
        let mut windows = files.iter().flat_map(|file| file.windows(needle.len()));
        windows.any(|window| window[0] == needle[0] && window == needle)
    };
    payloads.iter().filter(is_stored).copied().collect()
}

/// Creates full segments and spilled payloads, and deletes one payload of each.
fn with_deletions(dir: &Path) -> (Node, [PayloadRef; 2]) {
    let mut node = Node::open(dir);
    node.fill(15);
    scrub(&mut node);
    assert_eq!(node.tables.handle().spilled_totals().payloads, 150);
    node.fill(30);

    let deleted = [location(7, 3), location(30, 3)];
    node.thin(|payload| !deleted.contains(&payload));
    assert_eq!(on_disk(dir, &deleted), deleted);
    (node, deleted)
}

#[test]
fn a_crash_after_each_step_of_a_scrub_loses_nothing() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (mut node, deleted) = with_deletions(dir.path());
    let live = node.live();

    let mut steps = 0;
    let spiller = node.spiller();
    scrub_with(&mut node, spiller, |_, next| {
        let crashed = crash(dir.path());
        let mut node = Node::open(crashed.path());
        assert_eq!(node.live(), live, "before {next:?}");
        node.check();

        scrub(&mut node);
        assert_eq!(node.live(), live, "before {next:?}");
        node.check();
        assert_eq!(on_disk(crashed.path(), &deleted), [], "before {next:?}");
        steps += 1;
    });

    assert!(steps > 20, "{steps} steps");
    node.check();
    assert_eq!(on_disk(dir.path(), &deleted), []);
}

#[test]
fn a_scrub_keeps_up_with_references_that_change_between_its_steps() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (mut node, deleted) = with_deletions(dir.path());

    let mut step = 0_u8;
    let spiller = node.spiller();
    scrub_with(&mut node, spiller, |node, _| {
        // As for a dead letter, the new row is far from the old one, and so in no known block.
        step += 1;
        let moved = location(44, 0);
        node.tables
            .put(&[b'd', step], rows::payload_key(moved).to_vec());
        node.tables.retain(moved, 1);

        let oldest = node.live().pop_first().unwrap();
        node.drop_one(oldest, 0);
        node.commit();
        node.check();
    });

    assert_eq!(on_disk(dir.path(), &deleted), []);
    node.settle();
    drop(node);
    Node::open(dir.path()).check();
}

#[test]
fn a_payload_that_is_released_while_a_scrub_rewrites_it_does_not_come_back() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (mut node, _) = with_deletions(dir.path());
    let released = location(2, 0);
    let handle = node.tables.handle();
    let round = Round::begin(&handle, node.log.group(GROUP), BTreeSet::new()).unwrap();
    node.thin(|payload| payload != released);

    // The suspects are read once the copies are in place.
    let slice = [location(1, 9), released, location(2, 1)];
    let keyspaces = handle.snapshot(false).unwrap().keyspaces().clone();
    let mut crashed = None;
    let suspects = orphans::uncounted_among(&keyspaces, &slice).inspect(|suspect| {
        assert_eq!(*suspect.as_ref().unwrap(), released);
        assert!(handle.payload(released).unwrap().is_some());
        crashed = Some(crash(dir.path()));
    });
    let copies = slice.map(|payload| Ok((payload, bytes(payload).into())));
    let copies = copies.into_iter();
    round.replace_spilled(copies, suspects).unwrap();
    drop(round);

    let crashed = crashed.unwrap();
    for mut node in [node, Node::open(crashed.path())] {
        assert_eq!(node.tables.handle().payload(released).unwrap(), None);
        node.check();
    }
}

#[test]
fn a_scrub_waits_for_a_view_that_can_read_deleted_data() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (mut node, _) = with_deletions(dir.path());
    let deleted = [location(3, 3)];
    let view = node.tables.handle().snapshot(false).unwrap();
    node.thin(|payload| !deleted.contains(&payload));

    let mut spiller = node.spiller();
    let mut scrub = Scrub::new(Arc::clone(&node.log));
    eventually("the wait", || {
        let progress = spiller.scrub(&mut scrub).unwrap();
        assert_ne!(progress, ScrubProgress::Done);
        matches!(progress, ScrubProgress::Waiting(reason) if reason.contains("old rows"))
    });
    assert_eq!(
        view.payload(deleted[0]).unwrap().unwrap(),
        bytes(deleted[0])
    );

    drop(view);
    eventually("the end", || {
        spiller.scrub(&mut scrub).unwrap() == ScrubProgress::Done
    });
    assert_eq!(on_disk(dir.path(), &deleted), []);
}

#[test]
fn a_scrub_stops_at_a_damaged_payload_and_keeps_its_file() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let (node, _) = with_deletions(dir.path());
    drop(node);
    let needle = bytes(location(4, 4));
    let (file, damaged) = listing(&dir.path().join("tables/keyspaces"))
        .into_iter()
        .find_map(|(path, _, _)| {
            let mut content = std::fs::read(&path).unwrap();
            let mut windows = content.windows(needle.len());
            let offset = windows.position(|window| window == needle)?;
            content[offset] ^= 1;
            Some((path, content))
        })
        .unwrap();
    std::fs::write(&file, &damaged).unwrap();

    let node = Node::open(dir.path());
    let mut spiller = node.spiller();
    let mut scrub = Scrub::new(Arc::clone(&node.log));
    eventually("the failure", || spiller.scrub(&mut scrub).is_err());
    let fault = spiller.scrub(&mut scrub).unwrap_err();
    assert!(fault.to_string().contains("repaired first"), "{fault}");
    assert!(node.payloads.damage().is_some());
    assert_eq!(std::fs::read(&file).unwrap(), damaged);
}

#[test]
fn a_scrub_copies_nothing_onto_a_disk_that_would_become_short() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let options = LogOptions {
        segment_bytes: 64 << 10,
        disk_reserve_bytes: 1 << 60,
        ..LogOptions::default()
    };
    let log = Arc::new(Log::open(dir.path().join("log"), options).unwrap());
    let store = TableStore::open(dir.path().join("tables"), TableOptions::new(log.clone()));
    let tables = store.unwrap().group(GROUP).unwrap();
    let groups = vec![tables.handle()];
    let mut spiller = Spiller::new(log.clone(), groups, references, SpillOptions::default());

    let fault = spiller.scrub(&mut Scrub::new(log)).unwrap_err();
    assert!(fault.to_string().contains("more free space"), "{fault}");
}

#[test]
fn a_scrub_reads_each_row_only_a_few_times_however_many_segments_there_are() {
    thread_local! {
        static READ_ROWS: Cell<usize> = const { Cell::new(0) };
    }
    let counting: crate::spill::ReferencesOf = |key, value, each| {
        READ_ROWS.set(READ_ROWS.get() + 1);
        references(key, value, each)
    };

    let dir = millrace_tests::fast_temp_dir().unwrap();
    let mut node = Node::open(dir.path());
    node.fill(360);
    assert!(node.segments() >= 30);
    let groups = vec![node.tables.handle()];
    let spiller = Spiller::new(node.log.clone(), groups, counting, SpillOptions::default());
    scrub_with(&mut node, spiller, |_, _| {});

    let rows = node.live().len();
    assert_eq!(node.tables.handle().spilled_totals().payloads, rows as u64);
    assert!(READ_ROWS.get() < 3 * rows, "{} of {rows}", READ_ROWS.get());
    node.check();
}
