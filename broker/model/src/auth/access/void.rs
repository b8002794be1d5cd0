//! Finds denies that no request can match. Their author would rely on a protection that does not
//! exist. This is checked when a policy is set, not when a stored one is loaded.

use super::resource_policy::is_all_topics;
use super::{
    Action, Effect, Kind, PolicyConfig, PolicyOwner, ResourcePattern, ResourcePolicyConfig,
    ResourceStatement,
};
use crate::base::account::Account;
use crate::problem::Problem;

/// Digits of an account number.
const DIGITS: usize = 12;

impl PolicyConfig {
    /// One problem for each denied resource that no request can name.
    #[must_use]
    pub fn denies_that_match_nothing(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (statement_index, statement) in self.statements.iter().enumerate() {
            if statement.effect != Effect::Deny {
                continue;
            }

            for (index, resource) in statement.resources.iter().enumerate() {
                let has_action = resource.kind().is_none_or(|kind| {
                    let mut actions = statement.actions.iter();
                    actions.any(|action| action.actions_of(kind).next().is_some())
                });
                let reason = if has_action {
                    impossible_name(resource)
                } else {
                    Some("none of the denied actions applies to this resource")
                };

                if let Some(reason) = reason {
                    let pointer = format!("/statements/{statement_index}/resources/{index}");
                    problems.push(void(pointer, reason));
                }
            }
        }
        problems
    }
}

impl ResourcePolicyConfig {
    /// One problem for each deny that no request can match, if `owner` of `account` had the policy.
    #[must_use]
    pub fn denies_that_match_nothing(&self, owner: &PolicyOwner, account: Account) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (statement_index, statement) in self.statements.iter().enumerate() {
            if statement.effect != Effect::Deny {
                continue;
            }

            if !has_action(statement, owner) {
                let reason = "the policy of a queue or topic decides none of these actions";
                problems.push(void(
                    format!("/statements/{statement_index}/actions"),
                    reason,
                ));
            }
            for (index, principal) in statement.principals.iter().enumerate() {
                if let Some(reason) = impossible_principal(principal, account) {
                    let pointer = format!("/statements/{statement_index}/principals/{index}");
                    problems.push(void(pointer, reason));
                }
            }
        }
        problems
    }
}

fn void(pointer: String, reason: &str) -> Problem {
    let detail = format!("this deny can never match: {reason}");
    Problem::new(pointer, "invalid_value", detail)
}

/// Only user policies authorize lists, except for the list of a topic's subscriptions.
fn has_action(statement: &ResourceStatement, owner: &PolicyOwner) -> bool {
    owner.kinds().iter().any(|kind| {
        let mut actions = statement
            .actions
            .iter()
            .flat_map(|pattern| pattern.actions_of(*kind));
        actions.any(|action| action != Action::List || *kind == Kind::Subscription)
    })
}

fn impossible_principal(
    principal: &ResourcePattern,
    policy_account: Account,
) -> Option<&'static str> {
    let name = principal.name_text();
    match principal.kind()? {
        Kind::Account if name.parse::<Account>() == Ok(policy_account) => {
            Some("`account/NUMBER` is for other accounts; use `user/*` for this one")
        }
        Kind::Team
            if Account::split(name)
                .0
                .is_some_and(|account| account != policy_account) =>
        {
            Some("only teams of this account can match")
        }
        Kind::Topic if is_all_topics(principal) => None,
        _ => impossible_name(principal),
    }
}

/// The reason why no resource name can match the pattern, if there is one.
fn impossible_name(pattern: &ResourcePattern) -> Option<&'static str> {
    let text = pattern.name_text();
    let (_, name) = Account::split(text);
    let (is_possible, form) = match pattern.kind().filter(|kind| kind.has_names())? {
        Kind::Account => (is_number(name), "an account id has 12 digits"),
        Kind::Collaborator => (
            is_collaborator(&text.replace(':', ".")),
            "use `collaborator/123456789012:NAME`",
        ),
        Kind::Subscription => (is_subscription(name), "use `subscription/TOPIC/NAME`"),
        // `plugin:check` applies to a plugin without a name.
        Kind::Plugin if name.is_empty() => return None,
        _ => (
            is_name(name),
            "a name consists of letters, digits, '.', '_' and '-', after an optional \
             `123456789012:`",
        ),
    };
    (!is_possible).then_some(form)
}

fn is_name(pattern: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-*".contains(&byte);
    !pattern.is_empty() && !pattern.starts_with('.') && pattern.bytes().all(is_allowed)
}

fn is_number(pattern: &str) -> bool {
    let digits = pattern.bytes().filter(u8::is_ascii_digit).count();
    let stars = pattern.matches('*').count();
    digits + stars == pattern.len() && (digits == DIGITS || digits < DIGITS && stars > 0)
}

fn is_subscription(pattern: &str) -> bool {
    match pattern.split_once('/') {
        Some((topic, name)) => is_name(topic) && is_name(name),
        None => is_name(pattern) && pattern.contains('*'),
    }
}

/// Whether the pattern can match a stored name such as `123456789012.ann`.
fn is_collaborator(pattern: &str) -> bool {
    let rest = pattern.trim_start_matches(|character: char| character.is_ascii_digit());
    let digits = pattern.len() - rest.len();
    let has_user = digits == DIGITS && rest.len() > 1 && rest.starts_with('.');
    is_name(pattern) && (has_user || digits <= DIGITS && rest.starts_with('*'))
}
