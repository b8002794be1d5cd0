//! The JSON form of a change.

use std::collections::BTreeSet;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::rfc3339;
use millrace_model::auth::audit::{Actor, QueueCounts};
use millrace_model::catalog::{ChangeMember, RedoTotals, RoutingChange};
use millrace_model::config::guard::Guard;
use millrace_model::rollout::change::{ChangeState, MemberName, Rules, Transition};
use millrace_model::rollout::deployment::Mode;
use millrace_model::rollout::score::{Figures, Score};
use millrace_model::{Account, Name};
use millrace_service::ChangeStatus;
use serde::Serialize;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::queues::FormerQueueView;
use crate::api::rollout::deployment::actor_name;

/// Routing writes that take effect together.
#[derive(Serialize, ToSchema)]
#[schema(as = RoutingChange)]
pub(crate) struct ChangeView<'a> {
    /// Its number, counted from 1 in each account.
    number: u64,
    /// The project that made it.
    #[serde(skip_serializing_if = "Option::is_none")]
    project: Option<&'a Name>,
    /// Its state.
    state: ChangeState,
    /// Whether it is on trial, or subscriptions still process events of its losing side.
    open: bool,
    /// Its opening.
    opened: TransitionView,
    /// The end of its trial, or its rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    ended: Option<TransitionView>,
    /// How the new side replaces the old one.
    mode: Mode,
    /// The share of new events that take the new side.
    share_percent: u8,
    /// The shares through which the broker takes it.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(value_type = Vec<u32>, required = false)]
    steps: &'a [u8],
    /// The conditions for an automatic rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    guard: Option<&'a Guard>,
    /// Whether an event on which the new side fails gets the old result.
    fallback: bool,
    /// A comparison of both sides in the last step. Absent in a list while the step runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<Figures>,
    /// While a step runs, the events of `score` on which only the new side has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    newly_failed: Option<u64>,
    /// The number of members.
    member_count: usize,
    /// The members; in a list, the first ten.
    members: Vec<MemberView>,
    /// Whether its trial was ended because it was in the way of a rollback or an urgent revert.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    interrupted: bool,
    /// The trials that were in its own way. Absent in a list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    interrupts: Vec<InterruptedTrial>,
    /// The asynchronous subscriptions that hold its step, or keep it open after its end, as
    /// `TOPIC/NAME`. Absent in a list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    waits_for: Vec<String>,
    /// The rolled-back changes that it tries again, newest first. Its redo includes them. A list
    /// omits this.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    attempts: Vec<u64>,
    /// Those of them with one of its members, unless none has done harm. It is their corrected
    /// version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    corrects: Vec<u64>,
    /// The former settings of the queues that its project altered with it. A rollback keeps the
    /// new ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    former_queues: Vec<FormerQueueView>,
    /// What its redos have done, if they have done anything.
    #[serde(skip_serializing_if = "Option::is_none")]
    redone: Option<RedoneView<'a>>,
}

/// A trial that a rollback or an urgent revert has ended.
#[derive(Serialize, ToSchema)]
pub(crate) struct InterruptedTrial {
    /// The number of its change.
    number: u64,
    /// Whether its asynchronous subscriptions could still have events of its new side, which then
    /// got the routing in force.
    cuts_backlog: bool,
}

impl InterruptedTrial {
    fn of(change: &RoutingChange) -> Option<Self> {
        Some(Self {
            number: change.number,
            cuts_backlog: change.interruption?.cuts_backlog,
        })
    }
}

/// The sums over all redos of a change.
#[derive(Serialize, ToSchema)]
#[schema(as = ChangeRedone)]
pub(crate) struct RedoneView<'a> {
    /// When the last correction was made.
    #[schema(format = DateTime)]
    at: String,
    /// Who made it.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<String>,
    /// The queues that the caller may see. A list omits all but the first ten.
    #[schema(value_type = Vec<QueueCounts>)]
    queues: Vec<&'a QueueCounts>,
    /// The number of other queues.
    hidden: usize,
}

impl<'a> RedoneView<'a> {
    fn new(call: &Call, change: &RoutingChange, totals: &'a RedoTotals, max: usize) -> Self {
        let names = totals
            .queues
            .iter()
            .filter_map(|row| row.queue.parse().ok());
        let visible = call
            .service()
            .auth()
            .visible_queues(call.principal, names.collect());
        let visible = BTreeSet::from_iter(visible.iter().map(Name::as_str));

        let rows = totals.queues.iter();
        let queues = rows.filter(|row| visible.contains(row.queue.as_str()));
        let queues = Vec::from_iter(queues.take(max));
        Self {
            at: rfc3339::text(totals.at),
            by: name_in(change.account, &totals.by),
            hidden: totals.queues.len() + totals.omitted.len() - queues.len(),
            queues,
        }
    }
}

/// Returns the name of an actor as an account writes it.
fn name_in(account: Account, actor: &Actor) -> Option<String> {
    let actor = Actor {
        user: actor.user.as_ref().map(|user| user.short(account)),
        ..actor.clone()
    };
    actor_name(Some(&actor)).map(str::to_owned)
}

/// When a change was opened or ended, by whom, and why.
#[derive(Serialize, ToSchema)]
#[schema(as = ChangeTransition)]
pub(crate) struct TransitionView {
    /// The time.
    #[schema(format = DateTime)]
    at: String,
    /// The author, as in a deployment.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<String>,
    /// The reason given.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

/// A topic or subscription of a change.
#[derive(Serialize, ToSchema)]
#[schema(as = ChangeMember)]
pub(crate) struct MemberView {
    /// `topic` or `subscription`.
    kind: &'static str,
    /// The name; for a subscription, `TOPIC/NAME`.
    name: String,
    /// `added`, `changed` or `removed`.
    effect: &'static str,
    /// The fields that change. `version` stands for the filter, plugins and destinations.
    fields: Vec<&'static str>,
    /// With `rules`: its routing settings before the change, unless it is added.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    old: Option<Value>,
    /// With `rules`: those after the change, unless it is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    new: Option<Value>,
}

impl<'a> ChangeView<'a> {
    pub(super) fn new(call: &Call, status: &'a ChangeStatus, members_max: usize) -> Self {
        let change = &*status.change;
        let canary = change.trial.as_ref().map(|terms| &terms.canary);
        let is_running = change.state == ChangeState::Running;
        let has_ended = !is_running && change.latest.revision != change.opened.revision;
        let steps = canary.map_or(&[][..], |canary| &canary.steps);

        let mut members = Vec::new();
        if status.is_readable {
            members.extend(change.members.values());
        }
        members.sort_by_key(|member| &member.name);
        members.truncate(members_max);
        let final_score = if has_ended { change.score } else { None };
        let interrupted = status.interrupted.iter();
        let attempts = status.attempts.iter();
        let mut corrected = Vec::from_iter(attempts.clone());
        corrected.retain(|attempt| change.shares_a_member(attempt));
        if corrected.iter().all(|attempt| attempt.was_contained()) {
            corrected.clear();
        }

        Self {
            number: change.number,
            project: change.project.as_ref(),
            state: change.state,
            open: change.is_open,
            opened: TransitionView::new(call, change, &change.opened),
            ended: has_ended.then(|| TransitionView::new(call, change, &change.latest)),
            mode: if steps.is_empty() {
                Mode::of(canary)
            } else {
                Mode::Canary
            },
            share_percent: match change.state {
                ChangeState::Running => canary.map_or(0, |canary| canary.share_percent),
                ChangeState::Promoted => 100,
                ChangeState::RolledBack => 0,
            },
            steps,
            guard: canary.map(|canary| &canary.guard),
            fallback: canary.is_some_and(|canary| canary.fallback),
            score: status.score.as_ref().map(Score::figures).or(final_score),
            newly_failed: status.score.as_ref().map(|score| score.newly_failed),
            member_count: change.members.len(),
            members: members
                .into_iter()
                .map(|member| MemberView::new(change, member))
                .collect(),
            interrupted: change.interruption.is_some(),
            interrupts: interrupted
                .filter_map(|trial| InterruptedTrial::of(trial))
                .collect(),
            waits_for: status.waits_for.iter().map(MemberName::path).collect(),
            attempts: attempts.map(|attempt| attempt.number).collect(),
            corrects: corrected.iter().map(|attempt| attempt.number).collect(),
            former_queues: FormerQueueView::list(call, status),
            redone: change
                .redone
                .as_ref()
                .map(|totals| RedoneView::new(call, change, totals, members_max)),
        }
    }

    pub(super) fn add_rules(&mut self, change: &RoutingChange) {
        let mut members = Vec::from_iter(change.members.values());
        members.sort_by_key(|member| &member.name);

        for (view, member) in self.members.iter_mut().zip(members) {
            view.old = member
                .old
                .as_ref()
                .map(|rules| show_rules(change.account, rules));
            view.new = member
                .new
                .as_ref()
                .map(|rules| show_rules(change.account, rules));
        }
    }
}

impl TransitionView {
    fn new(call: &Call, change: &RoutingChange, transition: &Transition) -> Self {
        let actor = transition.by.as_deref();
        // A guard can name a subscription that is not a member.
        let reason = transition.reason.as_ref().map(|reason| match actor {
            Some(_) => reason.clone(),
            None => call
                .service()
                .auth()
                .redact_names(call.principal, reason, None),
        });

        Self {
            at: rfc3339::text(transition.at),
            by: actor.and_then(|actor| name_in(change.account, actor)),
            reason,
        }
    }
}

impl MemberView {
    fn new(change: &RoutingChange, member: &ChangeMember) -> Self {
        let mut name = member.name.clone();
        change.account.shorten(&mut name);
        Self {
            kind: if name.subscription.is_some() {
                "subscription"
            } else {
                "topic"
            },
            name: name.path(),
            effect: match (&member.old, &member.new) {
                (_, None) => "removed",
                (None, _) => "added",
                _ => "changed",
            },
            fields: member.fields(),
            old: None,
            new: None,
        }
    }
}

/// Shows the rules that differ from their defaults, under the names that a `PUT` has for them.
fn show_rules(account: Account, rules: &Rules) -> Value {
    let mut version = rules.version.clone();
    account.shorten(&mut version);

    let fields = json!(rules);
    let mut shown = Map::new();
    for field in Rules::default()
        .differences(rules)
        .into_iter()
        .filter(|field| *field != "version")
    {
        shown.insert(field.to_owned(), fields[field].clone());
    }

    shown.extend(
        version
            .filter
            .map(|filter| ("filter".to_owned(), json!(filter))),
    );
    shown.extend(version.to.map(|to| ("to".to_owned(), json!(to))));
    if !version.stages.is_empty() {
        shown.insert("plugins".to_owned(), json!(version.stages[..]));
    }
    shown.into()
}
