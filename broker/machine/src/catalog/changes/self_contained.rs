//! Records a project's deployment of one subscription as a change. The deployment runs by itself,
//! and the record follows it.

use millrace_model::catalog::{ChangeMember, RoutingChange, StoredMember};
use millrace_model::rollout::change::{ChangeState, MemberConfig, MemberName, Rules, TrialTerms};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{Feature, Name};

use crate::catalog::CatalogEdit;

impl CatalogEdit<'_> {
    /// Adds a change if a project's put has deployed another version. Only deployments have
    /// reasons.
    pub(super) fn number_deployment(
        &mut self,
        name: &MemberName,
        before: &StoredMember,
        project: &Name,
        cause: &DeploymentDetails,
    ) {
        let is_deployment = name.subscription.is_some() && cause.reason.is_some();
        if !is_deployment || !self.catalog.has(Feature::Changes) {
            return;
        }
        let Some(after) = self.catalog.member(name) else {
            return;
        };
        let old = before.config.rules();
        let new = newest_rules(&after.config);
        if new == old || new == newest_rules(&before.config) {
            return;
        }

        let account = name.topic.account().unwrap_or_default();
        let mut change = self.new_change(account, cause.reason.clone());
        change.project = Some(project.clone());
        change.is_self_contained = true;
        change.entries = self.entry_topics(&[name]);
        change.trial = after.config.canary().map(TrialTerms::of);
        change.is_open = change.trial.is_some();
        match change.trial {
            Some(_) => change.state = ChangeState::Running,
            None => change.promoted = Some(self.state.revision),
        }

        self.note_change(&change, "open");
        let member = ChangeMember {
            name: name.clone(),
            position: 0,
            old: Some(old),
            new: Some(new),
            removed: None,
        };
        self.add_change(change, vec![member]);
    }

    /// Updates the latest change of a subscription after a write, if that change is self-contained.
    pub(super) fn track_deployment(
        &mut self,
        name: &MemberName,
        before: &StoredMember,
        cause: &DeploymentDetails,
    ) {
        let account = name.topic.account().unwrap_or_default();
        let latest = self.catalog.changes.of(account).find(|change| {
            change.state != ChangeState::RolledBack && change.members.contains_key(&before.id)
        });
        let Some(latest) = latest.filter(|latest| latest.is_self_contained) else {
            return;
        };

        let member = &latest.members[&before.id];
        let after = self
            .catalog
            .member(name)
            .filter(|after| after.rules().is_some());
        let in_force = after.as_ref().map(|after| after.config.rules().version);
        let is_own_trial = |after: &&StoredMember| {
            after
                .membership
                .as_ref()
                .is_none_or(|member| !member.is_on_trial())
        };
        let canary = after
            .as_ref()
            .filter(is_own_trial)
            .and_then(|after| after.config.canary());
        let tried = canary
            .zip(in_force.as_ref())
            .map(|(canary, base)| canary.routing(base));
        // An update of the filter or the destinations can apply to both versions of a trial.
        let was_tried = Some(newest_rules(&before.config).version);
        let old_version = member.old.as_ref().map(|rules| &rules.version);
        let keeps_project = after
            .as_ref()
            .is_some_and(|after| after.project == before.project);

        let mut change = RoutingChange::clone(latest);
        let verb = match latest.state {
            ChangeState::Running if canary.is_some() && canary == before.config.canary() => return,
            ChangeState::Running if tried == was_tried => {
                change.trial = canary.map(TrialTerms::of);
                "step"
            }
            ChangeState::Running if in_force == was_tried => {
                change.state = ChangeState::Promoted;
                change.promoted = Some(self.state.revision);
                "promote"
            }
            // A project's revert is a change of its own.
            ChangeState::Promoted if in_force.as_ref() != old_version || !keeps_project => return,
            _ => {
                change.state = ChangeState::RolledBack;
                "rollback"
            }
        };

        change.is_open = change.state == ChangeState::Running;
        change.latest = self.transition(cause.reason.clone());
        change.score = cause.score.or(change.score);
        self.note_change(&change, verb);
        self.store_change(change);
    }
}

/// Returns the rules with the version on trial, if there is one.
fn newest_rules(config: &MemberConfig) -> Rules {
    let mut rules = config.rules();
    if let Some(canary) = config.canary() {
        rules.version = canary.routing(&rules.version);
    }
    rules
}
