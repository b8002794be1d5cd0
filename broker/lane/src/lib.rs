//! Shares limited resources fairly, so that the work of one account does not delay that of another.
//!
//! [`Turns`] decides whose turn it is. A [`Lane`] uses it to run long computations off the threads
//! that serve connections, and [`Background`] to run the steps of jobs, which [`StepSize`] keeps
//! short.

mod background;
mod step_size;
mod turns;

use std::num::NonZero;

use millrace_model::Account;

pub use background::{Background, Pause};
pub use step_size::StepSize;
pub use turns::{Tenant, Turn, Turns};

/// How many accounts can use all of their slots at the same time. Further accounts wait in turn.
const BUSY_ACCOUNTS_MAX: usize = 4;

/// A limit on the concurrent jobs of one kind, and with it on their memory. Each account has slots
/// for half of the machine's cores, and its further jobs wait only for its own.
#[derive(Debug)]
pub struct Lane(Turns);

/// A job panicked, or the runtime stopped before it ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted;

impl Default for Lane {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self::new((cores / 2).max(1))
    }
}

impl Lane {
    fn new(account_slots: usize) -> Self {
        Self(Turns::new(BUSY_ACCOUNTS_MAX * account_slots, account_slots))
    }

    /// Runs `job` on a blocking thread once `account` has a free slot. Dropping the future cancels
    /// a job that waits, but not one that runs: keep jobs bounded.
    ///
    /// # Errors
    /// [`Aborted`].
    pub async fn run<R: Send + 'static>(
        &self,
        account: Account,
        job: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, Aborted> {
        let turn = self.0.take(Tenant { account, key: 0 }).await;
        let done = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            job()
        });
        done.await.map_err(|_| Aborted)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_job_waits_only_for_jobs_of_its_own_account() {
        let lane = Lane::new(1);
        let other: Account = "111111111111".parse().expect("an account number");
        let (release, released) = mpsc::channel();
        let mut long = pin!(lane.run(Account::DEFAULT, move || released.recv()));
        let mut queued = pin!(lane.run(Account::DEFAULT, || 1));
        let first = tokio::select! {
            biased;
            _ = &mut long => None,
            _ = &mut queued => None,
            result = lane.run(other, || 2) => Some(result),
        };
        assert_eq!(first, Some(Ok(2)));
        release.send(()).expect("the long job waits");
        assert_eq!(long.await, Ok(Ok(())));
        assert_eq!(queued.await, Ok(1));
    }
}
