//! Merges the rows in memory with the rows in fjall.

use std::cmp::Ordering;
use std::iter::Peekable;

use millrace_model::Fault;
use millrace_model::tables::Row;

use crate::tables::key::Key;
use crate::tables::overlay::Slot;

/// Merges two overlays. If both have a key, the newer one wins.
pub(crate) fn overlays<'a>(
    newer: impl Iterator<Item = (&'a Key, &'a Slot)>,
    older: impl Iterator<Item = (&'a Key, &'a Slot)>,
) -> impl Iterator<Item = (&'a Key, &'a Slot)> {
    let mut newer = newer.peekable();
    let mut older = older.peekable();
    std::iter::from_fn(move || {
        let order = match (newer.peek(), older.peek()) {
            (Some((new, _)), Some((old, _))) => new.cmp(old),
            (None, Some(_)) => Ordering::Greater,
            (_, None) => Ordering::Less,
        };
        match order {
            Ordering::Less => newer.next(),
            Ordering::Greater => older.next(),
            Ordering::Equal => {
                older.next();
                newer.next()
            }
        }
    })
}

/// Returns the first `limit` rows of the merged inputs. If both have a key, `overlay` wins.
pub(crate) fn rows<'a>(
    overlay: impl Iterator<Item = (&'a Key, &'a Slot)>,
    stored: impl Iterator<Item = Result<Row, Fault>>,
    limit: usize,
) -> Result<Vec<Row>, Fault> {
    let mut overlay = overlay.peekable();
    let mut merged_rows = Vec::new();
    for row in stored {
        // Checked before the limit, so that an error is not mistaken for the end.
        let (key, value) = row?;
        let key_words = Key::new(&key);
        let is_shadowed = take_until(&mut overlay, &key_words, limit, &mut merged_rows);
        if merged_rows.len() >= limit {
            return Ok(merged_rows);
        }
        if !is_shadowed {
            merged_rows.push((key, value));
            if merged_rows.len() >= limit {
                return Ok(merged_rows);
            }
        }
    }

    let rest = overlay.filter_map(|(key, slot)| to_row(key, slot));
    merged_rows.extend(rest.take(limit - merged_rows.len()));
    Ok(merged_rows)
}

/// Moves the rows of `overlay` up to `key` into `merged_rows`, until that has `limit` rows. Returns
/// whether `overlay` contained `key` itself.
fn take_until<'a>(
    overlay: &mut Peekable<impl Iterator<Item = (&'a Key, &'a Slot)>>,
    key: &Key,
    limit: usize,
    merged_rows: &mut Vec<Row>,
) -> bool {
    while merged_rows.len() < limit {
        let Some((next, slot)) = overlay.next_if(|(next, _)| *next <= key) else {
            return false;
        };
        merged_rows.extend(to_row(next, slot));
        if next == key {
            return true;
        }
    }
    false
}

/// Returns `None` for a removed row.
fn to_row(key: &Key, slot: &Slot) -> Option<Row> {
    Some((key.to_vec(), slot.value()?.clone()))
}
