//! `millrace queue history`: lists how and when messages left a queue.

use anyhow::Result;
use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::Client;
use crate::input::values::time;
use crate::output::{self, Output};

const OUTCOMES: [&str; 10] = [
    "acknowledged",
    "rejected",
    "expired",
    "dead_lettered",
    "redriven",
    "dropped",
    "purged",
    "deleted",
    "retracted",
    "erased",
];

/// The columns that are shown if any exit has them, each with the field that says so.
const OPTIONAL_COLUMNS: [(&str, &str); 6] = [
    ("to", "to"),
    ("reason", "reason"),
    ("source", "source"),
    ("topic", "topic"),
    ("event_sequence", "event_sequence as event"),
    ("message_id", "message_id"),
];

#[derive(Debug, Args)]
#[command(after_help = "\
A queue keeps its history for seven days, or less if it is very busy. `millrace explain TOPIC EVENT`
shows the event of a row.

Examples:
  millrace queue history billing --outcome expired,dropped --from-time 2027-01-04
  millrace queue history billing --sequence 17")]
pub(crate) struct HistoryArgs {
    /// Name of the queue
    name: String,
    /// Only messages that left in one of these ways
    #[arg(long, value_name = "OUTCOME", value_delimiter = ',', value_parser = OUTCOMES)]
    outcome: Vec<String>,
    /// Only those that left at or after this time, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time())]
    from_time: Option<String>,
    /// Only those that left before this time
    #[arg(long, value_name = "TIME", value_parser = time())]
    to_time: Option<String>,
    /// Only the message with this sequence number
    #[arg(long, value_name = "N")]
    sequence: Option<u64>,
    /// Only the message for which an SQS send has returned this ID
    #[arg(long, value_name = "ID")]
    message_id: Option<String>,
    /// Show this many, oldest first, up to 1000
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1_000))]
    limit: u16,
    /// Resume at this position, as printed at the end of the previous page
    #[arg(long, value_name = "POSITION")]
    after: Option<String>,
}

#[derive(Deserialize, Serialize)]
struct Page {
    items: Vec<Value>,
    next: Option<String>,
    complete_since: Option<String>,
    #[serde(default)]
    purging: bool,
}

impl HistoryArgs {
    pub(super) async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        // A request ends after a while, also without a match.
        let limit = usize::from(self.limit);
        let mut list = self.fetch(client, self.after.as_ref(), limit).await?;
        while list.items.len() < limit && list.next.is_some() {
            let remaining = limit - list.items.len();
            let page = self.fetch(client, list.next.as_ref(), remaining).await?;
            list.items.extend(page.items);
            list = Page {
                items: list.items,
                ..page
            };
        }

        let mut columns = vec!["at", "outcome", "sequence", "receive_count as receives"];
        for (field, column) in OPTIONAL_COLUMNS {
            if list.items.iter().any(|exit| exit.get(field).is_some()) {
                columns.push(column);
            }
        }
        let empty = format!("the history of {} has no matching message", self.name);
        out.items(&json!(list), &columns, &empty)?;
        if !out.is_json() {
            out.done(&output::one_line(&self.coverage(&list)), &Value::Null)?;
        }
        Ok(())
    }

    async fn fetch(
        &self,
        client: &mut Client,
        after: Option<&String>,
        limit: usize,
    ) -> Result<Page> {
        let outcomes = (!self.outcome.is_empty()).then(|| self.outcome.join(","));
        let endpoint = super::endpoint(&self.name)
            .then("history")
            .query("outcome", outcomes)
            .query("from_time", self.from_time.as_ref())
            .query("to_time", self.to_time.as_ref())
            .query("sequence", self.sequence)
            .query("message_id", self.message_id.as_ref())
            .query("limit", Some(limit))
            .query("after", after);
        client.get_as(endpoint).await
    }

    /// Says for which period the list is complete.
    fn coverage(&self, list: &Page) -> String {
        let Some(since) = &list.complete_since else {
            return format!("{} has `history: false`, and records no exits", self.name);
        };
        if list.purging {
            return format!("the history begins at {since}, and a purge is still being recorded");
        }
        format!("the history is complete since {since}")
    }
}
