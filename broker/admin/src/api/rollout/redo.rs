//! `/v1/topics/{topic}/subscriptions/{subscription}/redo`: what a plugin made of stored events is
//! put right by another version.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::page::Page;
use millrace_gateway::http::query::{LIMIT, Param};
use millrace_gateway::http::{json, rfc3339};
use millrace_model::jobs::cursor::Start;
use millrace_model::jobs::job::JobState;
use millrace_model::rollout::deployment::Candidate;
use millrace_model::rollout::lookup_change::LookupChange;
use millrace_model::rollout::redo::{Consumed, Corrected};
use millrace_model::{Name, Timestamp};
use millrace_service::{ConsumedPage, RedoRequest, RedoStatus};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::jobs::cursor::{Ids, ObstacleView};
use crate::api::param;
use crate::api::reply::{Reply, accepted, ok};

/// The parameters of the list of consumed events.
pub(crate) const CONSUMED: &[Param] = &[
    LIMIT,
    param::sequence(
        "after",
        "Only events after this sequence; use `next` from the previous page, which can be empty.",
    ),
];

/// Options of a redo.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RedoBody {
    /// The first event.
    from: Start,
    /// The sequence of the last event; defaults to the topic's last event.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    #[schema(minimum = 1, maximum = 9007199254740991_i64)]
    to: Option<u64>,
    /// Instead of `to`, the last event that was accepted by this time.
    #[serde(default, with = "millrace_model::time::text::optional")]
    #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
    to_time: Option<Timestamp>,
    /// Instead of `with`, the plugins and destinations of this kept version.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    #[schema(minimum = 1)]
    use_version: Option<u64>,
    /// Leaves an event unchanged if a consumer has had one of its wrong messages, so that nothing
    /// is processed twice.
    #[serde(default)]
    #[schema(required = false)]
    waiting_only: bool,
    /// The plugin to run; defaults to the subscription's plugin.
    #[serde(default)]
    with: Option<Candidate>,
    /// Instead of `with`, a pipeline; empty for no plugin.
    #[serde(default)]
    #[schema(nullable = false, max_items = 8)]
    plugins: Option<Vec<Candidate>>,
    /// Whether to only report what would change.
    #[serde(default)]
    #[schema(required = false)]
    dry_run: bool,
    /// The ids of the messages that it sends. With `same`, a consumer that deduplicates drops the
    /// correction of a message that it has had.
    #[serde(default)]
    #[schema(required = false)]
    ids: Ids,
    /// Consent to permissions that the deployed version lacks, as in a deployment.
    #[serde(default)]
    #[schema(required = false)]
    accept: Vec<String>,
}

/// A job that reprocesses retained events with another plugin version.
#[derive(Serialize, ToSchema)]
#[schema(as = RedoTask)]
pub(crate) struct RedoView<'a> {
    /// The id of the redo within the subscription.
    id: u64,
    /// `redo`.
    kind: &'static str,
    state: JobState,
    /// Whether to only report what would change.
    dry_run: bool,
    /// The ids of the messages that it sends.
    ids: Ids,
    /// Set if corrections can have the ids of wrong messages that were consumed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    may_reuse_ids: bool,
    /// The version that runs: `name@version`, `a@1 | b@2` for a pipeline, or `none`.
    plugin: String,
    /// Its number, if it is a kept version.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// Set if it leaves the `consumed` events unchanged.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    waiting_only: bool,
    /// The events whose wrong messages a consumer had received. Absent before format 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed: Option<Consumed>,
    /// The sequence of the first event.
    from: u64,
    /// The sequence of the last event.
    to: u64,
    /// Number of events processed.
    processed: u64,
    /// Total number of events.
    total: u64,
    /// Number of events whose outcome changed.
    changed: u64,
    /// Sequences of the first ten of them.
    examples: &'a [u64],
    /// Messages by queue.
    queues: Vec<RedoQueueView<'a>>,
    /// Events that have left the parked list.
    unparked: u64,
    /// Number of events on which the plugin failed; they are left unchanged.
    failed: u64,
    /// Why it failed on the first of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<ObstacleView<'a>>,
    /// Number of events left unchanged because they are routed to a topic or have more than 1,000
    /// deliveries.
    passed_over: u64,
    /// Number of events that the topic dropped before they were processed.
    gone: u64,
    /// For a dry run, the lookups of which some of its events had another version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<LookupChange>, required = false)]
    lookup_changes: Vec<&'a LookupChange>,
    /// Why the next event could not be processed, or why the redo failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    obstacle: Option<ObstacleView<'a>>,
    #[schema(format = DateTime)]
    started_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    ended_at: Option<String>,
}

/// The effect of a redo on one queue.
#[derive(Serialize, ToSchema)]
#[schema(as = RedoQueue)]
pub(crate) struct RedoQueueView<'a> {
    /// The queue; absent when it was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<&'a str>,
    /// Incorrect messages that were still waiting and were retracted.
    recalled: u64,
    /// Incorrect messages that a consumer had already received.
    consumed: u64,
    /// Missing messages that were sent.
    sent: u64,
}

impl<'a> From<&'a (Option<Name>, Corrected)> for RedoQueueView<'a> {
    fn from((queue, corrected): &'a (Option<Name>, Corrected)) -> Self {
        Self {
            queue: queue.as_ref().map(Name::as_str),
            recalled: corrected.recalled,
            consumed: corrected.consumed,
            sent: corrected.sent,
        }
    }
}

impl<'a> From<&'a RedoStatus> for RedoView<'a> {
    fn from(redone: &'a RedoStatus) -> Self {
        let task = &redone.task;
        let totals = &task.found;

        Self {
            id: task.id,
            kind: "redo",
            lookup_changes: redone.lookup_changes.iter().collect(),
            state: task.state,
            dry_run: task.mode.is_dry(),
            ids: if task.mode.has_new_ids() {
                Ids::New
            } else {
                Ids::Same
            },
            may_reuse_ids: redone.may_reuse_ids(),
            plugin: task.pipeline.to_string(),
            version: task.mode.options().version.number(),
            waiting_only: task.mode.options().is_waiting_only,
            consumed: task.mode.counts_consumed().then_some(totals.consumed),
            from: task.from,
            to: task.to,
            processed: task.next - task.from,
            total: task.to + 1 - task.from,
            changed: totals.changed,
            examples: &totals.examples,
            queues: redone.queues.iter().map(RedoQueueView::from).collect(),
            unparked: totals.unparked,
            failed: totals.failed,
            failure: totals.failure.as_ref().map(ObstacleView::from),
            passed_over: totals.passed_over,
            gone: totals.gone,
            obstacle: task.obstacle.as_ref().map(ObstacleView::from),
            started_at: rfc3339::text(task.started_at),
            ended_at: task.ended_at.map(rfc3339::text),
        }
    }
}

/// Begins a redo.
pub(crate) async fn start(mut call: Call) -> Reply {
    let (body, key) = json::keyed_exact_body::<RedoBody>(&mut call).await?;
    let order = RedoRequest {
        from: body.from,
        to: body.to,
        to_time: body.to_time,
        version: body.use_version,
        is_waiting_only: body.waiting_only,
        with: body.with,
        plugins: body.plugins,
        is_dry: body.dry_run,
        has_new_ids: matches!(body.ids, Ids::New),
        accept: body.accept,
    };
    let place = call.subscription();
    let rollout = call.service().rollout();
    let redo = rollout
        .start_redo(call.principal, place, order, key)
        .await?;
    Ok(accepted(&RedoView::from(&redo)))
}

/// Shows the last redo of a subscription.
pub(crate) async fn show(call: Call) -> Reply {
    let place = call.subscription();
    let rollout = call.service().rollout();
    let redo = rollout.last_redo(call.principal, place).await?;
    Ok(ok(&RedoView::from(&redo)))
}

/// An event with wrong messages that a consumer has received.
#[derive(Serialize, ToSchema)]
#[schema(as = RedoConsumedEvent)]
pub(crate) struct ConsumedView<'a> {
    /// Its sequence in the topic.
    sequence: u64,
    /// Its `id`.
    id: &'a str,
    /// The queues from which those messages were received.
    queues: Vec<&'a str>,
}

/// Lists the consumed events of the last redo.
pub(crate) async fn consumed(call: Call) -> Reply {
    let query = call.query()?;
    let after = query.number("after").unwrap_or(0);
    let limit = query.limit() as usize;

    let rollout = call.service().rollout();
    let page = rollout.redo_consumed(call.principal, call.subscription(), after);
    let ConsumedPage {
        mut events,
        mut next,
    } = page.await?;

    if events.len() > limit {
        events.truncate(limit);
        next = events.last().map(|event| event.sequence);
    }

    let items = events.iter().map(|event| ConsumedView {
        sequence: event.sequence,
        id: &event.id,
        queues: event.queues.iter().map(Name::as_str).collect(),
    });
    Ok(ok(&Page {
        items: items.collect(),
        next: next.map(|sequence| sequence.to_string()),
    }))
}

/// Cancels it.
pub(crate) async fn stop(call: Call) -> Reply {
    let place = call.subscription();
    let rollout = call.service().rollout();
    let redo = rollout.stop_redo(call.principal, place).await?;
    Ok(ok(&RedoView::from(&redo)))
}
