//! [`Certificates`]: those of the nodes of a cluster, as `millrace cert` makes them.

use std::path::Path;

use tempfile::TempDir;

use crate::broker::Broker;
use crate::cli::cli;

/// An authority, and the certificates that it has signed.
#[derive(Debug)]
pub struct Certificates(TempDir);

impl Certificates {
    /// An authority that has signed nothing yet.
    #[must_use]
    pub fn make() -> Self {
        Self(TempDir::new().expect("a temporary folder"))
    }

    /// The folder with their files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.0.path()
    }

    /// Makes the certificates of these nodes anew. `clock` are variables that make another time of day
    /// for the command: certificates are good for a year from then on.
    pub fn renew(&self, nodes: &[u64], clock: &[(String, String)]) {
        for node in nodes {
            let file = self.folder().join(format!("node-{node}.pem"));
            std::fs::remove_file(file).expect("the node has a certificate");
            self.certify(*node, clock);
        }
    }

    fn certify(&self, node: u64, clock: &[(String, String)]) {
        let make = cli(&format!("cert cluster --node {node}=localhost"));
        make.arg(self.folder()).envs(clock.iter().cloned()).ok();
    }

    /// From its next start on, the broker has the certificate of this node.
    pub fn give(&self, broker: &mut Broker, node: u64) {
        self.certify(node, &[]);
        for (variable, file) in [
            ("MILLRACE_PEER_CERT", format!("node-{node}.pem")),
            ("MILLRACE_PEER_KEY", format!("node-{node}-key.pem")),
            ("MILLRACE_PEER_CA", "ca.pem".to_owned()),
        ] {
            let file = self.folder().join(file);
            broker.set(variable, file.to_str().expect("text"));
        }
    }
}
