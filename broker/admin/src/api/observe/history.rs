//! `GET /v1/series`, `GET /v1/history` and `GET /v1/queues/{queue}/diagnosis`: what queues, topics
//! and the like have looked like, and what that means.

use std::collections::BTreeMap;

use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{Kind, Param, Query, invalid};
use millrace_gateway::http::{json, rfc3339};
use millrace_gateway::problem::Failure;
use millrace_model::Timestamp;
use millrace_model::observe::finding::Finding;
use millrace_model::observe::metric::{Kind as SeriesKind, Object, Stats, Unit};
use millrace_model::with_stats;
use millrace_service::HistoryRequest;
use serde::{Serialize, Serializer};
use utoipa::ToSchema;

use crate::api::param;
use crate::api::reply::{Reply, ok};

/// Longest time between two points, in seconds: the length of the whole history.
const STEP_MAX: u64 = 14 * 86_400;

/// The parameters of the past.
pub(crate) const HISTORY: &[Param] = &[
    param::text(
        "object",
        "Up to 20 comma-separated objects: `queue:NAME`, `topic:NAME`, \
         `subscription:TOPIC/NAME`, `plugin:NAME@VERSION`, `group:NUMBER`, `node:NUMBER`, \
         `link:NAME`, `user:NAME`, `queues` or `topics`.",
    ),
    param::text("series", "Comma-separated series names; all when absent."),
    param::text(
        "from",
        "Start of the range (RFC 3339); an hour before `to` when absent.",
    ),
    param::text("to", "End of the range (RFC 3339); now when absent."),
    Param {
        name: "step",
        kind: Kind::Number(1, STEP_MAX),
        about: "Seconds between points. The response may use a larger step for older data.",
    },
];

/// A value of a series. Whole numbers are written without a fraction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Value(pub(crate) f64);

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        /// Whole numbers below are exact.
        const EXACT: f64 = 9_007_199_254_740_992.0;
        let Self(value) = *self;
        if value.fract() == 0.0 && (0.0..EXACT).contains(&value) {
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "checked"
            )]
            return serializer.serialize_u64(value as u64);
        }
        serializer.serialize_f64(value)
    }
}

/// One series of the catalogue.
#[derive(Serialize, ToSchema)]
pub(crate) struct SeriesView {
    /// The kind of object that has the series: `queue`, `topic`, `subscription`, `plugin`, `group`
    /// or `node`.
    object: &'static str,
    /// The name.
    name: &'static str,
    /// The type of its values.
    kind: SeriesKind,
    /// The unit of its values.
    unit: Unit,
    /// The meaning of the series.
    about: &'static str,
}

/// The catalogue of series.
#[derive(Serialize, ToSchema)]
pub(crate) struct SeriesList {
    /// All series, those of queues first.
    items: Vec<SeriesView>,
}

/// The metric history of some objects.
#[derive(Serialize, ToSchema)]
pub(crate) struct HistoryView {
    /// The time of the first point.
    #[schema(format = DateTime)]
    from: String,
    /// Seconds between two points.
    step_seconds: u64,
    /// The series of each object. A value is null if the node was not running or the object did not
    /// exist.
    #[schema(value_type = BTreeMap<String, BTreeMap<String, Vec<Option<f64>>>>)]
    objects: BTreeMap<String, BTreeMap<&'static str, Vec<Option<Value>>>>,
}

/// The diagnosis of a queue.
#[derive(Serialize, ToSchema)]
pub(crate) struct Diagnosis {
    /// At least one finding, the worst first.
    findings: Vec<Finding>,
}

pub(crate) async fn series(_: Call) -> Reply {
    let of = |object| with_stats!(object, S => of::<S>().collect::<Vec<_>>());
    let items = Object::ALL.into_iter().flat_map(of).collect();
    Ok(ok(&SeriesList { items }))
}

fn of<S: Stats>() -> impl Iterator<Item = SeriesView> {
    let named = S::TABLE.iter().filter(|series| !series.name.is_empty());
    named.map(|series| SeriesView {
        object: S::KIND,
        name: series.name,
        kind: series.kind,
        unit: series.unit,
        about: series.help,
    })
}

/// Shows the history of some series of some objects.
pub(crate) async fn show(call: Call) -> Reply {
    let query = call.query()?;
    let objects = words(&query, "object");
    let series = words(&query, "series");
    let request = HistoryRequest {
        objects: &objects,
        series: &series,
        from: time(&query, "from")?,
        until: time(&query, "to")?,
        step_seconds: query.number("step"),
    };

    let service = call.service();
    let history = service.observe().history(call.principal, request).await?;

    let objects = history.objects.into_iter();
    let view = HistoryView {
        from: rfc3339::text(history.from),
        step_seconds: history.step_seconds,
        objects: objects
            .map(|(name, lines)| (name, lines.into_iter().map(show_line).collect()))
            .collect(),
    };
    let text = json::text(&view, 0);

    // The response is in memory already, so fail at once instead of waiting for memory budget.
    let holder = millrace_service::Holder::account(service.context().account());
    let charge = service.context().responses().try_take(holder, text.len())?;
    Ok(json::charged(charge, text))
}

/// Converts the values of one series to their form in a response.
fn show_line<N>((name, values): (N, Vec<Option<f64>>)) -> (N, Vec<Option<Value>>) {
    let values = values.into_iter().map(|value| value.map(Value));
    (name, values.collect())
}

/// Says why a queue is as it is.
pub(crate) async fn diagnose(call: Call) -> Reply {
    let observe = call.service().observe();
    let findings = observe
        .diagnose(call.principal, call.param("queue"))
        .await?;
    Ok(ok(&Diagnosis { findings }))
}

/// Ranks what needs attention among all resources.
pub(crate) async fn diagnose_all(call: Call) -> Reply {
    let observe = call.service().observe();
    Ok(ok(&observe.diagnose_account(call.principal).await?))
}

/// The words of a list with commas.
pub(crate) fn words<'q>(query: &'q Query, name: &str) -> Vec<&'q str> {
    let words = query.get(name).into_iter().flat_map(|text| text.split(','));
    words.filter(|word| !word.is_empty()).collect()
}

/// A parameter that holds a time.
pub(crate) fn time(query: &Query, name: &str) -> Result<Option<Timestamp>, Failure> {
    let Some(text) = query.get(name) else {
        return Ok(None);
    };
    let wrong = || invalid(name, "must be a time like 2026-01-31T12:00:00Z");
    Timestamp::read(text).map(Some).ok_or_else(wrong)
}
