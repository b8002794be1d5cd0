//! Caches recently read pages and rows. A queue with keys reads its entries one by one, and a
//! lookup in fjall costs much more than finding a row in its page.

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
    /// later are in an overlay until this number changes.
    written: u64,
    pages: Cache<PageKey, Option<Box<IndexedPage<Value>>>>,
    /// The last unpaged key that was not found. A new idempotency key is looked up twice.
    missing: Vec<u8>,
    /// Unpaged rows that were read once. A step of a cursor reads the state and timers of its
    /// plugin when it is planned, and again when it is applied.
    rows: HashMap<Vec<u8>, Vec<u8>>,
}

impl RecentPages {
    pub(super) fn new() -> Self {
        Self {
            written: 0,
            missing: Vec::new(),
            rows: HashMap::new(),
            pages: Cache::with_options(
                crate::read_cache::options(PAGES_MAX),
                Default::default(),
                Default::default(),
                Default::default(),
            ),
        }
    }

    /// Reads a row that is in no overlay.
    pub(super) fn get(
        &mut self,
        keyspaces: &Keyspaces,
        written: u64,
        key: &[u8],
    ) -> Result<Option<Vec<u8>>, Fault> {
        if std::mem::replace(&mut self.written, written) != written {
            self.pages.clear();
            self.missing.clear();
            self.rows.clear();
        }
        let Some((key, position)) = PageKey::of(key) else {
            return self.get_unpaged(keyspaces, key);
        };
        let find = |page: &Option<Box<IndexedPage<Value>>>| {
            Ok(page.as_ref().and_then(|it| it.row(position)))
        };
        if let Some(page) = self.pages.get(&key) {
            return find(page);
        }
        let page = keyspaces
            .get(key.as_ref())?
            .map(IndexedPage::new)
            .transpose()?
            .map(Box::new);
        let row = find(&page);
        self.pages.insert(key, page);
        row
    }

    fn get_unpaged(&mut self, keyspaces: &Keyspaces, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        if self.missing == key {
            return Ok(None);
        }
        if let Some(value) = self.rows.remove(key) {
            return Ok(Some(value));
        }
        let Some(value) = keyspaces.get(key)? else {
            key.clone_into(&mut self.missing);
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
