//! [`Background`]: a quarter of one core, shared by work that must not slow down live traffic.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use millrace_model::jobs::job::DutyCycle;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use crate::turns::{Tenant, Turn, Turns};

/// How long a step keeps the core to itself.
const TURN_MAX: Duration = Duration::from_millis(500);

/// A node counts as idle once it has had no live traffic for this long.
const IDLE_AFTER: Duration = Duration::from_millis(250);

/// Steps that may be in progress at a time, in total and for one account.
const STEPS_MAX: usize = 16;
const ACCOUNT_STEPS_MAX: usize = 4;

/// Runs the steps of background jobs in turn, with a pause after each. Clones share the core.
///
/// A step that outlasts its turn continues beside the next ones, and only its own job pauses
/// afterwards. So a slow job delays others by one turn at most.
#[derive(Clone, Debug)]
pub struct Background {
    steps: Turns,
    core: Turns,
    /// The count of live traffic, and when it was first seen.
    last_traffic: Arc<Mutex<Option<(u64, Instant)>>>,
}

/// The pause that a job owes for a step. A job that has ended drops it.
#[derive(Debug)]
#[must_use]
pub struct Pause {
    until: Instant,
    _turn: Option<Turn>,
}

impl Default for Background {
    fn default() -> Self {
        Self {
            steps: Turns::new(STEPS_MAX, ACCOUNT_STEPS_MAX),
            core: Turns::new(1, 1),
            last_traffic: Arc::default(),
        }
    }
}

impl Background {
    /// Runs one step when it is the tenant's turn.
    pub async fn run<T>(&self, tenant: Tenant, step: impl Future<Output = T>) -> (T, Pause) {
        let _step = self.steps.take(tenant).await;
        let mut turn = Some(self.core.take(tenant).await);

        // A step that takes too long gives up its turn, and runs on without it.
        let began = Instant::now();
        let mut step = pin!(step);
        let result = if let Ok(result) = timeout(TURN_MAX, &mut step).await {
            result
        } else {
            turn = None;
            step.await
        };

        let until = Instant::now() + DutyCycle::BACKGROUND.pause_after(began.elapsed());
        (result, Pause { until, _turn: turn })
    }

    /// Ends `pause` at once if the node is idle. `traffic` is a count that live requests raise.
    pub fn skip_if_idle(&self, pause: &mut Pause, traffic: u64) {
        let now = Instant::now();
        let mut last = self.last_traffic.lock();
        last.take_if(|(count, _)| *count != traffic);

        let (_, quiet_since) = *last.get_or_insert((traffic, now));
        if now - quiet_since >= IDLE_AFTER {
            pause.until = now;
        }
    }
}

impl Pause {
    /// Waits until the job may take its next step.
    pub async fn wait(self) {
        sleep_until(self.until).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_step_that_never_ends_does_not_block_the_next() {
        let background = Background::default();
        let tenant = |key| Tenant {
            key,
            ..Tenant::default()
        };
        let finished = tokio::select! {
            biased;
            (number, _) = background.run(tenant(1), pending::<u8>()) => number,
            (number, _) = background.run(tenant(2), ready(2)) => number,
        };
        assert_eq!(finished, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn steps_pause_only_while_there_is_traffic() {
        let background = Background::default();
        let mut pauses_ms = Vec::new();
        for traffic in [1, 2, 2, 2, 3] {
            let step = tokio::time::sleep(Duration::from_millis(100));
            let ((), mut pause) = background.run(Tenant::default(), step).await;
            background.skip_if_idle(&mut pause, traffic);

            let began = Instant::now();
            pause.wait().await;
            pauses_ms.push(began.elapsed().as_millis());
        }
        assert_eq!(pauses_ms, [300, 300, 0, 0, 300]);
    }
}
