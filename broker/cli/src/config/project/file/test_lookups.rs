//! Chooses the lookups with which a test runs: its own, the file's tables, and stand-ins.

use std::collections::BTreeSet;

use serde_json::Map;

use super::lookups::{Definition, Definitions};
use super::{Case, Project, stand_ins};
use crate::config::key::Key;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::pins;
use crate::config::project::yaml::Invalid;

impl Project {
    /// Makes every pin name a lookup that the file can upload without a real secret.
    pub(in crate::config::project) fn use_test_lookups(&mut self, given: &Definitions) {
        for (name, definition) in given {
            self.lookups.insert(name.clone(), definition.clone());
        }

        for resource in self.resources.values_mut() {
            pins::replace(&mut resource.body, |name, _| {
                let definition = self.lookups.entry(name.to_owned());
                let definition = definition.or_insert_with(|| stand_in(name, &self.tests));
                if definition.table.is_none() {
                    *definition = definition
                        .with_dummies(Map::new())
                        .unwrap_or_else(|_| Definition::stand_in());
                }
                Some(definition.version.clone())
            });
        }
    }

    /// Fails if a test gives a lookup that no stage uses, or lacks one that its events can reach.
    pub(in crate::config::project) fn check_test_lookups(&self, case: &Case) -> Result<(), String> {
        self.check_case(case)
            .map_err(|mistake| mistake.describe(&self.file))
    }

    fn check_case(&self, case: &Case) -> Result<(), Invalid> {
        let used = self.used_lookups();
        if let Some((name, given)) = case
            .lookups
            .iter()
            .find(|(name, _)| !used.contains(name.as_str()))
        {
            return Err(given.at.error(format!("no stage uses the lookup {name:?}")));
        }

        for key in self.reached_by(case) {
            for (name, _) in pins::of(&self.resources[key].body) {
                if !self.lookups.contains_key(name) && !case.lookups.contains_key(name) {
                    return Err(case.at.error(format!(
                        "{key} uses the lookup {name}, which the file does not define: give this \
                         test `lookups: {{{name}: {{rows: {{KEY: VALUE}}}}}}`, or `secrets` in \
                         place of `rows`"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns the resources that the events of a test can reach.
    fn reached_by(&self, case: &Case) -> BTreeSet<&Key> {
        let inputs = case.events.iter();
        let targets = inputs.map(|input| Key::parse(None, input.kind, &input.target));
        self.reached_from(targets.collect(), case)
    }

    /// Returns the resources that events can reach from those in `pending`, in a test. A topic
    /// counts only if they are published to it, and so pass its admission.
    pub(in crate::config::project) fn reached_from(
        &self,
        mut pending: Vec<Key>,
        case: &Case,
    ) -> BTreeSet<&Key> {
        let mut reached = BTreeSet::new();
        while let Some(key) = pending.pop() {
            if key.kind == TOPICS {
                pending.extend(self.subscriptions_of(&key));
            }
            let Some((key, resource)) = self.resources.get_key_value(&key) else {
                continue;
            };
            if !reached.insert(key) {
                continue;
            }

            // The first reference of a subscription is its own topic.
            let is_subscription = key.kind == SUBSCRIPTIONS;
            let references = stand_ins::references(key, &resource.body).into_iter();
            for (kind, name) in references.skip(is_subscription.into()) {
                let target = Key::parse(key.account.as_deref(), kind, name);
                if is_subscription && kind == TOPICS {
                    pending.extend(self.subscriptions_of(&target));
                } else if is_subscription || case.runs_push(key, &resource.body) {
                    pending.push(target);
                }
            }
        }
        reached
    }

    fn subscriptions_of(&self, topic: &Key) -> Vec<Key> {
        let prefix = format!("{}/", topic.name);
        let subscriptions = self.resources.keys().filter(|key| {
            key.kind == SUBSCRIPTIONS
                && key.account == topic.account
                && key.name.starts_with(&prefix)
        });
        subscriptions.cloned().collect()
    }
}

/// Prefers what another test gives, because a name cannot be both a table and a secret.
fn stand_in(name: &str, tests: &[Case]) -> Definition {
    let given = tests.iter().find_map(|case| case.lookups.get(name));
    given.cloned().unwrap_or_else(Definition::stand_in)
}
