//! [`Terms`]: how a deployment tries its version.

use millrace_model::config::guard::Guard;
use millrace_model::config::routing::Routing;
use millrace_model::config::subscription::Canary;
use millrace_model::problem;
use millrace_model::rollout::deployment::{Deploy, Mode, OldState};

use crate::ServiceError;
use crate::catalog::phase::Phase;

/// How long a guarded switch or a step lasts if the guard does not say it, in seconds.
const GUARDED_SECONDS: u32 = 600;

/// The terms of a trial. Without a share, the version takes over at once.
pub(super) struct Terms {
    share: Option<u8>,
    guard: Guard,
    fallback: bool,
    steps: Vec<u8>,
}

impl Terms {
    /// The terms that a request names.
    pub(super) fn of(wanted: &Deploy) -> Result<Self, ServiceError> {
        let share = wanted.share();
        let share = share.map_err(|problem| ServiceError::Problems(vec![problem]))?;
        let mut guard = wanted.guard.clone().unwrap_or_default();
        ServiceError::check(problem::below("/guard", guard.problems()))?;
        if wanted.mode == Mode::Switch && wanted.state != OldState::Migrate {
            guard.seconds.get_or_insert(GUARDED_SECONDS);
        }
        let fallback = wanted.fallback == Some(true);
        if fallback && share.unwrap_or(0) == 0 {
            let detail = "only a canary or a guarded switch has a version to fall back to";
            return Err(ServiceError::problem(
                "/fallback",
                "conflicting_settings",
                detail,
            ));
        }
        Ok(Self {
            share,
            guard,
            fallback,
            steps: wanted.steps.clone().unwrap_or_default(),
        })
    }

    /// Adds the terms of the open trial where the request names none.
    pub(super) fn continued(mut self, wanted: &Deploy, phase: Phase<'_>) -> Self {
        let Some(open) = phase.trial().filter(|_| self.share.is_some()) else {
            return self;
        };
        let keeps_share = match wanted.first_step() {
            // A repeated request does not start over.
            Some(_) => self.steps == open.steps,
            None => {
                let is_canary = matches!(phase, Phase::Canary(_)) && wanted.mode == Mode::Canary;
                is_canary && wanted.share_percent.is_none()
            }
        };
        if keeps_share {
            self.share = Some(open.share_percent);
        }
        if wanted.guard.is_none() {
            self.guard = open.guard.clone();
            if matches!(phase, Phase::GuardedSwitch(_)) {
                // The default time of a switch must not promote a version that was taken back a
                // step.
                self.guard.seconds.take_if(|it| *it == GUARDED_SECONDS);
            }
        }
        if self.share != Some(0) {
            self.fallback = wanted.fallback.unwrap_or(open.fallback);
            self.steps = wanted.steps.clone().unwrap_or_else(|| open.steps.clone());
        }
        if self.steps.is_empty() && !open.steps.is_empty() && wanted.guard.is_none() {
            // Nor must the time of a step, once there are no steps.
            self.guard.seconds = None;
        }
        self
    }

    /// The canary of a version; `None` if it takes over at once.
    pub(super) fn canary(mut self, routing: &Routing, migrates: bool) -> Option<Canary> {
        let share = self.share.or(migrates.then_some(0))?;
        if !self.steps.is_empty() {
            self.guard.seconds.get_or_insert(GUARDED_SECONDS);
        }
        Some(Canary {
            migrates,
            fallback: self.fallback,
            steps: self.steps,
            ..Canary::of(routing.clone(), share, self.guard)
        })
    }
}
