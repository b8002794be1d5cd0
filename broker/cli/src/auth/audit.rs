//! `millrace audit`: lists the audit log, or appends it to a file.

use std::fmt;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use millrace_trust::text;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::response::{Pages, decode};
use crate::client::{Client, ClientArgs, Endpoint};

#[derive(Debug, Args)]
pub struct AuditArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// Maximum number of rows
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Only records older than this sequence number
    #[arg(long, value_name = "N")]
    after: Option<u64>,
    /// Append new records to this file as JSON Lines, oldest first
    ///
    /// Fails if the last record in the file differs from the broker's. `millrace check FILE`
    /// verifies that the file itself has not been modified.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["limit", "after"])]
    save: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Record {
    operator: bool,
    subject: Option<String>,
    redo: Option<Redo>,
    erasure: Option<Erasure>,
}

#[derive(Deserialize)]
struct Erasure {
    count: u64,
    reference: Option<String>,
}

#[derive(Deserialize)]
struct Redo {
    change: Option<u64>,
    queues: Vec<RedoneQueue>,
}

#[derive(Deserialize)]
struct RedoneQueue {
    queue: String,
    sent: u64,
    retracted: u64,
}

impl fmt::Display for Redo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.change {
            Some(number) => write!(f, "redo of change {number}")?,
            None => write!(f, "redo")?,
        }
        for row in &self.queues {
            write!(
                f,
                "; {}: {} sent, {} retracted",
                row.queue, row.sent, row.retracted
            )?;
        }
        Ok(())
    }
}

#[derive(Deserialize)]
struct Position {
    sequence: u64,
}

pub(crate) async fn run(args: AuditArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    if let Some(file) = &args.save {
        let saved = save(&mut client, file).await?;
        let sentence = format!("changes added to {}: {saved}", file.display());
        return out.done(&sentence, &json!({ "saved": saved }));
    }
    let endpoint = Endpoint::of(["v1", "audit"]).query("limit", args.limit);
    let mut response = client.get(endpoint.query("after", args.after)).await?;
    if out.is_json() {
        return out.object(&response);
    }
    for row in response["items"].as_array_mut().into_iter().flatten() {
        let record: Record = decode(row)?;
        // An operator is not a user, and has no name.
        if record.operator {
            row["user"] = "(operator)".into();
        } else if let Some(subject) = record.subject {
            row["user"] = subject.into();
        }
        if let Some(Erasure { count, reference }) = record.erasure {
            let resource = row["resource"].as_str().unwrap_or_default();
            let reference = reference.map_or(String::new(), |text| format!(", {text}"));
            row["resource"] = format!("{resource} ({count} erased{reference})").into();
        }
        if let Some(redo) = record.redo {
            let resource = row["resource"].as_str().unwrap_or_default();
            let counts = match &redo.queues[..] {
                [resent] if row["action"] == "queue:resend" => format!("{} sent", resent.sent),
                _ => redo.to_string(),
            };
            row["resource"] = format!("{resource} ({counts})").into();
        }
    }
    out.items(&response, &COLUMNS, "the audit log is empty")
}

const COLUMNS: [&str; 5] = ["at", "user", "from", "action", "resource"];

/// Appends the records that `file` lacks, oldest first, and returns their number. Fails without
/// writing if the broker does not have the last record of the file, or has a different one.
async fn save(client: &mut Client, file: &Path) -> Result<usize> {
    let name = file.display();
    let last_saved =
        read_last_record(file).with_context(|| format!("cannot read the last record of {name}"))?;
    let last_sequence = decode::<Position>(&last_saved).map_or(0, |position| position.sequence);

    let mut pages = Pages::new(Endpoint::of(["v1", "audit"]));
    let mut lines = Vec::new();
    // The broker lists the newest record first. Read until one that the file should already have.
    let mut brokers_copy = Value::Null;
    while brokers_copy.is_null()
        && let Some(records) = pages.next(client).await?
    {
        for record in records {
            if decode::<Position>(&record)?.sequence <= last_sequence {
                brokers_copy = record;
                break;
            }
            lines.push(format!("{record}\n"));
        }
    }

    ensure!(
        brokers_copy == last_saved,
        "change {last_sequence} in {name} does not match the broker's audit log: it was \
         modified, or is too old. Save to another file and compare"
    );

    let count = lines.len();
    lines.reverse();
    let mut file = OpenOptions::new().create(true).append(true).open(file)?;
    file.write_all(lines.concat().as_bytes())?;
    file.sync_all()?;
    Ok(count)
}

/// Reads the last record of a file. Returns `null` if the file is missing or empty.
fn read_last_record(file: &Path) -> Result<Value> {
    let bytes = match text::read_bytes(file) {
        Err(error) if error.is_not_found() => return Ok(Value::Null),
        bytes => bytes?,
    };
    let text = text::decode(&file.display(), &bytes)?;
    let is_utf8 = std::str::from_utf8(&bytes).is_ok();
    ensure!(
        is_utf8,
        "records cannot be appended to UTF-16; save the file as UTF-8"
    );
    let last = text.lines().last().map(serde_json::from_str);
    Ok(last.transpose()?.unwrap_or_default())
}
