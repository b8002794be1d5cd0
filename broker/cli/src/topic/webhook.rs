//! The options of a topic's incoming webhook.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::{Value, json};

use crate::choice::JsonArg;
use crate::failure::Usage;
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

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Scheme {
    /// GitHub
    Github,
    /// Stripe
    Stripe,
    /// Standard Webhooks, and Svix
    Standard,
    /// An HMAC as described by --webhook-hmac
    Hmac,
}

impl WebhookOptions {
    /// The topic's new `webhook`, if an option was given. The rest stays as it is `present`.
    pub(super) fn setting(&self, present: &Value) -> Result<Option<Value>, Usage> {
        let file = self.webhook_secret_file.as_deref();
        let mut webhook = match self.webhook.map(|it| json!(it)) {
            Some(scheme) if scheme == present["scheme"] => present.clone(),
            Some(scheme) if file.is_some() => {
                let Fields(mut webhook) = Fields::kept(present).with("scheme", Some(scheme));
                // These details belong to the former scheme.
                webhook.remove("hmac");
                webhook.into()
            }
            Some(_) => return Err(Usage::new("--webhook requires --webhook-secret-file")),
            None if file.is_none() && self.webhook_hmac.is_none() => return Ok(None),
            None if present.is_object() => present.clone(),
            None => return Err(Usage::new("the topic has no webhook: add --webhook SCHEME")),
        };
        if let Some(file) = file {
            webhook["secrets"] = json!(read_secrets(file)?);
        }
        if let Some(JsonArg(hmac)) = &self.webhook_hmac {
            webhook["hmac"] = hmac.clone();
        }
        Ok(Some(webhook))
    }
}

/// One secret for each line. A secret can have spaces inside.
fn read_secrets(file: &Path) -> Result<Vec<String>, Usage> {
    let wrong = |why: String| Usage::new(format!("--webhook-secret-file: {why}"));
    let text = millrace_trust::text::read(file).map_err(|error| wrong(error.to_string()))?;
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty());
    let secrets: Vec<_> = lines.map(str::to_owned).collect();
    if secrets.is_empty() {
        let advice = "`--unset webhook` closes the webhook";
        return Err(wrong(format!("{} is empty; {advice}", file.display())));
    }
    Ok(secrets)
}
