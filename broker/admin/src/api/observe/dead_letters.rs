//! `POST /v1/queues/{queue}/dead-letters/count`, `…/redrive` and `…/purge`.

use std::cmp::Reverse;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_model::Name;
use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_service::{Repair, Search};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::search::{LetterConditions, ScanView, search_body};
use crate::api::reply::{Reply, ok};

search_body! {
    /// A selection of dead letters; all of them without conditions.
    LetterSearch {
        #[serde(default)]
        dead_letter: LetterConditions,
    }
}

search_body! {
    /// A selection of dead letters, and their target.
    LetterRedrive {
        #[serde(default)]
        dead_letter: LetterConditions,
        /// The target queue; by default, each dead letter returns to its source queue.
        to: Option<Name>,
    }
}

/// The dead letters that one request has counted. Add up the responses of a scan.
#[derive(Serialize, ToSchema)]
pub(crate) struct LetterCounts {
    /// The counts by source and reason, largest first.
    items: Vec<CauseCount>,
    /// The highest sequence that was counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_sequence: Option<u64>,
    #[serde(flatten)]
    scan: ScanView,
}

/// The number of dead letters with one cause.
#[derive(Serialize, ToSchema)]
pub(crate) struct CauseCount {
    /// The source queue.
    queue: String,
    reason: DeadLetterReason,
    /// The text of the rejection; empty without one.
    detail: String,
    count: u64,
}

/// The dead letters that one request has redriven or deleted.
#[derive(Serialize, ToSchema)]
pub(crate) struct LettersProcessed {
    /// Number of messages moved or deleted.
    processed: u64,
    /// Number of matches that were not: they are in use, or their target does not take them.
    skipped: u64,
    #[serde(flatten)]
    scan: ScanView,
}

pub(crate) async fn count(mut call: Call) -> Reply {
    let mut body: LetterSearch = json::body(&mut call).await?;
    let (count, progress) = call
        .service()
        .messaging()
        .count_dead_letters(
            call.principal,
            call.param("queue"),
            body.search(),
            body.dead_letter.into(),
        )
        .await?;

    let mut items = Vec::from_iter(count.causes.into_iter().map(|(cause, count)| CauseCount {
        queue: cause.source,
        reason: cause.reason,
        detail: cause.detail,
        count,
    }));
    items.sort_by_key(|item| Reverse(item.count));
    Ok(ok(&LetterCounts {
        items,
        last_sequence: count.last_sequence,
        scan: progress.into(),
    }))
}

pub(crate) async fn redrive(mut call: Call) -> Reply {
    let mut body: LetterRedrive = json::body(&mut call).await?;
    run(
        &call,
        body.search(),
        body.dead_letter,
        Repair::Redrive(body.to),
    )
    .await
}

pub(crate) async fn purge(mut call: Call) -> Reply {
    let mut body: LetterSearch = json::body(&mut call).await?;
    run(&call, body.search(), body.dead_letter, Repair::Purge).await
}

async fn run(call: &Call, search: Search, letters: LetterConditions, repair: Repair) -> Reply {
    let (done, progress) = call
        .service()
        .messaging()
        .repair_dead_letters(
            call.principal,
            call.param("queue"),
            search,
            letters.into(),
            repair,
        )
        .await?;
    Ok(ok(&LettersProcessed {
        processed: done.processed,
        skipped: done.skipped,
        scan: progress.into(),
    }))
}
