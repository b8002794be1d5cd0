//! `PUT|GET|DELETE /v1/alarms/{alarm}`, `GET /v1/alarms`, and `POST /v1/alarms/check`.

pub(crate) mod notifier;
pub(crate) mod silence;
pub(crate) mod state;

use http::StatusCode;
use millrace_model::Timestamp;
use millrace_model::alarm::AlarmConfig;
use millrace_service::Episode;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::catalog::named;
use crate::api::catalog::view::{ADDED, View};
use crate::api::observe::history::Value;
use crate::http::call::Call;
use crate::http::query::{Kind, Param};
use crate::http::{etag, json, rfc3339};
use crate::problem::Failure;
use crate::response::Response;

/// An alarm as answers show it.
pub(crate) type AlarmView<'a> = View<'a, AlarmConfig>;

/// Hours that a trial looks back when nobody says.
const HOURS: u64 = 24;

/// Hours of the past that are remembered.
const HOURS_MAX: u64 = 14 * 24;

/// The parameters of a trial.
pub(crate) const CHECK: &[Param] = &[Param {
    name: "hours",
    kind: Kind::Number(1, HOURS_MAX),
    about: "How far to look back, 24 when absent.",
}];

/// When an alarm would have fired.
#[derive(Serialize, ToSchema)]
pub(crate) struct AlarmCheck {
    /// How many objects it watches.
    objects: usize,
    /// Each time that it would have fired, by object; up to 1,000.
    would_fire: Vec<EpisodeView>,
    /// Whether there may be more: others were left out, or there are more than 10,000 objects.
    partial: bool,
    /// How far apart the values of the past were: what was shorter is not seen.
    step_seconds: u64,
}

/// A time in which an alarm would have fired.
#[derive(Serialize, ToSchema)]
#[schema(as = AlarmEpisode)]
pub(crate) struct EpisodeView {
    /// The name of the object.
    object: String,
    /// When it would have begun.
    #[schema(format = DateTime)]
    from: String,
    /// When it would have ended; absent if it would fire now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime, nullable = false)]
    to: Option<String>,
    /// The value furthest past the threshold.
    #[schema(value_type = f64)]
    peak: Value,
}

/// Lists alarms.
pub(crate) async fn list(call: Call) -> Result<Response, Failure> {
    let query = call.query()?;
    let alarms = call
        .service()
        .observe()
        .alarms(call.principal, query.span())
        .await?;
    Ok(named::list(&alarms, query.limit()))
}

/// Shows an alarm.
pub(crate) async fn show(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let alarm = call
        .service()
        .observe()
        .alarm(call.principal, call.param("alarm"));
    let alarm = alarm.await?;
    named::show(&call, &*alarm)
}

/// Creates, changes or confirms an alarm.
pub(crate) async fn put(mut call: Call) -> Result<Response, Failure> {
    call.query()?;
    let name = call.name_other_than("alarm", "check")?;
    let config: AlarmConfig = json::config(&mut call, &name, ADDED).await?;
    let precondition = etag::precondition(&call.head.headers)?;
    let put = call
        .service()
        .observe()
        .put_alarm(call.principal, name, config, &precondition);
    Ok(named::put(&put.await?))
}

/// Deletes an alarm.
pub(crate) async fn delete(call: Call) -> Result<Response, Failure> {
    call.query()?;
    let precondition = etag::precondition(&call.head.headers)?;
    let name = call.name("alarm")?;
    let deleted = call
        .service()
        .observe()
        .delete_alarm(call.principal, name, &precondition);
    deleted.await?;
    Ok(json::empty(StatusCode::NO_CONTENT))
}

/// Tells when an alarm would have fired, and stores nothing.
pub(crate) async fn check(mut call: Call) -> Result<Response, Failure> {
    let hours = call.query()?.number("hours").unwrap_or(HOURS);
    let config: AlarmConfig = json::body(&mut call).await?;
    let tried = call
        .service()
        .observe()
        .try_alarm(call.principal, config, hours);
    let tried = tried.await?;
    let check = AlarmCheck {
        objects: tried.objects,
        would_fire: tried.episodes.into_iter().map(episode).collect(),
        partial: tried.is_partial,
        step_seconds: tried.step_seconds,
    };
    Ok(json::answer(StatusCode::OK, &check))
}

fn episode((object, episode): (String, Episode)) -> EpisodeView {
    let time = |seconds: u64| rfc3339::text(Timestamp(seconds * 1_000));
    EpisodeView {
        object,
        from: time(episode.from),
        to: episode.until.map(time),
        peak: Value(episode.peak),
    }
}
