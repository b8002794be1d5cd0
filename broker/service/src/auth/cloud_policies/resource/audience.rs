//! The users and topics that a statement of a resource policy applies to.
//!
//! The broker's patterns cannot express every set that AWS can. A set is then rounded so that
//! nobody gains a right: down for an allow and for exceptions, up for a deny.

use std::collections::BTreeSet;

use millrace_model::auth::access::{ALL_TOPICS, Effect};
use millrace_model::base::account::Account;
use millrace_model::limit;
use serde::Deserialize as _;
use serde_json::Value;

use crate::auth::cloud_policies::List;
use crate::auth::cloud_policies::actions::is_like;

/// The service principal under which topics deliver.
pub(super) const SNS: &str = "sns.amazonaws.com";

/// Users or topics, by account and name. A `*` in either part stands for any text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern<'a> {
    pub(super) account: &'a str,
    pub(super) name: &'a str,
}

/// A set of users, or of topics.
#[derive(Default)]
pub(super) struct Group<'a> {
    pub(super) members: BTreeSet<Pattern<'a>>,
    pub(super) exceptions: BTreeSet<Pattern<'a>>,
}

/// Everybody whom one statement applies to.
pub(super) struct Audience<'a> {
    /// The account that owns the policy.
    pub(super) account: &'a str,
    pub(super) effect: Effect,
    pub(super) users: Group<'a>,
    pub(super) topics: Group<'a>,
    /// Whether topics are listed even if `*` covers them. Only a deny that lists a topic stops
    /// its deliveries within the account.
    pub(super) lists_topics: bool,
}

impl<'a> Pattern<'a> {
    const ANY: Self = Self::all_of("*");

    pub(super) const fn all_of(account: &'a str) -> Self {
        Self { account, name: "*" }
    }

    /// The pattern that matches what both match; `None` if nothing does.
    fn intersection(self, other: Self) -> Result<Option<Self>, String> {
        let account = match (self.account, other.account) {
            (one, two) if is_account(one) => is_like(two, one).then_some(one),
            (one, two) if is_account(two) => is_like(one, two).then_some(two),
            (one, two) => narrower(one, two)?,
        };
        let Some(account) = account else {
            return Ok(None);
        };
        Ok(narrower(self.name, other.name)?.map(|name| Self { account, name }))
    }
}

fn narrower<'a>(one: &'a str, two: &'a str) -> Result<Option<&'a str>, String> {
    match (one, two) {
        ("*", only) | (only, "*") => Ok(Some(only)),
        _ if one == two => Ok(Some(one)),
        _ if one.contains('*') || two.contains('*') => Err(format!(
            "{one:?} and {two:?} cannot be combined in one statement: keep one of them"
        )),
        _ => Ok(None),
    }
}

impl<'a> Group<'a> {
    /// Keeps the members that one of the patterns matches.
    pub(super) fn narrow(&mut self, patterns: &BTreeSet<Pattern<'a>>) -> Result<(), String> {
        let mut narrowed = BTreeSet::new();
        for member in &self.members {
            for pattern in patterns {
                narrowed.extend(member.intersection(*pattern)?);
            }
            if narrowed.len() > limit::POLICY_CONDITION_VALUES_MAX {
                return Err(too_many());
            }
        }
        self.members = narrowed;
        Ok(())
    }

    fn has_all(&self) -> bool {
        self.members.contains(&Pattern::ANY)
    }
}

impl<'a> Audience<'a> {
    /// Reads the `Principal` of a statement.
    pub(super) fn new(
        principal: &'a Value,
        effect: Effect,
        account: &'a str,
    ) -> Result<Self, String> {
        let mut audience = Self {
            account,
            effect,
            users: Group::default(),
            topics: Group::default(),
            lists_topics: false,
        };

        match principal {
            Value::String(text) if text == "*" => audience.add("AWS", text)?,
            Value::Null if effect == Effect::Allow => {}
            Value::Null => return Err("a Deny needs a Principal".to_owned()),
            Value::Object(kinds) => {
                for (kind, names) in kinds {
                    List::<String>::deserialize(names).map_err(|_| unsupported(kind))?;
                    let values = names.as_array().into_iter().flatten().chain([names]);
                    for name in values.filter_map(Value::as_str) {
                        audience.add(kind, name)?;
                    }
                }
            }
            other => return Err(unsupported(&other.to_string())),
        }
        Ok(audience)
    }

    fn add(&mut self, kind: &str, name: &'a str) -> Result<(), String> {
        match (kind, name) {
            ("AWS", "*") => {
                self.users.members.insert(Pattern::ANY);
                self.topics.members.insert(Pattern::ANY);
            }
            ("AWS", name) => return self.add_identity(name),
            ("Service", SNS) => {
                self.topics.members.insert(Pattern::ANY);
                self.lists_topics = true;
            }
            // These never call the broker.
            ("Service", _) => {}
            ("Federated" | "CanonicalUser", _) if self.effect == Effect::Allow => {}
            _ => return Err(unsupported(kind)),
        }
        Ok(())
    }

    /// Adds whom an ARN or the number of an account names.
    fn add_identity(&mut self, principal: &'a str) -> Result<(), String> {
        let (account, name) = match principal.splitn(6, ':').collect::<Vec<_>>()[..] {
            [account] => (account, "root"),
            ["arn", _, "iam" | "sts", _, account, name] => (account, name),
            _ => return Err(unsupported(principal)),
        };

        let is_allow = self.effect == Effect::Allow;
        let name = match name.split_once('/') {
            _ if !is_account(account) => return Err(unsupported(principal)),
            // An allow for the own account leaves the decision to the policies of its users.
            None if name == "root" && account == self.account && is_allow => return Ok(()),
            None if name == "root" => "*",
            // Users of AWS can have a path before the name.
            Some(("user", path)) if !path.contains(['*', '?']) => {
                path.rsplit('/').next().unwrap_or(path)
            }
            // Nobody has a role here. A deny for one is refused, since it would protect nothing.
            Some(("role" | "assumed-role" | "federated-user", _)) if is_allow => return Ok(()),
            _ => return Err(unsupported(principal)),
        };
        self.users.members.insert(Pattern { account, name });
        Ok(())
    }

    pub(super) fn clear(&mut self) {
        self.users.members.clear();
        self.topics.members.clear();
    }

    /// The `principals` of the broker's statement.
    pub(super) fn principals(&self) -> Result<BTreeSet<String>, String> {
        let is_deny = self.effect == Effect::Deny;
        let has_everybody = self.users.has_all() && (is_deny || self.topics.has_all());
        let mut principals = BTreeSet::new();

        for user in &self.users.members {
            principals.extend(match *user {
                user if user == Pattern::ANY && has_everybody => Some("*".to_owned()),
                // `user/*` would miss the subjects of identity providers.
                user if is_deny && user == Pattern::all_of(self.account) => Some("*".to_owned()),
                user => self.user(user, is_deny)?,
            });
        }

        for topic in &self.topics.members {
            principals.extend(match *topic {
                topic if topic == Pattern::ANY && has_everybody && !self.lists_topics => None,
                topic if topic == Pattern::ANY && is_deny => Some(ALL_TOPICS.to_owned()),
                topic => self.topic(topic, is_deny)?,
            });
        }
        bounded(principals)
    }

    /// The `except` of the broker's statement.
    pub(super) fn exceptions(&self) -> Result<BTreeSet<String>, String> {
        let mut exceptions = BTreeSet::new();
        // A colon in a name would be read as the end of an account number.
        let is_name = |pattern: &&Pattern<'_>| !pattern.name.contains(':');
        for user in self.users.exceptions.iter().filter(is_name) {
            exceptions.extend(self.user(*user, false)?);
        }
        for topic in self.topics.exceptions.iter().filter(is_name) {
            exceptions.extend(self.topic(*topic, false)?);
        }

        let spares_topics = self.users.has_all() && self.topics.members.is_empty();
        if self.effect == Effect::Deny && spares_topics {
            exceptions.insert(ALL_TOPICS.to_owned());
        }
        bounded(exceptions)
    }

    fn user(&self, user: Pattern<'_>, rounds_up: bool) -> Result<Option<String>, String> {
        if user.name == "*" && user.account != self.account && is_account(user.account) {
            return Ok(Some(format!("account/{}", user.account)));
        }
        let name = self.full_name(user, rounds_up)?;
        Ok(name.map(|name| format!("user/{name}")))
    }

    fn topic(&self, topic: Pattern<'_>, rounds_up: bool) -> Result<Option<String>, String> {
        let name = self.full_name(topic, rounds_up)?;
        Ok(name.map(|name| format!("topic/{name}")))
    }

    /// Of the accounts that a wildcard matches, only the own one can be named.
    fn full_name(&self, pattern: Pattern<'_>, rounds_up: bool) -> Result<Option<String>, String> {
        let Pattern { account, name } = pattern;
        if rounds_up && account.contains('*') {
            return Err(format!(
                "a Deny cannot have the wildcard {account:?} as an account: name the accounts"
            ));
        }
        if is_like(account, self.account) {
            return Ok(Some(name.to_owned()));
        }
        Ok(is_account(account).then(|| format!("{account}:{name}")))
    }
}

fn bounded(all: BTreeSet<String>) -> Result<BTreeSet<String>, String> {
    if all.len() > limit::POLICY_ITEMS_MAX {
        return Err(too_many());
    }
    Ok(all)
}

fn too_many() -> String {
    let most = limit::POLICY_ITEMS_MAX;
    format!("a statement can name at most {most} principals and source topics")
}

fn is_account(text: &str) -> bool {
    text.parse::<Account>().is_ok()
}

fn unsupported(principal: &str) -> String {
    format!("the Principal {principal} is not supported")
}
