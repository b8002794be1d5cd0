//! The state that all requests of a node share.

use std::fmt;
use std::sync::Arc;

use millrace_service::Service;
use millrace_trust::sigv4::DayKeys;

use crate::http::config::GatewayConfig;
use crate::http::metrics::Metrics;
use crate::http::preauth::PreAuthLimits;

/// The service, settings and counters that handlers work with. Cheap to clone.
#[derive(Clone)]
pub struct GatewayState(Arc<Parts>);

struct Parts {
    service: Service,
    config: GatewayConfig,
    metrics: Metrics,
    preauth_limits: Option<PreAuthLimits>,
    day_keys: DayKeys,
}

impl GatewayState {
    /// Creates the state of a node, or of a dry run.
    pub fn new(service: Service, config: GatewayConfig, metrics: Metrics) -> Self {
        let requires_tokens = config.tokens.is_some();
        Self(Arc::new(Parts {
            service,
            preauth_limits: requires_tokens.then(|| PreAuthLimits::new(config.connections_max)),
            metrics,
            day_keys: DayKeys::default(),
            config,
        }))
    }

    /// The service, not scoped to an account.
    pub fn service(&self) -> &Service {
        &self.0.service
    }

    /// The settings of the HTTP server.
    pub fn config(&self) -> &GatewayConfig {
        &self.0.config
    }

    /// The limits for unauthenticated clients; `None` if the node requires no authentication.
    pub(crate) fn preauth_limits(&self) -> Option<&PreAuthLimits> {
        self.0.preauth_limits.as_ref()
    }

    /// The cache of recently derived signing keys.
    pub(crate) fn day_keys(&self) -> &DayKeys {
        &self.0.day_keys
    }

    /// The request metrics, and the registry that `/metrics` serves.
    pub fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }
}

impl fmt::Debug for GatewayState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GatewayState")
            .field("config", &self.0.config)
            .finish_non_exhaustive()
    }
}
