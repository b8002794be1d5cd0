//! Stores the WebAssembly components of plugins, and in the same way the rows of lookups. A large
//! component is uploaded in parts, so that it does not block other commands in the log.

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::{Catalog, Fault, Outcome, Refusal, Tables, limit};
use serde::{Deserialize, Serialize};

use super::{CatalogEdit, CatalogState, ChangeResult};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_large_row};

/// A partly uploaded component. No version refers to it yet.
#[derive(Serialize, Deserialize)]
struct Upload {
    digest: String,
    /// The number of bytes received so far.
    bytes: u64,
    /// The number of rows that hold them.
    rows: u32,
}

impl Upload {
    /// Writes the bytes of `part` that are new. Returns `false` if earlier bytes are missing.
    fn add(&mut self, tables: &mut dyn Tables, offset: u64, part: &[u8]) -> bool {
        let Some(overlap) = self.bytes.checked_sub(offset) else {
            return false;
        };
        let overlap = usize::try_from(overlap).unwrap_or(usize::MAX);
        let new_bytes = part.get(overlap..).unwrap_or_default();
        for chunk in new_bytes.chunks(limit::COMPONENT_CHUNK_BYTES) {
            tables.insert(&keys::component(&self.digest, self.rows), chunk.to_vec());
            self.rows += 1;
        }
        self.bytes += new_bytes.len() as u64;
        true
    }
}

/// Loads the incomplete uploads, least recently extended first.
fn load_uploads(tables: &dyn Tables) -> Result<Vec<Upload>, Fault> {
    let row = tables.get(keys::UPLOADS)?;
    row.map_or(Ok(Vec::new()), |row| {
        row::decode_json("partly uploaded components", &row)
    })
}

/// Removes the upload with this digest from `uploads` and returns it, or starts a new one.
fn take_upload(uploads: &mut Vec<Upload>, digest: &str) -> Upload {
    match uploads.iter().position(|upload| upload.digest == digest) {
        Some(index) => uploads.remove(index),
        None => Upload {
            digest: digest.to_owned(),
            bytes: 0,
            rows: 0,
        },
    }
}

/// Calls `each` with the key and the bytes of every row of a component.
fn each_chunk(
    tables: &dyn Tables,
    digest: &str,
    mut each: impl FnMut(&[u8], &[u8]),
) -> Result<(), Fault> {
    let from = keys::component(digest, 0);
    let until = keys::component(digest, u32::MAX);
    each_large_row(tables, &from, &until, |key, chunk| {
        each(key, chunk);
        Ok(())
    })
}

/// The digest and the size of each version of a plugin or lookup.
fn stored_components(catalog: &Catalog) -> impl Iterator<Item = (&str, u64)> {
    let plugins = catalog.plugins.values();
    let lookups = catalog.lookups.values();
    plugins
        .map(|plugin| (plugin.digest.as_str(), plugin.bytes))
        .chain(lookups.map(|lookup| (lookup.digest.as_str(), lookup.bytes)))
}

fn is_stored(catalog: &Catalog, digest: &str) -> bool {
    stored_components(catalog).any(|(stored, _)| stored == digest)
}

impl CatalogState {
    /// Reads a component, if a version of a plugin or lookup has this digest.
    pub(crate) fn component(
        &self,
        tables: &dyn Tables,
        digest: &str,
    ) -> Result<Option<Vec<u8>>, Fault> {
        if !is_stored(&self.catalog, digest) {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        each_chunk(tables, digest, |_, chunk| bytes.extend_from_slice(chunk))?;
        Ok(Some(bytes))
    }
}

impl CatalogEdit<'_> {
    /// Stores a part of a component. A repeated part changes nothing. A part after a gap is
    /// refused: the earlier parts were evicted by newer uploads.
    pub(super) fn put_part(
        &mut self,
        digest: &str,
        offset: u64,
        part: &[u8],
    ) -> Result<ChangeResult, Fault> {
        let accepted = Ok(Ok(Outcome::Adopted(self.state.revision)));
        if is_stored(self.catalog, digest) {
            return accepted;
        }
        let mut uploads = load_uploads(self.tables)?;
        let mut upload = take_upload(&mut uploads, digest);
        if !upload.add(self.tables, offset, part) {
            return Ok(Err(Refusal::StalePlan(self.state.revision)));
        }
        if uploads.len() == limit::COMPONENTS_ARRIVING_MAX {
            let evicted = uploads.remove(0);
            self.remove_component(&evicted.digest)?;
        }
        uploads.push(upload);
        self.tables.put(keys::UPLOADS, row::encode_json(&uploads));
        accepted
    }

    /// Stores the last or only part of a component. Returns `false` if earlier bytes are missing.
    pub(super) fn complete_upload(
        &mut self,
        digest: &str,
        bytes: u64,
        last_part: &[u8],
    ) -> Result<bool, Fault> {
        if is_stored(self.catalog, digest) {
            return Ok(true);
        }
        let mut uploads = load_uploads(self.tables)?;
        let offset = bytes.saturating_sub(last_part.len() as u64);
        let mut upload = take_upload(&mut uploads, digest);
        let came_in_parts = upload.bytes > 0;
        let is_whole = upload.add(self.tables, offset, last_part);
        if is_whole && came_in_parts {
            self.tables.put(keys::UPLOADS, row::encode_json(&uploads));
        }
        Ok(is_whole)
    }

    /// Removes a component, unless another version has the same bytes.
    pub(super) fn remove_unused_component(&mut self, digest: &str) -> Result<(), Fault> {
        if is_stored(self.catalog, digest) {
            return Ok(());
        }
        self.remove_component(digest)
    }

    fn remove_component(&mut self, digest: &str) -> Result<(), Fault> {
        let mut row_keys = Vec::new();
        each_chunk(self.tables, digest, |key, _| row_keys.push(key.to_vec()))?;
        row_keys.iter().for_each(|key| self.tables.remove(key));
        Ok(())
    }
}

/// Checks that the component rows hold exactly the stored versions and the incomplete uploads.
pub(super) fn audit(
    catalog: &Catalog,
    tables: &dyn Tables,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let mut expected_sizes: BTreeMap<_, _> = stored_components(catalog)
        .map(|(digest, bytes)| (digest.to_owned(), bytes))
        .collect();
    for upload in load_uploads(tables)? {
        if expected_sizes.insert(upload.digest, upload.bytes).is_some() {
            violations.push("the component of a plugin version is incomplete".to_owned());
        }
    }
    let mut stored_sizes = BTreeMap::new();
    let (from, until) = keys::tag_range(keys::COMPONENT);
    each_large_row(tables, &from, &until, |key, chunk| {
        if key != keys::UPLOADS {
            let digest = keys::component_digest(key).ok_or_else(|| damaged("a component"))?;
            *stored_sizes.entry(digest.to_owned()).or_insert(0) += chunk.len() as u64;
        }
        Ok(())
    })?;
    if stored_sizes != expected_sizes {
        violations.push("a component has the wrong size, or no plugin version".to_owned());
    }
    Ok(())
}
