//! What a handler returns, and how that settles its message.

use std::any::Any;
use std::error::Error as StdError;
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use crate::leases::Verdict;
use crate::message::Message;
use crate::telemetry::Span;
use crate::transport::BoxFuture;

pub(crate) type Handler = Box<dyn Fn(Message) -> BoxFuture<Result<(), Failure>> + Send + Sync>;

/// Why a handler has not handled its message.
///
/// Any error converts into this, so `?` nacks the message with the error's text as the reason.
#[derive(Debug)]
pub struct Failure {
    pub(crate) verdict: Verdict,
    /// The text of an error or a panic. What a handler asks for on purpose is not logged.
    pub(crate) unexpected: Option<String>,
}

impl Failure {
    /// Gets the message again after `delay`, by default the queue's `retry_seconds`.
    pub fn retry(reason: impl Into<String>, delay: Option<Duration>) -> Self {
        let verdict = Verdict::Nack(delay, Some(reason.into()).filter(|it| !it.is_empty()));
        Self {
            verdict,
            unexpected: None,
        }
    }

    /// Dead-letters the message, or deletes it if its queue has no dead-letter queue.
    pub fn reject(reason: impl Into<String>) -> Self {
        let verdict = Verdict::Reject(Some(reason.into()).filter(|it| !it.is_empty()));
        Self {
            verdict,
            unexpected: None,
        }
    }

    pub(crate) fn panicked(payload: &(dyn Any + Send)) -> Self {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        format!("the handler panicked: {}", text.unwrap_or("no message")).into()
    }
}

impl<E: Into<Box<dyn StdError + Send + Sync>>> From<E> for Failure {
    fn from(error: E) -> Self {
        let error: Box<dyn StdError> = error.into();
        let chain = iter::successors(Some(&*error), |&it| it.source());
        let text = chain
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(": ");
        Self {
            unexpected: Some(text.clone()),
            ..Self::retry(text, None)
        }
    }
}

/// None of the application's code runs before a future is polled, so a task catches all panics.
pub(crate) fn erase<H, F>(queue: Arc<str>, handler: H) -> Handler
where
    H: Fn(Message) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let handler = Arc::new(handler);
    Box::new(move |message| {
        let (queue, handler) = (queue.clone(), handler.clone());
        Box::pin(async move {
            let span = Span::process(&queue, &message);
            let result = span.around(move || handler(message)).await;
            result.inspect_err(|it| span.fail(it.unexpected.as_deref().unwrap_or("not handled")))
        })
    })
}
