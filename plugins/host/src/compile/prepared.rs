//! [`Prepared`]: keeps all plugin versions of the catalog compiled, and the bound ones in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use millrace_model::Account;
use millrace_model::catalog::Catalog;
use millrace_model::config::plugin::PluginVersion;
use parking_lot::Mutex;

use crate::compile::compiler::Compiler;
use crate::compile::jobs::CompileError;
use crate::compile::key::ComponentKey;
use crate::compile::lookups::LoadedLookups;

/// The compilation status of the catalog's versions.
#[derive(Default)]
pub(crate) struct Prepared {
    known: Mutex<Known>,
    /// Whether all bound versions were loaded at some point. From then on the node counts as ready.
    was_ready: AtomicBool,
}

/// Versions are listed by [`ComponentKey::private`], which names the component and its account.
#[derive(Default)]
struct Known {
    /// The names of all files that belong to the last complete catalog.
    stored: Option<BTreeSet<String>>,
    /// Stored versions that cannot be compiled here. Readiness does not wait for them.
    failed: BTreeSet<String>,
    /// Unbound versions that were compiled ahead, or found on disk. If the folder evicts such a
    /// version, it is compiled on demand: compiling ahead again would evict the next one.
    precompiled: BTreeSet<String>,
}

/// Stored versions by [`ComponentKey::private`].
type Versions<'t> = BTreeMap<String, &'t Arc<PluginVersion>>;

impl Prepared {
    /// See [`crate::Host::prepare`].
    pub(crate) async fn prepare(
        &self,
        compiler: &Arc<Compiler>,
        catalog: &Catalog,
        is_whole: bool,
    ) -> bool {
        let bound = bound(catalog);
        let keys = bound.values().map(|version| ComponentKey::of(version));
        compiler.bind(keys.flat_map(|key| key.names()).collect());
        if is_whole {
            self.forget_deleted(compiler, catalog).await;
        }
        let mut is_left = false;
        for version in bound.values() {
            is_left |= !self.bring(compiler, version, true).await;
        }
        let loose = catalog
            .plugins
            .values()
            .filter(|version| !bound.contains_key(&ComponentKey::of(version).private()));
        is_left | self.bring_one(compiler, loose).await
    }

    /// Bound versions and pinned lookups that are still being loaded. Once the list was empty, it
    /// stays empty.
    pub(crate) fn loading(
        &self,
        compiler: &Compiler,
        lookups: &LoadedLookups,
        catalog: &Catalog,
    ) -> Vec<String> {
        if self.was_ready.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let known = self.known.lock();
        let loading: Vec<String> = bound(catalog)
            .into_iter()
            .filter(|(name, _)| !known.failed.contains(name))
            .filter(|(_, version)| !compiler.has(&ComponentKey::of(version)))
            .map(|(_, version)| {
                format!(
                    "the plugin {}@{} is being loaded",
                    version.name, version.version
                )
            })
            .chain(lookups.loading(catalog))
            .collect();
        self.was_ready
            .fetch_or(loading.is_empty(), Ordering::Relaxed);
        loading
    }

    /// Whether a component has neither been compiled here nor failed to compile, for some account
    /// that has stored it.
    pub(crate) fn lacks(&self, compiler: &Compiler, catalog: &Catalog, digest: &str) -> bool {
        let stored = catalog.plugins.values();
        let stored = stored.filter(|version| version.digest == digest);
        let mut keys = Vec::from_iter(stored.map(|version| ComponentKey::of(version)));
        if keys.is_empty() {
            // This node has not applied the upload yet.
            keys.push(ComponentKey {
                digest: digest.to_owned(),
                account: Account::DEFAULT,
            });
        }

        let known = self.known.lock();
        keys.iter().any(|key| {
            let name = key.private();
            let is_done = known.failed.contains(&name) || known.precompiled.contains(&name);
            !is_done && !compiler.has(key) && !compiler.is_on_disk(key)
        })
    }

    /// Whether the code with this name belongs to a version in the catalog.
    pub(crate) fn is_stored(&self, name: &str) -> bool {
        let known = self.known.lock();
        known
            .stored
            .as_ref()
            .is_some_and(|stored| stored.contains(name))
    }

    /// Compiles the first of these versions that was never on disk. Returns whether there may be
    /// more.
    async fn bring_one(
        &self,
        compiler: &Arc<Compiler>,
        versions: impl Iterator<Item = &Arc<PluginVersion>>,
    ) -> bool {
        // All versions are checked first, because the compilation may evict some of them.
        let mut first = None;
        for version in versions {
            if self.is_missing(compiler, &ComponentKey::of(version)) {
                first = first.or(Some(version));
            }
        }
        let Some(version) = first else {
            return false;
        };
        if self.bring(compiler, version, false).await {
            let name = ComponentKey::of(version).private();
            self.known.lock().precompiled.insert(name);
        }
        true
    }

    /// Whether a version that is not bound is still to be compiled. Notes a version that is on
    /// disk.
    fn is_missing(&self, compiler: &Compiler, key: &ComponentKey) -> bool {
        let name = key.private();
        let mut known = self.known.lock();
        if known.failed.contains(&name) || known.precompiled.contains(&name) {
            return false;
        }
        let is_on_disk = compiler.is_on_disk(key);
        if is_on_disk {
            known.precompiled.insert(name);
        }
        !is_on_disk
    }

    /// Prepares one version. Returns whether nothing is left to do for it.
    async fn bring(
        &self,
        compiler: &Arc<Compiler>,
        version: &PluginVersion,
        is_bound: bool,
    ) -> bool {
        let key = ComponentKey::of(version);
        match compiler.prepare(&key, version.bytes, is_bound).await {
            Ok(()) => {
                self.known.lock().failed.remove(&key.private());
                true
            }
            Err(CompileError::Invalid(_)) => {
                self.known.lock().failed.insert(key.private());
                true
            }
            Err(CompileError::Overloaded | CompileError::Unavailable(_)) => false,
        }
    }

    async fn forget_deleted(&self, compiler: &Compiler, catalog: &Catalog) {
        let mut stored = BTreeSet::new();
        for version in catalog.plugins.values() {
            let key = ComponentKey::of(version);
            stored.extend(key.names());
            stored.insert(key.functions());
        }

        let before = {
            let mut known = self.known.lock();
            known.failed.retain(|name| stored.contains(name));
            known.precompiled.retain(|name| stored.contains(name));
            known.stored.replace(stored.clone())
        };
        match before {
            None => compiler.retain(stored).await,
            // An upload that is about to be stored is in neither set, so its file stays.
            Some(before) => before
                .difference(&stored)
                .for_each(|name| compiler.forget(name)),
        }
    }
}

/// The versions that subscriptions and topics use.
fn bound(catalog: &Catalog) -> Versions<'_> {
    let bound = catalog.topics.values().flat_map(|route| {
        let subscriptions = route.subscriptions.values();
        let plugins = subscriptions.flat_map(|one| one.plugins_in_use());
        plugins.chain(route.topic.plugins_in_use())
    });
    bound
        .filter_map(|binding| catalog.plugin(&binding.name, &binding.version))
        .map(|version| (ComponentKey::of(version).private(), version))
        .collect()
}
