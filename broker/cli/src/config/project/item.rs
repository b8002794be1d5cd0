//! The data of a plan, which is the result of comparing a project with a broker.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;
use serde_json::Value;

use super::file::Included;
use super::impact::Impact;
use super::loss::{Backlog, Loss};
use super::merge::Merge;
use super::outcomes::Outcomes;
use super::record::LastApplied;
use super::strategy::Strategy;
use super::table_change::{NewTable, TableChange};
use super::unit::{ChangeState, Membership, ROUTING_FIELDS, Role, Unit};
use super::upload::Upload;
use super::verdict::Warning;
use crate::config::change::{PlannedRequest, Verb};
use crate::config::difference::Difference;
use crate::config::fields::Fields;
use crate::config::key::Key;
use crate::failure::Verdict;
use crate::output::one_line;

/// The objection to a table that loses half of its rows.
pub(super) const SHRUNK: &str = "shrunk";

/// The objection to a table that has lost a column or the order of its keys, and changes outcomes.
pub(super) const RESHAPED: &str = "reshaped";

/// The code of a blocker that ends with somebody else's trial.
pub(super) const ON_TRIAL: &str = "on_trial";

/// The failures of `plan` and `apply`, from the most severe to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exit {
    InvalidFile,
    Refused,
    /// A conflict, an exceeded guard, an unconfirmed loss, or a rollback.
    Unsafe,
    /// A rollout has not ended yet.
    Running,
    /// `plan --check` has found unapplied edits or drift.
    Changes,
}

impl Exit {
    /// Builds the error that ends the command with this exit code.
    pub(super) fn error(self, message: String) -> anyhow::Error {
        let code = match self {
            Self::Refused => 1,
            Self::InvalidFile => 2,
            Self::Unsafe => 3,
            Self::Running => 4,
            Self::Changes => 5,
        };
        Verdict::new(code, message).into()
    }
}

/// A reason why `apply` writes nothing.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Blocker {
    #[serde(skip)]
    pub(super) exit: Exit,
    /// The HTTP status of a refusal, or else 0.
    #[serde(skip)]
    pub(super) status: u16,
    /// The broker's error code, or `conflict`, `guard_exceeded`.
    pub(super) code: String,
    pub(super) detail: String,
    /// `FILE:LINE:COLUMN`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) at: Option<String>,
}

impl Blocker {
    /// Returns the detail, after its position in the file if that is known.
    pub(super) fn located_detail(&self) -> String {
        match &self.at {
            Some(at) => format!("{at}: {}", self.detail),
            None => self.detail.clone(),
        }
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{} ({})", self.located_detail(), self.code);
        f.write_str(&one_line(&text))
    }
}

/// A resource as the broker stores it.
#[derive(Clone, Debug)]
pub(super) struct StoredResource {
    pub(super) fields: Fields,
    /// What a project has last applied to the resource, if any has.
    pub(super) record: Option<LastApplied>,
    /// The entity tag of its version.
    pub(super) tag: String,
    pub(super) updated_at: Option<String>,
    pub(super) membership: Option<Membership>,
    pub(super) origin: ChangeOrigin,
}

/// What made the last change of a stored resource's routing.
#[derive(Clone, Copy, Debug)]
pub(super) enum ChangeOrigin {
    /// Anything that the plan need not tell from an apply, including a promoted `lookup push`.
    Ordinary,
    /// A `lookup push`, whose change with this number is still on trial.
    RunningLookupPush(u64),
    /// A `lookup push` that was rolled back.
    RolledBackLookupPush,
}

impl StoredResource {
    /// Records that a `lookup push` made the last change. A plan treats `membership` as the result
    /// of the last apply, so the trial or rollback is removed from there.
    pub(super) fn attribute_to_lookup_push(&mut self) {
        let Some(member) = &mut self.membership else {
            return;
        };

        match member.state {
            ChangeState::Running => {
                self.origin = ChangeOrigin::RunningLookupPush(member.number);
                self.membership = None;
            }
            // The rollback restored what the project had applied. Unless that counts as promoted,
            // the plan would report the file as rolled back.
            ChangeState::RolledBack => {
                self.origin = ChangeOrigin::RolledBackLookupPush;
                member.state = ChangeState::Promoted;
            }
            ChangeState::Promoted => {}
        }
    }

    /// Returns the record, if the resource belongs to `project`.
    pub(super) fn record_of(&self, project: &str) -> Option<&LastApplied> {
        self.record
            .as_ref()
            .filter(|record| record.project == project)
    }
}

/// One request of an apply.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) body: Value,
    pub(super) record: LastApplied,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Create,
    Change,
    Delete,
    /// The settings stay. The record may still be written.
    Keep,
}

impl Action {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Change => "change",
            Self::Delete => "delete",
            Self::Keep => "keep",
        }
    }
}

/// What must hold before an item is written.
#[derive(Debug)]
pub(super) enum Prerequisite {
    /// This resource, which lies on the same path, is written.
    Written(Key),
    /// The file's version of this resource is in force, for example to take events over.
    InForce(Key),
}

impl Prerequisite {
    pub(super) fn key(&self) -> &Key {
        match self {
            Self::Written(key) | Self::InForce(key) => key,
        }
    }

    /// Returns the resource, if its trial must end first.
    pub(super) fn awaited(&self) -> Option<&Key> {
        match self {
            Self::Written(_) => None,
            Self::InForce(key) => Some(key),
        }
    }
}

/// A push that starts to feed a topic, and waits until the routing of that is in force.
#[derive(Debug)]
pub(super) struct PendingFeed {
    pub(super) topic: Key,
    /// The items that write or remove the topic, or what lies on its paths.
    pub(super) awaited: BTreeSet<Key>,
    /// Whether the queue stays as it is until then. Otherwise it is first written without a push.
    pub(super) keeps_old_push: bool,
}

/// A resource that needs a write, or that the plan reports.
#[derive(Debug)]
pub(super) struct Item {
    pub(super) key: Key,
    pub(super) action: Action,
    pub(super) current: Option<StoredResource>,
    /// The file's fields with their defaults; empty for a deletion.
    pub(super) wanted: Fields,
    /// The result of comparing the file, the broker and the record.
    pub(super) merge: Merge,
    /// The fields once everything is written and promoted.
    pub(super) result: Fields,
    /// The record that is stored with `result`.
    pub(super) record: LastApplied,
    pub(super) differences: Vec<Difference>,
    pub(super) put: Option<Write>,
    pub(super) deployment: Option<Write>,
    pub(super) impact: Option<Impact>,
    /// The broker's report behind `impact`. It can quote events, so no plan shows it.
    pub(super) report: Value,
    pub(super) strategy: Option<Strategy>,
    pub(super) prerequisites: Vec<Prerequisite>,
    /// Whether the redo of its change would correct earlier events.
    pub(super) offers_redo: bool,
    /// Whether it is removed without finishing its unprocessed events.
    pub(super) drops_backlog: bool,
    /// Below format 6, the `--from` of a redo of the subscription, if one would be right.
    pub(super) redo_from: Option<String>,
    /// What the plan must not show of the fields.
    pub(super) included: Included,
    pub(super) loss: Option<Loss>,
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<Warning>,
    pub(super) blockers: Vec<Blocker>,
    /// The stored resource's part in an earlier change. A dormant one has that, but no `current`.
    pub(super) membership: Option<Membership>,
    /// Whether this apply ends the trial of that change.
    pub(super) is_replaced: bool,
    /// Whether the file returns to the version that the project last replaced.
    pub(super) is_revert: bool,
    pub(super) role: Option<Role>,
    /// For a queue that changes with a rule, the resource right after which it is written.
    pub(super) follows: Option<Key>,
    pub(super) feed: Option<PendingFeed>,
}

impl Item {
    pub(super) fn new(key: &Key, action: Action, current: Option<StoredResource>) -> Self {
        let membership = current
            .as_ref()
            .and_then(|stored| stored.membership.clone());

        Self {
            key: key.clone(),
            action,
            membership,
            is_replaced: false,
            is_revert: false,
            role: None,
            follows: None,
            feed: None,
            current,
            wanted: Fields::default(),
            merge: Merge::default(),
            result: Fields::default(),
            record: LastApplied::default(),
            differences: Vec::new(),
            put: None,
            deployment: None,
            impact: None,
            report: Value::Null,
            strategy: None,
            prerequisites: Vec::new(),
            offers_redo: false,
            drops_backlog: false,
            redo_from: None,
            warnings: Vec::new(),
            included: Included::default(),
            loss: None,
            notes: Vec::new(),
            blockers: Vec::new(),
        }
    }

    pub(super) fn block(&mut self, exit: Exit, code: &str, detail: String) {
        self.blockers.push(Blocker {
            exit,
            status: 0,
            code: code.to_owned(),
            detail,
            at: None,
        });
    }

    /// Names the version that the item rolls out, in messages.
    pub(super) fn version_name(&self) -> &'static str {
        if self.record.has_project() || self.action == Action::Delete {
            "the file's version"
        } else {
            "the pushed version"
        }
    }

    /// Blocks a write that would end the trial of a pushed table.
    pub(super) fn await_push(&mut self) {
        let origin = self.current.as_ref().map(|stored| stored.origin);
        let is_written = self.action != Action::Keep || self.put.is_some();
        if let Some(ChangeOrigin::RunningLookupPush(number)) = origin
            && is_written
            && self.blockers.is_empty()
        {
            let detail =
                format!("change {number}, of a lookup, must first be promoted or rolled back");
            self.block(Exit::Running, ON_TRIAL, detail);
        }
    }

    /// Returns the index of the unit whose change has the item.
    pub(super) fn member_of(&self) -> Option<usize> {
        match self.role {
            Some(Role::Member(index)) => Some(index),
            _ => None,
        }
    }

    /// Returns whether a change that this apply opens writes the item.
    pub(super) fn is_in_new_change(&self) -> bool {
        self.member_of().is_some() && self.merge.version_state.is_none()
    }

    /// Returns the number of the resource's last change, if that is on trial or rolled back.
    pub(super) fn unpromoted_change(&self) -> Option<u64> {
        let member = self.membership.as_ref()?;
        (member.state != ChangeState::Promoted).then_some(member.number)
    }

    pub(super) fn is_dormant(&self) -> bool {
        self.membership.as_ref().is_some_and(Membership::is_dormant)
    }

    /// Returns whether the resource is deleted after a change has taken it out of the routing.
    pub(super) fn is_retired_first(&self) -> bool {
        self.action == Action::Delete && (self.member_of().is_some() || self.is_dormant())
    }

    /// Returns whether a subscription becomes asynchronous, or is created with a `start`.
    pub(super) fn starts_cursor(&self) -> bool {
        let is_replay = self.action == Action::Create && !self.result.get("start").is_null();
        is_replay || self.merge.writes("run")
    }

    pub(super) fn backlog(&self) -> Backlog {
        if self.is_retired_first() && !self.drops_backlog {
            Backlog::Finished
        } else {
            Backlog::Lost
        }
    }

    /// Returns whether a topic or subscription of the file differs from the routing in force,
    /// apart from drift.
    pub(super) fn has_routing_difference(&self) -> bool {
        match self.action {
            Action::Create => true,
            Action::Delete => !self.is_dormant(),
            Action::Change | Action::Keep => {
                self.merge.version_state.is_some() || self.merge.ends_trial || self.writes_routing()
            }
        }
    }

    pub(super) fn writes_routing(&self) -> bool {
        ROUTING_FIELDS.iter().any(|field| self.merge.writes(field))
    }

    /// Returns whether the project takes over an existing resource that it does not own yet.
    pub(super) fn is_adopted(&self) -> bool {
        let is_unowned = |stored: &StoredResource| stored.record_of(&self.record.project).is_none();
        self.put.is_some()
            && self.record.has_project()
            && self.current.as_ref().is_some_and(is_unowned)
    }

    /// Returns whether the broker differs from the file, and stays that way.
    pub(super) fn has_drift(&self) -> bool {
        !self.merge.drifted.is_empty() || self.merge.is_rolled_back()
    }

    /// Returns whether the file's version has a running or planned trial, such as a canary.
    pub(super) fn has_trial(&self) -> bool {
        self.merge.is_on_trial() || self.strategy.as_ref().is_some_and(Strategy::is_trial)
    }

    /// Returns whether the deletions of the plan have to wait for this item's version.
    pub(super) fn delays_deletions(&self) -> bool {
        self.has_trial() || self.merge.is_rolled_back()
    }

    /// Builds a `PUT` of the item, without the record.
    pub(super) fn put_change(&self, write: &Write) -> PlannedRequest {
        let body = write.body.clone();
        let verb = if self.current.is_some() {
            Verb::Change(body)
        } else {
            Verb::Create(body)
        };
        PlannedRequest::new(&self.key, verb)
    }

    /// Returns the `PUT` that precedes the routing. A pending feed is left out of it, and out of
    /// its record, so that a repeat of the apply does not take the missing push for drift.
    pub(super) fn first_put(&self) -> Option<Write> {
        let mut write = self.put.clone()?;
        let Some(feed) = &self.feed else {
            return Some(write);
        };
        if feed.keeps_old_push {
            return None;
        }

        // A pause by hand moves to the queue, so that it outlasts an interruption.
        let push = write.body.as_object_mut()?.remove("push")?;
        if push["paused"] == true && !self.wanted.is_paused() {
            write.body["paused"] = true.into();
        }
        let digests = &mut write.record.fields;
        digests.retain(|field, _| field.split('.').next() != Some("push"));
        write.record.source = None;
        Some(write)
    }

    /// Builds the item's deployment, without the record.
    pub(super) fn deployment_change(&self) -> Option<PlannedRequest> {
        let body = self.deployment.as_ref()?.body.clone();
        Some(PlannedRequest::new(&self.key, Verb::Deploy(body)))
    }
}

/// The kinds of requests in an apply.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    Put,
    Deployment,
    Deletion,
}

/// Lists the requests that the items may have, by their indexes and in the order of an apply. A
/// deployment follows all settings, which it may need, unless it is ordered with other changes.
pub(super) fn sequence(items: &[Item]) -> Vec<(usize, Phase)> {
    let prerequisites = items.iter().flat_map(|item| &item.prerequisites);
    let awaited = BTreeSet::from_iter(prerequisites.map(Prerequisite::key));

    let mut requests = Vec::new();
    let mut last_requests = Vec::new();
    for (index, item) in items.iter().enumerate() {
        if item.action == Action::Delete {
            last_requests.push((index, Phase::Deletion));
        } else if awaited.contains(&item.key) || !item.prerequisites.is_empty() {
            requests.extend([(index, Phase::Put), (index, Phase::Deployment)]);
        } else {
            requests.push((index, Phase::Put));
            last_requests.push((index, Phase::Deployment));
        }
    }
    requests.extend(last_requests);
    requests
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// In the order of the writes. Deletions come last.
    pub(super) items: Vec<Item>,
    pub(super) units: Vec<Unit>,
    /// The accounts and numbers of the project's changes that only wait for cursors.
    pub(super) closing: BTreeSet<(Option<String>, u64)>,
    /// The components and lookups that the broker lacks.
    pub(super) uploads: Vec<Upload>,
    /// The secret lookups that it has. Only an upload shows whether their content is the same.
    pub(super) stored_secrets: Vec<Upload>,
    pub(super) tables: Vec<TableChange>,
    /// The tables of the file that no stage pins yet.
    pub(super) new_tables: Vec<NewTable>,
    pub(super) notes: Vec<String>,
}

impl Plan {
    /// Sums the outcomes of all changes, if any has retained events.
    pub(super) fn outcomes(&self) -> Option<Outcomes> {
        let mut sum = Outcomes::default();
        for unit in &self.units {
            for verdict in &unit.verdicts {
                sum.add(&verdict.impact, unit.account.as_ref());
            }
        }
        (!sum.is_empty()).then_some(sum)
    }

    pub(super) fn count(&self, action: Action) -> usize {
        self.items
            .iter()
            .filter(|item| item.action == action)
            .count()
    }

    /// Returns the exit code of the most severe blocker, if there is one.
    pub(super) fn blocked(&self) -> Option<Exit> {
        let blockers = self.items.iter().flat_map(|item| &item.blockers);
        blockers.map(|blocker| blocker.exit).min()
    }
}
