//! Opens, steps, promotes, rolls back and closes changes of routing.
//!
//! Each transition updates the change's record, and then writes every member as that record says,
//! all in one revision. None deletes a resource: one that leaves the routing becomes dormant.

mod by_hand;
mod members;
mod queues;
pub(super) mod records;
mod scope;
mod self_contained;
mod way_back;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::auth::access::{AccessRequest, Action};
use millrace_model::catalog::{ChangeMember, RoutingChange, StoredMember};
use millrace_model::log::command::{ChangeAction, Expect, MemberWrite, OpenChange, UpdateChange};
use millrace_model::rollout::change::{ChangeState, MemberConfig, Transition};
use millrace_model::{Account, Outcome, Refusal, SubscriptionId};

use super::{CatalogEdit, ChangeResult, check_precondition};
pub(super) use members::MemberPut;
use members::Source;

/// Checks a precondition. Lists omit dormant resources, so a client may take one for absent.
fn check_expected(expect: Expect, stored: Option<&StoredMember>) -> Result<(), Refusal> {
    let expects_absence = matches!(expect, Expect::Absent | Expect::Unlike);
    let visible = stored.filter(|stored| !expects_absence || stored.rules().is_some());
    check_precondition(expect, visible.map(|stored| stored.version))
}

impl CatalogEdit<'_> {
    pub(super) fn open_change(&mut self, open: &OpenChange) -> ChangeResult {
        if !open.account.is_default() && self.catalog.account(open.account).is_none() {
            return Err(Refusal::AccountNotFound(open.account.to_string()));
        }
        self.atomically(|edit| edit.in_one_revision(|edit| edit.open(open)))
    }

    pub(super) fn update_change(&mut self, update: &UpdateChange) -> ChangeResult {
        let change = self.catalog.changes.get(update.account, update.number);
        let latest = change.map(|change| change.latest.revision);
        check_precondition(Expect::Version(update.latest), latest)?;

        let change = Arc::clone(change.expect("the precondition requires it"));
        self.atomically(|edit| edit.in_one_revision(|edit| edit.update(&change, update)))
    }

    /// Gives all of `writes` one revision, because a data group can stop adopting between two.
    fn in_one_revision(
        &mut self,
        writes: impl FnOnce(&mut Self) -> Result<(), Refusal>,
    ) -> ChangeResult {
        let revision = self.start_revision();
        self.is_revision_fixed = true;
        let result = writes(self);
        self.is_revision_fixed = false;
        result.map(|()| Outcome::Adopted(revision))
    }

    fn open(&mut self, open: &OpenChange) -> Result<(), Refusal> {
        let mut members = Vec::with_capacity(open.writes.len());
        for (position, write) in open.writes.iter().enumerate() {
            members.push(self.to_member(position, write, open.trial.is_some())?);
        }
        if let Some(reverted) = self.reverted_change(open, &members) {
            self.note_writes(&open.writes);
            return self.revert(&reverted, open);
        }

        let mut change = self.new_change(open.account, open.reason.clone());
        change.project.clone_from(&open.project);
        change.trial.clone_from(&open.trial);
        match open.trial {
            Some(_) => change.state = ChangeState::Running,
            None => change.promoted = Some(self.state.revision),
        }

        let names = Vec::from_iter(members.iter().map(|member| &member.name));
        let entries = self.entry_topics(&names);
        if let Some(clearance) = open.clears_way {
            let topics = names.iter().map(|name| &name.topic);
            let obstacles = self.catalog.open_changes_before(topics);
            let reason = format!("it was in the way of change {}, a revert", change.number);
            if !self.clear_way(&obstacles, clearance, (change.number, &names), &reason)? {
                return self.check_no_later_change(open, &entries);
            }
        }

        // A new cursor starts at this revision, and so has no event of the old side.
        change.cursors = self.affected_cursors(&names, &open.hand_over);
        change.is_open = open.trial.is_some() || !change.cursors.is_empty();
        if change.is_open || open.clears_way.is_none() {
            self.check_entries(&entries)?;
        }
        self.check_no_later_change(open, &entries)?;

        self.note_writes(&open.writes);
        self.write_members(&change, members.iter().collect(), Source::Writes(open))?;

        change.entries = self.entry_topics(&names);
        if open.trial.is_some() {
            change.cursors = self.affected_cursors(&names, &open.hand_over);
        }
        self.check_sides(&change, &names)?;
        self.invalidate_entries(&names);

        self.note_change(&change, "open");
        self.add_change(change, members);
        Ok(())
    }

    /// Returns the record of a closed switch, without members.
    fn new_change(&self, account: Account, reason: Option<String>) -> RoutingChange {
        let newest = self.catalog.changes.of(account).next();
        let opened = self.transition(reason);
        RoutingChange {
            account,
            number: newest.map_or(1, |newest| newest.number + 1),
            project: None,
            state: ChangeState::Promoted,
            is_open: false,
            is_self_contained: false,
            trial: None,
            latest: opened.clone(),
            opened,
            promoted: None,
            score: None,
            redone: None,
            interruption: None,
            entries: BTreeSet::new(),
            cursors: BTreeMap::new(),
            former_queues: Vec::new(),
            bytes: 0,
            members: Arc::default(),
        }
    }

    fn transition(&self, reason: Option<String>) -> Transition {
        Transition {
            revision: self.state.revision,
            at: self.at(),
            by: self.actor.clone().map(Arc::new),
            reason,
        }
    }

    /// Checks one write against the catalog, and returns both sides of its resource.
    fn to_member(
        &self,
        position: usize,
        write: &MemberWrite,
        is_trial: bool,
    ) -> Result<ChangeMember, Refusal> {
        let name = &write.name;
        let stored = self.catalog.member(name);
        check_expected(write.expect, stored.as_ref())?;
        if let Some(link) = self.catalog.owner(name.resource()) {
            return Err(link.reserved());
        }
        if is_trial && let Some(config) = &write.config {
            members::check_reversible(name, stored.as_ref(), config)?;
        }

        let old = stored.as_ref().and_then(StoredMember::rules);

        // A topic cannot be recreated without its events, and its settings have secrets.
        let removes_subscription = write.config.is_none() && name.subscription.is_some();
        let removed = if removes_subscription { stored } else { None };
        Ok(ChangeMember {
            name: name.clone(),
            position,
            old,
            new: write.config.as_ref().map(MemberConfig::rules),
            removed: removed.map(|stored| (stored.config, stored.project)),
        })
    }

    /// Finds a promoted change that is still open, and of which this switch is the exact opposite.
    fn reverted_change(
        &self,
        open: &OpenChange,
        members: &[ChangeMember],
    ) -> Option<Arc<RoutingChange>> {
        let route = self.catalog.topics.get(&members.first()?.name.topic)?;
        let earlier = self.catalog.changes.open_at(route.topic.id)?;

        let is_opposite = |member: &ChangeMember| {
            let stored = self.catalog.member(&member.name);
            let other = stored.and_then(|stored| earlier.members.get(&stored.id));
            other.is_some_and(|other| other.old == member.new && other.new == member.old)
        };
        let is_revert = open.trial.is_none()
            && earlier.state == ChangeState::Promoted
            && earlier.members.len() == members.len()
            && members.iter().all(is_opposite);
        is_revert.then(|| Arc::clone(earlier))
    }

    /// Rolls such a change back. A change of its own would have to wait for the cursors.
    fn revert(&mut self, reverted: &RoutingChange, open: &OpenChange) -> Result<(), Refusal> {
        let names = Vec::from_iter(reverted.members.values().map(|member| &member.name));
        let mut change = reverted.clone();
        self.add_cursors(&mut change, &names);
        change.state = ChangeState::RolledBack;
        change.latest = self.transition(open.reason.clone());

        self.note_change(&change, "rollback");
        self.carry_out(change, Source::Writes(open))
    }

    fn update(&mut self, before: &RoutingChange, update: &UpdateChange) -> Result<(), Refusal> {
        use ChangeState::{Promoted, RolledBack, Running};

        let names = Vec::from_iter(before.members.values().map(|member| &member.name));
        let mut change = before.clone();
        change.latest = self.transition(update.reason.clone());
        change.score = update.score.or(change.score);
        let mut source = Source::OtherSide;

        let verb = match (&update.action, before.state) {
            (ChangeAction::Step(terms), Running) => {
                change.trial = Some(*terms.clone());
                "step"
            }
            (ChangeAction::Promote, Running) => {
                self.check_sides(before, &names)?;
                change.state = Promoted;
                change.promoted = Some(self.state.revision);
                "promote"
            }
            (ChangeAction::RollBack, Running) => {
                change.state = RolledBack;
                "rollback"
            }
            (ChangeAction::RollBack, Promoted) => {
                if let Some(obstacle) = self.catalog.obstacle_to_undo(before) {
                    return Err(before.refuse_undo(&obstacle));
                }
                self.reopen(&mut change, &names)?;
                if !before.is_open {
                    self.check_entries(&change.entries)?;
                }
                change.state = RolledBack;
                source = Source::Record;
                "rollback"
            }
            (ChangeAction::Undo(clearance), Promoted) => return self.undo(change, *clearance),
            (ChangeAction::Close, Promoted | RolledBack) => {
                self.close(before, &names);
                return Ok(());
            }
            _ => return Err(Refusal::PreconditionFailed(Some(before.latest.revision))),
        };

        self.note_change(&change, verb);
        self.carry_out(change, source)
    }

    /// Writes the members of a change whose state is new, and stores it.
    fn carry_out(&mut self, change: RoutingChange, source: Source<'_>) -> Result<(), Refusal> {
        let members = Arc::clone(&change.members);
        self.carry_out_with(change, &members, source)
    }

    /// As [`Self::carry_out`], with other rules for the members than those on record.
    fn carry_out_with(
        &mut self,
        mut change: RoutingChange,
        members: &BTreeMap<SubscriptionId, ChangeMember>,
        source: Source<'_>,
    ) -> Result<(), Refusal> {
        let names = Vec::from_iter(members.values().map(|member| &member.name));
        change.is_open = change.state == ChangeState::Running || !change.cursors.is_empty();

        self.write_members(&change, members.values().collect(), source)?;
        if !matches!(source, Source::OtherSide) {
            self.check_sides(&change, &names)?;
        }
        self.invalidate_entries(&names);
        self.store_change(change);
        Ok(())
    }

    /// Audits the writes of a change, as if each were a request.
    fn note_writes(&mut self, writes: &[MemberWrite]) {
        for write in writes {
            let access = AccessRequest::new(Action::Put, write.name.resource());
            self.audit_notes
                .push((access.action_text(), access.resource_text()));
        }
    }

    fn note_change(&mut self, change: &RoutingChange, verb: &str) {
        let number = change.number.to_string();
        let resource = format!("change/{}", change.account.full(&number));
        self.audit_notes.push((format!("change:{verb}"), resource));
    }
}
