//! Keeps a rolled-back rule out until the file edits it, or `--overwrite` names it. A trial that
//! was only *interrupted*, to make way for something else, is planned as if it was never applied.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::Value;

use super::Planner;
use super::state::{BrokerState, Rollback};
use crate::client::{Client, jq_version};
use crate::config::fields::VERSION;
use crate::config::key::{Key, in_account};
use crate::config::project::changes::{self, history, history::Entry};
use crate::config::project::file::Project;
use crate::config::project::item::{Action, Exit, Item, StoredResource};
use crate::config::project::pins::{self, EXTERNAL};
use crate::config::project::record::{LastApplied, digest};
use crate::config::project::unit::{ChangeState, Membership, ROUTING_FIELDS};

/// Pairs of a rule's field and a setting that says how it is applied. An edit of that can fix it.
const QUALIFIERS: [(&str, &str); 3] = [
    (VERSION, "on_failure"),
    (VERSION, "run"),
    ("schema", "schema_mode"),
];

/// What the file does with a resource's rolled-back routing.
#[derive(Clone, Copy, PartialEq)]
enum Treatment {
    Repeated,
    Edited,
}

/// The members of rolled-back changes that a unit's new change would put in force again.
#[derive(Default)]
pub(super) struct Repeats {
    /// Those that come along with an edited member of their change.
    released: BTreeSet<Key>,
    /// The others, each with the number of its change, if that is known.
    held: BTreeMap<Key, Option<u64>>,
}

impl BrokerState {
    /// Finds the rollbacks of the project's last applied routing, and corrects its records.
    pub(super) async fn load_rollbacks(
        &mut self,
        client: &mut Client,
        project: &Project,
    ) -> Result<()> {
        let mut keys_by_account = BTreeMap::<Option<String>, BTreeSet<Key>>::new();
        for (key, stored) in &self.resources {
            let record = stored.record_of(&project.name);
            if record.is_some_and(|record| may_be_rolled_back(stored, record)) {
                let keys = keys_by_account.entry(key.account.clone()).or_default();
                keys.insert(key.clone());
            }
        }

        for (account, keys) in keys_by_account {
            let list = async |client: &mut Client| changes::list(client, Some(&project.name)).await;
            let mut listed = in_account(client, account.as_ref(), list).await?;
            let oldest = listed
                .iter()
                .rposition(|change| change["state"] == "rolled_back");
            listed.truncate(oldest.map_or(0, |index| index + 1));

            for (key, entries) in history::read(client, account.as_ref(), &listed, keys).await? {
                let body = project.resources.get(&key).map(|resource| &resource.body);
                let external = body.map(pins::external).unwrap_or_default();
                self.note_rollback(key, &entries, &external);
            }
        }
        Ok(())
    }

    /// `external` are the lookups whose pins the resource's fields and record have masked.
    fn note_rollback(&mut self, key: Key, entries: &[Entry], external: &BTreeSet<&str>) {
        let (Some(stored), Some(latest)) = (self.resources.get_mut(&key), entries.first()) else {
            return;
        };
        let Some(decisive) = decisive_entry(entries, &latest.new) else {
            return;
        };

        // Without a membership, the record only knows the version before the last one.
        let is_member = rolled_back_membership(stored).is_some();
        if !is_member && !is_undone(stored, entries, external) {
            return;
        }
        if !is_member && let Some(record) = &mut stored.record {
            record.previous = stored.fields.version().map(digest);
        }

        if decisive.is_interrupted {
            forget_apply(stored);
            return;
        }
        let rollback = Rollback {
            number: decisive.number,
            version: latest.new.clone(),
            is_table_change: decisive.is_table_change,
        };
        self.rollbacks.insert(key, rollback);
    }
}

/// Returns whether two versions differ at most in their pins, and in versions of jq that have the
/// same results.
fn is_same_logic(one: &Value, other: &Value) -> bool {
    pins::is_same_rule(&without_jq_versions(one), &without_jq_versions(other))
}

fn without_jq_versions(version: &Value) -> Value {
    let mut version = version.clone();
    for stage in pins::stages_mut(&mut version) {
        if jq_version::is_interchangeable(stage) {
            stage["version"] = Value::Null;
        }
    }
    version
}

fn rolled_back_membership(stored: &StoredResource) -> Option<&Membership> {
    let membership = stored.membership.as_ref();
    membership.filter(|member| member.state == ChangeState::RolledBack)
}

fn may_be_rolled_back(stored: &StoredResource, record: &LastApplied) -> bool {
    let state = stored.membership.as_ref().map(|member| member.state);
    let is_on_trial = stored.fields.trial.is_some() || state == Some(ChangeState::Running);
    let has_other_version =
        stored.fields.version().map(digest).as_ref() != record.fields.get(VERSION);
    state == Some(ChangeState::RolledBack) || (has_other_version && !is_on_trial)
}

/// Returns the rollback that has taken the rule of `applied` out. That of a later table does not
/// count if there is one of the rule itself.
fn decisive_entry<'e>(entries: &'e [Entry], applied: &Value) -> Option<&'e Entry> {
    let mut rollbacks = entries.iter().filter(|entry| {
        entry.state == ChangeState::RolledBack && pins::is_same_rule(&entry.new, applied)
    });
    let of_rule = rollbacks.clone().find(|entry| !entry.moves_only_pins);
    of_rule.or_else(|| rollbacks.next())
}

/// Returns whether the record is that of the latest entry, and a rollback has restored the version
/// in force. A rollback of a rule can keep newer pins.
fn is_undone(stored: &StoredResource, entries: &[Entry], external: &BTreeSet<&str>) -> bool {
    let masked = |version: &Value| {
        let mut version = version.clone();
        let mask = |name: &str, _: &str| external.contains(name).then(|| EXTERNAL.to_owned());
        pins::replace(&mut version, mask);
        version
    };
    let in_force = stored.fields.get(VERSION);
    let has_restored_it = |entry: &Entry| {
        let is_old_side = if entry.moves_only_pins {
            masked(&entry.old) == masked(in_force)
        } else {
            is_same_logic(&entry.old, in_force)
        };
        entry.state == ChangeState::RolledBack && is_old_side
    };

    let recorded = stored
        .record
        .as_ref()
        .and_then(|record| record.fields.get(VERSION));
    let latest = entries.first().map(|entry| digest(&masked(&entry.new)));
    recorded == latest.as_ref() && entries.iter().any(has_restored_it)
}

/// Makes the record and the membership say that the routing in force is what the project applied.
fn forget_apply(stored: &mut StoredResource) {
    let mut undone_fields = vec![VERSION.to_owned()];
    if let Some(member) = &mut stored.membership
        && member.state == ChangeState::RolledBack
    {
        member.state = ChangeState::Promoted;
        undone_fields.clone_from(&member.fields);
    }

    let Some(record) = &mut stored.record else {
        return;
    };
    let applied = record.fields.clone();
    record.adopt(&undone_fields, &stored.fields);
    if record.fields != applied {
        record.source = None;
        record.is_rebased = true;
    }
}

impl Planner<'_> {
    /// Sorts the rolled-back members among the items of a unit that needs a new change. Those of
    /// one change belong together, so an edit of one releases the others.
    pub(super) fn find_repeats(&self, items: &[&mut Item]) -> Repeats {
        let mut edited_changes = BTreeSet::new();
        let mut repeated = Vec::new();
        for item in items {
            let rollback = self.state.rollbacks.get(&item.key);
            let number = rollback.map(|rollback| rollback.number);
            let number = number.or(item.unpromoted_change());
            match self.treatment(item) {
                Some(Treatment::Edited) => edited_changes.extend(number),
                Some(Treatment::Repeated) => repeated.push((item.key.clone(), number)),
                None => {}
            }
        }

        let mut repeats = Repeats::default();
        for (key, number) in repeated {
            if number.is_some_and(|number| edited_changes.contains(&number)) {
                repeats.released.insert(key);
            } else {
                repeats.held.insert(key, number);
            }
        }
        repeats
    }

    /// Returns `None` if no routing of the item was rolled back.
    fn treatment(&self, item: &Item) -> Option<Treatment> {
        let stored = self.state.resources.get(&item.key)?;
        let record = self.record(stored)?;
        let undone_fields = undone_fields(stored, record)?;
        if self.overwrites(&item.key) {
            return Some(Treatment::Edited);
        }

        let is_repeated = if item.action == Action::Delete {
            item.merge.is_rolled_back()
        } else {
            let is_unedited = |field: &&str| {
                item.record.fields.get(*field) == record.fields.get(*field)
                    || (*field == VERSION && self.has_only_new_pins(item, stored, record))
            };
            // After a revert, the record has the routing in force.
            let is_pending = |field: &&str| {
                let in_force = stored.fields.values.get(*field).map(digest);
                item.is_dormant() || in_force.as_ref() != record.fields.get(*field)
            };
            let qualifiers = QUALIFIERS
                .iter()
                .filter(|(of, _)| undone_fields.contains(of));
            let mut rule_fields = undone_fields
                .iter()
                .chain(qualifiers.map(|(_, field)| field));
            rule_fields.all(is_unedited) && undone_fields.iter().any(is_pending)
        };
        Some(if is_repeated {
            Treatment::Repeated
        } else {
            Treatment::Edited
        })
    }

    /// Returns whether the file's version is the rolled-back rule with other tables, or another jq.
    fn has_only_new_pins(
        &self,
        item: &Item,
        stored: &StoredResource,
        record: &LastApplied,
    ) -> bool {
        let wanted = item.wanted.get(VERSION);
        if let Some(rollback) = self.state.rollbacks.get(&item.key) {
            // If only an upgrade of jq was rolled back, another version of it is an edit.
            let is_upgrade = is_same_logic(&rollback.version, stored.fields.get(VERSION));
            let is_same = if is_upgrade {
                pins::is_same_rule(wanted, &rollback.version)
            } else {
                is_same_logic(wanted, &rollback.version)
            };
            return !rollback.is_table_change && is_same;
        }

        // No kept change shows the rule, but its digest fits if it had the tables in force.
        let pins_in_force = BTreeMap::from_iter(pins::of_fields(&stored.fields));
        let mut version = wanted.clone();
        pins::replace(&mut version, |name, _| {
            pins_in_force.get(name).map(|pin| (*pin).to_owned())
        });
        record.fields.get(VERSION) == Some(&digest(&version))
    }
}

/// Returns the fields that a rollback has taken out of force; none for a removal.
fn undone_fields<'s>(stored: &'s StoredResource, record: &LastApplied) -> Option<Vec<&'s str>> {
    match rolled_back_membership(stored) {
        Some(member) if member.is_dormant() => Some(ROUTING_FIELDS.to_vec()),
        Some(member) => Some(member.fields.iter().map(String::as_str).collect()),
        None => {
            let in_force = stored.fields.version().map(digest)?;
            let is_back = may_be_rolled_back(stored, record) && record.previous == Some(in_force);
            is_back.then(|| vec![VERSION])
        }
    }
}

impl Repeats {
    /// Blocks an item that must stay out, or notes that it comes back.
    pub(super) fn mark(&self, item: &mut Item) {
        if self.released.contains(&item.key) {
            let note = "this was rolled back, and is applied again with the edit of its change";
            item.notes.push(note.to_owned());
        }

        if let Some(number) = self.held.get(&item.key) {
            let change = number.map(|number| format!(" in change {number}"));
            let detail = format!(
                "this was rolled back{}, and the other edits on its topics cannot be applied \
                 without it: fix or revert it, or retry with `millrace apply --overwrite {}`",
                change.unwrap_or_default(),
                item.key.id()
            );
            item.block(Exit::Unsafe, "rolled_back", detail);
        }
    }
}
