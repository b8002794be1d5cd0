//! `millrace silence …`

use anyhow::Result;
use clap::{Args, Subcommand};
use jiff::{SignedDuration, Timestamp};

use crate::ClientArgs;
use crate::client::{Client, Endpoint};
use crate::failure::Usage;
use crate::resource::{Collection, Fields, Kind, ListArgs};

const SILENCES: Kind = Kind {
    noun: "silence",
    path: "silences",
    fields: &["alarm", "object", "from", "to", "reason"],
    columns: &["name", "alarm", "object", "from", "to", "reason"],
    empty: "there are no silences; see `millrace silence create --help`",
    delete_advice: None,
};

#[derive(Debug, Args)]
pub struct SilenceArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: SilenceVerb,
}

#[derive(Debug, Subcommand)]
enum SilenceVerb {
    /// Create a silence
    #[command(after_help = "\
Examples:
  millrace silence create deploy --minutes 30 --reason \"version 7 goes live\"
  millrace silence create night --object \"orders-*\" --from 2026-12-31T22:00:00Z --to 2027-01-01T06:00:00Z")]
    Create {
        /// Name of the silence
        name: String,
        #[command(flatten)]
        config: SilenceConfig,
    },
    /// List silences
    List(ListArgs),
    /// Show a silence
    Show {
        /// Name of the silence
        name: String,
    },
    /// Update a silence
    Update {
        /// Name of the silence
        name: String,
        #[command(flatten)]
        config: SilenceConfig,
    },
    /// Delete a silence
    Delete {
        /// Name of the silence
        name: String,
    },
}

#[derive(Debug, Args)]
struct SilenceConfig {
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
    #[arg(long, value_name = "TIME")]
    from: Option<Timestamp>,
    /// End time
    #[arg(long, value_name = "TIME")]
    to: Option<Timestamp>,
    /// Reason for the silence
    #[arg(long)]
    reason: Option<String>,
}

impl SilenceConfig {
    /// The fields that were given.
    ///
    /// # Errors
    /// [`Usage`] for an end that is over: most likely the year or the time zone is wrong, and
    /// somebody would be told in the night.
    fn fields(&self) -> Result<Fields, Usage> {
        if let Some(to) = self.to.filter(|to| *to <= Timestamp::now()) {
            return Err(Usage::new(format!("--to {to}: this time is in the past")));
        }
        let minutes = self.minutes.map(i64::from);
        let length = minutes.map(SignedDuration::from_mins);
        let to = length.and_then(|length| Timestamp::now().checked_add(length).ok());
        Ok(Fields::default()
            .with("alarm", self.alarm.as_ref())
            .with("object", self.object.as_ref())
            .with("from", self.from.map(text))
            .with("to", self.to.or(to).map(text))
            .with("reason", self.reason.as_ref()))
    }
}

/// A time as the broker shows it.
fn text(time: Timestamp) -> String {
    format!("{time:.3}")
}

/// Runs a `silence` command.
pub(crate) async fn run(args: SilenceArgs) -> Result<()> {
    let mut silences = Collection::open(&args.client, &SILENCES)?;
    match args.verb {
        SilenceVerb::Create { name, config } => {
            if config.minutes.is_none() && config.to.is_none() {
                let when = "an end time is required, such as --minutes 30";
                return Err(Usage::new(when).into());
            }
            let fields = config.fields()?;
            let endpoint = silences.item(&name);
            delete_expired(&mut silences.client, endpoint).await;
            silences.create(&name, fields).await
        }
        SilenceVerb::List(list) => silences.list(&list).await,
        SilenceVerb::Show { name } => silences.show(&name).await,
        SilenceVerb::Update { name, config } => {
            let changes = |_: &_| config.fields();
            silences.update(&name, changes, &[]).await
        }
        SilenceVerb::Delete { name } => silences.delete(&name, None).await,
    }
}

/// Deletes an expired silence of the same name, so that each deployment can use the name again.
async fn delete_expired(client: &mut Client, endpoint: Endpoint) {
    let Ok(present) = client.get(endpoint.clone()).await else {
        return;
    };
    let to = present["to"].as_str().and_then(|to| to.parse().ok());
    if to.is_some_and(|to: Timestamp| to <= Timestamp::now()) {
        // If that fails, the next request tells why.
        let _ = client.delete(endpoint).await;
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::client::scripted::{Scripted, reply};

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        config: SilenceConfig,
    }

    #[test]
    fn a_silence_ends_later() {
        let is_right = |words: &[&str]| {
            let line = Line::try_parse_from([&["x"], words].concat());
            line.is_ok_and(|line| line.config.fields().is_ok())
        };
        assert!(is_right(&["--minutes", "1"]) && is_right(&["--to", "2999-01-01T00:00:00Z"]));
        assert!(!is_right(&["--minutes", "0"]));
        assert!(!is_right(&["--to", "2020-01-01T00:00:00Z"]));
    }

    #[tokio::test]
    async fn a_silence_that_is_over_makes_room_and_another_one_stays() {
        let ends = ["2999-01-01T00:00:00Z", "2020-01-01T00:00:00Z"];
        let shown = ends.map(|to| reply(200, &format!(r#"{{"to": "{to}"}}"#)));
        let answers = shown.into_iter().chain([reply(204, "")]);
        let server = Scripted::start(answers.collect()).await;
        let mut client = Client::new(&server.url).expect("an address");
        for asked in [1, 3] {
            delete_expired(&mut client, Endpoint::of(["v1", "silences", "deploy"])).await;
            assert_eq!(server.requests().len(), asked);
        }
        assert!(server.requests()[2].head.starts_with("DELETE "));
    }
}
