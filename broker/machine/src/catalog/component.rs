//! The bytes of components. A large one comes in parts, so that others get their turn in the log.

use std::collections::BTreeMap;

use millrace_model::base::row;
use millrace_model::{Catalog, Fault, Outcome, PluginVersion, Refusal, Tables, limit};
use serde::{Deserialize, Serialize};

use super::{CatalogState, Changed, Changing};
use crate::storage::keys;
use crate::storage::scan::{damaged, each_large_row};

/// A component that has not come as a whole. No version has it yet.
#[derive(Serialize, Deserialize)]
struct Arriving {
    digest: String,
    /// Its first bytes, so many, are here …
    bytes: u64,
    /// … in so many rows.
    rows: u32,
}

impl Arriving {
    fn new(digest: &str) -> Self {
        Self {
            digest: digest.to_owned(),
            bytes: 0,
            rows: 0,
        }
    }

    /// Writes what is new of a part. `false` if bytes before it have not come.
    fn add(&mut self, tables: &mut dyn Tables, offset: u64, part: &[u8]) -> bool {
        let Some(known) = self.bytes.checked_sub(offset) else {
            return false;
        };
        let known = usize::try_from(known).unwrap_or(usize::MAX);
        let new = part.get(known..).unwrap_or_default();
        for chunk in new.chunks(limit::COMPONENT_CHUNK_BYTES) {
            tables.insert(&keys::component(&self.digest, self.rows), chunk.to_vec());
            self.rows += 1;
        }
        self.bytes += new.len() as u64;
        true
    }
}

/// Components of which parts are missing, in the order in which they got their last part.
fn arriving(tables: &dyn Tables) -> Result<Vec<Arriving>, Fault> {
    let row = tables.get(keys::ARRIVING)?;
    row.map_or(Ok(Vec::new()), |row| {
        row::decode_json("partly uploaded components", &row)
    })
}

/// Takes the one with this digest out of the others; a new one if none of it has come.
fn take(all: &mut Vec<Arriving>, digest: &str) -> Arriving {
    let known = all.iter().position(|one| one.digest == digest);
    known.map_or_else(|| Arriving::new(digest), |at| all.remove(at))
}

/// The range of the rows of a component.
fn rows(digest: &str) -> (Vec<u8>, Vec<u8>) {
    (
        keys::component(digest, 0),
        keys::component(digest, u32::MAX),
    )
}

impl CatalogState {
    /// The bytes of a component, by digest.
    pub(crate) fn component(
        &self,
        tables: &dyn Tables,
        digest: &str,
    ) -> Result<Option<Vec<u8>>, Fault> {
        let mut plugins = self.catalog.plugins.values();
        if !plugins.any(|plugin| plugin.digest == digest) {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        let (from, until) = rows(digest);
        each_large_row(tables, &from, &until, |_, chunk| {
            bytes.extend_from_slice(chunk);
            Ok(())
        })?;
        Ok(Some(bytes))
    }
}

impl Changing<'_> {
    /// Takes in a part of a component. A part that comes again changes nothing, and one that does
    /// not follow others is refused: those were dropped for newer components.
    pub(super) fn put_part(
        &mut self,
        digest: &str,
        offset: u64,
        part: &[u8],
    ) -> Result<Changed, Fault> {
        let taken = Ok(Ok(Outcome::Adopted(self.state.revision)));
        if self.has_component(digest) {
            return taken;
        }
        let mut all = arriving(self.tables)?;
        let mut component = take(&mut all, digest);
        if !component.add(self.tables, offset, part) {
            return Ok(Err(Refusal::StalePlan(self.state.revision)));
        }
        if all.len() == limit::COMPONENTS_ARRIVING_MAX {
            let dropped = all.remove(0);
            self.remove_component(&dropped.digest)?;
        }
        all.push(component);
        self.tables.put(keys::ARRIVING, row::encode_json(&all));
        taken
    }

    /// Takes in the last part of the component of a version, or all of it. `false` if bytes before
    /// it have not come.
    pub(super) fn complete(&mut self, version: &PluginVersion, rest: &[u8]) -> Result<bool, Fault> {
        if self.has_component(&version.digest) {
            return Ok(true);
        }
        let mut all = arriving(self.tables)?;
        let offset = version.bytes.saturating_sub(rest.len() as u64);
        let mut component = take(&mut all, &version.digest);
        let came_in_parts = component.bytes > 0;
        let is_whole = component.add(self.tables, offset, rest);
        if is_whole && came_in_parts {
            self.tables.put(keys::ARRIVING, row::encode_json(&all));
        }
        Ok(is_whole)
    }

    pub(super) fn has_component(&self, digest: &str) -> bool {
        let mut plugins = self.catalog.plugins.values();
        plugins.any(|plugin| plugin.digest == digest)
    }

    pub(super) fn remove_component(&mut self, digest: &str) -> Result<(), Fault> {
        let mut old = Vec::new();
        let (from, until) = rows(digest);
        each_large_row(self.tables, &from, &until, |key, _| {
            old.push(key.to_vec());
            Ok(())
        })?;
        old.iter().for_each(|key| self.tables.remove(key));
        Ok(())
    }
}

/// Each component is there, and nothing of any other.
pub(super) fn audit(
    catalog: &Catalog,
    tables: &dyn Tables,
    violations: &mut Vec<String>,
) -> Result<(), Fault> {
    let plugins = catalog.plugins.values();
    let mut wanted: BTreeMap<_, _> = plugins.map(|it| (it.digest.clone(), it.bytes)).collect();
    for component in arriving(tables)? {
        let (digest, bytes) = (component.digest, component.bytes);
        if wanted.insert(digest, bytes).is_some() {
            violations.push("the component of a plugin version is incomplete".to_owned());
        }
    }
    let mut found = BTreeMap::new();
    let (from, until) = keys::all(keys::COMPONENT);
    each_large_row(tables, &from, &until, |key, chunk| {
        if key != keys::ARRIVING {
            let digest = keys::component_digest(key).ok_or_else(|| damaged("a component"))?;
            *found.entry(digest.to_owned()).or_insert(0) += chunk.len() as u64;
        }
        Ok(())
    })?;
    if found != wanted {
        violations.push("a component has other bytes, or belongs to no version".to_owned());
    }
    Ok(())
}
