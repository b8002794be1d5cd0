//! Writes a group's buffered changes (an [`Overlay`]) to fjall as one atomic batch. Adjacent rows
//! of a sequence share one fjall row, called a *page*.

use millrace_model::Fault;

use crate::kv::{Database, OwnedWriteBatch, PersistMode};
use crate::tables::fjall_fault::fault;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::overlay::Overlay;
use crate::tables::page::{self, PageKey};
use crate::tables::{journal, rows};

/// A fjall batch that merges adjacent rows of a sequence into pages. Rows must arrive in key order.
struct Batch<'a> {
    keyspaces: &'a Keyspaces,
    batch: OwnedWriteBatch,
    /// The page whose changes are being collected.
    page: Option<PageKey>,
    /// The position and new value of each changed row in `page`.
    changes: Vec<(u8, Option<&'a [u8]>)>,
    removals: u64,
}

/// Writes `overlay` atomically. Returns the number of tombstones written to fjall.
pub(crate) fn write(db: &Database, keyspaces: &Keyspaces, overlay: &Overlay) -> Result<u64, Fault> {
    let batch = OwnedWriteBatch::with_capacity(db.clone(), overlay.len());
    let mut batch = Batch {
        keyspaces,
        batch: batch.durability(Some(PersistMode::Buffer)),
        page: None,
        changes: Vec::with_capacity(page::ROWS),
        removals: 0,
    };
    for (key, slot) in overlay.iter() {
        let value = slot.value().map(Vec::as_slice);
        key.with_bytes(|key| batch.put(key, value))?;
    }
    batch.commit(db)
}

impl<'a> Batch<'a> {
    fn put(&mut self, key: &[u8], value: Option<&'a [u8]>) -> Result<(), Fault> {
        let Some((page, position)) = PageKey::of(key) else {
            self.put_unpaged(key, value);
            return Ok(());
        };
        if self.page != Some(page) {
            self.end_page()?;
            self.page = Some(page);
        }
        self.changes.push((position, value));
        Ok(())
    }

    fn put_unpaged(&mut self, key: &[u8], value: Option<&[u8]>) {
        let Some(value) = value else {
            self.remove(key);
            // A payload that was moved out of the log is deleted together with its count.
            if let Some(payload) = key.strip_prefix(rows::PAYLOADS) {
                self.batch.remove(&self.keyspaces.payloads, payload);
            }
            return;
        };
        self.batch.insert(&self.keyspaces.rows, key, value);
    }

    fn remove(&mut self, key: impl AsRef<[u8]>) {
        self.batch.remove(&self.keyspaces.rows, key.as_ref());
        self.removals += 1;
    }

    /// Writes the current page with its collected changes.
    fn end_page(&mut self) -> Result<(), Fault> {
        let Some(page) = self.page.take() else {
            return Ok(());
        };
        // If every row of the page has changed, the old page need not be read.
        let is_fully_replaced = self.changes.len() >= page::ROWS;
        let old_page = if is_fully_replaced {
            None
        } else {
            let lookup = self.keyspaces.rows.get(page);
            lookup.map_err(fault("read a page of rows"))?
        };
        match page::rewrite(old_page.as_deref(), &self.changes)? {
            Some(rows) => self.batch.insert(&self.keyspaces.rows, page.as_ref(), rows),
            None if old_page.is_some() || is_fully_replaced => self.remove(page),
            // The page never reached fjall, so it needs no tombstone.
            None => {}
        }
        self.changes.clear();
        Ok(())
    }

    fn commit(mut self, db: &Database) -> Result<u64, Fault> {
        self.end_page()?;
        journal::stamp(db, &mut self.batch, &self.keyspaces.rows);
        self.batch.commit().map_err(fault("write rows"))?;
        Ok(self.removals)
    }
}
