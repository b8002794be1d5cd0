//! The options of a queue that posts its messages to an endpoint.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::Value;

use crate::edit::Fields;
use crate::failure::Usage;

#[derive(Debug, Args)]
#[command(next_help_heading = "Push")]
pub(super) struct PushConfig {
    /// Endpoint to which the queue posts its events by itself (webhook)
    #[arg(long, value_name = "URL")]
    push_url: Option<String>,
    /// Form of the requests [default: binary]
    #[arg(long, value_enum, value_name = "FORMAT")]
    push_format: Option<Format>,
    /// File with the secret that signs the requests, as `whsec_…`; two lines while you change it
    #[arg(long, value_name = "FILE")]
    push_secret_file: Option<PathBuf>,
    /// Maximum number of requests at one time [default: 10]
    #[arg(long, value_name = "N")]
    push_max_in_flight: Option<u32>,
    /// Maximum number of events a second [default: no limit]
    #[arg(long, value_name = "N")]
    push_max_per_second: Option<u32>,
    /// Time that the endpoint may take to answer, 1 to 300 s [default: 15]
    #[arg(long, value_name = "S")]
    push_timeout_seconds: Option<u32>,
    /// Stop posting: events stay in the queue until you set this to false
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    push_paused: Option<bool>,
}

#[derive(Debug, Clone, Copy, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    /// The data as the body, the attributes as `ce-` headers
    Binary,
    /// The whole event as JSON
    Structured,
    /// Up to 100 events as a JSON array
    Batch,
    /// The data alone, with the headers of SNS
    Sns,
}

impl PushConfig {
    /// The `push` setting: the given options on top of `present`, which is `null` without push.
    ///
    /// # Errors
    /// [`Usage`] without an endpoint, or when the file of the secret cannot be read.
    pub(super) fn setting(&self, present: &Value) -> Result<Option<Value>, Usage> {
        let Fields(given) = Fields::default()
            .with("url", self.push_url.as_ref())
            .with("format", self.push_format)
            .with("secrets", self.secrets()?)
            .with("max_in_flight", self.push_max_in_flight)
            .with("max_per_second", self.push_max_per_second)
            .with("timeout_seconds", self.push_timeout_seconds)
            .with("paused", self.push_paused);
        if given.is_empty() {
            return Ok(None);
        }
        let mut setting = present.as_object().cloned().unwrap_or_default();
        setting.extend(given);
        if !setting.contains_key("url") {
            return Err(Usage::new(
                "the queue has no endpoint yet: give one, as in --push-url https://example.com/hook",
            ));
        }
        Ok(Some(Value::Object(setting)))
    }

    fn secrets(&self) -> Result<Option<Vec<String>>, Usage> {
        let Some(file) = &self.push_secret_file else {
            return Ok(None);
        };
        let text = millrace_trust::text::read(file);
        let text = text.map_err(|error| Usage::new(format!("--push-secret-file: {error}")))?;
        Ok(Some(text.split_whitespace().map(str::to_owned).collect()))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        push: PushConfig,
    }

    fn setting(line: &[&str], present: &Value) -> Result<Option<Value>, Usage> {
        let line = Line::try_parse_from([&["x"], line].concat()).expect("a right command line");
        line.push.setting(present)
    }

    #[test]
    fn what_is_not_given_stays() {
        let present = json!({"url": "https://a", "format": "batch", "paused": false});
        assert_eq!(setting(&[], &present), Ok(None));
        let paused = json!({"url": "https://a", "format": "batch", "paused": true});
        assert_eq!(setting(&["--push-paused"], &present), Ok(Some(paused)));
        let first = setting(&["--push-url", "https://b"], &Value::Null);
        assert_eq!(first, Ok(Some(json!({"url": "https://b"}))));
        let error = setting(&["--push-paused"], &Value::Null).expect_err("no endpoint");
        assert!(error.to_string().contains("--push-url"), "{error}");
    }
}
