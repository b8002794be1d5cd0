//! `millrace silence`: manages the periods in which alarms send no notifications.

use anyhow::Result;
use clap::Args;
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;
use serde_json::Value;

use crate::client::response::decode;
use crate::client::{Client, Endpoint};
use crate::failure::Usage;
use crate::resource::{Collection, Fields, Kind, Resource};

const EXAMPLES: &str = "\
Examples:
  millrace silence create deploy --minutes 30 --reason \"version 7 goes live\"
  millrace silence create night --object \"orders-*\" --from 2026-12-31T22:00:00Z --to 2027-01-01T06:00:00Z";

#[derive(Debug, Args)]
pub(crate) struct SilenceConfig {
    /// Pattern for the alarm names to silence; * is a wildcard [default: *]
    #[arg(long, value_name = "NAMES")]
    alarm: Option<String>,
    /// Pattern for the object names to silence; * is a wildcard [default: *]
    #[arg(long, value_name = "NAMES")]
    object: Option<String>,
    /// Duration from now, in minutes
    #[arg(long, value_name = "N", conflicts_with_all = ["from", "to"],
          value_parser = clap::value_parser!(u32).range(1..))]
    minutes: Option<u32>,
    /// Start time, such as 2026-12-31T22:00:00Z [default: now]
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    from: Option<Timestamp>,
    /// End time
    #[arg(long, value_name = "TIME", value_parser = timestamp)]
    to: Option<Timestamp>,
    /// Reason for the silence
    #[arg(long)]
    reason: Option<String>,
}

impl Resource for SilenceConfig {
    const KIND: Kind = Kind {
        fields: &["alarm", "object", "from", "to", "reason"],
        columns: &["name", "alarm", "object", "from", "to", "reason"],
        examples: Some(EXAMPLES),
        ..Kind::new("silence", "silences")
    };

    fn fields(&self, _: &Value) -> Result<Fields, Usage> {
        // The year or time zone is probably wrong, and notifications would still be sent.
        if let Some(to) = self.to.filter(|to| *to <= Timestamp::now()) {
            return Err(Usage::new(format!("--to {to}: this time is in the past")));
        }
        let minutes = self.minutes.map(i64::from);
        let length = minutes.map(SignedDuration::from_mins);
        let to = length.and_then(|length| Timestamp::now().checked_add(length).ok());
        Ok(Fields::default()
            .with("alarm", self.alarm.as_ref())
            .with("object", self.object.as_ref())
            .with("from", self.from.map(format_time))
            .with("to", self.to.or(to).map(format_time))
            .with("reason", self.reason.as_ref()))
    }

    async fn create(&self, silences: &mut Collection, name: &str) -> Result<()> {
        if self.minutes.is_none() && self.to.is_none() {
            let why = "an end time is required, such as --minutes 30";
            return Err(Usage::new(why).into());
        }

        let fields = self.fields(&Value::Null)?;
        let endpoint = silences.item(name);
        delete_expired(&mut silences.client, endpoint).await;
        silences.create(name, fields).await
    }
}

fn timestamp(text: &str) -> Result<Timestamp, jiff::Error> {
    crate::input::values::full_time(text).parse()
}

/// Formats a time as the broker does, with milliseconds.
fn format_time(time: Timestamp) -> String {
    format!("{time:.3}")
}

#[derive(Deserialize)]
struct Silence {
    to: String,
}

/// Deletes an expired silence of the same name, so that each deployment can use the name again.
async fn delete_expired(client: &mut Client, endpoint: Endpoint) {
    let current = client.get(endpoint.clone()).await;
    let current = current.and_then(|json| decode::<Silence>(&json));
    let to = current.ok().and_then(|silence| silence.to.parse().ok());
    if to.is_some_and(|to: Timestamp| to <= Timestamp::now()) {
        // If this fails, the creation reports that the silence exists.
        let _ = client.delete(endpoint).await;
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::client::scripted::{Scripted, reply};
    use crate::testing::try_parse;

    #[test]
    fn a_silence_must_end_in_the_future() {
        let is_valid = |words: &[&str]| {
            let config = try_parse::<SilenceConfig>(words);
            config.is_ok_and(|config| config.fields(&Value::Null).is_ok())
        };
        assert!(is_valid(&["--minutes", "1"]) && is_valid(&["--to", "2999-01-01T00:00:00Z"]));
        assert!(!is_valid(&["--minutes", "0"]));
        assert!(!is_valid(&["--to", "2020-01-01T00:00:00Z"]));
    }

    #[tokio::test]
    async fn only_an_expired_silence_is_deleted() {
        let ends = ["2999-01-01T00:00:00Z", "2020-01-01T00:00:00Z"];
        let shown = ends.map(|to| reply(200, &format!(r#"{{"to": "{to}"}}"#)));
        let responses = shown.into_iter().chain([reply(204, "")]);
        let server = Scripted::start(responses.collect()).await;
        let mut client = Client::new(&server.url).expect("an address");
        for requests in [1, 3] {
            delete_expired(&mut client, Endpoint::of(["v1", "silences", "deploy"])).await;
            assert_eq!(server.requests().len(), requests);
        }
        assert!(server.requests()[2].head.starts_with("DELETE "));
    }
}
