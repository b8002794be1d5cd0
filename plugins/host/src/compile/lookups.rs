//! [`LoadedLookups`]: the lookups in memory, of which all instances share one copy.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_model::config::lookup::{LookupTable, LookupVersion, Pins, sealing_key_of};
use millrace_model::router::PlanError;
use millrace_model::{Account, Catalog, limit};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::compile::compiler::digest;
use crate::compile::components::Components;
use crate::runtime::guest::PinnedLookup;

/// How long an unpinned version stays after its last use. A change checks it once for each member,
/// and then pins it.
const UNPINNED_IDLE_MAX: Duration = Duration::from_secs(30);

/// Holds the pinned versions, and the unpinned ones that backtests and checks are using.
pub(crate) struct LoadedLookups {
    source: Arc<dyn Components>,
    /// By digest.
    slots: Mutex<HashMap<String, Slot>>,
}

/// Concurrent users wait for one load.
type TableCell = Arc<OnceCell<Arc<LookupTable>>>;

struct Slot {
    table: TableCell,
    account: Account,
    bytes: u64,
    is_pinned: bool,
    /// Whether its last load has failed.
    has_failed: bool,
    used_at: Instant,
}

impl Slot {
    /// Whether it can be dropped: it is not pinned, not being loaded, and no instance holds it.
    fn is_unused(&self) -> bool {
        let is_held = |table| Arc::strong_count(table) > 1;
        !self.is_pinned
            && Arc::strong_count(&self.table) == 1
            && !self.table.get().is_some_and(is_held)
    }
}

impl LoadedLookups {
    pub(crate) fn new(source: Arc<dyn Components>) -> Self {
        Self {
            source,
            slots: Mutex::default(),
        }
    }

    /// Returns the lookups of one stage in `account`, and loads those that are not in memory.
    ///
    /// # Errors
    /// [`PlanError::Unavailable`] when one is missing or unreadable, and [`PlanError::Overloaded`]
    /// when other unpinned versions take the memory.
    pub(crate) async fn of_stage(
        &self,
        account: Account,
        pins: &Pins,
    ) -> Result<Vec<PinnedLookup>, PlanError> {
        let mut lookups = Vec::with_capacity(pins.len());
        for (name, version) in pins {
            let catalog = self.source.catalog();
            let key = (name.full(account), version.clone());
            let Some(lookup) = catalog.lookups.get(&key) else {
                let why = format!("lookup {name}@{version} is not in the catalog");
                return Err(PlanError::Unavailable(why));
            };

            lookups.push(PinnedLookup {
                name: name.clone(),
                is_secret: lookup.is_secret(),
                table: self.get(lookup, catalog.uses.has_lookup(&key)).await?,
            });
        }
        Ok(lookups)
    }

    /// Loads all pinned versions, and releases the others. Returns whether one is still missing.
    pub(crate) async fn prepare(&self, catalog: &Catalog) -> bool {
        let pinned = BTreeSet::from_iter(catalog.pinned_lookups().map(|lookup| &lookup.digest));
        for (digest, slot) in self.slots.lock().iter_mut() {
            slot.is_pinned = pinned.contains(digest);
        }

        let mut is_missing = false;
        for lookup in catalog.pinned_lookups() {
            is_missing |= self.get(lookup, true).await.is_err();
        }
        is_missing
    }

    /// Names the pinned versions for which readiness waits. It does not wait for one that cannot be
    /// loaded, since the request that repairs it needs a ready node.
    pub(crate) fn loading(&self, catalog: &Catalog) -> Vec<String> {
        let slots = self.slots.lock();
        let is_settled = |slot: &Slot| slot.table.initialized() || slot.has_failed;
        catalog
            .pinned_lookups()
            .filter(|lookup| !slots.get(&lookup.digest).is_some_and(is_settled))
            .map(|lookup| format!("the lookup {} is being loaded", lookup.label()))
            .collect()
    }

    /// Drops the unpinned versions that have not been used for a while.
    pub(crate) fn expire(&self) {
        self.slots
            .lock()
            .retain(|_, slot| !slot.is_unused() || slot.used_at.elapsed() < UNPINNED_IDLE_MAX);
    }

    /// For the digest of a secret lookup, whether this node lacks its sealing key.
    pub(crate) fn lacks_sealing_key(&self, digest: &str) -> Option<bool> {
        sealing_key_of(digest).map(|_| !self.source.can_unseal(digest))
    }

    /// The bytes in memory.
    pub(crate) fn bytes(&self) -> u64 {
        let slots = self.slots.lock();
        let loaded = slots.values().filter(|slot| slot.table.initialized());
        loaded.map(|slot| slot.bytes).sum()
    }

    async fn get(
        &self,
        lookup: &LookupVersion,
        is_pinned: bool,
    ) -> Result<Arc<LookupTable>, PlanError> {
        let cell = self.reserve(lookup, is_pinned)?;
        let why = match cell.get_or_try_init(|| self.load(lookup)).await {
            Ok(table) => return Ok(Arc::clone(table)),
            Err(why) => why,
        };

        if let Some(slot) = self.slots.lock().get_mut(&lookup.digest)
            && !std::mem::replace(&mut slot.has_failed, true)
        {
            tracing::warn!(lookup = %lookup.label(), %why, "cannot load a lookup");
        }
        let (_, name) = Account::split(lookup.name.as_str());
        let version = &lookup.version;
        Err(PlanError::Unavailable(format!(
            "lookup {name}@{version}: {why}"
        )))
    }

    /// Finds or makes the slot of a version. The catalog limits the size of the pinned ones.
    fn reserve(&self, lookup: &LookupVersion, is_pinned: bool) -> Result<TableCell, PlanError> {
        let mut slots = self.slots.lock();
        if let Some(slot) = slots.get_mut(&lookup.digest) {
            slot.is_pinned |= is_pinned;
            slot.used_at = Instant::now();
            return Ok(Arc::clone(&slot.table));
        }

        let account = lookup.name.account().unwrap_or_default();
        if !is_pinned && !fits_unpinned(&slots, account, lookup.bytes) {
            slots.retain(|_, slot| !slot.is_unused());
            if !fits_unpinned(&slots, account, lookup.bytes) {
                return Err(PlanError::Overloaded);
            }
        }

        let table = TableCell::default();
        let slot = Slot {
            table: Arc::clone(&table),
            account,
            bytes: lookup.bytes,
            is_pinned,
            has_failed: false,
            used_at: Instant::now(),
        };
        slots.insert(lookup.digest.clone(), slot);
        Ok(table)
    }

    async fn load(&self, lookup: &LookupVersion) -> Result<Arc<LookupTable>, String> {
        let mut bytes = self.source.component(&lookup.digest).await?;

        // Unsealing verifies the bytes of a secret.
        if lookup.is_secret() {
            bytes = self.source.unseal(&lookup.digest, &bytes).ok_or(
                "it was sealed with a shared secret that this node does not have: restore that \
                 secret, or push the lookup again",
            )?;
        } else if digest(bytes.clone()).await.ok().as_ref() != Some(&lookup.digest) {
            return Err("its bytes do not match its digest".to_owned());
        }

        let opened = tokio::task::spawn_blocking(|| LookupTable::open(bytes)).await;
        let table = opened.ok().flatten().ok_or("its format is unknown")?;
        Ok(Arc::new(table))
    }
}

/// Whether `account` may load another unpinned version of this size.
fn fits_unpinned(slots: &HashMap<String, Slot>, account: Account, bytes: u64) -> bool {
    let mut account_bytes = bytes;
    let mut total_bytes = bytes;
    for slot in slots.values().filter(|slot| !slot.is_pinned) {
        total_bytes += slot.bytes;
        if slot.account == account {
            account_bytes += slot.bytes;
        }
    }
    account_bytes <= limit::ACCOUNT_UNPINNED_BYTES_MAX && total_bytes <= limit::UNPINNED_BYTES_MAX
}
