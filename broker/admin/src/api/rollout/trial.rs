//! `POST /v1/plugins/{plugin}/versions/{version}/try`: a plugin runs on events, and nothing is
//! delivered.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_model::limit;
use millrace_model::observe::printout::Printed;
use millrace_model::rollout::trial::{CallCost, PluginAnswer, SetupCost, Trial};
use millrace_service::{TrialReport, TrialResult};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::reply::Reply;

/// The results of a plugin trial.
#[derive(Serialize, ToSchema)]
pub(crate) struct TrialAnswer<'a> {
    /// Number of events with the expected result.
    passed: usize,
    /// Number of events with an unexpected result.
    failed: usize,
    /// Each event, in order.
    results: Vec<TrialResultView<'a>>,
    /// Resource usage of the setup. Absent if no instance started.
    #[serde(skip_serializing_if = "Option::is_none")]
    setup: Option<SetupCost>,
    /// What the plugin has printed.
    #[serde(skip_serializing_if = "Printed::is_empty")]
    #[schema(required = false)]
    printed: Printed,
}

/// The result of a plugin trial for one event.
#[derive(Serialize, ToSchema)]
#[schema(as = TrialResult)]
pub(crate) struct TrialResultView<'a> {
    /// The name of the case.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    /// The `id` of the event.
    event: &'a str,
    /// The plugin's result.
    answer: &'a PluginAnswer,
    /// The result when the event was passed alone, if it differs. Such a plugin cannot be used.
    #[serde(skip_serializing_if = "Option::is_none")]
    alone: Option<&'a PluginAnswer>,
    /// WebAssembly instructions that the plugin used for the event.
    fuel: u64,
    /// Resource usage when the event runs alone. Absent if the plugin was not called.
    #[serde(skip_serializing_if = "Option::is_none")]
    cost: Option<CallCost>,
    /// Whether the result is as expected; absent if the case has no expectation.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_expected: Option<bool>,
}

impl<'a> From<&'a TrialResult> for TrialResultView<'a> {
    fn from(result: &'a TrialResult) -> Self {
        Self {
            name: result.name.as_deref(),
            event: &result.event,
            answer: &result.tried.answer,
            alone: result.tried.alone.as_ref(),
            fuel: result.tried.cost.map_or(0, |cost| cost.fuel),
            cost: result.tried.cost,
            is_expected: result.is_expected,
        }
    }
}

/// Makes a test run of a plugin version.
pub(crate) async fn run(mut call: Call) -> Reply {
    let body = json::read_document_up_to(&mut call, limit::TRIAL_BYTES_MAX).await?;
    let trial: Trial = json::parse(&body)?;
    let plugin = &call.name("plugin")?;
    let version = call.param("version");

    let service = call.service();
    let rollout = service.rollout();
    let TrialReport {
        results,
        setup,
        printed,
    } = rollout
        .try_plugin(call.principal, plugin, version, trial)
        .await?;

    let count = |expected| {
        let results = results.iter();
        results
            .filter(|result| result.is_expected == Some(expected))
            .count()
    };
    let response = TrialAnswer {
        passed: count(true),
        failed: count(false),
        results: results.iter().map(TrialResultView::from).collect(),
        setup,
        printed,
    };

    let text = json::text(&response, 0);
    let charge = service.context().charge(text.len()).await?;
    Ok(json::charged(charge, text))
}
