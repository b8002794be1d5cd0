//! Rollbacks and urgent reverts that the service has judged. They end the open changes in their
//! way, in their own revision.

use std::sync::Arc;

use millrace_model::catalog::{ChangeMember, Interruption, RoutingChange};
use millrace_model::rollout::change::ChangeState;
use millrace_model::{Refusal, Revision};

use super::members::{MemberPut, Source, cause};
use crate::catalog::CatalogEdit;

impl CatalogEdit<'_> {
    /// Rolls back a promoted change, whatever has changed around its members.
    pub(super) fn undo(
        &mut self,
        mut change: RoutingChange,
        judged: Revision,
    ) -> Result<(), Refusal> {
        let is_news = |other: &Arc<RoutingChange>| {
            other.promoted > Some(judged) && self.catalog.share_a_path(&change, other)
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
        self.clear_way(&obstacles, judged, &reason)?;

        change.state = ChangeState::RolledBack;
        self.note_change(&change, "rollback");
        if change.is_self_contained {
            for member in members.values() {
                self.deploy_old_side(&change, member)?;
            }
            self.store_change(change);
            return Ok(());
        }

        let names = Vec::from_iter(members.values().map(|member| &member.name));
        self.reopen(&mut change, &names)?;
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

    /// Rolls back the trials among `obstacles`, and closes all of them. A deployment on trial ends
    /// with the next write of its subscription.
    pub(super) fn clear_way(
        &mut self,
        obstacles: &[Arc<RoutingChange>],
        judged: Revision,
        reason: &str,
    ) -> Result<(), Refusal> {
        for obstacle in obstacles {
            if obstacle.opened.revision > judged || obstacle.promoted > Some(judged) {
                return Err(Refusal::PreconditionFailed(None));
            }

            let mut ended = RoutingChange::clone(obstacle);
            if let Some(terms) = obstacle.running_trial() {
                ended.state = ChangeState::RolledBack;
                ended.latest = self.transition(Some(reason.to_owned()));
                ended.interruption = Some(Interruption {
                    cuts_backlog: !terms.canary.is_shadow() && !obstacle.cursors.is_empty(),
                });
                self.note_change(&ended, "rollback");
            }

            if ended.is_self_contained {
                ended.is_open = false;
                self.store_change(ended);
                continue;
            }
            if obstacle.state == ChangeState::Running {
                self.carry_out(ended.clone(), Source::OtherSide)?;
            }
            if !ended.cursors.is_empty() {
                let names = Vec::from_iter(obstacle.members.values().map(|member| &member.name));
                self.close(&ended, &names);
            }
        }
        Ok(())
    }
}
