//! Compares this node's wall clock with those that the voters report.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use millrace_model::admin::health::{AGREEMENT_MS, ClockVerdict, GroupTime, Vitals};
use millrace_model::admin::time_sync::offset_ms;
use millrace_model::{GroupId, Timestamp};

use super::Node;
use crate::platform;
use crate::raft::wall_clock::{Opinion, RunningTime};

impl Node {
    /// Forms a new opinion from the `reports` that other members have just given.
    pub(crate) fn compare_clocks(&self, voters: &[u64], reports: &BTreeMap<u64, Vitals>) {
        let own_time = Timestamp(platform::time_of_day_ms());
        let time_of = |voter: &u64| {
            if *voter == self.options.node {
                return Some(own_time);
            }
            // An older release reports no clock, and must not leave the others without a majority.
            Some(reports.get(voter)?.time_of_day.unwrap_or(own_time))
        };
        let times = Vec::from_iter(voters.iter().filter_map(time_of));
        let offsets_ms = Vec::from_iter(times.iter().map(|time| offset_ms(*time, own_time)));

        let verdict = ClockVerdict::of(&offsets_ms, voters.len());
        let error_ms = verdict.error_ms();
        let agreed = error_ms.map(|ms| Timestamp(own_time.0.saturating_add_signed(-ms)));

        let earliest_clock = times.into_iter().min().unwrap_or(own_time);
        self.peers.wall_clock.set(Opinion {
            verdict,
            agreed: agreed.map(RunningTime::starting_at),
            kept: kept_times(reports),
            reached: self
                .last_entry_time()
                .map_or(earliest_clock, |time| time.min(earliest_clock)),
        });
    }

    /// Whether neither a majority nor the time of group 0 confirms this node's time of day.
    pub(crate) fn is_clock_in_doubt(&self) -> bool {
        self.peers.wall_clock.agreed().is_none() && !self.is_clock_steady()
    }

    /// Whether this node's time of day is close to the time that group 0 has kept.
    pub(crate) fn is_clock_steady(&self) -> bool {
        let is_close = |time: GroupTime| time.unsynced_ms.unsigned_abs() <= AGREEMENT_MS;
        self.meta.clock().report().is_some_and(is_close)
    }

    /// The real time of the latest entry of any group; `None` in a new cluster.
    fn last_entry_time(&self) -> Option<Timestamp> {
        let times = self.groups().filter_map(|group| {
            let view = group.view();
            let at = Timestamp(view.at.load(Ordering::Relaxed));
            (at.0 > 0).then(|| view.sync.lock().to_real(at))
        });
        times.max()
    }
}

fn kept_times(reports: &BTreeMap<u64, Vitals>) -> BTreeMap<GroupId, RunningTime> {
    let mut latest = BTreeMap::new();
    for (id, replica) in reports.values().flat_map(|vitals| &vitals.replicas) {
        if let Some(time) = replica.time {
            let known = latest.entry(*id).or_insert(time.now);
            *known = time.now.max(*known);
        }
    }

    let times = latest.into_iter();
    times
        .map(|(id, time)| (id, RunningTime::starting_at(time)))
        .collect()
}
