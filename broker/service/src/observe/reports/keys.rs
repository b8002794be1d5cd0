//! Collects the uses of expiring keys from all nodes, and turns them into the stats of users.

use std::collections::BTreeMap;

use millrace_model::auth::user::Key;
use millrace_model::observe::board::{StatsKey, StatsWriter};
use millrace_model::observe::key_uses::is_expiring;
use millrace_model::observe::metric::UserStats;
use millrace_model::{Catalog, Feature, Timestamp};

use crate::Observe;
use crate::auth::access::enabled;

/// A key in use that expires soon or has expired.
pub(in crate::observe) struct ExpiringKey<'c> {
    pub(in crate::observe) key: &'c Key,
    pub(in crate::observe) expires_at: Timestamp,
    pub(in crate::observe) used_at: Timestamp,
}

impl Observe<'_> {
    /// The expiring keys in use of the catalog's enabled users, in the order of their expiry.
    pub(in crate::observe) fn expiring_keys(self, catalog: &Catalog) -> Vec<ExpiringKey<'_>> {
        let mut keys = Vec::new();
        for (id, used_at) in self.state.reports.own_key_uses().all() {
            if let Some(key) = catalog.keys.get(&id)
                && let Some(expires_at) = key.config.expires_at
                && enabled(catalog, &key.user).is_some()
            {
                keys.push(ExpiringKey {
                    key,
                    expires_at,
                    used_at,
                });
            }
        }
        keys.sort_by_key(|key| key.expires_at);
        keys
    }

    /// Adopts what the other nodes know, so that a rolling restart forgets no use.
    async fn refresh_key_uses(self, catalog: &Catalog) {
        let now = self.context.clock().now();
        let uses = self.state.reports.own_key_uses();
        if catalog.has(Feature::Health) && catalog.keys.values().any(|key| is_expiring(key, now)) {
            let by_node = self.state.reports.key_uses().await;
            uses.merge(by_node.into_values().flatten().flatten());
        }

        // A key may have been created and used during the wait.
        let current = self.context.full_catalog();
        uses.prune(now, |key| current.keys.contains_key(&key));
    }
}

/// The history keeps the last sample of a user that leaves the registry, and its alarm would go on.
/// So it first has empty stats for this many milliseconds.
const EMPTY_MS: u64 = 60_000;

/// The users in the registry, each with the last time at which it had an expiring key.
pub(super) struct UsersWithKeys(BTreeMap<StatsKey, Timestamp>);

impl UsersWithKeys {
    /// Starts with the users that the history has from before a restart.
    pub(super) fn restore(observe: Observe<'_>) -> Self {
        let now = observe.context.clock().now();
        let catalog = observe.context.full_catalog();
        let users = catalog
            .users
            .keys()
            .map(|name| StatsKey::user(name.as_str()));
        let recorded = users.filter(|user| observe.state.watch.last(*user).is_some());
        Self(recorded.map(|user| (user, now)).collect())
    }

    pub(super) async fn collect(&mut self, observe: Observe<'_>, writer: &mut StatsWriter) {
        let catalog = observe.context.full_catalog();
        observe.refresh_key_uses(&catalog).await;
        // An earlier release could not read a history file that has users.
        if !catalog.has(Feature::Health) {
            return;
        }

        let now = observe.context.clock().now();
        let mut users = BTreeMap::new();
        for expiring in observe.expiring_keys(&catalog) {
            let key_ends = expiring.expires_at.0 / 1_000;
            let user = StatsKey::user(expiring.key.user.as_str());
            users.entry(user).or_insert(UserStats { key_ends });
            self.0.insert(user, now);
        }

        self.0.retain(|user, seen_at| {
            let stats = users.get(user).copied().unwrap_or_default();
            let stays = now < seen_at.plus_ms(EMPTY_MS);
            writer.write(*user, stays.then_some(&stats));
            stays
        });
    }
}
