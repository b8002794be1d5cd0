//! The state that all HTTP connections of a node share.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use millrace_service::Service;
use millrace_trust::sigv4::DayKeys;
use prometheus_client::registry::Registry;

use crate::config::GatewayConfig;
use crate::metrics::Metrics;
use crate::strangers::Strangers;
use crate::visit::Door;
use crate::{openapi, routes};

/// HTTP at one node, shared by all of its connections. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    parts: Arc<Parts>,
    /// Whether other protocols are served, too.
    has_doors: bool,
}

struct Parts {
    service: Service,
    config: GatewayConfig,
    doors: Vec<Arc<dyn Door>>,
    metrics: Metrics,
    /// None where nobody needs a token.
    strangers: Option<Strangers>,
    day_keys: DayKeys,
    /// Makes the description of all routes: a handler cannot call that function directly, since the
    /// route table refers to the handler.
    description: fn() -> Bytes,
}

impl Gateway {
    /// HTTP in front of `service`. It adds its metrics to `registry`, which holds those of the
    /// other rooms, and serves them all.
    #[must_use]
    pub fn new(service: Service, config: GatewayConfig, registry: Registry) -> Self {
        Self::with_doors(service, config, registry, Vec::new())
    }

    /// The same, with other protocols on the same port.
    #[must_use]
    pub fn with_doors(
        service: Service,
        config: GatewayConfig,
        registry: Registry,
        doors: Vec<Arc<dyn Door>>,
    ) -> Self {
        let actions = doors.iter().flat_map(|door| door.actions());
        let wants_tokens = config.tokens.is_some();
        let parts = Parts {
            service,
            strangers: wants_tokens.then(|| Strangers::new(config.connections_max)),
            metrics: Metrics::new(registry, routes::all(), actions, config.providers.clone()),
            day_keys: DayKeys::default(),
            description: openapi::text,
            config,
            doors,
        };
        Self {
            parts: Arc::new(parts),
            has_doors: true,
        }
    }

    /// The same without other protocols, which have a port of their own.
    #[must_use]
    pub fn without_doors(&self) -> Self {
        Self {
            parts: Arc::clone(&self.parts),
            has_doors: false,
        }
    }

    /// The service that handles requests.
    pub(crate) fn service(&self) -> &Service {
        &self.parts.service
    }

    /// The description of all routes.
    pub(crate) fn description(&self) -> Bytes {
        (self.parts.description)()
    }

    pub(crate) fn config(&self) -> &GatewayConfig {
        &self.parts.config
    }

    /// Other protocols.
    pub(crate) fn doors(&self) -> &[Arc<dyn Door>] {
        match self.has_doors {
            true => &self.parts.doors,
            false => &[],
        }
    }

    /// The limits for clients that have not shown yet who they are; `None` if the node does not
    /// ask.
    pub(crate) fn strangers(&self) -> Option<&Strangers> {
        self.parts.strangers.as_ref()
    }

    /// The keys of those who signed requests lately.
    pub(crate) fn day_keys(&self) -> &DayKeys {
        &self.parts.day_keys
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.parts.metrics
    }
}

impl fmt::Debug for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gateway")
            .field("config", &self.parts.config)
            .finish_non_exhaustive()
    }
}
