//! The metrics that `/metrics` serves. Every crate registers its metrics in one registry, to which
//! the gateway adds its own. Recording a routed request takes only relaxed atomic additions.

pub mod classic;
mod problems;
mod providers;
mod routes;

use std::sync::Arc;
use std::time::SystemTime;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::http::metrics::problems::Problems;
use crate::http::metrics::providers::ProviderKeys;
use crate::http::metrics::routes::Routes;
use crate::problem::Failure;
use crate::provider::Providers;

pub(crate) use routes::RouteMetrics;

/// The supported media types: the Prometheus text format, which is the default, and OpenMetrics.
pub const FORMATS: &[&str] = &[
    "text/plain; version=0.0.4; charset=utf-8",
    "application/openmetrics-text; version=1.0.0; charset=utf-8",
];

/// The index of OpenMetrics in [`FORMATS`].
pub const OPENMETRICS: usize = 1;

/// The registry of the process, and the gateway's own counters.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    routes: Arc<Routes>,
    problems: Arc<Problems>,
    /// Requests without a token.
    anonymous: Counter,
    /// When the last free connection was taken, in seconds since 1970.
    connection_limit_at: Gauge,
}

impl Metrics {
    /// Adds the gateway's metrics to `registry`. `routes` yields the method and path of each route,
    /// and `actions` the operations of the protocol adapters.
    pub fn new(
        mut registry: Registry,
        routes: impl Iterator<Item = (&'static str, &'static str)>,
        actions: impl Iterator<Item = &'static str>,
        providers: Option<Arc<Providers>>,
    ) -> Self {
        let routes = Arc::new(Routes::new(routes, actions));
        let problems = Arc::new(Problems::default());
        registry.register_collector(Box::new(Arc::clone(&routes)));
        registry.register_collector(Box::new(Arc::clone(&problems)));
        registry.register_collector(Box::new(ProviderKeys(providers)));
        let anonymous = Counter::default();
        let help = "Requests accepted without a token because the node requires none";
        registry.register("millrace_http_anonymous_requests", help, anonymous.clone());
        let connection_limit_at = Gauge::default();
        let name = "millrace_http_connection_limit_timestamp_seconds";
        let help = "When the node last reached its limit of connections, in Unix time; 0 if never";
        registry.register(name, help, connection_limit_at.clone());
        Self {
            registry,
            routes,
            problems,
            anonymous,
            connection_limit_at,
        }
    }

    /// The metrics of the route at this position in the route table.
    pub(crate) fn route(&self, index: usize) -> &RouteMetrics {
        self.routes.route(index)
    }

    /// The metrics of a protocol adapter's action.
    pub(crate) fn action(&self, action: &'static str) -> &RouteMetrics {
        self.routes.action(action)
    }

    /// Counts an error response by its code.
    pub(crate) fn count_error(&self, code: &str) {
        self.problems.count(code);
    }

    pub(crate) fn count_anonymous(&self) {
        self.anonymous.inc();
    }

    /// Records that the last free connection was taken. Logs it unless that is happening often.
    pub(crate) fn note_connection_limit(&self) {
        let elapsed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let now = i64::try_from(elapsed.as_secs()).unwrap_or(i64::MAX);
        let previous = self.connection_limit_at.set(now);
        if now - previous > 60 {
            tracing::warn!("the limit of connections is reached: new clients and probes wait");
        }
    }

    /// Encodes all metrics in the format at index `format` of [`FORMATS`].
    ///
    /// # Errors
    /// 500 when a metric cannot be written as text.
    pub fn text(&self, format: usize) -> Result<String, Failure> {
        let mut text = String::with_capacity(64 * 1024);
        encode(&mut text, &self.registry).map_err(|_| Failure::internal("a metric has no text"))?;
        Ok(match format {
            OPENMETRICS => text,
            _ => classic::text(&text),
        })
    }
}
