//! The ordered rows that a machine keeps its state in.

use crate::{Fault, PayloadRef};

pub use crate::base::row::Row;

/// The first bytes of sequence keys. The rest of such a key is big-endian numbers, of which the
/// last is the sequence. These rows are many and small, and adjacent ones are inserted and removed
/// together, so a store may pack them.
pub const SEQUENCES: [u8; 7] = *b"ehnopsv";

/// The length of a sequence key, in bytes.
pub const SEQUENCE_KEY_BYTES: usize = 13;

/// Longest key, and longest bound of a scan, in bytes: a store may write lengths in 16 bits. A
/// longer one is a bug, also in a read.
pub const KEY_BYTES_MAX: usize = u16::MAX as usize;

/// A group's ordered map of bytes, with reference counts for the payloads of log entries.
///
/// Only the thread that applies batches writes. Every value is absolute, so replaying a batch from
/// the stored position gives the same rows. A write is visible to the next read. The store decides
/// when it becomes durable, but persists each batch atomically with its position.
pub trait Tables {
    /// The value of `key`.
    ///
    /// # Errors
    /// A [`Fault`] when the row cannot be read.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault>;

    /// The first `limit` rows with `from <= key < until`, in order of their keys.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read.
    fn scan(&self, from: &[u8], until: &[u8], limit: usize) -> Result<Vec<Row>, Fault>;

    /// Writes a new row. The caller guarantees that the key does not exist, because a store may
    /// skip a row that is inserted and removed within one flush.
    fn insert(&mut self, key: &[u8], value: Vec<u8>);

    /// Writes a row, new or not.
    fn put(&mut self, key: &[u8], value: Vec<u8>);

    /// Removes a row, if it exists.
    fn remove(&mut self, key: &[u8]);

    /// Adds `count` live references to `payload`.
    fn retain(&mut self, payload: PayloadRef, count: u32);

    /// Drops `count` live references to `payload`.
    fn release(&mut self, payload: PayloadRef, count: u32);
}
