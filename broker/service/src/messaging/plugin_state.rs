//! The state of a stateful plugin while one step of its subscription is planned.

pub(crate) mod changes;
mod layer;
pub(crate) mod timers;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use millrace_model::catalog::Catalog;
use millrace_model::config::pipeline::{PluginBinding, label};
use millrace_model::config::plugin::World;
use millrace_model::jobs::cursor::Cursor;
use millrace_model::messaging::memory::{Memory, Moved, Scanned};
use millrace_model::messaging::state::{
    Entry, Migration, Refusal, Size, StateSelection, Value, Write, Writes,
};
use millrace_model::messaging::timer::Timer;
use millrace_model::{
    Answer, BoxFuture, GroupId, Query, SubscriptionConfig, SubscriptionId, Timestamp, limit,
};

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
        let place = committed.map(|it| (it.subscription, it.step));
        f.debug_tuple("StepMemory").field(&place).finish()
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
        let present = is_stateful(resolved.catalog, config.stages());
        let new = trial.is_some_and(|canary| is_stateful(resolved.catalog, canary.stages()));
        if !present && !new {
            return Ok(None);
        }
        let (group, subscription) = (resolved.group(), resolved.subscription.id);
        let place = |cursor: &Cursor| (cursor.step, cursor.state);
        let (step, size) = match cursor {
            Some(cursor) => place(cursor),
            None => place(&self.cursor_of(group, subscription).await??.cursor),
        };
        let memory = StepMemory::of(CommittedState {
            context: self.context.clone(),
            group,
            subscription,
            step,
            size,
            of_next: false,
        });
        // A version that decides some events must not see writes that were never stored.
        let has_copy = match trial.map(|canary| canary.share_percent) {
            Some(0) => new,
            Some(100) => present,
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
    fn copied(&self) -> Self {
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
        if let Some(copy) = self.copy.as_ref().filter(|_| are_few) {
            *copy.changes() = changed;
        }
    }

    /// Returns the writes to the copy, if there is one.
    pub(crate) fn copy_changes(&self) -> Option<MutexGuard<'_, Changes>> {
        self.copy.as_ref().map(|copy| copy.changes())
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
        let mut changes = self.changes();
        StateSizes {
            values: changes.values.compact(),
            timers: changes.timers.compact(),
        }
    }

    /// Returns the handle through which the router uses the state.
    pub(crate) fn lend(self: &Arc<Self>) -> Arc<dyn Memory> {
        Arc::<Self>::clone(self)
    }

    /// Returns the cursor step at which the committed state is read.
    pub(crate) fn step(&self) -> u64 {
        self.committed.as_ref().map_or(0, |it| it.step)
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn read(&self, wanted: StateSelection) -> Result<Vec<Entry>, Moved> {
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
        match log.look(committed.group, query).await {
            Ok(Answer::State(entries)) => Ok(entries),
            _ => Err(Moved),
        }
    }

    async fn find(&self, keys: Vec<String>) -> Result<Vec<Option<Value>>, Moved> {
        let (at, written): (_, Vec<_>) = {
            let changes = &self.changes().values;
            let written = keys.iter().map(|key| changes.written.get(key).cloned());
            (changes.at, written.collect())
        };
        let pairs = keys.iter().zip(&written);
        let unknown: Vec<_> = pairs
            .filter(|(_, written)| written.is_none())
            .map(|(key, _)| key.clone())
            .collect();
        let mut committed = BTreeMap::new();
        if !unknown.is_empty() {
            committed.extend(self.read(StateSelection::Keys(unknown)).await?);
        }
        let values = keys.iter().zip(written);
        let values =
            values.map(|(key, written)| written.unwrap_or_else(|| committed.get(key).cloned()));
        Ok(values
            .map(|value| value.filter(|value| value.is_there(at)))
            .collect())
    }

    /// Reads at most two pages of the committed state, and as many of the changes.
    async fn list(
        &self,
        prefix: String,
        mut after: Option<String>,
        limit: u32,
    ) -> Result<Scanned, Moved> {
        let limit = limit.clamp(1, limit::PAGE_ITEMS_MAX);
        let (mut max, at) = (limit, self.changes().values.at);
        loop {
            let page = self.read_page(&prefix, after.clone(), max, at).await?;
            let end = page.last().map(|(key, _)| key.clone());
            let (changed, cut) =
                self.changes()
                    .values
                    .scan_writes(&prefix, after.as_deref(), end.as_deref(), limit);
            let end = cut.or(end);
            let page = page.into_iter().map(|(key, value)| (key, Some(value)));
            let mut part: BTreeMap<_, _> = page.filter(|it| Some(&it.0) <= end.as_ref()).collect();
            part.extend(changed);
            let values = part
                .into_iter()
                .filter_map(|(key, value)| Some((key, value?)));
            let values = values.filter(|(_, value)| value.is_there(at));
            let found: Vec<_> = values.take(limit as usize).collect();
            let Some(end) = end.filter(|_| found.is_empty()) else {
                return Ok(Scanned::Entries(found));
            };
            if max == limit::PAGE_ITEMS_MAX {
                return Ok(Scanned::Skipped(end));
            }
            (after, max) = (Some(end), limit::PAGE_ITEMS_MAX);
        }
    }

    /// Reads the next committed values with a prefix. Skips those known to have expired by `at`.
    async fn read_page(
        &self,
        prefix: &str,
        after: Option<String>,
        limit: u32,
        at: Timestamp,
    ) -> Result<Vec<Entry>, Moved> {
        let expired = || self.expired.lock().unwrap_or_else(PoisonError::into_inner);
        let known = expired().get(prefix).cloned();
        let known = known.and_then(|(since, key)| (since <= at).then_some(key));
        let is_front = after <= known;
        let wanted = StateSelection::Prefix {
            prefix: prefix.to_owned(),
            after: after.max(known),
            limit,
        };
        let page = self.read(wanted).await?;
        let front = page.iter().take_while(|(_, value)| !value.is_there(at));
        if let Some((key, _)) = front.last().filter(|_| is_front) {
            let mut expired = expired();
            if expired.len() < EXPIRED_PREFIXES_MAX || expired.contains_key(prefix) {
                expired.insert(prefix.to_owned(), (at, key.clone()));
            }
        }
        Ok(page)
    }

    /// Returns whether this value fits within the limits of the state.
    async fn has_capacity(&self, key: &str, value: &Value) -> Result<bool, Moved> {
        if self.is_copy {
            return Ok(self.changes().bytes() < COPY_BYTES_MAX);
        }
        let size = self
            .committed
            .as_ref()
            .map(|it| it.size)
            .unwrap_or_default();
        if self.changes().values.has_capacity(size, key, value) {
            return Ok(true);
        }
        // At the limit, an existing value may still be replaced by one that is no larger.
        let present = self.find(vec![key.to_owned()]).await?.pop().flatten();
        Ok(present.is_some_and(|present| present.bytes.len() >= value.bytes.len()))
    }

    async fn change(&self, write: Write) -> Result<Result<(), Refusal>, Moved> {
        if !(1..=limit::STATE_KEY_BYTES_MAX).contains(&write.key.len()) {
            return Ok(Err(Refusal::BadKey));
        }
        let value = write.value.as_ref();
        if value.is_some_and(|value| value.bytes.len() > limit::STATE_VALUE_BYTES_MAX) {
            return Ok(Err(Refusal::TooLarge));
        }
        if let Some(value) = value
            && !self.has_capacity(&write.key, value).await?
        {
            return Ok(Err(Refusal::Full));
        }
        Ok(self.changes().values.write(write))
    }
}

impl Memory for StepMemory {
    fn beside(&self) -> Option<Arc<dyn Memory>> {
        self.copy.as_ref().map(Self::lend)
    }

    fn keep(&self) {
        self.changes().keep();
    }

    fn save(&self) {
        let mut changes = self.changes();
        changes.release_savepoints();
        changes.save(0);
    }

    fn undo(&self) {
        self.changes().roll_back(0);
    }

    fn begin(&self, at: Timestamp) {
        self.changes().begin(at);
    }

    fn end(&self, holds: bool) -> Writes {
        self.changes().end(holds)
    }

    fn get(&self, keys: Vec<String>) -> BoxFuture<'_, Result<Vec<Option<Value>>, Moved>> {
        Box::pin(self.find(keys))
    }

    fn scan(
        &self,
        prefix: String,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<Scanned, Moved>> {
        Box::pin(self.list(prefix, after, limit))
    }

    fn write(&self, write: Write) -> BoxFuture<'_, Result<Result<(), Refusal>, Moved>> {
        Box::pin(self.change(write))
    }

    fn write_timer(&self, write: Write) -> BoxFuture<'_, Result<Result<(), Refusal>, Moved>> {
        Box::pin(self.change_timer(write))
    }

    fn timer(&self, key: String) -> BoxFuture<'_, Result<Option<Timer>, Moved>> {
        Box::pin(self.find_timer(key))
    }

    fn next_timer(&self) -> Option<Timer> {
        self.changes().timers.next_timer()
    }

    fn remove_timer(&self, key: &str) {
        self.changes().timers.remove(key);
    }
}

/// Returns whether a version has a stateful stage.
pub(crate) fn is_stateful(catalog: &Catalog, stages: &[PluginBinding]) -> bool {
    let mut found = stages
        .iter()
        .filter_map(|it| catalog.plugin(&it.name, &it.version));
    found.any(|version| version.description.world == World::Stateful)
}

/// Returns whether a version has a stage with timers.
pub(crate) fn has_timers(catalog: &Catalog, stages: &[PluginBinding]) -> bool {
    let mut found = stages
        .iter()
        .filter_map(|it| catalog.plugin(&it.name, &it.version));
    found.any(|version| version.description.has_timers())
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
