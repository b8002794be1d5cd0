//! The three-way comparison of a resource: the file, the broker, and the record of the last apply.
//!
//! | since the last apply | result |
//! |---|---|
//! | only the file changed | the field is written |
//! | only the broker changed | it is kept, as drift |
//! | both changed, differently | a conflict |
//!
//! Fields are compared by their digests. The *version* of a subscription or admission needs more
//! rules, because the broker can run a second version *on trial*, and roll that one back.

use std::collections::BTreeSet;

use super::record::{Digests, LastApplied, digest, digests};
use crate::config::fields::{Fields, PAUSES, VERSION};

/// The common ancestor of the file and the broker.
#[derive(Clone, Copy, Debug)]
pub(super) enum Baseline<'r> {
    /// The record of the last apply.
    Applied(&'r LastApplied),
    /// The resource has no record. The file wins, except over a pause or a trial.
    Adopted,
    /// The file wins.
    Overwritten,
    /// The file wins, but a paused resource stays paused.
    OverwrittenExceptPauses,
}

/// Why the broker does not use a version that the file has and that was already deployed.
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
    /// With that state, the fields of a whole change that are not in force.
    pub(super) pending: Vec<String>,
}

/// The digests of one field on the three sides. A side that lacks the field has none.
#[derive(Clone, Copy)]
struct Sides<'a> {
    file: Option<&'a String>,
    broker: Option<&'a String>,
    ancestor: Option<&'a String>,
}

impl Merge {
    /// Compares the digests of the file's fields with the broker's fields and the baseline.
    pub(super) fn compare(
        file_digests: &Digests,
        broker_fields: &Fields,
        baseline: Baseline<'_>,
    ) -> Self {
        let broker_digests = digests(broker_fields);
        let mut merge = Self::default();

        for field in BTreeSet::from_iter(file_digests.keys().chain(broker_digests.keys())) {
            let file = file_digests.get(field);
            let broker = broker_digests.get(field);
            let is_pause = PAUSES.contains(&field.as_str());
            let ancestor = match baseline {
                Baseline::Applied(record) => record.fields.get(field),
                // An unpaused ancestor makes the pause a change in the broker, which is kept.
                Baseline::Adopted | Baseline::OverwrittenExceptPauses if is_pause => None,
                // With the broker as the ancestor, only the file has changed, so it wins.
                _ => broker,
            };

            if field == VERSION {
                let trial = broker_fields.trial_version().as_ref().map(digest);
                let sides = Sides {
                    file,
                    broker,
                    ancestor,
                };
                merge.compare_version(sides, trial.as_ref(), baseline);
            } else if file == broker {
                continue;
            } else if file == ancestor {
                merge.drifted.push(field.clone());
            } else if broker == ancestor {
                merge.written.push(field.clone());
            } else {
                merge.conflicting.push(field.clone());
            }
        }
        merge
    }

    /// Compares the version in force and the one on `trial` as a single field. The project's own
    /// trial, and its rollback, do not count as drift.
    fn compare_version(
        &mut self,
        sides: Sides<'_>,
        trial: Option<&String>,
        baseline: Baseline<'_>,
    ) {
        let Sides {
            file,
            broker,
            ancestor,
        } = sides;
        let overwrites = matches!(
            baseline,
            Baseline::Overwritten | Baseline::OverwrittenExceptPauses
        );

        // The broker is back at the version that the last apply replaced.
        let is_rolled_back = trial.is_none()
            && matches!(baseline, Baseline::Applied(record) if broker == record.previous.as_ref());
        // Without an overwrite, the file may replace only what the last apply has caused.
        let may_replace = match (trial, baseline) {
            (None, _) => broker == ancestor || is_rolled_back,
            (Some(_), Baseline::Applied(_)) => trial == ancestor,
            (Some(_), _) => overwrites,
        };
        let is_file_unchanged = file == ancestor && !overwrites;

        if trial == file {
            self.version_state = Some(VersionState::OnTrial);
        } else if trial.is_none() && broker == file {
            // The file's version is in force.
        } else if is_file_unchanged && is_rolled_back {
            self.version_state = Some(VersionState::RolledBack);
        } else if is_file_unchanged {
            self.drifted.push(VERSION.to_owned());
        } else if may_replace {
            self.ends_trial = trial.is_some();
            if broker != file {
                self.written.push(VERSION.to_owned());
            }
        } else if broker == file {
            // The file matches the version in force, so only the manual trial differs.
            self.drifted.push(VERSION.to_owned());
        } else {
            self.conflicting.push(VERSION.to_owned());
        }
    }

    pub(super) fn writes(&self, field: &str) -> bool {
        self.written.iter().any(|written| written == field)
    }

    pub(super) fn is_on_trial(&self) -> bool {
        self.version_state == Some(VersionState::OnTrial)
    }

    pub(super) fn is_rolled_back(&self) -> bool {
        self.version_state == Some(VersionState::RolledBack)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Compares the two sides, and summarizes the result in words.
    fn compare(file: &Fields, broker: &Fields, baseline: Baseline<'_>) -> String {
        let merge = Merge::compare(&digests(file), broker, baseline);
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
        let queue = |ttl: u64| Fields::from_config("queues", &json!({ "ttl_seconds": ttl }));
        let record = LastApplied {
            fields: digests(&queue(1)),
            ..LastApplied::default()
        };
        for (file, broker, expected) in [
            (1, 1, ""),
            (2, 1, "write"),
            (1, 2, "drift"),
            (2, 2, ""),
            (2, 3, "conflict"),
        ] {
            let summary = compare(&queue(file), &queue(broker), Baseline::Applied(&record));
            assert_eq!(summary, expected, "{file} {broker}");
        }
    }

    #[test]
    fn only_overwriting_ends_a_pause_that_was_made_by_hand() {
        let queue = |paused| Fields::from_config("queues", &json!({"push": {"paused": paused}}));
        let baselines = [
            Baseline::Adopted,
            Baseline::OverwrittenExceptPauses,
            Baseline::Overwritten,
        ];
        let results = baselines.map(|it| compare(&queue(false), &queue(true), it));
        assert_eq!(results, ["drift", "drift", "write"]);
    }

    #[test]
    fn only_the_projects_own_trial_and_rollback_are_replaced() {
        // The last apply deployed version 2 over version 1.
        let record = LastApplied {
            fields: digests(&subscription("2")),
            previous: subscription("1").version().map(digest),
            ..LastApplied::default()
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
            let summary = compare(&subscription(file), &subscription(broker), baseline);
            assert_eq!(summary, expected, "{file} {broker} {baseline:?}");
        }
    }
}
