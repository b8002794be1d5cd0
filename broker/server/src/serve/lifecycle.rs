//! The lifecycle of a node, from serving its first request to its shutdown.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use millrace_cluster::Cluster;
use millrace_gateway::Gateway;
use millrace_model::Fault;
use millrace_service::Service;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::config::Config;
use crate::serve::apply::Startup;
use crate::serve::listeners::Listeners;
use crate::serve::{damage, greeting, systemd};

/// How long it may take to hand the leadership of groups to other nodes.
const HAND_OVER_MAX: Duration = Duration::from_secs(5);

/// How long a single node keeps its first clients waiting for `--apply`. Scripts and SDKs often
/// wait only for the port, and expect their queues to exist then.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(10);

enum StopReason {
    Signal(SignalKind),
    Fault(Fault),
    StartFailed(anyhow::Error),
}

/// The parts of a node that serve clients.
pub(super) struct Lifecycle<'a> {
    pub(super) config: &'a Config,
    pub(super) cluster: &'a Arc<Cluster>,
    pub(super) service: &'a Service,
    pub(super) gateway: &'a Gateway,
}

impl Lifecycle<'_> {
    /// Serves until a signal or a failure, and then lets the requests in flight finish.
    ///
    /// # Errors
    /// A fault of the node, or a `startup` file that is refused.
    pub(super) async fn serve(
        &self,
        listeners: Listeners,
        startup: Option<Startup>,
        mut signals: Signals,
    ) -> anyhow::Result<()> {
        let (stop, stopped) = watch::channel(());
        let mut servers = Vec::new();
        let reason = tokio::select! {
            fault = self.cluster.failed() => StopReason::Fault(fault),
            kind = signals.next() => StopReason::Signal(kind),
            error = self.start(listeners, startup, &stopped, &mut servers) => {
                let Err(error) = error;
                StopReason::StartFailed(error)
            }
        };

        let end = match reason {
            StopReason::Signal(kind) => self.leave(kind, &mut signals).await,
            StopReason::Fault(fault) => Err(self.failed(&fault)),
            StopReason::StartFailed(error) => {
                self.hand_over().await;
                Err(error)
            }
        };

        self.service.context().stop();
        self.cluster.drain();
        drop(stop);
        for server in servers {
            match server.await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::error!(%error, "the HTTP server has failed"),
                Err(panic) => tracing::error!(%panic, "the HTTP server has failed"),
            }
        }
        end
    }

    fn failed(&self, fault: &Fault) -> anyhow::Error {
        tracing::error!(%fault, "the broker has failed and is stopping");
        match self.cluster.bad_catalog_entry() {
            Some(entry) => entry.clone().into(),
            None => damage::while_running(self.config, fault),
        }
    }

    /// Starts the HTTP servers and applies the startup file. Returns only with an error.
    async fn start(
        &self,
        listeners: Listeners,
        startup: Option<Startup>,
        stopped: &watch::Receiver<()>,
        servers: &mut Vec<JoinHandle<io::Result<()>>>,
    ) -> anyhow::Result<Infallible> {
        let mut applying = pin!(async {
            if let Some(startup) = &startup {
                startup.apply(self.cluster, self.gateway).await?;
                self.service.admin().set_unready(None);
            }
            anyhow::Ok(())
        });

        // A member of a cluster may have to wait for the others, and must respond meanwhile.
        let is_alone = self.config.cluster.is_empty();
        let wait = if is_alone {
            APPLY_WAIT_MAX
        } else {
            Duration::ZERO
        };
        let applied_in_time = timeout(wait, &mut applying).await.ok().transpose()?;

        let has_tls = self.config.tls_cert.is_some() || self.config.tls_self_signed;
        greeting::announce(listeners.address()?, has_tls)?;
        *servers = listeners.serve(self.gateway, stopped);
        if applied_in_time.is_none() {
            applying.await?;
        }
        std::future::pending().await
    }

    /// Prepares an orderly stop while requests are still served.
    async fn leave(&self, signal: SignalKind, signals: &mut Signals) -> anyhow::Result<()> {
        tracing::info!("stopping");
        systemd::stopping();
        self.cluster.announce_stop();
        let seconds = self.config.drain_seconds;
        if signal == SignalKind::terminate() && seconds > 0 {
            self.service
                .admin()
                .set_unready(Some("the node is stopping"));
            tracing::info!(seconds, "draining: not ready, but still serving");
            tokio::select! {
                () = tokio::time::sleep(Duration::from_secs(seconds)) => {}
                _ = signals.next() => {}
                fault = self.cluster.failed() => return Err(self.failed(&fault)),
            }
        }
        self.hand_over().await;
        Ok(())
    }

    /// Before the listeners close, so that requests that still arrive go to the new leaders.
    async fn hand_over(&self) {
        let handed_over = timeout(HAND_OVER_MAX, self.cluster.hand_over()).await;
        if handed_over.is_err() {
            tracing::warn!("leadership transfer timed out; the other nodes will hold an election");
        }
    }
}

/// The signals that request a shutdown.
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    pub(super) fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    pub(super) async fn next(&mut self) -> SignalKind {
        tokio::select! {
            _ = self.terminate.recv() => SignalKind::terminate(),
            _ = self.interrupt.recv() => SignalKind::interrupt(),
        }
    }
}
