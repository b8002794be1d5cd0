//! Runs all background work of a node.
//!
//! A job says which tasks it wants, given the catalog and the groups that the node leads. The
//! [`Supervisor`] starts the missing tasks and stops those that are no longer wanted. A node learns
//! late that it has lost a group, so a task must be safe when it briefly runs twice.
//!
//! All tasks have the same failure policy. A panic is logged and counted in
//! `millrace_job_panics_total`, and that task alone restarts with exponential backoff. A task that
//! returns is finished. Tasks start and stop in key order, which keeps the simulation repeatable.

mod task;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use millrace_model::GroupId;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::{Context, Leadership};
pub use task::{Stop, Task};

/// How often the catalog and the leadership of groups are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The jobs poll at about the same time, and share one look at the groups.
const SHARED_FOR: Duration = Duration::from_millis(50);

/// Owns the background tasks of a node. Dropping it stops them without waiting.
pub struct Supervisor {
    leadership: Arc<dyn Fn() -> Leadership + Send + Sync>,
    panics: Family<[(&'static str, &'static str); 1], Counter>,
    restarts: bool,
    /// Every task holds a receiver, so the channel closes when the last task has ended.
    shutdown: watch::Sender<bool>,
}

impl Supervisor {
    /// A supervisor without tasks. Its metric is added to `registry`.
    #[must_use]
    pub fn new(context: &Context, registry: &mut Registry) -> Self {
        let context = context.unscoped();
        let shared = Mutex::new(None::<(Instant, BTreeSet<GroupId>, bool, _)>);
        let leadership = move || {
            let mut shared = shared.lock();
            shared.take_if(|(at, ..)| at.elapsed() >= SHARED_FOR);
            let (_, groups, awaits_hold, time) = shared.get_or_insert_with(|| {
                let now = context.leadership();
                (Instant::now(), now.groups, now.awaits_hold, now.time)
            });
            Leadership {
                catalog: context.full_catalog(),
                groups: groups.clone(),
                awaits_hold: *awaits_hold,
                time: *time,
            }
        };
        Self::polling(leadership, registry)
    }

    fn polling(
        leadership: impl Fn() -> Leadership + Send + Sync + 'static,
        registry: &mut Registry,
    ) -> Self {
        let panics = Family::default();
        let help = "Panics in background jobs";
        registry.register("millrace_job_panics", help, panics.clone());
        Self {
            leadership: Arc::new(leadership),
            panics,
            restarts: true,
            shutdown: watch::Sender::new(false),
        }
    }

    /// Passes a task's panic on to the runtime instead of restarting the task. The simulation uses
    /// this, so that a panic fails its seed.
    #[must_use]
    pub fn without_restarts(mut self) -> Self {
        self.restarts = false;
        self
    }

    /// Keeps one task running for each key that `wanted` returns; `run` gets the key's value.
    /// `wanted` is called whenever the catalog or the set of led groups has changed. Put a version
    /// in the key to restart the task on each change.
    pub fn spawn_each<K, V, T>(
        &self,
        job: &'static str,
        stop: Stop,
        wanted: impl Fn(&Leadership) -> BTreeMap<K, V> + Send + Sync + 'static,
        run: impl Fn(V, Task) -> T + Send + Sync + 'static,
    ) where
        K: Debug + Ord + Send + 'static,
        V: Clone + Send + 'static,
        T: Future<Output = ()> + Send + 'static,
    {
        let shared = (
            Arc::clone(&self.leadership),
            Arc::new(wanted),
            Arc::new(run),
        );
        self.root(job).spawn(move |parent| {
            let (leadership, wanted, run) = shared.clone();
            let start = move |key: &K, value: V| {
                let (run, (handle, task)) = (Arc::clone(&run), parent.child(key, stop));
                task.spawn(move |task| run(value.clone(), task).boxed());
                handle
            };
            async move { reconcile(&*leadership, &*wanted, start).await }.boxed()
        });
    }

    /// Runs one task while `is_wanted` holds. It must return after [`Task::stopped`], so a change
    /// of leader never interrupts a round of its work.
    pub(crate) fn spawn_while<I, T>(
        &self,
        job: &'static str,
        is_wanted: fn(&Leadership) -> bool,
        input: I,
        run: fn(I, Task) -> T,
    ) where
        I: Clone + Send + Sync + 'static,
        T: Future<Output = ()> + Send + 'static,
    {
        let wanted = move |leadership: &Leadership| {
            is_wanted(leadership)
                .then_some(((), ()))
                .into_iter()
                .collect()
        };
        let run = move |(), task| run(input.clone(), task);
        self.spawn_each(job, Stop::Graceful(Duration::ZERO), wanted, run);
    }

    /// Runs one task until the supervisor stops, whether or not this node leads a group.
    pub fn spawn<I, T>(&self, job: &'static str, input: I, run: fn(I) -> T)
    where
        I: Clone + Send + 'static,
        T: Future<Output = ()> + Send + 'static,
    {
        self.root(job).spawn(move |_| run(input.clone()).boxed());
    }

    /// Stops all tasks, and waits until they have ended.
    pub async fn stop(self) {
        self.shutdown.send_replace(true);
        self.shutdown.closed().await;
    }

    fn root(&self, job: &'static str) -> Task {
        // Prometheus uses the label `job` for scrape targets.
        let panics = self.panics.get_or_create(&[("task", job)]).clone();
        Task::root(job, panics, self.restarts, self.shutdown.subscribe())
    }
}

/// Keeps the running tasks in line with `wanted`. Dropping a task's handle stops the task.
async fn reconcile<K: Ord, V>(
    leadership: &(dyn Fn() -> Leadership + Send + Sync),
    wanted: &(dyn Fn(&Leadership) -> BTreeMap<K, V> + Send + Sync),
    start: impl Fn(&K, V) -> watch::Sender<bool>,
) {
    let mut running = BTreeMap::new();
    let mut seen = None;
    loop {
        let leadership = leadership();
        if leadership.has_changed(&mut seen) {
            let wanted = wanted(&leadership);
            running.retain(|key, _| wanted.contains_key(key));
            for (key, value) in wanted {
                running
                    .entry(key)
                    .or_insert_with_key(|key| start(key, value));
            }
        }

        drop(leadership);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
