//! [`ComponentKey`]: the names under which compiled code is kept.
//!
//! Code that was compiled from the component alone is *common*: all accounts run it. Code that
//! reuses an account's cached functions is *private* to that account, because its earlier uploads
//! have filled that cache.

use millrace_model::Account;
use millrace_model::config::plugin::PluginVersion;

/// A component, and the account that will run it.
#[derive(Clone, Debug)]
pub(crate) struct ComponentKey {
    pub(crate) digest: String,
    pub(crate) account: Account,
}

impl ComponentKey {
    /// Returns the key of a stored version, which must have its full name.
    pub(crate) fn of(version: &PluginVersion) -> Self {
        Self {
            digest: version.digest.clone(),
            account: version.name.account().unwrap_or_default(),
        }
    }

    /// Returns the name of the common code.
    pub(crate) fn common(&self) -> &str {
        &self.digest
    }

    /// Returns the name of the account's private code. It starts with [`Self::common`].
    pub(crate) fn private(&self) -> String {
        format!("{}-{}", self.digest, self.account)
    }

    /// Returns both names of the code.
    pub(crate) fn names(&self) -> [String; 2] {
        [self.private(), self.digest.clone()]
    }

    /// Returns the name of the account's function cache.
    pub(crate) fn functions(&self) -> String {
        format!("functions-{}", self.account)
    }
}
