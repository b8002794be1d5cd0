//! Lets a command wait for a trial that its writes would otherwise end.

use std::time::{Duration, Instant};

use super::item::{ON_TRIAL, Plan};
use crate::failure;

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub(super) struct TrialWait {
    allowed: Duration,
    /// When the first plan has met a trial.
    began: Option<Instant>,
}

impl TrialWait {
    pub(super) fn new(seconds: u64) -> Self {
        Self {
            allowed: Duration::from_secs(seconds),
            began: None,
        }
    }

    /// Returns what is left of `--wait`.
    pub(super) fn remaining(&self) -> Duration {
        let waited = self.began.map(|began| began.elapsed());
        self.allowed.saturating_sub(waited.unwrap_or_default())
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
