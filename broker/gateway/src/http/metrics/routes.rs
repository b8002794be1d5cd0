//! What is counted for each route.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::StatusCode;
use millrace_model::observe::histogram::Histogram;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// Classes of statuses, by the first digit.
const CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

/// The metrics of all routes, in the order of the table. A route is shown when it has counted
/// something.
#[derive(Debug)]
pub(super) struct Routes {
    routes: Vec<((&'static str, &'static str), RouteMetrics)>,
    /// What is asked in other protocols. Those do not go by methods, and most requests are posted.
    actions: BTreeMap<&'static str, RouteMetrics>,
    /// For actions that no door has named.
    other: RouteMetrics,
}

/// What is counted for one route.
#[derive(Debug, Default)]
pub(crate) struct RouteMetrics {
    /// Answers by the class of their status.
    answers: [AtomicU64; CLASSES.len()],
    seconds: Histogram,
}

impl RouteMetrics {
    /// Counts an answer.
    pub(crate) fn answered(&self, status: StatusCode, took: Duration) {
        let class = usize::from(status.as_u16() / 100).clamp(2, 5);
        self.answers[class - 2].fetch_add(1, Ordering::Relaxed);
        self.seconds.observe(took);
    }

    fn has_counted(&self) -> bool {
        let mut answers = self.answers.iter();
        answers.any(|count| count.load(Ordering::Relaxed) > 0)
    }
}

impl Routes {
    /// All routes, at zero.
    pub(super) fn new(
        routes: impl Iterator<Item = (&'static str, &'static str)>,
        actions: impl Iterator<Item = &'static str>,
    ) -> Self {
        Self {
            routes: routes.map(|it| (it, RouteMetrics::default())).collect(),
            actions: actions.map(|it| (it, RouteMetrics::default())).collect(),
            other: RouteMetrics::default(),
        }
    }

    /// The metrics of a route.
    pub(super) fn of(&self, index: usize) -> &RouteMetrics {
        &self.routes[index].1
    }

    /// The metrics of an action of another protocol.
    pub(super) fn action(&self, action: &'static str) -> &RouteMetrics {
        self.actions.get(action).unwrap_or(&self.other)
    }

    /// Labels and metrics of those routes that have counted something.
    fn shown(&self) -> impl Iterator<Item = ([(&'static str, &'static str); 2], &RouteMetrics)> {
        let routes = self.routes.iter();
        let routes = routes.map(|((method, path), metrics)| (*method, *path, metrics));
        let actions = self.actions.iter();
        let actions = actions.map(|(action, metrics)| ("POST", *action, metrics));
        let shown = routes.chain(actions);
        let shown = shown.filter(|(_, _, metrics)| metrics.has_counted());
        shown.map(|(method, route, metrics)| ([("method", method), ("route", route)], metrics))
    }
}

impl Collector for Routes {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let name = "millrace_http_requests";
        let help = "Completed requests, by route and status class.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for ([method, route], metrics) in self.shown() {
            for (class, count) in CLASSES.into_iter().zip(&metrics.answers) {
                let labels = [method, route, ("status", class)];
                let count = count.load(Ordering::Relaxed);
                let mut counter = family.encode_family(&labels)?;
                counter.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
            }
        }
        let name = "millrace_http_request_seconds";
        let help = "Time from the request headers to the response, by route, including long polls.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (labels, metrics) in self.shown() {
            let (times, mut samples) = (metrics.seconds.read(), family.encode_family(&labels)?);
            samples.encode_histogram::<NoLabelSet>(times.sum, times.count, &times.buckets, None)?;
        }
        Ok(())
    }
}
