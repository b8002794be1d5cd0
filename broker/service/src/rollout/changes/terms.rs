//! [`TrialSettings`]: how a deployment tries its version.

use millrace_model::config::guard::Guard;
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::Canary;
use millrace_model::problem;
use millrace_model::rollout::change::concerns_guard;
use millrace_model::rollout::deployment::{Deploy, Mode, OldState};

use crate::ServiceError;
use crate::catalog::phase::Phase;

/// The default duration of a guarded switch or a step, in seconds.
const GUARDED_SECONDS: u32 = 600;

/// The terms of a trial. Without a share, the version takes over at once.
pub(super) struct TrialSettings {
    share: Option<u8>,
    guard: Guard,
    fallback: bool,
    steps: Vec<u8>,
    step_seconds_max: Option<u32>,
    accept: Vec<String>,
}

impl TrialSettings {
    /// Returns the terms that a request names.
    pub(super) fn of(request: &Deploy) -> Result<Self, ServiceError> {
        let share = request.share();
        let share = share.map_err(|problem| ServiceError::Problems(vec![problem]))?;
        let mut guard = request.guard.clone().unwrap_or_default();
        ServiceError::check(problem::below("/guard", guard.problems()))?;

        if request.mode == Mode::Switch && request.state != OldState::Migrate {
            guard.seconds.get_or_insert(GUARDED_SECONDS);
        }

        let fallback = request.fallback == Some(true);
        if fallback && share.unwrap_or(0) == 0 {
            let detail = "only a canary or a guarded switch has a version to fall back to";
            return Err(ServiceError::problem(
                "/fallback",
                "conflicting_settings",
                detail,
            ));
        }

        let objections = request.accept.iter().filter(|word| concerns_guard(word));
        Ok(Self {
            step_seconds_max: request.step_seconds_max,
            accept: objections.cloned().collect(),
            share,
            guard,
            fallback,
            steps: request.steps.clone().unwrap_or_default(),
        })
    }

    /// Adds the terms of the open trial where the request names none.
    pub(super) fn continued(mut self, request: &Deploy, phase: &Phase<'_>) -> Self {
        let (Some(open), Some(_)) = (phase.trial_settings(), self.share) else {
            return self;
        };

        let keeps_share = match request.first_step() {
            // A repeated request does not start over.
            Some(_) => self.steps == open.steps,
            None => {
                let is_canary = phase.is_canary() && request.mode == Mode::Canary;
                is_canary && request.share_percent.is_none()
            }
        };
        if keeps_share {
            self.share = Some(open.share_percent);
        }

        if self.accept.is_empty() {
            self.accept.clone_from(&open.accept);
        }
        if request.guard.is_none() {
            self.guard = open.guard.clone();
            if phase.is_guarded_switch() {
                // The default duration of a switch must not promote a version that has been moved
                // back to a smaller share.
                self.guard
                    .seconds
                    .take_if(|seconds| *seconds == GUARDED_SECONDS);
            }
        }

        if self.share != Some(0) {
            self.fallback = request.fallback.unwrap_or(open.fallback);
            self.steps = request.steps.clone().unwrap_or_else(|| open.steps.clone());
        }

        if self.steps.is_empty() && !open.steps.is_empty() && request.guard.is_none() {
            // The duration of a step must not promote the version once there are no steps.
            self.guard.seconds = None;
        }
        self
    }

    /// Builds the canary of a version; `None` if the version takes over at once.
    pub(super) fn canary(mut self, routing: &Routing, migrates: bool) -> Option<Canary> {
        let share = self.share.or(migrates.then_some(0))?;
        if !self.steps.is_empty() {
            self.guard.seconds.get_or_insert(GUARDED_SECONDS);
        }
        Some(Canary {
            migrates,
            fallback: self.fallback,
            steps: self.steps,
            step_seconds_max: self.step_seconds_max,
            accept: self.accept,
            ..Canary::of(routing.clone(), share, self.guard)
        })
    }
}
