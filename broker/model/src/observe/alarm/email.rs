//! Email recipients of alarm notifications.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::limit;
use crate::problem::Problem;

/// Email recipients. Mail is sent through the server set with `serve --smtp-url`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Email {
    /// The recipients' addresses.
    #[schema(min_items = 1, max_items = 10)]
    pub to: Vec<MailAddress>,
}

impl Email {
    /// Validates the number of recipients.
    pub(super) fn problem(&self) -> Option<Problem> {
        let count = self.to.len();
        let count_max = limit::NOTIFIER_ADDRESSES_MAX;
        if (1..=count_max).contains(&count) {
            return None;
        }

        let detail = format!("must have 1 to {count_max} addresses, got {count}");
        Some(Problem::new("/email/to", "out_of_range", detail))
    }
}

/// An email address, such as `ops@example.org`. It contains nothing that a mail server could
/// interpret as a command or another header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct MailAddress(String);

/// Longest part before the `@`, and longest address, in bytes (RFC 5321).
const LOCAL_BYTES_MAX: usize = 64;
const ADDRESS_BYTES_MAX: usize = 254;

impl MailAddress {
    /// The address as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for MailAddress {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if !is_address(&text) {
            return Err("must be an email address, such as ops@example.org");
        }
        Ok(Self(text))
    }
}

fn is_address(text: &str) -> bool {
    let Some((local, host)) = text.split_once('@') else {
        return false;
    };
    if local.len() > LOCAL_BYTES_MAX || text.len() > ADDRESS_BYTES_MAX {
        return false;
    }

    let is_local_byte =
        |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~".contains(&byte);
    let is_host_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let has_outer_hyphen = |label: &str| label.starts_with('-') || label.ends_with('-');
    has_parts(local, is_local_byte)
        && has_parts(host, is_host_byte)
        && !host.split('.').any(has_outer_hyphen)
}

/// Whether `text` consists of non-empty, dot-separated parts whose bytes pass `is_one`.
fn has_parts(text: &str, is_one: impl Fn(u8) -> bool) -> bool {
    let mut parts = text.split('.');
    parts.all(|part| !part.is_empty() && part.bytes().all(&is_one))
}

impl From<MailAddress> for String {
    fn from(address: MailAddress) -> Self {
        address.0
    }
}

impl fmt::Display for MailAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl PartialSchema for MailAddress {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .pattern(Some(
                "^[A-Za-z0-9_+-]{1,64}@[A-Za-z0-9]{1,60}(\\.[A-Za-z0-9]{1,60}){0,2}$",
            ))
            .max_length(Some(ADDRESS_BYTES_MAX))
            .into()
    }
}

impl ToSchema for MailAddress {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_one_and_nothing_else() {
        let read = |text: &str| MailAddress::try_from(text.to_owned());
        for right in [
            "ops@example.org",
            "a.b+c@mail.example.org",
            "root@localhost",
        ] {
            assert!(read(right).is_ok(), "{right}");
        }
        for wrong in [
            "ops",
            "@example.org",
            "ops@",
            "a..b@example.org",
            "a@b@example.org",
            "Ops <ops@example.org>",
            "a@example.org, b@example.org",
            "a@example.org\r\nRCPT TO:<b@example.org>",
            "a@example.org\nBcc: b@example.org",
            "ops@exämple.org",
            "ops@-example.org",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
        assert!(read(&format!("{}@example.org", "a".repeat(65))).is_err());
    }
}
