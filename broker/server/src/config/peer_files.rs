//! The files that encrypt the connections between nodes.

use millrace_cli::failure::Usage;
use millrace_trust::PeerFiles;

use super::Config;

impl Config {
    /// The files that encrypt the connections between nodes, if they are named.
    ///
    /// # Errors
    /// [`Usage`] when one of the three is missing.
    pub(crate) fn peer_files(&self) -> Result<Option<PeerFiles>, Usage> {
        match (&self.peer_cert, &self.peer_key, &self.peer_ca) {
            (None, None, None) => Ok(None),
            (Some(certificate), Some(key), Some(authority)) => Ok(Some(PeerFiles {
                certificate: certificate.clone(),
                key: key.clone(),
                authority: authority.clone(),
            })),
            _ => Err(Usage::new(
                "peer_cert, peer_key and peer_ca: set all three or none",
            )),
        }
    }
}
