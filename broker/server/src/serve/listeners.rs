//! The listeners for clients: the main one, and an optional one for the compatible APIs.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use millrace_gateway::{Gateway, Listener, ProbeResponder};
use millrace_trust::ServerTls;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::config::{Config, ListenAddress};

/// The sockets that clients connect to.
pub(super) struct Listeners {
    main: Listener,
    /// For the APIs of other services, if they have an address of their own.
    others: Option<TcpListener>,
}

impl Listeners {
    /// Binds the configured addresses.
    ///
    /// # Errors
    /// When one of them cannot be bound.
    pub(super) fn open(config: &Config) -> anyhow::Result<Self> {
        let others = config.other_apis_listen.as_ref();
        let others = others.map(|address| listen("other_apis_listen", address));
        Ok(Self {
            main: listen("listen", &config.listen)?.into(),
            others: others.transpose()?,
        })
    }

    /// Returns the address of the native API.
    ///
    /// # Errors
    /// When the operating system cannot report it.
    pub(super) fn address(&self) -> io::Result<SocketAddr> {
        self.main.socket.local_addr()
    }

    /// Whether all listeners are on loopback addresses.
    ///
    /// # Errors
    /// As [`Listeners::address`].
    pub(super) fn are_local(&self) -> io::Result<bool> {
        let others = self.others.as_ref().map(TcpListener::local_addr);
        let others = others.transpose()?;
        let is_local = |address: SocketAddr| address.ip().is_loopback();
        Ok(is_local(self.address()?) && others.is_none_or(is_local))
    }

    /// Answers probes until `start` has a result.
    pub(super) async fn while_starting<T>(
        self,
        tls: Option<Arc<ServerTls>>,
        start: impl Future<Output = T>,
    ) -> (Self, T) {
        let starting = ProbeResponder::begin(self.main, tls);
        let result = start.await;
        let main = starting.end().await;
        let others = self.others;
        (Self { main, others }, result)
    }

    /// Serves clients, in tasks that end once the sender of `stopped` is dropped.
    pub(super) fn serve(
        self,
        gateway: &Gateway,
        stopped: &watch::Receiver<()>,
    ) -> Vec<JoinHandle<io::Result<()>>> {
        let start = |listener: Listener, gateway| {
            let mut stopped = stopped.clone();
            let stopping = Box::pin(async move {
                let _ = stopped.changed().await;
            });
            tokio::spawn(millrace_gateway::serve(listener, gateway, stopping))
        };
        let Some(others) = self.others else {
            return vec![start(self.main, gateway.clone())];
        };
        if let Ok(address) = others.local_addr() {
            tracing::info!(%address, "serving the compatibility APIs on a separate address");
        }
        vec![
            start(self.main, gateway.without_adapters()),
            start(others.into(), gateway.clone()),
        ]
    }
}

fn listen(setting: &str, address: &ListenAddress) -> anyhow::Result<TcpListener> {
    let resolved = resolve(setting, address)?;
    millrace_gateway::listen(resolved).map_err(|error| {
        let advice = advice(error.kind());
        anyhow!("cannot listen on {resolved}: {error}{advice}")
    })
}

/// Advice for an address on which the broker cannot listen.
fn advice(error: ErrorKind) -> &'static str {
    match error {
        ErrorKind::AddrInUse => {
            "\n  Is another broker running there? `--listen 127.0.0.1:0` picks a free port."
        }
        ErrorKind::AddrNotAvailable => {
            "\n  No local interface has this address; `--listen :7440` uses all interfaces."
        }
        ErrorKind::PermissionDenied => "\n  Ports below 1024 require root; use a higher port.",
        _ => "",
    }
}

/// Resolves the address of a setting.
///
/// # Errors
/// When its host name cannot be resolved.
pub(super) fn resolve(setting: &str, address: &ListenAddress) -> anyhow::Result<SocketAddr> {
    let resolved = address.resolve();
    resolved.with_context(|| format!("{setting}: cannot resolve {address}"))
}
