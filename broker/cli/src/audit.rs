//! `millrace audit`

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use millrace_trust::text;
use serde_json::{Value, json};

use crate::ClientArgs;
use crate::client::{Client, Endpoint};

/// The number of records that `--save` asks for in one request.
const PAGE: u32 = 1_000;

#[derive(Debug, Args)]
pub struct AuditArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// Maximum number of rows
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Only changes older than the one with this number
    #[arg(long, value_name = "N")]
    after: Option<u64>,
    /// Append new records to this file as JSON Lines, oldest first
    ///
    /// Fails if the last record in the file differs from the broker's. `millrace check FILE`
    /// verifies that the file itself has not been modified.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["limit", "after"])]
    save: Option<PathBuf>,
}

/// Runs `audit`.
pub(crate) async fn run(args: AuditArgs) -> Result<()> {
    let (mut client, out) = args.client.open()?;
    if let Some(file) = &args.save {
        let saved = save(&mut client, file).await?;
        let sentence = format!("changes added to {}: {saved}", file.display());
        return out.done(&sentence, &json!({ "saved": saved }));
    }
    let mut answer = client.get(page(args.limit, args.after)).await?;
    let records = answer["items"].as_array_mut().into_iter().flatten();
    if !out.is_json() {
        for record in records {
            // An operator is no user, and has no name.
            if record["operator"] == true {
                record["user"] = Value::from("(operator)");
            } else if !record["subject"].is_null() {
                record["user"] = record["subject"].take();
            }
        }
    }
    out.rows(&answer, "items", &COLUMNS, "the audit log is empty")
}

const COLUMNS: [&str; 5] = ["at", "user", "from", "action", "resource"];

fn page(limit: Option<u32>, after: Option<impl ToString>) -> Endpoint {
    let endpoint = Endpoint::of(["v1", "audit"]);
    endpoint.query("limit", limit).query("after", after)
}

/// Appends the records that `file` lacks, oldest first, and returns their number. Fails without
/// writing if the broker does not have the last record of the file, or has a different one.
async fn save(client: &mut Client, file: &Path) -> Result<usize> {
    let name = file.display();
    let last = last_of(file).with_context(|| format!("cannot read the last record of {name}"))?;
    let number = last["sequence"].as_u64().unwrap_or(0);
    let (mut lines, mut next) = (Vec::new(), None);
    let known = loop {
        let answer = client.get(page(Some(PAGE), next.take())).await?;
        let records = answer["items"].as_array().into_iter().flatten();
        let is_new = |record: &&Value| record["sequence"].as_u64() > Some(number);
        let (new, old): (Vec<_>, Vec<_>) = records.partition(is_new);
        lines.extend(new.into_iter().map(|record| format!("{record}\n")));
        next = answer["next"].as_str().map(str::to_owned);
        if next.is_none() || !old.is_empty() {
            break old.first().copied().cloned();
        }
    };
    ensure!(
        known.unwrap_or_default() == last,
        "change {number} in {name} does not match the broker's audit log: it was modified, or is \
         too old. Save to another file and compare"
    );
    let saved = lines.len();
    lines.reverse();
    let mut file = OpenOptions::new().create(true).append(true).open(file)?;
    file.write_all(lines.concat().as_bytes())?;
    file.sync_all()?;
    Ok(saved)
}

/// The last record of a file; null if the file is missing or empty.
fn last_of(file: &Path) -> Result<Value> {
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
