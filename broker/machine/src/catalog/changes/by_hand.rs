//! Puts and deletions of a single topic or subscription, which may be a member of a change.
//!
//! Settings apart from the rules apply to both sides. Any other write takes the resource out of its
//! change, and first rolls that back if it is on trial.

use std::sync::Arc;

use millrace_model::catalog::StoredMember;
use millrace_model::filter::FilterConfig;
use millrace_model::log::command::Expect;
use millrace_model::rollout::change::{ChangeState, MemberConfig, MemberName, Membership};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{GroupId, Name, Refusal};

use super::check_expected;
use super::members::{MemberPut, Source};
use crate::catalog::{CatalogEdit, ChangeResult};

impl CatalogEdit<'_> {
    pub(in crate::catalog) fn put_alone(
        &mut self,
        name: &MemberName,
        mut config: MemberConfig,
        cause: &DeploymentDetails,
        among: &[GroupId],
        expect: Expect,
    ) -> ChangeResult {
        if name.subscription.is_some() {
            self.route(&name.topic)?;
        }
        let stored = self.catalog.member(name);
        check_expected(expect, stored.as_ref())?;
        let Some(stored) = stored else {
            return self.put_member(name, config, cause.clone(), among);
        };

        let project = self.project.clone();
        let membership = stored.membership.as_ref();
        let outcome = match membership {
            Some(member) if changes_routing(&stored, &config, expect) => {
                check_waking(name, member, expect)?;
                remove_shown_canary(member, &stored, &mut config)?;
                self.atomically(|edit| {
                    edit.interrupt_trial(name)?;
                    edit.project.clone_from(&project);
                    edit.member_put = Some(MemberPut::default());
                    edit.put_member(name, config.clone(), cause.clone(), among)
                })?
            }
            _ => self.put_member(name, config, cause.clone(), among)?,
        };

        self.track_deployment(name, &stored, cause);
        if let Some(project) = project {
            self.number_deployment(name, &stored, &project.name, cause);
        }
        Ok(outcome)
    }

    pub(in crate::catalog) fn delete_subscription_alone(
        &mut self,
        topic: &Name,
        subscription: &Name,
        expect: Expect,
    ) -> ChangeResult {
        let name = MemberName::new(topic, Some(subscription));
        self.delete_alone(&[name], expect, |edit, expect| {
            edit.delete_subscription(topic, subscription, expect)
        })
    }

    pub(in crate::catalog) fn delete_topic_alone(
        &mut self,
        topic: &Name,
        cascade: bool,
        expect: Expect,
    ) -> ChangeResult {
        let mut names = vec![MemberName::new(topic, None)];
        let route = self.route(topic)?;
        names.extend(
            route
                .subscriptions
                .keys()
                .map(|name| MemberName::new(topic, Some(name))),
        );

        self.delete_alone(&names, expect, |edit, expect| {
            edit.delete_topic(topic, cascade, expect)
        })
    }

    /// Runs a deletion of `names`. The precondition is that of the first.
    fn delete_alone(
        &mut self,
        names: &[MemberName],
        expect: Expect,
        delete: impl Fn(&mut CatalogEdit<'_>, Expect) -> ChangeResult,
    ) -> ChangeResult {
        let stored = Vec::from_iter(names.iter().map_while(|name| self.catalog.member(name)));
        let outcome = if stored.iter().any(|stored| stored.membership.is_some()) {
            check_expected(expect, stored.first())?;
            self.atomically(|edit| {
                names
                    .iter()
                    .try_for_each(|name| edit.interrupt_trial(name))?;
                delete(edit, Expect::Any)
            })?
        } else {
            delete(self, expect)?
        };

        let cause = DeploymentDetails {
            reason: Some("the subscription was deleted".to_owned()),
            ..DeploymentDetails::default()
        };
        for (name, stored) in names.iter().zip(&stored) {
            self.track_deployment(name, stored, &cause);
        }
        Ok(outcome)
    }

    /// Rolls back the trial of which a resource is a member, if there is one.
    fn interrupt_trial(&mut self, name: &MemberName) -> Result<(), Refusal> {
        let member = self
            .catalog
            .member(name)
            .and_then(|stored| stored.membership);
        let account = name.topic.account().unwrap_or_default();
        let trial = member.filter(|member| member.is_on_trial());
        let Some(change) =
            trial.and_then(|member| self.catalog.changes.get(account, member.change))
        else {
            return Ok(());
        };

        let mut change = Arc::unwrap_or_clone(Arc::clone(change));
        let outcome = self.in_one_revision(|edit| {
            change.state = ChangeState::RolledBack;
            change.latest = edit.transition(Some("a member was changed by hand".to_owned()));
            edit.note_change(&change, "rollback");
            edit.carry_out(change, Source::OtherSide)
        });
        outcome.map(drop)
    }
}

/// Returns whether a put changes the rules, the trial or the existence of a resource. Only an
/// update with `If-Match`, such as a pause, leaves a dormant one dormant.
fn changes_routing(stored: &StoredMember, config: &MemberConfig, expect: Expect) -> bool {
    let old_rules = stored.config.rules();
    let mut new_rules = config.rules();
    let new_filter = &mut new_rules.version.filter;
    *new_filter = FilterConfig::following(new_filter.as_ref(), old_rules.version.filter.as_ref());

    let is_update = matches!(expect, Expect::Version(_) | Expect::Present);
    let wakes = stored.rules().is_none() && !is_update;
    let starts_cursor = stored.config.has_cursor() != config.has_cursor();
    wakes || starts_cursor || old_rules != new_rules || stored.config.canary() != config.canary()
}

/// Refuses a put that would add a dormant resource to the side in force, unless it is a creation
/// after the trial. The resource would run beside those that it was meant to replace.
fn check_waking(name: &MemberName, member: &Membership, expect: Expect) -> Result<(), Refusal> {
    let number = member.change;
    if !member.is_dormant {
        return Ok(());
    }

    if member.is_on_trial() {
        let detail = format!(
            "{name} exists only on the new side of change {number}: promote that or roll it back \
             first"
        );
        return Err(Refusal::with_code("change_open", detail));
    }
    if matches!(expect, Expect::Version(_) | Expect::Present) {
        let detail = format!("{name} is dormant since change {number}: create it to use it again");
        return Err(Refusal::with_code("change_ended", detail));
    }
    Ok(())
}

/// Removes the change's canary from a put that repeats it. It must not go on without the others.
fn remove_shown_canary(
    member: &Membership,
    stored: &StoredMember,
    config: &mut MemberConfig,
) -> Result<(), Refusal> {
    if !member.is_on_trial() {
        return Ok(());
    }
    if config.canary().is_some() && config.canary() != stored.config.canary() {
        let number = member.change;
        let detail = format!("change {number} is on trial here: promote it or roll it back first");
        return Err(Refusal::with_code("deployment_open", detail));
    }
    config.set_canary(None);
    Ok(())
}
