//! Caches recently read rows and *pages*, which pack adjacent rows into one row of fjall. A queue
//! with keys reads its entries one by one, and a lookup in fjall costs much more than finding a row
//! in its page.

use std::collections::HashMap;

use millrace_model::Fault;
use quick_cache::unsync::Cache;

use crate::kv::Value;
use crate::tables::keyspaces::Keyspaces;
use crate::tables::page::{IndexedPage, PageKey};

const PAGES_MAX: usize = 512;

/// Fits one cursor step: 1,000 events, each of which reads a timer and up to three values.
const ROWS_MAX: usize = 4_096;
const ROW_BYTES_MAX: usize = 512;

pub(super) struct RecentPages {
    /// The last commit that was known to be in fjall when the pages were read. Rows that changed
    /// later are read from the write buffer until this number changes.
    written_seq: u64,
    /// `None` records that the page does not exist.
    pages: Cache<PageKey, Option<Box<IndexedPage<Value>>>>,
    /// The last unpaged key that was not found. A new idempotency key is looked up twice.
    missing_key: Vec<u8>,
    /// Unpaged rows that were read once. A step of a cursor reads the state and timers of its
    /// plugin when it is planned, and again when it is applied.
    rows: HashMap<Vec<u8>, Vec<u8>>,
}

impl RecentPages {
    pub(super) fn new() -> Self {
        Self {
            written_seq: 0,
            missing_key: Vec::new(),
            rows: HashMap::new(),
            pages: Cache::with_options(
                crate::read_cache::options(PAGES_MAX),
                Default::default(),
                Default::default(),
                Default::default(),
            ),
        }
    }

    /// Reads a row that is not in the write buffer. `written_seq` is the last commit in fjall.
    pub(super) fn get(
        &mut self,
        keyspaces: &Keyspaces,
        written_seq: u64,
        key: &[u8],
    ) -> Result<Option<Vec<u8>>, Fault> {
        if self.written_seq != written_seq {
            self.written_seq = written_seq;
            self.pages.clear();
            self.missing_key.clear();
            self.rows.clear();
        }
        let Some((page_key, position)) = PageKey::of(key) else {
            return self.get_unpaged(keyspaces, key);
        };
        if let Some(page) = self.pages.get(&page_key) {
            return Ok(page.as_ref().and_then(|page| page.row(position)));
        }
        let page = match keyspaces.get(page_key.as_ref())? {
            Some(bytes) => Some(Box::new(IndexedPage::new(bytes)?)),
            None => None,
        };
        let row = page.as_ref().and_then(|page| page.row(position));
        self.pages.insert(page_key, page);
        Ok(row)
    }

    fn get_unpaged(&mut self, keyspaces: &Keyspaces, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        if self.missing_key == key {
            return Ok(None);
        }
        if let Some(value) = self.rows.remove(key) {
            return Ok(Some(value));
        }
        let Some(value) = keyspaces.get(key)? else {
            key.clone_into(&mut self.missing_key);
            return Ok(None);
        };
        if key.len() + value.len() <= ROW_BYTES_MAX {
            if self.rows.len() == ROWS_MAX {
                self.rows.clear();
            }
            self.rows.insert(key.to_vec(), value.to_vec());
        }
        Ok(Some(value.to_vec()))
    }
}
