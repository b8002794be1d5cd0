//! The options of a topic's incoming webhook.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::{Client, Endpoint};
use crate::failure::{self, Usage};
use crate::input::values::JsonArg;
use crate::resource::Fields;

#[derive(Debug, Args)]
pub(super) struct WebhookOptions {
    /// Accept deliveries that are signed this way at /v1/topics/NAME/webhook
    #[arg(long, value_enum, value_name = "SCHEME", help_heading = HEADING)]
    webhook: Option<Scheme>,
    /// File containing the sender's secret; use two lines during rotation
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    webhook_secret_file: Option<PathBuf>,
    /// Details of the scheme `hmac`, such as {"header": "x-signature"}
    #[arg(long, value_name = "JSON|FILE", help_heading = HEADING)]
    webhook_hmac: Option<JsonArg>,
}

const HEADING: &str = "Incoming webhook";

#[derive(Debug, Clone, Copy, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Scheme {
    /// GitHub
    Github,
    /// Stripe
    Stripe,
    /// Standard Webhooks, and Svix
    Standard,
    /// Slack
    Slack,
    /// Shopify
    Shopify,
    /// GitLab
    Gitlab,
    /// Zoom
    Zoom,
    /// Paddle
    Paddle,
    /// An HMAC as described by --webhook-hmac
    Hmac,
}

impl Scheme {
    /// How long the sender retries a delivery, in words and in seconds. The broker has the same
    /// periods, but an older one does not.
    fn retries(self) -> Option<(&'static str, u64)> {
        match self {
            Self::Stripe => Some(("Stripe retries for three days", 3 * 86_400)),
            Self::Paddle => Some(("Paddle retries for three days", 3 * 86_400)),
            Self::Shopify => Some(("Shopify retries for four hours", 4 * 3_600)),
            Self::Zoom => Some(("Zoom retries for up to two hours", 2 * 3_600)),
            Self::Slack => Some(("Slack can retry for up to a day", 86_400)),
            Self::Standard => Some(("Standard Webhooks retry for over three days", 76 * 3_600)),
            Self::Github | Self::Gitlab | Self::Hmac => None,
        }
    }
}

/// If a topic's sender retries for longer than its deduplication window, returns the retry period in
/// words and in seconds.
pub(crate) fn uncovered_retries(webhook: &Value, window: &Value) -> Option<(&'static str, u64)> {
    let (words, seconds) = sender_retries(webhook)?;
    (window.as_u64()? < seconds).then_some((words, seconds))
}

fn sender_retries(webhook: &Value) -> Option<(&'static str, u64)> {
    Scheme::deserialize(&webhook["scheme"]).ok()?.retries()
}

impl WebhookOptions {
    /// Says whether the window of the topic that was just written covers its sender's retries.
    pub(super) async fn check_window(&self, client: &mut Client, topic: &str) {
        if self.webhook.is_none() {
            return;
        }
        let Ok(stored) = client.get(Endpoint::of(["v1", "topics", topic])).await else {
            return;
        };

        let Some((retries, seconds)) = sender_retries(&stored["webhook"]) else {
            return;
        };

        let window = stored["deduplication_seconds"].as_u64().unwrap_or_default();
        failure::note(&if window < seconds {
            format!("{retries}: to store each event once, add --deduplication-seconds {seconds}")
        } else {
            format!("{retries}, which the topic covers with --deduplication-seconds {window}")
        });
    }

    /// Builds the topic's new `webhook`, if an option was given. The rest is kept from `current`.
    pub(super) fn setting(&self, current: &Value) -> Result<Option<Value>, Usage> {
        let file = self.webhook_secret_file.as_deref();
        if self.webhook.is_none() && file.is_none() && self.webhook_hmac.is_none() {
            return Ok(None);
        }
        if self.webhook.is_none() && !current.is_object() {
            return Err(Usage::new("the topic has no webhook: add --webhook SCHEME"));
        }

        let mut webhook = current.clone();
        if let Some(scheme) = self.webhook
            && json!(scheme) != current["scheme"]
        {
            if file.is_none() {
                return Err(Usage::new("--webhook requires --webhook-secret-file"));
            }
            let Fields(mut fields) = Fields::from_stored(current).with("scheme", Some(scheme));
            // These details belong to the former scheme.
            fields.remove("hmac");
            webhook = fields.into();
        }
        if let Some(file) = file {
            webhook["secrets"] = json!(read_secrets(file)?);
        }
        if let Some(JsonArg(hmac)) = &self.webhook_hmac {
            webhook["hmac"] = hmac.clone();
        }
        Ok(Some(webhook))
    }
}

/// A shorter secret can be guessed by brute force.
const SECRET_BYTES_MIN: usize = 12;

/// Reads one secret from each line that is not a `#` comment. A secret can contain spaces.
///
/// A random secret can start with `#` too. So if the file has only comments, those that are long
/// enough and have no space are taken as the secrets.
fn read_secrets(file: &Path) -> Result<Vec<String>, Usage> {
    let invalid = |why: String| Usage::new(format!("--webhook-secret-file: {why}"));
    let text = millrace_trust::text::read(file).map_err(|error| invalid(error.to_string()))?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let (comments, mut secrets): (Vec<_>, Vec<_>) = lines.partition(|line| line.starts_with('#'));

    let possible_secrets = comments
        .iter()
        .filter(|line| line.len() > 1 && !line.contains(' '));
    if secrets.is_empty() {
        secrets.extend(possible_secrets.filter(|line| line.len() >= SECRET_BYTES_MIN));
    } else if possible_secrets.count() > 0 {
        failure::note("--webhook-secret-file: lines that start with `#` are comments");
    }

    if secrets.is_empty() {
        let advice = "`--unset webhook` closes the webhook";
        return Err(invalid(format!("{} is empty; {advice}", file.display())));
    }
    for warning in secrets.iter().copied().filter_map(likely_mistake) {
        failure::note(&format!("--webhook-secret-file: {warning}"));
    }
    Ok(secrets.into_iter().map(str::to_owned).collect())
}

/// Returns a warning if `line` is probably not the secret that the user meant.
fn likely_mistake(line: &str) -> Option<&'static str> {
    let is_name = |name: &str| {
        name.bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte == b'_')
    };
    let assignment = line.trim_start_matches("export ").split_once('=');
    if assignment.is_some_and(|(name, value)| is_name(name) && value.len() > 1) {
        Some("a line looks like NAME=value, and the whole line is used as the secret")
    } else if line.starts_with(['"', '\'']) && line.ends_with(['"', '\'']) {
        Some("a line is in quotes, and the quotes are used as part of the secret")
    } else if line.contains(" #") {
        Some("a comment needs a line of its own, and the whole line is used as the secret")
    } else if line.len() < SECRET_BYTES_MIN {
        Some("a secret is short enough to be guessed; `openssl rand -hex 20` makes a safe one")
    } else {
        None
    }
}
