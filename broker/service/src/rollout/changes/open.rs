//! Opens a change whose puts have passed a dry run.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::{Movable, ProjectRecord};
use millrace_model::config::canary::accept_problems;
use millrace_model::config::routing::{DestinationRef, Routing};
use millrace_model::log::command::{CatalogCommand, Clearance, Expect, MemberWrite, OpenChange};
use millrace_model::rollout::change::{MemberConfig, MemberName, TrialOptions, TrialTerms};
use millrace_model::{Catalog, Feature, Name, Revision, limit};

use super::terms::TrialSettings;
use super::{ChangeStatus, check_reason, still_closing};
use crate::auth::access::Action;
use crate::base::feature::check_feature;
use crate::rollout::judge::review::way_back::MIXED;
use crate::{Principal, Rollout, ServiceError};

/// How long a request waits for new queues to move to their topics. The controller does the rest.
const GATHER_MAX: Duration = Duration::from_secs(20);

/// A request to open a change.
#[derive(Debug)]
pub struct ChangeRequest {
    /// The project that makes it.
    pub project: Option<Name>,
    /// The newest change that the caller knows of.
    pub after: Option<u64>,
    /// The revision at which the caller had it reviewed.
    pub reviewed: Option<Revision>,
    /// The reason to record.
    pub reason: Option<String>,
    /// Its members, in the order of their writes.
    pub members: Vec<RequestedMember>,
    /// How the new side is tried.
    pub rollout: TrialOptions,
    /// The cursors whose backlog takes the side in force.
    pub hand_over: Vec<MemberName>,
}

/// One member of a [`ChangeRequest`].
#[derive(Debug)]
pub struct RequestedMember {
    /// The resource.
    pub name: MemberName,
    /// Whether the new side lacks it.
    pub is_removed: bool,
    /// The record of the project.
    pub record: Option<ProjectRecord>,
    /// The precondition.
    pub expect: Expect,
}

impl Rollout<'_> {
    /// Returns the terms of a change's trial; `None` for a switch.
    ///
    /// # Errors
    /// A validation error.
    pub fn trial_terms(options: &TrialOptions) -> Result<Option<TrialTerms>, ServiceError> {
        ServiceError::check(accept_problems("/rollout/accept", &options.accept))?;

        let terms =
            TrialSettings::of(&options.to_deployment()).map_err(|error| error.below("/rollout"))?;
        Ok(terms
            .canary(&Routing::default(), false)
            .map(|canary| TrialTerms {
                canary,
                step_seconds_max: options.step_seconds_max,
                accept: options.accept.clone(),
            }))
    }

    /// Makes the checks of a change that need no dry run.
    ///
    /// # Errors
    /// `upgrade_first`, `forbidden`, a validation error, or an availability error.
    pub async fn check_change(
        self,
        principal: Principal,
        request: &ChangeRequest,
    ) -> Result<(), ServiceError> {
        let count = request.members.len() as u64;
        ServiceError::check_range("/members", count, 1, limit::CHANGE_MEMBERS_MAX as u64)?;
        check_reason(request.reason.as_deref())?;
        Self::trial_terms(&request.rollout)?;

        let mut names = BTreeSet::new();
        for (index, member) in request.members.iter().enumerate() {
            let name = &member.name;
            if name.topic.account().is_some() || !names.insert(name) {
                let detail = format!("name {name} once, and without an account number");
                return Err(ServiceError::problem(
                    &format!("/members/{index}"),
                    "invalid_value",
                    detail,
                ));
            }
            let action = if member.is_removed {
                Action::Delete
            } else {
                Action::Put
            };
            self.auth()
                .authorize(principal, action, name.resource())
                .await?;
        }
        check_feature(&*self.context.fresh().await?, Feature::Changes, "a change")
    }

    /// Opens a change. `checked` is the catalog of the dry run that has made its puts.
    pub(crate) async fn open_change(
        self,
        principal: Principal,
        request: ChangeRequest,
        checked: &Catalog,
    ) -> Result<ChangeStatus, ServiceError> {
        let trial = Self::trial_terms(&request.rollout)?;
        let before = self.context.fresh().await?;

        let mut writes = Vec::with_capacity(request.members.len());
        let mut plugins = Vec::new();
        let mut added = Vec::new();
        for member in request.members {
            let config = if member.is_removed {
                None
            } else {
                checked.member(&member.name).map(|stored| stored.config)
            };
            if let Some(rules) = config.as_ref().map(MemberConfig::rules) {
                plugins.extend(rules.version.stages.iter().cloned());
                if before.member(&member.name).is_none() {
                    added.push((member.name.topic.clone(), rules.version));
                }
            }
            writes.push(MemberWrite {
                name: member.name,
                config,
                record: member.record.map(Arc::new),
                expect: member.expect,
            });
        }
        let topics = BTreeSet::from_iter(writes.iter().map(|write| write.name.topic.clone()));
        let mut clears_way = None;
        if request.rollout.urgent {
            let judging = self.judge_urgent(&writes, trial.is_some(), &request.rollout.accept);
            clears_way = Some(Box::pin(judging).await?);
        }

        self.auth().store_shipped(principal, &plugins).await?;
        self.auth().await_plugins(plugins.iter().collect()).await;
        if let Some(reviewed) = request.reviewed {
            self.context.fresh().await?;
            self.check_reviewed(reviewed, request.project.as_ref(), &writes)?;
        }
        let account = self.context.account();
        let command = CatalogCommand::OpenChange(Box::new(OpenChange {
            account,
            project: request.project,
            after: request.after,
            reason: request.reason,
            writes,
            trial,
            hand_over: request.hand_over,
            among: self.context.placement_groups(),
            clears_way,
        }));
        let revision = self.auth().commit_change(principal, command).await?;

        // The exact revert of an open change rolls that back, and gets no number of its own.
        let catalog = self.context.fresh().await?;
        let number = catalog.changes.of(account).find_map(|change| {
            let revisions = [change.opened.revision, change.latest.revision];
            (revisions.contains(&revision) && change.interruption.is_none())
                .then_some(change.number)
        });
        let number = number.ok_or_else(|| match clears_way {
            Some(_) => still_closing(),
            None => ServiceError::bug("an opened change is kept"),
        })?;

        let _ = tokio::time::timeout(GATHER_MAX, Box::pin(self.gather(added, topics))).await;
        self.change_status(principal, number).await
    }

    /// Checks that a switch is a revert, and may end the trials in its way.
    async fn judge_urgent(
        self,
        writes: &[MemberWrite],
        is_trial: bool,
        accept: &[String],
    ) -> Result<Clearance, ServiceError> {
        let account = self.context.account();
        let catalog = self.context.full_catalog();
        check_feature(&catalog, Feature::Guards, "`urgent`")?;

        let mut members = Vec::new();
        for write in writes {
            let name = MemberName::new(
                &write.name.topic.full(account),
                write.name.subscription.as_ref(),
            );
            let old = catalog.member(&name).and_then(|stored| stored.rules());
            let mut new = write.config.as_ref().map(MemberConfig::rules);
            if let Some(rules) = &mut new {
                let expanded = account.expand(&mut rules.version);
                expanded.map_err(|_| ServiceError::bug("the dry run has checked the names"))?;
            }
            members.push((name, old, new));
        }
        let sides = members.iter();
        let sides = sides.map(|(name, old, new)| (name, old.as_ref(), new.as_ref()));
        if is_trial || !catalog.is_revert(account, sides) {
            let detail = "only a switch that reverts each of its members can be urgent";
            let pointer = "/rollout/urgent";
            return Err(ServiceError::problem(
                pointer,
                "conflicting_settings",
                detail,
            ));
        }

        // The exact revert of a change that is still closing rolls that back, and cuts no backlog.
        let topics = members.iter().map(|(name, ..)| &name.topic);
        let mut obstacles = catalog.open_changes_before(topics);
        obstacles.retain(|open| {
            let is_member = |name| members.iter().any(|(member, ..)| member == name);
            open.running_trial().is_some()
                || open.members.len() != members.len()
                || !open.members.values().all(|member| is_member(&member.name))
        });

        let names = Vec::from_iter(members.iter().map(|(name, ..)| name));
        let objections = self.objections_to_ending(&names, &obstacles).await?;
        let cuts_backlogs = objections.has(MIXED);
        objections.check(accept, "change_open", "the revert waits")?;
        Ok(Clearance {
            judged: catalog.revision,
            cuts_backlogs,
        })
    }

    /// Places queues as the puts of single subscriptions would.
    async fn gather(self, added: Vec<(Name, Routing)>, topics: BTreeSet<Name>) {
        for (topic, version) in &added {
            let named = version.to.as_ref().map(|to| Vec::from_iter(to.iter()));
            for (_, destination) in named.unwrap_or_default() {
                if let DestinationRef::Queue(queue) = destination {
                    self.catalog().join_topic(topic, queue).await;
                }
            }
        }
        for topic in topics {
            self.catalog().await_ties(Movable::Topic(topic)).await;
        }
    }
}
