//! Policies that every broker has.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::{Effect, PolicyConfig, Statement};

/// The name of each policy, and the actions that it allows on all resources.
const SHIPPED: &[(&str, &[&str])] = &[
    ("administrator", &["*"]),
    (
        "developer",
        &[
            "topic:*",
            "subscription:*",
            "queue:*",
            "plugin:*",
            "schedule:*",
            "link:*",
            "alarm:*",
            "notifier:*",
            "silence:*",
            "cluster:get",
        ],
    ),
    (
        "operator",
        &[
            "cluster:*",
            "*:list",
            "*:get",
            "*:peek",
            "*:redrive",
            "*:discard",
            "queue:purge",
            "alarm:*",
            "notifier:*",
            "silence:*",
        ],
    ),
    ("publisher", &["topic:publish", "queue:send"]),
    (
        "consumer",
        &[
            "queue:receive",
            "queue:ack",
            "queue:nack",
            "queue:reject",
            "queue:extend",
        ],
    ),
    ("viewer", &["*:list", "*:get"]),
];

/// The policies that every broker has, by name. They cannot be changed.
#[must_use]
pub fn shipped() -> &'static BTreeMap<&'static str, PolicyConfig> {
    static POLICIES: LazyLock<BTreeMap<&str, PolicyConfig>> = LazyLock::new(|| {
        let policies = SHIPPED.iter();
        policies
            .map(|(name, actions)| (*name, policy(actions)))
            .collect()
    });
    &POLICIES
}

fn policy(actions: &[&str]) -> PolicyConfig {
    let actions = actions.iter().map(|it| it.parse());
    let statement = Statement {
        effect: Effect::Allow,
        actions: actions
            .collect::<Result<_, _>>()
            .expect("a test reads them all"),
        from: Vec::new(),
        resources: vec!["*".parse().expect("a test reads them all")],
    };
    PolicyConfig {
        statements: vec![statement],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_can_be_read() {
        assert_eq!(shipped().len(), SHIPPED.len());
        assert!(shipped().values().all(|it| it.problems().is_empty()));
    }
}
