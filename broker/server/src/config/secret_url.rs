//! Settings whose URL may have a password.

use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A URL that may contain a password, which must not appear in logs or responses.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct SecretUrl(pub(super) String);

impl SecretUrl {
    /// Returns the URL without its credentials, for display.
    pub(super) fn masked(&self) -> String {
        match self.0.rsplit_once('@') {
            Some((own, server)) => {
                let scheme = own.split_once("://").map_or("", |(scheme, _)| scheme);
                format!("{scheme}://***@{server}")
            }
            None => self.0.clone(),
        }
    }
}

impl FromStr for SecretUrl {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.masked())
    }
}
