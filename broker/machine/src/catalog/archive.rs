//! Stores, loads and drops the subscriptions as they were before a write or a deletion.

use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{FormerSubscription, Subscription, Topic, WholeEntry};
use millrace_model::{Account, Catalog, Fault, Feature, Tables, limit};

use super::CatalogEdit;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};

/// Most entries that one write drops for their age, which bounds its work.
const EXPIRED_AT_ONCE_MAX: usize = 16;

pub(super) fn load(tables: &dyn Tables, catalog: &mut Catalog) -> Result<(), Fault> {
    each_tagged(tables, keys::FORMER, |key, value| {
        let number = keys::sequence(key).ok_or_else(|| damaged("a former subscription"))?;
        catalog.add_former(number, row::decode_json("a former subscription", value)?);
        Ok(())
    })
}

impl CatalogEdit<'_> {
    /// Archives a subscription as it was before this revision, and drops what is no longer kept.
    pub(super) fn archive_subscription(&mut self, topic: &Topic, before: &Subscription) {
        let mut former = FormerSubscription::new(topic.id, self.state.revision, before);
        if self.catalog.has(Feature::Repairs) {
            let topics = std::iter::once(&topic.name);
            former.whole = Some(WholeEntry {
                topic: topic.name.clone(),
                needed_until: self.catalog.retained_until(topics, self.at()),
                bytes: row::encode_json(&former.subscription).len(),
            });
        } else {
            former.strip();
        }

        self.state.last_archive_number += 1;
        let number = self.state.last_archive_number;
        self.tables
            .put(&keys::former(number), row::encode_json(&former));
        Arc::make_mut(self.catalog).add_former(number, former);

        self.drop_unneeded_formers();
        let account = topic.name.account().unwrap_or_default();
        self.shrink_archive(account, limit::FORMER_SUBSCRIPTIONS_BYTES_MAX);
    }

    /// Drops the oldest whole entries of an account, until the rest takes at most `bytes`.
    pub(super) fn shrink_archive(&mut self, account: Account, bytes: usize) {
        while self.catalog.archive_use.bytes(account) > bytes
            && let Some(oldest) = self.catalog.archive_use.oldest(account)
        {
            self.drop_former(oldest);
        }
    }

    /// Drops entries before the newest ones, unless events of their time can still be retained.
    fn drop_unneeded_formers(&mut self) {
        let newest = self.state.last_archive_number;
        let Some(boundary) = newest.checked_sub(limit::FORMER_SUBSCRIPTIONS_MAX) else {
            return;
        };

        // An entry without its configurations serves no redo, so it leaves in its turn.
        let at_boundary = self.catalog.archived_subscriptions.get(&boundary);
        if at_boundary.is_some_and(|former| former.whole.is_none()) {
            self.drop_former(boundary);
        }

        // Older entries that are still needed cost nothing here. Only the newest are passed over.
        let unneeded = self.catalog.archive_use.unneeded(self.at());
        let unneeded = unneeded.filter(|number| *number <= boundary);
        for number in Vec::from_iter(unneeded.take(EXPIRED_AT_ONCE_MAX)) {
            self.drop_former(number);
        }
    }

    fn drop_former(&mut self, number: u64) {
        Arc::make_mut(self.catalog).remove_former(number);
        self.tables.remove(&keys::former(number));
    }
}
