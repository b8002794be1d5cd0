//! Searches all queues or topics by name, and sorts them by their stats.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::catalog::{Queue, Topic};
use millrace_model::{Catalog, Name};

use super::survey::Survey;
use crate::auth::access::{Action, Resource};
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

    fn includes(&self, span: Span<'_>, name: &str) -> bool {
        let text = self.contains.as_bytes();
        let mut parts = name.as_bytes().windows(text.len().max(1));
        name.starts_with(span.prefix)
            && name > span.after
            && (text.is_empty() || parts.any(|it| it.eq_ignore_ascii_case(text)))
    }

    /// The first of `all`, which come in the order of their names. Without `sort`, one more than
    /// the limit is returned if the list continues.
    fn select<'c, T>(
        &self,
        span: Span<'_>,
        all: impl Iterator<Item = (&'c Name, &'c T)>,
        value: impl Fn(&T) -> i128,
    ) -> Vec<&'c T> {
        let all = all.filter(|(name, _)| self.includes(span, name.as_str()));
        let (all, limit) = (all.map(|(_, it)| it), span.limit as usize);
        let Some(sort) = self.sort else {
            return all.take(limit + 1).collect();
        };
        let rank = |(place, it): (usize, &'c T)| match sort {
            "-name" => ((0, usize::MAX - place), it),
            _ if sort.starts_with('-') => ((value(it), place), it),
            _ => ((-value(it), place), it),
        };
        let mut ranked: Vec<_> = all.enumerate().map(rank).collect();
        if ranked.len() > limit {
            ranked.select_nth_unstable_by_key(limit, |it| it.0);
            ranked.truncate(limit);
        }
        ranked.sort_unstable_by_key(|it| it.0);
        ranked.into_iter().map(|(_, it)| it).collect()
    }
}

impl Observe<'_> {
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
        let inputs = self.ranking_inputs(principal, span, ranking, |it| Resource::Queue(it));
        let ((catalog, survey), key) = (inputs.await?, ranking.key());
        let value = |queue: &Arc<Queue>| {
            let row = survey.queues.get(&queue.id);
            row.map_or(0, |row| match (key, row.now.state) {
                ("ready", state) => state.ready.into(),
                ("leased", state) => state.leased.into(),
                ("delayed", state) => state.delayed.into(),
                ("bytes", state) => state.bytes.into(),
                ("oldest", state) if state.oldest > 0 => (u64::MAX - state.oldest).into(),
                ("change", _) => row.change,
                _ => 0,
            })
        };
        if key == "name" {
            let found = ranking.select(span, catalog.queues.iter(), value);
            return Ok(found.into_iter().cloned().collect());
        }
        // Most queues of a large account have the value 0, and only the first of those can be
        // shown.
        let used = survey.queues.values().filter(|it| value(&it.queue) != 0);
        let used = used.filter_map(|it| catalog.queues.get_key_value(&it.queue.name));
        let others = catalog.queues.iter();
        let others =
            others.filter(|(name, it)| ranking.includes(span, name.as_str()) && value(it) == 0);
        let candidates = BTreeMap::from_iter(used.chain(others.take(span.limit as usize)));
        let found = ranking.select(span, candidates.into_iter(), value);
        Ok(found.into_iter().cloned().collect())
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
        let inputs = self.ranking_inputs(principal, span, ranking, |it| Resource::Topic(it));
        let ((catalog, survey), key) = (inputs.await?, ranking.key());
        let listed = catalog
            .topics
            .iter()
            .filter(|(_, route)| !span.hides_topic(route));
        let found = ranking.select(span, listed, |route| {
            i128::from(match (key, survey.topics.get(&route.topic.id)) {
                ("subscriptions", _) => route.subscriptions.len() as u64,
                ("rate", Some(row)) => row.recent,
                ("published", Some(row)) => row.published,
                ("kept", Some(row)) => row.retained,
                ("parked", Some(row)) => row.parked,
                _ => 0,
            })
        });
        Ok(found.into_iter().map(|it| Arc::clone(&it.topic)).collect())
    }

    async fn ranking_inputs(
        self,
        principal: Principal,
        span: Span<'_>,
        ranking: Ranking<'_>,
        resource: fn(&str) -> Resource<'_>,
    ) -> Result<(Arc<Catalog>, Arc<Survey>), ServiceError> {
        self.auth()
            .authorize(principal, Action::List, resource(span.prefix))
            .await?;
        if ranking.sort.is_some() && !span.after.is_empty() {
            let detail =
                "a sorted list has only one page: raise `limit`, or narrow it with `contains`";
            return Err(ServiceError::problem("after", "invalid_parameter", detail));
        }
        let catalog = self.context.fresh().await?;
        if ranking.key() == "name" {
            return Ok((catalog, Arc::default()));
        }
        // The order reveals the stats.
        let all = format!("{}*", span.prefix);
        self.auth()
            .authorize(principal, Action::Get, resource(&all))
            .await?;
        Ok((catalog, self.survey().await?))
    }
}
