//! `GET /v1/queues/{queue}/history`.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{Kind, LIMIT, Param, Query, invalid};
use millrace_gateway::http::rfc3339;
use millrace_gateway::problem::Failure;
use millrace_model::messaging::exit::ExitOutcome;
use millrace_model::messaging::timeline::NamedExit;
use millrace_service::{ExitCursor, ExitSelection};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::observe::history::time;
use crate::api::param;
use crate::api::reply::{Reply, ok};

pub(crate) const LIST: &[Param] = &[
    Param {
        name: "outcome",
        kind: Kind::Words(&ExitOutcome::NAMES),
        about: "Only exits with one of these outcomes.",
    },
    param::text("from_time", "Only exits at this time (RFC 3339) or later."),
    param::text("to_time", "Only exits before this time."),
    param::sequence(
        "sequence",
        "Only the exits of the message with this sequence.",
    ),
    param::text(
        "message_id",
        "Only the exits of the message for which an SQS send has returned this `MessageId`.",
    ),
    LIMIT,
    param::text("after", "Use `next` from the previous page."),
];

/// A page of a queue's history.
#[derive(Serialize, ToSchema)]
pub(crate) struct ExitsPage {
    /// The exits, oldest first.
    items: Vec<NamedExit>,
    /// Pass it as `after` to continue, even if the page is empty. Absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// From this time on, no exit is missing. Absent if the queue has `history: false`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    complete_since: Option<String>,
    /// Set while the exits of a large purge are still being recorded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    purging: bool,
}

/// Lists how and when messages left a queue.
pub(crate) async fn list(call: Call) -> Reply {
    let query = call.query()?;
    let selection = selection(&query)?;
    let messaging = call.service().messaging();
    let listed = messaging
        .history(
            call.principal,
            call.param("queue"),
            selection,
            query.limit(),
        )
        .await?;

    Ok(ok(&ExitsPage {
        items: listed.exits,
        next: listed.next.map(|cursor| cursor.to_string()),
        complete_since: listed.complete_since.map(rfc3339::text),
        purging: listed.is_purging,
    }))
}

fn selection(query: &Query) -> Result<ExitSelection, Failure> {
    let from_time = time(query, "from_time")?;
    let to_time = time(query, "to_time")?;
    if from_time.zip(to_time).is_some_and(|(from, to)| to < from) {
        return Err(invalid("to_time", "must not be before from_time"));
    }

    let not_an_id = |_| invalid("message_id", "must be the UUID that a send has returned");
    let message_id = query.get("message_id").map(str::parse);
    let not_a_cursor = || invalid("after", "must be the `next` of the previous page");
    let after = query.get("after").map(ExitCursor::parse);
    let outcomes = query.get("outcome").unwrap_or_default().split(',');
    Ok(ExitSelection {
        from_time,
        to_time,
        outcomes: outcomes.filter_map(ExitOutcome::named).collect(),
        sequence: query.number("sequence"),
        message_id: message_id.transpose().map_err(not_an_id)?,
        after: after
            .map(|after| after.ok_or_else(not_a_cursor))
            .transpose()?,
    })
}
