//! The options of a queue that pushes its messages to an endpoint or a topic.

mod oauth;

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use millrace_trust::ClientTls;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::failure::Usage;
use crate::resource::Fields;

/// The settings that a push keeps when it becomes a relay, or stops being one.
const COMMON_SETTINGS: [&str; 2] = ["max_per_second", "paused"];

#[derive(Debug, Args)]
#[command(next_help_heading = "Push")]
pub(super) struct PushConfig {
    /// Webhook URL that the queue pushes its events to
    #[arg(long, value_name = "URL")]
    push_url: Option<String>,
    /// Topic that the queue publishes its events to, in place of a webhook
    #[arg(long, value_name = "TOPIC", conflicts_with_all = ["push_url", "push_reply_topic"])]
    push_topic: Option<String>,
    /// Topic that gets each response of the webhook, with its request; an empty name turns that off
    #[arg(long, value_name = "TOPIC")]
    push_reply_topic: Option<String>,
    /// Request format [default: binary]
    #[arg(long, value_enum, value_name = "FORMAT")]
    push_format: Option<Format>,
    /// File containing the signing secret (`whsec_…`); use two lines during rotation. An empty
    /// file turns signing off
    #[arg(long, value_name = "FILE")]
    push_secret_file: Option<PathBuf>,
    /// File of request headers, one `Name: value` per line; an empty file removes them
    #[arg(long, value_name = "FILE")]
    push_header_file: Option<PathBuf>,
    /// CA certificates for verifying the endpoint (PEM); an empty file selects the system roots
    #[arg(long, value_name = "FILE")]
    push_ca: Option<PathBuf>,
    /// Maximum number of concurrent requests [default: 10]
    #[arg(long, value_name = "N")]
    push_max_in_flight: Option<u32>,
    /// Maximum events per second [default: no limit]
    #[arg(long, value_name = "N")]
    push_max_per_second: Option<u32>,
    /// Request timeout, 1 to 300 s [default: 15]
    #[arg(long, value_name = "S")]
    push_timeout_seconds: Option<u32>,
    /// Statuses that dead-letter an event at once, such as 400,422; `none` removes them
    #[arg(long, value_name = "STATUS,…", value_parser = parse_statuses)]
    push_reject_statuses: Option<Statuses>,
    /// Pause pushing; events stay in the queue until this is set to false
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    push_paused: Option<bool>,
    #[command(flatten)]
    oauth: oauth::OAuthOptions,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    /// Data in the body, attributes in `ce-` headers
    Binary,
    /// The whole event as JSON
    Structured,
    /// Up to 100 events as a JSON array
    Batch,
    /// Only the data, with SNS headers
    Sns,
}

#[derive(Debug, Clone, Serialize)]
struct Statuses(Vec<u16>);

fn parse_statuses(text: &str) -> Result<Statuses, String> {
    if text == "none" {
        return Ok(Statuses(Vec::new()));
    }

    let statuses: Result<_, _> = text
        .split(',')
        .map(|status| status.trim().parse())
        .collect();
    let expected = "expected HTTP statuses such as 400,422, or `none`";
    statuses.map(Statuses).map_err(|_| expected.to_owned())
}

impl PushConfig {
    /// Builds the setting `push` from the given options and `current`, which is `null` without
    /// push.
    ///
    /// # Errors
    /// [`Usage`] without an endpoint, or when a file cannot be used.
    pub(super) fn setting(&self, current: &Value) -> Result<Option<Value>, Usage> {
        let secrets = self.push_secret_file.as_deref();
        let headers = self.push_header_file.as_deref();
        let ca = self.push_ca.as_deref();
        let read_push_ca = |file| read_ca("--push-ca", file);
        let reply_topic = self.push_reply_topic.as_ref();
        let Fields(given) = Fields::default()
            .with("url", self.push_url.as_ref())
            .with("topic", self.push_topic.as_ref())
            .with("reply", reply_topic.map(|topic| json!({ "topic": topic })))
            .with("format", self.push_format)
            .with("secrets", secrets.map(read_secrets).transpose()?)
            .with("headers", headers.map(read_headers).transpose()?)
            .with("ca", ca.map(read_push_ca).transpose()?)
            .with("max_in_flight", self.push_max_in_flight)
            .with("max_per_second", self.push_max_per_second)
            .with("timeout_seconds", self.push_timeout_seconds)
            .with("reject_statuses", self.push_reject_statuses.as_ref())
            .with("paused", self.push_paused)
            .with("oauth", self.oauth.setting(&current["oauth"])?);
        if given.is_empty() {
            return Ok(None);
        }

        let mut setting = current.as_object().cloned().unwrap_or_default();
        let was_relay = setting.contains_key("topic");
        if self.push_topic.is_some() || (was_relay && self.push_url.is_some()) {
            setting.retain(|name, _| COMMON_SETTINGS.contains(&name.as_str()));
        }
        setting.extend(given);

        // An empty reply topic or `ca`, and a null `oauth`, remove those settings.
        if reply_topic.is_some_and(String::is_empty) {
            setting.remove("reply");
        }
        if setting.get("ca").is_some_and(|ca| ca == "") {
            setting.remove("ca");
        }
        if setting.get("oauth").is_some_and(Value::is_null) {
            setting.remove("oauth");
        }

        let needs_url = !setting.contains_key("topic") || setting.contains_key("reply");
        if needs_url && self.push_url.is_none() && (was_relay || !setting.contains_key("url")) {
            return Err(Usage::new(
                "the queue has no endpoint: set one, such as --push-url https://example.com/hook",
            ));
        }
        Ok(Some(Value::Object(setting)))
    }
}

fn read_secrets(file: &Path) -> Result<Vec<String>, Usage> {
    let text = read("--push-secret-file", file)?;
    // Released scripts turn signing off this way, so it is not refused.
    if text.trim().is_empty() {
        crate::failure::note(&format!(
            "{} is empty, so pushes will not be signed",
            file.display()
        ));
    }
    Ok(text.split_whitespace().map(str::to_owned).collect())
}

fn read_headers(file: &Path) -> Result<Map<String, Value>, Usage> {
    let text = read("--push-header-file", file)?;
    let mut headers = Map::new();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }

        // The error does not quote the line, because it contains a secret.
        let invalid = |why: &str| {
            let file = file.display();
            let number = index + 1;
            Usage::new(format!("--push-header-file: {file}, line {number}: {why}"))
        };
        let header = line.split_once(':');
        let (name, value) = header.ok_or_else(|| invalid("expected `Name: value`"))?;
        let earlier = headers.insert(name.trim().to_owned(), value.trim().into());
        if earlier.is_some() {
            return Err(invalid("this header is given twice"));
        }
    }

    if headers.is_empty() {
        crate::failure::note(&format!(
            "{} has no headers, so pushes will have none of their own",
            file.display()
        ));
    }
    Ok(headers)
}

/// Reads a file of CA certificates. It is validated here, so that a private key is never sent.
pub(crate) fn read_ca(flag: &str, file: &Path) -> Result<String, Usage> {
    let text = read(flag, file)?;
    if text.trim().is_empty() {
        return Ok(String::new());
    }
    match ClientTls::from_pem(&text) {
        Ok(_) => Ok(text),
        Err(why) => Err(Usage::new(format!("{flag}: {}: {why}", file.display()))),
    }
}

fn read(flag: &str, file: &Path) -> Result<String, Usage> {
    millrace_trust::text::read(file).map_err(|error| Usage::new(format!("{flag}: {error}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::parse;

    fn setting(line: &[&str], current: &Value) -> Result<Option<Value>, Usage> {
        parse::<PushConfig>(line).setting(current)
    }

    #[test]
    fn settings_that_are_not_given_are_kept() {
        let current = json!({"url": "https://a", "format": "batch", "paused": false});
        assert_eq!(setting(&[], &current), Ok(None));
        let paused = json!({"url": "https://a", "format": "batch", "paused": true});
        assert_eq!(setting(&["--push-paused"], &current), Ok(Some(paused)));
        let first = setting(&["--push-url", "https://b"], &Value::Null);
        assert_eq!(first, Ok(Some(json!({"url": "https://b"}))));
        let error = setting(&["--push-paused"], &Value::Null).expect_err("no endpoint");
        assert!(error.to_string().contains("--push-url"), "{error}");
    }
}
