//! Searches all queues or topics by name, and sorts them by their stats.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::{Queue, Topic};
use millrace_model::{Catalog, Name};

use super::survey::Survey;
use crate::auth::access::{Action, Resource, Visibility};
use crate::{Observe, Principal, ServiceError, Span};

/// The selection and order of a list.
#[derive(Clone, Copy, Debug)]
pub struct Ranking<'r> {
    /// Only names that contain this text, in upper or lower case.
    pub contains: &'r str,
    /// One of [`Self::QUEUE_ORDERS`] or [`Self::TOPIC_ORDERS`]. Numbers come largest first, and a
    /// leading `-` reverses the order.
    pub sort: Option<&'r str>,
}

impl Ranking<'_> {
    /// The orders of a list of queues.
    #[rustfmt::skip]
    pub const QUEUE_ORDERS: &'static [&'static str] = &[
        "name", "ready", "leased", "delayed", "oldest", "bytes", "change",
        "-name", "-ready", "-leased", "-delayed", "-oldest", "-bytes", "-change",
    ];
    /// The orders of a list of topics.
    #[rustfmt::skip]
    pub const TOPIC_ORDERS: &'static [&'static str] = &[
        "name", "rate", "published", "kept", "subscriptions", "parked",
        "-name", "-rate", "-published", "-kept", "-subscriptions", "-parked",
    ];

    fn key(&self) -> &str {
        self.sort.unwrap_or("name").trim_start_matches('-')
    }

    /// Whether a name is within the span, and contains the text.
    fn includes(&self, span: Span<'_>, name: &str) -> bool {
        let text = self.contains.as_bytes();
        let mut parts = name.as_bytes().windows(text.len().max(1));
        name.starts_with(span.prefix)
            && name > span.after
            && (text.is_empty() || parts.any(|part| part.eq_ignore_ascii_case(text)))
    }

    /// Returns the first matching `resources` in the requested order. They must come in the order
    /// of their names. Without `sort`, one more than the limit is returned if the list continues.
    fn select<'c, T>(
        &self,
        span: Span<'_>,
        resources: impl Iterator<Item = (&'c Name, &'c T)>,
        value: impl Fn(&T) -> i128,
    ) -> Vec<&'c T> {
        let limit = span.limit as usize;
        let matching = resources
            .filter(|(name, _)| self.includes(span, name.as_str()))
            .map(|(_, resource)| resource);
        let Some(sort) = self.sort else {
            return matching.take(limit + 1).collect();
        };

        // The smallest rank comes first. The position by name breaks ties.
        let mut ranked = Vec::new();
        for (position, resource) in matching.enumerate() {
            let rank = match sort {
                "-name" => (0, usize::MAX - position),
                _ if sort.starts_with('-') => (value(resource), position),
                _ => (-value(resource), position),
            };
            ranked.push((rank, resource));
        }

        // Sort only the part that is returned.
        if ranked.len() > limit {
            ranked.select_nth_unstable_by_key(limit, |(rank, _)| *rank);
            ranked.truncate(limit);
        }
        ranked.sort_unstable_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, resource)| resource).collect()
    }
}

/// What a ranked list is made from.
struct RankingInputs<'a> {
    catalog: Arc<Catalog>,
    /// Empty for an order by name.
    survey: Arc<Survey>,
    visible: Visibility<'a>,
    /// The resources whose stats count. The others have the value 0, since an order reveals them.
    readable: Visibility<'a>,
}

impl<'a> Observe<'a> {
    /// Lists queues in the order of `ranking`.
    ///
    /// # Errors
    /// `forbidden`, `invalid_parameter`, or an availability error.
    pub async fn ranked_queues(
        self,
        principal: Principal,
        span: Span<'_>,
        ranking: Ranking<'_>,
    ) -> Result<Vec<Arc<Queue>>, ServiceError> {
        let RankingInputs {
            catalog,
            survey,
            visible,
            readable,
        } = self
            .ranking_inputs(principal, span, ranking, |name| Resource::Queue(name))
            .await?;
        let key = ranking.key();
        let listed = visible.entries(&catalog.queues, span.prefix, span.start());
        let value = |queue: &Arc<Queue>| match queue_value(&survey, queue, key) {
            value if value != 0 && readable.shows(queue.name.as_str()) => value,
            _ => 0,
        };
        if key == "name" {
            let selected = ranking.select(span, listed, value);
            return Ok(selected.into_iter().cloned().collect());
        }

        // Most queues of a large account have the value 0, and only the first of those can be
        // shown.
        let nonzero = survey
            .queues
            .values()
            .filter(|row| value(&row.queue) != 0 && visible.shows(row.queue.name.as_str()))
            .filter_map(|row| catalog.queues.get_key_value(&row.queue.name));
        let first_zero = listed
            .filter(|(name, queue)| ranking.includes(span, name.as_str()) && value(queue) == 0)
            .take(span.limit as usize);
        let candidates = BTreeMap::from_iter(nonzero.chain(first_zero));

        let selected = ranking.select(span, candidates.into_iter(), value);
        Ok(selected.into_iter().cloned().collect())
    }

    /// Lists topics in the order of `ranking`.
    ///
    /// # Errors
    /// As [`Self::ranked_queues`].
    pub async fn ranked_topics(
        self,
        principal: Principal,
        span: Span<'_>,
        ranking: Ranking<'_>,
    ) -> Result<Vec<Arc<Topic>>, ServiceError> {
        let RankingInputs {
            catalog,
            survey,
            visible,
            readable,
        } = self
            .ranking_inputs(principal, span, ranking, |name| Resource::Topic(name))
            .await?;
        let key = ranking.key();

        let listed = visible
            .entries(&catalog.topics, span.prefix, span.start())
            .filter(|(_, route)| !span.hides_topic(route));
        let selected = ranking.select(span, listed, |route| {
            if !readable.shows(route.topic.name.as_str()) {
                return 0;
            }
            i128::from(match (key, survey.topics.get(&route.topic.id)) {
                ("subscriptions", _) => route.subscriptions.len() as u64,
                ("rate", Some(row)) => row.recently_arrived,
                ("published", Some(row)) => row.published,
                ("kept", Some(row)) => row.retained,
                ("parked", Some(row)) => row.parked,
                _ => 0,
            })
        });
        Ok(selected
            .into_iter()
            .map(|route| Arc::clone(&route.topic))
            .collect())
    }

    /// Authorizes a list, and reads what it needs.
    async fn ranking_inputs(
        self,
        principal: Principal,
        span: Span<'_>,
        ranking: Ranking<'_>,
        resource: fn(&str) -> Resource<'_>,
    ) -> Result<RankingInputs<'a>, ServiceError> {
        let visible = self
            .auth()
            .authorize_span(principal, Action::List, resource(span.prefix), span)
            .await?;
        if ranking.sort.is_some() && !span.after.is_empty() {
            let detail =
                "a sorted list has only one page: raise `limit`, or narrow it with `contains`";
            return Err(ServiceError::problem("after", "invalid_parameter", detail));
        }

        let catalog = self.context.fresh().await?;
        if ranking.key() == "name" {
            return Ok(RankingInputs {
                catalog,
                survey: Arc::default(),
                visible,
                readable: visible,
            });
        }

        let pattern = format!("{}*", span.prefix);
        let readable = self
            .auth()
            .authorize_span(principal, Action::Get, resource(&pattern), span)
            .await?;
        Ok(RankingInputs {
            catalog,
            survey: self.survey().await?,
            visible,
            readable,
        })
    }
}

/// The number by which a queue is sorted for `key`.
fn queue_value(survey: &Survey, queue: &Queue, key: &str) -> i128 {
    let Some(row) = survey.queues.get(&queue.id) else {
        return 0;
    };

    let state = row.now.state;
    match key {
        "ready" => state.ready.into(),
        "leased" => state.leased.into(),
        "delayed" => state.delayed.into(),
        "bytes" => state.bytes.into(),
        // An earlier time is a greater age.
        "oldest" if state.oldest > 0 => (u64::MAX - state.oldest).into(),
        "change" => row.change,
        _ => 0,
    }
}
