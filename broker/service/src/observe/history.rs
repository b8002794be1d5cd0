//! Current and past stats of queues, topics, subscriptions, plugins, groups and nodes.

mod subject;

use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;

use millrace_model::base::name::matches_pattern;
use millrace_model::catalog::{Link, User};
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::metric::{Metric, Object, Stats};
use millrace_model::watch::{Range, TimeSeries};
use millrace_model::{Account, Catalog, GroupId, Name, Refusal, Timestamp, limit, with_stats};

use crate::auth::access::{Action, Resource};
use crate::{Observe, Principal, ServiceError};
use subject::Subject;

/// The default length of a history, in milliseconds.
const SPAN_MS: u64 = 3_600_000;

/// The approximate number of points if the request has no step.
const POINTS: u64 = 360;

/// The forms of the names of objects with series.
const OBJECTS: &str = "`queue:NAME`, `topic:NAME`, `subscription:TOPIC/NAME`, \
                           `plugin:NAME@VERSION`, `link:NAME`, `group:NUMBER`, `node:NUMBER`, \
                       `user:NAME`, `queues` or `topics`";

/// The parameters of a request for past stats.
#[derive(Clone, Copy, Debug)]
pub struct HistoryRequest<'r> {
    /// The objects, as in `queue:orders`, `node:1` or `queues`.
    pub objects: &'r [&'r str],
    /// The names of the series; all of them if there is none.
    pub series: &'r [&'r str],
    /// The start. Defaults to an hour before the end.
    pub from: Option<Timestamp>,
    /// The end. Defaults to now.
    pub until: Option<Timestamp>,
    /// Seconds between two points.
    pub step_seconds: Option<u64>,
}

/// A series with its values, `None` where nothing is known.
pub type SeriesValues = (&'static str, Vec<Option<f64>>);

/// The past stats of some objects.
#[derive(Debug)]
pub struct History {
    /// The time of the first point.
    pub from: Timestamp,
    /// Seconds between two points.
    pub step_seconds: u64,
    /// The series of each object, in the order in which they were asked for.
    pub objects: Vec<(String, Vec<SeriesValues>)>,
}

/// The current stats of an object: each series with its value.
pub type CurrentStats = Vec<(&'static str, f64)>;

/// The stats of the resources whose groups this node leads.
#[derive(Debug)]
pub struct LedStats<S> {
    /// The name and stats of each resource.
    pub objects: Vec<(String, S)>,
    /// The number of matching resources beyond the limit.
    pub omitted: usize,
}

impl Observe<'_> {
    /// Returns past stats from this node's history.
    ///
    /// # Errors
    /// `too_many_objects`, `invalid_object`, `unknown_metric`, `invalid_range`, `forbidden`,
    /// `queue_not_found` and the like, or an availability error.
    pub async fn history(
        self,
        principal: Principal,
        request: HistoryRequest<'_>,
    ) -> Result<History, ServiceError> {
        check_count(request.objects.len(), limit::HISTORY_OBJECTS_MAX, "object")?;
        let range = past_range(self.context.clock().now(), &request)?;

        let mut from = range.from;
        let mut step = range.step;
        let mut objects = Vec::new();
        for name in request.objects {
            let subject = self.subject(principal, name).await?;
            let kind = subject.object();
            let watch = Arc::clone(&self.state.watch);
            let past = tokio::task::spawn_blocking(move || subject.past(&*watch, range))
                .await
                .map_err(|_| ServiceError::bug("reading the history panicked"))?;

            let series = with_stats!(kind, S => series_values::<S>(request.series, &past));
            objects.push(((*name).to_owned(), series?));

            // The history adjusts the range to the samples that it has.
            from = past.from;
            step = past.step;
        }

        Ok(History {
            from: Timestamp(from * 1_000),
            step_seconds: step,
            objects,
        })
    }

    /// Returns the current stats of objects, as this node knows them. A missing object is an error
    /// if `is_first`. In a later read it gives `None`: it was deleted in between.
    ///
    /// # Errors
    /// `too_many_objects`, `invalid_object`, `forbidden`, `queue_not_found` and the like, or an
    /// availability error.
    pub async fn current_stats(
        self,
        principal: Principal,
        objects: &[&str],
        is_first: bool,
    ) -> Result<Vec<Option<CurrentStats>>, ServiceError> {
        check_count(objects.len(), limit::LIVE_OBJECTS_MAX, "watch")?;

        let mut results = Vec::with_capacity(objects.len());
        for name in objects {
            results.push(match self.current_stats_of(principal, name).await {
                Ok(stats) => Some(stats),
                Err(ServiceError::Refused(
                    Refusal::QueueNotFound(_)
                    | Refusal::TopicNotFound(_)
                    | Refusal::SubscriptionNotFound(_)
                    | Refusal::LinkNotFound(_)
                    | Refusal::PluginNotFound(_),
                )) if !is_first => None,
                Err(error) => return Err(error),
            });
        }
        Ok(results)
    }

    async fn current_stats_of(
        self,
        principal: Principal,
        object: &str,
    ) -> Result<CurrentStats, ServiceError> {
        let subject = self.subject(principal, object).await?;
        let latest = subject.now(&*self.state.watch);
        let at = self.context.clock().now().0 / 1_000;
        Ok(match (subject.object(), latest) {
            // No node has reported it yet.
            (kind, None) if kind.is_unknown_until_reported() => CurrentStats::new(),
            (kind, latest) => with_stats!(kind, S => values(&stats_or_default::<S>(latest), at)),
        })
    }

    /// Returns the stats of the first `max` objects whose names match, and counts the others. Only
    /// those whose group this node leads are included, so that one node reports each.
    ///
    /// # Errors
    /// `forbidden`.
    pub async fn led_stats<S: Stats>(
        self,
        principal: Principal,
        matches: &str,
        max: usize,
    ) -> Result<LedStats<S>, ServiceError> {
        let kind =
            Object::from_name(S::KIND).ok_or_else(|| ServiceError::bug("unknown kind of stats"))?;
        self.auth()
            .authorize(principal, Action::Get, all_of(kind))
            .await?;

        let status = self.context.log().status();
        let leads = |id| {
            let mut groups = status.groups.iter();
            groups.any(|group| group.id == id && group.leader == Some(status.node))
        };

        // An operator sees all accounts. `scoped` owns that context, and `observe` borrows it.
        let scoped = self.scoped_for(principal);
        let observe = scoped.part();
        let catalog = observe.context.log().catalog();
        let is_wanted = |name: &str| {
            matches_pattern(matches, name) || matches_pattern(matches, Account::split(name).1)
        };
        let led: Vec<_> = objects_of(observe, kind, &catalog)
            .filter(|(name, group, _)| is_wanted(name) && leads(*group))
            .collect();

        let omitted = led.len().saturating_sub(max);
        let stats = led.into_iter().take(max).filter_map(|(name, _, key)| {
            let now = self.state.watch.now(key);
            // A node that has not been reported yet need not be down.
            let is_known = now.is_some() || !key.object().is_unknown_until_reported();
            is_known.then(|| (name.into_owned(), stats_or_default(now)))
        });
        Ok(LedStats {
            objects: stats.collect(),
            omitted,
        })
    }

    /// Resolves a name like `queue:orders` or `queues`, if the caller may see it.
    async fn subject(self, principal: Principal, object: &str) -> Result<Subject, ServiceError> {
        let (key, resources) = match object.trim_end_matches(':') {
            "queues" => (StatsKey::Queues, Resource::Queue("*")),
            "topics" => (StatsKey::Topics, Resource::Topic("*")),
            _ => {
                let key = self.stats_key(principal, object).await?;
                return Ok(Subject { key, parts: None });
            }
        };
        let readable = self
            .auth()
            .authorize_some(principal, Action::Get, resources)
            .await?;

        // The broker's own sums cover all accounts. Other callers get the sum of what they may read
        // in their account.
        let sees_all = readable.is_complete()
            && self.context.account().is_default()
            && (self.context.full_catalog().accounts.is_empty()
                || self.auth().may_get(principal, Resource::Cluster));
        if sees_all {
            return Ok(Subject { key, parts: None });
        }

        let catalog = self.context.log().catalog();
        let queues = readable
            .entries(&catalog.queues, "", Bound::Unbounded)
            .map(|(_, queue)| StatsKey::Queue(queue.id));
        let topics = readable
            .entries(&catalog.topics, "", Bound::Unbounded)
            .map(|(_, route)| StatsKey::Topic(route.topic.id));
        let max = limit::ACCOUNT_SUMS_MAX;
        let parts: Vec<_> = match key {
            StatsKey::Queues => queues.take(max + 1).collect(),
            _ => topics.take(max + 1).collect(),
        };

        if parts.len() > max {
            let detail = format!("the account has more than {max} {object}: select some by name");
            return Err(invalid_object(detail));
        }
        Ok(Subject {
            key,
            parts: Some(parts),
        })
    }

    /// Authorizes a name like `queue:orders`, and returns the key of its stats.
    async fn stats_key(self, principal: Principal, object: &str) -> Result<StatsKey, ServiceError> {
        let authorize = |resource| self.auth().authorize(principal, Action::Get, resource);

        match object.split_once(':').unwrap_or((object, "")) {
            ("queue", name) => {
                authorize(Resource::Queue(name)).await?;
                Ok(StatsKey::Queue(self.context.queue(name).await?.id))
            }
            ("topic", name) => {
                authorize(Resource::Topic(name)).await?;
                Ok(StatsKey::Topic(self.context.topic(name).await?.id))
            }
            ("subscription", path) if !path.is_empty() => {
                let (topic, name) = path.split_once('/').unwrap_or((path, ""));
                authorize(Resource::Subscription(topic, name)).await?;
                let subscription = self.context.subscription(topic, name).await?;
                Ok(StatsKey::Subscription(subscription.id))
            }
            ("link", name) => {
                let link = self.catalog().get::<Link>(principal, name).await?;
                Ok(StatsKey::Link(link.id(self.context.account())))
            }
            ("user", name) => {
                self.catalog().get::<User>(principal, name).await?;
                Ok(StatsKey::user(&self.context.account().full(name)))
            }
            ("plugin", path) if !path.is_empty() => {
                let (name, version) = path.split_once('@').unwrap_or((path, ""));
                authorize(Resource::Plugin(name)).await?;

                let is_known = |catalog: &Catalog| {
                    Name::new(name).is_ok_and(|name| catalog.plugin(&name, version).is_some())
                };
                if !is_known(&*self.context.catalog_with(is_known).await?) {
                    return Err(Refusal::PluginNotFound(path.to_owned()).into());
                }
                Ok(StatsKey::plugin(&self.context.account().full(path)))
            }
            (kind @ ("group" | "node"), number) if !number.is_empty() => {
                authorize(Resource::Cluster).await?;
                let kind = if kind == "group" {
                    Object::Group
                } else {
                    Object::Node
                };

                let catalog = self.context.log().catalog();
                let missing = || invalid_object(format!("the cluster has no {object:?}"));
                let (_, _, key) = objects_of(self, kind, &catalog)
                    .find(|(name, ..)| name == number)
                    .ok_or_else(missing)?;
                Ok(key)
            }
            _ => Err(invalid_object(format!("{object:?} must be {OBJECTS}"))),
        }
    }
}

fn invalid_object(detail: String) -> ServiceError {
    ServiceError::problem("object", "invalid_object", detail)
}

/// Validates the times and the step of a request, and fills in their defaults.
fn past_range(now: Timestamp, request: &HistoryRequest<'_>) -> Result<Range, ServiceError> {
    let until = request.until.unwrap_or(now);
    let from = request
        .from
        .unwrap_or(Timestamp(until.0.saturating_sub(SPAN_MS)));

    let invalid = |detail: String| Err(ServiceError::problem("from", "invalid_range", detail));
    if from >= until {
        return invalid(format!("`from` ({from}) must be before `to` ({until})"));
    }

    let seconds = until.since(from) / 1_000;
    let max = limit::HISTORY_POINTS_MAX;
    let step = request.step_seconds.unwrap_or(seconds / POINTS).max(1);
    if seconds / step > max {
        let least = seconds.div_ceil(max);
        return invalid(format!(
            "{} points exceed the limit of {max}: use a `step` of at least {least} seconds",
            seconds / step
        ));
    }

    Ok(Range {
        from: from.0.div_ceil(1_000),
        until: until.0 / 1_000,
        step,
    })
}

fn check_count(count: usize, max: usize, parameter: &str) -> Result<(), ServiceError> {
    if (1..=max).contains(&count) {
        return Ok(());
    }
    let detail = format!("name 1 to {max} objects, not {count}");
    Err(ServiceError::problem(parameter, "too_many_objects", detail))
}

/// All objects of a kind, as policies name them.
fn all_of(kind: Object) -> Resource<'static> {
    match kind {
        Object::Queue => Resource::Queue("*"),
        Object::Topic => Resource::Topic("*"),
        Object::Subscription => Resource::Subscription("*", "*"),
        Object::Plugin => Resource::Plugin("*"),
        Object::Link => Resource::Link("*"),
        Object::User => Resource::User("*"),
        Object::Group | Object::Node => Resource::Cluster,
    }
}

/// All objects of a kind by name, each with the group whose leader reports it.
fn objects_of<'a>(
    observe: Observe<'a>,
    kind: Object,
    catalog: &'a Catalog,
) -> Box<dyn Iterator<Item = (Cow<'a, str>, GroupId, StatsKey)> + 'a> {
    let account = observe.context.account();
    let topics = catalog.topics.iter();
    // The leader of the catalog reports the objects that have no group.
    let of_cluster = |name: String, key| (Cow::from(name), GroupId::CATALOG, key);

    match kind {
        Object::Queue => {
            let queues = catalog.queues.iter();
            Box::new(queues.map(|(name, queue)| {
                (name.as_str().into(), queue.group, StatsKey::Queue(queue.id))
            }))
        }
        Object::Topic => Box::new(topics.map(|(name, route)| {
            let topic = &route.topic;
            (name.as_str().into(), topic.group, StatsKey::Topic(topic.id))
        })),
        Object::Subscription => Box::new(topics.flat_map(|(topic, route)| {
            route.subscriptions.iter().map(move |(name, subscription)| {
                let name = format!("{topic}/{name}").into();
                (
                    name,
                    route.topic.group,
                    StatsKey::Subscription(subscription.id),
                )
            })
        })),
        Object::Plugin => Box::new(catalog.plugins.keys().map(move |(name, version)| {
            let name = format!("{name}@{version}");
            let key = StatsKey::plugin(&account.full(&name));
            of_cluster(name, key)
        })),
        Object::Link => {
            Box::new(catalog.links.values().map(move |link| {
                of_cluster(link.name.to_string(), StatsKey::Link(link.id(account)))
            }))
        }
        Object::User => Box::new(catalog.users.keys().map(move |name| {
            of_cluster(
                name.to_string(),
                StatsKey::user(&account.full(name.as_str())),
            )
        })),
        Object::Group => {
            let groups = observe.groups();
            Box::new(groups.map(move |id| of_cluster(id.to_string(), StatsKey::Group(id))))
        }
        Object::Node => {
            let nodes = observe.nodes().into_iter();
            Box::new(nodes.map(move |id| of_cluster(id.to_string(), StatsKey::Node(id))))
        }
    }
}

/// Decodes stats. Missing ones are zeros.
fn stats_or_default<S: Stats>(values: Option<Vec<u64>>) -> S {
    values
        .and_then(|values| S::read(&values))
        .unwrap_or_default()
}

/// Returns the series that have a name. The others exist only in `/metrics/objects`.
fn named_series<S: Stats>() -> impl Iterator<Item = &'static Metric<S>> {
    S::TABLE.iter().filter(|series| !series.name.is_empty())
}

fn values<S: Stats>(stats: &S, at: u64) -> CurrentStats {
    let values = named_series::<S>().map(|series| (series.name, series.value(stats, at)));
    values.collect()
}

/// Returns the values of the `wanted` series, or of all if none is named.
fn series_values<S: Stats>(
    wanted: &[&str],
    past: &TimeSeries,
) -> Result<Vec<SeriesValues>, ServiceError> {
    let series: Vec<_> = match wanted {
        [] => named_series::<S>().collect(),
        _ => wanted
            .iter()
            .map(|name| find::<S>(name))
            .collect::<Result<_, _>>()?,
    };

    let points = past.points.iter();
    let points = points.map(|point| point.as_ref().and_then(|point| S::read(point)));
    let points: Vec<_> = points.collect();

    let values_of = |series: &'static Metric<S>| {
        let times = (past.from..).step_by(usize::try_from(past.step).unwrap_or(1));
        let value = |(point, at): (&Option<S>, u64)| Some(series.value(point.as_ref()?, at));
        (series.name, points.iter().zip(times).map(value).collect())
    };
    Ok(series.into_iter().map(values_of).collect())
}

fn find<S: Stats>(name: &str) -> Result<&'static Metric<S>, ServiceError> {
    S::series(name).ok_or_else(|| {
        let names: Vec<_> = named_series::<S>().map(|series| series.name).collect();
        let detail = format!(
            "a {} has no series {name:?}; it has {}",
            S::KIND,
            names.join(", ")
        );
        ServiceError::problem("series", "unknown_metric", detail)
    })
}
