//! Policies of users and teams, and their evaluation.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{AccessRequest, ActionPattern, ResourcePattern};
use crate::limit;
use crate::problem::Problem;

/// The permissions that a policy grants or denies (`docs/operate/security.md`). A deny overrides
/// any allow, and actions that no statement allows are denied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyConfig {
    /// The statements, in any order.
    #[schema(min_items = 1, max_items = 64)]
    pub statements: Vec<Statement>,
}

/// A policy statement. It applies when one of its actions and one of its resources match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Statement {
    /// Whether the statement allows or denies the actions.
    #[serde(default)]
    #[schema(required = false)]
    pub effect: Effect,
    /// Actions, such as `queue:receive`. `queue:*` matches all queue actions, `*:get` matches `get`
    /// on all resource types, and `*` matches everything.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 64)]
    pub actions: Vec<ActionPattern>,
    /// Resources, such as `queue/orders-*`, `subscription/TOPIC/*` or `cluster`; `*` matches all.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 64)]
    pub resources: Vec<ResourcePattern>,
    /// Source networks, such as `10.0.0.0/8`, to which the statement is limited. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, required = false, max_items = 64)]
    pub from: Vec<IpNet>,
}

/// Whether a statement allows or denies its actions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Allows them, if no other statement denies them.
    #[default]
    Allow,
    /// Denies them.
    Deny,
}

impl PolicyConfig {
    /// Whether an action or a resource has the word of this kind.
    #[must_use]
    pub fn names_kind(&self, kind: super::Kind) -> bool {
        self.statements.iter().any(|statement| {
            let of_actions = statement.actions.iter().map(|action| action.kind());
            let of_resources = statement.resources.iter().map(ResourcePattern::kind);
            of_actions
                .chain(of_resources)
                .any(|named| named == Some(kind))
        })
    }

    /// Whether a statement names the action `erase`.
    #[must_use]
    pub fn names_erase(&self) -> bool {
        let mut actions = self
            .statements
            .iter()
            .flat_map(|statement| &statement.actions);
        actions.any(|action| action.is_erase())
    }

    /// Validates the policy.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = check(String::from("/statements"), self.statements.len());

        // Skip the items past the limit, since each resource is checked against each action.
        let statements = self.statements.iter().take(limit::POLICY_ITEMS_MAX);
        for (index, statement) in statements.enumerate() {
            problems.extend(statement.problems(&format!("/statements/{index}")));
        }
        problems
    }
}

/// Validates the length of a list.
pub(super) fn check(pointer: String, length: usize) -> Vec<Problem> {
    let count_max = limit::POLICY_ITEMS_MAX;
    if (1..=count_max).contains(&length) {
        return Vec::new();
    }

    let detail = format!("must have 1 to {count_max} items, got {length}");
    vec![Problem::new(pointer, "out_of_range", detail)]
}

impl Statement {
    /// Validates the statement, which has the JSON Pointer `pointer`.
    fn problems(&self, pointer: &str) -> Vec<Problem> {
        let mut problems = check(format!("{pointer}/actions"), self.actions.len());
        problems.extend(check(format!("{pointer}/resources"), self.resources.len()));

        let resources = self
            .resources
            .iter()
            .take(limit::POLICY_ITEMS_MAX)
            .enumerate();
        let bytes_max = limit::POLICY_PATTERN_BYTES_MAX;
        for (index, resource) in resources.clone() {
            let bytes = resource.to_string().len();
            if bytes > bytes_max {
                let pointer = format!("{pointer}/resources/{index}");
                let detail = format!("must have at most {bytes_max} bytes, got {bytes}");
                problems.push(Problem::new(pointer, "out_of_range", detail));
            }
        }

        for (index, resource) in resources {
            if !resource.suits(&self.actions) {
                let pointer = format!("{pointer}/resources/{index}");
                let detail = format!("no action of the statement applies to {resource}");
                problems.push(Problem::new(pointer, "conflicting_settings", detail));
            }
        }

        // An empty list is valid: it means all networks.
        problems.extend(check(format!("{pointer}/from"), self.from.len().max(1)));
        problems
    }

    /// Whether the statement's effect applies to a request.
    fn names(&self, access: &AccessRequest<'_>) -> bool {
        let applies = |resource: &ResourcePattern| match (self.effect, access.is_on_any) {
            // All resources need an allow that covers them, and any one needs that no deny does.
            (Effect::Allow, false) | (Effect::Deny, true) => resource.matches(access),
            // A deny of one resource refuses all, or else a list would reveal it.
            (Effect::Deny, false) | (Effect::Allow, true) => resource.touches(access),
        };
        let mut actions = self.actions.iter();
        let has_action = actions.any(|action| action.applies(self.effect, access));

        is_near(&self.from, access)
            && (has_action || self.covers_everything())
            && self.resources.iter().any(applies)
    }

    /// Whether it has the action `*` on the resource `*`.
    fn covers_everything(&self) -> bool {
        let mut resources = self.resources.iter();
        self.actions.iter().any(|action| action.is_everything())
            && resources.any(|resource| resource.kind().is_none())
    }
}

/// Whether the request comes from one of `networks`. An empty list matches every request.
pub(super) fn is_near(networks: &[IpNet], access: &AccessRequest<'_>) -> bool {
    let contains_source = |network: &IpNet| access.from.is_some_and(|from| network.contains(&from));
    networks.is_empty() || networks.iter().any(contains_source)
}

/// Whether the policies allow `access`: one statement allows it, and none denies it.
pub fn allows<'p>(
    policies: impl IntoIterator<Item = &'p PolicyConfig>,
    access: &AccessRequest<'_>,
) -> bool {
    sum(effects(policies, access))
}

/// The effects of the statements that match `access`.
pub(super) fn effects<'p>(
    policies: impl IntoIterator<Item = &'p PolicyConfig>,
    access: &AccessRequest<'_>,
) -> impl Iterator<Item = Effect> {
    let statements = policies.into_iter().flat_map(|policy| &policy.statements);
    let about = statements.filter(move |statement| statement.names(access));
    about.map(|statement| statement.effect)
}

/// Whether the effects allow an action: at least one allows it, and none denies it.
pub(super) fn sum(effects: impl Iterator<Item = Effect>) -> bool {
    let mut is_allowed = false;
    for effect in effects {
        match effect {
            Effect::Deny => return false,
            Effect::Allow => is_allowed = true,
        }
    }
    is_allowed
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn policy(statements: &serde_json::Value) -> PolicyConfig {
        serde_json::from_value(json!({ "statements": statements })).unwrap()
    }

    fn may(policies: &[PolicyConfig], action: &str, resource: &str) -> bool {
        allows(policies, &AccessRequest::parse(action, resource).unwrap())
    }

    #[test]
    fn an_action_that_no_statement_allows_is_denied() {
        let consumer = policy(&json!([
            {"actions": ["queue:receive", "queue:ack"], "resources": ["queue/orders-*"]}
        ]));
        let all = [consumer];
        assert!(may(&all, "queue:receive", "queue/orders-eu"));
        assert!(!may(&all, "queue:purge", "queue/orders-eu"));
        assert!(!may(&all, "queue:receive", "queue/orders"));
        assert!(!may(&[], "queue:receive", "queue/orders-eu"));
    }

    #[test]
    fn only_its_name_or_the_right_to_everything_allows_erase() {
        let may_erase = |statements| may(&[policy(&statements)], "topic:erase", "topic/a");
        let allow = |action, resource| json!({"actions": [action], "resources": [resource]});

        assert!(may_erase(json!([allow("*", "*")])));
        assert!(may_erase(json!([allow("topic:erase", "topic/a")])));
        assert!(may_erase(json!([allow("*:erase", "topic/*")])));
        assert!(!may_erase(json!([allow("topic:*", "*")])));
        assert!(!may_erase(json!([allow("*", "topic/*")])));

        let deny = json!({"effect": "deny", "actions": ["topic:*"], "resources": ["topic/a"]});
        assert!(!may_erase(json!([allow("*", "*"), deny])));
    }

    #[test]
    fn whoever_may_list_a_prefix_may_list_all_names_that_begin_so() {
        let all = [policy(&json!([
            {"actions": ["*:list"], "resources": ["queue/orders-*"]}
        ]))];
        let list = |prefix| {
            AccessRequest::new(
                crate::auth::access::Action::List,
                crate::auth::access::Resource::Queue(prefix),
            )
        };
        assert!(allows(&all, &list("orders-")) && allows(&all, &list("orders-e")));
        assert!(!allows(&all, &list("orders")) && !allows(&all, &list("")));
    }

    #[test]
    fn no_list_shows_what_is_denied() {
        let all = [policy(&json!([
            {"actions": ["*"], "resources": ["*"]},
            {"effect": "deny", "actions": ["queue:*"], "resources": ["queue/secret-*", "queue/x"]}
        ]))];
        let list = |prefix| {
            let queues = crate::auth::access::Resource::Queue(prefix);
            allows(
                &all,
                &AccessRequest::new(crate::auth::access::Action::List, queues),
            )
        };
        assert!(list("orders") && list("secrets"));
        for prefix in ["", "secret", "secret-", "secret-a", "x"] {
            assert!(!list(prefix), "{prefix}");
        }
    }

    #[test]
    fn a_listing_by_prefix_reveals_no_denied_name() {
        let all = [policy(&json!([
            {"actions": ["*"], "resources": ["*"]},
            {"effect": "deny", "actions": ["*"], "resources": ["queue/secret", "queue/pay-*"]}
        ]))];
        let may_see = |names: &str| may(&all, "queue:get", &format!("queue/{names}"));
        for names in [
            "*", "*t", "s*t", "*ecre*", "secret*", "pay-*-eu", "p*", "*-eu",
        ] {
            assert!(!may_see(names), "{names}");
        }
        for names in ["secrets", "orders-*", "o*t", "s*s", "secret-*"] {
            assert!(may_see(names), "{names}");
        }
    }

    #[test]
    fn whoever_is_denied_one_subscription_may_not_read_of_all() {
        use crate::auth::access::{Action, Resource};
        let all = [policy(&json!([
            {"actions": ["*"], "resources": ["subscription/*"]},
            {"effect": "deny", "actions": ["*"], "resources": ["subscription/pay/audit"]}
        ]))];
        let may = |topic, name| {
            allows(
                &all,
                &AccessRequest::new(Action::Get, Resource::Subscription(topic, name)),
            )
        };
        assert!(may("orders", "*") && may("pay", "bills"));
        assert!(!may("*", "*") && !may("pay", "*") && !may("pay", "audit"));
    }

    #[test]
    fn a_thing_that_no_action_is_about_is_refused() {
        let policy = policy(&json!([
            {"actions": ["topic:publish"], "resources": ["queue/a", "topic/a", "*"]}
        ]));
        let problems = policy.problems();
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].pointer, "/statements/0/resources/0");
    }

    #[test]
    fn a_statement_counts_for_requests_from_its_networks() {
        let all = [policy(&json!([
            {"actions": ["*"], "resources": ["*"], "from": ["10.0.0.0/8", "::1/128"]},
            {"effect": "deny", "actions": ["*"], "resources": ["*"], "from": ["10.1.0.0/16"]}
        ]))];
        let from = |address: &str| {
            let access = AccessRequest::parse("queue:get", "queue/a").unwrap();
            allows(&all, &access.from(Some(address.parse().unwrap())))
        };
        assert!(from("10.0.0.7") && from("::1"));
        assert!(!from("10.1.0.7") && !from("11.0.0.7"));
        assert!(
            !may(&all, "queue:get", "queue/a"),
            "from nobody knows where"
        );
    }

    /// A literal implementation of the documented rule.
    fn expected(policies: &[PolicyConfig], access: &AccessRequest<'_>) -> bool {
        let any = |effect| {
            policies.iter().any(|policy| {
                policy.statements.iter().any(|it| {
                    it.effect == effect
                        && it.actions.iter().any(|action| action.matches(access))
                        && it.resources.iter().any(|resource| resource.matches(access))
                })
            })
        };
        any(Effect::Allow) && !any(Effect::Deny)
    }

    fn any_policy() -> impl Strategy<Value = PolicyConfig> {
        let actions = prop::sample::select(vec!["*", "queue:*", "*:get", "queue:get", "topic:get"]);
        let things = prop::sample::select(vec!["*", "queue/*", "queue/a", "queue/a*", "topic/a"]);
        let statement = (
            any::<bool>(),
            prop::collection::vec(actions, 1..3),
            prop::collection::vec(things, 1..3),
        );
        let statement = statement.prop_map(|(denies, actions, resources)| {
            let effect = if denies { "deny" } else { "allow" };
            json!({"effect": effect, "actions": actions, "resources": resources})
        });
        prop::collection::vec(statement, 1..3).prop_map(|statements| policy(&json!(statements)))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn a_denial_wins_over_all_that_allow(
            policies in prop::collection::vec(any_policy(), 0..4),
            action in prop::sample::select(vec!["get", "put"]),
            name in prop::sample::select(vec!["queue/a", "queue/ab", "topic/a"]),
        ) {
            let kind = name.split_once('/').unwrap().0;
            let action = format!("{kind}:{action}");
            let access = AccessRequest::parse(&action, name).unwrap();
            prop_assert_eq!(allows(&policies, &access), expected(&policies, &access));
        }
    }
}
