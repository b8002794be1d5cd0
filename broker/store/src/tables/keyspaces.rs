//! A group's two keyspaces in fjall, and reading rows from them.
//!
//! Rows of the kinds in [`SEQUENCES`] have consecutive keys, and are packed into *pages*, which
//! sort after all other rows. The first byte of a key is the row's kind.

use std::ops::Range;

use millrace_model::Fault;
use millrace_model::tables::{Row, SEQUENCES};

use crate::kv::{Guard, Iter, Keyspace, Readable, Snapshot, Value};
use crate::tables::fjall_fault::fault;
use crate::tables::page::{self, PageRows};
use crate::tables::rows;

/// The keyspaces that store one group's tables.
#[derive(Clone)]
pub(crate) struct Keyspaces {
    /// Increases with each received snapshot, which gets new keyspaces.
    pub(crate) generation: u64,
    /// Rows, counts and positions.
    pub(crate) rows: Keyspace,
    /// The bytes of spilled payloads.
    pub(crate) payloads: Keyspace,
}

impl Keyspaces {
    /// Reads a page or an unpaged row.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Value>, Fault> {
        self.rows.get(key).map_err(fault("read a row"))
    }

    /// Returns the rows in `from..until`, in key order, with pages unpacked.
    pub(crate) fn range<'a>(
        &self,
        from: &'a [u8],
        until: &'a [u8],
    ) -> impl Iterator<Item = Result<Row, Fault>> + use<'a> {
        self.range_at(None, from, until)
    }

    /// As [`Keyspaces::range`], in `view` if there is one.
    pub(crate) fn range_at<'a>(
        &self,
        view: Option<&Snapshot>,
        from: &'a [u8],
        until: &'a [u8],
    ) -> impl Iterator<Item = Result<Row, Fault>> + use<'a> {
        let end = until.min(page::FIRST);
        let has_unpaged = from < end && !only_sequences(from, end);
        let unpaged = has_unpaged.then(|| self.stored(view, from..end));
        let pages = some_sequences(from, until)
            .then(|| self.stored(view, page::first(from)..page::end(until)));
        let is_in_range = move |row: &Result<Row, Fault>| match row {
            Ok((key, _)) => &key[..] >= from && &key[..] < until,
            Err(_) => true,
        };
        let paged = PageRows::new(pages.into_iter().flatten())
            .starting_at(from)
            .filter(is_in_range);
        merge_rows(unpaged.into_iter().flatten(), paged)
    }

    /// Returns fjall's rows in `keys`.
    fn stored<K: AsRef<[u8]>>(&self, view: Option<&Snapshot>, keys: Range<K>) -> Iter {
        match view {
            Some(view) => view.range(&self.rows, keys),
            None => self.rows.range(keys),
        }
    }

    /// Returns the rows of `view` that have no reserved key, in key order.
    pub(crate) fn rows_at(
        &self,
        view: &Snapshot,
    ) -> impl Iterator<Item = Result<Row, Fault>> + Send + use<> {
        let unpaged = view.range(&self.rows, rows::FIRST..page::FIRST);
        let pages = view.range(&self.rows, page::FIRST..);
        merge_rows(unpaged, PageRows::new(pages))
    }
}

/// Returns whether all keys in `from..until` belong to one kind of sequence.
fn only_sequences(from: &[u8], until: &[u8]) -> bool {
    let (Some(&kind), Some(&end_kind)) = (from.first(), until.first()) else {
        return false;
    };
    let ends_at_next_kind = until == [kind.wrapping_add(1)];
    (kind == end_kind || ends_at_next_kind) && SEQUENCES.contains(&kind)
}

/// Returns whether any key in `from..until` may belong to a sequence.
fn some_sequences(from: &[u8], until: &[u8]) -> bool {
    // An empty key has no kind, and `None` sorts before all kinds, as that key does.
    let kinds = from.first()..=until.first();
    SEQUENCES.iter().any(|kind| kinds.contains(&Some(kind)))
}

/// Merges unpaged and paged rows in key order. No key is in both.
fn merge_rows(
    unpaged: impl Iterator<Item = Guard>,
    paged: impl Iterator<Item = Result<Row, Fault>>,
) -> impl Iterator<Item = Result<Row, Fault>> {
    let unpaged = unpaged.map(|guard| {
        let (key, value) = guard.into_inner().map_err(fault("scan rows"))?;
        Ok((key.to_vec(), value.to_vec()))
    });
    let mut unpaged = unpaged.peekable();
    let mut paged = paged.peekable();
    std::iter::from_fn(move || match (unpaged.peek(), paged.peek()) {
        (Some(Ok((unpaged_key, _))), Some(Ok((paged_key, _)))) if unpaged_key > paged_key => {
            paged.next()
        }
        (None, Some(_)) => paged.next(),
        _ => unpaged.next(),
    })
}
