//! Checks the conditions of a resend, and turns them into periods and topics.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use millrace_model::catalog::TopicRoute;
use millrace_model::messaging::decision::Resent;
use millrace_model::messaging::output;
use millrace_model::rollout::resend::ResendRequest;
use millrace_model::{QueueId, Timestamp};
use serde_json::json;

use super::Run;
use crate::messaging::search::Matcher;
use crate::rollout::repair::scope::Scope;
use crate::{Search, ServiceError};

/// The most topics that one request can name.
const TOPICS_MAX: u64 = 1_000;

pub(super) fn check(request: &ResendRequest) -> Result<(), ServiceError> {
    let periods = [
        (request.from_time, request.to_time, "/to_time"),
        (request.acked_from, request.acked_to, "/acked_to"),
    ];
    let has_period = periods.iter().any(|(from, to, _)| from.or(*to).is_some());
    if !has_period && request.filter.is_none() && request.sequence.is_none() {
        let detail = "nothing is selected: give a period, a filter or an event";
        return Err(ServiceError::problem("", "missing_field", detail));
    }
    for (from, to, pointer) in periods {
        if from.zip(to).is_some_and(|(from, to)| to <= from) {
            let detail = "the end of the period must be after its start";
            return Err(ServiceError::problem(pointer, "invalid_value", detail));
        }
    }

    if request.sequence.is_some() && request.topics.len() != 1 {
        let detail = "each topic has its own sequences: name exactly one in `topics`";
        return Err(ServiceError::problem("/sequence", "invalid_value", detail));
    }
    ServiceError::check_range("/sequence", request.sequence.unwrap_or(1), 1, u64::MAX - 1)?;
    ServiceError::check_range("/topics", request.topics.len() as u64, 0, TOPICS_MAX)?;
    let limit = request.limit.map_or(1, u64::from);
    ServiceError::check_range("/limit", limit, 1, u32::MAX.into())
}

/// Returns the topics whose events can have reached the queue, or the named ones among them.
pub(super) fn topics(
    scope: &Scope,
    request: &ResendRequest,
) -> Result<Vec<Arc<TopicRoute>>, ServiceError> {
    let mut routes = Vec::from_iter(scope.entries().into_iter().cloned());
    let is_named =
        |route: &TopicRoute, name: &str| route.topic.name.short(scope.account).as_str() == name;

    for (index, name) in request.topics.iter().enumerate() {
        if !routes.iter().any(|route| is_named(route, name)) {
            let detail = format!("no topic {name:?} leads to this queue");
            let pointer = format!("/topics/{index}");
            return Err(ServiceError::problem(&pointer, "invalid_value", detail));
        }
    }
    if !request.topics.is_empty() {
        routes.retain(|route| request.topics.iter().any(|name| is_named(route, name)));
    }
    Ok(routes)
}

/// Returns a hash of the queue and the conditions, which a run keeps when it is resumed.
pub(super) fn fingerprint(queue: QueueId, request: &ResendRequest) -> u64 {
    let times = [
        request.from_time,
        request.to_time,
        request.acked_from,
        request.acked_to,
    ];
    let topics = BTreeSet::from_iter(&request.topics);
    let conditions = json!([queue.0, request.filter, times, topics, request.sequence]);
    output::byte_hash(conditions.to_string().as_bytes())
}

impl Run {
    /// Compiles the filter on the events' content.
    pub(super) fn matcher(&self) -> Result<Matcher, ServiceError> {
        Matcher::new(&Search {
            filter: self.request.filter.clone(),
            ..Search::default()
        })
    }

    /// Returns when the selected events were accepted.
    pub(super) fn publish_times(&self) -> Range<Timestamp> {
        self.period(self.request.from_time, self.request.to_time)
    }

    /// Returns when the selected messages were acknowledged, if that is a condition.
    pub(super) fn ack_times(&self) -> Option<Range<Timestamp>> {
        let ResendRequest {
            acked_from,
            acked_to,
            ..
        } = self.request;
        acked_from.or(acked_to)?;
        Some(self.period(acked_from, acked_to))
    }

    /// Returns whether sending an event again would repeat an earlier resend. A period of acks
    /// that has not ended also has the acks of the copies that were sent since it began.
    pub(super) fn repeats(&self, earlier: &Resent) -> bool {
        let is_in_open_period = self
            .ack_times()
            .is_some_and(|times| times.end == self.id.horizon() && earlier.at >= times.start);
        earlier.run == self.id.0 || is_in_open_period
    }

    fn period(&self, from: Option<Timestamp>, to: Option<Timestamp>) -> Range<Timestamp> {
        let end = to.unwrap_or(Timestamp::MAX).min(self.id.horizon());
        from.unwrap_or_default()..end
    }
}
