//! Judges a node's wall clock by those of the voters, and a group's time by the wall clocks.

use std::collections::BTreeMap;

use super::{ClockVerdict, Condition, GroupFacts, GroupTime, Health, NodeFacts, Symptom, Vitals};
use crate::GroupId;
use crate::admin::time_sync::{duration_text, offset_text};

/// Two clocks agree if they differ by no more than this.
pub const AGREEMENT_MS: u64 = 5 * 60_000;

/// A group's time differs from another one, or from the clock of a single node, from this offset.
pub const TIME_OFFSET_MS: u64 = 60_000;

impl ClockVerdict {
    /// Judges a node's clock. `offsets_ms` has, for each of the `voters` that has reported, how far
    /// its clock is ahead of the node's.
    #[must_use]
    pub fn of(offsets_ms: &[i64], voters: usize) -> Self {
        let is_majority = |count: usize| count * 2 > voters;
        if !is_majority(offsets_ms.len()) {
            return Self::Unknown;
        }

        let has_majority = |clock_ms: i64| {
            let agreeing = offsets_ms
                .iter()
                .filter(|other_ms| other_ms.abs_diff(clock_ms) <= AGREEMENT_MS);
            is_majority(agreeing.count())
        };
        if has_majority(0) {
            return Self::Confirmed;
        }

        let mut sorted_ms = offsets_ms.to_vec();
        sorted_ms.sort_unstable();
        let spread_ms = sorted_ms[0].abs_diff(sorted_ms[sorted_ms.len() - 1]);

        sorted_ms.retain(|clock_ms| has_majority(*clock_ms));
        match sorted_ms.get(sorted_ms.len() / 2) {
            Some(median_ms) => Self::Outvoted {
                offset_ms: -median_ms,
            },
            None => Self::InDoubt { spread_ms },
        }
    }

    /// How far the node's clock is ahead of the majority's time; `None` if there is no such time.
    #[must_use]
    pub fn error_ms(self) -> Option<i64> {
        match self {
            Self::Confirmed => Some(0),
            Self::Outvoted { offset_ms } => Some(offset_ms),
            Self::Unknown | Self::InDoubt { .. } => None,
        }
    }
}

/// What is wrong with a node's wall clock.
pub(super) fn of_node(node: u64, vitals: &Vitals) -> Option<Symptom> {
    let symptom = |condition, text, ms: u64| Symptom {
        condition,
        group: None,
        text,
        amount: Some(ms.saturating_add(500) / 1_000),
    };

    match vitals.clock {
        ClockVerdict::Unknown | ClockVerdict::Confirmed => None,
        ClockVerdict::Outvoted { offset_ms } => {
            let offset = offset_text(offset_ms);
            let text = format!("the clock of node {node} is {offset} that of most nodes");
            Some(symptom(
                Condition::WrongClock,
                text,
                offset_ms.unsigned_abs(),
            ))
        }
        ClockVerdict::InDoubt { spread_ms } => {
            // The time that the cluster has kept running is then the best opinion that is left.
            let catalog = vitals.replicas.get(&GroupId::CATALOG);
            let stray_ms = catalog.and_then(|replica| Some(-replica.time?.unsynced_ms));
            if let Some(stray_ms) = stray_ms.filter(|ms| ms.unsigned_abs() > AGREEMENT_MS) {
                let offset = offset_text(stray_ms);
                let text = format!(
                    "no majority of the clocks agrees, and that of node {node} is {offset} the \
                     time that the cluster has kept"
                );
                return Some(symptom(
                    Condition::WrongClock,
                    text,
                    stray_ms.unsigned_abs(),
                ));
            }

            let spread = duration_text(spread_ms);
            let text = format!(
                "no majority of the clocks confirms that of node {node}: they differ by {spread}"
            );
            Some(symptom(Condition::ClockInDoubt, text, spread_ms))
        }
    }
}

/// The time of each group, as its leader reports it, if a majority agrees on the real time.
pub(super) fn group_times(
    nodes: &BTreeMap<u64, NodeFacts>,
    groups: &BTreeMap<GroupId, GroupFacts>,
) -> BTreeMap<GroupId, GroupTime> {
    let time_of = |id: GroupId, group: &GroupFacts| {
        let vitals = nodes.get(&group.leader?)?.vitals.as_ref()?;
        vitals.clock.error_ms()?;
        vitals.replicas.get(&id)?.time
    };
    let times = groups
        .iter()
        .filter_map(|(id, group)| Some((*id, time_of(*id, group)?)));
    times.collect()
}

/// A symptom for each group whose time is not the real time. Groups with the same offset share one
/// text.
pub(super) fn of_groups(times: &BTreeMap<GroupId, GroupTime>, nodes: usize) -> Vec<Symptom> {
    // A group follows its leader's clock, so a new leader can differ as much as clocks may.
    let tolerance_ms = if nodes > 1 {
        AGREEMENT_MS
    } else {
        TIME_OFFSET_MS
    };

    let mut alike: BTreeMap<(Condition, String), Vec<GroupId>> = BTreeMap::new();
    for (id, time) in times {
        let key = if time.unsynced_ms.unsigned_abs() > tolerance_ms {
            (Condition::TimeUnsynced, offset_text(time.unsynced_ms))
        } else if time.offset_ms.unsigned_abs() > tolerance_ms {
            (Condition::TimeConverging, offset_text(time.offset_ms))
        } else {
            continue;
        };
        alike.entry(key).or_default().push(*id);
    }

    let mut symptoms = Vec::new();
    for ((condition, offset), ids) in alike {
        let noun = if ids.len() == 1 { "group" } else { "groups" };
        let list = Vec::from_iter(ids.iter().map(ToString::to_string)).join(", ");
        let (text, offset_ms) = if condition == Condition::TimeUnsynced {
            let text = format!(
                "the time of {noun} {list} is {offset} the nodes' clocks, so `expirytime` and \
                 `deliverat` are off by as much"
            );
            (text, times[&ids[0]].unsynced_ms)
        } else {
            let text = format!("the timestamps of {noun} {list} are still {offset} real time");
            (text, times[&ids[0]].offset_ms)
        };

        symptoms.extend(ids.iter().map(|id| Symptom {
            condition,
            group: Some(*id),
            text: text.clone(),
            amount: Some(offset_ms.unsigned_abs() / 1_000),
        }));
    }
    symptoms
}

impl Health {
    /// Why a move from one group to another would end leases and retention early. Moved messages
    /// keep their timestamps.
    #[must_use]
    pub fn move_obstacle(&self, from: GroupId, to: GroupId) -> Option<String> {
        let lead_ms = self.times.get(&to)?.offset_ms - self.times.get(&from)?.offset_ms;
        (lead_ms > AGREEMENT_MS.cast_signed()).then(|| {
            format!(
                "the time of group {to} is {} that of group {from}, so moved messages would \
                 expire early: choose another group, or wait until `millrace doctor` shows no \
                 offset",
                offset_text(lead_ms)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;
    const DAY: i64 = 24 * 60 * MINUTE;

    #[test]
    fn a_clock_is_judged_by_the_majority_of_all_voters() {
        use ClockVerdict::{Confirmed, InDoubt, Outvoted, Unknown};
        let in_doubt = |spread_ms: i64| InDoubt {
            spread_ms: spread_ms.unsigned_abs(),
        };

        for (offsets_ms, voters, expected) in [
            (&[0][..], 1, Confirmed),
            (&[0], 3, Unknown),
            (&[], 0, Unknown),
            (&[0, 5 * MINUTE], 3, Confirmed),
            (&[0, 0, DAY], 3, Confirmed),
            (&[0, -DAY, -DAY], 3, Outvoted { offset_ms: DAY }),
            (&[0, 0, DAY, DAY, DAY], 5, Outvoted { offset_ms: -DAY }),
            (&[0, 5 * MINUTE + 1], 3, in_doubt(5 * MINUTE + 1)),
            (&[0, DAY, -DAY], 3, in_doubt(2 * DAY)),
            (&[0, 0, DAY, DAY], 5, in_doubt(DAY)),
        ] {
            let verdict = ClockVerdict::of(offsets_ms, voters);
            assert_eq!(verdict, expected, "{offsets_ms:?} of {voters}");
        }
    }

    #[test]
    fn groups_with_one_offset_are_reported_together_and_take_no_moves_from_others() {
        let time = |offset_ms, unsynced_ms| GroupTime {
            offset_ms,
            unsynced_ms,
            ..GroupTime::default()
        };
        let times = BTreeMap::from([
            (GroupId(0), time(DAY, DAY)),
            (GroupId(1), time(DAY + 9, DAY + 9)),
            (GroupId(2), time(-DAY, 0)),
            (GroupId(3), time(2 * MINUTE, 2 * MINUTE)),
        ]);

        let texts = |nodes| {
            let mut texts = Vec::from_iter(of_groups(&times, nodes).into_iter().map(|it| it.text));
            texts.dedup();
            texts
        };
        let of_cluster = texts(3);
        assert_eq!(of_cluster.len(), 2);
        assert!(of_cluster[0].contains("timestamps of group 2 are still 24 h behind"));
        assert!(of_cluster[1].contains("time of groups 0, 1 is 24 h ahead of"));
        assert_eq!(texts(1).len(), 3);

        let health = Health {
            times,
            ..Health::default()
        };
        assert!(health.move_obstacle(GroupId(3), GroupId(1)).is_some());
        assert!(health.move_obstacle(GroupId(2), GroupId(3)).is_some());
        assert_eq!(health.move_obstacle(GroupId(1), GroupId(3)), None);
    }
}
