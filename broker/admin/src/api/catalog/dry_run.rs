//! `POST /v1/dry-run`: runs configuration requests against a copy of the catalog.

use std::collections::BTreeMap;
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
use millrace_gateway::response::Response;
use millrace_model::depth::ValueCounts;
use millrace_model::limit;
use millrace_model::rollout::review::{ChangeVerdict, ReviewRequest};
use millrace_service::{DryRunRights, Principal, Service, ServiceError};
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::Instant;
use utoipa::ToSchema;

use super::impact::{Impact, ImpactRequest};
use crate::api::reply::{Reply, ok};

pub(crate) const ACCOUNT: &str = "millrace-account";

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
    /// Requires only `get` in place of each permission that a request needs. The checks that read
    /// events are skipped, and no result shows whether a secret is the stored one.
    #[serde(default)]
    #[schema(required = false)]
    plan: bool,
    /// Starts a backtest of a subscription or topic as the requests leave it.
    impact: Option<ImpactRequest>,
    /// Judges a change whose new side the requests write. Not together with `impact`.
    review: Option<ReviewRequest>,
}

/// A request that creates, changes or deletes a resource, deploys a version, or undoes a change.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DryRunRequest<'a> {
    /// The HTTP method.
    method: DryRunMethod,
    /// The path, percent-encoded, as in `/v1/queues/orders`.
    path: String,
    /// The account to work in; that of the dry run when absent.
    account: Option<String>,
    /// The configuration for `PUT`, or the deployment for `POST`.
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
    Post,
}

/// The results of a dry run.
#[derive(Serialize, ToSchema)]
pub(crate) struct DryRunResponse {
    /// One result for each request, in order.
    results: Vec<DryRunResult>,
    /// The response to `impact`.
    #[serde(skip_serializing_if = "Option::is_none")]
    impact: Option<Impact>,
    /// The response to `review`; absent if a request was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    verdict: Option<ChangeVerdict>,
}

/// The effect that a request would have.
#[derive(Serialize, ToSchema)]
pub(crate) struct DryRunResult {
    /// Whether it would change the configuration. In a plan, true for every accepted request.
    changed: bool,
    /// The resource after an accepted `PUT`, with its defaults, and without version and times.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    after: Option<Box<RawValue>>,
    /// The error that it would get.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<ProblemDocument>,
}

/// The time of a dry run. A request that waits for the compilation of a plugin can take minutes,
/// which must not make a small dry run fail.
struct Budget {
    last: Instant,
    spent: Duration,
}

impl Budget {
    const REQUEST_CHARGE_MAX: Duration = Duration::from_secs(5);

    fn new(now: Instant) -> Self {
        Self {
            last: now,
            spent: Duration::ZERO,
        }
    }

    /// Charges the time since the last call.
    fn is_spent(&mut self, now: Instant) -> bool {
        self.spent += (now - self.last).min(Self::REQUEST_CHARGE_MAX);
        self.last = now;
        self.spent > Duration::from_secs(limit::DRY_RUN_SECONDS_MAX)
    }
}

/// The usual handlers, over a copy of the catalog.
pub(crate) struct DryRun {
    /// Separate state, so that no handler can reach the real service.
    copy: GatewayState,
    router: &'static Router,
    principal: Principal,
    budget: Budget,
}

impl DryRun {
    pub(crate) async fn start(
        call: &Call,
        router: &'static Router,
        rights: DryRunRights,
    ) -> Result<Self, Failure> {
        let service = call.service().dry_run(rights).await?;
        let metrics = Metrics::new(Registry::default(), empty(), empty(), None);
        Ok(Self {
            copy: GatewayState::new(service, GatewayConfig::default(), metrics),
            router,
            principal: call.principal,
            budget: Budget::new(Instant::now()),
        })
    }

    /// Fails once the requests have taken too long.
    pub(crate) fn check_time(&mut self) -> Result<(), Failure> {
        if self.budget.is_spent(Instant::now()) {
            let seconds = limit::DRY_RUN_SECONDS_MAX;
            return Err(too_much(&format!("a dry run may take {seconds} seconds")));
        }
        Ok(())
    }

    pub(crate) async fn send(&self, request: Request<Bytes>) -> Reply {
        // Most of these requests never wait, and would hold the thread until the end.
        tokio::task::yield_now().await;
        self.router
            .dispatch(&self.copy, self.principal, request, configures)
            .await
    }

    /// Returns the service that has the changed catalog.
    pub(crate) fn finish(self) -> Service {
        self.copy.service().clone()
    }
}

/// Reads a body with many requests. Returns it with the bytes that the call is charged for it.
pub(crate) async fn read_body(call: &mut Call) -> Result<(Bytes, usize), Failure> {
    let text = json::read_up_to(call, limit::DRY_RUN_BYTES_MAX).await?;
    let held = text.len()
        + ValueCounts::of(&text)
            .tree_bytes()
            .min(TREE_CHARGE_BYTES_MAX);
    call.permit.grow_to(held)?;
    Ok((text, held))
}

/// Checks configuration requests, and changes nothing.
pub(crate) async fn run(mut call: Call, router: &'static Router) -> Reply {
    let (text, mut held) = read_body(&mut call).await?;
    let DryRunBody {
        requests,
        plan,
        impact,
        review,
    } = json::parse(&text)?;
    if impact.is_some() && review.is_some() {
        let detail = "a review includes the impact: ask for one of them";
        return Err(ServiceError::problem("/impact", "conflicting_settings", detail).into());
    }
    if requests.len() > limit::DRY_RUN_REQUESTS_MAX {
        return Err(too_much(&format!(
            "a dry run may have {} requests",
            limit::DRY_RUN_REQUESTS_MAX
        )));
    }

    let rights = if plan {
        DryRunRights::Read
    } else {
        DryRunRights::Write
    };
    let mut dry_run = DryRun::start(&call, router, rights).await?;

    let mut results = Vec::with_capacity(requests.len());
    for request in &requests {
        dry_run.check_time()?;
        let copy = &dry_run.copy;
        let before = copy.service().context().revision();
        let result = match request.to_http(call.head.headers.get(ACCOUNT)) {
            Ok(request) => dry_run.send(request).await,
            Err(failure) => Err(failure),
        };

        let is_put = matches!(request.method, DryRunMethod::Put);
        let after = match &result {
            Ok(response) if is_put => resource(response),
            _ => None,
        };
        held += after.as_ref().map_or(0, |resource| resource.get().len());
        call.permit.grow_to(held)?;

        // A plan counts every accepted request as a change.
        results.push(DryRunResult {
            changed: (result.is_ok() && plan) || copy.service().context().revision() != before,
            after,
            problem: result.err().map(|failure| failure.document()),
        });
    }

    let is_accepted = results.iter().all(|result| result.problem.is_none());
    let mut response = DryRunResponse {
        results,
        impact: None,
        verdict: None,
    };
    if let Some(wanted) = impact {
        response.impact = Some(wanted.start(&call, &dry_run.finish()).await?);
    } else if is_accepted && let Some(review) = review {
        let verdict = call
            .service()
            .review(dry_run.finish(), call.principal, review);
        response.verdict = Some(verdict.await?);
    }
    Ok(ok(&response))
}

/// The resource in a response. Its version and time would show whether a secret has changed.
fn resource(response: &Response) -> Option<Box<RawValue>> {
    let mut fields: BTreeMap<String, &RawValue> =
        serde_json::from_slice(response.body().whole()?).ok()?;
    fields.retain(|name, _| !["version", "created_at", "updated_at"].contains(&name.as_str()));
    serde_json::value::to_raw_value(&fields).ok()
}

/// Whether the route changes only the catalog.
fn configures(route: &Route) -> bool {
    let writes_resource =
        route.has_version && (route.method != Method::POST || is_deployment(route));
    writes_resource || route.path == "/v1/changes/{change}/rollback"
}

/// Whether the route deploys a version of a subscription or admission.
pub(crate) fn is_deployment(route: &Route) -> bool {
    route.method == Method::POST && route.path.ends_with("/deployments")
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
            DryRunMethod::Post => Method::POST,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_compilation_does_not_use_up_a_dry_run_but_many_requests_do() {
        let began = Instant::now();
        let (mut budget, at) = (Budget::new(began), |it| began + Duration::from_secs(it));
        assert!(!budget.is_spent(at(600)));
        let spent = (601..700).find(|it| budget.is_spent(at(*it)));
        assert_eq!(spent, Some(656));
    }
}
