//! [`ProjectRecord`]: which project file a resource comes from.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::name::Name;
use crate::limit;

/// What a project last wrote to a resource. Other writes keep it, so a client can tell a change of
/// the project's file from a change by hand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectRecord {
    /// The name of the project.
    #[schema(value_type = String)]
    pub name: Name,
    /// Digests of the file's fields. The broker stores them and does not interpret them.
    pub digests: BTreeMap<String, String>,
}

impl FromStr for ProjectRecord {
    type Err = String;

    /// Reads `shop; labels=9f86d081; paused=2c26b46b`.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.split(';').map(str::trim);
        let name =
            Name::new(parts.next().unwrap_or_default()).map_err(|error| error.to_string())?;

        let mut digests = BTreeMap::new();
        for part in parts {
            let pair = part.split_once('=');
            let Some((field, digest)) =
                pair.filter(|(field, digest)| is_word(field) && is_word(digest))
            else {
                let bytes_max = limit::PROJECT_WORD_BYTES_MAX;
                return Err(format!(
                    "expected FIELD=DIGEST, each of 1 to {bytes_max} lowercase letters, digits, \
                     '_' or '.'"
                ));
            };

            digests.insert(field.to_owned(), digest.to_owned());
            if digests.len() > limit::PROJECT_DIGESTS_MAX {
                let count_max = limit::PROJECT_DIGESTS_MAX;
                return Err(format!("a resource has at most {count_max} digests"));
            }
        }
        Ok(Self { name, digests })
    }
}

/// Whether a text is valid as a field or a digest.
fn is_word(word: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'.');
    (1..=limit::PROJECT_WORD_BYTES_MAX).contains(&word.len()) && word.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_a_name_and_a_bounded_list_of_digests() {
        let record: ProjectRecord = "shop; push.paused=1f;to=2e".parse().expect("a record");
        assert_eq!(record.name.as_str(), "shop");
        let digests = Vec::from_iter(record.digests.iter().map(|(k, v)| format!("{k} {v}")));
        assert_eq!(digests, ["push.paused 1f", "to 2e"]);
        let many: String = (0..65).map(|at| format!("; f{at}=0")).collect();
        for wrong in [
            "",
            "a b",
            "shop;",
            "shop; to",
            "shop; to=<",
            &format!("shop{many}"),
        ] {
            assert!(wrong.parse::<ProjectRecord>().is_err(), "{wrong}");
        }
    }
}
