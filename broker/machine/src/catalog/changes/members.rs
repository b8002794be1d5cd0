//! Writes the members of a change as its state requires.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::catalog::{ChangeMember, RoutingChange, StoredMember, Subscription, Topic};
use millrace_model::config::subscription::Canary;
use millrace_model::log::command::{Expect, OpenChange};
use millrace_model::rollout::change::{
    ChangeState, MemberConfig, MemberName, Membership, OtherSide, Side,
};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{GroupId, Refusal};

use crate::catalog::{CatalogEdit, ChangeResult, qualified_name};

/// Where the routing that is written comes from.
#[derive(Clone, Copy)]
pub(super) enum Source<'o> {
    /// A request.
    Writes(&'o OpenChange),
    /// The members of a trial. They hold what they use, so nothing can refuse the writes.
    OtherSide,
    /// The record of a promoted change. What its old side used may be gone.
    Record,
}

/// Makes the next put of a topic or subscription replace its membership.
#[derive(Clone, Default)]
pub(in crate::catalog) struct MemberPut {
    pub(in crate::catalog) membership: Option<Arc<Membership>>,
    /// Whether the configuration is known to be valid.
    pub(in crate::catalog) is_checked: bool,
    /// Whether the resource has had this configuration before. It inherits nothing, and a cursor
    /// does not go back to its `start`.
    pub(in crate::catalog) is_restored: bool,
}

impl CatalogEdit<'_> {
    pub(super) fn write_members(
        &mut self,
        change: &RoutingChange,
        mut members: Vec<&ChangeMember>,
        source: Source<'_>,
    ) -> Result<(), Refusal> {
        members.sort_by_key(|member| member.position);
        if change.state == ChangeState::RolledBack {
            members.reverse();
        }
        members.sort_by_key(|member| member.name.subscription.is_some());

        let (writes, among) = match source {
            Source::Writes(open) => (&open.writes[..], &open.among[..]),
            Source::OtherSide | Source::Record => Default::default(),
        };
        let writes = BTreeMap::from_iter(writes.iter().map(|write| (&write.name, write)));

        for member in members {
            let stored = self.catalog.member(&member.name);
            let write = writes.get(&member.name);
            let given = write.and_then(|write| Some((write.config.clone()?, write.record.clone())));
            let is_given = given.is_some();
            let current = stored.as_ref().map(|stored| (stored.config.clone(), None));
            let Some((mut config, record)) = given.or(current).or_else(|| member.removed.clone())
            else {
                if write.is_none() && member.on(change.state.in_force()).is_none() {
                    continue;
                }
                return Err(not_found(&member.name));
            };

            if let Some(rules) = member.on(change.state.in_force()) {
                config.set_rules(rules);
            }
            // A switch keeps a canary that its request has.
            if !is_given || change.state == ChangeState::Running {
                config.set_canary(shown_canary(change, member, config.has_cursor()));
            }

            let earlier = stored.as_ref().and_then(|stored| stored.membership.clone());
            self.project = record;
            self.member_put = Some(MemberPut {
                membership: membership(change, member, earlier.as_deref()),
                is_checked: matches!(source, Source::OtherSide) || (write.is_some() && !is_given),
                is_restored: !is_given,
            });
            self.put_member(&member.name, config, cause(change), among)?;

            // A request can replace the trial of a self-contained change.
            if write.is_some()
                && let Some(stored) = stored
            {
                self.track_deployment(&member.name, &stored, &cause(change));
            }
        }
        Ok(())
    }

    /// Puts a topic or subscription without a precondition.
    pub(super) fn put_member(
        &mut self,
        name: &MemberName,
        config: MemberConfig,
        cause: DeploymentDetails,
        among: &[GroupId],
    ) -> ChangeResult {
        // The put moves the actor into its deployment.
        let actor = self.actor.clone();
        let result = match (config, &name.subscription) {
            (MemberConfig::Topic(config), None) => {
                self.put_topic(&name.topic, *config, cause, among, Expect::Any)
            }
            (MemberConfig::Subscription(config), Some(subscription)) => {
                self.put_subscription(&name.topic, subscription, *config, cause, Expect::Any)
            }
            _ => Err(not_found(name)),
        };
        self.actor = actor;
        self.member_put = None;
        result
    }

    /// Releases the other side. The members keep their `ETag`s, since no setting changes.
    pub(super) fn close(&mut self, change: &RoutingChange, names: &[&MemberName]) {
        self.invalidate_entries(names);

        for name in names {
            let held = self
                .catalog
                .member(name)
                .and_then(|stored| stored.membership);
            let Some(held) = held.filter(|held| held.change == change.number) else {
                continue;
            };
            let membership = if_needed(Membership {
                other: OtherSide::Released,
                ..Membership::clone(&held)
            });

            let route = Arc::clone(&self.catalog.topics[&name.topic]);
            if let Some(subscription) = &name.subscription {
                let before = &route.subscriptions[subscription];
                let after = Subscription {
                    membership,
                    ..Subscription::clone(before)
                };
                self.archive_subscription(&route.topic, before);
                self.store_subscription(&name.topic, Some(before), Arc::new(after));
            } else {
                let after = Topic {
                    membership,
                    ..Topic::clone(&route.topic)
                };
                self.store_topic(&Arc::new(after), Some(&route));
            }
        }

        if self.actor.is_some() {
            self.note_change(change, "close");
        }

        let mut closed = change.clone();
        closed.is_open = false;
        closed.cursors.retain(|_, cursor| cursor.hands_over);
        self.store_change(closed);
    }
}

/// Refuses a trial of a write that a rollback could not undo.
pub(super) fn check_reversible(
    name: &MemberName,
    stored: Option<&StoredMember>,
    config: &MemberConfig,
) -> Result<(), Refusal> {
    if config.canary().is_some() {
        let detail = format!("{name} has a trial of its own: promote it or roll it back first");
        return Err(Refusal::with_code("deployment_open", detail));
    }

    let field = match (stored, config) {
        (Some(stored), _) if stored.config.has_cursor() != config.has_cursor() => "run",
        (None, MemberConfig::Subscription(config)) if config.start.is_some() => "start",
        _ => return Ok(()),
    };
    let detail = format!("a rollback cannot undo `{field}` of {name}: set it without a trial");
    Err(Refusal::with_code("conflicting_settings", detail))
}

fn not_found(name: &MemberName) -> Refusal {
    match &name.subscription {
        Some(subscription) => {
            Refusal::SubscriptionNotFound(qualified_name(&name.topic, subscription))
        }
        None => Refusal::TopicNotFound(name.topic.to_string()),
    }
}

/// Returns the canary that shows a member's new version during a trial.
fn shown_canary(change: &RoutingChange, member: &ChangeMember, has_cursor: bool) -> Option<Canary> {
    let terms = &change.running_trial()?.canary;
    let new_version = &member.new.as_ref()?.version;
    if member.old.as_ref()?.version == *new_version {
        return None;
    }

    Some(Canary {
        fallback: terms.fallback && !has_cursor,
        steps: terms.steps.clone(),
        ..Canary::of(
            new_version.clone(),
            terms.share_percent,
            terms.guard.clone(),
        )
    })
}

fn membership(
    change: &RoutingChange,
    member: &ChangeMember,
    earlier: Option<&Membership>,
) -> Option<Arc<Membership>> {
    let (in_force, other) = match change.state.in_force() {
        Side::Old => (&member.old, &member.new),
        Side::New => (&member.new, &member.old),
    };

    let mut fields = BTreeSet::from_iter(member.fields().into_iter().map(str::to_owned));
    // After several rollbacks in a row, the fields of all those changes are undone.
    if let Some(later) = earlier.filter(|earlier| earlier.change > change.number) {
        fields.extend(later.fields.iter().cloned());
    }

    if_needed(Membership {
        change: change.number,
        state: change.state,
        fields: fields.into_iter().collect(),
        is_dormant: in_force.is_none(),
        other: match other {
            _ if !change.is_open => OtherSide::Released,
            None => OtherSide::Absent,
            Some(rules) => OtherSide::Present(Box::new(rules.clone())),
        },
    })
}

/// Drops the membership of a resource that is simply as its change wrote it.
fn if_needed(member: Membership) -> Option<Arc<Membership>> {
    let is_needed = member.is_open() || member.is_dormant || member.state != ChangeState::Promoted;
    is_needed.then(|| Arc::new(member))
}

/// Returns the cause of the deployments that a change's latest transition makes.
pub(super) fn cause(change: &RoutingChange) -> DeploymentDetails {
    // A guard's reason can name a subscription that the reader of one member may not see.
    let reason = change.latest.by.as_ref().and(change.latest.reason.clone());
    DeploymentDetails {
        reason: reason.or_else(|| Some(format!("change {}", change.number))),
        score: change.score,
        deploys_routing: true,
        ..DeploymentDetails::default()
    }
}
