//! Changes: routing writes that take effect together (`docs/internals/changes.md`).
//!
//! A change has an old and a new *side*. The catalog shows the side in force, and each *member*
//! holds its other side for as long as events can need it.

mod member;
mod redo;
mod score;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::auth::audit::Actor;
use crate::base::id::Revision;
use crate::config::canary::Canary;
use crate::config::guard::Guard;
use crate::config::routing::Routing;
use crate::rollout::deployment::{Deploy, Mode};
pub use crate::rollout::hazard::{
    Failures, Hazards, OUTAGE_EVENTS_MIN, concerns_guard, is_accepted,
};
use crate::time::Timestamp;
pub use member::{MemberConfig, MemberName, Membership, OtherSide, Rules};
pub use redo::{AdmissionChoice, ChangeRedo, ChangeRedoStep, ChangeRole, RedoneQueue};
pub use score::{ChangeScore, ChangeScores, Trace, TracedDecision, TracedTopic};

/// The routing before a change, or after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = ChangeSide)]
pub enum Side {
    /// Before the change.
    Old,
    /// After the change.
    New,
}

impl Side {
    /// The opposite side.
    #[must_use]
    pub fn other(self) -> Self {
        match self {
            Self::Old => Self::New,
            Self::New => Self::Old,
        }
    }
}

/// The state of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeState {
    /// The new side is on trial.
    Running,
    /// The new side is in force, or was until a later change.
    Promoted,
    /// The old side was restored.
    RolledBack,
}

impl ChangeState {
    /// The side that the catalog shows in this state.
    #[must_use]
    pub fn in_force(self) -> Side {
        match self {
            Self::Promoted => Side::New,
            Self::Running | Self::RolledBack => Side::Old,
        }
    }
}

/// How the new side is tried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialTerms {
    /// The share, steps, guard and fallback. It has no version of its own.
    pub canary: Canary,
    /// After this long, a step is judged on the events that it has had, however few.
    pub step_seconds_max: Option<u32>,
    /// As [`TrialOptions::accept`].
    pub accept: Vec<String>,
}

impl TrialTerms {
    /// The terms of a deployment's trial.
    #[must_use]
    pub fn of(canary: &Canary) -> Self {
        let plain = Canary::of(
            Routing::default(),
            canary.share_percent,
            canary.guard.clone(),
        );
        Self {
            canary: Canary {
                fallback: canary.fallback,
                steps: canary.steps.clone(),
                ..plain
            },
            step_seconds_max: canary.step_seconds_max,
            accept: canary.accept.clone(),
        }
    }
}

/// How the new side of a change replaces the old one. The fields are those of a deployment.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[schema(as = ChangeRollout)]
pub struct TrialOptions {
    /// Default: a switch.
    pub mode: Mode,
    /// The share of a canary, in percent; 10 when absent.
    #[serde(deserialize_with = "crate::whole::optional")]
    #[schema(minimum = 1, maximum = 100)]
    pub share_percent: Option<u8>,
    /// Rising shares, after which the broker promotes the change.
    #[schema(value_type = Option<Vec<u32>>, max_items = 10)]
    pub steps: Option<Vec<u8>>,
    /// Conditions for an automatic rollback. `failures_percent` applies at each subscription.
    pub guard: Option<Guard>,
    /// Whether an event on which the new side fails gets the whole old result.
    pub fallback: Option<bool>,
    /// After this many seconds, a step is judged even without the guard's `min_events`.
    #[serde(deserialize_with = "crate::whole::optional")]
    #[schema(maximum = 4_294_967_295_u32)]
    pub step_seconds_max: Option<u32>,
    /// What the guard lets pass: `outage`, or `guard_exceeded` for failures on all events of a
    /// type. `:NAME` limits each to one resource. With `urgent`, also `exposed` and `mixed`.
    pub accept: Vec<String>,
    /// Whether a switch that reverts its members ends the open changes in its way.
    pub urgent: bool,
}

impl TrialOptions {
    /// A deployment with these options, and without a version.
    #[must_use]
    pub fn to_deployment(&self) -> Deploy {
        Deploy {
            mode: self.mode,
            share_percent: self.share_percent,
            steps: self.steps.clone(),
            guard: self.guard.clone(),
            fallback: self.fallback,
            ..Deploy::default()
        }
    }
}

/// One transition in the life of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    /// The revision of the catalog that made it.
    pub revision: Revision,
    /// When it was made.
    pub at: Timestamp,
    /// Who made it; `None` for the broker.
    pub by: Option<Arc<Actor>>,
    /// The reason that was given.
    pub reason: Option<String>,
}

/// What a topic records of the routing that accepted an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acceptance {
    /// The sequence of the event.
    pub sequence: u64,
    /// The revision that the topic's group had adopted.
    pub revision: Revision,
    /// Whether the event took the new side of a change on trial.
    pub is_tried: bool,
}
