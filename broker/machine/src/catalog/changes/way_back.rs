//! Rollbacks and urgent reverts that the service has judged. They end the trials in their way.

use std::sync::Arc;

use millrace_model::Refusal;
use millrace_model::catalog::{ChangeMember, Interruption, RoutingChange};
use millrace_model::log::command::Clearance;
use millrace_model::rollout::change::{ChangeState, MemberName};

use super::members::{MemberPut, Source, cause};
use crate::catalog::CatalogEdit;

impl CatalogEdit<'_> {
    /// Rolls back a promoted change, whatever has changed around its members.
    pub(super) fn undo(
        &mut self,
        mut change: RoutingChange,
        clearance: Clearance,
    ) -> Result<(), Refusal> {
        let is_news = |other: &Arc<RoutingChange>| {
            other.promoted > Some(clearance.judged) && self.catalog.share_a_path(&change, other)
        };
        if self.catalog.changes.of(change.account).any(is_news) {
            return Err(Refusal::PreconditionFailed(None));
        }
        let members = self.catalog.members_to_undo(&change);
        let members = members.map_err(|obstacle| change.refuse_undo(&obstacle))?;

        let obstacles = self.catalog.changes_in_the_way(&change);
        let reason = format!(
            "it was in the way of the rollback of change {}",
            change.number
        );
        let names = Vec::from_iter(members.values().map(|member| &member.name));
        if !self.clear_way(&obstacles, clearance, (change.number, &names), &reason)? {
            return Ok(());
        }

        change.state = ChangeState::RolledBack;
        self.note_change(&change, "rollback");
        if change.is_self_contained {
            for member in members.values() {
                self.deploy_old_side(&change, member)?;
            }
            self.store_change(change);
            return Ok(());
        }

        self.reopen(&mut change, &names)?;
        if !change.is_open && !change.cursors.is_empty() {
            self.check_entries(&change.entries)?;
        }
        self.carry_out_with(change, &members, Source::Record)
    }

    /// Undoes a deployment, which holds no other side and no entry topic.
    fn deploy_old_side(
        &mut self,
        change: &RoutingChange,
        member: &ChangeMember,
    ) -> Result<(), Refusal> {
        let stored = self.catalog.member(&member.name);
        let Some((stored, old)) = stored.zip(member.old.as_ref()) else {
            return Err(change.refuse_undo(&format!("{} was deleted", member.name)));
        };

        let mut config = stored.config;
        config.set_rules(old);
        config.set_canary(None);
        self.project = None;
        self.member_put = Some(MemberPut::default());
        self.put_member(&member.name, config, cause(change), &[])
            .map(drop)
    }

    /// Rolls back the trials among `obstacles`, which block the change `by`. Returns false if that
    /// change must still wait for a backlog. A deployment on trial ends with the next write of its
    /// subscription.
    pub(super) fn clear_way(
        &mut self,
        obstacles: &[Arc<RoutingChange>],
        clearance: Clearance,
        (by, members): (u64, &[&MemberName]),
        reason: &str,
    ) -> Result<bool, Refusal> {
        let judged = Some(clearance.judged);
        let is_news =
            |other: &Arc<RoutingChange>| Some(other.opened.revision).max(other.promoted) > judged;
        if obstacles.iter().any(is_news) {
            return Err(Refusal::PreconditionFailed(None));
        }

        let (deployments, changes): (Vec<_>, Vec<_>) = obstacles
            .iter()
            .partition(|obstacle| obstacle.is_self_contained);
        let mut is_free = true;
        for obstacle in changes {
            let must_close = self.catalog.needs_closing(members, obstacle);
            let has_backlog = must_close && !obstacle.is_unpromoted_shadow();
            let cuts_backlog = has_backlog && clearance.cuts_backlogs;

            let mut ended = RoutingChange::clone(obstacle);
            if obstacle.state == ChangeState::Running {
                self.interrupt(&mut ended, Interruption { by, cuts_backlog }, reason);
                self.carry_out(ended.clone(), Source::OtherSide)?;
            }
            if has_backlog && !cuts_backlog {
                is_free = false;
            } else if must_close {
                let names = Vec::from_iter(obstacle.members.values().map(|member| &member.name));
                self.close(&ended, &names);
            }
        }

        for deployment in deployments.into_iter().filter(|_| is_free) {
            let mut ended = RoutingChange::clone(deployment);
            let cuts_backlog = false;
            self.interrupt(&mut ended, Interruption { by, cuts_backlog }, reason);
            ended.is_open = false;
            self.store_change(ended);
        }
        Ok(is_free)
    }

    fn interrupt(&mut self, trial: &mut RoutingChange, interruption: Interruption, reason: &str) {
        trial.state = ChangeState::RolledBack;
        trial.latest = self.transition(Some(reason.to_owned()));
        trial.interruption = Some(interruption);
        self.note_change(trial, "rollback");
    }
}
