//! Truncated entries whose segments outlive the records of their truncation.

use std::collections::BTreeSet;

use millrace_model::GroupId;
use millrace_store::log::{GroupLog, Log, SegmentId};
use proptest::prelude::*;

use crate::support::*;

const GROUPS: [GroupId; 2] = [GroupId(1), GroupId(2)];

/// Returns a body that is unique to this term and index.
fn unique_body(term: u64, index: u64, len: usize) -> Vec<u8> {
    body(index + term * 1_000, len)
}

fn reopen(dir: &std::path::Path) -> Log {
    open_with(dir, |it| it.cache_bytes = 0)
}

fn last(group: &GroupLog) -> u64 {
    group.last().map_or(0, |last| last.index)
}

/// Appends `count` entries of `term`.
fn extend(group: &GroupLog, term: u64, count: u64, len: usize) {
    let first = last(group) + 1;
    let entries = first..first + count;
    let entries = entries.map(|index| entry(term, index, unique_body(term, index, len)));
    append(group, entries.collect());
}

/// Appends entries of `group` until a new segment starts.
fn rotate(log: &Log, group: GroupId) {
    let before = log.segments().len();
    while log.segments().len() == before {
        extend(&log.group(group), 1, 1, 9_000);
    }
}

/// Purges all entries of `group` but the last, and reports that its tables refer to `kept`.
fn purge_and_flush(log: &Log, group: GroupId, kept: &BTreeSet<SegmentId>) {
    let group = log.group(group);
    let Some(upto) = group.log_id(last(&group).saturating_sub(1)) else {
        return;
    };
    group.purge(upto).unwrap();
    // The next sync makes the purge durable.
    vote(&group, b"next");
    group.flushed(upto.index, kept);
}

/// Waits until all recyclable segments are recycled.
fn settle(log: &Log) {
    for _ in 0..2 {
        vote(&log.group(GROUPS[0]), b"settled");
    }
}

/// The segment and the first bytes of an entry.
type Lookup = (Option<SegmentId>, Result<Vec<u8>, String>);

/// Looks up every index that the groups have used.
fn lookups(log: &Log) -> Vec<Lookup> {
    let groups = GROUPS.map(|group| log.group(group));
    let entries = groups
        .iter()
        .flat_map(|group| (0..=last(group)).map(move |index| (group, index)));
    let lookups = entries.map(|(group, index)| {
        let bytes = group.payload(index, 0, 8).map(|bytes| bytes.to_vec());
        (group.segment_of(index), bytes.map_err(|e| e.to_string()))
    });
    lookups.collect()
}

/// The segment with the truncation and the replacement entries is recycled, but the one with the
/// truncated entries is not.
#[test]
fn a_truncated_entry_is_not_served_after_its_replacement_is_recycled() {
    let dir = millrace_tests::fast_temp_dir().unwrap();
    let log = reopen(dir.path());
    let group = log.group(GROUPS[0]);
    extend(&group, 1, 9, 100);
    let first = group.segment_of(9).unwrap();
    rotate(&log, GROUPS[1]);
    truncate(&group, Some(6));
    extend(&group, 2, 4, 100);
    let second = group.segment_of(7).unwrap();
    assert_ne!(first, second);
    rotate(&log, GROUPS[1]);
    extend(&group, 2, 1, 100);
    for group in GROUPS {
        purge_and_flush(&log, group, &live(&[first]));
    }
    eventually("the second segment is recycled", || {
        log.segments().iter().all(|segment| segment.id != second)
    });
    let again = copy(dir.path());
    let again = reopen(again.path()).group(GROUPS[0]);
    for index in 1..=6 {
        assert_eq!(again.segment_of(index), Some(first));
        assert_eq!(
            again.payload(index, 0, 100).unwrap(),
            unique_body(1, index, 100)
        );
    }
    for index in 7..=9 {
        assert_eq!(again.segment_of(index), None, "entry {index}");
        assert!(again.payload(index, 0, 100).is_err(), "entry {index}");
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Append {
        group: usize,
        count: u64,
        len: usize,
    },
    Truncate {
        group: usize,
        back: u64,
    },
    /// Recycles all purged segments, except those in the bit mask `kept`.
    Recycle {
        kept: u16,
    },
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let group = 0..2_usize;
    prop_oneof![
        6 => (group.clone(), 1..8_u64, prop_oneof![10..200_usize, 9_000..20_000_usize])
            .prop_map(|(group, count, len)| Step::Append { group, count, len }),
        4 => (group, 0..10_u64).prop_map(|(group, back)| Step::Truncate { group, back }),
        2 => any::<u16>().prop_map(|kept| Step::Recycle { kept }),
        1 => Just(Step::Restart),
    ]
}

fn run(log: &Log, term: u64, step: Step) {
    match step {
        Step::Append { group, count, len } => {
            extend(&log.group(GROUPS[group]), term, count, len);
        }
        Step::Truncate { group, back } => {
            let group = log.group(GROUPS[group]);
            let purged = group.purged().map_or(0, |purged| purged.index);
            let keep = last(&group).saturating_sub(back).max(purged);
            truncate(&group, (keep > 0).then_some(keep));
        }
        Step::Recycle { kept } => {
            let segments = log.segments();
            let segments = segments.iter().enumerate();
            let kept = segments.filter(|(nth, _)| kept & (1 << (nth % 16)) != 0);
            let kept: BTreeSet<_> = kept.map(|(_, segment)| segment.id).collect();
            for group in GROUPS {
                purge_and_flush(log, group, &kept);
            }
            settle(log);
        }
        Step::Restart => {}
    }
}

proptest! {
    // Each case waits for the disk hundreds of times.
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 16))]

    #[test]
    fn every_lookup_has_the_same_result_after_a_restart(
        steps in prop::collection::vec(step(), 1..60)
    ) {
        let mut dir = millrace_tests::fast_temp_dir().unwrap();
        let mut log = reopen(dir.path());
        for (term, step) in (1..).zip(steps) {
            run(&log, term, step);
            if matches!(step, Step::Recycle { .. } | Step::Restart) {
                settle(&log);
                let crashed = copy(dir.path());
                let again = reopen(crashed.path());
                prop_assert_eq!(lookups(&again), lookups(&log));
                if matches!(step, Step::Restart) {
                    (log, dir) = (again, crashed);
                }
            }
        }
    }
}

#[test]
fn a_reset_group_stays_empty_and_pins_nothing() {
    for recycles_record in [false, true] {
        let dir = millrace_tests::fast_temp_dir().unwrap();
        let log = reopen(dir.path());
        let [other, group] = GROUPS.map(|id| log.group(id));
        extend(&other, 1, 1, 100);
        extend(&group, 5, 9, 100);
        vote(&group, b"old");
        group.purge(id(5, 4)).unwrap();
        group.save_committed(Some(id(5, 9)));
        let shared = group.segment_of(9).unwrap();
        rotate(&log, other.id());
        let record = log.segments().last().unwrap().id;
        let (done, durable) = waiter();
        group.reset(done).unwrap();
        durable.recv().unwrap().unwrap();
        assert_eq!(log.segments()[0].needed_by, 1);
        if recycles_record {
            rotate(&log, other.id());
            purge_and_flush(&log, other.id(), &live(&[shared]));
            settle(&log);
            assert!(log.segments().iter().all(|it| it.id != record));
        }
        drop(log);

        let log = reopen(dir.path());
        let group = log.group(GROUPS[1]);
        assert_eq!(
            [group.last(), group.purged(), group.read_committed()],
            [None; 3]
        );
        assert_eq!((group.read_vote(), group.segment_of(9)), (None, None));
        assert_eq!(
            (log.segments()[0].id, log.segments()[0].needed_by),
            (shared, 1)
        );
        extend(&group, 2, 3, 100);
        drop(log);

        let entries = all(&reopen(dir.path()).group(GROUPS[1]));
        let ids: Vec<_> = entries.iter().map(|it| (it.term, it.index)).collect();
        assert_eq!(ids, [(2, 1), (2, 2), (2, 3)]);
    }
}
