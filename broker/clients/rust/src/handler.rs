//! What a handler returns, and how that settles its message.

use std::any::{Any, type_name};
use std::error::Error as StdError;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, iter};

use tokio_util::sync::CancellationToken;

use crate::log::Log;
use crate::message::Message;
use crate::sends::Sends;
use crate::telemetry::Span;
use crate::transport::BoxFuture;
use crate::verdict::Verdict;

/// Makes the call for a batch. The token is the worker's own, which no handler can cancel.
pub(crate) type Handler =
    Box<dyn Fn(Vec<Message>, CancellationToken) -> BoxFuture<Result<(), Failure>> + Send + Sync>;

type AnyError = dyn StdError + Send + Sync;
type Hook = Box<dyn Fn(&AnyError, &Message) + Send + Sync>;

/// Why a handler has not handled its message.
///
/// Any error converts into this, so `?` nacks the message with the error's text as the reason.
#[derive(Debug)]
pub struct Failure {
    pub(crate) verdict: Verdict,
    /// An error or a panic, with the name of its type. A deliberate retry or reject has none.
    unexpected: Option<(&'static str, Box<AnyError>)>,
    /// That of the message which a rejection names.
    pub(crate) named_receipt: Option<String>,
}

impl Failure {
    /// Gets the message again after `delay`, by default the queue's `retry_seconds`.
    pub fn retry(reason: impl Into<String>, delay: Option<Duration>) -> Self {
        let verdict = Verdict::Nack(delay, Some(reason.into()).filter(|it| !it.is_empty()));
        Self {
            verdict,
            unexpected: None,
            named_receipt: None,
        }
    }

    /// Dead-letters the message, or deletes it if its queue has no dead-letter queue.
    ///
    /// A batch is [narrowed down](crate::Worker::narrow) to find the bad message, unless
    /// [`reject_message`](Self::reject_message) names it.
    pub fn reject(reason: impl Into<String>) -> Self {
        let verdict = Verdict::Reject(Some(reason.into()).filter(|it| !it.is_empty()));
        Self {
            verdict,
            unexpected: None,
            named_receipt: None,
        }
    }

    /// Rejects one message of a batch. The handler then gets the other unsettled ones again.
    ///
    /// With a message that is not in the call, this is the same as [`reject`](Self::reject).
    pub fn reject_message(message: &Message, reason: impl Into<String>) -> Self {
        Self {
            named_receipt: Some(message.receipt.clone()),
            ..Self::reject(reason)
        }
    }

    /// Whether the message is rejected rather than retried.
    pub fn is_reject(&self) -> bool {
        matches!(self.verdict, Verdict::Reject(_))
    }

    /// The reason that is sent to the broker. For an error, it includes the chain of causes.
    pub fn reason(&self) -> Option<&str> {
        match &self.verdict {
            Verdict::Nack(_, reason) | Verdict::Reject(reason) => reason.as_deref(),
            _ => None,
        }
    }

    /// Whether it is an error or a panic, rather than a deliberate retry or reject.
    pub(crate) fn is_unexpected(&self) -> bool {
        self.unexpected.is_some()
    }

    pub(crate) fn panicked(payload: &(dyn Any + Send)) -> Self {
        format!("the handler panicked: {}", panic_text(payload)).into()
    }
}

fn panic_text(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
    text.unwrap_or("no message")
}

impl<E: Into<Box<dyn StdError + Send + Sync>>> From<E> for Failure {
    fn from(error: E) -> Self {
        let error: Box<AnyError> = error.into();
        let chain = iter::successors(Some::<&dyn StdError>(&*error), |&it| it.source());
        let texts: Vec<_> = chain.map(ToString::to_string).collect();
        Self {
            unexpected: Some((type_name::<E>(), error)),
            ..Self::retry(texts.join(": "), None)
        }
    }
}

/// Gives the errors of a worker's handlers to the application's hook, or else to the log.
#[derive(Default)]
pub(crate) struct Reporter {
    pub(crate) hook: Option<Hook>,
    /// Its own, so that many distinct errors do not displace the client's other warnings.
    log: Log,
}

impl Reporter {
    /// Calls the hook for each message. Without either, it logs the error once.
    pub(crate) fn report<'a>(
        &self,
        path: &str,
        failure: &Failure,
        messages: impl Iterator<Item = &'a Message>,
    ) {
        let Some((kind, error)) = &failure.unexpected else {
            return;
        };
        let text = format!("a handler failed: {}", failure.reason().unwrap_or(kind));
        let mut messages = messages.peekable();
        let hook = match &self.hook {
            Some(hook) if messages.peek().is_some() => hook,
            _ => return self.log.warn(path, (kind, &text), &text),
        };

        for message in messages {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| hook(&**error, message))) {
                let text = format!("{text}; on_error panicked: {}", panic_text(&*panic));
                self.log.warn(path, (kind, &text), &text);
            }
        }
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.log.flush();
    }
}

impl fmt::Debug for Reporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reporter").finish_non_exhaustive()
    }
}

/// None of the application's code runs before a future is polled, so a task catches all panics.
pub(crate) fn erase<H, F>(queue: Arc<str>, handler: H) -> Handler
where
    H: Fn(Vec<Message>) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let handler = Arc::new(handler);
    Box::new(move |messages, cancellation| {
        let queue = queue.clone();
        let handler = handler.clone();
        Box::pin(async move {
            let start_span = |message| Span::process(&queue, message);
            let spans: Vec<_> = messages.iter().map(start_span).collect();
            let call = move || call_and_await_sends(move || handler(messages), cancellation);

            // The messages of a batch belong to different traces, so it runs in none of them.
            let result = match &spans[..] {
                [span] => span.around(call).await,
                _ => call().await,
            };

            if let Err(failure) = &result {
                let text = match failure.reason() {
                    Some(reason) if failure.is_unexpected() => reason,
                    _ => "not handled",
                };
                spans.iter().for_each(|span| span.fail(text));
            }
            result
        })
    })
}

/// A failed send that the handler has ignored becomes its error.
async fn call_and_await_sends<F>(
    handler: impl FnOnce() -> F,
    cancellation: CancellationToken,
) -> Result<(), Failure>
where
    F: Future<Output = Result<(), Failure>>,
{
    let sends = Sends::default();
    sends.track(async { handler().await }).await?;

    // The outcome of a cancelled call is ignored, so it need not wait.
    match cancellation
        .run_until_cancelled(sends.ignored_failure())
        .await
    {
        Some(Some(error)) => Err(error.into()),
        Some(None) | None => Ok(()),
    }
}
