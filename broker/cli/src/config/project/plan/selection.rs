//! Compares filters by their text. An answer is true only where the text proves it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// The start of the paths at which an event has a single value. Data can have a list of them.
const ATTRIBUTES: &str = "attributes/match/";

/// The conditions of a filter. An event must meet one alternative at each path.
pub(super) struct Selection {
    /// The JSON text of the alternatives, by path.
    conditions: BTreeMap<String, BTreeSet<String>>,
}

impl Selection {
    /// Reads a subscription's `filter`, which is null if it takes all events.
    pub(super) fn new(filter: &Value) -> Self {
        let mut selection = Self {
            conditions: BTreeMap::new(),
        };
        let scope = filter["scope"].as_str().unwrap_or("attributes");
        selection.add(scope.to_owned(), filter);
        selection
    }

    fn add(&mut self, path: String, condition: &Value) {
        match condition {
            Value::Null => {}
            Value::Object(members) => {
                for (name, member) in members {
                    self.add(format!("{path}/{name}"), member);
                }
            }
            Value::Array(alternatives) => {
                let texts = alternatives.iter().map(Value::to_string);
                self.conditions.insert(path, texts.collect());
            }
            setting => {
                self.conditions.insert(path, [setting.to_string()].into());
            }
        }
    }

    /// Returns whether this filter takes every event that `other` takes.
    pub(super) fn covers(&self, other: &Self) -> bool {
        self.conditions.iter().all(|(path, alternatives)| {
            let others = other.conditions.get(path);
            others.is_some_and(|others| others.is_subset(alternatives))
        })
    }

    /// Returns whether no event passes both filters, because an attribute has disjoint values.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        self.conditions.iter().any(|(path, alternatives)| {
            let Some(others) = other.conditions.get(path) else {
                return false;
            };
            let mut both = alternatives.iter().chain(others);
            path.starts_with(ATTRIBUTES)
                && both.all(|json| json.starts_with('"'))
                && alternatives.is_disjoint(others)
        })
    }

    /// Returns the alternatives, each with its path, that the same condition of `other` lacks.
    pub(super) fn alternatives_beyond(&self, other: &Self) -> BTreeSet<String> {
        let mut beyond = BTreeSet::new();
        for (path, alternatives) in &self.conditions {
            if let Some(others) = other.conditions.get(path) {
                let further = alternatives.difference(others);
                beyond.extend(further.map(|json| format!("{path}={json}")));
            }
        }
        beyond
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_text_of_two_filters_proves_a_relation() {
        let types = |list: Value| json!({"match": {"type": list}});
        let in_data = |list: Value| json!({"scope": "data", "match": {"type": list}});
        let prefix = json!([{"prefix": "a"}]);
        for (first, second, covers, excludes) in [
            (json!(null), types(json!(["a"])), true, false),
            (types(json!(["a"])), json!(null), false, false),
            (types(json!(["a", "b"])), types(json!(["a"])), true, false),
            (types(json!(["a"])), types(json!(["b"])), false, true),
            (types(prefix), types(json!(["ab"])), false, false),
            (types(json!(["a"])), in_data(json!(["a"])), false, false),
            (in_data(json!(["a"])), in_data(json!(["b"])), false, false),
            (json!({"tags": ["a"]}), json!({"tags": ["b"]}), false, false),
        ] {
            let [left, right] = [&first, &second].map(Selection::new);
            assert_eq!(left.covers(&right), covers, "{first} {second}");
            assert_eq!(left.excludes(&right), excludes, "{first} {second}");
        }
    }
}
