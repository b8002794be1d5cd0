//! Names of topics, subscriptions, queues, plugins and destinations.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

use crate::base::account::Account;
use crate::limit;

/// A name: `[A-Za-z0-9_-][A-Za-z0-9._-]{0,255}` (`docs/reference/api.md`, Conventions), which
/// covers the topic and queue names of SNS, SQS and CMQ. A name in another account has the account
/// number as a prefix: `123456789012:orders`. Cheap to clone; ordered by its bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Name(Arc<str>);

/// The text is not a [`Name`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a name must have 1 to 256 letters, digits, '.', '_' or '-', and must not start with '.'; \
     got {0:?}"
)]
pub struct BadName(String);

impl Name {
    /// Validates `text` as a name.
    ///
    /// # Errors
    /// [`BadName`] when the text is empty, too long or holds a character that is not allowed.
    pub fn new(text: &str) -> Result<Self, BadName> {
        if is_name(text) {
            return Ok(Self(text.into()));
        }
        Err(BadName(
            text.chars().take(limit::NAME_BYTES_MAX + 1).collect(),
        ))
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The account prefix, if there is one.
    #[must_use]
    pub fn account(&self) -> Option<Account> {
        Account::split(&self.0).0
    }

    /// The full form of this name, as it is used in `account`.
    #[must_use]
    pub fn full(&self, account: Account) -> Self {
        self.called(&account.full(&self.0))
    }

    /// The form of this full name that `account` uses.
    #[must_use]
    pub fn short(&self, account: Account) -> Self {
        self.called(&account.short(&self.0))
    }

    /// The name in lower case.
    #[must_use]
    pub fn in_small_letters(&self) -> Self {
        self.called(&self.0.to_ascii_lowercase())
    }

    /// The empty text: not a valid name, but a lower bound for ranges of names.
    pub(crate) fn before_all() -> Self {
        Self(Arc::default())
    }

    fn called(&self, text: &str) -> Self {
        if text == &*self.0 {
            self.clone()
        } else {
            Self(text.into())
        }
    }
}

fn is_name(text: &str) -> bool {
    let (_, own) = Account::split(text);
    let bytes = own.as_bytes();
    bytes.len() <= limit::NAME_BYTES_MAX
        && bytes.first().is_some_and(|first| *first != b'.')
        && bytes
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte))
}

impl FromStr for Name {
    type Err = BadName;
    fn from_str(text: &str) -> Result<Self, BadName> {
        Self::new(text)
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::new(&text).map_err(serde::de::Error::custom)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl utoipa::PartialSchema for Name {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        utoipa::openapi::ObjectBuilder::new()
            .schema_type(utoipa::openapi::schema::Type::String)
            .pattern(Some("^([0-9]{12}:)?[A-Za-z0-9_-][A-Za-z0-9._-]{0,255}$"))
            .into()
    }
}

impl utoipa::ToSchema for Name {}

/// Whether a name matches a pattern of the same account, in which `*` matches any text.
#[must_use]
pub fn matches_pattern<'n>(pattern: &str, name: &'n str) -> bool {
    let ((account, pattern), (own, name)) = (Account::split(pattern), Account::split(name));
    if account != own {
        return false;
    }
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    // The leftmost match of each part leaves the most text for the following parts.
    let after = |name: Option<&'n str>, part: &str| Some(name?.split_once(part)?.1);
    let left = middle.split('*').fold(name.strip_prefix(first), after);
    left.is_some_and(|left| left.ends_with(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_no_dot_in_front_and_at_most_256_bytes() {
        let of_account = "123456789012:orders";
        for good in [
            "a",
            "Orders.eu_1-x",
            "1-orders.fifo",
            "_",
            &"a".repeat(256),
            of_account,
        ] {
            assert_eq!(
                Name::new(good).map(|name| name.to_string()),
                Ok(good.to_owned())
            );
        }
        let twice = format!("123456789012:{of_account}");
        for bad in [
            "",
            ".a",
            "a b",
            "ä",
            "a/b",
            "a\n",
            &"a".repeat(257),
            "12345:a",
            "123456789012:",
            &twice,
        ] {
            assert!(Name::new(bad).is_err(), "{bad:?} must be refused");
        }
    }

    #[test]
    fn a_star_stands_for_anything() {
        for (pattern, name) in [
            ("*", "orders"),
            ("orders", "orders"),
            ("orders-*", "orders-"),
            ("*-dlq", "orders-dlq"),
            ("o*e*s", "orders"),
            ("*a*b*", "xaxbx"),
            ("a*a", "aa"),
            ("123456789012:o*", "123456789012:orders"),
        ] {
            assert!(matches_pattern(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [
            ("", "orders"),
            ("order", "orders"),
            ("*-dlq", "orders-dlq2"),
            ("a*a", "a"),
            ("*b*a*", "ab"),
            ("*", "123456789012:orders"),
            ("123456789012:*", "orders"),
        ] {
            assert!(!matches_pattern(pattern, name), "{pattern} {name}");
        }
    }
}
