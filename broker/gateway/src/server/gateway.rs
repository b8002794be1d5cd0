//! [`Gateway`]: a route table and protocol adapters in front of the service.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use millrace_model::BoxFuture;
use millrace_service::{Principal, Service};
use prometheus_client::registry::Registry;

use crate::http::config::GatewayConfig;
use crate::http::metrics::Metrics;
use crate::http::router::Router;
use crate::http::state::GatewayState;
use crate::server::adapter::ProtocolAdapter;

/// The HTTP front end of a node, shared by all of its connections. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    /// The state that handlers share.
    pub state: GatewayState,
    /// The routes of the native API.
    pub router: &'static Router,
    pub(crate) adapters: Arc<[Arc<dyn ProtocolAdapter>]>,
}

impl Gateway {
    /// Serves the routes of `router` and the protocols of `adapters` in front of `service`. The
    /// gateway adds its metrics to `registry`, and serves all of them.
    #[must_use]
    pub fn new(
        router: &'static Router,
        service: Service,
        config: GatewayConfig,
        registry: Registry,
        adapters: Vec<Arc<dyn ProtocolAdapter>>,
    ) -> Self {
        let actions = adapters.iter().flat_map(|adapter| adapter.actions());
        let metrics = Metrics::new(registry, router.labels(), actions, config.providers.clone());
        Self {
            state: GatewayState::new(service, config, metrics),
            router,
            adapters: adapters.into(),
        }
    }

    /// The same gateway without its adapters, for when they have a port of their own.
    #[must_use]
    pub fn without_adapters(&self) -> Self {
        Self {
            adapters: Arc::default(),
            ..self.clone()
        }
    }

    /// Handles a request as `principal`, without authentication. A streamed response has no body.
    pub fn call(
        &self,
        principal: Principal,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, Response<Bytes>> {
        let router = self.router;
        let state = self.state.clone();
        Box::pin(async move {
            let result = router.dispatch(&state, principal, request, |_| true).await;
            let response = result.unwrap_or_else(|failure| failure.response());
            response.map(|body| body.whole().cloned().unwrap_or_default())
        })
    }
}

impl fmt::Debug for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gateway")
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}
