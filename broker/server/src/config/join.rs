//! The settings with which a node joins a cluster.

use millrace_cli::failure::Usage;
use millrace_model::limit::ZONE_BYTES_MAX;

use super::{Config, ListenAddress};

impl Config {
    /// The address at which the other nodes reach a node that joins.
    pub(crate) fn advertised(&self) -> &ListenAddress {
        self.advertise.as_ref().unwrap_or(&self.peer_listen)
    }

    pub(super) fn validate_join(&self) -> Result<(), Usage> {
        let is_zone = |zone: &String| {
            (1..=ZONE_BYTES_MAX).contains(&zone.len())
                && zone
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        };
        if !self.zone.iter().all(is_zone) {
            return Err(Usage::new(format!(
                "zone: must be 1 to {ZONE_BYTES_MAX} letters, digits, `-`, `_` or `.`"
            )));
        }
        let problem = match &self.join {
            None if self.advertise.is_some() => "advertise: requires join",
            Some(member) if !member.is_specific() => {
                "join: must be the peer address of a member, such as one.example:7441"
            }
            Some(_) if self.cluster.contains(self.node) => return Ok(()),
            Some(_) if !self.advertised().is_specific() => {
                "advertise: set the HOST:PORT at which the other nodes reach this one"
            }
            Some(member) if member == self.advertised() => {
                "join: this is the node's own peer address; name a member, or change peer_listen"
            }
            _ => return Ok(()),
        };
        Err(Usage::new(problem))
    }
}
