//! Replicas that differ from the others of their group: how that is judged, and its symptoms.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::condition::{Condition, Symptom};
use crate::GroupId;
use crate::base::digest::Digest;

/// How a replica differs from others, with the log index at which that was first seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Divergence {
    /// It has applied entries that its leader's log does not have, and has stopped.
    Conflict(u64),
    /// Its rows differ from those on which a majority of the voters agrees.
    Outvoted(u64),
    /// Its rows differ from those of a voter, and no majority agrees.
    Disputed(u64),
}

/// The result of comparing a replica's rows with those of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// A majority has the same rows.
    Agrees,
    /// A majority has other rows.
    Outvoted,
    /// The rows differ, and no further digest is expected that could make a majority.
    Disputed,
    /// Too few digests are known so far.
    Open,
}

impl Comparison {
    /// Compares `own` with the digests of the same log position. `responses` has the voters that
    /// take part, this replica too if it votes, each with its digest if it has one yet.
    #[must_use]
    pub fn of(
        own: Digest,
        voters: &BTreeSet<u64>,
        responses: &BTreeMap<u64, Option<Digest>>,
    ) -> Self {
        let digests = Vec::from_iter(responses.values().flatten());
        let has_majority = |digest: &Digest| {
            let equal = digests.iter().filter(|other| **other == digest);
            equal.count() * 2 > voters.len()
        };

        if has_majority(&own) {
            Self::Agrees
        } else if digests.iter().any(|digest| has_majority(digest)) {
            Self::Outvoted
        } else if digests.len() == responses.len() && digests.iter().any(|other| **other != own) {
            Self::Disputed
        } else {
            Self::Open
        }
    }
}

impl Divergence {
    /// Whether the replica must not lead, and must keep its data until an operator decides.
    #[must_use]
    pub fn is_set_apart(self) -> bool {
        !matches!(self, Self::Disputed(_))
    }

    /// A sentence about the replica of `group` on `node`.
    #[must_use]
    pub fn describe(self, group: GroupId, node: u64) -> String {
        match self {
            Self::Conflict(index) => format!(
                "node {node} has stopped its replica of group {group}: the entries that it has \
                 applied up to {index} conflict with its leader's log, so other nodes have lost \
                 entries, probably to an older copy of their data"
            ),
            Self::Outvoted(index) => format!(
                "the rows of group {group} on node {node} differ from those of the majority, as \
                 of log entry {index}"
            ),
            Self::Disputed(_) => format!(
                "the replicas of group {group} have different rows, and no majority of them agrees"
            ),
        }
    }

    pub(super) fn symptoms(self, group: GroupId, node: u64) -> Vec<Symptom> {
        let condition = match self {
            Self::Conflict(_) => Condition::Conflict,
            Self::Outvoted(_) => Condition::Outvoted,
            Self::Disputed(_) => Condition::Disputed,
        };
        let mut symptoms = vec![Symptom {
            condition,
            group: Some(group),
            text: self.describe(group, node),
            amount: None,
        }];

        // Clients and the leaders of data groups depend on their node's catalog.
        if group == GroupId::CATALOG && self.is_set_apart() {
            symptoms.push(Symptom {
                condition: Condition::OtherCatalog,
                group: None,
                text: format!("the configuration on node {node} may differ from the cluster's"),
                amount: None,
            });
        }
        symptoms
    }
}
