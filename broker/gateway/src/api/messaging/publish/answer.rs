//! The answer to a publish or send: one result an event, in order.

use std::borrow::Cow;

use http::StatusCode;
use millrace_model::log::outcome::Accepted;
use millrace_model::router::Explained;
use millrace_service::{EventResult, Published};
use serde::Serialize;
use utoipa::ToSchema;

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
    #[schema(nullable = false)]
    id: Option<&'a str>,
    /// Its sequence in the topic or queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    sequence: Option<u64>,
    /// Number of queue entries created; only for topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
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
    /// Why it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    error: Option<ProblemDocument>,
}

/// The outcome of one subscription for one event.
#[derive(Serialize, ToSchema)]
pub(crate) struct SubscriptionResult<'a> {
    /// The topic, if it differs from the one published to.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    topic: Option<&'a str>,
    /// The subscription.
    name: &'a str,
    /// `delivered`, `filtered`, `dropped`, `parked` or `rejected`.
    outcome: &'static str,
    /// The queues and topics it was delivered to.
    to: &'a [String],
    /// The plugin version that ran, as `name@version`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    plugin: Option<&'a str>,
    /// Eight hex digits that identify its configuration, as in the deployment history.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    config_digest: Option<&'a str>,
    /// A human-readable reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reason: Option<Cow<'a, str>>,
}

impl<'a> MessageResult<'a> {
    fn of((id, event): (Option<&'a str>, &'a EventResult), show: Show) -> Self {
        let nothing = Self {
            id,
            sequence: None,
            deliveries: None,
            duplicate: false,
            subscriptions: event.explained.iter().map(subscription).collect(),
            error: None,
        };
        match &event.result {
            Err(denied) => Self {
                error: Some(Failure::from(denied.clone()).document()),
                ..nothing
            },
            Ok(accepted) => show(nothing, *accepted),
        }
    }
}

/// How an accepted event is shown.
type Show = for<'a> fn(MessageResult<'a>, Accepted) -> MessageResult<'a>;

/// An event of a topic.
pub(crate) fn of_topic(nothing: MessageResult<'_>, accepted: Accepted) -> MessageResult<'_> {
    MessageResult {
        deliveries: Some(accepted.deliveries),
        ..of_queue(nothing, accepted)
    }
}

/// An event of a queue.
pub(crate) fn of_queue(nothing: MessageResult<'_>, accepted: Accepted) -> MessageResult<'_> {
    MessageResult {
        sequence: Some(accepted.sequence),
        duplicate: accepted.is_duplicate,
        ..nothing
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
        reason: explained.reason.as_deref().map(Cow::Borrowed),
    }
}

/// A problem that holds for all events of a batch, with the result of each beside it.
#[derive(Serialize)]
struct RefusedBatch<'a> {
    #[serde(flatten)]
    problem: ProblemDocument,
    messages: &'a [MessageResult<'a>],
}

/// The answer: 200 when any event was accepted, else the first problem's status.
///
/// # Errors
/// The problem of a single event.
pub(crate) fn respond(
    published: &Published,
    is_batch: bool,
    show: Show,
) -> Result<Response, Failure> {
    let mut events = published.events();
    let first_failure = events.find_map(|(_, event)| event.result.as_ref().err().cloned());
    let first_failure = first_failure.map(Failure::from);
    let (false, Some(failure)) = (is_batch, &first_failure) else {
        let messages = published
            .events()
            .map(|event| MessageResult::of(event, show));
        let messages: Vec<_> = messages.collect();
        let any_accepted = published.events().any(|(_, event)| event.result.is_ok());
        return Ok(match &first_failure {
            Some(failure) if !any_accepted => refused_batch(failure, &messages),
            _ => json::answer(StatusCode::OK, &PublishAnswer { messages }),
        });
    };
    Err(failure.clone())
}

fn refused_batch(failure: &Failure, messages: &[MessageResult<'_>]) -> Response {
    let problem = failure.document();
    let document = serde_json::to_vec(&RefusedBatch { problem, messages });
    failure.response_with(document.expect("answers have string keys only"))
}
