//! Sparse, copy-on-write file contents. Zero pages are not stored and clones share their pages, so
//! a 96 MiB reserve file needs no memory.

use std::collections::BTreeMap;
use std::sync::Arc;

const PAGE_BYTES: usize = 4096;

type Page = [u8; PAGE_BYTES];

#[derive(Clone, Default)]
pub(crate) struct Pages {
    len: usize,
    /// Keyed by page number. A missing page reads as zeros.
    pages: BTreeMap<usize, Arc<Page>>,
}

/// Splits `len` bytes at offset `at` along page boundaries. Each item is the page number, the
/// offset in that page, and the range in the caller's buffer.
fn parts(at: usize, len: usize) -> impl Iterator<Item = (usize, usize, std::ops::Range<usize>)> {
    let mut from = 0;
    std::iter::from_fn(move || {
        let page_offset = (at + from) % PAGE_BYTES;
        let to = (from + PAGE_BYTES - page_offset).min(len);
        let part = ((at + from) / PAGE_BYTES, page_offset, from..to);
        let is_left = from < len;
        from = to;
        is_left.then_some(part)
    })
}

impl Pages {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Reads from offset `at`. Returns the number of bytes read.
    pub(crate) fn read(&self, buffer: &mut [u8], at: usize) -> usize {
        let len = buffer.len().min(self.len.saturating_sub(at));
        for (number, page_offset, part) in parts(at, len) {
            let into = &mut buffer[part];
            match self.pages.get(&number) {
                Some(page) => into.copy_from_slice(&page[page_offset..page_offset + into.len()]),
                None => into.fill(0),
            }
        }
        len
    }

    /// Writes `bytes` at offset `at`, extending the file if necessary.
    pub(crate) fn write(&mut self, bytes: &[u8], at: usize) {
        self.len = self.len.max(at + bytes.len());
        for (number, page_offset, part) in parts(at, bytes.len()) {
            let from = &bytes[part];
            if !self.pages.contains_key(&number) && from.iter().all(|byte| *byte == 0) {
                continue;
            }
            let page = self.pages.entry(number);
            let page = Arc::make_mut(page.or_insert_with(|| Arc::new([0; PAGE_BYTES])));
            page[page_offset..page_offset + from.len()].copy_from_slice(from);
        }
    }

    /// Truncates the file, or extends it with zeros.
    pub(crate) fn resize(&mut self, len: usize) {
        if len < self.len {
            self.pages.split_off(&len.div_ceil(PAGE_BYTES));
            if let Some(page) = self.pages.get_mut(&(len / PAGE_BYTES)) {
                Arc::make_mut(page)[len % PAGE_BYTES..].fill(0);
            }
        }
        self.len = len;
    }
}
