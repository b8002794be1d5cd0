//! `PUT|GET|DELETE /v1/schedules/{schedule}` and `GET /v1/schedules`.

use http::StatusCode;
use millrace_model::schedule::ScheduleConfig;
use millrace_service::Scheduled;

use crate::api::catalog::view::{self, View};
use crate::http::call::Call;
use crate::http::{etag, json, page};
use crate::problem::Failure;
use crate::response::Response;

/// A schedule as answers show it.
pub(crate) type ScheduleView<'a> = View<'a, ScheduleConfig>;

fn shown((schedule, next): &Scheduled) -> ScheduleView<'_> {
    View::new(&schedule.name, &schedule.settings).due(*next)
}

/// Lists schedules.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let schedules = call
        .service()
        .catalog()
        .schedules(call.principal, query.span());
    let schedules = schedules.await?;
    let page = page::by_name(&schedules, query.limit(), |(it, _)| &it.name, shown);
    Ok(json::answer(StatusCode::OK, &page))
}

/// Shows a schedule.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.param("schedule");
    let schedule = call
        .service()
        .catalog()
        .schedule(call.principal, name)
        .await?;
    let version = schedule.0.settings.version;
    Ok(json::versioned(StatusCode::OK, version, &shown(&schedule)))
}

/// Creates, changes or confirms a schedule.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name("schedule")?;
    let config: ScheduleConfig = json::config(&mut call, &name, view::ADDED_TO_SCHEDULES).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .catalog()
        .put_schedule(call.principal, name, config, &precondition);
    let put = put.await?;
    let version = put.thing.settings.version;
    let schedule = call.service().catalog().scheduled(put.thing).await;
    let status = json::put_status(put.is_new);
    Ok(json::versioned(status, version, &shown(&schedule)))
}

/// Deletes a schedule.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("schedule")?;
    let deleted = call
        .service()
        .catalog()
        .delete_schedule(call.principal, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}
