//! The past against a plain list of samples.

use std::cell::RefCell;
use std::collections::BTreeSet;

use millrace_model::QueueId;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Figures, QueueFigures, QueueState};
use millrace_model::watch::Range;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::past::Past;
use crate::ring::TIERS;
use crate::{file, sums};

const QUEUE: StatsKey = StatsKey::Queue(QueueId(1));
const START: u64 = 1_800_000_000;
const BYTES: usize = 1 << 20;

fn figures(ready: u64) -> Vec<u64> {
    let state = QueueState {
        ready,
        ..QueueState::default()
    };
    sums::list(&QueueFigures {
        state,
        ..QueueFigures::default()
    })
}

fn sample(past: &mut Past, at: u64, ready: u64) {
    if past.begin(at) {
        past.sample(at, QUEUE, &figures(ready));
        past.end(at);
    }
}

fn ready(past: &mut Past, range: Range, now: u64) -> (u64, u64, Vec<Option<u64>>) {
    let told = past.look(QUEUE, range, now);
    let ready = |figures: Vec<u64>| QueueFigures::read(&figures).expect("figures").state.ready;
    let points = told.points.into_iter().map(|point| point.map(ready));
    (told.from, told.step, points.collect())
}

/// Saves the past and reads it again.
fn restart(past: Past) -> Past {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("history");
    let past = RefCell::new(past);
    file::save(&path, |look| look(&past.borrow())).expect("saved");
    file::load(&path, BYTES).expect("whole")
}

/// What a list of samples says of a time, at a resolution.
fn expected(samples: &[(u64, u64)], at: u64, step: u64) -> Option<u64> {
    let before = samples.iter().rposition(|(taken, _)| *taken <= at)?;
    let is_gap = match samples.get(before + 1) {
        Some((next, _)) => next - samples[before].0 > 60,
        None => true,
    };
    if is_gap && samples[before].0 != at {
        return None;
    }
    // Each tick has the value of its first sample, and a tick without one that of the tick before.
    let first = |at: u64| samples.iter().find(|(taken, _)| taken / step == at / step);
    first(at)
        .or_else(|| first(samples[before].0))
        .map(|(_, value)| *value)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn the_past_is_what_the_samples_were(
        steps in vec((prop_oneof![20 => 1..4_u64, 1 => 7..300_u64], 0..5_u64, prop::bool::weighted(0.02)), 1..400),
        asked in vec((0..90_000_u64, 0..20_000_u64, 0..4_000_u64), 1..8),
    ) {
        let (mut past, mut samples, mut at) = (Past::new(BYTES), Vec::new(), START);
        for (ticks, value, restarts) in steps {
            at += 10 * ticks;
            sample(&mut past, at, value);
            samples.push((at, value));
            if restarts {
                past = restart(past);
            }
        }
        for (ago, length, step) in asked {
            let range = Range { from: at - ago, until: (at - ago + length).min(at), step };
            let (from, step, points) = ready(&mut past, range, at);
            let tier = TIERS.iter().find(|tier| ago <= tier.span).expect("a day is kept");
            prop_assert!(step >= range.step.max(tier.step) && from >= range.from);
            for (place, point) in points.iter().enumerate() {
                let time = from + step * place as u64;
                prop_assert_eq!(*point, expected(&samples, time, tier.step), "{}", time);
            }
        }
    }
}

#[test]
fn the_last_hour_and_the_last_day_are_as_fine_as_they_are_kept() {
    let mut past = Past::new(BYTES);
    (0..=9_000).for_each(|tick| sample(&mut past, START + 10 * tick, tick));
    let now = START + 90_000;
    for (span, step) in [(3_600, 20), (86_400, 480)] {
        // As charts ask: for a point before the first one, and a moment later.
        let range = Range {
            from: now - span - step,
            until: now,
            step,
        };
        let (_, told, points) = ready(&mut past, range, now + 2);
        assert_eq!(told, step);
        assert!(points.iter().all(Option::is_some), "{points:?}");
    }
}

#[test]
fn what_nobody_looks_at_gives_way() {
    let mut past = Past::new(60_000);
    let things: Vec<_> = (0..20).map(|id| StatsKey::Queue(QueueId(id))).collect();
    for tick in 1..=360 {
        let at = START + 10 * tick;
        assert!(past.begin(at));
        for thing in &things {
            past.sample(at, *thing, &figures(tick * 1_000));
        }
        past.end(at);
        assert!(past.bytes <= 60_000, "{} bytes", past.bytes);
        let range = Range {
            from: START,
            until: at,
            step: 10,
        };
        past.look(things[7], range, at);
    }
    let now = START + 3_600;
    let range = Range {
        from: START + 10,
        until: now,
        step: 10,
    };
    let mut known = |thing| {
        let told = past.look(thing, range, now).points;
        told.into_iter().flatten().collect::<BTreeSet<_>>().len()
    };
    assert_eq!(known(things[7]), 360, "somebody looks at it");
    assert!(
        known(things[8]) < 360,
        "coarser figures stand for the fine ones"
    );
}

#[test]
fn very_many_unused_queues_take_no_past_away() {
    let (mut past, busy) = (Past::new(60_000), StatsKey::Queue(QueueId(1_000)));
    for tick in 1..=360 {
        let at = START + 10 * tick;
        assert!(past.begin(at));
        for id in 0..1_000 {
            past.sample(at, StatsKey::Queue(QueueId(id)), &figures(0));
        }
        past.sample(at, busy, &figures(tick));
        past.end(at);
    }
    let range = Range {
        from: START + 10,
        until: START + 3_600,
        step: 10,
    };
    let told = past.look(busy, range, START + 3_600).points;
    let known: BTreeSet<_> = told.into_iter().flatten().collect();
    assert_eq!(known.len(), 360);
}

#[test]
fn a_clock_that_goes_back_takes_the_later_past_along() {
    let mut past = Past::new(BYTES);
    (1..=60).for_each(|tick| sample(&mut past, START + 10 * tick, tick));
    (31..=40).for_each(|tick| sample(&mut past, START + 10 * tick, 100 + tick));
    let range = Range {
        from: START + 280,
        until: START + 600,
        step: 10,
    };
    let (_, _, points) = ready(&mut past, range, START + 400);
    let told: Vec<_> = points.into_iter().flatten().collect();
    let expected = (28..=30).chain(131..=140);
    assert_eq!(told, expected.collect::<Vec<_>>());
}

#[test]
fn totals_of_all_queues_never_fall() {
    let mut past = Past::new(BYTES);
    let total = |past: &mut Past, at| {
        let range = Range {
            from: at,
            until: at,
            step: 10,
        };
        let told = past.look(StatsKey::Queues, range, at).points.remove(0);
        QueueFigures::read(&told.expect("known"))
            .expect("figures")
            .totals
            .sent
    };
    let sent = |sent| {
        let mut figures = QueueFigures::default();
        figures.totals.sent = sent;
        sums::list(&figures)
    };
    let mut before = 0;
    for tick in 1..=200 {
        let at = START + 10 * tick;
        assert!(past.begin(at));
        past.sample(at, QUEUE, &sent(tick));
        if tick < 100 {
            past.sample(at, StatsKey::Queue(QueueId(2)), &sent(1_000));
        }
        past.end(at);
        let now = total(&mut past, at);
        assert_eq!(now, 1_000 + tick);
        assert!(now > before);
        before = now;
    }
}

#[test]
fn a_damaged_file_is_told_from_a_whole_one() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("history");
    assert!(file::load(&path, BYTES).expect("none yet").rings.is_empty());
    let mut past = Past::new(BYTES);
    (1..=500).for_each(|tick| sample(&mut past, START + 10 * tick, tick % 7));
    file::save(&path, |look| look(&past)).expect("saved");
    let whole = std::fs::read(&path).expect("there");
    let read = file::load(&path, BYTES).expect("whole");
    let bytes = read.rings.values().map(|ring| ring.size());
    assert_eq!(read.bytes, bytes.sum::<usize>(), "each is counted once");
    assert_eq!(read.rings, past.rings);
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
    file::save(&path, |look| look(&past)).expect_err("in the way");
    let left = std::fs::read_dir(folder.path()).expect("there");
    assert_eq!(left.count(), 1, "nothing half written stays");
}
