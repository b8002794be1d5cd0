//! Keeps the pins of external lookups out of a plan's comparison, and puts them into its requests.
//! Otherwise each `lookup push --deploy` would be drift, and the next edit of the file a conflict.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::state::BrokerState;
use crate::config::fields::{Fields, VERSION, trial_field};
use crate::config::key::Key;
use crate::config::project::file::Project;
use crate::config::project::item::{Action, Exit, Item, ON_TRIAL};
use crate::config::project::pins::{self, EXTERNAL, LOOKUPS};
use crate::config::project::record::{LastApplied, digest};

/// With more lookups in a resource, one that becomes or stops being external can be a conflict.
const REBASED_NAMES_MAX: usize = 8;

impl BrokerState {
    /// Masks the external pins of the file's resources, and keeps their stored fields.
    pub(super) fn mask_external_pins(&mut self, project: &Project) {
        for (key, resource) in &project.resources {
            let Some(stored) = self.resources.get_mut(key) else {
                continue;
            };
            let external = pins::external(&resource.body);
            if external.is_empty() && pins::of_fields(&stored.fields).is_empty() {
                continue;
            }

            let masked = pins::masked(&key.kind, stored.fields.clone(), &external);
            let unmasked = std::mem::replace(&mut stored.fields, masked);
            if let Some(record) = &mut stored.record {
                rebase(record, &key.kind, &unmasked, &stored.fields);
            }
            self.unmasked.insert(key.clone(), unmasked);
        }
    }

    /// Blocks a write that would pin the version which a push on trial is about to replace.
    pub(super) fn await_running_lookup_pushes(&self, project: &Project, item: &mut Item) {
        let Some(resource) = project.resources.get(&item.key) else {
            return;
        };
        if item.action == Action::Keep || !item.blockers.is_empty() {
            return;
        }

        let account = item.key.account.as_deref();
        let number = pins::external(&resource.body).into_iter().find_map(|name| {
            self.running_lookup_pushes
                .get(&Key::new(account, LOOKUPS, name))
        });
        if let Some(number) = number {
            let detail =
                format!("change {number}, of a lookup, must first be promoted or rolled back");
            item.block(Exit::Running, ON_TRIAL, detail);
        }
    }

    /// Gives the external lookups in a request the resource's pins, or else their default version.
    pub(super) fn fill_pins(&self, key: &Key, body: &mut Value) {
        let stored = self.unmasked.get(key);
        let in_force = match stored {
            Some(fields) if self.live(key).is_some() => fields.body(&key.kind),
            _ => Value::Null,
        };
        self.fill_from(key, body, &in_force);

        if let Some(trial) = trial_field(&key.kind).and_then(|field| body.get_mut(field)) {
            let stored_trial = stored.and_then(|fields| fields.trial.as_ref());
            self.fill_from(key, trial, stored_trial.unwrap_or(&Value::Null));
        }
    }

    fn fill_from(&self, key: &Key, holder: &mut Value, stored: &Value) {
        // Two stages can pin different versions. The last one also serves further stages.
        let mut versions = BTreeMap::<&str, Vec<&str>>::new();
        for (name, version) in pins::of(stored).into_iter().rev() {
            versions.entry(name).or_default().push(version);
        }

        pins::replace(holder, |name, version| {
            if version != EXTERNAL {
                return None;
            }
            let chosen = match versions.get_mut(name) {
                Some(remaining) if remaining.len() > 1 => remaining.pop()?,
                Some(remaining) => remaining.first()?,
                None => self.lookup(key, name)?.default_version.as_str(),
            };
            Some(chosen.to_owned())
        });
    }
}

/// Updates a record that was made while other lookups were external. If it describes the stored
/// stages in those terms, it gets their digest in today's.
fn rebase(record: &mut LastApplied, kind: &str, unmasked: &Fields, masked: &Fields) {
    let field = if kind == "links" { "plugins" } else { VERSION };
    let today = digest(masked.get(field));
    let names = BTreeSet::from_iter(pins::of_fields(unmasked).into_iter().map(|(name, _)| name));
    if record.fields.get(field) == Some(&today) || names.len() > REBASED_NAMES_MAX {
        return;
    }

    for subset in 0..1_u32 << names.len() {
        let numbered = names.iter().enumerate();
        let chosen = numbered.filter(|(index, _)| subset & (1 << index) != 0);
        let external = chosen.map(|(_, name)| *name).collect();
        let earlier = digest(pins::masked(kind, unmasked.clone(), &external).get(field));

        for recorded in record
            .fields
            .get_mut(field)
            .into_iter()
            .chain(&mut record.previous)
        {
            if *recorded == earlier {
                recorded.clone_from(&today);
                record.is_rebased = true;
            }
        }
    }
}
