//! Runs long computations off the threads that serve connections, so that the work of one account
//! does not delay that of another.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use millrace_model::Account;
use tokio::sync::Semaphore;

/// How many accounts can use all of their slots at the same time. Further accounts wait in turn.
const BUSY_ACCOUNTS_MAX: usize = 4;

/// A limit on the concurrent jobs of one kind, and with it on their memory. Each account has slots
/// for half of the machine's cores, and its further jobs wait only for its own.
#[derive(Debug)]
pub struct Lane {
    account_slots: usize,
    slots: Arc<Semaphore>,
    /// The slots of the accounts that have a job running or waiting.
    accounts: Mutex<BTreeMap<Account, Weak<Semaphore>>>,
}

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
        Self {
            account_slots,
            slots: Arc::new(Semaphore::new(BUSY_ACCOUNTS_MAX * account_slots)),
            accounts: Mutex::default(),
        }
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
        let own = self.slots_of(account).acquire_owned().await;
        let shared = Arc::clone(&self.slots).acquire_owned().await;
        let slots = (own.map_err(|_| Aborted)?, shared.map_err(|_| Aborted)?);
        let done = tokio::task::spawn_blocking(move || {
            let _slots = slots;
            job()
        });
        done.await.map_err(|_| Aborted)
    }

    fn slots_of(&self, account: Account) -> Arc<Semaphore> {
        let mut accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(slots) = accounts.get(&account).and_then(Weak::upgrade) {
            return slots;
        }
        accounts.retain(|_, slots| slots.strong_count() > 0);
        let slots = Arc::new(Semaphore::new(self.account_slots));
        accounts.insert(account, Arc::downgrade(&slots));
        slots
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
