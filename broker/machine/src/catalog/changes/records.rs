//! Stores, loads and drops the records of changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::base::row;
use millrace_model::catalog::{ChangeMember, Changes, RoutingChange};
use millrace_model::{Account, Catalog, Fault, Tables, limit};

use crate::catalog::CatalogEdit;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_tagged};

pub(in crate::catalog) fn load(tables: &dyn Tables) -> Result<Changes, Fault> {
    let mut changes = Changes::default();
    each_tagged(tables, keys::CHANGE, |_, value| {
        let mut change: RoutingChange = row::decode_json("a change", value)?;

        let members = tables.get(&keys::change_members(change.opened.revision))?;
        let members = members.ok_or_else(|| damaged("the members of a change"))?;
        change.members = Arc::new(row::decode_json("the members of a change", &members)?);

        changes.insert(change);
        Ok(())
    })?;
    Ok(changes)
}

/// Reports resources that hold a side without an open change in the same state.
pub(in crate::catalog) fn audit(catalog: &Catalog, violations: &mut Vec<String>) {
    for (topic, route) in &catalog.topics {
        let subscriptions = route
            .subscriptions
            .values()
            .map(|stored| &stored.membership);
        let memberships = subscriptions.chain([&route.topic.membership]).flatten();

        for member in memberships.filter(|member| member.is_open()) {
            let change = catalog
                .changes
                .get(topic.account().unwrap_or_default(), member.change);
            if change.is_none_or(|change| !change.is_open || change.state != member.state) {
                violations.push(format!(
                    "topic {topic} contradicts change {}",
                    member.change
                ));
            }
        }
    }
}

impl CatalogEdit<'_> {
    /// Stores a new change, whose members have been written.
    pub(super) fn add_change(&mut self, mut change: RoutingChange, members: Vec<ChangeMember>) {
        let mut by_id = BTreeMap::new();
        for member in members {
            let stored = self.catalog.member(&member.name);
            by_id.insert(stored.expect("the member was written").id, member);
        }

        let encoded = row::encode_json(&by_id);
        change.bytes = encoded.len();
        change.members = Arc::new(by_id);
        self.tables
            .put(&keys::change_members(change.opened.revision), encoded);
        self.store_change(change);
    }

    /// Stores the new state of a change, and drops the account's oldest closed ones.
    pub(super) fn store_change(&mut self, change: RoutingChange) {
        let account = change.account;
        let stored_number = change.number;
        self.tables.put(
            &keys::change(change.opened.revision),
            row::encode_json(&change),
        );
        Arc::make_mut(self.catalog).changes.insert(change);

        let changes = self.catalog.changes.clone();
        let mut bytes = 0;
        for (newer_count, old) in changes.of(account).filter(|old| !old.is_open).enumerate() {
            bytes += old.bytes;
            let is_over_limit =
                newer_count >= limit::CHANGES_KEPT_MAX || bytes > limit::CHANGES_KEPT_BYTES_MAX;
            // The newest one gives the next number, and the caller still reads the stored one.
            if is_over_limit && newer_count > 0 && old.number != stored_number {
                self.drop_change(old);
            }
        }
    }

    /// Drops the changes of an account that is deleted.
    pub(in crate::catalog) fn drop_changes_of(&mut self, account: Account) {
        for change in self.catalog.changes.clone().of(account) {
            self.drop_change(change);
        }
    }

    fn drop_change(&mut self, change: &RoutingChange) {
        self.tables.remove(&keys::change(change.opened.revision));
        self.tables
            .remove(&keys::change_members(change.opened.revision));
        Arc::make_mut(self.catalog)
            .changes
            .remove(change.account, change.number);
    }
}
