//! Accounts, their quotas, and collaborators from other accounts.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{RequestLimits, UserConfig};
use crate::base::account::Account;
use crate::limit;
use crate::problem::Problem;

/// The configuration of an account (`docs/operate/security.md`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AccountConfig {
    /// A human-readable name.
    #[schema(max_length = 256)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub display_name: String,
    /// Whether all users and collaborators of the account are rejected.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    /// The account's quotas.
    pub limits: AccountLimits,
}

/// The quotas of an account. An absent quota is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AccountLimits {
    /// Maximum number of topics.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 0)]
    pub topics: Option<u64>,
    /// Maximum number of queues.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 0)]
    pub queues: Option<u64>,
    /// Maximum number of subscriptions across all topics.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 0)]
    pub subscriptions: Option<u64>,
    /// Maximum user requests per second, per node.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub requests_per_second: Option<u32>,
    /// Maximum bytes per second of events that users publish and send, per node.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 100_000_000)]
    pub bytes_per_second: Option<u32>,
    /// Maximum concurrent user requests per node, including long polls and streams.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub requests_in_flight: Option<u32>,
    /// Maximum open user connections, per node.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub connections: Option<u32>,
    /// Maximum bytes of queued messages and retained events. Each node measures once a second, so
    /// up to a second of events can exceed the limit.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 0)]
    pub stored_bytes: Option<u64>,
    /// Maximum bytes of all stored versions of lookups. More than 1 GiB has no effect.
    #[serde(
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 0)]
    pub lookup_bytes: Option<u64>,
}

impl AccountLimits {
    /// The limits that the requests of all users of the account share.
    #[must_use]
    pub fn of_requests(&self) -> RequestLimits {
        RequestLimits {
            requests_per_second: self.requests_per_second,
            bytes_per_second: self.bytes_per_second,
            requests_in_flight: self.requests_in_flight,
            connections: self.connections,
        }
    }
}

impl AccountConfig {
    /// Validates the configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let bytes = self.display_name.len();
        let bytes_max = limit::DISPLAY_NAME_BYTES_MAX;
        if bytes > bytes_max {
            let detail = format!("must be at most {bytes_max} bytes, got {bytes}");
            problems.push(Problem::new("/display_name", "out_of_range", detail));
        }

        problems.extend(self.limits.of_requests().problems());
        problems
    }
}

/// The permissions of a user from another account. Collaborators have no keys in this account, and
/// authenticate with those of their home account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CollaboratorConfig(pub UserConfig);

/// The separator between account and user in the name of a collaborator.
const DOT: &str = ".";

impl CollaboratorConfig {
    /// The catalog's name for a user of another account, `123456789012.ann`. It has a dot because a
    /// name has only one account prefix, which is the account where the collaborator works.
    #[must_use]
    pub fn name_of(home: Account, user: &str) -> String {
        format!("{home}{DOT}{user}")
    }

    /// The API form of such a name, `123456789012:ann`.
    #[must_use]
    pub fn user_of(name: &str) -> String {
        name.replacen(DOT, ":", 1)
    }
}

impl utoipa::PartialSchema for CollaboratorConfig {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        UserConfig::schema()
    }
}

impl ToSchema for CollaboratorConfig {}
