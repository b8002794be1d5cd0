//! Keeps the steps of cursors short and fair, and reports why a cursor is slow.

use std::time::Duration;

use millrace_lane::{StepSize, Tenant, Turn, Turns};
use millrace_model::jobs::cursor::{BlockReason, Cursor};
use millrace_model::limit;
use millrace_model::router::PlanError;

use crate::ServiceError;

/// The maximum number of concurrent steps, in total and for one account. This bounds the memory of
/// their events and plans.
const TURNS: usize = 12;
const ACCOUNT_TURNS: usize = 8;

/// A step that takes this long without a turn for slow cursors gives up, and waits for one.
pub(super) const OVERRUN: Duration = Duration::from_secs(1);

/// A plugin is reported as slow when its events take this long in `SLOW_STEPS` consecutive steps.
const SLOW_EVENT: Duration = Duration::from_millis(50);
const SLOW_STEPS: u32 = 3;

/// The codes of obstacles that limit the rate of a cursor, whatever its next event is.
const SLOW: &str = BlockReason::SLOW;
const THROTTLED: &str = "plugin_overloaded";
const BUSY: &str = "overloaded";

/// The turns of all cursors of a node.
#[derive(Clone)]
pub(super) struct CursorTurns {
    all: Turns,
    /// Cursors whose last step overran its time share half of the turns.
    slow: Turns,
}

/// The permission to run one step, until it is dropped.
pub(super) struct StepTurn {
    _slow: Option<Turn>,
    _all: Turn,
}

/// How fast the recent steps of a cursor were.
#[derive(Default)]
pub(super) struct Pace {
    size: StepSize,
    has_overrun: bool,
    slow_steps: u32,
}

impl CursorTurns {
    pub(super) fn new() -> Self {
        Self {
            all: Turns::new(TURNS, ACCOUNT_TURNS),
            slow: Turns::new(TURNS / 2, ACCOUNT_TURNS / 2),
        }
    }

    pub(super) async fn take(&self, tenant: Tenant, pace: &Pace) -> StepTurn {
        let slow = if pace.has_overrun {
            Some(self.slow.take(tenant).await)
        } else {
            None
        };
        StepTurn {
            _slow: slow,
            _all: self.all.take(tenant).await,
        }
    }
}

impl Pace {
    /// Returns how many events the next step takes. A blocked event is tried alone.
    pub(super) fn items(&self, cursor: &Cursor) -> u32 {
        match cursor.obstacle.as_ref().map(|reason| reason.code.as_str()) {
            None | Some(SLOW | THROTTLED | BUSY) => self.size.items(limit::PAGE_ITEMS_MAX),
            Some(_) => 1,
        }
    }

    /// Returns whether the next step takes one of the turns for slow cursors.
    pub(super) fn has_overrun(&self) -> bool {
        self.has_overrun
    }

    /// Records that a step finished `done` items in `time`, and ended at `block_reason`.
    pub(super) fn record(
        &mut self,
        done: usize,
        time: Duration,
        block_reason: Option<&BlockReason>,
    ) {
        let is_throttled = block_reason.is_some_and(|reason| reason.code == THROTTLED);
        if is_throttled && done == 0 && time < SLOW_EVENT {
            // No plugin has run.
            return;
        }

        self.size.record(done, time);
        self.has_overrun = time > StepSize::TIME_MAX;

        let is_slow = time >= SLOW_EVENT.saturating_mul(u32::try_from(done).unwrap_or(u32::MAX));
        self.slow_steps = if is_slow && done > 0 {
            self.slow_steps.saturating_add(1)
        } else {
            0
        };
    }

    /// Returns the obstacle to report for a backlog, if the plugin is slow.
    pub(super) fn slowness(&self) -> Option<BlockReason> {
        (self.slow_steps >= SLOW_STEPS).then(|| {
            let ms = SLOW_EVENT.as_millis();
            block_reason(SLOW, format!("plugins take more than {ms} ms per event"))
        })
    }
}

/// Builds the obstacle of a cursor that has waited too long for a turn.
pub(super) fn no_turn() -> BlockReason {
    let detail = "the subscription is waiting for its turn behind other busy subscriptions";
    block_reason(BUSY, detail.to_owned())
}

/// Builds the obstacle of a cursor whose step failed.
pub(super) fn failure(error: &ServiceError) -> BlockReason {
    let detail = match error {
        ServiceError::Planning(PlanError::FuelSpent(plugin)) => {
            format!("{plugin} is throttled by `fuel_per_second`")
        }
        other => other.to_string(),
    };
    block_reason(error.code(), detail)
}

fn block_reason(code: &str, detail: String) -> BlockReason {
    BlockReason {
        code: code.to_owned(),
        detail,
        plugin: None,
    }
}
