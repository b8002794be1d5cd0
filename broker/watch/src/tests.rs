//! Tests the history, mostly by comparing it with a plain list of samples.

use std::cell::RefCell;
use std::collections::BTreeSet;

use millrace_model::QueueId;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{QueueState, QueueStats, Stats};
use millrace_model::watch::Range;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::history::History;
use crate::series::TIERS;
use crate::{file, sums};

const QUEUE: StatsKey = StatsKey::Queue(QueueId(1));
const START: u64 = 1_800_000_000;
const BYTES: usize = 1 << 20;

fn stats(ready: u64) -> Vec<u64> {
    let state = QueueState {
        ready,
        ..QueueState::default()
    };
    sums::to_values(&QueueStats {
        state,
        ..QueueStats::default()
    })
}

fn sample(history: &mut History, at: u64, ready: u64) {
    if history.begin(at) {
        history.sample(at, QUEUE, &stats(ready));
        history.end(at);
    }
}

fn ready(history: &mut History, range: Range, now: u64) -> (u64, u64, Vec<Option<u64>>) {
    let actual = history.view(QUEUE, range, now);
    let ready = |stats: Vec<u64>| QueueStats::read(&stats).expect("figures").state.ready;
    let points = actual.points.into_iter().map(|point| point.map(ready));
    (actual.from, actual.step, points.collect())
}

/// Returns a range at the finest resolution.
fn fine_range(from: u64, until: u64) -> Range {
    Range {
        from,
        until,
        step: 10,
    }
}

/// Saves the history and loads it again.
fn restart(history: History) -> History {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("history");
    let history = RefCell::new(history);
    file::save(&path, |read| read(&history.borrow())).expect("saved");
    file::load(&path, BYTES).expect("whole")
}

/// Returns the value that `samples` imply for the time `at`, at the resolution `step`.
fn expected(samples: &[(u64, u64)], at: u64, step: u64) -> Option<u64> {
    let before = samples.iter().rposition(|(taken, _)| *taken <= at)?;
    let is_gap = match samples.get(before + 1) {
        Some((next, _)) => next - samples[before].0 > 60,
        None => true,
    };
    if is_gap && samples[before].0 != at {
        return None;
    }
    // A tick has the value of its first sample, or else the value of the previous tick.
    let first = |at: u64| samples.iter().find(|(taken, _)| taken / step == at / step);
    first(at)
        .or_else(|| first(samples[before].0))
        .map(|(_, value)| *value)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn the_history_matches_the_samples(
        steps in vec(
            (prop_oneof![20 => 1..4_u64, 1 => 7..300_u64], 0..5_u64, prop::bool::weighted(0.02)),
            1..400,
        ),
        queries in vec((0..90_000_u64, 0..20_000_u64, 0..4_000_u64), 1..8),
    ) {
        let (mut history, mut samples, mut at) = (History::new(BYTES), Vec::new(), START);
        for (ticks, value, restarts) in steps {
            at += 10 * ticks;
            sample(&mut history, at, value);
            samples.push((at, value));
            if restarts {
                history = restart(history);
            }
        }
        for (ago, length, step) in queries {
            let range = Range { from: at - ago, until: (at - ago + length).min(at), step };
            let (from, step, points) = ready(&mut history, range, at);
            let tier = TIERS.iter().find(|tier| ago <= tier.span).expect("a day is kept");
            prop_assert!(step >= range.step.max(tier.step) && from >= range.from);
            for (index, point) in points.iter().enumerate() {
                let time = from + step * index as u64;
                prop_assert_eq!(*point, expected(&samples, time, tier.step), "{}", time);
            }
        }
    }
}

#[test]
fn the_last_hour_and_the_last_day_have_their_full_resolution() {
    let mut history = History::new(BYTES);
    (0..=9_000).for_each(|tick| sample(&mut history, START + 10 * tick, tick));
    let now = START + 90_000;
    for (span, step) in [(3_600, 20), (86_400, 480)] {
        // Like a chart, request one extra point, and do so a moment late.
        let range = Range {
            from: now - span - step,
            until: now,
            step,
        };
        let (_, actual, points) = ready(&mut history, range, now + 2);
        assert_eq!(actual, step);
        assert!(points.iter().all(Option::is_some), "{points:?}");
    }
}

#[test]
fn unviewed_series_are_evicted_first() {
    let mut history = History::new(60_000);
    let keys: Vec<_> = (0..20).map(|id| StatsKey::Queue(QueueId(id))).collect();
    for tick in 1..=360 {
        let at = START + 10 * tick;
        assert!(history.begin(at));
        for key in &keys {
            history.sample(at, *key, &stats(tick * 1_000));
        }
        history.end(at);
        assert!(history.bytes <= 60_000, "{} bytes", history.bytes);
        let range = fine_range(START, at);
        history.view(keys[7], range, at);
    }
    let now = START + 3_600;
    let range = fine_range(START + 10, now);
    let mut known = |key| {
        let actual = history.view(key, range, now).points;
        actual.into_iter().flatten().collect::<BTreeSet<_>>().len()
    };
    assert_eq!(known(keys[7]), 360, "a viewed queue keeps its fine tier");
    assert!(
        known(keys[8]) < 360,
        "a coarser tier replaces the evicted one"
    );
}

#[test]
fn unused_queues_do_not_displace_the_history_of_a_busy_one() {
    let (mut history, busy) = (History::new(60_000), StatsKey::Queue(QueueId(1_000)));
    for tick in 1..=360 {
        let at = START + 10 * tick;
        assert!(history.begin(at));
        for id in 0..1_000 {
            history.sample(at, StatsKey::Queue(QueueId(id)), &stats(0));
        }
        history.sample(at, busy, &stats(tick));
        history.end(at);
    }
    let range = fine_range(START + 10, START + 3_600);
    let actual = history.view(busy, range, START + 3_600).points;
    let known: BTreeSet<_> = actual.into_iter().flatten().collect();
    assert_eq!(known.len(), 360);
}

#[test]
fn a_backward_clock_jump_drops_the_later_samples() {
    let mut history = History::new(BYTES);
    (1..=60).for_each(|tick| sample(&mut history, START + 10 * tick, tick));
    (31..=40).for_each(|tick| sample(&mut history, START + 10 * tick, 100 + tick));
    let range = fine_range(START + 280, START + 600);
    let (_, _, points) = ready(&mut history, range, START + 400);
    let actual: Vec<_> = points.into_iter().flatten().collect();
    let expected = (28..=30).chain(131..=140);
    assert_eq!(actual, expected.collect::<Vec<_>>());
}

#[test]
fn totals_of_all_queues_never_fall() {
    let mut history = History::new(BYTES);
    let total = |history: &mut History, at| {
        let range = fine_range(at, at);
        let actual = history.view(StatsKey::Queues, range, at).points.remove(0);
        QueueStats::read(&actual.expect("known"))
            .expect("figures")
            .totals
            .sent
    };
    let sent = |sent| {
        let mut stats = QueueStats::default();
        stats.totals.sent = sent;
        sums::to_values(&stats)
    };
    let mut before = 0;
    for tick in 1..=200 {
        let at = START + 10 * tick;
        assert!(history.begin(at));
        history.sample(at, QUEUE, &sent(tick));
        if tick < 100 {
            history.sample(at, StatsKey::Queue(QueueId(2)), &sent(1_000));
        }
        history.end(at);
        let now = total(&mut history, at);
        assert_eq!(now, 1_000 + tick);
        assert!(now > before);
        before = now;
    }
}

#[test]
fn a_damaged_file_is_detected() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("history");
    assert!(
        file::load(&path, BYTES)
            .expect("none yet")
            .by_resource
            .is_empty()
    );
    let mut history = History::new(BYTES);
    (1..=500).for_each(|tick| sample(&mut history, START + 10 * tick, tick % 7));
    file::save(&path, |read| read(&history)).expect("saved");
    let whole = std::fs::read(&path).expect("there");
    let read = file::load(&path, BYTES).expect("whole");
    let bytes = read.by_resource.values().map(|series| series.size());
    assert_eq!(read.bytes, bytes.sum::<usize>(), "each is counted once");
    assert_eq!(read.by_resource, history.by_resource);
    for at in [0, 25, whole.len() / 2, whole.len() - 1] {
        let mut bytes = whole.clone();
        bytes[at] ^= 4;
        std::fs::write(&path, &bytes).expect("written");
        file::load(&path, BYTES).expect_err("damaged");
        std::fs::write(&path, &whole[..at]).expect("written");
        file::load(&path, BYTES).expect_err("cut");
    }
    std::fs::remove_file(&path).expect("removed");
    std::fs::create_dir(&path).expect("in the way");
    file::save(&path, |read| read(&history)).expect_err("in the way");
    let left = std::fs::read_dir(folder.path()).expect("there");
    assert_eq!(left.count(), 1, "nothing half written stays");
}
