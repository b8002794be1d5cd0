//! `/v1/alarms` and `/v1/silences`.

pub(crate) mod notifier;
pub(crate) mod state;

use std::borrow::Cow;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{self, Param};
use millrace_gateway::http::{json, rfc3339};
use millrace_model::Timestamp;
use millrace_model::catalog::{Alarm, Silence};
use millrace_model::observe::alarm::{AlarmConfig, SilenceConfig};
use millrace_service::Episode;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::view::Kind;
use crate::api::observe::history::Value;
use crate::api::reply::{Reply, ok};

impl Kind for AlarmConfig {
    const NAME: &'static str = "Alarm";
    const BUILT_IN: bool = true;

    fn shown(&self) -> Cow<'_, Self> {
        Cow::Owned(Self {
            note: self.note.text().into(),
            ..self.clone()
        })
    }
}

impl Endpoint for Alarm {
    const COLLECTION: &'static str = "alarms";
    const RESERVED: Option<&'static str> = Some("check");
    const BODY_REQUIRED: bool = true;
}

impl Kind for SilenceConfig {
    const NAME: &'static str = "Silence";
}

impl Endpoint for Silence {
    const COLLECTION: &'static str = "silences";
    const BODY_REQUIRED: bool = true;
}

/// Hours that a trial looks back when nobody says.
const HOURS: u64 = 24;

/// Hours of the past that are remembered.
const HOURS_MAX: u64 = 14 * 24;

/// The parameters of a trial.
pub(crate) const CHECK: &[Param] = &[Param {
    name: "hours",
    kind: query::Kind::Number(1, HOURS_MAX),
    about: "How far to look back, 24 when absent.",
}];

/// When an alarm would have fired.
#[derive(Serialize, ToSchema)]
pub(crate) struct AlarmCheck {
    /// Number of objects it watches.
    objects: usize,
    /// The periods in which it would have fired, by object; up to 1,000.
    would_fire: Vec<EpisodeView>,
    /// Whether the result is incomplete: periods were omitted, or there are more than 10,000
    /// objects.
    partial: bool,
    /// The resolution of the history; shorter episodes are not detected.
    step_seconds: u64,
}

/// A period in which an alarm would have fired.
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
    #[schema(format = DateTime)]
    to: Option<String>,
    /// The value furthest past the threshold.
    #[schema(value_type = f64)]
    peak: Value,
}

/// Tells when an alarm would have fired, and stores nothing.
pub(crate) async fn check(mut call: Call) -> Reply {
    let hours = call.query()?.number("hours").unwrap_or(HOURS);
    let config: AlarmConfig = json::body(&mut call).await?;
    let observe = call.service().observe();
    let tried = observe.try_alarm(call.principal, config, hours).await?;
    let check = AlarmCheck {
        objects: tried.objects,
        would_fire: tried.episodes.into_iter().map(episode).collect(),
        partial: tried.is_partial,
        step_seconds: tried.step_seconds,
    };
    Ok(ok(&check))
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
