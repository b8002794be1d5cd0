//! The position of a subscription that runs from events, and its replay.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::{json, rfc3339};
use millrace_gateway::response::Response;
use millrace_model::jobs::cursor::{BlockReason, Start};
use millrace_model::messaging::timer::TimerPage;
use millrace_service::{CursorStatus, ReplayRequest};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::reply::{Reply, ok};

/// The position of a subscription in its topic.
#[derive(Serialize, ToSchema)]
pub(crate) struct CursorView<'a> {
    /// The sequence of the next event.
    next: u64,
    /// The sequence of the last event of the topic.
    last: u64,
    /// Number of events not yet processed.
    lag: u64,
    /// Number of events that the topic dropped before the subscription processed them.
    missed: u64,
    /// The replay in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    replay: Option<ReplayView>,
    /// Number of keys that the next plugin version has written, during a state migration.
    #[serde(skip_serializing_if = "Option::is_none")]
    migrated_keys: Option<u64>,
    /// The timers of its plugin; absent if none is pending, and in the response to a replay.
    #[serde(skip_serializing_if = "Option::is_none")]
    timers: Option<TimersView>,
    /// Why the next event or timer could not be processed; it will be retried.
    #[serde(skip_serializing_if = "Option::is_none")]
    obstacle: Option<ObstacleView<'a>>,
}

/// The pending timers of a subscription.
#[derive(Serialize, ToSchema)]
pub(crate) struct TimersView {
    /// Number of timers, including the overdue ones.
    pending: u64,
    /// Number of timers that have not fired a second after their time, counted up to 10,000.
    overdue: u64,
    /// When the first one is due.
    #[schema(format = DateTime)]
    next_due_at: String,
}

impl TimersView {
    /// `None` if no timer is pending.
    pub(crate) fn of(summary: &TimerPage) -> Option<Self> {
        Some(Self {
            pending: summary.size.keys,
            overdue: summary.overdue,
            next_due_at: rfc3339::text(summary.first_due()?),
        })
    }
}

/// A replay that is running.
#[derive(Serialize, ToSchema)]
pub(crate) struct ReplayView {
    /// The last event of the replay.
    to: u64,
    /// The event at which the subscription resumes after the replay.
    then: u64,
    /// Which ids the resulting messages get.
    ids: Ids,
}

/// The error that blocks a subscription or redo.
#[derive(Serialize, ToSchema)]
pub(crate) struct ObstacleView<'a> {
    /// Stable code.
    code: &'a str,
    /// A human-readable message.
    detail: &'a str,
    /// The plugin version that failed, as `name@version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    plugin: Option<&'a str>,
}

impl<'a> From<&'a BlockReason> for ObstacleView<'a> {
    fn from(block_reason: &'a BlockReason) -> Self {
        Self {
            code: &block_reason.code,
            detail: &block_reason.detail,
            plugin: block_reason.plugin.as_deref(),
        }
    }
}

/// Which ids the messages of a replay or redo get.
#[derive(Clone, Copy, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ids {
    /// The original ids, so that deduplicating consumers skip the events.
    #[default]
    Same,
    /// New ids, so that all consumers process the events again.
    New,
}

/// The body of a replay.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReplayBody {
    /// The event to resume from; earlier events are skipped.
    from: Start,
    /// The sequence of the last event to replay. Defaults to the last event processed.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    #[schema(minimum = 0, maximum = 9007199254740991_i64)]
    to: Option<u64>,
    /// Which ids the resulting messages get.
    #[serde(default)]
    #[schema(required = false)]
    ids: Ids,
}

/// Shows how far a subscription is.
pub(crate) async fn show(call: Call) -> Reply {
    let place = call.subscription();
    let jobs = call.service().jobs();
    let status = jobs.cursor(call.principal, place).await?;
    let timers = jobs.timer_summary(call.principal, place).await?;
    Ok(answer(&status, TimersView::of(&timers)))
}

/// Has a subscription go through a part of the past again, or pass over events.
pub(crate) async fn replay(mut call: Call) -> Reply {
    let (body, key) = json::keyed_body::<ReplayBody>(&mut call).await?;
    let order = ReplayRequest {
        from: body.from,
        to: body.to,
        has_new_ids: matches!(body.ids, Ids::New),
    };
    let place = call.subscription();
    let jobs = call.service().jobs();
    let status = jobs.replay(call.principal, place, order, key);
    Ok(answer(&status.await?, None))
}

fn answer(status: &CursorStatus, timers: Option<TimersView>) -> Response {
    let CursorStatus { cursor, last } = status;
    let replay = cursor.replay.as_ref().map(|replay| ReplayView {
        to: replay.to,
        then: replay.then,
        ids: match replay.has_new_ids {
            true => Ids::New,
            false => Ids::Same,
        },
    });
    let view = CursorView {
        next: cursor.next,
        last: *last,
        lag: cursor.lag(*last),
        missed: cursor.missed,
        migrated_keys: cursor
            .migration
            .as_ref()
            .map(|migration| migration.size.keys),
        replay,
        timers,
        obstacle: cursor.obstacle.as_ref().map(ObstacleView::from),
    };
    ok(&view)
}
