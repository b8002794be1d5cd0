//! Notifiers: the destinations of alarm notifications.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use super::email::Email;
use crate::base::name::Name;
use crate::config::push::{NO_ENDPOINT, Secret, is_endpoint};
use crate::config::subscription::Destination;
use crate::limit;
use crate::problem::Problem;

/// The configuration of a notifier (`docs/operate/alarms.md`), with exactly one destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NotifierConfig {
    /// Posts each notification to an HTTP endpoint as a CloudEvent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook: Option<Webhook>,
    /// Posts a text message to Slack or a compatible service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slack: Option<Slack>,
    /// Sends an email.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub email: Option<Email>,
    /// Publishes each notification to a topic as an event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<Name>,
    /// Sends each notification to a queue as an event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<Name>,
    /// Whether each node notifies it directly after 30 seconds without reaching a majority of the
    /// replicas of group 0, when alarms cannot fire.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub emergency: bool,
    /// Whether it gets all built-in alarms of its account, those of later releases included, beside
    /// the notifiers that each alarm lists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub built_in_alarms: bool,
    /// Interval between heartbeats that confirm that alarms are being evaluated, in seconds.
    /// Default: none.
    #[serde(
        default,
        deserialize_with = "crate::whole::optional",
        skip_serializing_if = "Option::is_none"
    )]
    #[schema(minimum = 10, maximum = 86_400)]
    pub heartbeat_seconds: Option<u64>,
}

/// An HTTP endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Webhook {
    /// Its `http` or `https` URL.
    #[schema(max_length = 2_048)]
    pub url: String,
    /// Signing keys for the requests (Standard Webhooks): one, or two during rotation. Write-only;
    /// omit to keep the stored keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_items = 2)]
    pub secrets: Option<Vec<Secret>>,
}

/// A Slack incoming webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Slack {
    /// The webhook URL, which grants write access to the channel. Write-only; omit to keep the
    /// stored URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<HiddenUrl>,
}

/// The destination of notifications.
#[derive(Clone, Debug)]
pub enum Target<'c> {
    /// To an endpoint.
    Webhook(&'c Webhook),
    /// To a channel.
    Slack(&'c Slack),
    /// To email recipients.
    Email(&'c Email),
    /// To a topic or queue.
    Inside(Destination),
}

impl NotifierConfig {
    /// The destination; `None` if the configuration has none.
    #[must_use]
    pub fn target(&self) -> Option<Target<'_>> {
        let webhook = self.webhook.as_ref().map(Target::Webhook);
        let slack = self.slack.as_ref().map(Target::Slack);
        let email = self.email.as_ref().map(Target::Email);
        let inside = || self.inside().map(Target::Inside);
        webhook.or(slack).or(email).or_else(inside)
    }

    /// The topic or queue that notifications go to.
    #[must_use]
    pub fn inside(&self) -> Option<Destination> {
        let topic = self.topic.clone().map(Destination::Topic);
        topic.or_else(|| self.queue.clone().map(Destination::Queue))
    }

    /// Validates the configuration.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let has_destination = [
            self.webhook.is_some(),
            self.slack.is_some(),
            self.email.is_some(),
            self.topic.is_some(),
            self.queue.is_some(),
        ];
        let mut problems = Vec::new();
        if has_destination.into_iter().filter(|is_set| *is_set).count() != 1 {
            let detail = "specify exactly one of `webhook`, `slack`, `email`, `topic` and `queue`";
            problems.push(Problem::new("", "conflicting_settings", detail));
        }

        if let Some(webhook) = &self.webhook {
            if !is_endpoint(&webhook.url) {
                problems.push(Problem::new("/webhook/url", "invalid_url", NO_ENDPOINT));
            }
            let count = webhook.secrets.iter().flatten().count();
            let count_max = limit::PUSH_SECRETS_MAX;
            if count > count_max {
                let detail = format!("must have at most {count_max} items, got {count}");
                problems.push(Problem::new("/webhook/secrets", "out_of_range", detail));
            }
        }

        if self.slack.as_ref().is_some_and(|slack| slack.url.is_none()) {
            let detail = "a new notifier requires the Slack webhook URL";
            problems.push(Problem::new("/slack/url", "missing_field", detail));
        }
        problems.extend(self.email.iter().filter_map(Email::problem));

        if self.emergency && self.inside().is_some() {
            let detail = "an emergency notifier cannot be a topic or queue: they accept nothing \
                 without a majority";
            problems.push(Problem::new("/emergency", "conflicting_settings", detail));
        }

        let heartbeat_seconds = self.heartbeat_seconds.unwrap_or(10);
        if !(10..=86_400).contains(&heartbeat_seconds) {
            let detail = format!("must be 10 to 86400, got {heartbeat_seconds}");
            problems.push(Problem::new("/heartbeat_seconds", "out_of_range", detail));
        }
        problems
    }

    /// Fills in omitted secrets from `before`.
    #[must_use]
    pub fn with_secrets_of(mut self, before: Option<&Self>) -> Self {
        if let Some(webhook) = &mut self.webhook {
            let before = before.and_then(|before| before.webhook.as_ref());
            let kept = || before.and_then(|before| before.secrets.clone());
            let secrets = webhook.secrets.take().or_else(kept);
            webhook.secrets = secrets.filter(|secrets| !secrets.is_empty());
        }
        if let Some(slack) = &mut self.slack {
            let before = before.and_then(|before| before.slack.as_ref());
            let kept = || before.and_then(|before| before.url.clone());
            slack.url = slack.url.take().or_else(kept);
        }
        self
    }

    /// Removes the secrets, for a response.
    #[must_use]
    pub fn without_secrets(mut self) -> Self {
        if let Some(webhook) = &mut self.webhook {
            webhook.secrets = None;
        }
        if let Some(slack) = &mut self.slack {
            slack.url = None;
        }
        self
    }
}

/// A secret URL. It appears in no log or response.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HiddenUrl(String);

/// The prefix of a stored, encrypted URL.
const SEALED_MARK: &str = "sealed_";

impl HiddenUrl {
    /// The URL as it is stored, with these encrypted bytes.
    #[must_use]
    pub fn sealed(bytes: &[u8]) -> Self {
        Self(format!("{SEALED_MARK}{}", STANDARD.encode(bytes)))
    }

    /// The URL, or its encrypted bytes.
    ///
    /// # Errors
    /// The encrypted bytes.
    pub fn text(&self) -> Result<&str, Vec<u8>> {
        match self.0.strip_prefix(SEALED_MARK) {
            Some(sealed) => Err(STANDARD.decode(sealed).unwrap_or_default()),
            None => Ok(&self.0),
        }
    }
}

impl TryFrom<String> for HiddenUrl {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.starts_with(SEALED_MARK) || is_endpoint(&text) {
            return Ok(Self(text));
        }
        Err("must be a URL such as https://hooks.slack.com/services/T0/B0/x")
    }
}

impl From<HiddenUrl> for String {
    fn from(url: HiddenUrl) -> Self {
        url.0
    }
}

impl fmt::Debug for HiddenUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HiddenUrl")
    }
}

impl PartialSchema for HiddenUrl {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .pattern(Some("^https?://[A-Za-z0-9.-]+/[A-Za-z0-9/_-]*$"))
            .max_length(Some(limit::PUSH_URL_BYTES_MAX))
            .write_only(true)
            .into()
    }
}

impl ToSchema for HiddenUrl {}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    fn read(config: Value) -> NotifierConfig {
        serde_json::from_value(config).unwrap()
    }

    #[test]
    fn a_notifier_has_exactly_one_target() {
        let hook = json!({"url": "https://example.com/hook"});
        for right in [
            json!({ "webhook": hook }),
            json!({"slack": {"url": "https://hooks.slack.com/services/T/B/x"}}),
            json!({"email": {"to": ["ops@example.org"]}}),
            json!({"topic": "ops"}),
            json!({"queue": "ops", "heartbeat_seconds": 10}),
            json!({"webhook": hook, "emergency": true}),
        ] {
            assert_eq!(read(right).problems(), []);
        }
        for wrong in [
            json!({}),
            json!({"webhook": hook, "topic": "ops"}),
            json!({"slack": {}}),
            json!({"topic": "ops", "emergency": true}),
            json!({"queue": "ops", "heartbeat_seconds": 9}),
            json!({"email": {"to": []}}),
            json!({"email": {"to": vec!["ops@example.org"; 11]}}),
            json!({"webhook": {"url": "ftp://example.com"}}),
        ] {
            assert_eq!(read(wrong.clone()).problems().len(), 1, "{wrong}");
        }
    }

    #[test]
    fn notifier_secrets_stay_until_replaced_and_are_never_returned() {
        let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        for secretive in [
            json!({"webhook": {"url": "https://example.com/hook", "secrets": [secret]}}),
            json!({"slack": {"url": "https://hooks.slack.com/services/T/B/MfKQ"}}),
        ] {
            let config = read(secretive);
            assert!(!format!("{config:?}").contains("MfKQ"), "{config:?}");
            let shown = config.clone().without_secrets();
            assert!(!serde_json::to_string(&shown).unwrap().contains("MfKQ"));
            assert_eq!(shown.with_secrets_of(Some(&config)), config);
        }
    }
}
