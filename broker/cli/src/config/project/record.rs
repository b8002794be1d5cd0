//! The record of a project's last write to a resource. The broker stores it with the resource.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::config::fields::Fields;

// The names under which the broker stores a record's other members, among the digests of fields.
const SOURCE: &str = "_source";
const PREVIOUS: &str = "_previous";
const ENVIRONMENT: &str = "_environment";

/// Digests by field. An absent field has none.
pub(super) type Digests = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Record {
    pub(super) project: String,
    pub(super) fields: Digests,
    /// The digest of the resource as the file spells it. While it is unchanged, so are the digests
    /// of the fields, and a plan need not ask the broker for the defaults.
    pub(super) source: Option<String>,
    /// The digest of the version that the last deployment replaced, and that a rollback restores.
    pub(super) previous: Option<String>,
    /// The environment of the last write, encoded by [`Record::encode_name`].
    pub(super) environment: Option<String>,
}

pub(super) fn digest(value: &Value) -> String {
    digest_of_bytes(value.to_string().as_bytes())
}

/// Returns the first 64 bits of the SHA-256, in hex.
pub(super) fn digest_of_bytes(bytes: &[u8]) -> String {
    let mut hex = String::new();
    for byte in &Sha256::digest(bytes)[..8] {
        let _ = write!(hex, "{byte:02x}");
    }
    hex
}

pub(super) fn digests(fields: &Fields) -> Digests {
    let values = fields.values.iter();
    values
        .map(|(name, value)| (name.clone(), digest(value)))
        .collect()
}

impl Record {
    /// Reads the record in a response that shows a resource.
    pub(super) fn from_response(response: &Value) -> Option<Self> {
        #[derive(Deserialize)]
        struct Stored {
            name: String,
            digests: Digests,
        }
        let Stored { name, mut digests } = Stored::deserialize(response.get("project")?).ok()?;
        Some(Self {
            project: name,
            source: digests.remove(SOURCE),
            previous: digests.remove(PREVIOUS),
            environment: digests.remove(ENVIRONMENT),
            fields: digests,
        })
    }

    /// Reduces a name to the characters and the length that a record allows.
    pub(super) fn encode_name(name: &str) -> String {
        let encode = |it: char| {
            if it.is_ascii_alphanumeric() {
                it.to_ascii_lowercase()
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
        header
    }
}
