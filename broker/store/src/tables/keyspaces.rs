//! Where a group's tables are kept, and reading there.

use millrace_model::Fault;
use millrace_model::tables::{Row, SEQUENCES};

use crate::kv::{Guard, Keyspace, Readable, Snapshot, Value};
use crate::tables::fjall_fault::fault;
use crate::tables::page::{self, Unpacked};
use crate::tables::rows;

/// Where a group's tables are kept.
#[derive(Clone)]
pub(crate) struct Home {
    /// Counts the keyspaces that the group has had: a snapshot that is installed brings new ones.
    pub(crate) generation: u64,
    /// Rows, counts and positions.
    pub(crate) rows: Keyspace,
    /// The bytes of payloads outside the log.
    pub(crate) payloads: Keyspace,
}

impl Home {
    /// Reads a page or an unpaged row.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Value>, Fault> {
        self.rows.get(key).map_err(fault("read a row"))
    }

    /// The rows from `from` to before `until`, in order of their keys.
    pub(crate) fn range<'a>(
        &self,
        from: &'a [u8],
        until: &'a [u8],
    ) -> impl Iterator<Item = Result<Row, Fault>> + use<'a> {
        let end = until.min(page::FIRST);
        let alone = from < end && !only_sequences(from, end);
        let alone = alone.then(|| self.rows.range(from.to_vec()..end.to_vec()));
        let pages = some_sequences(from, until).then(|| page::first(from)..page::end(until));
        let pages = pages.map(|pages| self.rows.range(pages));
        let within = move |row: &Result<Row, Fault>| match row {
            Ok((key, _)) => &key[..] >= from && &key[..] < until,
            Err(_) => true,
        };
        let pages = Unpacked::new(pages.into_iter().flatten())
            .starting_at(from)
            .filter(within);
        merged(alone.into_iter().flatten(), pages)
    }

    /// The rows of a view whose keys are not reserved, in order of their keys.
    pub(crate) fn rows_at(
        &self,
        view: &Snapshot,
    ) -> impl Iterator<Item = Result<Row, Fault>> + Send + use<> {
        let alone = view.range(&self.rows, rows::FIRST..page::FIRST);
        let pages = view.range(&self.rows, page::FIRST..);
        merged(alone, Unpacked::new(pages))
    }
}

/// Whether all keys from `from` to before `until` are of one sequence or one kind of them.
fn only_sequences(from: &[u8], until: &[u8]) -> bool {
    let (first, last) = (from.first().copied(), until.first().copied());
    let one_kind =
        first == last || (until.len() == 1 && first.map(|first| first.wrapping_add(1)) == last);
    one_kind && first.is_some_and(|first| SEQUENCES.contains(&first))
}

/// Whether any key from `from` to before `until` may be of a sequence.
fn some_sequences(from: &[u8], until: &[u8]) -> bool {
    let kinds = from.first()..=until.first();
    SEQUENCES.iter().any(|kind| kinds.contains(&Some(kind)))
}

/// Rows that stand alone and those of pages, in order. None is in both.
fn merged(
    alone: impl Iterator<Item = Guard>,
    paged: impl Iterator<Item = Result<Row, Fault>>,
) -> impl Iterator<Item = Result<Row, Fault>> {
    let alone = alone.map(|guard| {
        let (key, value) = guard.into_inner().map_err(fault("scan rows"))?;
        Ok((key.to_vec(), value.to_vec()))
    });
    let (mut alone, mut paged) = (alone.peekable(), paged.peekable());
    std::iter::from_fn(move || match (alone.peek(), paged.peek()) {
        (Some(Ok((one, _))), Some(Ok((other, _)))) if one > other => paged.next(),
        (None, Some(_)) => paged.next(),
        _ => alone.next(),
    })
}
