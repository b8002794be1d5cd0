//! `millrace queue rewind`, and `resend --kept`: restore the acked messages that a queue keeps.

use anyhow::Result;
use clap::Args;
use serde::Deserialize;

use crate::client::Client;
use crate::client::response::decode;
use crate::failure::with_advice;
use crate::input::values::time;
use crate::output::{self, Output};
use crate::resource::Fields;

#[derive(Debug, Args)]
pub(crate) struct RewindArgs {
    /// Name of the queue
    pub(crate) name: String,
    /// Restore events accepted at or after this time (RFC 3339), such as 2030-01-31T08:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time(), required_unless_present = "sequence")]
    #[arg(visible_alias = "from-time")]
    pub(crate) to: Option<String>,
    /// Restore events from this sequence number on
    #[arg(long, value_name = "N", conflicts_with = "to")]
    pub(crate) sequence: Option<u64>,
    /// Restore only events accepted before this time
    #[arg(long, visible_alias = "to-time", value_name = "TIME", value_parser = time())]
    pub(crate) until: Option<String>,
    /// Count the events without restoring them
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Deserialize)]
struct Rewound {
    rewound: u64,
}

impl RewindArgs {
    pub(crate) async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        let body = Fields::default()
            .with("to", self.to.as_ref())
            .with("sequence", self.sequence)
            .with("until", self.until.as_ref())
            .with("dry_run", self.dry_run.then_some(true));

        let name = &self.name;
        let response = client
            .post(super::endpoint(name).then("rewind"), &body)
            .await;
        let advice =
            "Each run of this command is a new rewind: raise the limit before the next one.";
        let response = response.map_err(|error| with_advice(error, "queue_full", advice))?;

        let Rewound { rewound } = decode(&response)?;
        let events = output::count(rewound, "event");
        let verb = if self.dry_run {
            "would be restored"
        } else {
            "restored"
        };
        out.done(&format!("{events} {verb} to {name}"), &response)?;
        if rewound > 0 {
            super::feed::note_repair(client, name, rewound, true).await;
        }
        Ok(())
    }
}
