//! Scans rows in steps, to bound each read.

use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::SharedMap;
use millrace_model::{Fault, Tables};
use serde::de::DeserializeOwned;

use super::keys;

/// The rows per read.
const STEP: usize = 1_024;

/// The rows per read, if each may have [`millrace_model::limit::COMPONENT_CHUNK_BYTES`].
const LARGE_STEP: usize = 16;

/// Calls `each` with every row of `from <= key < until`, in order.
pub(crate) fn each_row(
    tables: &dyn Tables,
    from: &[u8],
    until: &[u8],
    each: impl FnMut(&[u8], &[u8]) -> Result<(), Fault>,
) -> Result<(), Fault> {
    scan_in_steps(tables, from, until, STEP, each)
}

/// Calls `each` with every row whose key begins with `tag`, in order.
pub(crate) fn each_tagged(
    tables: &dyn Tables,
    tag: u8,
    each: impl FnMut(&[u8], &[u8]) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let (from, until) = keys::tag_range(tag);
    each_row(tables, &from, &until, each)
}

/// Decodes the JSON rows with `tag` into a map. `what` names a row in errors.
pub(crate) fn json_rows<K: Ord + Clone, V: DeserializeOwned>(
    tables: &dyn Tables,
    tag: u8,
    what: &str,
    key_of: impl Fn(&V) -> K,
) -> Result<SharedMap<K, Arc<V>>, Fault> {
    let mut map = SharedMap::new();
    each_tagged(tables, tag, |_, value| {
        let value = row::decode_json(what, value)?;
        map.insert(key_of(&value), Arc::new(value));
        Ok(())
    })?;
    Ok(map)
}

/// Like [`each_row`], for large rows.
pub(crate) fn each_large_row(
    tables: &dyn Tables,
    from: &[u8],
    until: &[u8],
    each: impl FnMut(&[u8], &[u8]) -> Result<(), Fault>,
) -> Result<(), Fault> {
    scan_in_steps(tables, from, until, LARGE_STEP, each)
}

fn scan_in_steps(
    tables: &dyn Tables,
    from: &[u8],
    until: &[u8],
    step: usize,
    mut each: impl FnMut(&[u8], &[u8]) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut from = from.to_vec();
    loop {
        let rows = tables.scan(&from, until, step)?;
        rows.iter().try_for_each(|(key, value)| each(key, value))?;
        // A short read is the last. Another read would only walk over tombstones.
        if rows.len() < step {
            return Ok(());
        }
        from = after(&rows[step - 1].0);
    }
}

/// Returns the smallest key after `key`.
pub(crate) fn after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Builds the fault for a damaged or missing row.
pub(crate) fn damaged(what: &str) -> Fault {
    let action = format!("read the row of {what}");
    Fault::new(&action, "it is damaged or missing")
}
