//! Accounts: each has its own queues, topics, plugins, schedules and users, and does not see those
//! of others.
//!
//! The catalog stores a resource under its full name, `123456789012:orders`. Within the account it
//! is called `orders`; [`crate::scope`] converts between the two forms.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Digits of the number of an account.
const DIGITS: usize = 12;

/// An account, identified by its number. It sorts like its text.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Account(u64);

impl Account {
    /// The account that always exists. It owns the cluster and the other accounts, and the names of
    /// its resources have no prefix.
    pub const DEFAULT: Self = Self(0);

    /// Whether this is [`Account::DEFAULT`].
    #[must_use]
    pub fn is_default(self) -> bool {
        self == Self::DEFAULT
    }

    /// Splits the account prefix, if any, off a name such as `123456789012:orders`.
    #[must_use]
    pub fn split(text: &str) -> (Option<Self>, &str) {
        let bytes = text.as_bytes();
        if bytes.get(DIGITS) != Some(&b':') {
            return (None, text);
        }
        match text[..DIGITS].parse() {
            Ok(account) => (Some(account), &text[DIGITS + 1..]),
            Err(_) => (None, text),
        }
    }

    /// The full form of a name that is used in this account.
    #[must_use]
    pub fn full(self, name: &str) -> Cow<'_, str> {
        let (account, short) = Self::split(name);
        let account = account.unwrap_or(self);
        if account.is_default() {
            short.into()
        } else {
            format!("{account}:{short}").into()
        }
    }

    /// The form of a full name within this account, whose own resources have no prefix.
    #[must_use]
    pub fn short(self, full: &str) -> Cow<'_, str> {
        let (account, short) = Self::split(full);
        let account = account.unwrap_or_default();
        if account == self {
            short.into()
        } else {
            format!("{account}:{short}").into()
        }
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:012}", self.0)
    }
}

/// The text is not the number of an [`Account`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an account id has 12 digits, such as 123456789012")]
pub struct NoAccount;

impl FromStr for Account {
    type Err = NoAccount;

    fn from_str(text: &str) -> Result<Self, NoAccount> {
        if text.len() != DIGITS || !text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(NoAccount);
        }
        text.parse().map(Self).map_err(|_| NoAccount)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn an_account_is_a_number_of_twelve_digits() {
        for text in ["000000000000", "000000000007", "999999999999"] {
            assert_eq!(text.parse::<Account>().unwrap().to_string(), text);
        }
        for text in ["", "1", "00000000000x", "+00000000001", "1234567890123"] {
            assert_eq!(text.parse::<Account>(), Err(NoAccount), "{text:?}");
        }
    }

    #[test]
    fn names_are_short_at_home_and_full_elsewhere() {
        let shop: Account = "123456789012".parse().unwrap();
        for (said, full) in [
            ("orders", "123456789012:orders"),
            ("123456789012:orders", "123456789012:orders"),
            ("000000000000:orders", "orders"),
            ("222222222222:orders", "222222222222:orders"),
        ] {
            assert_eq!(shop.full(said), full);
            assert_eq!(shop.full(&shop.short(full)), full);
        }
        assert_eq!(shop.short("orders"), "000000000000:orders");
        assert_eq!(shop.short("123456789012:orders"), "orders");
        assert_eq!(Account::DEFAULT.full("000000000000:orders"), "orders");
        assert_eq!(Account::DEFAULT.short("orders"), "orders");
        assert_eq!(Account::split("12345678901é:x"), (None, "12345678901é:x"));
    }
}
