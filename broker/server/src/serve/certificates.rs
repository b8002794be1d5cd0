//! The certificates that this node presents to clients and peers. Reloads them when their files
//! change, and warns before they expire.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::anyhow;
use millrace_model::observe::report::Expiry;
use millrace_service::Service;
use millrace_transport::Encryption;
use millrace_trust::{PeerTls, ServerTls};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::{peers, tls};
use crate::config::Config;

/// How long before a certificate's expiry the warnings begin.
const REMIND_FROM: Duration = Duration::from_secs(14 * 24 * 3_600);

/// The interval between these warnings.
const REMIND_EVERY: Duration = Duration::from_secs(24 * 3_600);

/// The certificates that this node presents.
#[derive(Clone, Debug)]
pub(super) struct Certificates {
    /// For clients. Without it, they use plain HTTP.
    pub(super) clients: Option<Arc<ServerTls>>,
    /// For other nodes.
    peers: Option<Arc<PeerTls>>,
}

impl Certificates {
    /// Loads the configured certificates.
    ///
    /// # Errors
    /// When a certificate cannot be read, used or generated.
    pub(super) fn load(config: &Config, listens: SocketAddr) -> anyhow::Result<Self> {
        let peers = config.peer_files()?;
        let peers = peers.map(|files| PeerTls::load(config.node, files));
        let peers = peers
            .transpose()
            .map_err(|why| anyhow!("peer_cert: {why}"))?;
        Ok(Self {
            clients: tls::load(config, listens)?,
            peers: peers.map(Arc::new),
        })
    }

    /// Returns the encryption of peer connections.
    pub(super) fn encryption(&self, allow_plaintext: bool) -> Encryption {
        Encryption {
            guard: self.peers.clone().map(peers::guard),
            allow_plaintext,
        }
    }

    /// Reloads changed files, and warns of expiring certificates. Never returns.
    pub(super) async fn follow(self, service: Service) {
        let clients = async {
            if let Some(clients) = self.clients.clone() {
                let tls = Arc::clone(&clients);
                let read = |read| {
                    log_reload("clients", read);
                    service
                        .auth()
                        .end_logins(|certificate| tls.has_revoked(certificate));
                };
                clients.follow(read).await;
            }
        };
        let peers = async {
            if let Some(peers) = self.peers.clone() {
                peers.follow(|read| log_reload("peers", read)).await;
            }
        };
        tokio::join!(clients, peers, self.remind());
    }

    async fn remind(&self) {
        loop {
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
            let now = now.unwrap_or_default();
            for (certificate, expires) in self.expiries() {
                if let Some(text) = reminder(Duration::from_secs(expires), now) {
                    tracing::warn!(certificate, "{text}: replace its file");
                }
            }
            tokio::time::sleep(REMIND_EVERY).await;
        }
    }

    /// When each certificate expires, in seconds since 1970.
    fn expiries(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let clients = self.clients.as_ref().and_then(|tls| tls.expires());
        let peers = self.peers.as_ref().and_then(|tls| tls.expires());
        let all = [("clients", clients), ("peers", peers)];
        all.into_iter()
            .filter_map(|(certificate, expires)| Some((certificate, expires?)))
    }

    /// Registers the expiry times as metrics, which are read at each scrape.
    pub(super) fn register_metrics(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.clone()));
    }
}

impl Expiry for Certificates {
    fn first_end(&self) -> Option<u64> {
        self.expiries().map(|(_, expires)| expires).min()
    }
}

impl Collector for Certificates {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut family = encoder.encode_descriptor(
            "millrace_certificate_expires_timestamp_seconds",
            "Expiry time of this node's certificate, in seconds since the Unix epoch.",
            None,
            MetricType::Gauge,
        )?;
        for (certificate, expires) in self.expiries() {
            let labels = [("certificate", certificate)];
            family.encode_family(&labels)?.encode_gauge(&expires)?;
        }
        Ok(())
    }
}

fn log_reload(certificate: &'static str, read: Result<(), String>) {
    match read {
        Ok(()) => tracing::info!(certificate, "reloaded the certificate"),
        Err(why) => tracing::warn!(
            certificate,
            why,
            "the new certificate cannot be used; keeping the old one"
        ),
    }
}

/// Returns the warning for a certificate that expires soon, or else `None`. Both times are since
/// 1970.
fn reminder(expires: Duration, now: Duration) -> Option<String> {
    match expires.checked_sub(now) {
        None => Some("the certificate has expired".to_owned()),
        Some(left) if left < REMIND_FROM => {
            let days = left.as_secs() / (24 * 3_600);
            Some(format!("the certificate expires in {days} days"))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_warns_in_the_last_fourteen_days_of_a_certificate() {
        let day = |days: u64| Duration::from_secs(days * 24 * 3_600);
        let said = |expires| reminder(expires, day(100));
        assert_eq!(said(day(114)), None);
        let last = said(day(114) - Duration::from_secs(1));
        assert_eq!(last.as_deref(), Some("the certificate expires in 13 days"));
        assert_eq!(
            said(day(99)).as_deref(),
            Some("the certificate has expired")
        );
    }
}
