//! What clients of other services expect to be told.

use std::sync::Arc;

use millrace_model::Account;

/// What clients of AWS are told of the broker, and whether it is as strict as AWS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The number of the default account: 12 digits.
    pub account: String,
    /// The region of requests that name none.
    pub region: String,
    /// Where clients reach the broker, as in `https://queues.example.com`, if that is not the
    /// address that they ask: behind a proxy.
    pub public_url: Option<String>,
    /// Whether to refuse harmless requests that AWS refuses, such as a second purge in a minute.
    pub is_strict: bool,
}

impl Settings {
    /// The settings for clients of `account`. Only the default account has a configurable number.
    pub(crate) fn within(self: Arc<Self>, account: Account) -> Arc<Self> {
        if account.is_default() {
            return self;
        }
        let account = account.to_string();
        Arc::new(Self {
            account,
            ..(*self).clone()
        })
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            account: "000000000000".to_owned(),
            region: "us-east-1".to_owned(),
            public_url: None,
            is_strict: false,
        }
    }
}
