//! [`PluginStateAccess`]: a plugin's access to its state while it handles events.

use std::fmt::Debug;
use std::sync::Arc;

use crate::base::future::BoxFuture;
use crate::messaging::state::{Entry, StateWriteError, Value, Write, Writes};
use crate::messaging::timer::Timer;
use crate::time::Timestamp;

/// The state changed after planning began, so the whole plan is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the state of the subscription was changed concurrently")]
pub struct StateConflict;

/// The result of one step of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scanned {
    /// Keys with their values, in order. Empty only at the end.
    Entries(Vec<Entry>),
    /// Only expired and deleted values were found up to this key: the scan continues after it.
    Skipped(String),
}

/// The state of one subscription while its plugin handles events in order. Each event sees the
/// changes of the earlier ones.
pub trait PluginStateAccess: Debug + Send + Sync + 'static {
    /// A temporary overlay for the version that decides no events during a trial. `None` if there
    /// is no trial, or if both versions decide events.
    fn beside(&self) -> Option<Arc<dyn PluginStateAccess>> {
        None
    }

    /// In the state of [`PluginStateAccess::beside`]: keeps the changes so far, even if the
    /// deciding version fails on the present event or timer.
    fn keep(&self) {}

    /// Sets the savepoint for [`PluginStateAccess::undo`], in place of an earlier one.
    fn save(&self);

    /// Drops all changes since the savepoint, including those of events that have ended.
    fn undo(&self);

    /// Begins the next event, which was accepted at `at`.
    fn begin(&self, at: Timestamp);

    /// Ends the event and returns its changes. If `holds` is false, the event failed and its
    /// changes are dropped.
    fn end(&self, holds: bool) -> Writes;

    /// The values of keys, in order.
    ///
    /// # Errors
    /// [`StateConflict`].
    fn get(&self, keys: Vec<String>) -> BoxFuture<'_, Result<Vec<Option<Value>>, StateConflict>>;

    /// Up to `limit` keys with a prefix after `after`, in order. Does a bounded amount of work.
    ///
    /// # Errors
    /// [`StateConflict`].
    fn scan(
        &self,
        prefix: String,
        after: Option<String>,
        limit: u32,
    ) -> BoxFuture<'_, Result<Scanned, StateConflict>>;

    /// Changes a key; the inner error is the reason for a refusal.
    ///
    /// # Errors
    /// [`StateConflict`].
    fn write(
        &self,
        write: Write,
    ) -> BoxFuture<'_, Result<Result<(), StateWriteError>, StateConflict>>;

    /// As [`PluginStateAccess::write`], for a timer that is set or cancelled.
    ///
    /// # Errors
    /// [`StateConflict`].
    fn write_timer(
        &self,
        write: Write,
    ) -> BoxFuture<'_, Result<Result<(), StateWriteError>, StateConflict>>;

    /// The pending timer with this key.
    ///
    /// # Errors
    /// [`StateConflict`].
    fn timer(&self, key: String) -> BoxFuture<'_, Result<Option<Timer>, StateConflict>>;

    /// The earliest timer that was set here, and is not committed.
    fn next_timer(&self) -> Option<Timer>;

    /// Removes a timer that fires now. Call it between two events.
    fn remove_timer(&self, key: &str);
}
