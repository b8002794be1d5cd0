//! Pages: adjacent rows of a sequence, stored as one fjall row.
//!
//! Whatever its size, a row costs fjall about a microsecond to write, another to remove, and more
//! at each compaction. The rows of a sequence ([`SEQUENCES`]) are small and numerous, and
//! neighbours are added and removed together. So up to [`ROWS`] of them share one fjall row.
//!
//! A page's key is the key of its first row, with the highest bit of the first byte set to
//! distinguish it from a row. Its value is a format byte, followed by each row in order: the
//! position in the page, the length (one byte, or 255 and four little-endian bytes), and the value.

use millrace_model::Fault;
use millrace_model::tables::{Row, SEQUENCE_KEY_BYTES, SEQUENCES};

use crate::kv::{Guard, Value};
use crate::tables::fjall_fault::fault;

/// The most rows in a page.
pub(crate) const ROWS: usize = 1 << POSITION_BITS;

const POSITION_BITS: u32 = 6;

/// Selects a row's position in its page from the last byte of its key.
const POSITION_MASK: u8 = (1 << POSITION_BITS) - 1;

/// The bit of a key's first byte that is set only for pages.
const PAGE_BIT: u8 = 0x80;

/// The first byte of a page's value.
const FORMAT: u8 = 1;

/// The lowest possible key of a page.
pub(crate) const FIRST: &[u8] = &[PAGE_BIT];

/// The length byte that announces a four-byte length.
const LONG: u8 = u8::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PageKey([u8; SEQUENCE_KEY_BYTES]);

impl PageKey {
    /// Returns the page of the row with this key, and the row's position in it. Returns `None` for
    /// an unpaged row.
    pub(crate) fn of(key: &[u8]) -> Option<(Self, u8)> {
        let mut page: [u8; SEQUENCE_KEY_BYTES] = key.try_into().ok()?;
        let [first, .., last] = &mut page;
        if !SEQUENCES.contains(first) {
            return None;
        }
        let position = *last & POSITION_MASK;
        *first |= PAGE_BIT;
        *last &= !POSITION_MASK;
        Some((Self(page), position))
    }

    /// Returns whether `key` is valid for a row: it has the length that [`SEQUENCES`] requires, and
    /// cannot be mistaken for a page.
    pub(crate) fn fits(key: &[u8]) -> bool {
        match key.first() {
            Some(first) if SEQUENCES.contains(first) => key.len() == SEQUENCE_KEY_BYTES,
            Some(first) => first & PAGE_BIT == 0,
            None => true,
        }
    }

    fn read(key: &[u8]) -> Option<Self> {
        key.try_into().ok().map(Self)
    }

    /// Returns the key of the row at `position`.
    fn row(self, position: u8) -> [u8; SEQUENCE_KEY_BYTES] {
        let mut key = self.0;
        let [first, .., last] = &mut key;
        *first &= !PAGE_BIT;
        *last |= position;
        key
    }
}

impl AsRef<[u8]> for PageKey {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Returns the key of the first page that may hold rows at or after `from`, which may have any
/// length.
pub(crate) fn first(from: &[u8]) -> Vec<u8> {
    let mut first = with_page_bit(from);
    first.truncate(SEQUENCE_KEY_BYTES);
    if let Some(last) = first.get_mut(SEQUENCE_KEY_BYTES - 1) {
        *last &= !POSITION_MASK;
    }
    first
}

/// Returns the exclusive end of the pages that may hold rows before `until`.
pub(crate) fn end(until: &[u8]) -> Vec<u8> {
    with_page_bit(until)
}

fn with_page_bit(key: &[u8]) -> Vec<u8> {
    let mut key = key.to_vec();
    if let Some(first) = key.first_mut() {
        *first |= PAGE_BIT;
    }
    key
}

struct PageRow<'a> {
    position: u8,
    value: &'a [u8],
}

/// Takes the next row off the front of `rest`.
fn take_row<'a>(rest: &mut &'a [u8]) -> Option<PageRow<'a>> {
    let (position, after) = rest.split_first()?;
    let (length_byte, after) = after.split_first()?;
    let (length, after) = match *length_byte {
        LONG => {
            let (length_bytes, after) = after.split_first_chunk()?;
            let length = u32::from_le_bytes(*length_bytes);
            (usize::try_from(length).ok()?, after)
        }
        length_byte => (usize::from(length_byte), after),
    };
    let (value, after) = after.split_at_checked(length)?;
    *rest = after;
    Some(PageRow {
        position: *position,
        value,
    })
}

/// Checks a page's format byte, and returns the encoded rows after it.
fn strip_format(page: &[u8]) -> Result<&[u8], Fault> {
    match page.split_first() {
        Some((&FORMAT, rows)) => Ok(rows),
        _ => Err(damaged()),
    }
}

fn damaged() -> Fault {
    let reason = "it is damaged, or newer than this broker";
    Fault::new("read a page of rows", reason)
}

fn push(page: &mut Vec<u8>, position: u8, value: &[u8]) {
    page.push(position);
    match u8::try_from(value.len()) {
        Ok(length_byte) if length_byte != LONG => page.push(length_byte),
        _ => {
            let length = u32::try_from(value.len()).expect("a row is smaller than 4 GiB");
            page.push(LONG);
            page.extend_from_slice(&length.to_le_bytes());
        }
    }
    page.extend_from_slice(value);
}

/// A page with an index, for reading single rows without a scan.
pub(crate) struct IndexedPage<P> {
    page: P,
    /// The offset of the row at each position, or 0 if there is none.
    offsets: [u32; ROWS],
}

impl<P: AsRef<[u8]>> IndexedPage<P> {
    pub(crate) fn new(page: P) -> Result<Self, Fault> {
        let mut rest = strip_format(page.as_ref())?;
        let mut offsets = [0; ROWS];
        while !rest.is_empty() {
            let offset = (page.as_ref().len() - rest.len()) as u32;
            let row = take_row(&mut rest).ok_or_else(damaged)?;
            let slot = offsets.get_mut(usize::from(row.position));
            *slot.ok_or_else(damaged)? = offset;
        }
        Ok(Self { page, offsets })
    }

    pub(crate) fn row(&self, position: u8) -> Option<Vec<u8>> {
        let offset = self.offsets[usize::from(position)] as usize;
        if offset == 0 {
            return None;
        }
        Some(take_row(&mut &self.page.as_ref()[offset..])?.value.to_vec())
    }
}

/// Applies `changes` to a page. Each change is a position with its new value, or `None` for a
/// removal, and they must be sorted. Returns `None` if no row is left.
pub(crate) fn rewrite(
    page: Option<&[u8]>,
    changes: &[(u8, Option<&[u8]>)],
) -> Result<Option<Vec<u8>>, Fault> {
    let mut rest = page.map_or(Ok(&[][..]), strip_format)?;
    let mut changes = changes.iter().peekable();
    let mut new_page = vec![FORMAT];
    while !rest.is_empty() {
        let row = take_row(&mut rest).ok_or_else(damaged)?;
        while let Some((position, value)) =
            changes.next_if(|(position, _)| *position < row.position)
        {
            push_unless_removed(&mut new_page, *position, *value);
        }
        match changes.next_if(|(position, _)| *position == row.position) {
            Some((position, value)) => push_unless_removed(&mut new_page, *position, *value),
            None => push(&mut new_page, row.position, row.value),
        }
    }
    for (position, value) in changes {
        push_unless_removed(&mut new_page, *position, *value);
    }
    let has_rows = new_page != [FORMAT];
    Ok(has_rows.then_some(new_page))
}

fn push_unless_removed(page: &mut Vec<u8>, position: u8, value: Option<&[u8]>) {
    if let Some(value) = value {
        push(page, position, value);
    }
}

/// Packs rows that arrive in key order into pages. Holds the page being filled.
#[derive(Debug, Default)]
pub(crate) struct Packer(Option<(PageKey, Vec<u8>)>);

impl Packer {
    /// Adds the row at `position` of `page`. Returns the previous page if this row starts a new
    /// one.
    pub(crate) fn add(&mut self, page: PageKey, position: u8, value: &[u8]) -> Option<Row> {
        let previous_page = match &self.0 {
            Some((current_page, _)) if *current_page == page => None,
            _ => self.end(),
        };
        let (_, rows) = self.0.get_or_insert_with(|| (page, vec![FORMAT]));
        push(rows, position, value);
        previous_page
    }

    /// Returns the page being filled.
    pub(crate) fn end(&mut self) -> Option<Row> {
        let (page, rows) = self.0.take()?;
        Some((page.0.to_vec(), rows))
    }
}

/// Iterates over the rows of pages that arrive in key order.
pub(crate) struct PageRows<I> {
    pages: I,
    current: Option<PageCursor>,
    /// The page and position of the first row to return.
    first: Option<(PageKey, u8)>,
}

/// A page that is being read.
struct PageCursor {
    key: PageKey,
    value: Value,
    /// The offset of the next row in `value`.
    offset: usize,
}

impl PageCursor {
    fn open(page: Guard) -> Result<Self, Fault> {
        let (key, value) = page.into_inner().map_err(fault("read a page of rows"))?;
        let offset = value.len() - strip_format(&value)?.len();
        let key = PageKey::read(&key).ok_or_else(damaged)?;
        Ok(Self { key, value, offset })
    }
}

impl<I> PageRows<I> {
    pub(crate) fn new(pages: I) -> Self {
        Self {
            pages,
            current: None,
            first: None,
        }
    }

    /// Skips the rows before `key` in its page, without copying them.
    pub(crate) fn starting_at(self, key: &[u8]) -> Self {
        Self {
            first: PageKey::of(key),
            ..self
        }
    }

    fn next_in_page(&mut self) -> Option<Result<Row, Fault>> {
        let PageCursor { key, value, offset } = self.current.as_mut()?;
        let mut rest = value.get(*offset..).filter(|rest| !rest.is_empty())?;
        let mut row = take_row(&mut rest);
        // Skip the rows before the key that was given to `starting_at`.
        if let Some((page, position)) = self.first.take()
            && page == *key
        {
            while row.as_ref().is_some_and(|row| row.position < position) {
                if rest.is_empty() {
                    return None;
                }
                row = take_row(&mut rest);
            }
        }
        let Some(row) = row else {
            *offset = value.len();
            return Some(Err(damaged()));
        };
        *offset = value.len() - rest.len();
        Some(Ok((key.row(row.position).to_vec(), row.value.to_vec())))
    }
}

impl<I: Iterator<Item = Guard>> Iterator for PageRows<I> {
    type Item = Result<Row, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.next_in_page() {
                return Some(row);
            }
            self.current = None;
            match PageCursor::open(self.pages.next()?) {
                Ok(cursor) => self.current = Some(cursor),
                Err(fault) => return Some(Err(fault)),
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn key(kind: u8, sequence: u64) -> Vec<u8> {
        [&[kind, 0, 0, 0, 1][..], &sequence.to_be_bytes()].concat()
    }

    #[test]
    fn neighbours_share_a_page_and_other_rows_are_unpaged() {
        let (page, position) = PageKey::of(&key(b'e', 64)).unwrap();
        assert_eq!(position, 0);
        assert_eq!(PageKey::of(&key(b'e', 127)).unwrap(), (page, 63));
        assert_ne!(PageKey::of(&key(b'e', 128)).unwrap().0, page);
        assert_ne!(PageKey::of(&key(b'o', 64)).unwrap().0, page);
        assert_eq!(page.row(63).to_vec(), key(b'e', 127));
        assert_eq!(PageKey::of(&key(b'd', 64)), None);
        assert_eq!(PageKey::of(b"e"), None);
        assert!(PageKey::fits(&key(b'e', 64)) && PageKey::fits(b"d") && !PageKey::fits(b"e"));
        assert!(!PageKey::fits(page.as_ref()), "a page is no row");
    }

    #[test]
    fn pages_sort_like_their_rows_and_after_unpaged_rows() {
        let pages = [key(b'e', 1), key(b'e', 70), key(b'o', 1), key(b'p', 0)];
        let pages = pages.map(|row| PageKey::of(&row).unwrap().0.0);
        assert!(pages.is_sorted());
        assert!(&pages[0][..] > FIRST && FIRST > &b"z"[..]);
        let behind = [&key(b'e', 70)[..], &[0]].concat();
        assert_eq!(first(&behind), pages[1], "its page may hold more");
        assert_eq!(first(b"e"), [b'e' | PAGE_BIT]);
    }

    #[test]
    fn malformed_pages_are_refused() {
        for bad in [
            &b""[..],
            &[FORMAT + 1],
            &[FORMAT, 3],
            &[FORMAT, 3, 2, 0],
            &[FORMAT, 3, LONG, 1, 0],
        ] {
            assert!(IndexedPage::new(bad).is_err(), "{bad:02x?}");
            assert!(rewrite(Some(bad), &[(9, None)]).is_err(), "{bad:02x?}");
        }
    }

    proptest! {
        #[test]
        fn a_page_behaves_like_a_map(
            rounds in proptest::collection::vec(
                proptest::collection::btree_map(
                    0_u8..64, proptest::option::of(0_usize..600), 0..64),
                1..5),
        ) {
            let mut model: BTreeMap<u8, Vec<u8>> = BTreeMap::new();
            let mut page: Option<Vec<u8>> = None;
            for round in rounds {
                let values = round
                    .into_iter()
                    .map(|(position, length)| (position, length.map(|n| vec![position; n])));
                let values: Vec<_> = values.collect();
                let changes: Vec<_> =
                    values.iter().map(|(position, value)| (*position, value.as_deref())).collect();
                page = rewrite(page.as_deref(), &changes).unwrap();
                for (position, value) in values {
                    match value {
                        Some(value) => model.insert(position, value),
                        None => model.remove(&position),
                    };
                }
                prop_assert_eq!(page.is_none(), model.is_empty());
                for position in 0..64 {
                    let found =
                        page.as_ref().and_then(|it| IndexedPage::new(it).unwrap().row(position));
                    prop_assert_eq!(found.as_ref(), model.get(&position));
                }
            }
        }
    }
}
