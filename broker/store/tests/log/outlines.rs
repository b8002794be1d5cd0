//! Tests loading old segments from their outlines at startup.

use std::path::{Path, PathBuf};

use millrace_model::GroupId;
use millrace_store::log::{Log, LogError, LogOptions};

use crate::support::{
    self, G, all, append, body, entry, fill, flip, id, segment_files, truncate, vote,
};

const OTHER: GroupId = GroupId(7);

/// Opens the log, reading only the active segment and one more.
fn open(dir: &Path) -> Result<Log, LogError> {
    let opening_read_bytes = Some(128 << 10);
    Log::open(
        dir,
        LogOptions {
            opening_read_bytes,
            ..support::options()
        },
    )
}

/// Writes all kinds of records for two groups, over more than ten segments.
fn write(log: &Log) {
    let (group, other) = (log.group(G), log.group(OTHER));
    for term in 1..=4 {
        vote(&group, b"a vote");
        for index in group.last().map_or(1, |it| it.index + 1)..=term * 20 {
            let length = [0, 100, 9_000, 20_000][index as usize % 4];
            append(&group, vec![entry(term, index, body(index, length))]);
            let next = other.last().map_or(1, |it| it.index + 1);
            fill(&other, next, next, 300);
        }
        truncate(&group, Some(term * 20 - 3));
    }
    group.purge(id(1, 10)).unwrap();
}

fn outlines(dir: &Path) -> Vec<PathBuf> {
    let paths = segment_files(dir).into_iter();
    let paths = paths.map(|it| it.with_extension("outline"));
    paths.filter(|it| it.exists()).collect()
}

fn verify(log: &Log) -> Result<u64, LogError> {
    let steps = std::iter::from_fn(|| log.verify_more().transpose());
    steps.map(|it| it.map(u64::from)).sum()
}

/// Returns all observable state, including the payload of a purged entry.
fn contents(log: &Log) -> impl PartialEq + std::fmt::Debug + use<> {
    let groups = [G, OTHER].map(|id| {
        let group = log.group(id);
        (all(&group), group.read_vote(), group.purged(), group.last())
    });
    let sizes = Vec::from_iter(log.segments().iter().map(|it| (it.id, it.bytes)));
    (
        groups,
        sizes[..sizes.len() - 1].to_vec(),
        log.group(G).payload(3, 17_000, 50).unwrap(),
    )
}

#[test]
fn outlines_give_the_same_log_as_the_segments() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    write(&open(dir.path()).unwrap());
    let (count, segments) = (outlines(dir.path()).len(), segment_files(dir.path()).len());
    assert!(count > 8 && count == segments - 2, "{count} of {segments}");
    let whole = support::open(dir.path());
    assert_eq!(verify(&whole).unwrap(), 0, "it has read everything");
    let expected = contents(&whole);
    drop(whole);
    let log = open(dir.path()).unwrap();
    assert!(contents(&log) == expected);
    let skipped: u64 = log
        .segments()
        .iter()
        .take(count)
        .map(|it| it.bytes - 64)
        .sum();
    assert_eq!(verify(&log).unwrap(), skipped);
}

#[test]
fn missing_and_damaged_outlines_are_written_again() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    write(&support::open(dir.path()));
    assert!(outlines(dir.path()).is_empty());
    let expected = contents(&open(dir.path()).unwrap());
    let files = outlines(dir.path());
    let read = || Vec::from_iter(files.iter().map(|it| std::fs::read(it).unwrap()));
    let intact = read();
    flip(&files[0], 20);
    std::fs::write(&files[1], &intact[1][..30]).unwrap();
    std::fs::write(&files[2], &intact[3]).unwrap();
    std::fs::remove_file(&files[4]).unwrap();
    assert!(contents(&open(dir.path()).unwrap()) == expected);
    assert_eq!(read(), intact);
}

#[test]
fn a_segment_that_was_resumed_gets_a_whole_outline() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    for index in 1..=30 {
        fill(&open(dir.path()).unwrap().group(G), index, index, 15_000);
    }
    let log = open(dir.path()).unwrap();
    assert!(verify(&log).unwrap() > 200_000);
    let expected = (1..=30).map(|index| entry(1, index, body(index, 15_000)));
    assert!(all(&log.group(G)).into_iter().eq(expected));
}

#[test]
fn damage_in_a_skipped_segment_is_found_after_each_open() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    fill(&open(dir.path()).unwrap().group(G), 1, 30, 15_000);
    flip(&segment_files(dir.path())[0], 20_000);
    let log = open(dir.path()).unwrap();
    let result = log.group(G).payload(2, 0, 10);
    assert!(matches!(result, Err(LogError::Damage(_))));
    let found = verify(&log).unwrap_err();
    assert!(matches!(found, LogError::Damage(_)), "{found}");
    drop(log);

    let log = open(dir.path()).unwrap();
    assert_eq!(verify(&log).unwrap_err().to_string(), found.to_string());
    assert_eq!(log.damage().unwrap().to_string(), found.to_string());
    drop(log);

    let read_in_full = Log::open(dir.path(), support::options());
    assert_eq!(read_in_full.unwrap_err().to_string(), found.to_string());
}

#[test]
fn a_repeated_verification_finds_new_damage_in_the_active_segment() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = open(dir.path()).unwrap();
    fill(&log.group(G), 1, 3, 15_000);
    log.restart_verification();
    assert!(verify(&log).unwrap() > 45_000);

    flip(&segment_files(dir.path())[0], 20_000);
    log.restart_verification();
    verify(&log).unwrap_err();

    log.leave_damaged_segment();
    fill(&log.group(G), 4, 4, 10);
    assert_eq!(log.group(G).last_in_damaged_segments(), Some(3));
}

#[test]
fn a_log_with_copies_elsewhere_opens_with_its_vote_and_all_other_entries() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = support::open(dir.path());
    fill(&log.group(G), 1, 7, 15_000);
    vote(&log.group(G), b"a vote");
    drop(log);
    for segment in segment_files(dir.path()) {
        flip(&segment, 20_000);
    }

    let options = LogOptions {
        opens_damaged: true,
        ..support::options()
    };
    let log = Log::open(dir.path(), options).unwrap();
    let group = log.group(G);
    assert_eq!(group.last_in_damaged_segments(), Some(7));
    assert_eq!(group.read_vote().unwrap(), &b"a vote"[..]);
    let unreadable = (1..=7).filter(|index| group.payload(*index, 0, 10).is_err());
    assert_eq!(Vec::from_iter(unreadable), [2, 6]);
}

#[test]
fn an_outline_is_deleted_with_its_segment() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = open(dir.path()).unwrap();
    let group = log.group(G);
    fill(&group, 1, 30, 15_000);
    let files = outlines(dir.path());
    group.purge(id(1, 30)).unwrap();
    group.flushed(30, &support::live(&[]));
    fill(&group, 31, 32, 10);
    log.close().unwrap();
    assert!(
        files.len() > 3 && !files.iter().any(|it| it.exists()),
        "{files:?}"
    );
}
