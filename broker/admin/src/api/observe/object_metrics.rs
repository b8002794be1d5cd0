//! `GET /metrics/objects`: the series of single queues, topics and the like, for Prometheus.

use std::fmt;

use millrace_gateway::http::accept;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::metrics::{FORMATS, OPENMETRICS, classic};
use millrace_gateway::http::query::{Kind, Param, Query};
use millrace_gateway::problem::Failure;
use millrace_model::observe::metric::{Export, Kind as SeriesKind, Object, Stats};
use millrace_model::{limit, with_stats};
use millrace_service::LedStats;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use crate::api::param;
use crate::api::reply::Reply;

/// Objects when nobody says how many.
const OBJECTS: usize = 1_000;

/// The parameters.
pub(crate) const OBJECTS_OF: &[Param] = &[
    Param {
        name: "kind",
        kind: Kind::Word(&[
            "queue",
            "topic",
            "subscription",
            "plugin",
            "link",
            "user",
            "group",
            "node",
        ]),
        about: "The kind of object; queues when absent.",
    },
    param::text(
        "match",
        "Only names that match this pattern, in which `*` is a wildcard.",
    ),
    Param {
        name: "limit",
        kind: Kind::Number(1, limit::METRICS_OBJECTS_MAX),
        about: "Maximum number of objects, 1,000 when absent; `millrace_objects_omitted` counts \
                the rest.",
    },
];

/// Gives the series of the objects whose group this node leads, in the format that the client likes
/// best.
pub(crate) async fn show(call: Call) -> Reply {
    let query = call.query()?;
    let format = accept::choose(&call.head.headers, FORMATS);
    let object = query.get("kind").and_then(Object::from_name);
    let object = object.unwrap_or(Object::Queue);
    let open = with_stats!(object, S => text::<S>(&call, &query).await?);
    let text = match format {
        OPENMETRICS => open,
        _ => classic::text(&open),
    };
    Ok(accept::response(text, FORMATS[format]))
}

async fn text<S>(call: &Call, query: &Query) -> Result<String, Failure>
where
    S: Stats + fmt::Debug + Send + Sync,
{
    let matches = query.get("match").unwrap_or("*");
    let most = query.number("limit").unwrap_or(OBJECTS);
    let observe = call.service().observe();
    let stats = observe.led_stats::<S>(call.principal, matches, most);
    let LedStats { objects, omitted } = stats.await?;
    let at = call.service().context().clock().now().0 / 1_000;
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Objects {
        objects,
        omitted,
        at,
    }));
    let mut text = String::new();
    encode(&mut text, &registry).map_err(|_| Failure::internal("a metric has no text"))?;
    Ok(text)
}

#[derive(Debug)]
struct Objects<S> {
    objects: Vec<(String, S)>,
    omitted: usize,
    /// Seconds since 1970.
    at: u64,
}

impl<S: Stats + fmt::Debug + Send + Sync> Collector for Objects<S> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (family, help) in S::FAMILIES {
            self.family(&mut encoder, family, help)?;
        }
        let help = "Matching objects omitted because of `limit`.";
        let name = "millrace_objects_omitted";
        let mut omitted = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        omitted.encode_gauge(&(self.omitted as u64))
    }
}

impl<S: Stats> Objects<S> {
    fn family(&self, encoder: &mut DescriptorEncoder<'_>, family: &str, help: &str) -> fmt::Result {
        let series = S::TABLE
            .iter()
            .filter_map(|series| Some((series, series.export?)));
        let series = series.filter(|(_, export)| export.family == family);
        let series: Vec<_> = series.collect();

        let is_total = series
            .iter()
            .any(|(series, _)| series.kind == SeriesKind::Total);
        let kind = if is_total {
            MetricType::Counter
        } else {
            MetricType::Gauge
        };
        let name = format!("millrace_{}_{family}", S::KIND);
        let mut samples = encoder.encode_descriptor(&name, help, None, kind)?;

        for (object, stats) in &self.objects {
            for (series, Export { label, .. }) in &series {
                let value = series.value(stats, self.at);
                let mut labels = name_of(S::KIND, object);
                labels.extend(*label);
                let mut sample = samples.encode_family(&labels)?;
                match is_total {
                    true => sample.encode_counter::<NoLabelSet, _, u64>(&value, None)?,
                    false => sample.encode_gauge(&value)?,
                }
            }
        }
        Ok(())
    }
}

/// The labels that name an object. A subscription has those by which plugins are counted.
fn name_of<'o>(kind: &'static str, object: &'o str) -> Vec<(&'static str, &'o str)> {
    match object.split_once('/') {
        Some((topic, subscription)) => vec![("topic", topic), (kind, subscription)],
        None => vec![(kind, object)],
    }
}
