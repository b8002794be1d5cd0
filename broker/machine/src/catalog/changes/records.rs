//! Stores, loads and drops the records of changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::auth::audit::RedoCounts;
use millrace_model::base::row;
use millrace_model::catalog::{ChangeMember, Changes, RoutingChange};
use millrace_model::log::command::RedoNote;
use millrace_model::{Account, Catalog, Fault, Feature, Tables, limit};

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
            let is_too_old = newer_count >= limit::CHANGES_KEPT_MAX
                && (newer_count >= limit::CHANGES_NEEDED_MAX || !self.may_be_redone(old));
            let is_over_limit = is_too_old || bytes > limit::CHANGES_KEPT_BYTES_MAX;
            // The newest one gives the next number, and the caller still reads the stored one.
            if is_over_limit && newer_count > 0 && old.number != stored_number {
                self.drop_change(old);
            }
        }
    }

    /// Whether events from before the end of a change can still be retained.
    fn may_be_redone(&self, change: &RoutingChange) -> bool {
        let topics = change.members.values().map(|member| &member.name.topic);
        self.catalog.has(Feature::Repairs)
            && self.catalog.retained_until(topics, change.latest.at) > self.at()
    }

    /// Adds what a step of a redo has done to its change and to the audit log.
    pub(in crate::catalog) fn note_redo(&mut self, note: RedoNote) -> Result<(), Fault> {
        let changes = &self.catalog.changes;
        let change = note
            .change
            .and_then(|number| changes.get(note.account, number));
        if let Some(change) = change {
            let mut change = RoutingChange::clone(change);
            let totals = change.redone.get_or_insert_default();
            totals.add(self.at(), &note.actor, &note.queues);
            self.store_change(change);
            self.state.unrevised_changes += 1;
        }

        if let Some(resource) = note.audited {
            let counts = RedoCounts {
                change: note.change,
                queues: note.queues,
            };
            let action = if note.is_resend {
                "queue:resend"
            } else {
                "subscription:redrive"
            };
            self.append_audit_record_with(note.actor, action.to_owned(), resource, |record| {
                record.redo = Some(counts);
            })?;
        }
        Ok(())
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
