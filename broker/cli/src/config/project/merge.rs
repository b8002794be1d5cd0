//! The three-way comparison of a resource: the file, the broker, and the record of the last apply.
//!
//! | since the last apply | result |
//! |---|---|
//! | only the file changed | the field is written |
//! | only the broker changed | it is kept, as drift |
//! | both changed, differently | a conflict |

use std::collections::BTreeSet;

use super::record::{Digests, Record, digest, digests};
use crate::config::fields::{Fields, PAUSES, VERSION};

/// The common ancestor of the file and the broker.
#[derive(Clone, Copy, Debug)]
pub(super) enum Baseline<'r> {
    /// The record of the last apply.
    Applied(&'r Record),
    /// The resource has no record. The file wins, except over a pause or a trial.
    Adopted,
    /// The file wins.
    Overwritten,
    /// The file wins, except over a pause.
    OverwrittenButPauses,
}

/// The state of the file's version, unless it is in force.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum VersionState {
    OnTrial,
    RolledBack,
}

/// The result of the comparison, as names of fields.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Merge {
    pub(super) written: Vec<String>,
    pub(super) drifted: Vec<String>,
    pub(super) conflicting: Vec<String>,
    /// Whether the file's version replaces the open trial.
    pub(super) ends_trial: bool,
    pub(super) version_state: Option<VersionState>,
}

/// The digests of one field on the three sides. A side that lacks the field has none.
#[derive(Clone, Copy)]
struct Sides<'a> {
    file: Option<&'a String>,
    broker: Option<&'a String>,
    last: Option<&'a String>,
}

impl Merge {
    /// Compares the digests of the file's fields, `wanted`, with the `current` fields and the
    /// baseline.
    pub(super) fn compare(wanted: &Digests, current: &Fields, baseline: Baseline<'_>) -> Self {
        let stored = digests(current);
        let applied = |field: &str| match baseline {
            Baseline::Applied(record) => record.fields.get(field),
            Baseline::Adopted | Baseline::OverwrittenButPauses if PAUSES.contains(&field) => None,
            _ => stored.get(field),
        };
        let mut merge = Self::default();
        for field in BTreeSet::from_iter(wanted.keys().chain(stored.keys())) {
            let (file, broker, last) = (wanted.get(field), stored.get(field), applied(field));
            if field == VERSION {
                let tried = current.tried().as_ref().map(digest);
                let sides = Sides { file, broker, last };
                merge.compare_version(sides, tried.as_ref(), baseline);
            } else if file == broker {
                continue;
            } else if file == last {
                merge.drifted.push(field.clone());
            } else if broker == last {
                merge.written.push(field.clone());
            } else {
                merge.conflicting.push(field.clone());
            }
        }
        merge
    }

    /// Compares the version and its trial as one field. The project's own trial, and its rollback,
    /// do not count as drift.
    fn compare_version(
        &mut self,
        sides: Sides<'_>,
        tried: Option<&String>,
        baseline: Baseline<'_>,
    ) {
        let Sides { file, broker, last } = sides;
        let (is_rolled_back, is_own_trial, overwrites) = match baseline {
            Baseline::Applied(record) => (broker == record.previous.as_ref(), tried == last, false),
            Baseline::Adopted => (false, false, false),
            Baseline::Overwritten | Baseline::OverwrittenButPauses => (false, true, true),
        };
        let is_own = match tried {
            Some(_) => is_own_trial,
            None => broker == last || is_rolled_back,
        };
        if tried == file {
            self.version_state = Some(VersionState::OnTrial);
        } else if tried.is_none() && broker == file {
            // The file's version is in force.
        } else if file == last && !overwrites {
            if tried.is_none() && is_rolled_back {
                self.version_state = Some(VersionState::RolledBack);
            } else {
                self.drifted.push(VERSION.to_owned());
            }
        } else if is_own {
            self.ends_trial = tried.is_some();
            self.written
                .extend((broker != file).then(|| VERSION.to_owned()));
        } else if broker == file {
            // The file matches the version in force, so only the manual trial differs.
            self.drifted.push(VERSION.to_owned());
        } else {
            self.conflicting.push(VERSION.to_owned());
        }
    }

    pub(super) fn writes(&self, field: &str) -> bool {
        self.written.iter().any(|it| it == field)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn summary(merge: &Merge) -> String {
        let lists = [
            ("write", &merge.written),
            ("drift", &merge.drifted),
            ("conflict", &merge.conflicting),
        ];
        let lists = lists.into_iter().filter(|(_, fields)| !fields.is_empty());
        let mut words = Vec::from_iter(lists.map(|(word, _)| word.to_owned()));
        words.extend(merge.ends_trial.then(|| "end".to_owned()));
        words.extend(merge.version_state.map(|it| format!("{it:?}")));
        words.join(" ")
    }

    /// Builds a subscription: `1` has version 1, and `12` also has version 2 on trial.
    fn subscription(versions: &str) -> Fields {
        let to = |index: usize| versions.get(index..=index).map(|it| json!({ "queue": it }));
        let canary = to(1).map(|to| json!({"plugins": [], "to": to, "share_percent": 10}));
        Fields::from_config("subscriptions", &json!({"to": to(0), "canary": canary}))
    }

    #[test]
    fn a_field_follows_the_side_that_changed() {
        let queue = |ttl: Value| Fields::from_config("queues", &json!({ "ttl_seconds": ttl }));
        let record = Record {
            fields: digests(&queue(json!(1))),
            ..Record::default()
        };
        for (file, broker, expected) in [
            (1, 1, ""),
            (2, 1, "write"),
            (1, 2, "drift"),
            (2, 2, ""),
            (2, 3, "conflict"),
        ] {
            let merge = Merge::compare(
                &digests(&queue(json!(file))),
                &queue(json!(broker)),
                Baseline::Applied(&record),
            );
            assert_eq!(summary(&merge), expected, "{file} {broker}");
        }
    }

    #[test]
    fn only_overwriting_ends_a_pause_that_was_made_by_hand() {
        let paused = Fields::from_config("queues", &json!({"push": {"paused": true}}));
        let wanted = digests(&Fields::from_config(
            "queues",
            &json!({"push": {"paused": false}}),
        ));
        let baselines = [
            Baseline::Adopted,
            Baseline::OverwrittenButPauses,
            Baseline::Overwritten,
        ];
        let results = baselines.map(|it| summary(&Merge::compare(&wanted, &paused, it)));
        assert_eq!(results, ["drift", "drift", "write"]);
    }

    #[test]
    fn only_the_projects_own_trial_and_rollback_are_replaced() {
        // The last apply deployed version 2 over version 1.
        let record = Record {
            fields: digests(&subscription("2")),
            previous: subscription("1").version().map(digest),
            ..Record::default()
        };
        let applied = Baseline::Applied(&record);
        for (file, broker, baseline, expected) in [
            ("2", "12", applied, "OnTrial"),
            ("2", "2", applied, ""),
            ("2", "1", applied, "RolledBack"),
            ("2", "4", applied, "drift"),
            ("2", "24", applied, "drift"),
            ("3", "12", applied, "write end"),
            ("1", "12", applied, "end"),
            ("3", "1", applied, "write"),
            ("3", "2", applied, "write"),
            ("3", "4", applied, "conflict"),
            ("3", "24", applied, "conflict"),
            ("3", "34", applied, "drift"),
            ("3", "23", applied, "OnTrial"),
            ("1", "14", Baseline::Adopted, "drift"),
            ("3", "14", Baseline::Adopted, "conflict"),
            ("3", "1", Baseline::Adopted, "write"),
            ("1", "14", Baseline::Overwritten, "end"),
            ("2", "1", Baseline::Overwritten, "write"),
        ] {
            let merge = Merge::compare(
                &digests(&subscription(file)),
                &subscription(broker),
                baseline,
            );
            assert_eq!(summary(&merge), expected, "{file} {broker} {baseline:?}");
        }
    }
}
