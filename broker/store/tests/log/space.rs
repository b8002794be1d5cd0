//! Tests the log on a full disk: small writes continue, and it recovers when space is freed.

use std::sync::mpsc::TryRecvError;

use millrace_store::log::{Log, LogOptions, Reservation};

use crate::support::*;

fn limited(max: usize) -> LogOptions {
    LogOptions {
        segments_max: Some(max),
        ..options()
    }
}

fn fill_until_full(log: &Log) -> u64 {
    let group = log.group(G);
    for index in 1.. {
        fill(&group, index, index, 1000);
        // Give the spare allocator time to run.
        std::thread::sleep(std::time::Duration::from_millis(1));
        if log.space().full {
            return index;
        }
        assert!(index < 10_000, "never full");
    }
    0
}

#[test]
fn a_full_disk_is_reported_early_and_small_writes_continue() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = Log::open(dir.path(), limited(4)).unwrap();
    eventually("spares", || log.metrics().read().segments_free == 2);
    assert!(!log.space().full);
    let last = fill_until_full(&log);
    let space = log.space();
    assert!(
        space.free_bytes >= u64::from(options().segment_bytes),
        "a whole segment is in reserve: {space:?}"
    );
    vote(&log.group(G), b"acks and votes go on");
    fill(&log.group(G), last + 1, last + 20, 100);
    drop(log);
    let log = Log::open(dir.path(), limited(4)).unwrap();
    assert_eq!(log.group(G).last(), Some(id(1, last + 20)));
}

#[test]
fn writes_wait_on_a_full_disk_and_fail_when_the_log_closes() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = Log::open(dir.path(), limited(3)).unwrap();
    let group = log.group(G);
    let mut outcomes = Vec::new();
    for index in 1..=300 {
        let (done, outcome) = waiter();
        group.append(batch(index..=index, 1000), done).unwrap();
        outcomes.push(outcome);
    }
    eventually("the disk is full", || {
        log.space().full && log.metrics().read().segments_free == 0
    });
    std::thread::sleep(std::time::Duration::from_millis(50));
    assert!(
        matches!(outcomes[299].try_recv(), Err(TryRecvError::Empty)),
        "nothing failed and nothing is promised"
    );
    let durable = group.durable_index().unwrap();
    assert!(durable < 300);
    // Entries that wait for space are still readable.
    assert_eq!(group.payload(300, 0, 1000).unwrap(), body(300, 1000));
    // A purge would be queued after entry 300, so only report the tables' progress.
    group.flushed(durable, &live(&[]));
    log.close().expect("what waits for room is no failure");
    drop(log);
    assert!(
        outcomes[299].recv().unwrap().is_err(),
        "closed while it waited"
    );
    let log = Log::open(dir.path(), limited(8)).unwrap();
    assert!(log.group(G).last().unwrap().index >= durable);
}

#[test]
fn a_full_log_recovers_when_consumers_free_segments() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = Log::open(dir.path(), limited(4)).unwrap();
    let group = log.group(G);
    let mut last = fill_until_full(&log);
    for _ in 0..5 {
        group.purge(id(1, last)).unwrap();
        vote(&group, b"sync");
        group.flushed(last, &live(&[]));
        eventually("room again", || !log.space().full);
        fill(&group, last + 1, last + 150, 1000);
        last += 150;
    }
}

/// Even when all segments are full, the checkpoint that frees one still fits.
#[test]
fn segments_are_recycled_even_when_all_are_full() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = Log::open(dir.path(), limited(3)).unwrap();
    let group = log.group(G);
    let mut index = 0;
    // Count live segments, because a lack of spares may only mean that the allocator is behind.
    while log.metrics().read().segments_live < 3 {
        index += 1;
        fill(&group, index, index, 1000);
    }
    group.purge(id(1, index)).unwrap();
    vote(&group, b"sync");
    let (done, receiver) = waiter();
    let large = vec![
        entry(1, index + 1, body(1, 40_000)),
        entry(1, index + 2, body(2, 40_000)),
    ];
    group.append(large, done).unwrap();
    std::thread::sleep(std::time::Duration::from_millis(30));
    assert!(receiver.try_recv().is_err());
    group.flushed(index, &live(&[]));
    receiver.recv().unwrap().unwrap();
    drop(log);
    let log = Log::open(dir.path(), limited(3)).unwrap();
    assert_eq!(indexes(&log.group(G)), [index + 1, index + 2]);
}

#[test]
fn the_log_leaves_the_disk_reserve_free() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = open_with(dir.path(), |it| it.disk_reserve_bytes = u64::MAX / 2);
    eventually("no further segment", || log.space().full);
    fill(&log.group(G), 1, 10, 1000);
    drop(log);
    let log = Log::open(dir.path(), options()).unwrap();
    eventually("room", || {
        !log.space().full && log.metrics().read().segments_free == 2
    });
}

#[test]
fn surplus_spares_are_deleted_when_the_log_is_idle() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = open_with(dir.path(), |it| {
        it.idle_after = std::time::Duration::from_millis(50);
    });
    let group = log.group(G);
    fill(&group, 1, 400, 1000);
    assert!(segment_files(dir.path()).len() > 5);
    group.purge(id(1, 400)).unwrap();
    vote(&group, b"sync");
    group.flushed(400, &live(&[]));
    eventually("recycled", || log.metrics().read().segments_live == 1);
    eventually("removed", || log.metrics().read().segments_free == 2);
    let files = std::fs::read_dir(dir.path()).unwrap();
    let free = files.filter(|file| {
        let name = file.as_ref().unwrap().file_name();
        name.to_string_lossy().ends_with(".free")
    });
    assert_eq!(free.count(), 2);
    fill(&group, 401, 500, 1000);
}

/// Returns options with a small first segment, as in production.
fn growing() -> LogOptions {
    LogOptions {
        first_segment_bytes: 64 << 10,
        segment_bytes: 256 << 10,
        idle_after: std::time::Duration::from_millis(50),
        ..options()
    }
}

/// Returns the sizes of the segments and spares, in KiB.
fn sizes(dir: &std::path::Path) -> Vec<u64> {
    let files = std::fs::read_dir(dir).unwrap().map(Result::unwrap);
    let files = files.filter(|file| {
        let name = file.file_name().to_string_lossy().into_owned();
        name.ends_with(".seg") || name.ends_with(".free")
    });
    // A file may have been removed or renamed since the listing.
    let sizes = files.filter_map(|file| Some(file.metadata().ok()?.len() >> 10));
    let mut sizes: Vec<_> = sizes.collect();
    sizes.sort_unstable();
    sizes
}

#[test]
fn segments_start_small_and_grow_with_use() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    for index in 1..=2 {
        let log = Log::open(dir.path(), growing()).unwrap();
        fill(&log.group(G), index, index, 1000);
        eventually("a spare", || log.metrics().read().segments_free == 1);
        assert_eq!(sizes(dir.path()), [64, 64]);
    }
    let log = Log::open(dir.path(), growing()).unwrap();
    fill(&log.group(G), 3, 40, 1000);
    // The small spare is removed if the log idles before it is used, as on a busy machine.
    let has_large = |count: usize| {
        let (sizes, large) = (sizes(dir.path()), vec![256; count]);
        matches!(sizes.strip_suffix(&large[..]), Some([64] | [64, 64]))
    };
    eventually("spares", || has_large(2));
    fill(&log.group(G), 41, 200, 1000);
    eventually("spares again", || has_large(3));
    log.group(G).purge(id(1, 200)).unwrap();
    vote(&log.group(G), b"sync");
    log.group(G).flushed(200, &live(&[]));
    eventually("small ones are gone", || sizes(dir.path()) == [256; 3]);
    drop(log);
    let log = Log::open(dir.path(), growing()).unwrap();
    eventually("as before", || log.metrics().read().segments_free == 2);
    assert_eq!(sizes(dir.path()), [256; 3]);
    fill(&log.group(G), 201, 210, 1000);
}

#[test]
fn a_large_entry_gets_a_full_size_segment_even_on_a_nearly_full_disk() {
    for disk_reserve_bytes in [0, u64::MAX / 2] {
        let dir = millrace_tests::fast_temp_dir().unwrap();
        let options = LogOptions {
            disk_reserve_bytes,
            ..growing()
        };
        let log = Log::open(dir.path(), options.clone()).unwrap();
        fill(&log.group(G), 1, 1, 1000);
        append(&log.group(G), vec![entry(1, 2, body(2, 192 << 10))]);
        fill(&log.group(G), 3, 4, 1000);
        drop(log);
        let log = Log::open(dir.path(), options).unwrap();
        assert_eq!(indexes(&log.group(G)), [1, 2, 3, 4]);
    }
}

#[test]
#[ignore = "needs root; run by tests/run disks"]
fn writes_resume_when_a_real_full_disk_has_space_again() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let _mounted = Tmpfs::mount(dir.path(), "1m");
    let ballast = dir.path().join("ballast");
    let log = open_with(&dir.path().join("log"), |it| it.free_segments_max = 2);
    eventually("spares", || log.metrics().read().segments_free == 2);
    std::fs::write(&ballast, vec![1; 640 << 10]).unwrap();
    let last = fill_until_full(&log);
    let (done, receiver) = waiter();
    let group = log.group(G);
    let entries = batch(last + 1..=last + 300, 1000);
    group.append(entries, done).unwrap();
    std::thread::sleep(std::time::Duration::from_millis(100));
    assert!(receiver.try_recv().is_err(), "it waits");
    std::fs::remove_file(&ballast).unwrap();
    receiver.recv().unwrap().unwrap();
    eventually("room again", || !log.space().full);
    assert_eq!(indexes(&group), (1..=last + 300).collect::<Vec<_>>());
}

#[test]
fn reserved_segments_outlast_a_full_disk_and_a_restart() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let segment = u64::from(options().segment_bytes);
    let log = Log::open(dir.path(), limited(12)).unwrap();
    assert_eq!(log.reserve(7, 1 << 60).unwrap(), Reservation::Refused);
    assert_eq!(log.space().reserved_bytes, 0);
    eventually("the reservation", || {
        log.reserve(7, 6 * segment).unwrap() == Reservation::Ready
    });
    fill_until_full(&log);
    log.release_spare();
    let space = log.space();
    assert!(space.free_bytes >= 6 * segment, "{space:?}");
    assert_eq!(log.reserve(8, 2 * segment).unwrap(), Reservation::Refused);
    drop(log);

    let log = Log::open(dir.path(), limited(12)).unwrap();
    log.reserve_surplus(7);
    let reserved = log.space().reserved_bytes;
    assert!(reserved >= 4 * segment, "{:?}", log.space());
    log.group(G).use_reservation(7, segment);
    assert_eq!(log.space().reserved_bytes, reserved - segment);
    log.retain_reservations(|id| id != 7);
    assert_eq!(log.space().reserved_bytes, 0);
    assert!(!log.space().full, "events may use what is released");
}

struct Tmpfs(std::path::PathBuf);

impl Tmpfs {
    fn mount(at: &std::path::Path, size: &str) -> Self {
        let mut mount = millrace_tests::command("mount");
        mount
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"])
            .arg(at);
        assert!(mount.status().unwrap().success(), "mounting needs root");
        Self(at.to_path_buf())
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _ = millrace_tests::command("umount")
            .arg("-l")
            .arg(&self.0)
            .status();
    }
}
