//! Users, their teams, and the keys that authenticate them.

mod account;
mod limits;

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::auth::access::PolicyConfig;
use crate::base::digest::Digest;
use crate::base::encoding::json_text;
use crate::base::id::KeyId;
use crate::base::name::Name;
use crate::limit;
use crate::problem::Problem;
use crate::time::Timestamp;

pub use account::{AccountConfig, AccountLimits, CollaboratorConfig};
pub use limits::RequestLimits;

/// The configuration of a user (`docs/operate/security.md`): a person or a program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct UserConfig {
    /// The user's policies, in addition to those of their teams. A user without any policy has no
    /// permissions.
    #[schema(max_items = 20)]
    pub policies: Vec<Name>,
    /// The teams that the user belongs to.
    #[schema(max_items = 10)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<Name>,
    /// Whether the user's keys are rejected.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    /// The user's request limits, per node.
    #[serde(skip_serializing_if = "RequestLimits::is_unlimited")]
    pub limits: RequestLimits,
}

impl UserConfig {
    /// The problems of the configuration; empty if it is valid.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = too_many("/policies", limit::USER_POLICIES_MAX, &self.policies);
        problems.extend(too_many("/teams", limit::USER_TEAMS_MAX, &self.teams));
        problems.extend(self.limits.problems());
        problems
    }
}

/// The configuration of a team: users who share permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TeamConfig {
    /// The policies that apply to each user of the team.
    #[schema(max_items = 20)]
    pub policies: Vec<Name>,
}

impl TeamConfig {
    /// The problems of the configuration; empty if it is valid.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        too_many("/policies", limit::USER_POLICIES_MAX, &self.policies)
    }
}

fn too_many(pointer: &str, most: usize, names: &[Name]) -> Vec<Problem> {
    let count = names.len();
    let detail = format!("must have at most {most} items, got {count}");
    let problem = (count > most).then(|| Problem::new(pointer, "out_of_range", detail));
    problem.into_iter().collect()
}

/// The settings of a key, given when the key is created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyConfig {
    /// When the key expires; `None` for never.
    pub expires_at: Option<Timestamp>,
    /// Narrows the rights of the key: both this policy and the user's rights must allow a request.
    pub restriction: Option<PolicyConfig>,
    /// The random part of the access key id, if the key signs requests. Such a key has no token.
    pub access: Option<AccessSalt>,
}

/// The random part of an access key id. The broker derives the secret of the key from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessSalt(pub u64);

/// The id of a key that signs requests, in a form that the SDKs of AWS and Tencent Cloud accept:
/// `AKID` and 32 lowercase hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessKeyId {
    /// The number of the key.
    pub key: KeyId,
    /// Distinguishes keys with the same number: after a restore from a backup, numbers can repeat.
    pub salt: AccessSalt,
}

/// The prefix of access key ids.
const ACCESS_KEY: &str = "AKID";

impl AccessKeyId {
    /// Parses an id; `None` if the text does not have the form that this broker uses.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(ACCESS_KEY)?;
        let is_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        if digits.len() != 32 || !digits.bytes().all(is_hex) {
            return None;
        }
        let number = |digits| u64::from_str_radix(digits, 16).ok();
        Some(Self {
            salt: AccessSalt(number(&digits[..16])?),
            key: KeyId(number(&digits[16..])?),
        })
    }
}

impl fmt::Display for AccessKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ACCESS_KEY}{:016x}{:016x}", self.salt.0, self.key.0)
    }
}

json_text::texts!(Key);

/// A key of a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// The number of the key. It is never used again, unless the broker is restored from a backup.
    pub id: KeyId,
    /// The user.
    pub user: Name,
    /// The digest of the secret, which belongs to a token or to an access key. The broker does not
    /// keep the secret itself.
    pub digest: Digest,
    /// When it was created.
    pub created_at: Timestamp,
    /// The expiry, the restriction and the kind of the key.
    pub config: KeyConfig,
}

impl Key {
    /// The id under which the key signs requests, if it does.
    #[must_use]
    pub fn access_key_id(&self) -> Option<AccessKeyId> {
        let salt = self.config.access?;
        Some(AccessKeyId { key: self.id, salt })
    }

    /// Whether the key has expired at `now`.
    #[must_use]
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.config.expires_at.is_some_and(|end| end <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_key_ids_are_read_as_they_are_written() {
        let id = AccessKeyId {
            key: KeyId(77),
            salt: AccessSalt(u64::MAX - 3),
        };
        let text = id.to_string();
        assert_eq!(text, "AKIDfffffffffffffffc000000000000004d");
        assert_eq!(AccessKeyId::read(&text), Some(id));
        for other in [
            "AKIAIOSFODNN7EXAMPLE",
            "",
            "AKID",
            &text[1..],
            &text[..35],
            &text.to_uppercase(),
        ] {
            assert_eq!(AccessKeyId::read(other), None, "{other:?}");
        }
    }
}
