//! The patterns with which policies match actions and resources.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{AccessRequest, Action, Kind};
use crate::base::account::Account;
use crate::filter::Wildcard;

/// A set of actions: `queue:receive`, `queue:*` (all of a kind), `*:get` (on all kinds), or `*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ActionPattern {
    kind: Option<Kind>,
    action: Option<Action>,
}

impl ActionPattern {
    /// Whether it matches the action of the request.
    #[must_use]
    pub fn matches(self, access: &AccessRequest<'_>) -> bool {
        self.kind.is_none_or(|it| it == access.kind)
            && self.action.is_none_or(|it| it == access.action)
    }

    /// Whether it matches an action of one of these kinds.
    pub(super) fn is_of(self, kinds: &[Kind]) -> bool {
        self.kind.is_none_or(|it| kinds.contains(&it))
    }

    /// The kind that it names; `None` for a wildcard.
    pub(super) fn kind(self) -> Option<Kind> {
        self.kind
    }

    /// The actions of `kind` that it matches.
    pub(super) fn actions_of(self, kind: Kind) -> impl Iterator<Item = Action> {
        let all = kind.actions().iter().copied();
        all.filter(move |it| self.is_of(&[kind]) && self.action.is_none_or(|own| own == *it))
    }

    /// The action, if the pattern is exactly one action of `kind`.
    pub(super) fn single(self, kind: Kind) -> Result<Action, String> {
        let action = self.action.filter(|_| self.kind == Some(kind));
        let word = kind.word();
        action.ok_or_else(|| format!("specify one action of a {word}, such as `{word}:get`"))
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
        let form = || {
            format!(
                "{text:?} is not an action: use a form such as `queue:receive`, `queue:*` or `*`"
            )
        };
        let (kind, action) = text.split_once(':').ok_or_else(form)?;
        let kind = match kind {
            "*" => None,
            _ => Some(kind_called(kind).ok_or_else(|| no_kind(kind))?),
        };
        let known = kind.map_or(Action::ALL, Kind::actions);
        let found = known.iter().find(|it| it.word() == action).copied();
        if found.is_none() && action != "*" {
            let known: Vec<_> = known.iter().map(|it| it.word()).collect();
            let known = known.join(", ");
            return Err(format!(
                "{text:?} is not an action; expected one of {known}"
            ));
        }
        Ok(Self {
            kind,
            action: found,
        })
    }
}

/// The kind and the name in `queue/orders`; `cluster` and `audit` have no name.
pub(super) fn thing(text: &str) -> Result<(Kind, &str), String> {
    if let Some(kind) = kind_called(text).filter(|kind| !kind.has_names()) {
        return Ok((kind, ""));
    }
    let form = || {
        format!(
            "{text:?} is not a resource: use a form such as `queue/orders`, or `queue/*` for all"
        )
    };
    let (kind, name) = text.split_once('/').ok_or_else(form)?;
    let found = kind_called(kind).filter(|kind| kind.has_names());
    Ok((found.ok_or_else(|| no_kind(kind))?, name))
}

fn kind_called(word: &str) -> Option<Kind> {
    Kind::ALL.iter().find(|it| it.word() == word).copied()
}

fn no_kind(word: &str) -> String {
    let known: Vec<_> = Kind::ALL.iter().map(|it| it.word()).collect();
    let known = known.join(", ");
    format!("{word:?} is not a resource type; expected one of {known}")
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
    kind: Option<Kind>,
    account: Option<Account>,
    name: Wildcard,
    /// The second interpretation of `collaborator/NUMBER:NAME`: the number is the collaborator's
    /// home account, and the entry belongs to the account that has the policy.
    guest: Option<Box<Wildcard>>,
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

    /// Whether it matches the resource of this kind, account and name, in a policy of `reader`.
    pub(super) fn names(&self, kind: Kind, owner: Account, name: &str, reader: Account) -> bool {
        self.wildcards(kind, owner, reader)
            .any(|it| it.matches(name))
    }

    /// The patterns for names of this kind and account, in a policy of `reader`.
    fn wildcards(
        &self,
        kind: Kind,
        owner: Account,
        reader: Account,
    ) -> impl Iterator<Item = &Wildcard> {
        let name = self.is_of(kind, owner, reader).then_some(&self.name);
        let guest = self.guest.as_deref();
        let guest = guest.filter(|_| kind == Kind::Collaborator && owner == reader);
        name.into_iter().chain(guest)
    }

    /// Whether it can match resources of this kind and account. `*` alone matches in all accounts.
    fn is_of(&self, kind: Kind, owner: Account, reader: Account) -> bool {
        let is_theirs = || kind.is_of_broker() || self.account.unwrap_or(reader) == owner;
        self.kind.is_none_or(|it| it == kind && is_theirs())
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
        let (Some((begin, _)), Some((_, end))) =
            (access.name.split_once('*'), access.name.rsplit_once('*'))
        else {
            return self.matches(access);
        };
        self.wildcards(access.kind, access.owner, access.reader)
            .any(|it| it.may_have_ends(begin, end))
    }

    /// Whether one of the actions applies to resources of its kind.
    pub(super) fn suits(&self, actions: &[ActionPattern]) -> bool {
        let kinds = actions.iter().map(|action| action.kind);
        let mut kinds =
            kinds.filter(|kind| kind.is_none() || self.kind.is_none_or(|it| Some(it) == *kind));
        kinds.next().is_some()
    }
}

impl FromStr for ResourcePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, name) = match text {
            "*" => (None, "*"),
            _ => thing(text).map(|(kind, name)| (Some(kind), name))?,
        };
        let is_collaborator = kind == Some(Kind::Collaborator);
        let parse = |name: &str| {
            // The catalog has a dot between a collaborator's account and name.
            let stored = is_collaborator.then(|| name.replace(':', "."));
            let parsed = Wildcard::parse(stored.as_deref().unwrap_or(name));
            parsed.map_err(|why| format!("{text:?} {why}"))
        };
        let (account, short) = Account::split(name);
        let guest = (is_collaborator && account.is_some()).then(|| parse(name));
        let guest = guest.transpose()?.map(Box::new);
        let name = parse(short)?;
        Ok(Self {
            text: text.into(),
            kind,
            account,
            name,
            guest,
        })
    }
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
