//! `POST /v1/dry-run`: runs configuration requests against a copy of the catalog.

use std::iter::empty;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Request};
use millrace_gateway::GatewayConfig;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_gateway::http::metrics::Metrics;
use millrace_gateway::http::route::Route;
use millrace_gateway::http::router::Router;
use millrace_gateway::http::state::GatewayState;
use millrace_gateway::problem::{Failure, ProblemDocument};
use millrace_model::depth::Census;
use millrace_model::limit;
use millrace_service::ServiceError;
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::Instant;
use utoipa::ToSchema;

use crate::api::reply::{Reply, ok};

const ACCOUNT: &str = "millrace-account";

/// The most that a dry run is charged for its parsed values, so that it fits into an idle node.
const TREE_CHARGE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Configuration requests to check.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DryRunBody<'a> {
    /// The requests, in order. Each sees the changes of the accepted ones before it.
    #[schema(max_items = 20_000)]
    #[serde(borrow)]
    requests: Vec<DryRunRequest<'a>>,
}

/// A request that creates, changes or deletes a resource.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DryRunRequest<'a> {
    /// The HTTP method.
    method: DryRunMethod,
    /// The path, percent-encoded, as in `/v1/queues/orders`.
    path: String,
    /// The account to work in; that of the dry run when absent.
    account: Option<String>,
    /// The configuration, for `PUT`.
    #[schema(value_type = Option<Object>)]
    #[serde(borrow)]
    body: Option<&'a RawValue>,
}

/// The methods that a dry run supports.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum DryRunMethod {
    Put,
    Delete,
}

/// The results of a dry run.
#[derive(Serialize, ToSchema)]
pub(crate) struct DryRunResponse {
    /// One result for each request, in order.
    results: Vec<DryRunResult>,
}

/// The effect that a request would have.
#[derive(Serialize, ToSchema)]
pub(crate) struct DryRunResult {
    /// Whether it would change the configuration.
    changed: bool,
    /// The error that it would get.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    problem: Option<ProblemDocument>,
}

/// Checks configuration requests with the caller's rights, and changes nothing.
pub(crate) async fn run(mut call: Call, router: &'static Router) -> Reply {
    let text = json::read_up_to(&mut call, limit::DRY_RUN_BYTES_MAX).await?;
    let tree = Census::of(&text).tree_bytes().min(TREE_CHARGE_BYTES_MAX);
    call.permit.grow_to(text.len() + tree)?;
    let DryRunBody { requests } = json::parse(&text)?;
    if requests.len() > limit::DRY_RUN_REQUESTS_MAX {
        return Err(too_much(&format!(
            "a dry run may have {} requests",
            limit::DRY_RUN_REQUESTS_MAX
        )));
    }
    // Separate state, so that no handler can reach the real service.
    let service = call.service().dry_run().await?;
    let metrics = Metrics::new(Registry::default(), empty(), empty(), None);
    let copy = GatewayState::new(service, GatewayConfig::default(), metrics);
    let deadline = Instant::now() + Duration::from_secs(limit::DRY_RUN_SECONDS_MAX);
    let mut results = Vec::with_capacity(requests.len());
    for request in &requests {
        if Instant::now() > deadline {
            return Err(too_much(&format!(
                "a dry run may take {} seconds",
                limit::DRY_RUN_SECONDS_MAX
            )));
        }
        let before = copy.service().context().revision();
        let result = match request.to_http(call.head.headers.get(ACCOUNT)) {
            Ok(request) => {
                router
                    .dispatch(&copy, call.principal, request, configures)
                    .await
            }
            Err(failure) => Err(failure),
        };
        results.push(DryRunResult {
            changed: copy.service().context().revision() != before,
            problem: result.err().map(|failure| failure.document()),
        });
        // Most of these requests never wait, and would hold the thread until the end.
        tokio::task::yield_now().await;
    }
    Ok(ok(&DryRunResponse { results }))
}

/// Whether a `PUT` or `DELETE` of this route changes only the catalog.
fn configures(route: &Route) -> bool {
    route.has_version
}

fn too_much(limit: &str) -> Failure {
    let detail = format!("{limit}: check fewer changes at once");
    ServiceError::problem("/requests", "limit_reached", detail).into()
}

impl DryRunRequest<'_> {
    /// `account` is the header of the dry run itself.
    fn to_http(&self, account: Option<&HeaderValue>) -> Result<Request<Bytes>, Failure> {
        let method = match self.method {
            DryRunMethod::Put => Method::PUT,
            DryRunMethod::Delete => Method::DELETE,
        };
        let mut request = Request::builder().method(method).uri(self.path.as_str());
        if let Some(own) = &self.account {
            request = request.header(ACCOUNT, own.as_str());
        } else if let Some(account) = account {
            request = request.header(ACCOUNT, account);
        }
        let body = self.body.map_or("", RawValue::get);
        let request = request.body(Bytes::copy_from_slice(body.as_bytes()));
        request.map_err(|error| {
            let detail = format!("`path` or `account` is malformed: {error}");
            Failure::new("invalid_value", detail)
        })
    }
}
