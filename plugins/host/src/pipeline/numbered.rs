//! [`VersionedState`]: the state as one version sees it. Each timer that it sets gets its number.

use std::sync::Arc;

use millrace_model::catalog::Subscription;
use millrace_model::messaging::memory::{PluginStateAccess, Scanned, StateConflict};
use millrace_model::messaging::state::{StateWriteError, Value, Write, Writes};
use millrace_model::messaging::timer::Timer;
use millrace_model::{BoxFuture, Name, Timestamp};
use parking_lot::Mutex;

/// A subscription's state, for one run of a version with timers.
#[derive(Debug)]
pub(crate) struct VersionedState {
    memory: Arc<dyn PluginStateAccess>,
    topic: Name,
    subscription: Arc<Subscription>,
    number: u64,
    /// The origin versions of the timer that fires. The timers that it sets may hold its data.
    inherited: Vec<u64>,
    touched: Mutex<Touched>,
}

/// The versions that had set the timers which a run has changed.
#[derive(Debug, Default)]
struct Touched {
    set: Vec<u64>,
    cancelled: Vec<u64>,
}

/// Adds `more` to a sorted set of version numbers.
fn merge(versions: &mut Vec<u64>, more: &[u64]) {
    versions.extend(more);
    versions.sort_unstable();
    versions.dedup();
}

impl VersionedState {
    pub(crate) fn new(
        memory: &Arc<dyn PluginStateAccess>,
        (topic, subscription): (&Name, &Arc<Subscription>),
        number: u64,
        inherited: &[u64],
    ) -> Arc<Self> {
        Arc::new(Self {
            memory: Arc::clone(memory),
            topic: topic.clone(),
            subscription: Arc::clone(subscription),
            number,
            inherited: inherited.to_vec(),
            touched: Mutex::default(),
        })
    }

    /// The state, for the plugin.
    pub(crate) fn lend(self: &Arc<Self>) -> Arc<dyn PluginStateAccess> {
        Arc::<Self>::clone(self)
    }

    /// The origin versions of the timers that the run has touched. A timer that it has cancelled
    /// counts if it `has_outputs`, which may be the content of that timer's window.
    pub(crate) fn touched_origins(&self, has_outputs: bool) -> Vec<u64> {
        let mut origins = self.inherited.clone();
        let touched = self.touched.lock();
        merge(&mut origins, &touched.set);
        if has_outputs {
            merge(&mut origins, &touched.cancelled);
        }
        origins
    }

    /// The origin versions of the timer that is pending under `key`, if any can be another version.
    async fn pending_origins(&self, key: &str) -> Result<Vec<u64>, StateConflict> {
        let versions = &self.subscription.versions;
        if versions.with_timers == [self.number] {
            return Ok(Vec::new());
        }

        let pending = self.memory.timer(key.to_owned()).await?;
        let event = pending.map(|timer| timer.event(&self.topic, &self.subscription.name));
        Ok(event.map_or_else(Vec::new, |event| versions.origin_versions(&event)))
    }

    /// Sets or cancels a timer. A timer that is set keeps its origins, and gains this version.
    async fn change(
        &self,
        Write { key, value }: Write,
    ) -> Result<Result<(), StateWriteError>, StateConflict> {
        let mut origins = self.pending_origins(&key).await?;
        let Some(value) = value else {
            merge(&mut self.touched.lock().cancelled, &origins);
            return self.memory.write_timer(Write { key, value: None }).await;
        };

        merge(&mut self.touched.lock().set, &origins);
        origins.push(self.number);
        merge(&mut origins, &self.inherited);
        let timer = Timer::from_entry((key, value)).set_by(&origins);
        self.memory.write_timer(timer.into_write()).await
    }
}

impl PluginStateAccess for VersionedState {
    fn save(&self) {
        self.memory.save();
    }

    fn undo(&self) {
        self.memory.undo();
    }

    fn begin(&self, at: Timestamp) {
        self.memory.begin(at);
    }

    fn end(&self, holds: bool) -> Writes {
        self.memory.end(holds)
    }

    fn get(&self, keys: Vec<String>) -> BoxFuture<'_, Result<Vec<Option<Value>>, StateConflict>> {
        self.memory.get(keys)
    }

    fn scan(
        &self,
        prefix: String,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<Scanned, StateConflict>> {
        self.memory.scan(prefix, after, limit)
    }

    fn write(
        &self,
        write: Write,
    ) -> BoxFuture<'_, Result<Result<(), StateWriteError>, StateConflict>> {
        self.memory.write(write)
    }

    fn write_timer(
        &self,
        write: Write,
    ) -> BoxFuture<'_, Result<Result<(), StateWriteError>, StateConflict>> {
        Box::pin(self.change(write))
    }

    fn timer(&self, key: String) -> BoxFuture<'_, Result<Option<Timer>, StateConflict>> {
        self.memory.timer(key)
    }

    fn next_timer(&self) -> Option<Timer> {
        self.memory.next_timer()
    }

    fn remove_timer(&self, key: &str) {
        self.memory.remove_timer(key);
    }
}
