//! [`LookupTable`]: the rows of a lookup, in the form that is both stored and searched.
//!
//! | bytes | content |
//! |---|---|
//! | 1 | the format, 1 |
//! | 1 | 1 if the keys are sorted as numbers, and 0 if as bytes |
//! | 4 | the number of rows |
//! | 8 per row, and 4 | the offset of each key and each value, and of the end |
//! | the rest | each key followed by its value |
//!
//! Numbers are little-endian, and offsets count from the first byte.

use std::fmt;

use bytes::Bytes;

use super::order::KeyOrder;
use super::rows::{InvalidRows, SortedRows, offset};

const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 6;
const OFFSET_BYTES: usize = size_of::<u32>();

/// Sorted rows in one buffer. Equal rows give equal bytes, whatever their order in the upload.
#[derive(Clone)]
pub struct LookupTable {
    bytes: Bytes,
    pub(super) order: KeyOrder,
    row_count: usize,
}

impl LookupTable {
    /// Builds a table from at most [`crate::limit::LOOKUP_BYTES_MAX`] bytes of JSON lines. The
    /// values of a secret lookup are strings, and are stored without their quotes.
    ///
    /// # Errors
    /// [`InvalidRows`], which quotes nothing of the lines.
    pub fn from_lines(lines: &[u8], is_secret: bool) -> Result<Self, InvalidRows> {
        let rows = SortedRows::read(lines, is_secret)?;
        let row_count = rows.iter().len();
        let stored_count = u32::try_from(row_count).expect("the size of a lookup is limited");

        let mut index = vec![FORMAT, u8::from(rows.order == KeyOrder::Numbers)];
        index.extend(stored_count.to_le_bytes());

        // The index takes the place of these zeros once all offsets are known.
        let mut bytes = vec![0; index_bytes(row_count)];
        for (key, value) in rows.iter() {
            for part in [key, value] {
                index.extend(offset(&bytes).to_le_bytes());
                bytes.extend_from_slice(part);
            }
        }
        index.extend(offset(&bytes).to_le_bytes());
        bytes[..index.len()].copy_from_slice(&index);

        Ok(Self {
            bytes: bytes.into(),
            order: rows.order,
            row_count,
        })
    }

    /// Opens the result of [`Self::into_bytes`]. Returns `None` for any other bytes.
    #[must_use]
    pub fn open(bytes: Bytes) -> Option<Self> {
        let [format, order, count @ ..] = *bytes.first_chunk::<HEADER_BYTES>()?;
        let row_count = u32::from_le_bytes(count) as usize;
        let order = match (format, order) {
            (FORMAT, 0) => KeyOrder::Bytes,
            (FORMAT, 1) => KeyOrder::Numbers,
            _ => return None,
        };
        if bytes.len() < index_bytes(row_count) {
            return None;
        }

        // Checked once, so that no search can leave the buffer.
        let table = Self {
            bytes,
            order,
            row_count,
        };
        let last = 2 * row_count;
        let is_ascending = (0..=last).map(|index| table.offset(index)).is_sorted();
        (is_ascending && table.offset(last) == table.bytes.len()).then_some(table)
    }

    /// The bytes to store.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// The number of rows.
    #[must_use]
    pub fn row_count(&self) -> usize {
        self.row_count
    }

    /// The value of the row with exactly this key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        if !self.order.admits(key) {
            return None;
        }
        let row = self.last_row_where(|stored| self.order.compare(stored, key).is_le())?;
        (self.key(row) == key).then(|| self.value(row))
    }

    /// The value of the greatest key up to `key`. If all keys are decimal numbers, they are
    /// compared as such, and any other `key` finds nothing.
    #[must_use]
    pub fn floor(&self, key: &[u8]) -> Option<&[u8]> {
        if !self.order.admits(key) {
            return None;
        }
        let row = self.last_row_where(|stored| self.order.compare_values(stored, key).is_le())?;
        Some(self.value(row))
    }

    /// The rows of a table that is not secret, as [`Self::from_lines`] reads them.
    #[must_use]
    pub fn to_lines(&self) -> Vec<u8> {
        let mut lines = Vec::with_capacity(self.bytes.len());
        for row in 0..self.row_count {
            let key = String::from_utf8_lossy(self.key(row));
            lines.extend_from_slice(br#"{"key":"#);
            serde_json::to_writer(&mut lines, &key).expect("a vector takes any string");
            lines.extend_from_slice(br#","value":"#);
            lines.extend_from_slice(self.value(row));
            lines.extend_from_slice(b"}\n");
        }
        lines
    }

    /// Bisects the rows. `is_before` must hold for the first keys, and not for the rest.
    fn last_row_where(&self, is_before: impl Fn(&[u8]) -> bool) -> Option<usize> {
        let mut low = 0;
        let mut high = self.row_count;
        while low < high {
            let middle = low.midpoint(high);
            if is_before(self.key(middle)) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low.checked_sub(1)
    }

    pub(super) fn key(&self, row: usize) -> &[u8] {
        &self.bytes[self.offset(2 * row)..self.offset(2 * row + 1)]
    }

    pub(super) fn value(&self, row: usize) -> &[u8] {
        &self.bytes[self.offset(2 * row + 1)..self.offset(2 * row + 2)]
    }

    fn offset(&self, index: usize) -> usize {
        let encoded = self.bytes[HEADER_BYTES + index * OFFSET_BYTES..].first_chunk();
        u32::from_le_bytes(*encoded.expect("the index is complete")) as usize
    }
}

/// The size of the header and the offsets.
fn index_bytes(row_count: usize) -> usize {
    HEADER_BYTES + (2 * row_count + 1) * OFFSET_BYTES
}

/// Shows no row, since the values may be secret.
impl fmt::Debug for LookupTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LookupTable({} rows)", self.row_count)
    }
}
