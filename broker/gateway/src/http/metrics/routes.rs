//! Request counts and durations, by route and by adapter action.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::StatusCode;
use millrace_model::observe::histogram::Histogram;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// The labels of the status classes.
const CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

/// The metrics of all routes and actions. Each is exported only after its first request.
#[derive(Debug)]
pub(super) struct Routes {
    /// In the order of the route table.
    routes: Vec<LabelledRoute>,
    /// The actions of protocol adapters. They are all labelled `POST`, which most of them use.
    actions: BTreeMap<&'static str, RouteMetrics>,
    /// For unknown adapter actions. Not exported.
    unknown_action: RouteMetrics,
}

#[derive(Debug)]
struct LabelledRoute {
    method: &'static str,
    path: &'static str,
    metrics: RouteMetrics,
}

#[derive(Debug, Default)]
pub(crate) struct RouteMetrics {
    /// Indexed like [`CLASSES`].
    responses: [AtomicU64; CLASSES.len()],
    seconds: Histogram,
}

impl RouteMetrics {
    pub(crate) fn record(&self, status: StatusCode, duration: Duration) {
        let class = usize::from(status.as_u16() / 100).clamp(2, 5);
        self.responses[class - 2].fetch_add(1, Ordering::Relaxed);
        self.seconds.observe(duration);
    }

    fn has_requests(&self) -> bool {
        let mut responses = self.responses.iter();
        responses.any(|count| count.load(Ordering::Relaxed) > 0)
    }
}

impl Routes {
    pub(super) fn new(
        routes: impl Iterator<Item = (&'static str, &'static str)>,
        actions: impl Iterator<Item = &'static str>,
    ) -> Self {
        let routes = routes.map(|(method, path)| LabelledRoute {
            method,
            path,
            metrics: RouteMetrics::default(),
        });
        Self {
            routes: routes.collect(),
            actions: actions
                .map(|action| (action, RouteMetrics::default()))
                .collect(),
            unknown_action: RouteMetrics::default(),
        }
    }

    pub(super) fn route(&self, index: usize) -> &RouteMetrics {
        &self.routes[index].metrics
    }

    pub(super) fn action(&self, action: &'static str) -> &RouteMetrics {
        self.actions.get(action).unwrap_or(&self.unknown_action)
    }

    /// Returns the labels and metrics of the routes and actions that have had a request.
    fn exported(&self) -> impl Iterator<Item = ([(&'static str, &'static str); 2], &RouteMetrics)> {
        let routes = self.routes.iter();
        let routes = routes.map(|route| (route.method, route.path, &route.metrics));
        let actions = self.actions.iter();
        let actions = actions.map(|(action, metrics)| ("POST", *action, metrics));
        let exported = routes.chain(actions);
        let exported = exported.filter(|(_, _, metrics)| metrics.has_requests());
        exported.map(|(method, route, metrics)| ([("method", method), ("route", route)], metrics))
    }
}

impl Collector for Routes {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let name = "millrace_http_requests";
        let help = "Completed requests, by route and status class.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for ([method, route], metrics) in self.exported() {
            for (class, count) in CLASSES.into_iter().zip(&metrics.responses) {
                let labels = [method, route, ("status", class)];
                let count = count.load(Ordering::Relaxed);
                let mut counter = family.encode_family(&labels)?;
                counter.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
            }
        }

        let name = "millrace_http_request_seconds";
        let help = "Time from the request headers to the response, by route, including long polls.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (labels, metrics) in self.exported() {
            let times = metrics.seconds.read();
            let mut samples = family.encode_family(&labels)?;
            samples.encode_histogram::<NoLabelSet>(times.sum, times.count, &times.buckets, None)?;
        }
        Ok(())
    }
}
