//! [`Yielder`]: yields the thread regularly while a large request is planned.

/// Decisions after which planning yields: some tens of microseconds.
const DECISIONS_MAX: u64 = 512;

/// Filter steps that take about as long as one decision.
const DECISION_STEPS: u64 = 16;

/// Counts the work of a plan since it last yielded, in decisions.
#[derive(Debug, Default)]
pub(crate) struct Yielder(u64);

impl Yielder {
    /// Counts one decision.
    pub(crate) async fn step(&mut self) {
        self.filtered(0).await;
    }

    /// Counts one decision for which filters took `steps` steps.
    pub(crate) async fn filtered(&mut self, steps: u64) {
        self.0 += 1 + steps / DECISION_STEPS;
        if self.0 >= DECISIONS_MAX {
            self.0 = 0;
            tokio::task::yield_now().await;
        }
    }
}
