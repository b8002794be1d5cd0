//! The settings of the protocol adapters.

use std::sync::Arc;

use millrace_model::Account;

/// The account, region and URL that AWS clients see, and how strictly their requests are checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The number of the default account: 12 digits.
    pub account: String,
    /// The region for requests that do not name one.
    pub region: String,
    /// The broker's URL behind a proxy, such as `https://queues.example.com`. By default, URLs in
    /// responses use the request's host.
    pub public_url: Option<String>,
    /// Whether to refuse harmless requests that AWS refuses, such as a second purge in a minute.
    pub is_strict: bool,
}

impl Settings {
    /// Returns the settings for clients of `account`. Only the default account has a configurable
    /// number.
    pub(crate) fn for_account(self: Arc<Self>, account: Account) -> Arc<Self> {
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
