//! The built-in policies.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::{Effect, Kind, PolicyConfig, Statement};

/// The built-in policies, other than `administrator`, that allow all actions on a kind.
const fn managers(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Topic
        | Kind::Subscription
        | Kind::Queue
        | Kind::Plugin
        | Kind::Lookup
        | Kind::Schedule
        | Kind::Link => &["developer"],
        Kind::Alarm | Kind::Notifier | Kind::Silence => &["developer", "operator"],
        // `SHIPPED` gives operators the cluster.
        Kind::Cluster
        | Kind::User
        | Kind::Team
        | Kind::Policy
        | Kind::Collaborator
        | Kind::Account
        | Kind::Audit => &[],
    }
}

/// Stands for all actions on the kinds that a policy manages.
const MANAGED: &str = "managed";

/// The name of each policy, and the actions that it allows on all resources.
const SHIPPED: &[(&str, &[&str])] = &[
    ("administrator", &["*"]),
    ("developer", &[MANAGED, "cluster:get"]),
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
            MANAGED,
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

/// The built-in policies by name. They cannot be changed.
#[must_use]
pub fn shipped() -> &'static BTreeMap<&'static str, PolicyConfig> {
    static POLICIES: LazyLock<BTreeMap<&str, PolicyConfig>> = LazyLock::new(|| {
        let policies = SHIPPED.iter();
        policies
            .map(|(name, actions)| (*name, policy(name, actions)))
            .collect()
    });
    &POLICIES
}

fn policy(name: &str, actions: &[&str]) -> PolicyConfig {
    let managed_kinds = Kind::ALL
        .iter()
        .filter(|kind| managers(**kind).contains(&name));
    let actions = actions.iter().flat_map(|action| match *action {
        MANAGED => Vec::from_iter(
            managed_kinds
                .clone()
                .map(|kind| format!("{}:*", kind.word()).parse()),
        ),
        _ => vec![action.parse()],
    });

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
