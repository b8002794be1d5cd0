//! `PUT|GET|DELETE /v1/queues/{queue}` and `GET /v1/queues`.

use http::StatusCode;
use millrace_model::QueueConfig;

use super::secrets;
use crate::api::catalog::view::{self, View};
use crate::api::cluster::moving::MoveView;
use crate::http::call::Call;
use crate::http::query::{Kind, Param};
use crate::http::{etag, json, page};
use crate::problem::Failure;
use crate::response::Response;

/// A queue as answers show it.
pub(crate) type QueueView<'a> = View<'a, QueueConfig>;

/// Lists queues, with `?usage=true` each with its counters.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let (service, principal, span) = (call.service(), call.principal, query.span());
    let queues = service.catalog().queues(principal, span).await?;
    let mut counters = Vec::new();
    if query.flag("usage") {
        let shown = &queues[..queues.len().min(span.limit as usize)];
        counters = service
            .catalog()
            .queue_usage(principal, span.prefix, shown)
            .await?;
    }
    counters.resize(queues.len(), None);
    let queues: Vec<_> = queues.into_iter().zip(counters).collect();
    let page = page::by_name(
        &queues,
        query.limit(),
        |(queue, _)| &queue.name,
        |(queue, counters)| View::of_queue(queue, MoveView::of(queue)).counted(counters.clone()),
    );
    Ok(json::answer(StatusCode::OK, &page))
}

/// Shows a queue with its counters.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let (service, name) = (call.service(), call.param("queue"));
    let queue = service.catalog().queue(call.principal, name).await?;
    if etag::is_known(&call.head.headers, queue.settings.version)? {
        return Ok(json::not_modified(queue.settings.version));
    }
    let counted = service
        .catalog()
        .counted_queue(call.principal, name)
        .await?;
    let queue = &counted.queue;
    let moving = MoveView::of(queue).map(|view| view.counted(counted.entries_left));
    let view = View::of_queue(queue, moving).counted(Some(counted.counters));
    Ok(json::versioned(
        StatusCode::OK,
        queue.settings.version,
        &view,
    ))
}

/// Creates, changes or confirms a queue.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name("queue")?;
    let body = json::read(&mut call).await?;
    let mut config: QueueConfig = json::parse_config(&body, &name, view::ADDED_TO_QUEUES)?;
    json::deprecated::check_fifo(&body)?;
    if let Some(push) = &mut config.push {
        secrets::prepare(call.service(), push)?;
    }
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .catalog()
        .put_queue(call.principal, name, config, &precondition);
    let put = put.await?;
    let queue = &put.thing;
    let view = View::of_queue(queue, MoveView::of(queue));
    let status = json::put_status(put.is_new);
    Ok(json::versioned(status, queue.settings.version, &view))
}

/// The parameters of a deletion.
pub(crate) const DELETE: &[Param] = &[Param {
    name: "if_empty",
    kind: Kind::Flag,
    about: "Delete the queue only if it has no messages.",
}];

/// Deletes a queue with all that is in it.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    let if_empty = call.query()?.flag("if_empty");
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("queue")?;
    let deleted =
        call.service()
            .catalog()
            .delete_queue(call.principal, name, if_empty, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}
