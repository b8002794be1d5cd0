//! The record of a project's last write to a resource. The broker stores it with the resource.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use data_encoding::HEXLOWER;
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::config::fields::Fields;

// The names under which the broker stores a record's other members, among the digests of fields.
const SOURCE: &str = "_source";
const PREVIOUS: &str = "_previous";
const ENVIRONMENT: &str = "_environment";
const INCLUDED: &str = "_included";

/// Digests by field. An absent field has none.
pub(super) type Digests = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct LastApplied {
    pub(super) project: String,
    pub(super) fields: Digests,
    /// The digest of the resource as the file spells it. While it is unchanged, so are the digests
    /// of the fields, and a plan need not ask the broker for the defaults.
    pub(super) source: Option<String>,
    /// The digest of the version that the last deployment replaced, and that a rollback restores.
    pub(super) previous: Option<String>,
    /// The environment of the last write, encoded by [`LastApplied::encode_name`].
    pub(super) environment: Option<String>,
    /// Where any apply has put the content of a file into a plugin's configuration.
    pub(super) included: Places,
    /// Whether a digest differs from the stored one, because other lookups are now external or the
    /// trial that wrote it was interrupted.
    pub(super) is_rebased: bool,
}

/// The places in plugins' configurations that a plan hides. Each has one bit, so that any number
/// fits into a record. Two can share a bit, which only hides more.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Places(pub(super) u128);

impl Places {
    pub(super) fn of(place: &str) -> Self {
        Self(1 << (Sha256::digest(place)[0] % 128))
    }

    pub(super) fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

pub(super) fn digest(value: &Value) -> String {
    digest_of_bytes(value.to_string().as_bytes())
}

/// Returns the first 64 bits of the SHA-256, in hex.
pub(super) fn digest_of_bytes(bytes: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(bytes)[..8])
}

pub(super) fn digests(fields: &Fields) -> Digests {
    let values = fields.values.iter();
    values
        .map(|(name, value)| (name.clone(), digest(value)))
        .collect()
}

impl LastApplied {
    /// Reads the record in a response that shows a resource.
    pub(super) fn from_response(response: &Value) -> Option<Self> {
        #[derive(Deserialize)]
        struct Stored {
            name: String,
            digests: Digests,
        }
        let Stored { name, mut digests } = Stored::deserialize(response.get("project")?).ok()?;
        let included = digests.remove(INCLUDED).unwrap_or_default();
        Some(Self {
            included: Places(u128::from_str_radix(&included, 16).unwrap_or_default()),
            project: name,
            source: digests.remove(SOURCE),
            previous: digests.remove(PREVIOUS),
            environment: digests.remove(ENVIRONMENT),
            fields: digests,
            is_rebased: false,
        })
    }

    /// Reduces a name to the characters and the length that a record allows.
    pub(super) fn encode_name(name: &str) -> String {
        let encode = |letter: char| {
            if letter.is_ascii_alphanumeric() {
                letter.to_ascii_lowercase()
            } else {
                '_'
            }
        };
        let word: String = name.chars().take(32).map(encode).collect();
        if word.is_empty() {
            "_".to_owned()
        } else {
            word
        }
    }

    /// Takes the digests of the `names` from `fields`.
    pub(super) fn adopt(&mut self, names: &[String], fields: &Fields) {
        for name in names {
            match fields.values.get(name) {
                Some(value) => self.fields.insert(name.clone(), digest(value)),
                None => self.fields.remove(name),
            };
        }
    }

    /// Returns whether it belongs to a project. A write without one keeps the stored record.
    pub(super) fn has_project(&self) -> bool {
        !self.project.is_empty()
    }

    /// Returns the value of the header `Millrace-Project`.
    pub(super) fn header(&self) -> String {
        let mut header = self.project.clone();
        for (name, digest) in &self.fields {
            let _ = write!(header, "; {name}={digest}");
        }
        for (name, value) in [
            (SOURCE, &self.source),
            (PREVIOUS, &self.previous),
            (ENVIRONMENT, &self.environment),
        ] {
            if let Some(value) = value {
                let _ = write!(header, "; {name}={value}");
            }
        }
        if self.included != Places::default() {
            let _ = write!(header, "; {INCLUDED}={:x}", self.included.0);
        }
        header
    }

    /// Returns whether this stored record makes it unnecessary to write `wanted`.
    pub(super) fn covers(&self, wanted: &Self) -> bool {
        self.project == wanted.project
            && !self.is_rebased
            && self.fields == wanted.fields
            && self.included == wanted.included
    }
}
