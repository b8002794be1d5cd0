//! The response to a publish or send, which has one result per event, in order.

use std::borrow::Cow;

use http::StatusCode;
use millrace_model::router::Explained;
use millrace_service::{EventResult, Published};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::messaging::decode::{Form, Position, Records, is_repeated_by_shippers};
use crate::http::json;
use crate::problem::{Failure, ProblemDocument};
use crate::response::Response;

/// The response to a publish.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct PublishAnswer<'a> {
    /// In a summary, the number of accepted events, including duplicates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) accepted: Option<usize>,
    /// In a summary, the number of duplicates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) duplicates: Option<usize>,
    /// In a summary, the number of events that were not accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) refused: Option<usize>,
    /// One result per event, in order. A summary has only those of the first refused events.
    pub(super) messages: Vec<MessageResult<'a>>,
    /// A likely mistake in the request, which did not prevent its acceptance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) warning: Option<&'static str>,
}

/// The result of one event: its sequence, or why it was refused.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct MessageResult<'a> {
    /// The event's id, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    /// Its sequence in the topic or queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    /// Number of queue entries created; only for topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    deliveries: Option<u32>,
    /// Whether the event is a duplicate, by its `deduplicationid` or its data. If so, the numbers
    /// are those of the original.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    duplicate: bool,
    /// What each subscription did; only with `?explain=true`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    subscriptions: Vec<SubscriptionResult<'a>>,
    /// With `?split=true`, the line of a refused event, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<usize>,
    /// In a summary, the place of a refused event in an array, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<usize>,
    /// Why it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ProblemDocument>,
}

/// The outcome of one subscription for one event.
#[derive(Serialize, ToSchema)]
pub(crate) struct SubscriptionResult<'a> {
    /// The topic, if it differs from the one published to.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    /// The subscription.
    name: &'a str,
    /// `delivered`, `filtered`, `dropped`, `parked` or `rejected`.
    outcome: &'static str,
    /// The queues and topics it was delivered to.
    to: &'a [String],
    /// The plugin version that ran, as `name@version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    plugin: Option<&'a str>,
    /// Eight hex digits that identify its configuration, as in the deployment history.
    #[serde(skip_serializing_if = "Option::is_none")]
    config_digest: Option<&'a str>,
    /// The lookups that its stages pinned, as `name@version`.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schema(required = false)]
    lookups: &'a [String],
    /// A human-readable reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<Cow<'a, str>>,
}

/// The kind of resource that the events were sent to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Topic,
    Queue,
}

impl<'a> MessageResult<'a> {
    fn new(id: Option<&'a str>, event: &'a EventResult, target: Target) -> Self {
        let accepted = event.result.as_ref().ok();
        let error = event.result.as_ref().err();
        let deliveries = match target {
            Target::Topic => accepted.map(|accepted| accepted.deliveries),
            Target::Queue => None,
        };
        Self {
            id,
            sequence: accepted.map(|accepted| accepted.sequence),
            deliveries,
            duplicate: accepted.is_some_and(|accepted| accepted.is_duplicate),
            subscriptions: event.explained.iter().map(subscription).collect(),
            error: error.map(|error| Failure::from(error.clone()).document()),
            ..Self::default()
        }
    }

    /// The entry of a refused event in a summary.
    pub(super) fn refused_at(position: Position, failure: &Failure) -> Self {
        let (line, item) = match position {
            Position::Line(number) => (Some(number), None),
            Position::Item(number) => (None, Some(number)),
        };
        Self {
            line,
            item,
            error: Some(failure.document()),
            ..Self::default()
        }
    }
}

fn subscription(explained: &Explained) -> SubscriptionResult<'_> {
    SubscriptionResult {
        topic: explained.topic.as_deref(),
        name: &explained.name,
        outcome: explained.outcome.as_str(),
        to: &explained.to,
        plugin: explained.plugin.as_deref(),
        config_digest: explained.config_digest.as_deref(),
        lookups: &explained.lookups,
        reason: explained.reason.as_deref().map(Cow::Borrowed),
    }
}

/// The response to a refused batch: the problem that decides its status, and the results.
#[derive(Serialize)]
struct RefusedBatch<'a> {
    #[serde(flatten)]
    problem: ProblemDocument,
    #[serde(flatten)]
    answer: &'a PublishAnswer<'a>,
}

/// Builds the response. Its status is 200 if any event was accepted, and otherwise that of the
/// first problem.
///
/// # Errors
/// The event's problem, if the request is not a batch and its event was refused.
pub(crate) fn respond(
    published: &Published,
    form: Form,
    target: Target,
    warning: Option<&'static str>,
) -> Result<Response, Failure> {
    if let Some(error) = published.errors().next()
        && form == Form::Single
    {
        return Err(error.clone().into());
    }

    let answer = PublishAnswer {
        warning,
        ..full_answer(published, target)
    };
    Ok(batch_response(published, &answer))
}

/// As [`respond`], with the lines of refused records. A problem that a repeat can solve decides the
/// status, because log shippers read nothing else.
pub(super) fn respond_to_split(
    published: &Published,
    records: &Records,
    target: Target,
) -> Response {
    let mut response = full_answer(published, target);
    for (index, message) in response.messages.iter_mut().enumerate() {
        if message.error.is_some()
            && let Position::Line(number) = records.position(index)
        {
            message.line = Some(number);
        }
    }

    match published
        .errors()
        .find(|error| is_repeated_by_shippers(error.code()))
    {
        Some(error) => refused_batch(&error.clone().into(), &response),
        None => batch_response(published, &response),
    }
}

fn full_answer(published: &Published, target: Target) -> PublishAnswer<'_> {
    let results = published.events();
    PublishAnswer {
        messages: results
            .map(|(id, event)| MessageResult::new(id, event, target))
            .collect(),
        ..PublishAnswer::default()
    }
}

fn batch_response(published: &Published, answer: &PublishAnswer<'_>) -> Response {
    let any_accepted = published.events().any(|(_, event)| event.result.is_ok());
    match published.errors().next() {
        Some(error) if !any_accepted => refused_batch(&error.clone().into(), answer),
        _ => json::response(StatusCode::OK, answer),
    }
}

pub(super) fn refused_batch(failure: &Failure, answer: &PublishAnswer<'_>) -> Response {
    let problem = failure.document();
    let document = serde_json::to_vec(&RefusedBatch { problem, answer });
    failure.response_with(document.expect("responses have string keys only"))
}
