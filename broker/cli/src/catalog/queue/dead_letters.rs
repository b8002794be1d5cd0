//! `millrace queue dead-letters`: counts dead letters by cause, and redrives or deletes a
//! selection.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, stderr, stdin};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::catalog::search::{Conditions, Scan};
use crate::client::Client;
use crate::client::response::decode;
use crate::failure;
use crate::output::{self, Output};
use crate::resource::Fields;

/// The columns of a list of dead letters.
pub(super) const COLUMNS: [&str; 8] = [
    "sequence",
    "state",
    "dead_letter/queue as source",
    "dead_letter/reason as reason",
    "dead_letter/detail as detail",
    "dead_letter/receives as receives",
    "event/id",
    "event/data",
];

/// The options that select dead letters.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Only dead letters from this queue
    #[arg(long, value_name = "QUEUE")]
    pub(crate) source: Option<String>,
    /// Only those with this reason
    #[arg(long, value_parser = ["receives", "rejected", "expired", "overflow"])]
    reason: Option<String>,
    /// Only those rejected with exactly this text; '' for those without one
    #[arg(long, value_name = "TEXT")]
    detail: Option<String>,
    /// Only those with these sequence numbers
    #[arg(long, value_name = "N", value_delimiter = ',')]
    pub(crate) sequence: Option<Vec<u64>>,
    /// Only those up to this sequence number; a count prints it, so that a repair spares newer ones
    #[arg(long, value_name = "N")]
    to_sequence: Option<u64>,
    #[command(flatten)]
    conditions: Conditions,
}

impl Selection {
    pub(crate) fn is_given(&self) -> bool {
        self.to_sequence.is_some()
            || self.sequence.is_some()
            || self.source.is_some()
            || self.reason.is_some()
            || self.detail.is_some()
            || !self.conditions.fields().0.is_empty()
    }

    fn body(&self, to_sequence: Option<u64>) -> Fields {
        let letters = Fields::default()
            .with("queue", self.source.as_ref())
            .with("reason", self.reason.as_ref())
            .with("detail", self.detail.as_ref())
            .with("sequences", self.sequence.as_ref())
            .with("to_sequence", to_sequence);
        self.conditions.fields().with("dead_letter", Some(letters))
    }
}

#[derive(Debug, Args)]
pub(crate) struct DeadLetterArgs {
    /// Name of the dead-letter queue
    name: String,
    #[command(flatten)]
    selection: Selection,
    /// Move the selected dead letters back to their source queues, as `retry --dead` does
    #[arg(long)]
    redrive: bool,
    /// With --redrive, move them to this queue instead
    #[arg(long, value_name = "QUEUE", requires = "redrive")]
    to: Option<String>,
    /// Delete the selected dead letters
    #[arg(long, conflicts_with_all = ["redrive", "to"])]
    delete: bool,
    /// Delete all dead letters without asking at a terminal
    #[arg(long, requires = "delete")]
    yes: bool,
}

#[derive(Deserialize)]
struct Counts {
    items: Vec<CauseCount>,
    last_sequence: Option<u64>,
    #[serde(default)]
    exhausted_pushes: u64,
}

#[derive(Deserialize)]
struct CauseCount {
    queue: String,
    reason: String,
    detail: String,
    count: u64,
}

#[derive(Deserialize)]
struct Processed {
    processed: u64,
    skipped: u64,
}

impl DeadLetterArgs {
    /// Moves the selected dead letters of the queue `name` to their sources, or to `to`.
    pub(crate) fn redriving(name: String, selection: Selection, to: Option<String>) -> Self {
        Self {
            name,
            selection,
            redrive: true,
            to,
            delete: false,
            yes: false,
        }
    }

    pub(crate) async fn run(&self, client: &mut Client, out: Output) -> Result<()> {
        let mut causes = BTreeMap::<_, u64>::new();
        let mut last = None;
        let mut exhausted_pushes = 0;
        let mut scan = self.scan("count", "counting");
        let body = || self.selection.body(self.selection.to_sequence);
        while let Some(page) = scan.next(client, body()).await? {
            let counts: Counts = decode(&page.view())?;
            last = last.max(counts.last_sequence);
            exhausted_pushes += counts.exhausted_pushes;
            for cause in counts.items {
                let key = (cause.queue, cause.reason, cause.detail);
                *causes.entry(key).or_default() += cause.count;
            }
        }
        drop(scan);
        if exhausted_pushes > 0 {
            failure::note(&format!(
                "this leaves {} of pushes that ran out of attempts; select those with `--reason \
                 receives`",
                output::count(exhausted_pushes, "dead letter")
            ));
        }

        let total = causes.values().sum();
        if self.redrive || self.delete {
            self.confirm(total)?;
            return self.repair(client, out, total, last.unwrap_or(0)).await;
        }
        let mut causes = Vec::from_iter(causes);
        causes.sort_by_key(|(_, count)| Reverse(*count));
        let items = Vec::from_iter(causes.iter().map(|((queue, reason, detail), count)| {
            json!({"count": count, "queue": queue, "reason": reason, "detail": detail})
        }));
        let letters = output::count(total, "dead letter");
        let heading = format!("{letters} selected in {}", self.name);
        out.headed_rows(
            &heading,
            &items,
            &["count", "queue as source", "reason", "detail"],
            &json!({"count": total, "items": items, "last_sequence": last}),
        )?;
        if let Some(last) = last
            && !out.is_json()
        {
            let hint =
                format!("add `--to-sequence {last}` to retry or delete these and no newer ones");
            out.done(&hint, &Value::Null)?;
        }
        Ok(())
    }

    /// Asks for confirmation before all dead letters are deleted. Scripts have no terminal, and are
    /// not asked.
    fn confirm(&self, total: u64) -> Result<()> {
        let is_interactive = stdin().is_terminal() && stderr().is_terminal();
        let deletes_all = self.delete && !self.selection.is_given() && total > 0;
        if !deletes_all || self.yes || !is_interactive {
            return Ok(());
        }
        let letters = output::count(total, "dead letter");
        output::eprint_line(&format!(
            "Nothing is selected. Delete {letters} from {}? [y/N]",
            self.name
        ));
        let mut reply = String::new();
        stdin().read_line(&mut reply)?;
        let is_yes = ["y", "yes"].contains(&reply.trim().to_lowercase().as_str());
        ensure!(is_yes, "nothing was deleted");
        Ok(())
    }

    /// Redrives or deletes the `total` selected dead letters, up to the sequence `last`.
    async fn repair(&self, client: &mut Client, out: Output, total: u64, last: u64) -> Result<()> {
        let (route, doing, done) = if self.delete {
            ("purge", "deleting", "deleted")
        } else {
            ("redrive", "moving", "moved")
        };
        let letters = output::count(total, "dead letter");
        let summary = |count| format!("{count} of {letters} {done} from {}", self.name);

        let mut scan = self.scan(route, doing);
        let mut processed = 0;
        let mut skipped = 0;
        let repairing = async {
            let body = || self.selection.body(Some(last)).with("to", self.to.as_ref());
            while let Some(page) = scan.next(client, body()).await? {
                let step: Processed = decode(&page.view())?;
                processed += step.processed;
                skipped += step.skipped;
            }
            anyhow::Ok(())
        };
        let result = tokio::select! {
            result = repairing => result,
            _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
        };
        drop(scan);

        if result.as_ref().is_err_and(failure::is_transient) {
            failure::note(&format!(
                "the last request may have {done} more; repeat the command with `--to-sequence \
                 {last}` to finish"
            ));
        }
        result.with_context(|| summary(processed))?;

        out.done(
            &summary(processed),
            &json!({"count": total, "processed": processed}),
        )?;
        ensure!(
            skipped == 0,
            "the others are in use, or their target is deleted, is full or rejects them"
        );
        Ok(())
    }

    fn scan(&self, route: &str, verb: &'static str) -> Scan {
        let endpoint = super::endpoint(&self.name).then("dead-letters").then(route);
        Scan::new(endpoint, None, verb)
    }
}

/// Returns the source queues of the dead letters in the queue `name`.
pub(crate) async fn sources(client: &mut Client, name: &str) -> Result<BTreeSet<String>> {
    let endpoint = super::endpoint(name).then("dead-letters").then("count");
    let mut scan = Scan::new(endpoint, None, "counting");
    let mut sources = BTreeSet::new();
    while let Some(page) = scan.next(client, Fields::default()).await? {
        let counts: Counts = decode(&page.view())?;
        sources.extend(counts.items.into_iter().map(|cause| cause.queue));
    }
    Ok(sources)
}
