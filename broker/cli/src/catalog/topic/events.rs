//! `millrace topic events`: lists the retained events of a topic.

use anyhow::Result;
use clap::Args;
use serde::de::IgnoredAny;

use crate::client::response::{Page, decode};
use crate::client::{Client, Endpoint};
use crate::output::Output;

#[derive(Debug, Args)]
pub(crate) struct EventsArgs {
    /// Name of the topic
    name: String,
    /// Start at this sequence number
    #[arg(long, value_name = "SEQUENCE", group = "beginning")]
    from_sequence: Option<u64>,
    /// Only events accepted at or after this time, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = crate::input::values::time(), group = "beginning")]
    from_time: Option<String>,
    /// Only events with this ID, newest first
    #[arg(long, value_name = "ID", group = "beginning")]
    id: Option<String>,
    /// Maximum number of events
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Start after this sequence number, as printed at the end of the previous page
    #[arg(long, value_name = "SEQUENCE")]
    after: Option<String>,
}

pub(super) const COLUMNS: [&str; 5] = [
    "sequence",
    "accepted_at",
    "event/type",
    "event/id",
    "event/data",
];

impl EventsArgs {
    pub(super) async fn run(mut self, client: &mut Client, out: Output) -> Result<()> {
        let empty = match &self.id {
            Some(id) => format!("{} has no retained event with ID {id}", self.name),
            None => format!("{} has no matching retained events", self.name),
        };
        loop {
            let response = client.get_events(self.endpoint()).await?;
            let page: Page<IgnoredAny> = decode(&response.view())?;
            match page.next {
                // A search by id covers only a part of the topic per request.
                Some(next) if page.items.is_empty() => self.after = Some(next),
                _ => return out.event_rows(&response, "items", &COLUMNS, &empty),
            }
        }
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::of(["v1", "topics", &self.name, "events"])
            .query("from_sequence", self.from_sequence)
            .query("from_time", self.from_time.as_ref())
            .query("id", self.id.as_ref())
            .query("limit", self.limit)
            .query("after", self.after.as_ref())
    }
}
