//! The common form of long jobs: redrives, redos and backtests.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The state of a redrive, redo or backtest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = RedriveState)]
pub enum JobState {
    /// In progress.
    Running,
    /// Completed.
    Done,
    /// Cancelled by a user.
    Cancelled,
    /// Ended by an error. The remaining work is left undone.
    Failed,
}

/// Adds the life cycle methods to a job record that has the fields `state` and `ended_at`.
macro_rules! long_job {
    ($record:ty) => {
        impl $record {
            /// Whether the job has not ended yet.
            #[must_use]
            pub fn is_running(&self) -> bool {
                self.state == JobState::Running
            }

            /// Moves a running job to a final state.
            pub fn end(&mut self, at: Timestamp, state: JobState) {
                assert!(self.is_running(), "job {} ends once", self.id);
                (self.state, self.ended_at) = (state, Some(at));
            }
        }
    };
}
pub(crate) use long_job;

/// Limits work to a share of one core, by pausing after each step.
#[derive(Clone, Copy, Debug)]
pub struct DutyCycle {
    pause_factor: u32,
}

impl DutyCycle {
    /// A quarter of one core, for work that must not slow down live traffic.
    pub const BACKGROUND: Self = Self { pause_factor: 3 };

    /// The pause after a step that took `busy`.
    #[must_use]
    pub fn pause_after(self, busy: Duration) -> Duration {
        busy * self.pause_factor
    }
}
