//! Reads and writes the key-value pairs of a *space*, the numbered key range of one plugin state,
//! and their expiry index.

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::messaging::state::{Entry, Size, StateSelection, Value, Write};
use millrace_model::{Fault, Tables, Timestamp, limit};

use crate::storage::gaps::Gaps;
use crate::storage::keys;
use crate::storage::scan::{self, damaged, each_tagged};

/// The maximum expired values that one change removes, plus two for each key that it writes.
const EXPIRED_MAX: usize = 64;

/// The time for writes that belong to no event. No value has expired by then.
pub(crate) const EXPIRE_NOTHING: Timestamp = Timestamp(0);

/// The values per scan.
const SCAN_VALUES: usize = 64;

/// A list ends once its values reach this size.
const LIST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The key ranges that are known to be empty, which scans skip. They stay accurate because only
/// this file writes values and expiries.
#[derive(Debug, Default)]
pub(crate) struct StateGaps {
    values: Gaps,
    /// Apart from `values`, so that the scans of one plugin do not evict the expiry gap of another.
    expiries: Gaps,
}

fn decode(row: &[u8]) -> Result<Value, Fault> {
    row::decode("a value of a plugin", row)
}

/// Writes or removes keys of a space, and updates `size`.
pub(crate) fn write(
    tables: &mut dyn Tables,
    gaps: &mut StateGaps,
    size: &mut Size,
    writes: &[Write],
) -> Result<(), Fault> {
    for Write { key, value } in writes {
        remove(tables, size, key)?;
        let row_key = keys::value(size.state_id, key);
        let Some(value) = value else {
            gaps.values.note_removed(&row_key);
            continue;
        };
        size.keys += 1;
        size.bytes += (key.len() + value.bytes.len()) as u64;
        tables.put(&row_key, row::encode(value));
        gaps.values.note_written(&row_key);
        if let Some(at) = value.expires_at {
            let expiry = keys::value_expires(size.state_id, at, key);
            tables.put(&expiry, Vec::new());
            gaps.expiries.note_written(&expiry);
        }
    }
    Ok(())
}

/// Removes a key, if it exists.
fn remove(tables: &mut dyn Tables, size: &mut Size, key: &str) -> Result<(), Fault> {
    let row_key = keys::value(size.state_id, key);
    let Some(row) = tables.get(&row_key)? else {
        return Ok(());
    };
    let value = decode(&row)?;
    tables.remove(&row_key);
    if let Some(at) = value.expires_at {
        tables.remove(&keys::value_expires(size.state_id, at, key));
    }
    let bytes = (key.len() + value.bytes.len()) as u64;
    assert!(size.keys > 0 && size.bytes >= bytes, "sizes match the rows");
    size.keys -= 1;
    size.bytes -= bytes;
    Ok(())
}

/// Removes some of the values that have expired by `at`. The budget grows with the number of keys
/// that were `changed`.
pub(crate) fn expire(
    tables: &mut dyn Tables,
    gaps: &mut StateGaps,
    size: &mut Size,
    at: Timestamp,
    changed: usize,
) -> Result<(), Fault> {
    for key in expiring(tables, gaps, size.state_id, at, EXPIRED_MAX + 2 * changed)? {
        remove(tables, size, &key)?;
        gaps.values.note_removed(&keys::value(size.state_id, &key));
    }
    Ok(())
}

/// Returns the first keys of a space that expire by `at`, sorted by time and key.
pub(crate) fn expiring(
    tables: &dyn Tables,
    gaps: &StateGaps,
    space: u32,
    at: Timestamp,
    max: usize,
) -> Result<Vec<String>, Fault> {
    let from = keys::value_expires(space, Timestamp(0), "");
    let until = keys::value_expires(space, at.plus_ms(1), "");
    let rows = gaps.expiries.scan(tables, &from, &until, max)?;
    let keys = rows.iter().map(|(row, _)| keys::expiring_key(row));
    let keys: Option<_> = keys.map(|key| key.map(str::to_owned)).collect();
    keys.ok_or_else(|| damaged("a value that expires"))
}

/// Returns the keys of [`expiring`] with their values, and whether there may be more.
pub(crate) fn earliest(
    tables: &dyn Tables,
    gaps: &StateGaps,
    space: u32,
    at: Timestamp,
    limit: u32,
) -> Result<(Vec<Entry>, bool), Fault> {
    let max = limit.min(limit::PAGE_ITEMS_MAX) as usize;
    let mut entries = Vec::new();
    let mut bytes = 0;
    for key in expiring(tables, gaps, space, at, max)? {
        if bytes >= LIST_BYTES_MAX {
            return Ok((entries, true));
        }
        let row = tables.get(&keys::value(space, &key))?;
        let row = row.ok_or_else(|| damaged("a value that expires"))?;
        bytes += row.len();
        entries.push((key, decode(&row)?));
    }
    let is_cut = entries.len() == max;
    Ok((entries, is_cut))
}

/// Whether a key or prefix is short enough to be in a state. Plugins may look up text of any
/// length, but the tables reject long keys.
fn is_valid_length(key: &str) -> bool {
    key.len() <= limit::STATE_KEY_BYTES_MAX
}

/// Truncates `after` to the maximum key length, which does not change the keys that follow it.
fn truncate(after: &str) -> &str {
    &after[..after.ceil_char_boundary(limit::STATE_KEY_BYTES_MAX)]
}

/// Reads the selected keys of a space, with their values.
pub(crate) fn find(
    tables: &dyn Tables,
    gaps: &StateGaps,
    space: u32,
    selection: &StateSelection,
) -> Result<Vec<Entry>, Fault> {
    match selection {
        StateSelection::Keys(names) => {
            let mut entries = Vec::new();
            let names = names.iter().take(limit::STATE_GET_KEYS_MAX);
            for name in names.filter(|name| is_valid_length(name)) {
                if let Some(row) = tables.get(&keys::value(space, name))? {
                    entries.push((name.clone(), decode(&row)?));
                }
            }
            Ok(entries)
        }
        StateSelection::Prefix { prefix, .. } if !is_valid_length(prefix) => Ok(Vec::new()),
        StateSelection::Prefix {
            prefix,
            after,
            limit,
        } => {
            let after = after.as_deref().map(truncate);
            list(tables, gaps, space, prefix, after, *limit)
        }
    }
}

/// Reads the keys with a prefix, after the key `after`.
fn list(
    tables: &dyn Tables,
    gaps: &StateGaps,
    space: u32,
    prefix: &str,
    after: Option<&str>,
    limit: u32,
) -> Result<Vec<Entry>, Fault> {
    let max = limit.min(limit::PAGE_ITEMS_MAX) as usize;
    let key_after = |key: &str| scan::after(&keys::value(space, key));
    let after = after.filter(|after| *after >= prefix);
    let mut from = after.map_or_else(|| keys::value(space, prefix), key_after);
    // UTF-8 never has this byte, so the range includes all keys with the prefix.
    let until = [&keys::value(space, prefix)[..], &[u8::MAX]].concat();

    let mut entries = Vec::new();
    let mut bytes = 0;
    loop {
        let step = SCAN_VALUES.min(max - entries.len());
        let rows = gaps.values.scan(tables, &from, &until, step)?;
        for (key, row) in &rows {
            let key = keys::value_key(key).ok_or_else(|| damaged("a value of a plugin"))?;
            if bytes >= LIST_BYTES_MAX {
                return Ok(entries);
            }
            bytes += row.len();
            entries.push((key.to_owned(), decode(row)?));
        }

        match entries.last() {
            Some((last, _)) if rows.len() == step && entries.len() < max => from = key_after(last),
            _ => return Ok(entries),
        }
    }
}

/// Removes up to `budget` values of an abandoned space, and returns how many.
pub(crate) fn sweep(
    tables: &mut dyn Tables,
    gaps: &StateGaps,
    space: u32,
    budget: usize,
) -> Result<usize, Fault> {
    let from = keys::value(space, "");
    let until = keys::value(space + 1, "");
    let rows = gaps.values.scan(tables, &from, &until, budget)?;
    for (key, row) in &rows {
        let name = keys::value_key(key).ok_or_else(|| damaged("a value of a plugin"))?;
        if let Some(at) = decode(row)?.expires_at {
            tables.remove(&keys::value_expires(space, at, name));
        }
        tables.remove(key);
    }
    Ok(rows.len())
}

/// Measures each space from its rows, and counts its values that expire.
pub(crate) fn sizes(tables: &dyn Tables) -> Result<BTreeMap<u32, (Size, u64)>, Fault> {
    let mut sizes = BTreeMap::<u32, (Size, u64)>::new();
    each_tagged(tables, keys::VALUE, |key, row| {
        let row_key = keys::number(key).zip(keys::value_key(key));
        let (space, name) = row_key.ok_or_else(|| damaged("a value of a plugin"))?;
        let value = decode(row)?;
        let (size, expiring) = sizes.entry(space).or_default();
        size.state_id = space;
        size.keys += 1;
        size.bytes += (name.len() + value.bytes.len()) as u64;
        *expiring += u64::from(value.expires_at.is_some());
        Ok(())
    })?;
    Ok(sizes)
}

#[cfg(test)]
mod tests {
    use millrace_model::tables::KEY_BYTES_MAX;

    use super::*;
    use crate::MemoryTables;

    fn longest() -> String {
        "b".repeat(limit::STATE_KEY_BYTES_MAX)
    }

    /// Looks up `selection` in a state with the keys `a`, the longest one, and `c`.
    fn selected_keys(selection: &StateSelection) -> Vec<String> {
        let writes = ["a".to_owned(), longest(), "c".to_owned()].map(|key| {
            let value = Some(Value {
                bytes: "1".into(),
                expires_at: None,
            });
            Write { key, value }
        });
        let mut tables = MemoryTables::default();
        let mut size = Size::default();
        let mut gaps = StateGaps::default();
        write(&mut tables, &mut gaps, &mut size, &writes).expect("rows");
        let entries = find(&tables, &gaps, size.state_id, selection).expect("rows");
        entries.into_iter().map(|(key, _)| key).collect()
    }

    fn listed_keys(prefix: &str, after: Option<String>) -> Vec<String> {
        selected_keys(&StateSelection::Prefix {
            prefix: prefix.to_owned(),
            after,
            limit: 10,
        })
    }

    #[test]
    fn a_key_that_is_too_long_has_no_value() {
        let keys = vec!["b".repeat(KEY_BYTES_MAX), longest()];
        assert_eq!(selected_keys(&StateSelection::Keys(keys)), [longest()]);
    }

    #[test]
    fn no_key_begins_with_a_prefix_that_is_too_long() {
        assert_eq!(listed_keys(&"b".repeat(KEY_BYTES_MAX), None), [""; 0]);
        assert_eq!(listed_keys(&longest(), None), [longest()]);
    }

    #[test]
    fn a_list_can_start_after_a_text_of_any_length() {
        assert_eq!(listed_keys("", Some("b".repeat(KEY_BYTES_MAX))), ["c"]);
        // The limit of keys falls into the middle of a character.
        let after = format!("a{}", "ä".repeat(KEY_BYTES_MAX));
        assert_eq!(listed_keys("", Some(after)), [longest(), "c".to_owned()]);
    }
}
