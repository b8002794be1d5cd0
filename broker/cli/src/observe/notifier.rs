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
        let url = self.webhook.as_deref();
        let url = url.or_else(|| {
            current["webhook"]["url"]
                .as_str()
                .filter(|_| self.has_only_secret())
        });
        let target =
            |name: &str, field, value| Fields::from_stored(&current[name]).with(field, Some(value));
        let secrets = Some(&self.secret).filter(|it| !it.is_empty());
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
        // A new secret keeps the current webhook URL.
        let given = self
            .target()
            .or(self.has_only_secret().then_some("webhook"));
        let is_replaced = |target: &&str| given.is_some_and(|given| given != *target);
        TARGETS.into_iter().filter(is_replaced).collect()
    }
}

impl NotifierConfig {
    /// Returns whether only the secret of a webhook is given.
    fn has_only_secret(&self) -> bool {
        !self.secret.is_empty() && self.target().is_none()
    }

    /// Returns the field of the target that is given.
    fn target(&self) -> Option<&'static str> {
        let given = [
            self.webhook.is_some(),
            self.slack.is_some(),
            !self.email.is_empty(),
            self.topic.is_some(),
            self.queue.is_some(),
        ];
        Some(TARGETS[given.iter().position(|it| *it)?])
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
        let read = parse::<NotifierConfig>;
        let (url, secret) = (
            "https://example.com/a",
            "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
        );
        let current = json!({"webhook": {"url": url}});
        let fields = read(&["--secret", secret]).fields(&current);
        let expected = json!({"webhook": {"url": url, "secrets": [secret]}});
        assert_eq!(Value::Object(fields.expect("valid options").0), expected);
        let moved = read(&["--topic", "ops"]).fields(&current);
        assert_eq!(
            Value::Object(moved.expect("valid options").0),
            json!({"topic": "ops"})
        );
        let people = read(&["--email", "a@b.org", "--email", "c@b.org"]).fields(&Value::Null);
        assert_eq!(
            Value::Object(people.expect("valid options").0),
            json!({"email": {"to": ["a@b.org", "c@b.org"]}})
        );
        assert!(read(&[]).fields(&Value::Null).is_err());
        let urgent = read(&["--emergency", "true"]);
        assert!(urgent.fields(&Value::Null).is_err());
        let fields = urgent.fields(&current).expect("valid options").0;
        assert_eq!(Value::Object(fields), json!({"emergency": true}));
        assert!(try_parse::<NotifierConfig>(&["--topic", "a", "--queue", "b"]).is_err());
    }
}
