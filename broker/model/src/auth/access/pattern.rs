//! The patterns with which policies match actions and resources.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{AccessRequest, Action, Effect, Kind};
use crate::base::account::Account;
use crate::filter::Wildcard;

/// A set of actions: `queue:receive`, `queue:*` (all of a kind), `*:get` (on all kinds), or `*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ActionPattern {
    /// `None` matches every kind.
    kind: Option<Kind>,
    /// `None` matches every action.
    action: Option<Action>,
}

impl ActionPattern {
    /// Whether it matches the action of the request.
    #[must_use]
    pub fn matches(self, access: &AccessRequest<'_>) -> bool {
        self.kind.is_none_or(|kind| kind == access.kind)
            && self.action.is_none_or(|action| action == access.action)
    }

    /// As [`Self::matches`], for a statement with this effect. Policies that were written before
    /// erasures existed must not gain them, so a wildcard only denies these.
    pub(super) fn applies(self, effect: Effect, access: &AccessRequest<'_>) -> bool {
        let needs_name = effect == Effect::Allow && access.action == Action::Erase;
        self.matches(access) && (!needs_name || self.is_erase())
    }

    /// Whether it names the action `erase`.
    #[must_use]
    pub fn is_erase(self) -> bool {
        self.action == Some(Action::Erase)
    }

    /// Whether it is `*`.
    pub(super) fn is_everything(self) -> bool {
        self.kind.is_none() && self.action.is_none()
    }

    /// Whether it matches an action of one of these kinds.
    pub(super) fn is_of(self, kinds: &[Kind]) -> bool {
        self.kind.is_none_or(|kind| kinds.contains(&kind))
    }

    /// The kind that it names; `None` for a wildcard.
    pub(super) fn kind(self) -> Option<Kind> {
        self.kind
    }

    /// The actions of `kind` that it matches.
    pub(super) fn actions_of(self, kind: Kind) -> impl Iterator<Item = Action> {
        let matches_kind = self.is_of(&[kind]);
        let actions = kind.actions().iter().copied();
        actions
            .filter(move |action| matches_kind && self.action.is_none_or(|named| named == *action))
    }

    /// The action, if the pattern is exactly one action of `kind`.
    pub(super) fn single(self, kind: Kind) -> Result<Action, String> {
        if self.kind == Some(kind)
            && let Some(action) = self.action
        {
            return Ok(action);
        }

        let word = kind.word();
        Err(format!(
            "specify one action of a {word}, such as `{word}:get`"
        ))
    }
}

impl FromStr for ActionPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "*" {
            return Ok(Self {
                kind: None,
                action: None,
            });
        }

        let Some((kind_word, action_word)) = text.split_once(':') else {
            return Err(format!(
                "{text:?} is not an action: use a form such as `queue:receive`, `queue:*` or `*`"
            ));
        };
        let kind = match kind_word {
            "*" => None,
            word => Some(parse_kind(word).ok_or_else(|| unknown_kind_error(word))?),
        };

        // The action must be one that the kind has.
        let valid_actions = kind.map_or(Action::ALL, Kind::actions);
        let action = valid_actions
            .iter()
            .find(|action| action.word() == action_word)
            .copied();
        if action.is_none() && action_word != "*" {
            let words: Vec<_> = valid_actions.iter().map(|action| action.word()).collect();
            let expected = words.join(", ");
            return Err(format!(
                "{text:?} is not an action; expected one of {expected}"
            ));
        }
        Ok(Self { kind, action })
    }
}

/// Splits a resource such as `queue/orders` into its kind and its name. The name is empty for
/// `cluster` and `audit`, which have none.
pub(super) fn parse_resource(text: &str) -> Result<(Kind, &str), String> {
    if let Some(kind) = parse_kind(text)
        && !kind.has_names()
    {
        return Ok((kind, ""));
    }

    let Some((kind_word, name)) = text.split_once('/') else {
        return Err(format!(
            "{text:?} is not a resource: use a form such as `queue/orders`, or `queue/*` for all"
        ));
    };
    match parse_kind(kind_word) {
        Some(kind) if kind.has_names() => Ok((kind, name)),
        _ => Err(unknown_kind_error(kind_word)),
    }
}

fn parse_kind(word: &str) -> Option<Kind> {
    Kind::ALL.iter().find(|kind| kind.word() == word).copied()
}

fn unknown_kind_error(word: &str) -> String {
    let words: Vec<_> = Kind::ALL.iter().map(|kind| kind.word()).collect();
    let expected = words.join(", ");
    format!("{word:?} is not a resource type; expected one of {expected}")
}

impl fmt::Display for ActionPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.kind, self.action) {
            (None, None) => f.write_str("*"),
            (kind, action) => {
                let kind = kind.map_or("*", Kind::word);
                write!(f, "{kind}:{}", action.map_or("*", Action::word))
            }
        }
    }
}

/// A set of resources: `queue/orders`, `queue/orders-*`, `subscription/TOPIC/*`, `cluster`, or `*`
/// for all. A `*` in a name matches any text. Names refer to the account that has the policy,
/// unless they have an account prefix: `queue/123456789012:*`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ResourcePattern {
    text: Box<str>,
    /// `None` for the pattern `*`.
    kind: Option<Kind>,
    /// The account prefix, if the pattern has one.
    account: Option<Account>,
    /// The name without that prefix.
    name: Wildcard,
    /// `collaborator/NUMBER:NAME` has a second meaning, in which the number is no account prefix:
    /// it is the collaborator's home account, and so a part of the name. That collaborator belongs
    /// to the account that has the policy. This is the whole name, for that meaning.
    collaborator_name: Option<Box<Wildcard>>,
}

/// Equality is reflexive: the text determines all other fields.
impl Eq for ResourcePattern {}

impl ResourcePattern {
    /// Whether it matches the resource. For a list, it must match every name that the list may
    /// contain.
    #[must_use]
    pub fn matches(&self, access: &AccessRequest<'_>) -> bool {
        self.names(access.kind, access.owner, &access.name, access.reader)
    }

    /// Whether it matches the resource with this kind and name in the account `owner`. The pattern
    /// is part of a policy of `policy_account`.
    pub(super) fn names(
        &self,
        kind: Kind,
        owner: Account,
        name: &str,
        policy_account: Account,
    ) -> bool {
        self.name_patterns(kind, owner, policy_account)
            .any(|pattern| pattern.matches(name))
    }

    /// The patterns that apply to the names of `owner`'s resources of this kind: none, one, or for
    /// a collaborator possibly two.
    fn name_patterns(
        &self,
        kind: Kind,
        owner: Account,
        policy_account: Account,
    ) -> impl Iterator<Item = &Wildcard> {
        let name = self
            .applies_to(kind, owner, policy_account)
            .then_some(&self.name);
        let collaborator_name = if kind == Kind::Collaborator && owner == policy_account {
            self.collaborator_name.as_deref()
        } else {
            None
        };
        name.into_iter().chain(collaborator_name)
    }

    /// Whether it can match `owner`'s resources of this kind, whatever their names.
    fn applies_to(&self, kind: Kind, owner: Account, policy_account: Account) -> bool {
        // `*` alone matches every kind in every account.
        let Some(pattern_kind) = self.kind else {
            return true;
        };

        // The account does not matter for resources that belong to the whole broker.
        let pattern_account = self.account.unwrap_or(policy_account);
        pattern_kind == kind && (kind.is_of_broker() || pattern_account == owner)
    }

    /// The kind of the resources; `None` for `*`.
    pub(super) fn kind(&self) -> Option<Kind> {
        self.kind
    }

    /// The text after the kind.
    pub(super) fn name_text(&self) -> &str {
        self.text.split_once('/').map_or("", |(_, name)| name)
    }

    /// Whether it matches the resource. If the request has a wildcard, as for a list or an alarm:
    /// whether it may match any of the requested resources.
    #[must_use]
    pub fn touches(&self, access: &AccessRequest<'_>) -> bool {
        let (Some((prefix, _)), Some((_, suffix))) =
            (access.name.split_once('*'), access.name.rsplit_once('*'))
        else {
            return self.matches(access);
        };

        // Only the text before the first wildcard and after the last one is compared.
        self.name_patterns(access.kind, access.owner, access.reader)
            .any(|pattern| pattern.may_have_ends(prefix, suffix))
    }

    /// Whether one of the actions applies to resources of its kind.
    pub(super) fn suits(&self, actions: &[ActionPattern]) -> bool {
        actions
            .iter()
            .any(|action| action.kind.is_none() || self.kind.is_none() || action.kind == self.kind)
    }
}

impl FromStr for ResourcePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, full_name) = match text {
            "*" => (None, "*"),
            _ => parse_resource(text).map(|(kind, name)| (Some(kind), name))?,
        };
        let (account, short_name) = Account::split(full_name);

        let collaborator_name = if kind == Some(Kind::Collaborator) && account.is_some() {
            Some(Box::new(parse_name(text, kind, full_name)?))
        } else {
            None
        };
        Ok(Self {
            text: text.into(),
            kind,
            account,
            name: parse_name(text, kind, short_name)?,
            collaborator_name,
        })
    }
}

/// Parses the name in a resource pattern. An error quotes `text`, which is the whole pattern.
fn parse_name(text: &str, kind: Option<Kind>, name: &str) -> Result<Wildcard, String> {
    let parsed = if kind == Some(Kind::Collaborator) {
        // The catalog has a dot between a collaborator's account and name.
        Wildcard::parse(&name.replace(':', "."))
    } else {
        Wildcard::parse(name)
    };
    parsed.map_err(|why| format!("{text:?} {why}"))
}

impl fmt::Display for ResourcePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A text pattern in which `*` matches any text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TextPattern {
    text: Box<str>,
    wildcard: Wildcard,
}

/// As for [`ResourcePattern`].
impl Eq for TextPattern {}

impl TextPattern {
    /// Whether it matches the text.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        self.wildcard.matches(text)
    }
}

impl FromStr for TextPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wildcard = Wildcard::parse(text).map_err(|why| format!("{text:?} {why}"))?;
        let text = text.into();
        Ok(Self { text, wildcard })
    }
}

impl fmt::Display for TextPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

macro_rules! as_text {
    ($name:ident) => {
        impl TryFrom<String> for $name {
            type Error = String;

            fn try_from(text: String) -> Result<Self, String> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(pattern: $name) -> Self {
                pattern.to_string()
            }
        }
    };
}

as_text!(ActionPattern);
as_text!(ResourcePattern);
as_text!(TextPattern);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_written_as_they_were_read() {
        for text in [
            "*",
            "queue:*",
            "*:get",
            "topic:publish",
            "cluster:add_member",
        ] {
            let read = text.parse::<ActionPattern>().map(|it| it.to_string());
            assert_eq!(read.as_deref(), Ok(text));
        }
        for text in [
            "*",
            "cluster",
            "queue/*",
            "subscription/shop/a*b",
            "queue/123456789012:a*",
        ] {
            let read = text.parse::<ResourcePattern>().map(|it| it.to_string());
            assert_eq!(read.as_deref(), Ok(text));
        }
    }

    #[test]
    fn words_that_mean_nothing_are_refused() {
        for text in [
            "",
            "queue",
            "queue:",
            "queue:fly",
            "topic:ack",
            "que:get",
            "queue:get:get",
        ] {
            assert!(text.parse::<ActionPattern>().is_err(), "{text}");
        }
        for text in [
            "",
            "queue",
            "orders",
            "que/orders",
            "cluster/a",
            "queue/a**b",
        ] {
            assert!(text.parse::<ResourcePattern>().is_err(), "{text}");
        }
    }
}
