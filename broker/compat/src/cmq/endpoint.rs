//! The destination of a subscription: a queue, or an HTTP endpoint.
//!
//! Each HTTP subscription has its own push queue, which posts messages in CMQ's format. Undelivered
//! messages are therefore stored and retried as in any other push queue.

use std::sync::Arc;

use millrace_model::catalog::{Queue, Subscription};
use millrace_model::config::push::{Push, PushFormat};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Name, QueueConfig, SubscriptionConfig};

use super::call::Call;
use super::fault::{Fault, Kind};

/// Deliveries are retried for one day.
const RETENTION_SECONDS: u64 = 86_400;

/// The retry delays in seconds. CMQ's `BACKOFF_RETRY` gives up after three retries, but the broker
/// continues with longer delays.
const BACKOFF: [u64; 6] = [15, 15, 15, 60, 300, 600];
/// The retry delays of `EXPONENTIAL_DECAY_RETRY`, in seconds.
const DECAY: [u64; 10] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512];

/// The `notifyContentFormat` of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// The body and its metadata, as JSON.
    Json,
    /// The body only.
    Simplified,
}

/// The `notifyStrategy` of a subscription, which selects the retry delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Strategy {
    Backoff,
    Decay,
}

impl Content {
    pub(super) fn parse(text: &str) -> Result<Self, Fault> {
        match text {
            "JSON" => Ok(Self::Json),
            "SIMPLIFIED" => Ok(Self::Simplified),
            _ => {
                let advice = format!("must be JSON or SIMPLIFIED, got {text:?}");
                Err(Fault::new(&Kind::FORMAT, advice))
            }
        }
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Simplified => "SIMPLIFIED",
        }
    }
}

impl Strategy {
    pub(super) fn parse(text: &str) -> Result<Self, Fault> {
        match text {
            "BACKOFF_RETRY" => Ok(Self::Backoff),
            "EXPONENTIAL_DECAY_RETRY" => Ok(Self::Decay),
            _ => {
                let advice =
                    format!("must be BACKOFF_RETRY or EXPONENTIAL_DECAY_RETRY, got {text:?}");
                Err(Fault::new(&Kind::STRATEGY, advice))
            }
        }
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Backoff => "BACKOFF_RETRY",
            Self::Decay => "EXPONENTIAL_DECAY_RETRY",
        }
    }
}

/// Returns the name of a subscription's push queue. CMQ names have no dots, so it cannot collide
/// with a client's queue.
pub(super) fn queue_name(topic: &Name, subscription: &Name) -> Option<Name> {
    Name::new(&format!("{topic}.{subscription}")).ok()
}

/// Applies a subscription's URL, format and strategy to its push queue. Other settings are kept.
pub(super) fn set(
    config: &mut QueueConfig,
    url: &str,
    content: Content,
    strategy: Strategy,
) -> Result<(), Fault> {
    if url.contains(char::is_whitespace) {
        return Err(Fault::new(&Kind::BLANKS, format!("got {url:?}")));
    }

    let is_new = config.push.is_none();
    if is_new {
        config.retention_seconds = Some(RETENTION_SECONDS);
    }
    if is_new || strategy != self::strategy(config) {
        config.retry_seconds = match strategy {
            Strategy::Backoff => BACKOFF.to_vec(),
            Strategy::Decay => DECAY.to_vec(),
        };
    }

    let new_push = || Box::new(Push::new(url.to_owned()));
    let push = config.push.get_or_insert_with(new_push);
    // A 410 response pauses the queue. A new URL resumes it.
    if push.url != url {
        push.paused = false;
    }
    url.clone_into(&mut push.url);
    push.format = match content {
        Content::Json => PushFormat::Cmq,
        Content::Simplified => PushFormat::CmqSimplified,
    };

    match config.problems().into_iter().next() {
        Some(problem) => Err(Fault::new(&Kind::ENDPOINT, problem.detail)),
        None => Ok(()),
    }
}

/// Returns whether a queue pushes to a CMQ endpoint.
pub(super) fn is_push_queue(config: &QueueConfig) -> bool {
    content(config).is_some()
}

/// Returns the format of a push queue, or `None` if it is not a CMQ format.
pub(super) fn content(config: &QueueConfig) -> Option<Content> {
    match config.push.as_ref()?.format {
        PushFormat::Cmq => Some(Content::Json),
        PushFormat::CmqSimplified => Some(Content::Simplified),
        _ => None,
    }
}

/// Infers the strategy of a push queue from its retry delays.
pub(super) fn strategy(config: &QueueConfig) -> Strategy {
    if config.retry_seconds == BACKOFF {
        Strategy::Backoff
    } else {
        Strategy::Decay
    }
}

/// Returns the subscription's destination if it is a queue.
fn destination(config: &SubscriptionConfig) -> Option<&Name> {
    match config.to.iter().next()?.1 {
        DestinationRef::Queue(name) => Some(name),
        DestinationRef::Topic(_) => None,
    }
}

/// Returns the push queue of a subscription to the request's topic, if it has one. The name is
/// checked, because a queue subscription may deliver to another subscription's push queue.
pub(super) fn push_queue(call: &Call, subscription: &Subscription) -> Option<Arc<Queue>> {
    let topic = Name::new(call.parameters.text("topicName")?).ok()?;
    let expected = queue_name(&topic, &subscription.name)?;
    let name = destination(&subscription.settings.config).filter(|name| **name == expected)?;
    let queue = call.known_queue(name.as_str())?;
    is_push_queue(&queue.settings.config).then_some(queue)
}

/// The `protocol` and `endpoint` attributes of a subscription.
pub(super) struct Endpoint {
    pub(super) protocol: &'static str,
    /// A URL or a queue name.
    pub(super) address: String,
}

pub(super) fn describe(call: &Call, subscription: &Subscription) -> Endpoint {
    let queue = push_queue(call, subscription);
    let push = queue.and_then(|queue| queue.settings.config.push.clone());
    let (protocol, address) = match (destination(&subscription.settings.config), push) {
        // A subscription created through the native API may deliver to another topic.
        (None, _) => ("topic", String::new()),
        (Some(_), Some(push)) => ("http", push.url),
        (Some(name), None) => ("queue", name.to_string()),
    };
    Endpoint { protocol, address }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_queues_that_push() {
        let mut config = QueueConfig::default();
        assert!(!is_push_queue(&config));
        let url = "http://example.com/hook";
        for content in [Content::Json, Content::Simplified] {
            for strategy in [Strategy::Backoff, Strategy::Decay] {
                set(&mut config, url, content, strategy).expect("good");
                assert_eq!(super::content(&config), Some(content));
                assert_eq!(super::strategy(&config), strategy);
            }
        }
        let code = |url: &str| {
            let config = &mut QueueConfig::default();
            let result = set(config, url, Content::Json, Strategy::Decay);
            result.expect_err(url).kind.code
        };
        assert_eq!((code("http://a b"), code("a.example.com")), (4510, 4000));
    }

    #[test]
    fn formats_and_strategies_round_trip() {
        for content in [Content::Json, Content::Simplified] {
            assert_eq!(Content::parse(content.text()).ok(), Some(content));
        }
        for strategy in [Strategy::Backoff, Strategy::Decay] {
            assert_eq!(Strategy::parse(strategy.text()).ok(), Some(strategy));
        }
        assert!(Content::parse("json").is_err() && Strategy::parse("").is_err());
    }
}
