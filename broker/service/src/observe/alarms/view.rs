//! Selects the objects that an alarm watches, and reads their time series.

use std::collections::BTreeSet;

use millrace_model::observe::alarm::{AlarmConfig, Missing, SAMPLE_SECONDS, Statistic};
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Metric, Object as Kind, Stats};
use millrace_model::watch::{Range, TimeSeries};
use millrace_model::{Account, with_stats};

use super::rule::{self, AlarmResult, Line};
use super::targets::Targets;
use crate::Observe;
use crate::auth::access::Resource;

/// An object that an alarm watches.
pub(super) struct Object {
    pub(super) name: String,
    /// `None` if the alarm names it and it does not exist.
    key: Option<StatsKey>,
}

/// The resource that a user must be allowed to see to have this alarm.
pub(super) fn of(config: &AlarmConfig) -> Resource<'_> {
    called(config, &config.matches)
}

/// The objects of an alarm that are called so, as policies see them.
pub(super) fn called<'n>(config: &AlarmConfig, names: &'n str) -> Resource<'n> {
    match config.object() {
        Some(Kind::Topic) => Resource::Topic(names),
        Some(Kind::Link) => Resource::Link(names),
        Some(Kind::User) => Resource::User(names),
        Some(Kind::Subscription) => {
            let (topic, name) = names.split_once('/').unwrap_or((topics_of(names), "*"));
            Resource::Subscription(topic, name)
        }
        Some(Kind::Plugin) => Resource::Plugin(names.split('@').next().unwrap_or("*")),
        Some(Kind::Group | Kind::Node) => Resource::Cluster,
        Some(Kind::Queue) | None => Resource::Queue(names),
    }
}

/// The topics whose subscriptions a pattern without a slash may mean: an asterisk may stand for the
/// slash, too. The number of an account stays, since that account has to agree.
fn topics_of(names: &str) -> &str {
    match Account::split(names) {
        (Some(_), _) => names.split_inclusive('*').next().unwrap_or(names),
        (None, _) => "*",
    }
}

/// The objects that an alarm watches, by name, among the first `max` of their kind. They come
/// lazily, since there may be a million.
pub(super) fn watched<'w>(
    observe: Observe<'w>,
    config: &'w AlarmConfig,
    max: usize,
    targets: &'w Targets<'w>,
) -> Box<dyn Iterator<Item = Object> + 'w> {
    let objects = match config.object() {
        Some(Kind::Queue) => {
            let mut left_out = BTreeSet::new();
            if !config.dead_letter_queues && config.only().is_none() {
                left_out = targets.dead_letter_queues();
            }
            if config.metric == "queue.unattended_seconds" {
                // Their consumers get nothing, however many there are.
                left_out.extend(targets.paused_queues());
            }

            let queues = targets.queues().take(max);
            let queues = queues.filter(move |(name, _)| !left_out.contains(name));
            watched_objects(config, queues)
        }
        Some(Kind::Link) => watched_objects(config, targets.links().take(max)),
        Some(Kind::User) => watched_objects(config, targets.users().take(max)),
        Some(Kind::Topic) => watched_objects(config, targets.topics().take(max)),
        Some(Kind::Subscription) => watched_objects(config, targets.subscriptions().take(max)),
        Some(Kind::Plugin) => watched_objects(config, targets.plugins().take(max)),
        Some(Kind::Group) => {
            let groups = observe.groups();
            watched_objects(
                config,
                groups.map(|id| (id.to_string(), StatsKey::Group(id))),
            )
        }
        Some(Kind::Node) => {
            let nodes = observe.nodes().into_iter();
            watched_objects(config, nodes.map(|id| (id.to_string(), StatsKey::Node(id))))
        }
        None => return Box::new(std::iter::empty()),
    };

    let mut objects = objects.peekable();
    // An alarm on one name also watches an object that is missing, so that `missing` applies.
    match config.only() {
        Some(name) if config.watches(name) && objects.peek().is_none() => {
            Box::new(std::iter::once(Object {
                name: name.to_owned(),
                key: None,
            }))
        }
        _ => Box::new(objects),
    }
}

/// Selects the candidates whose names the alarm watches.
fn watched_objects<'w, N: AsRef<str> + 'w>(
    config: &'w AlarmConfig,
    candidates: impl Iterator<Item = (N, StatsKey)> + 'w,
) -> Box<dyn Iterator<Item = Object> + 'w> {
    let matching = candidates.filter(move |(name, _)| config.watches(name.as_ref()));
    Box::new(matching.map(|(name, key)| Object {
        name: name.as_ref().to_owned(),
        key: Some(key),
    }))
}

/// The part of the history that an alarm reads.
pub(super) struct View<'v> {
    observe: Observe<'v>,
    config: &'v AlarmConfig,
    range: Range,
    /// The times at which this node has samples. An object without stats then was still unused.
    known: Line,
}

impl<'v> View<'v> {
    /// A view of the history between two times, in seconds since 1970.
    pub(super) fn new(
        observe: Observe<'v>,
        config: &'v AlarmConfig,
        from: u64,
        until: u64,
    ) -> Self {
        let needs_only_period_ends = matches!(
            config.statistic(),
            Statistic::Last | Statistic::Sum | Statistic::Rate
        );
        let step = if needs_only_period_ends {
            config.period_seconds
        } else {
            SAMPLE_SECONDS
        };
        let range = Range { from, until, step };

        let past = observe.state.watch.glance(StatsKey::Queues, range);
        let values = past.points.iter();
        let known = Line {
            from: past.from,
            step: past.step,
            values: values.map(|point| point.as_ref().map(|_| 0.0)).collect(),
        };

        Self {
            observe,
            config,
            range,
            known,
        }
    }

    /// The view that the evaluation of the period which ends at `end` needs.
    pub(super) fn at(observe: Observe<'v>, config: &'v AlarmConfig, end: u64) -> Self {
        let span = config.period_seconds * (config.consecutive + 1);
        Self::new(observe, config, end.saturating_sub(span), end)
    }

    /// Whether this node has a sample for a time.
    pub(super) fn knows(&self, at: u64) -> bool {
        self.known.at(at).is_some()
    }

    /// Seconds between two values.
    pub(super) fn step(&self) -> u64 {
        self.known.step
    }

    /// The verdict on an object for the period that ends at `end`.
    pub(super) fn verdict(&self, object: &Object, end: u64, is_firing: bool) -> AlarmResult {
        match (self.line(object), self.config.missing) {
            (Some(line), _) => rule::verdict(self.config, &line, end, is_firing),
            (None, Missing::Fire) => AlarmResult::Fires(0.0),
            (None, Missing::Clear) => AlarmResult::Rests(0.0),
        }
    }

    /// The series of an object; `None` if the object does not exist.
    pub(super) fn line(&self, object: &Object) -> Option<Line> {
        let key = object.key?;
        let past = self.observe.state.watch.glance(key, self.range);
        let (_, name) = self.config.series();
        let kind = key.object();
        Some(with_stats!(kind, S => self.values::<S>(kind, S::series(name), &past)))
    }

    /// The values of a series. They are all unknown if this broker no longer has the series.
    fn values<S: Stats>(&self, kind: Kind, series: Option<&Metric<S>>, past: &TimeSeries) -> Line {
        let times = (past.from..).step_by(usize::try_from(past.step).unwrap_or(1));
        let value = |(point, at): (&Option<Vec<u64>>, u64)| {
            self.known.at(at)?;
            let stats = point.as_ref().and_then(|point| S::read(point));
            let stats = stats.or_else(|| (!kind.is_unknown_until_reported()).then(S::default));
            Some(series?.value(&stats?, at))
        };
        Line {
            from: past.from,
            step: past.step,
            values: past.points.iter().zip(times).map(value).collect(),
        }
    }
}
