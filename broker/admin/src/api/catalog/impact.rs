//! The backtest that a dry run can start on its result.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::rfc3339;
use millrace_gateway::problem::{Failure, ProblemDocument};
use millrace_model::Name;
use millrace_model::jobs::cursor::Start;
use millrace_service::{PluginTarget, Service};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An existing subscription or topic, to compare with its form after the requests.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImpactRequest {
    /// The topic, in the account of the dry run.
    topic: Name,
    /// The subscription. Without it, the topic's admission and schema are compared.
    #[schema(nullable = false)]
    subscription: Option<Name>,
    /// Number of recent events to compare. Default: 10,000.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    #[schema(minimum = 1)]
    last: Option<u64>,
}

/// What the requests would do to a subscription or topic.
#[derive(Serialize, ToSchema)]
pub(crate) struct Impact {
    /// The retained events that the topic accepted in the last hour.
    events_last_hour: u64,
    /// Whether either version keeps state.
    stateful: bool,
    /// The number of partition keys in the latest 200 events, if a canary may miss them all.
    #[serde(skip_serializing_if = "Option::is_none")]
    few_keys: Option<usize>,
    /// The first retained event since the subscription's version started, and since the topic's
    /// admission or other subscriptions last changed. Absent if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    redo_from: Option<Start>,
    /// The permissions that a deployment of the new version would have to accept.
    added_permissions: Vec<String>,
    /// The id of the backtest that has started, among those of the subscription or admission.
    #[serde(skip_serializing_if = "Option::is_none")]
    backtest: Option<u64>,
    /// When the first event of the backtest was accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    since: Option<String>,
    /// Why no backtest has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<ProblemDocument>,
}

impl ImpactRequest {
    /// Starts the backtest with the caller's own rights. `planned` is the service of the dry run.
    pub(super) async fn start(&self, call: &Call, planned: &Service) -> Result<Impact, Failure> {
        let target = PluginTarget {
            topic: self.topic.as_str(),
            subscription: self.subscription.as_ref().map(Name::as_str),
        };
        let service = call.service();
        let impact = service.impact(planned, call.principal, target, self.last);
        let impact = impact.await?;

        let started = impact.backtest.as_ref().ok();
        Ok(Impact {
            events_last_hour: impact.events_last_hour,
            stateful: impact.is_stateful,
            few_keys: impact.few_keys,
            redo_from: impact.redo_from,
            added_permissions: impact.added_permissions,
            backtest: started.map(|(task, _)| task.id),
            since: started.and_then(|(_, since)| since.map(rfc3339::text)),
            problem: impact
                .backtest
                .err()
                .map(|error| Failure::from(error).document()),
        })
    }
}
