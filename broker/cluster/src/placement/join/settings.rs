//! Compares the settings that must be equal on all nodes, without revealing them.

use serde::{Deserialize, Serialize};

use crate::options::SharedSettings;

/// Sent after an application. Releases before format 3 neither send nor read it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Details {
    /// The node's peer address, known before it listens there.
    pub(super) address: String,
    /// The name of each setting, with a signature of the challenge by each of its values.
    pub(super) settings: Vec<(String, Vec<[u8; 32]>)>,
}

pub(super) fn sign(
    settings: Option<&dyn SharedSettings>,
    challenge: &[u8],
) -> Vec<(String, Vec<[u8; 32]>)> {
    let sign = |value: &String| {
        let key = blake3::derive_key("millrace join setting", value.as_bytes());
        *blake3::keyed_hash(&key, challenge).as_bytes()
    };
    let settings = settings.map(SharedSettings::values).unwrap_or_default();
    let signed = settings.iter();
    signed
        .map(|(name, values)| ((*name).to_owned(), values.iter().map(sign).collect()))
        .collect()
}

impl Details {
    /// Describes how the node's settings differ from those of the member, if they do.
    pub(super) fn mismatch(&self, own: &[(String, Vec<[u8; 32]>)]) -> Option<String> {
        let differences = own.iter().filter_map(|(name, own)| {
            let (_, theirs) = self.settings.iter().find(|(other, _)| other == name)?;
            let difference = match (own.first(), theirs.is_empty()) {
                (None, true) => return None,
                (Some(current), false) if theirs.contains(current) => return None,
                (None, false) => "is set only on this node",
                (Some(_), true) => "is set in the cluster, but not on this node",
                (Some(_), false) => "differs from the cluster's",
            };
            Some(format!("{name} {difference}"))
        });
        let differences = differences.collect::<Vec<_>>().join(", and ");
        (!differences.is_empty()).then(|| format!("{differences}: it must be equal on all nodes"))
    }
}
