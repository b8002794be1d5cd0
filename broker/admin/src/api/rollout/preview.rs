//! `…/preview` of a subscription or of a topic's admission.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::shape::CloudEvent;
use millrace_gateway::http::{json, page, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_model::observe::printout::Printed;
use millrace_model::rollout::backtest::Backtest;
use millrace_service::{PreviewOutput, PreviewResult, PreviewedEvent};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::target;
use crate::api::reply::Reply;

/// The results of two versions for a few events.
#[derive(Serialize, ToSchema)]
#[schema(as = Preview)]
pub(crate) struct PreviewView<'a> {
    /// Up to five events that the filter of either version takes, newest first.
    items: Vec<EventView<'a>>,
    /// The events that were examined, including those that neither filter takes.
    examined: u64,
    /// What the new version has printed.
    #[serde(skip_serializing_if = "Printed::is_empty")]
    #[schema(required = false)]
    printed: Printed,
}

/// A retained event with the result of each version.
#[derive(Serialize, ToSchema)]
#[schema(as = PreviewedEvent)]
struct EventView<'a> {
    /// Its sequence in the topic.
    sequence: u64,
    /// When the topic accepted it.
    #[schema(format = DateTime)]
    accepted_at: String,
    /// The event.
    #[schema(value_type = CloudEvent)]
    event: &'a RawValue,
    /// Whether the results differ, as a backtest counts it.
    changed: bool,
    /// The result of the current version.
    from: ResultView<'a>,
    /// The result of the new version.
    to: ResultView<'a>,
}

/// What a version does with an event.
#[derive(Serialize, ToSchema)]
#[schema(as = PreviewResult)]
struct ResultView<'a> {
    outcome: Outcome,
    /// The first outputs, sorted by destination.
    outputs: Vec<OutputView<'a>>,
    /// The number of further outputs.
    omitted: usize,
    /// The error code of a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'a str>,
    /// The reason of a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<&'a str>,
}

/// The kind of a result.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = PreviewOutcome)]
enum Outcome {
    /// The version has outputs.
    Delivered,
    /// Its filter does not take the event.
    Filtered,
    /// It has no output.
    Dropped,
    /// It has no output yet, and has set a timer.
    Held,
    /// It fails, or refuses the event at admission.
    Failed,
}

/// An event at one destination.
#[derive(Serialize, ToSchema)]
#[schema(as = PreviewOutput)]
struct OutputView<'a> {
    /// The queue or topic.
    to: &'a str,
    /// The delay that a plugin has set.
    #[serde(skip_serializing_if = "Option::is_none")]
    delay_ms: Option<u64>,
    /// The event; absent if it is unmodified.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<CloudEvent>)]
    event: Option<&'a RawValue>,
}

fn output_view(output: &PreviewOutput) -> Result<OutputView<'_>, Failure> {
    Ok(OutputView {
        to: &output.to,
        delay_ms: output.delay_ms,
        event: output.event.as_deref().map(page::stored).transpose()?,
    })
}

fn result_view(result: &PreviewResult) -> Result<ResultView<'_>, Failure> {
    let bare = |outcome| ResultView {
        outcome,
        outputs: Vec::new(),
        omitted: 0,
        code: None,
        detail: None,
    };
    Ok(match result {
        PreviewResult::Filtered => bare(Outcome::Filtered),
        PreviewResult::Dropped => bare(Outcome::Dropped),
        PreviewResult::Held => bare(Outcome::Held),
        PreviewResult::Failed { code, detail } => ResultView {
            code: Some(code),
            detail: Some(detail),
            ..bare(Outcome::Failed)
        },
        PreviewResult::Delivered { outputs, omitted } => ResultView {
            outputs: outputs.iter().map(output_view).collect::<Result<_, _>>()?,
            omitted: *omitted,
            ..bare(Outcome::Delivered)
        },
    })
}

fn event_view(previewed: &PreviewedEvent) -> Result<EventView<'_>, Failure> {
    let (kept, event) = &previewed.stored;
    let [from, to] = &previewed.results;
    Ok(EventView {
        sequence: kept.sequence,
        accepted_at: rfc3339::text(kept.accepted_at),
        event: page::stored(event)?,
        changed: previewed.is_changed,
        from: result_view(from)?,
        to: result_view(to)?,
    })
}

/// Previews a version.
pub(crate) async fn run(mut call: Call) -> Reply {
    let wanted: Backtest = json::exact_body(&mut call).await?;
    let target = target::of(&call);
    let rollout = call.service().rollout();
    let preview = rollout.preview(call.principal, target, wanted).await?;

    let items = preview.items.iter().map(event_view);
    let view = PreviewView {
        items: items.collect::<Result<_, _>>()?,
        examined: preview.examined,
        printed: preview.printed,
    };
    let text = json::text(&view, 0);
    let charge = call.service().context().charge(text.len()).await?;
    Ok(json::charged(charge, text))
}
