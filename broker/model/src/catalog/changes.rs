//! The stored changes of all accounts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Arrival, ProjectRecord, SharedMap};
use crate::auth::audit::{Actor, QueueCounts};
use crate::base::account::Account;
use crate::base::id::{QueueId, Revision, SubscriptionId, TopicId};
use crate::base::name::Name;
use crate::base::refusal::Refusal;
use crate::config::pipeline::PluginBinding;
use crate::limit;
use crate::messaging::output::byte_hash;
use crate::rollout::change::{
    Acceptance, ChangeState, MemberConfig, MemberName, Rules, Side, Transition, TrialTerms,
};
use crate::rollout::score::Figures;
use crate::time::Timestamp;

/// A numbered change of routing. Its names are full names, also in an account's view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutingChange {
    /// The account of all members.
    pub account: Account,
    /// Its number: the first of an account is 1.
    pub number: u64,
    /// The project that made it.
    pub project: Option<Name>,
    /// Its state.
    pub state: ChangeState,
    /// Whether events can still take the side that is not in force.
    pub is_open: bool,
    /// Whether it only records the deployment of one subscription, which runs by itself.
    pub is_self_contained: bool,
    /// The terms of its last step; `None` for a switch.
    pub trial: Option<TrialTerms>,
    /// Its opening.
    pub opened: Transition,
    /// Its last step, promotion or rollback, or else its opening.
    pub latest: Transition,
    /// The revision that promoted it, even if that was undone.
    pub promoted: Option<Revision>,
    /// The score with which its trial ended.
    pub score: Option<Figures>,
    /// The topics whose events can reach a member.
    pub entries: BTreeSet<TopicId>,
    /// While it is open, the cursors whose events can reach a member. Afterwards, only those that
    /// handed over their backlog, so that its events can be explained.
    pub cursors: BTreeMap<SubscriptionId, ChangeCursor>,
    /// The queues whose settings its project altered with it, as they were before. A rollback does
    /// not restore them. Stored from format 7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_queues: Vec<(QueueId, Arrival)>,
    /// The stored size of the members, in bytes.
    pub bytes: usize,
    /// What its redos have done, if they have done anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redone: Option<RedoTotals>,
    /// Why its trial was ended, if that was no judgement of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interruption: Option<Interruption>,
    /// The members by id, which for a topic is its admission id. They have a row of their own.
    #[serde(skip)]
    pub members: Arc<BTreeMap<SubscriptionId, ChangeMember>>,
}

/// The end of a trial that was in the way of a rollback or an urgent revert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interruption {
    /// The number of the change that was rolled back, or of the revert.
    pub by: u64,
    /// Whether cursors could still have events of its new side, which then got the routing in
    /// force.
    pub cuts_backlog: bool,
}

/// The sums over all redos of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedoTotals {
    /// When the last correction was made.
    pub at: Timestamp,
    /// Who made it.
    pub by: Actor,
    /// The first [`limit::REDONE_QUEUES_MAX`] queues, sorted by the names that the account uses.
    pub queues: Vec<QueueCounts>,
    /// Hashes of the names of further queues, by which they are counted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub omitted: BTreeSet<u32>,
}

impl RedoTotals {
    /// Adds the counts of a step.
    pub fn add(&mut self, at: Timestamp, by: &Actor, queues: &[QueueCounts]) {
        self.at = at;
        self.by = by.clone();

        for counts in queues {
            let search = self
                .queues
                .binary_search_by(|total| total.queue.cmp(&counts.queue));
            match search {
                Ok(index) => {
                    self.queues[index].sent += counts.sent;
                    self.queues[index].retracted += counts.retracted;
                }
                Err(index) if self.queues.len() < limit::REDONE_QUEUES_MAX => {
                    self.queues.insert(index, counts.clone());
                }
                Err(_) => self
                    .omitted
                    .extend([byte_hash(counts.queue.as_bytes()) as u32]),
            }
        }
    }
}

/// Both sides of one topic or subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeMember {
    /// The resource.
    pub name: MemberName,
    /// Its position among the writes. Only that order is known to be valid.
    pub position: usize,
    /// `None` if the change adds it.
    pub old: Option<Rules>,
    /// `None` if the change removes it.
    pub new: Option<Rules>,
    /// A subscription that the change removes, for a rollback after its deletion.
    pub removed: Option<(MemberConfig, Option<Arc<ProjectRecord>>)>,
}

/// An asynchronous subscription that gives each event the side on which it was published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeCursor {
    /// The subscription.
    pub name: MemberName,
    /// Whether its events from before the change take the side in force instead.
    pub hands_over: bool,
}

impl ChangeMember {
    /// Its rules on a side, if it exists there.
    #[must_use]
    pub fn on(&self, side: Side) -> Option<&Rules> {
        match side {
            Side::Old => self.old.as_ref(),
            Side::New => self.new.as_ref(),
        }
    }

    /// The old and the new admission, if it is a topic and they differ.
    #[must_use]
    pub fn admissions(&self) -> Option<[&[PluginBinding]; 2]> {
        let old = &self.old.as_ref()?.version.stages[..];
        let new = &self.new.as_ref()?.version.stages[..];
        (self.name.subscription.is_none() && old != new).then_some([old, new])
    }

    /// The fields in which its sides differ; none if it is added or removed.
    #[must_use]
    pub fn fields(&self) -> Vec<&'static str> {
        let sides = self.old.as_ref().zip(self.new.as_ref());
        sides.map_or_else(Vec::new, |(old, new)| old.differences(new))
    }
}

impl RoutingChange {
    /// The terms of the trial, while it runs.
    #[must_use]
    pub fn running_trial(&self) -> Option<&TrialTerms> {
        if self.state != ChangeState::Running {
            return None;
        }
        self.trial.as_ref()
    }

    /// The names of the members, as their account writes them.
    pub fn short_names(&self) -> impl Iterator<Item = MemberName> {
        self.members.values().map(|member| MemberName {
            topic: member.name.topic.short(self.account),
            subscription: member.name.subscription.clone(),
        })
    }

    /// Whether another change has one of its members.
    #[must_use]
    pub fn shares_a_member(&self, other: &Self) -> bool {
        let names = BTreeSet::from_iter(self.members.values().map(|member| &member.name));
        let mut others = other.members.values();
        others.any(|member| names.contains(&member.name))
    }

    /// Whether it was rolled back before it did harm: it was a shadow, or its guard ended a trial
    /// whose failures got the old result.
    #[must_use]
    pub fn was_contained(&self) -> bool {
        let Some(terms) = self.trial.as_ref().filter(|_| self.promoted.is_none()) else {
            return false;
        };
        terms.canary.is_shadow() || (terms.canary.fallback && self.latest.by.is_none())
    }

    /// Whether it was opened or has ended as a shadow, so that no event has its new side.
    #[must_use]
    pub fn is_unpromoted_shadow(&self) -> bool {
        let terms = self.trial.as_ref().filter(|_| self.promoted.is_none());
        let has_stepped = self.state == ChangeState::Running && self.latest != self.opened;
        terms.is_some_and(|terms| terms.canary.is_shadow()) && !has_stepped
    }

    /// The state that it had at a revision; `None` before it was opened.
    #[must_use]
    pub fn state_at(&self, revision: Revision) -> Option<ChangeState> {
        if revision < self.opened.revision {
            None
        } else if revision >= self.latest.revision {
            Some(self.state)
        } else if self.promoted.is_some_and(|promoted| promoted <= revision) {
            Some(ChangeState::Promoted)
        } else {
            Some(ChangeState::Running)
        }
    }

    /// The side on which an event was published.
    #[must_use]
    pub fn side_of(&self, event: Acceptance) -> Side {
        match self.state_at(event.revision) {
            None => Side::Old,
            Some(ChangeState::Running) if event.is_tried => Side::New,
            Some(state) => state.in_force(),
        }
    }

    /// The refusal to undo its promotion, because of `obstacle`.
    #[must_use]
    pub fn refuse_undo(&self, obstacle: &str) -> Refusal {
        let detail = format!(
            "change {} cannot be rolled back, because {obstacle}: undo that first, or apply the \
             routing that you want with `millrace apply --now`",
            self.number
        );
        Refusal::with_code("change_superseded", detail)
    }

    /// Selects a side for planning: the change's number, unless that side is in force.
    #[must_use]
    pub fn select(&self, side: Side) -> Option<u64> {
        (side != self.state.in_force()).then_some(self.number)
    }
}

/// The changes that are open or kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    all: SharedMap<(Account, u64), Arc<RoutingChange>>,
    /// The open change of each entry topic, apart from self-contained ones.
    by_entry: SharedMap<TopicId, Arc<RoutingChange>>,
}

impl Changes {
    /// Adds a change, or replaces its earlier state.
    pub fn insert(&mut self, change: RoutingChange) {
        self.remove(change.account, change.number);

        let change = Arc::new(change);
        if change.is_open && !change.is_self_contained {
            for topic in &change.entries {
                self.by_entry.insert(*topic, Arc::clone(&change));
            }
        }
        self.all.insert((change.account, change.number), change);
    }

    /// Removes a change, if it is kept.
    pub fn remove(&mut self, account: Account, number: u64) {
        if let Some(change) = self.all.remove(&(account, number))
            && change.is_open
            && !change.is_self_contained
        {
            for topic in &change.entries {
                self.by_entry.remove(topic);
            }
        }
    }

    /// Looks up a change.
    #[must_use]
    pub fn get(&self, account: Account, number: u64) -> Option<&Arc<RoutingChange>> {
        self.all.get(&(account, number))
    }

    /// The changes of an account, newest first.
    pub fn of(&self, account: Account) -> impl Iterator<Item = &Arc<RoutingChange>> {
        let in_account = self.all.range((account, 0)..=(account, u64::MAX));
        in_account.rev().map(|(_, change)| change)
    }

    /// The changes of all accounts.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<RoutingChange>> {
        self.all.values()
    }

    /// The open change whose sides the events of a topic take.
    #[must_use]
    pub fn open_at(&self, topic: TopicId) -> Option<&Arc<RoutingChange>> {
        self.by_entry.get(&topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_totals_of_redos_take_no_further_queue_at_their_limit_but_go_on_counting() {
        let counts = |number: usize| QueueCounts {
            queue: format!("q{number:05}"),
            sent: 2,
            retracted: 1,
        };
        let first_queues = Vec::from_iter((1..=limit::REDONE_QUEUES_MAX).rev().map(counts));
        let mut totals = RedoTotals::default();
        totals.add(Timestamp(1), &Actor::default(), &first_queues);
        totals.add(Timestamp(2), &Actor::default(), &[counts(0), counts(1)]);

        let doubled = QueueCounts {
            sent: 4,
            retracted: 2,
            ..counts(1)
        };
        assert_eq!(totals.queues.len(), limit::REDONE_QUEUES_MAX);
        assert_eq!(totals.queues[..2], [doubled, counts(2)]);
    }

    #[test]
    fn totals_count_each_queue_beyond_their_limit_once() {
        let queues = Vec::from_iter((0..limit::REDONE_QUEUES_MAX + 2).map(|number| QueueCounts {
            queue: number.to_string(),
            sent: 1,
            retracted: 0,
        }));
        let mut totals = RedoTotals::default();
        for _ in 0..2 {
            totals.add(Timestamp(1), &Actor::default(), &queues);
        }

        assert_eq!(totals.queues.len(), limit::REDONE_QUEUES_MAX);
        assert_eq!(totals.omitted.len(), 2);
    }
}
