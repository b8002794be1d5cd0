//! The HTTP API: decodes requests, calls the service and encodes responses.
//!
//! A request passes `server` (connections, request id, admission), `auth` (who is calling) and the
//! table in `routes`, and reaches a handler in `api`. The handler reads it with the tools of
//! `http`, calls one operation of `millrace-service` and writes the result. Every error is a
//! `problem::Failure`, whose status follows from its code (`problem/codes.rs`).
//!
//! The gateway has no business rules: authorization and validation are in `millrace-service`, and
//! the rules of topics and queues in `millrace-machine`.

mod api;
mod auth;
mod http;
mod openapi;
mod problem;
mod provider;
mod response;
mod routes;
mod server;
#[cfg(test)]
mod tests;
mod web;

use std::sync::Arc;

use millrace_service::Service;
use prometheus_client::registry::Registry;

pub use crate::api::catalog::secrets::seal_push_headers;
pub use crate::http::config::{Docs, DocsFile, GatewayConfig, HeaderEncoding};
pub use crate::http::rfc3339;
pub use crate::problem::codes::{CODES, Code, REASONS};
pub use crate::provider::Providers;
pub use crate::server::acceptor::listen;
pub use crate::server::adapter::{AdapterRequest, AdapterResponse, ProtocolAdapter, status};
pub use crate::server::gateway::Gateway;
pub use crate::server::serve::serve;
pub use crate::web::bundle::DiagnosticBundle;

impl Gateway {
    /// Serves all routes, and the protocols of `adapters`, in front of `service`. The gateway adds
    /// its metrics to `registry` and serves all of them.
    #[must_use]
    pub fn new(
        service: Service,
        config: GatewayConfig,
        registry: Registry,
        adapters: Vec<Arc<dyn ProtocolAdapter>>,
    ) -> Self {
        Self::with_router(routes::router(), service, config, registry, adapters)
    }
}
