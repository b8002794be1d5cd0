//! The one rule for whether a node is fit to lead a group: it has disk space, has caught up, and
//! has been responsive for a while.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use millrace_model::ports::GroupStatus;
use tokio::time::Instant;

/// The most entries that a replica may lack when it is promoted to voter, or chosen to lead.
pub(crate) const LAG_MAX: u64 = 256;

/// How long a node must be free of trouble after one episode, such as a restart.
const PROBATION: Duration = Duration::from_secs(10);

/// The same if the episode began within [`RELAPSE_WITHIN`] of the one before.
const RELAPSE_PROBATION: Duration = Duration::from_secs(60);
const RELAPSE_WITHIN: Duration = Duration::from_secs(120);

/// Why a node should not lead, from the least to the most serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unfit {
    /// It was silent or full a short time ago.
    Unsteady,
    Full,
    Behind,
    Silent,
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unsteady => "has only just recovered",
            Self::Full => "has a full disk",
            Self::Behind => "is catching up",
            Self::Silent => "is not responding",
        })
    }
}

/// The recent health of each member, including this node.
#[derive(Debug, Default)]
pub(crate) struct Fitness(Mutex<BTreeMap<u64, Record>>);

#[derive(Debug, Default)]
struct Record {
    trouble: Option<Unfit>,
    /// When the last episode of trouble ended.
    recovered_at: Option<Instant>,
    has_relapsed: bool,
}

impl Fitness {
    /// Records a poll of `node`. Its silence counts only once it has responded, because the nodes
    /// of a cluster start at different times.
    pub(crate) fn note(&self, node: u64, trouble: Option<Unfit>, now: Instant) {
        let mut records = self.lock();
        if trouble == Some(Unfit::Silent) && !records.contains_key(&node) {
            return;
        }
        let record = records.entry(node).or_default();
        match (std::mem::replace(&mut record.trouble, trouble), trouble) {
            (Some(_), None) => record.recovered_at = Some(now),
            (None, Some(_)) => {
                let last = record.recovered_at;
                record.has_relapsed = last.is_some_and(|at| now - at < RELAPSE_WITHIN);
            }
            _ => {}
        }
    }

    /// Forgets the nodes that are no longer members.
    pub(crate) fn retain(&self, is_member: impl Fn(u64) -> bool) {
        self.lock().retain(|node, _| is_member(*node));
    }

    /// Why `node` should lead no group.
    pub(crate) fn of_node(&self, node: u64, now: Instant) -> Option<Unfit> {
        let records = self.lock();
        let record = records.get(&node)?;
        let probation = match record.has_relapsed {
            true => RELAPSE_PROBATION,
            false => PROBATION,
        };
        let is_recent = record.recovered_at.is_some_and(|at| now - at < probation);
        record.trouble.or(is_recent.then_some(Unfit::Unsteady))
    }

    /// Why `node` should not lead the group whose leader has reported `status`.
    pub(crate) fn of_member(&self, status: &GroupStatus, node: u64) -> Option<Unfit> {
        let member = status.members.iter().find(|it| it.node == node);
        if member.is_none_or(|it| it.reachable != Some(true)) {
            return Some(Unfit::Silent);
        }
        // The leader's heartbeats are more recent than a poll.
        let own = self.of_node(node, Instant::now());
        let own = own.map(|it| {
            if it == Unfit::Silent {
                Unfit::Unsteady
            } else {
                it
            }
        });
        let is_behind = status.lag(node).is_none_or(|lag| lag > LAG_MAX);
        own.max(is_behind.then_some(Unfit::Behind))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Record>> {
        // Poisoning is harmless: any combination of a record's fields is valid.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use millrace_model::GroupId;
    use millrace_model::ports::MemberStatus;

    use super::*;

    #[test]
    fn a_node_that_keeps_failing_stays_unfit_for_longer() {
        let (fitness, start) = (Fitness::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        fitness.note(2, Some(Unfit::Silent), at(0));
        fitness.note(2, None, at(1));
        assert_eq!(fitness.of_node(2, at(1)), None, "it has only started later");
        fitness.note(2, Some(Unfit::Silent), at(2));
        assert_eq!(fitness.of_node(2, at(2)), Some(Unfit::Silent));
        fitness.note(2, None, at(3));
        assert_eq!(fitness.of_node(2, at(12)), Some(Unfit::Unsteady));
        assert_eq!(fitness.of_node(2, at(13)), None);
        fitness.note(2, Some(Unfit::Full), at(20));
        assert_eq!(fitness.of_node(2, at(20)), Some(Unfit::Full));
        fitness.note(2, None, at(21));
        assert_eq!(fitness.of_node(2, at(80)), Some(Unfit::Unsteady));
        assert_eq!(fitness.of_node(2, at(81)), None);
    }

    #[test]
    fn a_member_must_respond_have_space_and_have_caught_up() {
        let members = [
            (Some(1_000), true),
            (Some(1_000 - LAG_MAX), true),
            (Some(1_000), true),
            (Some(999 - LAG_MAX), true),
            (None, true),
            (Some(1_000), false),
        ];
        let member = |(node, (match_index, reachable))| MemberStatus {
            node,
            state: "follower".to_owned(),
            match_index,
            reachable: Some(reachable),
        };
        let status = GroupStatus {
            id: GroupId::DATA,
            leader: Some(1),
            term: 1,
            applied: 1_000,
            members: (1..).zip(members).map(member).collect(),
        };
        let fitness = Fitness::default();
        fitness.note(3, Some(Unfit::Full), Instant::now());
        let found = Vec::from_iter((1..=6).map(|node| fitness.of_member(&status, node)));
        let (behind, silent) = (Some(Unfit::Behind), Some(Unfit::Silent));
        assert_eq!(
            found,
            [None, None, Some(Unfit::Full), behind, behind, silent]
        );
    }
}
