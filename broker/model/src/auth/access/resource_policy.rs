//! Policies attached to queues and topics, and their evaluation.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::policy::{allows, check, effects, is_near, sum};
use super::{AccessRequest, ActionPattern, Effect, Kind, PolicyConfig, Resource, ResourcePattern};
use crate::base::account::Account;
use crate::base::name::Name;
use crate::limit;
use crate::problem::Problem;

/// In a deny and in `except`: the topics of all accounts.
pub const ALL_TOPICS: &str = "topic/*:*";

/// The policy of a queue or topic (`docs/operate/security.md`). Its statements are evaluated
/// together with those of user policies: a deny overrides any allow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ResourcePolicyConfig {
    /// The statements, in any order.
    #[schema(max_items = 64)]
    pub statements: Vec<ResourceStatement>,
    /// The original SQS or SNS policy document, returned to those clients. Only `statements` is
    /// enforced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document: Option<String>,
}

/// One statement of the policy of a queue or topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ResourceStatement {
    /// Whether the statement allows or denies the actions.
    #[serde(default)]
    #[schema(required = false)]
    pub effect: Effect,
    /// The principals that the statement applies to: `user/ann`, `team/shop`, `topic/orders` for
    /// the subscriptions of a topic, or `*` for all of them. A `*` in a name matches any text.
    /// Principals of another account are prefixed with its id, such as `user/123456789012:ann`;
    /// `account/123456789012` covers that whole account.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 64)]
    pub principals: Vec<ResourcePattern>,
    /// Principals that the statement does not apply to, although `principals` covers them. Here
    /// and in a deny, `topic/*:*` stands for the topics of all accounts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, required = false, max_items = 64)]
    pub except: Vec<ResourcePattern>,
    /// Actions, such as `queue:receive`; `queue:*` or `*` matches all.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 64)]
    pub actions: Vec<ActionPattern>,
    /// Source networks, such as `10.0.0.0/8`, to which the statement is limited. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, required = false, max_items = 64)]
    pub from: Vec<IpNet>,
    /// Networks whose requests the statement does not apply to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, required = false, max_items = 64)]
    pub not_from: Vec<IpNet>,
    /// `true`: the statement applies only to requests over TLS. `false`: only to those without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
}

/// A resource that can have a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyOwner {
    /// A queue.
    Queue(Name),
    /// A topic, with its subscriptions.
    Topic(Name),
}

impl PolicyOwner {
    /// The name of the queue or topic.
    #[must_use]
    pub fn name(&self) -> &Name {
        match self {
            Self::Queue(name) | Self::Topic(name) => name,
        }
    }

    /// The queue or topic as a [`Resource`].
    #[must_use]
    pub fn resource(&self) -> Resource<'_> {
        match self {
            Self::Queue(name) => Resource::Queue(name.as_str()),
            Self::Topic(name) => Resource::Topic(name.as_str()),
        }
    }

    /// The kinds of resource that the policy's actions can apply to.
    #[must_use]
    pub const fn kinds(&self) -> &'static [Kind] {
        match self {
            Self::Queue(_) => &[Kind::Queue],
            Self::Topic(_) => &[Kind::Topic, Kind::Subscription],
        }
    }
}

/// The principal of a request, as the policies of queues and topics match it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester<'a> {
    /// A user.
    User {
        /// The account of the user.
        account: Account,
        /// The user's name in that account.
        name: &'a str,
        /// The user's teams in the account that is accessed.
        teams: &'a [Name],
    },
    /// The subscriptions of this topic.
    Topic(Account, &'a str),
    /// A subject of an identity provider. Only the principal `*` matches it.
    Subject,
}

impl Requester<'_> {
    /// The requester's home account.
    #[must_use]
    pub fn account(self) -> Account {
        match self {
            Self::User { account, .. } | Self::Topic(account, _) => account,
            Self::Subject => Account::DEFAULT,
        }
    }

    /// Whether one of `principals`, in a policy of `policy_account`, matches the requester.
    fn is_one_of(self, principals: &[ResourcePattern], policy_account: Account) -> bool {
        principals
            .iter()
            .any(|principal| self.is(principal, policy_account))
    }

    /// Whether `principal`, in a policy of `policy_account`, matches the requester. A user is
    /// matched by name, by home account, or by one of their teams.
    fn is(self, principal: &ResourcePattern, policy_account: Account) -> bool {
        match self {
            Self::User {
                account,
                name,
                teams,
            } => {
                principal.names(Kind::User, account, name, policy_account)
                    || names_whole_account(principal, account, policy_account)
                    || teams.iter().any(|team| {
                        let (_, short_name) = Account::split(team.as_str());
                        principal.names(Kind::Team, policy_account, short_name, policy_account)
                    })
            }
            Self::Topic(account, name) => {
                principal.names(Kind::Topic, account, name, policy_account)
            }
            Self::Subject => principal.kind().is_none(),
        }
    }
}

/// Whether `requester` is a topic, and `principals` has [`ALL_TOPICS`].
fn is_among_all_topics(requester: Requester<'_>, principals: &[ResourcePattern]) -> bool {
    matches!(requester, Requester::Topic(..)) && principals.iter().any(is_all_topics)
}

pub(super) fn is_all_topics(principal: &ResourcePattern) -> bool {
    principal.kind() == Some(Kind::Topic)
        && ALL_TOPICS.strip_prefix("topic/") == Some(principal.name_text())
}

/// Whether `principal` names the requester's whole account. This applies only to other accounts: a
/// grant to the policy's own account would give users rights that none of their policies grants.
fn names_whole_account(
    principal: &ResourcePattern,
    account: Account,
    policy_account: Account,
) -> bool {
    let number = account.to_string();
    account != policy_account
        && principal.kind() == Some(Kind::Account)
        && principal.names(Kind::Account, policy_account, &number, policy_account)
}

impl ResourcePolicyConfig {
    /// Validates the policy for `owner`.
    #[must_use]
    pub fn problems(&self, owner: &PolicyOwner) -> Vec<Problem> {
        let mut problems = Vec::new();

        let bytes = self.bytes();
        let bytes_max = limit::RESOURCE_POLICY_BYTES_MAX;
        if bytes > bytes_max {
            let detail = format!("a policy must be at most {bytes_max} bytes, got {bytes}");
            problems.push(Problem::new("", "out_of_range", detail));
        }

        // An empty list is valid: it means no policy.
        problems.extend(check("/statements".into(), self.statements.len().max(1)));
        for (index, statement) in self.statements.iter().enumerate() {
            problems.extend(statement.problems(&format!("/statements/{index}"), owner));
        }
        problems
    }

    fn bytes(&self) -> usize {
        serde_json::to_vec(self).map_or(0, |text| text.len())
    }

    /// Whether a statement denies something.
    #[must_use]
    pub fn denies(&self) -> bool {
        self.statements
            .iter()
            .any(|statement| statement.effect == Effect::Deny)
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

    /// Whether a deny lists a topic among its principals.
    #[must_use]
    pub fn denies_topics(&self) -> bool {
        self.statements
            .iter()
            .any(|statement| statement.denied_topics().next().is_some())
    }

    /// Whether a deny that names the topic `requester` applies to `access`. Within an account, only
    /// such a deny stops the deliveries of a subscription; one for `*` does not.
    #[must_use]
    pub fn stops_topic(&self, requester: Requester<'_>, access: &AccessRequest<'_>) -> bool {
        self.statements.iter().any(|statement| {
            let names_topic = statement
                .denied_topics()
                .any(|principal| is_all_topics(principal) || requester.is(principal, access.owner));
            names_topic && statement.applies_to(requester, access)
        })
    }

    /// Whether the policy uses anything that format 1 lacks.
    #[must_use]
    pub fn has_conditions(&self) -> bool {
        let is_conditional = |statement: &ResourceStatement| {
            statement.tls.is_some()
                || !statement.except.is_empty()
                || !statement.not_from.is_empty()
        };
        self.statements.iter().any(is_conditional) || self.denies_topics()
    }
}

impl ResourceStatement {
    fn problems(&self, pointer: &str, owner: &PolicyOwner) -> Vec<Problem> {
        let pointer_to = |list| format!("{pointer}/{list}");

        // The size of each list. Only `principals` and `actions` must not be empty.
        let mut problems = check(pointer_to("principals"), self.principals.len());
        problems.extend(check(pointer_to("actions"), self.actions.len()));
        problems.extend(check(pointer_to("from"), self.from.len().max(1)));
        problems.extend(check(pointer_to("not_from"), self.not_from.len().max(1)));
        problems.extend(check(pointer_to("except"), self.except.len().max(1)));

        for (list, principals) in [("principals", &self.principals), ("except", &self.except)] {
            for (index, principal) in principals.iter().enumerate() {
                let kinds = [Kind::User, Kind::Team, Kind::Topic, Kind::Account];
                if principal.kind().is_some_and(|kind| !kinds.contains(&kind)) {
                    let detail =
                        "must be `user/NAME`, `team/NAME`, `topic/NAME`, `account/NUMBER` or `*`";
                    let pointer = format!("{}/{index}", pointer_to(list));
                    problems.push(Problem::new(pointer, "unsupported_value", detail));
                }
            }
        }

        for (index, action) in self.actions.iter().enumerate() {
            if !action.is_of(owner.kinds()) {
                let kind = owner.kinds()[0].word();
                let detail = format!("{action} is not an action of a {kind}");
                let pointer = format!("{}/{index}", pointer_to("actions"));
                problems.push(Problem::new(pointer, "unsupported_value", detail));
            }

            // Otherwise whoever may set this policy would gain the right.
            if action.is_erase() && self.effect == Effect::Allow {
                let detail = format!("only the policy of a user or team can allow {action}");
                let pointer = format!("{}/{index}", pointer_to("actions"));
                problems.push(Problem::new(pointer, "unsupported_value", detail));
            }
        }
        problems
    }

    /// Whether the statement's effect applies to a request: all its lists and conditions match.
    fn applies_to(&self, requester: Requester<'_>, access: &AccessRequest<'_>) -> bool {
        self.actions
            .iter()
            .any(|action| action.applies(self.effect, access))
            && self.covers(requester, access)
            && !self.exempts(requester, access)
            && is_near(&self.from, access)
            && self.is_outside_excluded_networks(access)
            && self.tls.is_none_or(|tls| tls == access.is_tls)
    }

    /// Whether `principals` includes the requester. A deny includes more topics than an allow.
    fn covers(&self, requester: Requester<'_>, access: &AccessRequest<'_>) -> bool {
        requester.is_one_of(&self.principals, access.owner)
            || self.denies_account_of_topic(requester, access)
            || (self.effect == Effect::Deny && is_among_all_topics(requester, &self.principals))
    }

    /// Whether `except` takes the request out of the statement.
    fn exempts(&self, requester: Requester<'_>, access: &AccessRequest<'_>) -> bool {
        if self.is_excepted(requester, access) {
            return true;
        }

        // A deny that exempts a topic also exempts subscribing the resource to that topic.
        self.effect == Effect::Deny
            && access.for_topic.is_some_and(|(account, name)| {
                self.is_excepted(Requester::Topic(account, name), access)
            })
    }

    fn is_excepted(&self, requester: Requester<'_>, access: &AccessRequest<'_>) -> bool {
        requester.is_one_of(&self.except, access.owner)
            || is_among_all_topics(requester, &self.except)
    }

    /// An unknown address counts as outside for a deny, and as inside for an allow.
    fn is_outside_excluded_networks(&self, access: &AccessRequest<'_>) -> bool {
        match access.from {
            Some(from) => !self.not_from.iter().any(|network| network.contains(&from)),
            None => self.not_from.is_empty() || self.effect == Effect::Deny,
        }
    }

    /// The principals that name topics, if the statement is a deny.
    fn denied_topics(&self) -> impl Iterator<Item = &ResourcePattern> {
        let principals = self.principals.iter();
        principals.filter(|principal| {
            self.effect == Effect::Deny && principal.kind() == Some(Kind::Topic)
        })
    }

    /// A deny for an account also covers its topics. An allow does not: a topic must be named.
    fn denies_account_of_topic(
        &self,
        requester: Requester<'_>,
        access: &AccessRequest<'_>,
    ) -> bool {
        self.effect == Effect::Deny
            && matches!(requester, Requester::Topic(..))
            && self
                .principals
                .iter()
                .any(|principal| names_whole_account(principal, requester.account(), access.owner))
    }
}

/// Whether `requester`, who has `policies`, may perform `access` on a resource that has
/// `resource_policy`: one of all their statements allows it, and none denies it.
pub fn decide<'p>(
    requester: Requester<'_>,
    policies: impl IntoIterator<Item = &'p PolicyConfig>,
    resource_policy: Option<&ResourcePolicyConfig>,
    access: &AccessRequest<'_>,
) -> bool {
    let resource_effects = resource_policy
        .into_iter()
        .flat_map(|policy| &policy.statements)
        .filter(|statement| statement.applies_to(requester, access))
        .map(|statement| statement.effect);
    sum(effects(policies, access).chain(resource_effects))
}

/// Whether `requester` may perform `access` in another account. Both accounts must allow it: the
/// requester's through `home_policies`, and the other through `resource_policy` or the policies
/// that the requester has there as a collaborator.
pub fn decide_across<'p>(
    requester: Requester<'_>,
    home_policies: impl IntoIterator<Item = &'p PolicyConfig>,
    collaborator_policies: impl IntoIterator<Item = &'p PolicyConfig>,
    resource_policy: Option<&ResourcePolicyConfig>,
    access: &AccessRequest<'_>,
) -> bool {
    allows(home_policies, &access.read_by(requester.account()))
        && decide(requester, collaborator_policies, resource_policy, access)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::{Value, json};

    use super::*;

    fn policy(statements: &Value) -> ResourcePolicyConfig {
        serde_json::from_value(json!({ "statements": statements })).unwrap()
    }

    fn wrong(owner: &PolicyOwner, statement: &Value) -> Vec<String> {
        let problems = policy(&json!([statement])).problems(owner);
        problems.into_iter().map(|it| it.pointer).collect()
    }

    #[test]
    fn the_words_must_fit_what_has_the_policy() {
        let queue = PolicyOwner::Queue(Name::new("work").unwrap());
        let topic = PolicyOwner::Topic(Name::new("news").unwrap());
        let with = |principal: &str, action: &str| json!({ "principals": [principal], "actions": [action] });
        assert!(wrong(&queue, &with("user/ann", "queue:send")).is_empty());
        assert!(wrong(&topic, &with("*", "subscription:put")).is_empty());
        assert!(wrong(&topic, &with("team/a*", "*:get")).is_empty());
        let action = ["/statements/0/actions/0"];
        assert_eq!(wrong(&queue, &with("*", "topic:publish")), action);
        assert_eq!(wrong(&topic, &with("*", "queue:send")), action);
        let principal = ["/statements/0/principals/0"];
        assert_eq!(wrong(&queue, &with("queue/a", "queue:send")), principal);
        let mut denial = with("topic/news", "queue:send");
        denial["effect"] = "deny".into();
        assert!(wrong(&queue, &denial).is_empty());
        denial["except"] = json!(["queue/a"]);
        assert_eq!(wrong(&queue, &denial), ["/statements/0/except/0"]);
        let nobody = json!({ "principals": [], "actions": ["*"] });
        assert_eq!(wrong(&queue, &nobody), ["/statements/0/principals"]);
    }

    #[test]
    fn a_policy_has_a_largest_size() {
        let owner = PolicyOwner::Queue(Name::new("work").unwrap());
        let with = |length| ResourcePolicyConfig {
            document: Some("x".repeat(length)),
            ..ResourcePolicyConfig::default()
        };
        let most = limit::RESOURCE_POLICY_BYTES_MAX;
        assert!(with(most - 100).problems(&owner).is_empty());
        assert_eq!(with(most).problems(&owner).len(), 1);
    }

    #[test]
    fn whom_a_provider_knows_is_meant_by_the_asterisk_alone() {
        let access = AccessRequest::parse("queue:send", "queue/work").unwrap();
        let may = |principal: &str| {
            let own = policy(&json!([{ "principals": [principal], "actions": ["*"] }]));
            decide(Requester::Subject, [], Some(&own), &access)
        };
        assert!(may("*"));
        assert!(!may("user/*") && !may("team/*"));
    }
}
