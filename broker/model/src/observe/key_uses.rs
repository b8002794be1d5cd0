//! When clients last presented the keys that expire soon or have expired. Kept in memory only.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use parking_lot::RwLock;

use crate::auth::user::Key;
use crate::base::id::KeyId;
use crate::limit;
use crate::time::Timestamp;

/// Uses are recorded from this long before the expiry, in milliseconds.
const NOTICE_MS: u64 = 14 * 86_400_000;

/// A key counts as in use for this many milliseconds after a request, enough for a daily job.
const IN_USE_MS: u64 = 25 * 3_600_000;

/// A use within this many milliseconds of the recorded one takes no write lock.
const RESOLUTION_MS: u64 = 1_000;

/// Keys, each with the time of its last use.
pub type LastUses = Vec<(KeyId, Timestamp)>;

/// The uses that a node has seen, or heard of from others. At most one for each key of the catalog.
#[derive(Debug, Default)]
pub struct KeyUses(RwLock<BTreeMap<KeyId, Timestamp>>);

/// Whether a key expires within 14 days, or has expired.
#[must_use]
pub fn is_expiring(key: &Key, now: Timestamp) -> bool {
    key.has_expired(now.plus_ms(NOTICE_MS))
}

impl KeyUses {
    /// Notes that a client has presented a key, if the key is expiring.
    pub fn record(&self, key: &Key, now: Timestamp) {
        if is_expiring(key, now) && !self.is_recorded(key.id, now) {
            self.merge([(key.id, now)]);
        }
    }

    fn is_recorded(&self, key: KeyId, now: Timestamp) -> bool {
        let uses = self.0.read();
        uses.get(&key)
            .is_some_and(|used_at| now < used_at.plus_ms(RESOLUTION_MS))
    }

    /// Adds uses, and keeps the later one of each key.
    pub fn merge(&self, others: impl IntoIterator<Item = (KeyId, Timestamp)>) {
        let mut uses = self.0.write();
        for (key, used_at) in others {
            let last = uses.entry(key).or_insert(used_at);
            *last = used_at.max(*last);
        }
    }

    /// Forgets the keys that were deleted or are no longer in use.
    pub fn prune(&self, now: Timestamp, exists: impl Fn(KeyId) -> bool) {
        let mut uses = self.0.write();
        uses.retain(|key, used_at| now < used_at.plus_ms(IN_USE_MS) && exists(*key));
    }

    /// All uses, in the order of their keys.
    #[must_use]
    pub fn all(&self) -> LastUses {
        let uses = self.0.read();
        uses.iter().map(|(key, used_at)| (*key, *used_at)).collect()
    }

    /// The latest [`limit::REPORT_COUNTS_MAX`] uses, for another node.
    #[must_use]
    pub fn latest(&self) -> LastUses {
        let mut uses = self.all();
        uses.sort_unstable_by_key(|(_, used_at)| Reverse(*used_at));
        uses.truncate(limit::REPORT_COUNTS_MAX);
        uses
    }
}
