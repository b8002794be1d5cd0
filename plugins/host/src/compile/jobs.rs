//! [`Jobs`]: the running compilations, by digest.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

/// Why there is no compiled component.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CompileError {
    /// It is not a valid plugin, for the given reason.
    #[error("{0}")]
    Invalid(String),
    /// Too many uploads wait already.
    #[error("too many uploads are waiting to be compiled")]
    Overloaded,
    /// Its bytes are unavailable, or it is still being compiled.
    #[error("{0}")]
    Unavailable(String),
}

/// The result of a compilation.
pub(crate) type Outcome = Result<(), CompileError>;

/// The time for which a failed compilation is cached. Each attempt can occupy a core for the whole
/// time limit.
const FAILURE_TTL: Duration = Duration::from_secs(60);

/// Most failed compilations that are cached.
const FAILURES_MAX: usize = 1_000;

/// One task for each component, shared by all callers that wait for it.
#[derive(Default)]
pub(crate) struct Jobs(Arc<Mutex<HashMap<String, Job>>>);

struct Job {
    /// `None` while the task runs.
    outcome: watch::Receiver<Option<Outcome>>,
    /// When it failed permanently.
    failed: Option<Instant>,
}

impl Jobs {
    /// Waits for the work on `digest`, and starts it unless it is running. The work continues if
    /// the caller stops waiting.
    pub(crate) async fn join<W>(&self, digest: &str, work: impl FnOnce() -> W) -> Outcome
    where
        W: Future<Output = Outcome> + Send + 'static,
    {
        let mut outcome = self.start(digest, work);
        let failed = || Err(CompileError::Invalid("the compiler failed".into()));
        match outcome.wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone().unwrap_or_else(failed),
            Err(_) => failed(),
        }
    }

    fn start<W>(&self, digest: &str, work: impl FnOnce() -> W) -> watch::Receiver<Option<Outcome>>
    where
        W: Future<Output = Outcome> + Send + 'static,
    {
        let mut jobs = self.0.lock();
        jobs.retain(|_, job| job.counts());
        if let Some(job) = jobs.get(digest) {
            return job.outcome.clone();
        }

        let (sender, outcome) = watch::channel(None);
        let job = Job {
            outcome: outcome.clone(),
            failed: None,
        };
        jobs.insert(digest.to_owned(), job);

        let all_jobs = Arc::clone(&self.0);
        let digest = digest.to_owned();
        let work = work();
        tokio::spawn(async move {
            let outcome = work.await;
            end(&all_jobs, &digest, &outcome);
            sender.send_replace(Some(outcome));
        });
        outcome
    }
}

/// Caches the failure of an invalid component. After any other failure the next caller may retry.
fn end(jobs: &Mutex<HashMap<String, Job>>, digest: &str, outcome: &Outcome) {
    let mut jobs = jobs.lock();
    let has_capacity = jobs.len() <= FAILURES_MAX;
    match jobs.get_mut(digest) {
        Some(job) if has_capacity && matches!(outcome, Err(CompileError::Invalid(_))) => {
            job.failed = Some(Instant::now());
        }
        _ => {
            jobs.remove(digest);
        }
    }
}

impl Job {
    fn counts(&self) -> bool {
        match self.failed {
            Some(at) => at.elapsed() < FAILURE_TTL,
            // A task that ended without an outcome has panicked.
            None => self.outcome.has_changed().is_ok(),
        }
    }
}
