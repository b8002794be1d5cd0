//! The review of a planned change: what a client asks, and the broker's verdict.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::backtest::BacktestReport;
use super::change::TrialOptions;
use super::deployment::{Mode, OldState};
use super::impact::ChangeImpact;
use crate::base::name::Name;
use crate::config::guard::Guard;

/// A change to review. The requests of the dry run write its new side.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReviewRequest {
    /// The topics and subscriptions that change together.
    #[schema(min_items = 1, max_items = 20_000)]
    pub members: Vec<ReviewedMember>,
    /// The project that makes the change.
    pub project: Option<Name>,
    /// How many events of each topic to compare. Default: 10,000, and more of rare types.
    #[serde(default, deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1)]
    pub last: Option<u64>,
    /// Whether to switch at once, whatever the members ask for.
    #[serde(default)]
    #[schema(required = false)]
    pub now: bool,
    /// The objections to accept, as in `outage` or `outage:ledger`.
    #[serde(default)]
    #[schema(required = false)]
    pub accept: Vec<String>,
}

/// A topic or subscription of a change under review.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReviewedMember {
    /// The topic.
    pub topic: Name,
    /// The subscription; absent for the topic itself.
    pub subscription: Option<Name>,
    /// Whether the change removes it. That needs no request.
    #[serde(default)]
    #[schema(required = false)]
    pub removed: bool,
    /// As `rollout: switch` in a project file: no trial, `guard_exceeded` or `outage`.
    #[serde(default)]
    #[schema(required = false)]
    pub switch: bool,
    /// The options that it asks for.
    #[serde(default)]
    #[schema(required = false)]
    pub rollout: RolloutOptions,
}

/// The options of a deployment or change. The broker chooses those that a review leaves out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RolloutOptions {
    /// The kind of trial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
    /// The share of a canary, in percent.
    #[serde(deserialize_with = "crate::whole::optional")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 100)]
    pub share_percent: Option<u8>,
    /// Rising shares, after which the broker promotes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<u32>>, max_items = 10)]
    pub steps: Option<Vec<u8>>,
    /// Conditions for an automatic rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guard: Option<Guard>,
    /// Whether an event on which the new routing fails gets the old result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fallback: Option<bool>,
    /// After this many seconds, a step is judged even on few events.
    #[serde(deserialize_with = "crate::whole::optional")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub step_seconds_max: Option<u32>,
    /// For a deployment: what becomes of the plugin's state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<OldState>,
    /// For a deployment: whether the new version takes over all timers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adopt_timers: Option<bool>,
    /// For a deployment: the reason to record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The accepted permissions and objections.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<String>,
    /// In a verdict: whether the change is a revert that ends the open changes in its way.
    #[serde(skip_serializing_if = "std::ops::Not::not", skip_deserializing)]
    #[schema(required = false, read_only)]
    pub urgent: bool,
}

impl RolloutOptions {
    /// Whether they say which events the new routing gets.
    #[must_use]
    pub fn has_mode(&self) -> bool {
        self.mode.is_some() || self.steps.is_some() || self.share_percent.is_some()
    }

    /// Whether any of them describes a trial.
    #[must_use]
    pub fn describes_trial(&self) -> bool {
        self.has_mode() || self.guard.is_some() || self.fallback.is_some()
    }

    /// Whether the old routing stays available for a while.
    #[must_use]
    pub fn is_trial(&self) -> bool {
        self.guard.is_some() || self.mode.is_some_and(|mode| mode != Mode::Switch)
    }

    /// Whether they reset or migrate the state, or adopt the timers. No rollback can undo that.
    #[must_use]
    pub fn takes_over_state(&self) -> bool {
        self.state.is_some_and(|state| !state.is_kept()) || self.adopt_timers == Some(true)
    }

    /// The part that a change takes.
    #[must_use]
    pub fn to_trial(&self) -> TrialOptions {
        TrialOptions {
            mode: self.mode.unwrap_or_default(),
            share_percent: self.share_percent,
            steps: self.steps.clone(),
            guard: self.guard.clone(),
            fallback: self.fallback,
            step_seconds_max: self.step_seconds_max,
            accept: self.accept.clone(),
            urgent: self.urgent,
        }
    }
}

/// The broker's judgement of a planned change.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ChangeVerdict {
    /// How to roll it out. The options are the `rollout` of `POST /v1/changes`.
    pub rollout: ChosenRollout,
    /// The reasons not to make it.
    pub objections: Vec<Remark>,
    /// What deserves attention, accepted objections included.
    pub warnings: Vec<Remark>,
    /// What it does to retained events.
    pub impact: ChangeImpact,
    /// One for each member of the request, in order.
    pub members: Vec<MemberVerdict>,
    /// Whether its only member may as well be deployed by itself, beside other trials.
    pub self_contained: bool,
    /// The subscriptions for `hand_over`, as `TOPIC/NAME`.
    pub hand_over: Vec<String>,
    /// Whether a redo after its promotion would correct earlier events.
    pub redo: bool,
    /// The queues whose delay or push URL changes with a rule. Write them right after the opening.
    pub queues: Vec<CoupledQueue>,
    /// The revision at which a change had last ended, for `reviewed` in `POST /v1/changes`.
    pub revision: u64,
}

/// A queue whose delay or push URL changes together with a rule that feeds it.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct CoupledQueue {
    /// Its name.
    pub queue: String,
    /// The index of a member that feeds it.
    pub member: usize,
}

/// A rollout, and why it was chosen.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ChosenRollout {
    /// The rule that chose it.
    pub reason: RolloutReason,
    /// A description for people.
    pub text: String,
    /// Its options.
    pub options: RolloutOptions,
}

/// The rules that choose a rollout, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RolloutReason {
    /// A switch: there are only additions, only removals or only settings.
    Simple,
    /// A switch: a secret lookup changes, and a canary would give one person two pseudonyms.
    Secret,
    /// As the request asks.
    Requested,
    /// A switch: `run` changes.
    Run,
    /// A switch: the version takes over the state or the timers.
    State,
    /// A switch: it restores the previous routing.
    Revert,
    /// A switch: the subscriptions are paused.
    Paused,
    /// A switch: it has too few events for a guard.
    Quiet,
    /// A guarded switch: a queue's delay or push URL changes with its rule.
    QueueSettings,
    /// A guarded switch: a plugin keeps state.
    Stateful,
    /// A guarded switch: it has few events, and they could not be compared.
    Unchecked,
    /// A guarded switch: a canary could miss all partition keys.
    FewKeys,
    /// A guarded switch: events move between FIFO queues.
    Fifo,
    /// A canary.
    Default,
}

/// An objection or a warning.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Remark {
    /// Its kind.
    pub code: RemarkCode,
    /// The index of the member that it concerns most.
    pub member: usize,
    /// A sentence for people. It has no value of an event.
    pub detail: String,
    /// For an objection, the words in `accept` that override it.
    pub accept: Vec<String>,
}

/// The kinds of objections and warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RemarkCode {
    /// Too many events would newly fail or change.
    GuardExceeded,
    /// A topic would refuse, or a queue would lose, all events.
    Outage,
    /// Events would get a mixture of both routings.
    Mixed,
    /// Pending timers would never fire.
    Stranded,
    /// A plugin has more permissions than the one in force.
    ConsentNeeded,
    /// Some events would newly fail.
    Failing,
    /// Some events would be refused.
    Refused,
    /// A queue loses events that no other takes over.
    Lost,
    /// A new subscription processes retained events.
    Replay,
    /// A step of the trial may take long.
    SlowTrial,
    /// The old routing passes on a field that the new one removes.
    Exposed,
    /// A queue's delay or push URL changes with its rule, and a rollback does not restore it.
    QueueSettings,
}

/// The part of a verdict that concerns one member.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct MemberVerdict {
    /// Whether it cannot be undone, and so is written by itself after the promotion.
    pub apart: bool,
    /// The options of its own deployment, if it is apart or self-contained and needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<ChosenRollout>,
    /// Whether it keeps state on either side.
    pub stateful: bool,
    /// Its own outputs, on the input that each side gives it. Costs are not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<BacktestReport>,
}
