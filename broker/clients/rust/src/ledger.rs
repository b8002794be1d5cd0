//! Tracks the events without a result, so that a flush can wait for exactly the earlier ones.

use std::collections::BTreeSet;

use tokio::sync::watch;

use crate::error::{Error, ErrorKind, Result};

#[derive(Default)]
struct Entries {
    next: u64,
    open: BTreeSet<u64>,
    is_closed: bool,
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
        let mut number = 0;
        self.0.send_if_modified(|it| {
            number = it.next;
            it.next += 1;
            it.open.insert(number);
            false
        });
        let entry = Entry(self.clone(), number);
        // After entering, so that a concurrent close either waits for the entry or is seen here.
        self.check_open()?;
        Ok(entry)
    }

    pub(crate) async fn flush(&self) {
        let end = self.0.borrow().next;
        let is_done = |it: &Entries| it.open.first().is_none_or(|first| *first >= end);
        // Cannot fail while `self` holds a sender.
        let _ = self.0.subscribe().wait_for(is_done).await;
    }

    pub(crate) async fn close(&self) {
        self.0.send_modify(|it| it.is_closed = true);
        self.flush().await;
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Self(Ledger(entries), number) = self;
        entries.send_if_modified(|it| it.open.remove(number));
    }
}
