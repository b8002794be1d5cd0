//! Tracks the events without a result, so that a flush can wait for exactly the earlier ones.

use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::error::{Error, ErrorKind, Result};

const ERRORS_MAX: usize = 10;
/// How long a close waits before it says why.
const QUIET_WAIT: Duration = Duration::from_secs(1);

/// What [`Client::flush_within`](crate::Client::flush_within) or
/// [`Client::close_within`](crate::Client::close_within) found.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
#[must_use = "events may have failed"]
pub struct Report {
    /// The number of buffered events that have failed since the previous report.
    pub failed: usize,
    /// The errors of the first ten of those.
    pub errors: Vec<Error>,
    /// The number of events that had no result when the limit ran out.
    pub pending: usize,
}

#[derive(Default)]
struct Entries {
    next: u64,
    open: BTreeSet<u64>,
    is_closed: bool,
    report: Report,
}

#[derive(Clone, Default)]
pub(crate) struct Ledger(watch::Sender<Entries>);

/// An entry, which is open until this is dropped.
pub(crate) struct Entry(Ledger, u64);

impl Ledger {
    pub(crate) fn check_open(&self) -> Result<()> {
        if self.0.borrow().is_closed {
            return Err(Error::new(ErrorKind::Closed, "the client is closed"));
        }
        Ok(())
    }

    pub(crate) fn enter(&self) -> Result<Entry> {
        let number = self.change(|it| {
            it.open.insert(it.next);
            it.next += 1;
            it.next - 1
        });
        let entry = Entry(self.clone(), number);
        // After entering, so that a concurrent close either waits for the entry or is seen here.
        self.check_open()?;
        Ok(entry)
    }

    /// The number of the next entry.
    pub(crate) fn end(&self) -> u64 {
        self.0.borrow().next
    }

    /// Waits for the entries before `end`.
    pub(crate) async fn flush(&self, end: u64) {
        let is_done = |it: &Entries| it.open.first().is_none_or(|first| *first >= end);
        // Cannot fail while `self` holds a sender.
        let _ = self.0.subscribe().wait_for(is_done).await;
    }

    /// Takes the failures, and counts the open entries before `end`.
    pub(crate) fn report(&self, end: u64) -> Report {
        self.change(|it| Report {
            pending: it.open.range(..end).count(),
            ..mem::take(&mut it.report)
        })
    }

    pub(crate) fn refuse_entries(&self) {
        self.change(|it| it.is_closed = true);
    }

    pub(crate) async fn close(&self) {
        self.refuse_entries();
        let end = self.end();
        if timeout(QUIET_WAIT, self.flush(end)).await.is_err() {
            let count = self.0.borrow().open.len();
            let text = format!("close is waiting for {count} buffered events");
            tracing::warn!(target: "millrace_client", "{text}");
            self.flush(end).await;
        }
    }

    /// Makes a change that wakes no flush.
    fn change<T: Default>(&self, change: impl FnOnce(&mut Entries) -> T) -> T {
        let mut result = T::default();
        self.0.send_if_modified(|it| {
            result = change(it);
            false
        });
        result
    }
}

impl Entry {
    pub(crate) fn fail(&self, error: &Error) {
        self.0.change(|Entries { report, .. }| {
            report.failed += 1;
            if report.errors.len() < ERRORS_MAX {
                report.errors.push(error.clone());
            }
        });
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Self(Ledger(entries), number) = self;
        entries.send_if_modified(|it| it.open.remove(number));
    }
}
