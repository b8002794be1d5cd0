//! The state of a stateful plugin while one step of its subscription is planned.

pub(crate) mod changes;
mod layer;
pub(crate) mod timers;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use millrace_model::catalog::{Catalog, Subscription};
use millrace_model::config::pipeline::{PluginBinding, label};
use millrace_model::config::plugin::World;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::messaging::memory::{PluginStateAccess, Scanned, StateConflict};
use millrace_model::messaging::state::{
    Entry, Migration, Size, StateSelection, StateWriteError, Value, Write, Writes,
};
use millrace_model::messaging::timer::Timer;
use millrace_model::{
    BoxFuture, GroupId, Query, QueryResponse, SubscriptionConfig, SubscriptionId, Timestamp, limit,
};
use parking_lot::{Mutex, MutexGuard};

use crate::base::lookup::ResolvedSubscription;
use crate::context::commit::GroupResult;
use crate::{Context, CursorStatus, Messaging, ServiceError};
use changes::Changes;

/// The bytes that a version which decides no events may write to its copy of the state. Once half
/// are used, the next step starts with a new copy.
const COPY_BYTES_MAX: usize = 16 << 20;

/// The number of written keys after which the next step starts with a new copy.
const COPY_KEYS_MAX: usize = 50_000;

/// The maximum number of prefixes in [`StepMemory::expired`].
const EXPIRED_PREFIXES_MAX: usize = 1_024;

/// A plugin's state during one step: the state committed by the previous step, overlaid with the
/// writes of this step's events. It is dropped with the step, and never reused.
pub(crate) struct StepMemory {
    committed: Option<CommittedState>,
    changes: Mutex<Changes>,
    /// For each prefix, a time and the key up to which all committed values had expired by then.
    /// Later events of the step skip those values.
    expired: Mutex<BTreeMap<String, (Timestamp, String)>>,
    /// The size of the committed timers, once it is needed.
    timers_size: OnceLock<Size>,
    /// The state for the version that decides no events in a shadow or guarded switch.
    copy: Option<Arc<Self>>,
    /// Whether this is such a copy.
    is_copy: bool,
}

/// The location of the committed state. It is read from this node's replica, and a read fails
/// unless the replica is at exactly this step.
#[derive(Clone)]
struct CommittedState {
    context: Context,
    group: GroupId,
    subscription: SubscriptionId,
    step: u64,
    size: Size,
    /// Whether this is the new state that a migration is building.
    of_next: bool,
}

pub(crate) struct StateSizes {
    pub(crate) values: Size,
    pub(crate) timers: Size,
}

impl fmt::Debug for StepMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let committed = self.committed.as_ref();
        let location = committed.map(|committed| (committed.subscription, committed.step));
        f.debug_tuple("StepMemory").field(&location).finish()
    }
}

impl Messaging<'_> {
    /// Opens the state of a subscription's plugin; `None` unless a version is stateful. Without
    /// `cursor`, reads the cursor from the group.
    pub(crate) async fn memory(
        self,
        resolved: ResolvedSubscription<'_>,
        cursor: Option<&Cursor>,
    ) -> Result<Option<Arc<StepMemory>>, ServiceError> {
        let config = &resolved.subscription.settings.config;
        let trial = config.canary.as_ref().filter(|canary| !canary.migrates);
        let is_current_stateful = is_stateful(resolved.catalog, config.stages());
        let is_trial_stateful =
            trial.is_some_and(|canary| is_stateful(resolved.catalog, canary.stages()));
        if !is_current_stateful && !is_trial_stateful {
            return Ok(None);
        }

        let group = resolved.group();
        let subscription = resolved.subscription.id;
        let (step, size) = match cursor {
            Some(cursor) => (cursor.step, cursor.state),
            None => {
                let cursor = self.cursor_of(group, subscription).await??.cursor;
                (cursor.step, cursor.state)
            }
        };
        let memory = StepMemory::of(CommittedState {
            context: self.context.clone(),
            group,
            subscription,
            step,
            size,
            of_next: false,
        });

        // Only a version that decides no events gets a copy. One that decides some must not see
        // writes that were never stored.
        let has_copy = match trial.map(|canary| canary.share_percent) {
            Some(0) => is_trial_stateful,
            Some(100) => is_current_stateful,
            _ => false,
        };
        let copy = has_copy.then(|| Arc::new(memory.copied()));
        Ok(Some(Arc::new(StepMemory { copy, ..memory })))
    }

    /// Opens the new state that a migration is building.
    pub(crate) fn next_memory(
        self,
        group: GroupId,
        subscription: SubscriptionId,
        step: u64,
        migration: &Migration,
    ) -> Arc<StepMemory> {
        Arc::new(StepMemory::of(CommittedState {
            context: self.context.clone(),
            group,
            subscription,
            step,
            size: migration.size,
            of_next: true,
        }))
    }

    /// Reads the cursor of a subscription from its group.
    pub(crate) async fn cursor_of(
        self,
        group: GroupId,
        id: SubscriptionId,
    ) -> GroupResult<CursorStatus> {
        self.context.read(group, Query::Cursor(id)).await
    }
}

impl StepMemory {
    fn of(committed: CommittedState) -> Self {
        Self {
            committed: Some(committed),
            ..Self::empty()
        }
    }

    /// Returns a copy-on-write view of the state for another version. Keys that this version has
    /// not written have the values that the deciding version committed.
    pub(crate) fn copied(&self) -> Self {
        Self {
            committed: self.committed.clone(),
            is_copy: true,
            ..Self::empty()
        }
    }

    /// Creates an empty state that is never stored.
    pub(crate) fn empty() -> Self {
        Self {
            committed: None,
            changes: Mutex::default(),
            expired: Mutex::default(),
            timers_size: OnceLock::new(),
            copy: None,
            is_copy: false,
        }
    }

    /// Gives the copy the changes of earlier steps, unless they are too many.
    pub(crate) fn resume_canary(&self, changed: Changes) {
        let are_few = changed.keys() <= COPY_KEYS_MAX && changed.bytes() <= COPY_BYTES_MAX / 2;
        if are_few && let Some(copy) = &self.copy {
            *copy.changes.lock() = changed;
        }
    }

    /// Returns the writes to the copy, if there is one.
    pub(crate) fn copy_changes(&self) -> Option<MutexGuard<'_, Changes>> {
        self.copy.as_ref().map(|copy| copy.changes.lock())
    }

    /// Takes the copy's writes for the events and timers before the position `next`. Later writes
    /// are dropped, because their events will run again and must not see them.
    pub(crate) fn take_canary_changes(&self, next: u64) -> Option<Changes> {
        let mut changes = std::mem::take(&mut *self.copy_changes()?);
        changes.roll_back(next);
        changes.release_savepoints();
        Some(changes)
    }

    /// Frees the deleted and expired values of a state that is never stored, and measures the rest.
    pub(crate) fn compact(&self) -> StateSizes {
        debug_assert!(self.committed.is_none(), "deletions hide committed values");
        let mut changes = self.changes.lock();
        StateSizes {
            values: changes.values.compact(),
            timers: changes.timers.compact(),
        }
    }

    /// Returns the handle through which the router uses the state.
    pub(crate) fn lend(self: &Arc<Self>) -> Arc<dyn PluginStateAccess> {
        Arc::<Self>::clone(self)
    }

    /// Returns the cursor step at which the committed state is read.
    pub(crate) fn step(&self) -> u64 {
        self.committed
            .as_ref()
            .map_or(0, |committed| committed.step)
    }

    /// Reads committed values from this node's replica.
    async fn read(&self, wanted: StateSelection) -> Result<Vec<Entry>, StateConflict> {
        let Some(committed) = &self.committed else {
            return Ok(Vec::new());
        };
        if committed.size.keys == 0 {
            return Ok(Vec::new());
        }

        let query = Query::State {
            subscription: committed.subscription,
            step: Some(committed.step),
            of_next: committed.of_next,
            wanted,
        };
        let log = committed.context.log();
        match log.query_stale(committed.group, query).await {
            Ok(QueryResponse::State(entries)) => Ok(entries),
            _ => Err(StateConflict),
        }
    }

    /// Returns the live value of each key: the step's own write, or else the committed value.
    async fn find(&self, keys: Vec<String>) -> Result<Vec<Option<Value>>, StateConflict> {
        let (at, written): (_, Vec<_>) = {
            let changes = &self.changes.lock().values;
            let written = keys.iter().map(|key| changes.written.get(key).cloned());
            (changes.at, written.collect())
        };

        let unwritten: Vec<_> = keys
            .iter()
            .zip(&written)
            .filter(|(_, written)| written.is_none())
            .map(|(key, _)| key.clone())
            .collect();
        let mut committed = BTreeMap::new();
        if !unwritten.is_empty() {
            committed.extend(self.read(StateSelection::Keys(unwritten)).await?);
        }

        let values = keys.iter().zip(written).map(|(key, written)| {
            let value = written.unwrap_or_else(|| committed.get(key).cloned());
            value.filter(|value| value.is_live_at(at))
        });
        Ok(values.collect())
    }

    /// Lists the next live values with a prefix. Reads at most two pages of the committed state,
    /// and as many of the changes. If those have no live value, returns the key to continue after.
    async fn list(
        &self,
        prefix: String,
        mut after: Option<String>,
        limit: u32,
    ) -> Result<Scanned, StateConflict> {
        let limit = limit.clamp(1, limit::PAGE_ITEMS_MAX);
        let at = self.changes.lock().values.at;
        let mut page_size = limit;
        loop {
            // Read the committed values and the writes for the same range of keys.
            let page = self
                .read_page(&prefix, after.clone(), page_size, at)
                .await?;
            let page_end = page.last().map(|(key, _)| key.clone());
            let (writes, writes_end) = self.changes.lock().values.scan_writes(
                &prefix,
                after.as_deref(),
                page_end.as_deref(),
                limit,
            );
            let end = writes_end.or(page_end);

            // The writes replace or delete committed values.
            let mut merged: BTreeMap<_, _> = page
                .into_iter()
                .filter(|(key, _)| Some(key) <= end.as_ref())
                .map(|(key, value)| (key, Some(value)))
                .collect();
            merged.extend(writes);
            let live: Vec<_> = merged
                .into_iter()
                .filter_map(|(key, value)| Some((key, value?)))
                .filter(|(_, value)| value.is_live_at(at))
                .take(limit as usize)
                .collect();

            // If the range had only deleted and expired values, try a full page after it.
            match end {
                Some(end) if live.is_empty() => {
                    if page_size == limit::PAGE_ITEMS_MAX {
                        return Ok(Scanned::Skipped(end));
                    }
                    after = Some(end);
                    page_size = limit::PAGE_ITEMS_MAX;
                }
                _ => return Ok(Scanned::Entries(live)),
            }
        }
    }

    /// Reads the next committed values with a prefix. Skips those known to have expired by `at`.
    async fn read_page(
        &self,
        prefix: &str,
        after: Option<String>,
        limit: u32,
        at: Timestamp,
    ) -> Result<Vec<Entry>, StateConflict> {
        let expired = || self.expired.lock();
        let cached = expired().get(prefix).cloned();
        let expired_up_to = cached.and_then(|(since, key)| (since <= at).then_some(key));
        let starts_at_front = after <= expired_up_to;
        let selection = StateSelection::Prefix {
            prefix: prefix.to_owned(),
            after: after.max(expired_up_to),
            limit,
        };
        let page = self.read(selection).await?;

        // If no live value precedes the page, its leading expired values extend the known range.
        let leading_expired = page.iter().take_while(|(_, value)| !value.is_live_at(at));
        if starts_at_front && let Some((key, _)) = leading_expired.last() {
            let mut expired = expired();
            if expired.len() < EXPIRED_PREFIXES_MAX || expired.contains_key(prefix) {
                expired.insert(prefix.to_owned(), (at, key.clone()));
            }
        }
        Ok(page)
    }

    /// Returns whether this value fits within the limits of the state.
    async fn has_capacity(&self, key: &str, value: &Value) -> Result<bool, StateConflict> {
        if self.is_copy {
            return Ok(self.changes.lock().bytes() < COPY_BYTES_MAX);
        }

        let size = self
            .committed
            .as_ref()
            .map(|committed| committed.size)
            .unwrap_or_default();
        if self.changes.lock().values.has_capacity(size, key, value) {
            return Ok(true);
        }

        // At the limit, an existing value may still be replaced by one that is no larger.
        let existing = self.find(vec![key.to_owned()]).await?.pop().flatten();
        Ok(existing.is_some_and(|existing| existing.bytes.len() >= value.bytes.len()))
    }

    /// Checks a write against the limits of the state, and applies it to the step's changes.
    async fn change(&self, write: Write) -> Result<Result<(), StateWriteError>, StateConflict> {
        if !(1..=limit::STATE_KEY_BYTES_MAX).contains(&write.key.len()) {
            return Ok(Err(StateWriteError::BadKey));
        }
        let value = write.value.as_ref();
        if value.is_some_and(|value| value.bytes.len() > limit::STATE_VALUE_BYTES_MAX) {
            return Ok(Err(StateWriteError::TooLarge));
        }
        if let Some(value) = value
            && !self.has_capacity(&write.key, value).await?
        {
            return Ok(Err(StateWriteError::Full));
        }
        Ok(self.changes.lock().values.write(write))
    }
}

impl PluginStateAccess for StepMemory {
    fn beside(&self) -> Option<Arc<dyn PluginStateAccess>> {
        self.copy.as_ref().map(Self::lend)
    }

    fn keep(&self) {
        self.changes.lock().keep();
    }

    fn save(&self) {
        let mut changes = self.changes.lock();
        changes.release_savepoints();
        changes.save(0);
    }

    fn undo(&self) {
        self.changes.lock().roll_back(0);
    }

    fn begin(&self, at: Timestamp) {
        self.changes.lock().begin(at);
    }

    fn end(&self, succeeded: bool) -> Writes {
        self.changes.lock().end(succeeded)
    }

    fn get(&self, keys: Vec<String>) -> BoxFuture<'_, Result<Vec<Option<Value>>, StateConflict>> {
        Box::pin(self.find(keys))
    }

    fn scan(
        &self,
        prefix: String,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<Scanned, StateConflict>> {
        Box::pin(self.list(prefix, after, limit))
    }

    fn write(
        &self,
        write: Write,
    ) -> BoxFuture<'_, Result<Result<(), StateWriteError>, StateConflict>> {
        Box::pin(self.change(write))
    }

    fn write_timer(
        &self,
        write: Write,
    ) -> BoxFuture<'_, Result<Result<(), StateWriteError>, StateConflict>> {
        Box::pin(self.change_timer(write))
    }

    fn timer(&self, key: String) -> BoxFuture<'_, Result<Option<Timer>, StateConflict>> {
        Box::pin(self.find_timer(key))
    }

    fn next_timer(&self) -> Option<Timer> {
        self.changes.lock().timers.next_timer()
    }

    fn remove_timer(&self, key: &str) {
        self.changes.lock().timers.remove(key);
    }
}

/// Returns whether a version has a stateful stage.
pub(crate) fn is_stateful(catalog: &Catalog, stages: &[PluginBinding]) -> bool {
    let mut versions = stages
        .iter()
        .filter_map(|stage| catalog.plugin(&stage.name, &stage.version));
    versions.any(|version| version.description.world == World::Stateful)
}

/// Returns whether a subscription keeps state on either side of an open change.
pub(crate) fn is_stateful_on_a_side(
    catalog: &Catalog,
    subscription: &Arc<Subscription>,
    change: u64,
) -> bool {
    let sides = [None, Some(change)].map(|side| subscription.on_side(side));
    let mut sides = sides.iter().flatten();
    sides.any(|side| is_stateful(catalog, side.settings.config.stages()))
}

/// Returns whether a version has a stage with timers.
pub(crate) fn has_timers(catalog: &Catalog, stages: &[PluginBinding]) -> bool {
    let mut versions = stages
        .iter()
        .filter_map(|stage| catalog.plugin(&stage.name, &stage.version));
    versions.any(|version| version.description.has_timers())
}

/// Refuses to change a plugin's state while the next plugin migrates it.
pub(crate) fn check_not_migrating(config: &SubscriptionConfig) -> Result<(), ServiceError> {
    let Some(version) = config.migration().map(label) else {
        return Ok(());
    };
    let detail = format!("{version} is migrating the state: wait until it has taken over");
    Err(ServiceError::problem("", "deployment_open", detail))
}

#[cfg(test)]
mod tests;
