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

    /// Returns the admissions and subscriptions that the events of a test can reach.
    fn reached_by(&self, case: &Case) -> BTreeSet<&Key> {
        let published = case.events.iter().filter(|input| input.kind == TOPICS);
        let mut pending =
            Vec::from_iter(published.map(|input| Key::parse(None, TOPICS, &input.target)));
        let mut reached =
            BTreeSet::from_iter(self.resources.keys().filter(|key| pending.contains(key)));

        while let Some(topic) = pending.pop() {
            let prefix = format!("{}/", topic.name);
            for (key, resource) in &self.resources {
                let is_reader = key.kind == SUBSCRIPTIONS
                    && key.account == topic.account
                    && key.name.starts_with(&prefix);
                if is_reader && reached.insert(key) {
                    let targets = stand_ins::references(key, &resource.body).into_iter();
                    let topics = targets.filter(|(kind, _)| *kind == TOPICS);
                    pending.extend(
                        topics.map(|(kind, name)| Key::parse(key.account.as_deref(), kind, name)),
                    );
                }
            }
        }
        reached
    }
}

/// Prefers what another test gives, because a name cannot be both a table and a secret.
fn stand_in(name: &str, tests: &[Case]) -> Definition {
    let given = tests.iter().find_map(|case| case.lookups.get(name));
    given.cloned().unwrap_or_else(Definition::stand_in)
}
