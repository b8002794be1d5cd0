//! Lets a command wait for a trial that its writes would otherwise end, and plan again after
//! another change has ended.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::item::{ON_TRIAL, Plan};
use crate::failure;

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// How often a command plans again because its verdict is outdated.
const NEW_PLANS_MAX: usize = 10;

/// The error of a change whose verdict no longer holds, with the cause.
#[derive(Debug)]
pub(super) struct Outdated(pub(super) String);

impl fmt::Display for Outdated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: repeat the command", self.0)
    }
}

impl std::error::Error for Outdated {}

pub(super) struct TrialWait {
    allowed: Duration,
    new_plans: usize,
    /// When the first plan has met a trial.
    began: Option<Instant>,
}

impl TrialWait {
    pub(super) fn new(seconds: u64) -> Self {
        Self {
            allowed: Duration::from_secs(seconds),
            new_plans: 0,
            began: None,
        }
    }

    /// Returns what is left of `--wait`.
    pub(super) fn remaining(&self) -> Duration {
        let waited = self.began.map(|began| began.elapsed());
        self.allowed.saturating_sub(waited.unwrap_or_default())
    }

    /// Returns whether to plan again after the `result` of a run that has begun at `started`.
    pub(super) fn plans_again(&mut self, result: &Result<()>, started: Instant) -> bool {
        let error = result.as_ref().err();
        let Some(Outdated(cause)) = error.and_then(|error| error.downcast_ref()) else {
            return false;
        };
        if self.new_plans == NEW_PLANS_MAX {
            return false;
        }

        failure::note(&format!("planning again, because {cause}"));
        self.new_plans += 1;
        self.began.get_or_insert(started);
        true
    }

    /// Sleeps if only trials block the plan, and time is left. Returns whether to plan again.
    pub(super) async fn pause_for(&mut self, plan: &Plan) -> bool {
        let mut blockers = plan.items.iter().flat_map(|item| &item.blockers);
        let Some(blocked) = plan.items.iter().find(|item| !item.blockers.is_empty()) else {
            return false;
        };
        if blockers.any(|blocker| blocker.code != ON_TRIAL) || self.remaining().is_zero() {
            return false;
        }

        let began = self.began.get_or_insert_with(|| {
            failure::note(&format!(
                "waiting for {}: {}",
                blocked.key, blocked.blockers[0].detail
            ));
            Instant::now()
        });
        let pause = (began.elapsed() / 2).clamp(PAUSE_MIN, PAUSE_MAX);
        tokio::time::sleep(pause.min(self.remaining())).await;
        true
    }
}
