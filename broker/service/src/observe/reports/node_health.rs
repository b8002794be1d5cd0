//! The recent reports of each node, for faults that a single report does not show.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use millrace_model::Timestamp;
use millrace_model::observe::histogram::Spent;
use millrace_model::observe::report::Report;

/// Rounds of reports that are kept: two minutes.
const ROUNDS: usize = 24;

/// Rounds over which syncs are averaged: half a minute.
const SYNC_ROUNDS: usize = 6;

/// Fewer syncs say little about a disk.
const SYNCS_MIN: u64 = 20;

/// What the recent reports of a node show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::observe) struct Health {
    /// How often it stopped responding and then went on without a restart.
    pub(in crate::observe) gaps: u64,
    /// Whether it missed the last two reports.
    pub(in crate::observe) is_silent: bool,
    /// The mean duration of its recent syncs in microseconds; 0 if there were too few.
    pub(in crate::observe) sync_micros: u64,
    /// How long its current write has taken so far, in microseconds.
    pub(in crate::observe) writing_micros: u64,
}

#[derive(Clone, Copy)]
struct Sample {
    started_at: Timestamp,
    syncs: Spent,
    writing_micros: u64,
}

/// The samples of each node since its start, with `None` for a missed report.
#[derive(Default)]
pub(in crate::observe) struct NodeHealth(Mutex<BTreeMap<u64, VecDeque<Option<Sample>>>>);

impl NodeHealth {
    pub(in crate::observe) fn add(&self, reports: &BTreeMap<u64, Option<Report>>) {
        let mut nodes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        nodes.retain(|node, _| reports.contains_key(node));
        for (node, report) in reports {
            let samples = nodes.entry(*node).or_default();
            let sample = report.as_ref().map(|it| Sample {
                started_at: it.started_at,
                syncs: it.usage.syncs,
                writing_micros: it.node.sync_micros,
            });
            let started_at = samples.iter().flatten().last().map(|it| it.started_at);
            if sample.is_some_and(|it| Some(it.started_at) != started_at) {
                samples.clear();
            }
            if samples.len() == ROUNDS {
                samples.pop_front();
            }
            samples.push_back(sample);
        }
    }

    pub(in crate::observe) fn of(&self, node: u64) -> Health {
        let nodes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(samples) = nodes.get(&node) else {
            return Health::default();
        };
        let pairs = samples.iter().zip(samples.iter().skip(1));
        let recent = || samples.iter().rev().take(SYNC_ROUNDS + 1).flatten();
        let syncs = recent().next().zip(recent().last());
        Health {
            gaps: pairs.filter(|(a, b)| a.is_none() && b.is_some()).count() as u64,
            is_silent: samples.len() > 1 && samples.iter().rev().take(2).all(Option::is_none),
            sync_micros: syncs
                .filter(|(last, first)| last.syncs.count >= first.syncs.count + SYNCS_MIN)
                .map_or(0, |(last, first)| last.syncs.mean_since(first.syncs)),
            writing_micros: samples
                .back()
                .copied()
                .flatten()
                .map_or(0, |it| it.writing_micros),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_is_no_gap_and_few_syncs_are_no_mean() {
        let nodes = NodeHealth::default();
        let add = |sample: Option<(u64, u64)>| {
            let report = sample.map(|(started_at, count)| {
                let mut report = Report::default();
                (report.started_at, report.usage.syncs.count) = (Timestamp(started_at), count);
                report.usage.syncs.micros = count * 70_000;
                report
            });
            nodes.add(&[(1, report)].into());
            nodes.of(1)
        };
        add(Some((1, 0)));
        assert!(!add(None).is_silent);
        assert_eq!(add(Some((1, 19))).sync_micros, 0);
        add(None);
        assert!(add(None).is_silent);
        let health = add(Some((1, 20)));
        assert_eq!((health.gaps, health.sync_micros), (2, 70_000));
        add(None);
        assert_eq!(add(Some((2, 5))), Health::default());
    }
}
