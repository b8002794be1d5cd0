//! Helpers for the tests of the log.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_model::GroupId;
use millrace_store::log::{
    Callback, GroupLog, Log, LogEntry, LogError, LogId, LogOptions, SegmentId,
};

pub(crate) type Outcome = Result<(), Arc<LogError>>;

pub(crate) const G: GroupId = GroupId(1);

/// Returns options with small segments, quick retries and no disk reserve.
pub(crate) fn options() -> LogOptions {
    LogOptions {
        segment_bytes: 64 << 10,
        full_retry: Duration::from_millis(20),
        disk_reserve_bytes: 0,
        ..LogOptions::default()
    }
}

pub(crate) fn open(dir: &Path) -> Log {
    Log::open(dir, options()).unwrap()
}

/// Creates a log in a new directory, and returns both with the log of group [`G`].
pub(crate) fn new_log() -> (tempfile::TempDir, Log, GroupLog) {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = open(dir.path());
    let group = log.group(G);
    (dir, log, group)
}

/// Opens the log with the test options, after `change` has adjusted them.
pub(crate) fn open_with(dir: &Path, change: impl FnOnce(&mut LogOptions)) -> Log {
    let mut options = options();
    change(&mut options);
    Log::open(dir, options).unwrap()
}

pub(crate) fn entry(term: u64, index: u64, body: impl Into<Vec<u8>>) -> LogEntry {
    LogEntry {
        term,
        index,
        tag: (index % 7) as u8,
        body: Bytes::from(body.into()),
    }
}

/// Returns a non-constant body that is different for each index.
pub(crate) fn body(index: u64, len: usize) -> Vec<u8> {
    (0..len as u64)
        .map(|at| (at.wrapping_mul(31) ^ index.wrapping_mul(97)) as u8)
        .collect()
}

/// Returns the entries `indexes` of term 1, with bodies of `len` bytes.
pub(crate) fn batch(indexes: std::ops::RangeInclusive<u64>, len: usize) -> Vec<LogEntry> {
    let to_entry = |index| entry(1, index, body(index, len));
    indexes.map(to_entry).collect()
}

/// Returns a callback, and the receiver of its outcome.
pub(crate) fn waiter() -> (Callback, mpsc::Receiver<Outcome>) {
    let (sender, receiver) = mpsc::channel();
    (
        Box::new(move |outcome| drop(sender.send(outcome))),
        receiver,
    )
}

pub(crate) fn ignore() -> Callback {
    Box::new(|_| {})
}

/// Appends entries, and waits until they are durable.
pub(crate) fn append(group: &GroupLog, entries: Vec<LogEntry>) {
    let (done, receiver) = waiter();
    group.append(entries, done).unwrap();
    receiver.recv().unwrap().unwrap();
}

/// Appends entries `from..=to` of `len` bytes each, one at a time.
pub(crate) fn fill(group: &GroupLog, from: u64, to: u64, len: usize) {
    for index in from..=to {
        append(group, vec![entry(1, index, body(index, len))]);
    }
}

pub(crate) fn vote(group: &GroupLog, vote: &'static [u8]) {
    let (done, receiver) = waiter();
    group.save_vote(Bytes::from_static(vote), done).unwrap();
    receiver.recv().unwrap().unwrap();
}

pub(crate) fn truncate(group: &GroupLog, index: Option<u64>) {
    let (done, receiver) = waiter();
    group.truncate_after(index, done).unwrap();
    receiver.recv().unwrap().unwrap();
}

pub(crate) fn all(group: &GroupLog) -> Vec<LogEntry> {
    group.read(.., usize::MAX).unwrap()
}

pub(crate) fn indexes(group: &GroupLog) -> Vec<u64> {
    all(group).iter().map(|entry| entry.index).collect()
}

pub(crate) fn id(term: u64, index: u64) -> LogId {
    LogId::new(term, index)
}

pub(crate) fn live(segments: &[SegmentId]) -> BTreeSet<SegmentId> {
    segments.iter().copied().collect()
}

/// Copies the directory as a killed process would leave it: written, but not closed.
pub(crate) fn copy(from: &Path) -> tempfile::TempDir {
    let to = millrace_tests::fast_temp_dir().unwrap();
    for file in std::fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        // The spare allocator may rename or remove files meanwhile, which do not matter here.
        let _ = std::fs::copy(file.path(), to.path().join(file.file_name()));
    }
    to
}

/// Returns the segment files in order.
pub(crate) fn segment_files(dir: &Path) -> Vec<std::path::PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir(dir)
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "seg"));
    files.sort();
    files
}

/// Flips one bit of the byte at `offset`.
pub(crate) fn flip(file: &Path, offset: usize) {
    use std::os::unix::fs::FileExt;
    let file = std::fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open(file)
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset as u64).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], offset as u64).unwrap();
}

/// Polls until another thread has made `holds` true.
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(
            began.elapsed() < Duration::from_secs(60),
            "never happened: {what}"
        );
        std::thread::sleep(Duration::from_millis(2));
    }
}
