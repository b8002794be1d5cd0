//! Where the messages of a subscription go: to a queue, or over HTTP to an endpoint.
//!
//! The endpoint of a subscription has a queue of its own, which posts its messages in the form of
//! CMQ. So what waits for an endpoint is kept, and tried again, as in every queue that pushes.

use std::sync::Arc;

use millrace_model::catalog::{Queue, Subscription};
use millrace_model::config::push::{Push, PushFormat};
use millrace_model::config::subscription::DestinationRef;
use millrace_model::{Name, QueueConfig, SubscriptionConfig};

use super::call::Call;
use super::fault::{Fault, Kind};

/// How long messages are tried, in seconds: a day.
const RETENTION_SECONDS: u64 = 86_400;

/// How long a message rests after each try, in seconds. `BACKOFF_RETRY` of CMQ gives up after three
/// more tries; here the message is tried on for the day, ever more rarely.
const BACKOFF: [u64; 6] = [15, 15, 15, 60, 300, 600];
const DECAY: [u64; 10] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512];

/// What a message is sent as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// The body and its metadata, as JSON.
    Json,
    /// Its body alone.
    Simplified,
}

/// How often a message is tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Strategy {
    Backoff,
    Decay,
}

impl Content {
    /// Reads `notifyContentFormat`.
    ///
    /// # Errors
    /// 10530.
    pub(super) fn read(text: &str) -> Result<Self, Fault> {
        match text {
            "JSON" => Ok(Self::Json),
            "SIMPLIFIED" => Ok(Self::Simplified),
            _ => {
                let advice = format!("must be JSON or SIMPLIFIED, got {text:?}");
                Err(Fault::new(&Kind::FORMAT, advice))
            }
        }
    }

    /// As clients write it.
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Simplified => "SIMPLIFIED",
        }
    }
}

impl Strategy {
    /// Reads `notifyStrategy`.
    ///
    /// # Errors
    /// 10520.
    pub(super) fn read(text: &str) -> Result<Self, Fault> {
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

    /// As clients write it.
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Backoff => "BACKOFF_RETRY",
            Self::Decay => "EXPONENTIAL_DECAY_RETRY",
        }
    }
}

/// The name of the queue behind the endpoint of a subscription. Names of CMQ have no dot, so no
/// queue of a client is called so.
pub(super) fn queue_name(topic: &Name, subscription: &Name) -> Option<Name> {
    Name::new(&format!("{topic}.{subscription}")).ok()
}

/// Sets how a queue posts its messages. Settings that the subscription does not decide stay.
///
/// # Errors
/// 10500, or 10570.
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
    let new = || Box::new(Push::new(url.to_owned()));
    let push = config.push.get_or_insert_with(new);
    // An answer 410 pauses the queue, and says nothing about another endpoint.
    push.paused &= push.url == url;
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

/// Whether a queue is behind an endpoint of CMQ.
pub(super) fn is_one(config: &QueueConfig) -> bool {
    content(config).is_some()
}

/// The form in which such a queue sends its messages.
pub(super) fn content(config: &QueueConfig) -> Option<Content> {
    match config.push.as_ref()?.format {
        PushFormat::Cmq => Some(Content::Json),
        PushFormat::CmqSimplified => Some(Content::Simplified),
        _ => None,
    }
}

/// How often such a queue tries a message again.
pub(super) fn strategy(config: &QueueConfig) -> Strategy {
    match config.retry_seconds == BACKOFF {
        true => Strategy::Backoff,
        false => Strategy::Decay,
    }
}

/// Where a subscription leads, if that is a queue.
fn destination(config: &SubscriptionConfig) -> Option<&Name> {
    match config.to.iter().next()?.1 {
        DestinationRef::Queue(name) => Some(name),
        DestinationRef::Topic(_) => None,
    }
}

/// The queue behind the endpoint of a subscription of the request's topic, if there is one. The
/// name must fit: a subscription to a queue may lead to the queue of another one's endpoint.
pub(super) fn behind(call: &Call, subscription: &Subscription) -> Option<Arc<Queue>> {
    let topic = Name::new(call.parameters.text("topicName")?).ok()?;
    let own = queue_name(&topic, &subscription.name)?;
    let name = destination(&subscription.settings.config).filter(|name| **name == own)?;
    let queue = call.known_queue(name.as_str())?;
    is_one(&queue.settings.config).then_some(queue)
}

/// Protocol and endpoint of a subscription.
pub(super) fn of(call: &Call, subscription: &Subscription) -> (&'static str, String) {
    let Some(name) = destination(&subscription.settings.config) else {
        // A subscription that was made with the broker's own API may lead to another topic.
        return ("topic", String::new());
    };
    let queue = behind(call, subscription);
    let push = queue.and_then(|queue| queue.settings.config.push.clone());
    match push {
        Some(push) => ("http", push.url),
        None => ("queue", name.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_queues_that_push() {
        let mut config = QueueConfig::default();
        assert!(!is_one(&config));
        let url = "http://example.com/hook";
        for content in [Content::Json, Content::Simplified] {
            for strategy in [Strategy::Backoff, Strategy::Decay] {
                set(&mut config, url, content, strategy).expect("good");
                assert_eq!(super::content(&config), Some(content));
                assert_eq!(super::strategy(&config), strategy);
            }
        }
        let code = |url: &str| {
            let set = set(
                &mut QueueConfig::default(),
                url,
                Content::Json,
                Strategy::Decay,
            );
            set.expect_err(url).kind.code
        };
        assert_eq!((code("http://a b"), code("a.example.com")), (4510, 4000));
    }

    #[test]
    fn words_are_read_as_they_are_written() {
        for content in [Content::Json, Content::Simplified] {
            assert_eq!(Content::read(content.text()).ok(), Some(content));
        }
        for strategy in [Strategy::Backoff, Strategy::Decay] {
            assert_eq!(Strategy::read(strategy.text()).ok(), Some(strategy));
        }
        assert!(Content::read("json").is_err() && Strategy::read("").is_err());
    }
}
