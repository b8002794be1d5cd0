//! Lookups: immutable, versioned tables and secret keys, which the stages of a pipeline pin.

mod order;
mod rows;
mod shape;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::rows::InvalidRows;
pub use self::shape::{Column, TableShape};
pub use self::table::LookupTable;
use crate::base::account::Account;
use crate::base::digest;
use crate::base::encoding::json_text;
use crate::base::name::Name;
use crate::base::refusal::Refusal;
use crate::config::plugin::{Description, is_version};
use crate::limit;
use crate::problem::Problem;
use crate::time::Timestamp;

/// The interface through which a plugin reads lookups, without its patch version.
pub const IMPORT: &str = "millrace:plugin/lookups@0.1.";

/// Begins the digest of a secret lookup.
const SEALED_PREFIX: &str = "sealed:";

impl Description {
    /// Whether the plugin imports the interface `lookups`.
    #[must_use]
    pub fn has_lookups(&self) -> bool {
        self.imports.iter().any(|import| import.starts_with(IMPORT))
    }
}

/// The version of each lookup that a stage uses. The names have no account number: a lookup is in
/// the account of the stage's plugin.
pub type Pins = BTreeMap<Name, String>;

/// Validates the pins at `pointer`.
#[must_use]
pub fn pins_problem(pins: &Pins, pointer: &str) -> Option<Problem> {
    let max = limit::STAGE_LOOKUPS_MAX;
    if pins.len() > max {
        let detail = format!("a stage has at most {max} lookups, got {}", pins.len());
        return Some(Problem::new(pointer, "out_of_range", detail));
    }

    pins.iter().find_map(|(name, version)| {
        let (code, detail) = if name.account().is_some() {
            ("invalid_name", "write the name without an account number")
        } else if !is_version(version) {
            (
                "invalid_version",
                "a version must be 1 to 64 letters, digits, '.', '_', '+' or '-'",
            )
        } else {
            return None;
        };
        Some(Problem::new(format!("{pointer}/{name}"), code, detail))
    })
}

json_text::texts!(LookupVersion);

/// One version of a lookup, without its rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LookupVersion {
    /// The name of the lookup.
    pub name: Name,
    /// The version, as uploaded.
    pub version: String,
    /// Names the stored bytes: `sha256:` and their hex digest. A secret has a [`sealed_digest`].
    pub digest: String,
    /// The size of the stored bytes.
    pub bytes: u64,
    /// The number of rows.
    pub rows: u64,
    /// When it was first uploaded.
    pub uploaded_at: Timestamp,
    /// For a secret, the [`check_value`] of its rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_value: Option<String>,
    /// The name of the key's column in the file that a table was read from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

impl LookupVersion {
    /// Whether its values are secret keys.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        sealing_key_of(&self.digest).is_some()
    }

    /// Refuses a version of the other kind under its name. A stage that moved to such a version
    /// would fail on every event.
    ///
    /// # Errors
    /// `already_exists`.
    pub fn check_same_kind(&self, is_secret: bool) -> Result<(), Refusal> {
        let (_, name) = Account::split(self.name.as_str());
        let reason = match (self.is_secret(), is_secret) {
            (true, false) => "is secret: upload its versions as secrets too (`--secret`)",
            (false, true) => "is a table: give the secret another name",
            _ => return Ok(()),
        };
        Err(Refusal::AlreadyExists(format!("lookup {name:?} {reason}")))
    }

    /// `name@version`.
    #[must_use]
    pub fn label(&self) -> String {
        format!("{}@{}", self.name, self.version)
    }
}

/// A 24-bit digest of a secret's unsealed bytes, like the check value of a key in a hardware module.
/// It catches a typo once the sealing key is lost, and is too short to reveal a random key.
#[must_use]
pub fn check_value(plain: &[u8]) -> String {
    format!("{:.6}", digest::of(plain).to_string())
}

/// Identifies a sealing key without revealing it.
#[must_use]
pub fn sealing_key_id(key: &[u8; 32]) -> String {
    format!("{:.16}", digest::keyed(key, b"key id").to_string())
}

/// The digest of a secret lookup. It names the sealing key, so that a node can tell without reading
/// the bytes whether it can unseal them.
#[must_use]
pub fn sealed_digest(key: &[u8; 32], sealed: &[u8]) -> String {
    let key_id = sealing_key_id(key);
    format!("{SEALED_PREFIX}{key_id}:{}", digest::of(sealed))
}

/// The [`sealing_key_id`] in a [`sealed_digest`]; `None` for any other digest.
#[must_use]
pub fn sealing_key_of(digest: &str) -> Option<&str> {
    let (key_id, _) = digest.strip_prefix(SEALED_PREFIX)?.split_once(':')?;
    Some(key_id)
}

/// Finds the key among `keys` that has sealed the lookup with this digest.
#[must_use]
pub fn find_sealing_key(digest: &str, keys: &[[u8; 32]]) -> Option<[u8; 32]> {
    let key_id = sealing_key_of(digest)?;
    keys.iter()
        .copied()
        .find(|key| sealing_key_id(key) == key_id)
}
