//! The response to a publish or send, which has one result per event, in order.

use std::borrow::Cow;

use http::StatusCode;
use millrace_model::router::Explained;
use millrace_service::{EventResult, Published};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::messaging::decode::Form;
use crate::http::json;
use crate::problem::{Failure, ProblemDocument};
use crate::response::Response;

/// The response to a publish.
#[derive(Serialize, ToSchema)]
pub(crate) struct PublishAnswer<'a> {
    /// One result per event, in order.
    messages: Vec<MessageResult<'a>>,
}

/// The result of one event: its sequence, or why it was refused.
#[derive(Serialize, ToSchema)]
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
            Target::Topic => accepted.map(|it| it.deliveries),
            Target::Queue => None,
        };
        Self {
            id,
            sequence: accepted.map(|it| it.sequence),
            deliveries,
            duplicate: accepted.is_some_and(|it| it.is_duplicate),
            subscriptions: event.explained.iter().map(subscription).collect(),
            line: None,
            error: error.map(|it| Failure::from(it.clone()).document()),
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

/// The response to a refused batch: the problem that decides its status, and all results.
#[derive(Serialize)]
struct RefusedBatch<'a> {
    #[serde(flatten)]
    problem: ProblemDocument,
    messages: &'a [MessageResult<'a>],
}

/// Builds the response. Its status is 200 if any event was accepted, and otherwise that of the
/// first problem. For a split body, a problem that a retry can solve always decides it.
///
/// # Errors
/// The event's problem, if the request is not a batch and its event was refused.
pub(crate) fn respond(
    published: &Published,
    form: &Form,
    target: Target,
) -> Result<Response, Failure> {
    let mut events = published.events();
    let first_failure = events.find_map(|(_, event)| event.result.as_ref().err().cloned());
    let first_failure = first_failure.map(Failure::from);
    if matches!(form, Form::Single)
        && let Some(failure) = first_failure
    {
        return Err(failure);
    }
    let mut messages: Vec<_> = published
        .events()
        .map(|(id, event)| MessageResult::new(id, event, target))
        .collect();
    if let Form::Records(numbers) = form {
        for (message, number) in messages.iter_mut().zip(numbers) {
            message.line = message.error.is_some().then_some(*number);
        }
        // Log shippers read only the status, and would never send such a record again.
        let errors = published
            .events()
            .filter_map(|(_, it)| it.result.as_ref().err());
        let mut failures = errors.map(|it| Failure::from(it.clone()));
        if let Some(failure) = failures.find(|it| matches!(it.status().as_u16(), 429 | 500..)) {
            return Ok(refused_batch(&failure, &messages));
        }
    }
    let any_accepted = published.events().any(|(_, event)| event.result.is_ok());
    Ok(match &first_failure {
        Some(failure) if !any_accepted => refused_batch(failure, &messages),
        _ => json::response(StatusCode::OK, &PublishAnswer { messages }),
    })
}

fn refused_batch(failure: &Failure, messages: &[MessageResult<'_>]) -> Response {
    let problem = failure.document();
    let document = serde_json::to_vec(&RefusedBatch { problem, messages });
    failure.response_with(document.expect("responses have string keys only"))
}
