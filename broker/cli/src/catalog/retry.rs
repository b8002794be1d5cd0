//! `millrace retry`: one command for the routes that give failed messages another try.

use anyhow::Result;
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use super::queue::dead_letters::{self, DeadLetterArgs};
use super::queue::{self, redrive};
use crate::client::response::{Page, decode};
use crate::client::{Client, ClientArgs};
use crate::failure::{self, Usage};
use crate::messaging::parked;
use crate::output::Output;

#[derive(Debug, Args)]
#[command(after_help = "\
Without --dead, the messages that wait for a retry are due at once, and a failing push resumes.
With --dead, name the queue whose dead letters should return, or a dead-letter queue for all of its
sources. For a subscription, its parked events run through it again, in order.

Examples:
  millrace retry billing
  millrace retry billing --dead --reason receives
  millrace retry billing-dead --dead --per-second 100
  millrace retry orders/route")]
pub(crate) struct RetryArgs {
    /// Queue, or subscription with parked events
    #[arg(value_name = "QUEUE|TOPIC/SUBSCRIPTION")]
    target: String,
    /// Move dead letters back to their queue
    #[arg(long)]
    dead: bool,
    /// Maximum number of dead letters, or of parked events up to 1000 [default: all]
    #[arg(long, value_name = "N")]
    max: Option<u64>,
    #[command(flatten)]
    letters: dead_letters::Selection,
    /// Move the dead letters to this queue instead of their source queues
    #[arg(long, value_name = "QUEUE", requires = "dead")]
    to: Option<String>,
    /// Maximum dead letters per second; the broker goes on if you interrupt this command
    #[arg(long, value_name = "N", requires = "dead")]
    per_second: Option<u32>,
    /// Cancel the retry with this ID, which --per-second has started
    #[arg(long, value_name = "ID", requires = "dead")]
    #[arg(conflicts_with_all = ["to", "max", "per_second"])]
    cancel: Option<u64>,
    #[command(flatten)]
    parks: parked::Selection,
    /// Only parked events after this sequence number, to skip those that keep failing
    #[arg(long, value_name = "SEQUENCE")]
    after: Option<u64>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Deserialize)]
struct Queue {
    dead_letter: Option<DeadLetterRule>,
}

#[derive(Deserialize)]
struct DeadLetterRule {
    queue: String,
}

#[derive(Deserialize)]
struct Message {
    dead_letter: Option<Value>,
}

impl RetryArgs {
    pub(crate) async fn run(mut self) -> Result<()> {
        let is_subscription = self.target.contains('/');
        if !is_subscription && (self.parks.is_given() || self.after.is_some()) {
            let text = "--code, --plugin and --after select parked events: name TOPIC/SUBSCRIPTION";
            return Err(Usage::new(text).into());
        }
        if is_subscription && self.dead {
            return Err(Usage::new("a subscription has no dead letters: name a queue").into());
        }

        let (mut client, out) = self.client.open()?;
        if self.dead {
            return self.retry_dead(&mut client, out).await;
        }

        let sequences = self.letters.sequence.take().unwrap_or_default();
        if self.letters.is_given() {
            let text = "these options select dead letters: name a queue, and add --dead";
            return Err(Usage::new(text).into());
        }
        if is_subscription {
            let redrive = parked::RedriveArgs {
                on: self.target.parse().map_err(Usage::new)?,
                sequences,
                max: self.max,
                after: self.after,
                selection: self.parks,
            };
            return redrive.run(&mut client, out).await;
        }

        if self.max.is_some() || sequences.len() > 1 {
            let text = "--max and several sequence numbers need --dead, or a subscription";
            return Err(Usage::new(text).into());
        }
        queue::retry(&mut client, out, &self.target, sequences.first().copied()).await
    }

    async fn retry_dead(mut self, client: &mut Client, out: Output) -> Result<()> {
        let has_limits = self.max.is_some() || self.per_second.is_some() || self.cancel.is_some();
        if has_limits && self.letters.is_given() {
            let text = "--max, --per-second and --cancel apply to all dead letters of a queue, and \
                        take no selection";
            return Err(Usage::new(text).into());
        }

        let own_letters = dead_letter_queue_of(client, &self.target).await;
        let name = own_letters.clone().unwrap_or_else(|| self.target.clone());
        if own_letters.is_some() && self.letters.source.is_some() {
            let text = format!("--source is for a dead-letter queue: name {name}");
            return Err(Usage::new(text).into());
        }

        // Other queues can share the dead-letter queue.
        if own_letters.is_some() && !has_limits {
            self.letters.source = Some(self.target.clone());
        } else if own_letters.is_some() && self.cancel.is_none() {
            let sources = dead_letters::sources(client, &name).await?;
            if sources.iter().any(|source| *source != self.target) {
                anyhow::bail!(
                    "{name} has dead letters of other queues too, which --max and --per-second \
                     would move as well: leave these options out, or name {name}"
                );
            }
        }

        if self.letters.is_given() {
            let redrive = DeadLetterArgs::redriving(name, self.letters, self.to);
            return redrive.run(client, out).await;
        }
        let redrive = redrive::RedriveArgs {
            name,
            to: self.to,
            max: self.max,
            per_second: self.per_second,
            cancel: self.cancel,
        };
        redrive.run(client, out).await
    }
}

/// Returns the queue that has the dead letters of `name`, unless `name` holds dead letters itself.
/// A caller who may not read the queue must name the dead-letter queue.
async fn dead_letter_queue_of(client: &mut Client, name: &str) -> Option<String> {
    let queue = client.get_as::<Queue>(queue::endpoint(name)).await;
    if queue
        .as_ref()
        .is_err_and(|error| failure::has_code(error, "forbidden"))
    {
        failure::note(&format!(
            "you may not read the settings of {name}, so it is taken as the dead-letter queue"
        ));
    }
    let dead_letter_queue = queue.ok()?.dead_letter?.queue;

    let oldest = queue::endpoint(name)
        .then("messages")
        .query("limit", Some(1));
    if let Ok(page) = client.get_events(oldest).await
        && let Ok(page) = decode::<Page<Message>>(&page.view())
        && page
            .items
            .iter()
            .any(|message| message.dead_letter.is_some())
    {
        failure::note(&format!(
            "{name} holds dead letters itself; name {dead_letter_queue} for those that it has made"
        ));
        return None;
    }
    Some(dead_letter_queue)
}
