//! `millrace notifier`: manages and tests the targets of alarm notifications.

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::response::decode;
use crate::failure::Usage;
use crate::resource::{Collection, Fields, Kind, Resource, Verbs};

/// The fields for the kinds of target. A notifier has exactly one of them.
const TARGETS: [&str; 5] = ["webhook", "slack", "email", "topic", "queue"];

const EXAMPLES: &str = "\
Examples:
  millrace notifier create ops --webhook https://example.com/alarms
  millrace notifier create chat --slack https://hooks.slack.com/services/T0/B0/x
  millrace notifier create people --email ann@example.org --email joe@example.org
  millrace notifier create log --topic ops";

#[derive(Debug, Subcommand)]
pub(crate) enum NotifierVerb {
    /// Send a test notification
    Test {
        /// Name of the notifier
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NotifierConfig {
    /// URL that receives each notification as a CloudEvent
    #[arg(long, value_name = "URL", group = "place")]
    webhook: Option<String>,
    /// Secret for signing webhook requests (whsec_…); give it twice during rotation
    #[arg(long, value_name = "SECRET")]
    secret: Vec<String>,
    /// Incoming webhook URL of Slack or a compatible service
    #[arg(long, value_name = "URL", group = "place")]
    slack: Option<String>,
    /// Email recipient; repeatable up to 10 times. Requires `serve --smtp-url`
    #[arg(long, value_name = "ADDRESS", group = "place")]
    email: Vec<String>,
    /// Topic to publish each notification to
    #[arg(long, value_name = "TOPIC", group = "place")]
    topic: Option<String>,
    /// Queue to send each notification to
    #[arg(long, value_name = "QUEUE", group = "place")]
    queue: Option<String>,
    /// Send a notification from each node when the cluster loses its quorum [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    emergency: Option<bool>,
    /// Get all built-in alarms, those of later releases included [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    built_in_alarms: Option<bool>,
    /// Interval between heartbeats that confirm alarms are being evaluated, in seconds [default:
    /// never]
    #[arg(long, value_name = "S")]
    heartbeat_seconds: Option<u64>,
}

impl Resource for NotifierConfig {
    const KIND: Kind = Kind {
        fields: &[
            "webhook",
            "slack",
            "email",
            "topic",
            "queue",
            "emergency",
            "built_in_alarms",
            "heartbeat_seconds",
        ],
        columns: &["name", "webhook/url", "slack", "email/to", "topic", "queue"],
        examples: Some(EXAMPLES),
        help: &[
            ("show", "Show a notifier, without its secrets"),
            ("delete", "Delete a notifier that no alarm uses"),
        ],
        ..Kind::new("notifier", "notifiers")
    };

    fn fields(&self, current: &Value) -> Result<Fields, Usage> {
        let url = if self.has_only_secret() {
            current["webhook"]["url"].as_str()
        } else {
            self.webhook.as_deref()
        };
        let target =
            |name: &str, field, value| Fields::from_stored(&current[name]).with(field, Some(value));
        let secrets = (!self.secret.is_empty()).then_some(&self.secret);
        let webhook = url.map(|url| target("webhook", "url", json!(url)).with("secrets", secrets));
        let slack = self
            .slack
            .as_ref()
            .map(|url| target("slack", "url", json!(url)));
        let email = (!self.email.is_empty()).then(|| target("email", "to", json!(self.email)));

        let fields = Fields::default()
            .with("webhook", webhook)
            .with("slack", slack)
            .with("email", email)
            .with("topic", self.topic.as_ref())
            .with("queue", self.queue.as_ref());
        let has_target = !fields.0.is_empty() || !current.is_null();

        let fields = fields
            .with("emergency", self.emergency)
            .with("built_in_alarms", self.built_in_alarms)
            .with("heartbeat_seconds", self.heartbeat_seconds);
        if fields.0.is_empty() || !has_target {
            let why = "a destination is required, such as --webhook https://example.com/alarms or \
                 --topic ops";
            return Err(Usage::new(why));
        }
        Ok(fields)
    }

    /// Returns the other kinds of target, because a notifier has only one.
    fn replaced(&self) -> Vec<&str> {
        let kept_target = match self.target() {
            Some(target) => target,
            // A new secret keeps the current webhook URL.
            None if self.has_only_secret() => "webhook",
            None => return Vec::new(),
        };
        Vec::from_iter(TARGETS.into_iter().filter(|target| *target != kept_target))
    }
}

impl NotifierConfig {
    /// Returns whether only the secret of a webhook is given.
    fn has_only_secret(&self) -> bool {
        !self.secret.is_empty() && self.target().is_none()
    }

    /// Returns the field of the target that is given.
    fn target(&self) -> Option<&'static str> {
        // In the order of `TARGETS`.
        let given = [
            self.webhook.is_some(),
            self.slack.is_some(),
            !self.email.is_empty(),
            self.topic.is_some(),
            self.queue.is_some(),
        ];
        Some(TARGETS[given.iter().position(|is_given| *is_given)?])
    }
}

#[derive(Deserialize)]
struct TestResult {
    #[serde(rename = "told")]
    delivered: bool,
    reason: Option<String>,
}

impl Verbs for NotifierVerb {
    async fn run(self, notifiers: &mut Collection) -> Result<()> {
        let Self::Test { name } = self;
        let endpoint = notifiers.item(&name).then("test");
        let json = notifiers.client.post(endpoint, &json!({})).await?;
        let TestResult { delivered, reason } = decode(&json)?;
        let reason = reason.unwrap_or_default();
        ensure!(
            delivered,
            "the test notification to {name} failed: {reason}"
        );
        let sentence = format!("test notification sent to {name}");
        notifiers.out.done(&sentence, &json)
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::{parse, try_parse};

    #[test]
    fn a_notifier_has_one_target_and_its_secret_can_change_alone() {
        let fields = |line: &[&str], current: &Value| {
            let fields = parse::<NotifierConfig>(line).fields(current);
            fields.map(|it| Value::Object(it.0))
        };
        let url = "https://example.com/a";
        let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        let current = json!({"webhook": {"url": url}});
        let expected = json!({"webhook": {"url": url, "secrets": [secret]}});
        assert_eq!(fields(&["--secret", secret], &current), Ok(expected));
        let expected = json!({"topic": "ops"});
        assert_eq!(fields(&["--topic", "ops"], &current), Ok(expected));
        let emails = ["--email", "a@b.org", "--email", "c@b.org"];
        let expected = json!({"email": {"to": ["a@b.org", "c@b.org"]}});
        assert_eq!(fields(&emails, &Value::Null), Ok(expected));

        assert!(fields(&[], &Value::Null).is_err());
        let emergency = ["--emergency", "true"];
        assert!(fields(&emergency, &Value::Null).is_err());
        assert_eq!(fields(&emergency, &current), Ok(json!({"emergency": true})));
        assert!(try_parse::<NotifierConfig>(&["--topic", "a", "--queue", "b"]).is_err());
    }
}
